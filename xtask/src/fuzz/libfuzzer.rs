//! Coverage-guided fuzzing with libFuzzer.
//!
//! This needs neither nightly Rust nor `cargo bolero`. The stable compiler includes the LLVM coverage pass, and bolero
//! bundles the C++ source of libFuzzer.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use super::coverage::{ENGINE, WATCHED};
use crate::{
    runs::{Failure, not_started, output, say},
    workspace::{cargo, json_text, root, target_folder},
};

/// The checked-in corpus: inputs that once failed, and examples of each format.
const KEPT: &str = "tests/fuzz/tests/fuzz/__fuzz__";

/// The time after which an input counts as a hang.
const SLOWEST_TAPE_SECONDS: u64 = 60;

/// The marker of libFuzzer's final statistics line.
const DONE: &str = "DONE";

/// Runs each target whose name contains `filter` for `time`, and then reports the failures.
pub(super) fn run(filter: Option<&str>, time: Duration) -> Result<(), Failure> {
    let folder = target_folder()?.join("libfuzzer");
    let program = build(&folder)?;
    let targets = targets(&program, filter)?;
    let seconds = time.as_secs();
    say(&format!(
        "libFuzzer, {} targets, {seconds} s each",
        targets.len()
    ));
    let mut failed = Vec::new();
    for target in &targets {
        let run = Run::of(&folder, target)?;
        match run.fuzz(&program, target, seconds)? {
            Some(reached) => say(&format!("{target}: {reached}")),
            None => {
                say(&run.failure(target));
                failed.push(target.as_str());
            }
        }
    }
    match failed.is_empty() {
        true => Ok(()),
        false => Err(Failure::Other(format!("failed: {}", failed.join(", ")))),
    }
}

/// Builds the test binary with libFuzzer, overflow checks and debug assertions.
fn build(folder: &Path) -> Result<PathBuf, Failure> {
    output(Command::new("c++").arg("--version"))?;
    let version = output(Command::new("rustc").current_dir(root()).arg("-vV"))?;
    let host = version.lines().find_map(|line| line.strip_prefix("host: "));
    let host = host.ok_or_else(|| {
        Failure::Other("cannot find the host target in the output of `rustc -vV`".into())
    })?;
    let own = copy_of_xtask(folder)?;
    let mut build = cargo("test --release --no-run -p coracle-fuzz --test fuzz");
    build
        .args(["--target", host])
        .args(["--config", "profile.release.debug-assertions=true"])
        // The counters dominate the run time, and less optimisation halves the build time.
        .args(["--config", "profile.release.opt-level=1"])
        .args(["--message-format", "json-render-diagnostics"])
        .env("CARGO_TARGET_DIR", folder)
        .env("RUSTC_WRAPPER", &own)
        .env(WATCHED, "1")
        .env("RUSTFLAGS", format!("--cfg fuzzing --cfg {ENGINE}"))
        .stderr(Stdio::inherit());
    say("building the targets with libFuzzer");
    let built = output(&mut build)?;
    json_text(&built, "executable")
        .map(PathBuf::from)
        .ok_or_else(|| Failure::Other("cannot find the fuzz binary in cargo's output".into()))
}

/// Copies the xtask binary, because a concurrent build could replace it while cargo is using it.
fn copy_of_xtask(folder: &Path) -> Result<PathBuf, Failure> {
    let copy = folder.join("xtask");
    let copied = fs::create_dir_all(folder)
        .and_then(|()| std::env::current_exe())
        .and_then(|own| fs::copy(own, &copy));
    copied.map_err(|error| Failure::io("copy xtask", &error))?;
    Ok(copy)
}

fn targets(program: &Path, filter: Option<&str>) -> Result<Vec<String>, Failure> {
    let mut list = Command::new(program);
    let listed = output(list.args(filter).args(["--list", "--format", "terse"]))?;
    super::names(&listed, filter)
}

/// The files of one target.
struct Run {
    /// The inputs that reached new code, which are kept between runs.
    found: PathBuf,
    failures: PathBuf,
    log: PathBuf,
}

impl Run {
    fn of(folder: &Path, target: &str) -> Result<Self, Failure> {
        let folder = folder.join("runs").join(folder_of(target));
        let run = Self {
            found: folder.join("corpus"),
            failures: folder.join("failures"),
            log: folder.join("log"),
        };
        for folder in [&run.found, &run.failures] {
            let made = fs::create_dir_all(folder);
            made.map_err(|error| Failure::io(format_args!("create {}", folder.display()), &error))?;
        }
        Ok(run)
    }

    /// Fuzzes a target and returns a coverage summary, or `None` if an input failed.
    fn fuzz(&self, program: &Path, target: &str, seconds: u64) -> Result<Option<String>, Failure> {
        let log = fs::File::create(&self.log).map_err(|error| Failure::io("log", &error))?;
        let mut command = Command::new(program);
        command
            .current_dir(root())
            .args([target, "--exact", "--nocapture", "--test-threads", "1"])
            .env("BOLERO_LIBFUZZER_ARGS", self.arguments(target, seconds))
            .stdout(Stdio::null())
            .stderr(log);
        let status = command.status();
        let status = status.map_err(|error| not_started(&command, &error))?;
        let said = fs::read(&self.log).map_err(|error| Failure::io("read the log", &error))?;
        let said = String::from_utf8_lossy(&said).into_owned();
        Ok(status.success().then(|| reached(&said)).flatten())
    }

    fn arguments(&self, target: &str, seconds: u64) -> String {
        let kept = root().join(KEPT).join(folder_of(target)).join("corpus");
        let mut words = vec![self.found.display().to_string()];
        if kept.is_dir() {
            words.push(kept.display().to_string());
        }
        words.extend([
            format!("-artifact_prefix={}/", self.failures.display()),
            format!("-max_total_time={seconds}"),
            format!("-timeout={SLOWEST_TAPE_SECONDS}"),
            "-print_final_stats=1".to_owned(),
        ]);
        words.join(" ")
    }

    fn failure(&self, target: &str) -> String {
        format!(
            "{target}: FAILED, see {}; the failing input is in {}; after fixing the bug, add the input to \
             {KEPT}/{}/corpus",
            self.log.display(),
            self.failures.display(),
            folder_of(target)
        )
    }
}

/// Returns the directory name that bolero uses for a target.
fn folder_of(target: &str) -> String {
    target.replace("::", "__")
}

/// Summarises the final statistics line of libFuzzer's output.
fn reached(said: &str) -> Option<String> {
    let done = said.lines().rfind(|line| line.contains(DONE))?;
    let after = |name: &str| {
        let mut words = done.split_whitespace();
        words.find(|word| *word == name)?;
        words.next().map(str::to_owned)
    };
    let tapes = done.strip_prefix('#')?.split_whitespace().next()?;
    let (edges, kept) = (after("cov:")?, after("corp:")?);
    Some(format!(
        "{tapes} inputs, {edges} edges reached, {kept} inputs/bytes kept"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_reached_is_read_from_the_last_line() {
        let said = "#2\tINITED cov: 9 ft: 9 corp: 1/1b\n\
            #814\tDONE   cov: 104 ft: 300 corp: 12/80b lim: 11 exec/s: 27 rss: 40Mb\n\
            Done 814 runs in 31 second(s)\n";
        assert_eq!(
            reached(said).as_deref(),
            Some("814 inputs, 104 edges reached, 12/80b inputs/bytes kept")
        );
        assert_eq!(reached("test result: ok"), None, "no engine ran");
    }
}
