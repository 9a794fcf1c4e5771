//! Isolates a run in network, mount and PID namespaces, so that it leaves nothing behind, even after a crash.
//!
//! The program re-executes itself twice. The supervisor (`warden`) owns the network and mount namespaces. Its child,
//! the worker (`Inmate`), is process 1 of a PID namespace and runs the scenarios, so all nodes die when the worker
//! exits. Mounts and loop devices disappear with the supervisor. The supervisor also thaws file systems that the worker
//! froze, because a frozen file system blocks cleanup.

use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, SystemTime};

use tokio::signal::unix::{SignalKind, signal};

use crate::failure::Failure;
use crate::program;
use crate::tool;

/// The environment variable that distinguishes the original process, the supervisor and the worker.
const LEVEL: &str = "CORACLE_CHAOS_LEVEL";

/// The interval at which the supervisor polls the worker and the frozen file systems.
const WATCH: Duration = Duration::from_millis(200);

/// What this process is to do.
#[derive(Debug)]
pub enum Part {
    /// Run the scenarios.
    Inmate,
    /// Exit with this code.
    Done(ExitCode),
}

/// Enters the namespaces.
///
/// # Errors
/// `Skipped` if this machine does not permit namespaces.
pub fn enter() -> Result<Part, Failure> {
    match std::env::var(LEVEL).as_deref() {
        Ok("inmate") => Ok(Part::Inmate),
        Ok("warden") => guard().map(Part::Done),
        _ => Err(begin()),
    }
}

/// Replaces this process with the supervisor. Returns only on failure.
fn begin() -> Failure {
    let probe = Command::new("unshare")
        .args(["--net", "--mount", "--pid", "--fork", "true"])
        .stderr(Stdio::null())
        .status();
    match probe {
        Ok(status) if status.success() => {}
        Ok(_) => return Failure::Skipped("unshare is not allowed here: be root".to_owned()),
        Err(error) => return Failure::Skipped(format!("no unshare: {error}")),
    }
    let error = unshare(&["--net", "--mount", "--propagation", "private"], "warden").exec();
    Failure::harness("run unshare", error)
}

fn unshare(how: &[&str], level: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args(how).arg("--");
    command.arg(std::env::current_exe().unwrap_or_else(|_| "/proc/self/exe".into()));
    command.args(std::env::args_os().skip(1));
    command.env(LEVEL, level).env("PATH", path());
    command
}

/// Returns `PATH` extended with the directories of administration tools, which not every user has.
fn path() -> OsString {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut folders: Vec<PathBuf> = std::env::split_paths(&path).collect();
    for more in ["/usr/sbin", "/sbin"].map(PathBuf::from) {
        if !folders.contains(&more) {
            folders.push(more);
        }
    }
    std::env::join_paths(folders).unwrap_or(path)
}

fn guard() -> Result<ExitCode, Failure> {
    tool::allowed("the network of a run", program::line("ip link set lo up"))?;
    let frozen = frozen_folder();
    std::fs::create_dir_all(&frozen).map_err(|e| Failure::harness("make a folder", e))?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| Failure::harness("start a runtime", error))?;
    let mut inmate = unshare(&["--pid", "--fork", "--kill-child"], "inmate")
        .env(FROZEN, &frozen)
        .spawn()
        .map_err(|error| Failure::harness("run unshare", error))?;
    let status: std::io::Result<_> = runtime.block_on(async {
        // Handling the signals keeps this process alive. A terminal also sends them to the worker.
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        loop {
            thaw(&frozen, now());
            if let Some(status) = inmate.try_wait()? {
                return Ok(status);
            }
            tokio::select! {
                () = tokio::time::sleep(WATCH) => {}
                _ = interrupt.recv() => {}
                _ = terminate.recv() => inmate.kill()?,
            }
        }
    });
    // If the worker was killed, its nodes cannot exit while they are blocked on a frozen disk.
    thaw(&frozen, u64::MAX);
    let _gone = std::fs::remove_dir_all(&frozen);
    let status = status.map_err(|error| Failure::harness("wait for the inmate", error))?;
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    Ok(ExitCode::from(code.unwrap_or(1)))
}

/// The environment variable that tells the worker where to record frozen file systems.
const FROZEN: &str = "CORACLE_CHAOS_FROZEN";

fn frozen_folder() -> PathBuf {
    std::env::temp_dir().join(format!("coracle-chaos-{}", std::process::id()))
}

/// Thaws the file systems that are due by `now`. Each file in `folder` contains a deadline and a mount point.
fn thaw(folder: &Path, now: u64) {
    let Ok(entries) = std::fs::read_dir(folder) else {
        return;
    };
    for entry in entries.flatten() {
        let Ok(text) = std::fs::read_to_string(entry.path()) else {
            continue;
        };
        let Some((until, mount)) = text.split_once(' ') else {
            continue;
        };
        if until.parse().is_ok_and(|until: u64| until <= now) {
            let _thawed = Command::new("fsfreeze").args(["-u", mount]).status();
            let _gone = std::fs::remove_file(entry.path());
        }
    }
}

fn now() -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    since.map_or(0, |since| {
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    })
}

/// Freezes the file system at `mount`. The supervisor thaws it after `time`, even if this process dies.
///
/// # Errors
/// If it cannot be frozen.
pub fn freeze(mount: &Path, time: Duration) -> Result<(), Failure> {
    let folder = std::env::var_os(FROZEN).map(PathBuf::from);
    let folder = folder.ok_or_else(|| Failure::harness("freeze", "there is no warden"))?;
    let name = mount.to_string_lossy().replace('/', "_");
    let until = now() + u64::try_from(time.as_millis()).unwrap_or(0);
    let noted = std::fs::write(folder.join(name), format!("{until} {}", mount.display()));
    noted.map_err(|error| Failure::harness("note what is frozen", error))?;
    program::output(Command::new("fsfreeze").arg("-f").arg(mount)).map(drop)
}
