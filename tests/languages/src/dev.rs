//! `coracle dev`, as somebody at its prompt sees it.

use std::fs;
use std::io::Write as _;
use std::process::{Child, Stdio};
use std::time::Duration;

use coracle_it::eventually_for;
use tempfile::TempDir;

use crate::{Project, command};

/// The first build on a machine compiles the language's own library, too.
const PATIENCE: Duration = Duration::from_secs(600);

/// The file with all that it has printed.
const SCREEN: &str = "screen";

/// A running `coracle dev`; its process ends with it.
#[derive(Debug)]
pub struct Dev {
    process: Child,
    folder: TempDir,
    /// Bytes of the screen that were read already.
    seen: usize,
}

impl Dev {
    /// Starts it, and waits for its prompt.
    pub fn start(project: &Project) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let screen = fs::File::create(folder.path().join(SCREEN)).expect("a file");
        let process = command(&project.folder(), &["dev"])
            .env("TMPDIR", folder.path())
            .stdin(Stdio::piped())
            .stdout(screen.try_clone().expect("a second handle"))
            .stderr(screen)
            .spawn();
        let mut dev = Self {
            process: process.expect("coracle runs"),
            folder,
            seen: 0,
        };
        dev.wait_for("save a file");
        dev
    }

    /// Types a line, and waits for a text in what comes back.
    pub fn enter(&mut self, line: &str, expected: &str) -> String {
        let keys = self.process.stdin.as_mut().expect("it is piped");
        writeln!(keys, "{line}").expect("it reads");
        self.wait_for(expected)
    }

    /// Waits for a text, and answers what was printed between the last one and it.
    ///
    /// # Panics
    /// If it does not come.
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
