//! Runs external programs and reports their progress and failures.

use std::{
    fmt,
    io::{self, Write as _},
    process::Command,
    time::Instant,
};

/// The reason why an xtask command failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The arguments are wrong.
    Usage(String),
    /// A program ran and failed.
    Failed { what: String },
    /// A program rejected the arguments forwarded to it, and has printed the reason.
    Refused { what: String },
    /// A program is not installed. `install` is the command that installs it.
    Missing { program: String, install: String },
    /// Anything else.
    Other(String),
}

impl Failure {
    pub(crate) fn io(what: impl fmt::Display, error: &io::Error) -> Self {
        Self::Other(format!("cannot {what}: {error}"))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Usage(why) | Self::Other(why) => f.write_str(why),
            Self::Failed { what } | Self::Refused { what } => write!(f, "failed: {what}"),
            Self::Missing { program, install } => {
                write!(f, "{program} is missing; install it with `{install}`")
            }
        }
    }
}

/// The exit code of the project's programs for a usage error.
pub(crate) const USAGE_CODE: i32 = 2;

/// Prints a status line to stderr. stdout is reserved for the program that the command runs.
#[expect(clippy::print_stderr, reason = "a command for people")]
pub(crate) fn say(line: &str) {
    eprintln!("xtask: {line}");
}

/// The minimum duration of a step for its time to be reported.
const LONG_SECONDS: u64 = 30;

/// Prints the description `what`, and runs `command` to completion.
pub(crate) fn step(what: &str, command: &mut Command) -> Result<(), Failure> {
    say(what);
    let began = Instant::now();
    let status = command
        .status()
        .map_err(|error| not_started(command, &error))?;
    if began.elapsed().as_secs() >= LONG_SECONDS {
        say(&format!("that took {}", minutes(began)));
    }
    if status.success() {
        return Ok(());
    }
    let what = format!("{what} ({})", shown(command));
    Err(match status.code() {
        Some(USAGE_CODE) => Failure::Refused { what },
        _ => Failure::Failed { what },
    })
}

/// Formats the time since `began` as minutes and seconds.
pub(crate) fn minutes(began: Instant) -> String {
    let seconds = began.elapsed().as_secs();
    format!("{}:{:02} minutes", seconds / 60, seconds % 60)
}

/// Reports that a step is skipped because `program` is missing. In CI, this is an error.
pub(crate) fn skip(program: &str, install: &str) -> Result<(), Failure> {
    let missing = Failure::Missing {
        program: program.into(),
        install: install.into(),
    };
    if std::env::var_os("CI").is_some() {
        return Err(missing);
    }
    // What `eprintln!` writes is hidden when a test passes.
    let _ = writeln!(io::stderr(), "xtask: skipped: {missing}");
    Ok(())
}

/// Returns whether `command` can be run, and succeeds.
pub(crate) fn answers(command: &mut Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}

/// Runs `command` and returns its captured output.
pub(crate) fn output(command: &mut Command) -> Result<String, Failure> {
    let output = command
        .output()
        .map_err(|error| not_started(command, &error))?;
    if !output.status.success() {
        return Err(Failure::Other(format!(
            "{} failed: {}",
            shown(command),
            String::from_utf8_lossy(&output.stderr).trim()
        )));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

pub(crate) fn not_started(command: &Command, error: &io::Error) -> Failure {
    let program = command.get_program().to_string_lossy().into_owned();
    if error.kind() != io::ErrorKind::NotFound {
        return Failure::io(format_args!("run {program}"), error);
    }
    let install = match program.as_str() {
        "rustup" => "apt-get install rustup",
        "c++" => "apt-get install g++",
        "git" => "apt-get install git",
        "npm" => "apt-get install npm",
        "python3" => "apt-get install python3-pip",
        "tar" => "apt-get install tar",
        _ => "rustup toolchain install",
    };
    Failure::Missing {
        program,
        install: install.to_owned(),
    }
}

fn shown(command: &Command) -> String {
    let arguments = command
        .get_args()
        .map(|argument| argument.to_string_lossy());
    let program = command.get_program().to_string_lossy();
    let name = program.rsplit('/').next().unwrap_or(&program).to_owned();
    let words: Vec<String> = std::iter::once(name)
        .chain(arguments.map(Into::into))
        .collect();
    words.join(" ")
}
