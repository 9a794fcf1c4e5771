//! Drives the interactive prompt of `coracle dev`.

use std::fs;
use std::io::Write as _;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use coracle_it::{binary, eventually_for};
use tempfile::TempDir;

use crate::{Project, command};

/// The timeout for expected output. The first build on a machine also compiles the language's standard library.
const PATIENCE: Duration = Duration::from_secs(600);

/// The file that captures the output.
const SCREEN: &str = "screen";

/// A running `coracle dev`, which is killed when dropped.
#[derive(Debug)]
pub struct Dev {
    process: Child,
    folder: TempDir,
    /// The number of output bytes already consumed.
    seen: usize,
    banner: String,
}

impl Dev {
    /// Starts `coracle dev` and waits for its prompt.
    pub fn start(project: &Project) -> Self {
        Self::start_with(project, &[])
    }

    /// Starts `coracle dev` with options, and waits for its prompt.
    pub fn start_with(project: &Project, options: &[&str]) -> Self {
        Self::run(command(&project.folder(), &[&["dev"], options].concat()))
    }

    /// Starts `coracle dev` on a terminal that `script` provides, and waits for its prompt.
    pub fn start_on_a_terminal(project: &Project) -> Self {
        let plain = command(&project.folder(), &[]);
        let line = format!("exec nice -n 10 '{}' dev", binary().display());
        let mut script = Command::new("script");
        script.args(["--quiet", "--command", &line, "/dev/null"]);
        script.envs(
            plain
                .get_envs()
                .filter_map(|(name, value)| Some((name, value?))),
        );
        script.current_dir(project.folder());
        Self::run(script)
    }

    fn run(mut command: Command) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let screen = fs::File::create(folder.path().join(SCREEN)).expect("a file");
        let process = command
            .env("TMPDIR", folder.path())
            .stdin(Stdio::piped())
            .stdout(screen.try_clone().expect("a second handle"))
            .stderr(screen)
            .spawn();
        let mut dev = Self {
            process: process.expect("coracle runs"),
            folder,
            seen: 0,
            banner: String::new(),
        };
        dev.banner = dev.wait_for("save a file");
        dev
    }

    /// The output from before the first prompt.
    pub fn banner(&self) -> &str {
        &self.banner
    }

    /// Types a line, and waits for a text in what comes back.
    pub fn enter(&mut self, line: &str, expected: &str) -> String {
        let keys = self.process.stdin.as_mut().expect("it is piped");
        writeln!(keys, "{line}").expect("it reads");
        self.wait_for(expected)
    }

    /// Waits for `text`, and returns the output since the previous match.
    ///
    /// # Panics
    /// On timeout.
    pub fn wait_for(&mut self, text: &str) -> String {
        eventually_for(PATIENCE, text, || {
            let screen = fs::read(self.folder.path().join(SCREEN)).expect("the file");
            let screen = String::from_utf8_lossy(&screen);
            assert!(matches!(self.process.try_wait(), Ok(None)), "{screen}");
            let new = &screen[self.seen..];
            let (before, _) = new.split_once(text).ok_or(new)?;
            self.seen += before.len() + text.len();
            Ok(before.to_owned())
        })
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
