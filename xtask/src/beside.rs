//! Runs a program with the processor time that other work leaves.

use std::{
    io::{self, Read as _, Write as _},
    panic::resume_unwind,
    process::Command,
    thread,
};

use crate::runs::{Failure, say};

/// Runs `command` while `work` goes on, and shows what it has printed when both have ended. Tests with real processes mostly
/// wait, and must not be slowed down when they do not. So the command may get no time for minutes, and must have no deadline.
pub(crate) fn beside(
    what: &str,
    command: &Command,
    work: impl FnOnce() -> Result<(), Failure>,
) -> Result<(), Failure> {
    say(&format!("{what}, beside the next steps"));
    let (worked, ran) = thread::scope(|scope| {
        let running = scope.spawn(|| printed(idle(command)));
        let worked = work();
        say(&format!("waiting for the end of {what}"));
        let ran = running.join();
        (worked, ran.unwrap_or_else(|panic| resume_unwind(panic)))
    });
    let (passed, text) = ran.map_err(|error| Failure::io(format_args!("begin {what}"), &error))?;
    // The end of the output is for what has failed.
    if worked.is_ok() || !passed {
        let shown = io::stderr().write_all(&text);
        shown.map_err(|error| Failure::io("show its output", &error))?;
    }
    worked?;
    let what = what.to_owned();
    passed.then_some(()).ok_or(Failure::Failed { what })
}

/// Whether it succeeds, and what it prints on both streams together.
fn printed(mut command: Command) -> io::Result<(bool, Vec<u8>)> {
    let (mut reader, writer) = io::pipe()?;
    let mut child = command.stdout(writer.try_clone()?).stderr(writer).spawn()?;
    // It holds the pipe open.
    drop(command);
    let mut text = Vec::new();
    let read = reader.read_to_end(&mut text);
    let status = child.wait()?;
    read.map(|_| (status.success(), text))
}

/// The same command at the lowest priority that this machine allows.
fn idle(command: &Command) -> Command {
    let tried = Command::new("chrt").args(["--idle", "0", "true"]).output();
    let [program, arguments @ ..] = match tried.is_ok_and(|tried| tried.status.success()) {
        true => ["chrt", "--idle", "0"],
        false => ["nice", "-n", "19"],
    };
    let mut idle = Command::new(program);
    idle.args(arguments)
        .arg(command.get_program())
        .args(command.get_args());
    if let Some(folder) = command.get_current_dir() {
        idle.current_dir(folder);
    }
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => idle.env(name, value),
            None => idle.env_remove(name),
        };
    }
    idle
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_keeps_its_folder_and_variables_and_its_failure_counts() {
        let mut command = Command::new("sh");
        command.args(["-c", r#"test "$PWD $WORD" = "/ yes""#]);
        command.current_dir("/").env("WORD", "yes");
        assert!(beside("it", &command, || Ok(())).is_ok());
        assert!(beside("it", &command, || Err(Failure::Other("no".into()))).is_err());
        assert!(beside("it", command.env("WORD", "no"), || Ok(())).is_err());
    }
}
