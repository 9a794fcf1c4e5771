//! Locates and runs the external tools that builds require.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::BuildError;

/// An external program that a build requires.
#[derive(Debug, Clone, Copy)]
pub struct Tool {
    /// The tool's display name.
    pub name: &'static str,
    /// Alternative command lines for the tool. The first that reports a supported version is used.
    pub(crate) calls: &'static [&'static [&'static str]],
    /// The arguments that make the tool print its version.
    pub(crate) probe: &'static [&'static str],
    /// Returns whether the first line of the version output identifies a supported version.
    pub(crate) is_supported: fn(&str) -> bool,
    /// A description of the supported versions, or `None` if any version is supported.
    pub(crate) wanted: Option<&'static str>,
    /// Instructions for installing the tool.
    pub install: &'static str,
}

impl Tool {
    /// Returns the tool's version line, or `None` if no supported version is installed.
    pub fn version(&self, project: &Path) -> Option<String> {
        self.check(project).ok()
    }

    /// Returns the tool's version line.
    ///
    /// # Errors
    /// Fails if the tool is missing or its version is unsupported.
    pub fn check(&self, project: &Path) -> Result<String, BuildError> {
        self.find(project).map(|(_, version)| version)
    }

    /// Returns a command that runs the tool in the project's directory.
    pub(crate) fn command(&self, project: &Path) -> Result<Command, BuildError> {
        self.find(project).map(|(command, _)| command)
    }

    fn find(&self, project: &Path) -> Result<(Command, String), BuildError> {
        let mut unsupported = None;
        let calls = self.calls.iter();
        for (program, call) in
            calls.flat_map(|call| candidate_paths(project, call[0]).map(move |path| (path, call)))
        {
            let command = || {
                let mut command = Command::new(&program);
                command.current_dir(project).args(&call[1..]);
                command
            };
            let answer = command().args(self.probe).output();
            let Some(answer) = answer.ok().filter(|answer| answer.status.success()) else {
                continue;
            };
            let text = String::from_utf8_lossy(&answer.stdout);
            let version = text.lines().next().unwrap_or_default().trim().to_owned();
            if (self.is_supported)(&version) {
                return Ok((command(), version));
            }
            unsupported.get_or_insert(version);
        }
        let (program, install) = (self.name, self.install);
        Err(match unsupported.zip(self.wanted) {
            Some((found, wanted)) => BuildError::Release {
                program,
                found,
                wanted,
                install,
            },
            None => BuildError::Missing { program, install },
        })
    }
}

/// Parses the major and minor version: `go version go1.26.1` yields `[1, 26]`.
pub(crate) fn release(printed: &str) -> [u32; 2] {
    let parts = printed.split(|letter: char| !letter.is_ascii_digit());
    let mut numbers = parts.filter_map(|part| part.parse().ok());
    [(); 2].map(|()| numbers.next().unwrap_or(0))
}

/// Returns the candidate paths of a tool: the project's copy or else `PATH`, and then the current executable's
/// directory. pip installs the wheel's dependencies there, and that directory may not be on `PATH`.
fn candidate_paths(project: &Path, name: &str) -> impl Iterator<Item = PathBuf> {
    let own = [".venv/bin", "node_modules/.bin"].map(|folder| project.join(folder).join(name));
    let own = own.into_iter().find(|program| program.is_file());
    // Trust that directory only in a Python virtual environment, because other users can write to places like /tmp.
    let this = std::env::current_exe()
        .ok()
        .filter(|executable| executable.with_file_name("../pyvenv.cfg").is_file());
    let beside = this.map(|executable| executable.with_file_name(name));
    std::iter::once(own.unwrap_or_else(|| name.into())).chain(beside)
}

/// Runs a tool that prints its own diagnostics. `name` identifies the tool in the error.
pub(crate) fn run(name: &'static str, command: &mut Command) -> Result<(), BuildError> {
    // Redirect the tool's output to stderr, because scripts may parse stdout.
    command.stdin(Stdio::null()).stdout(std::io::stderr());
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(_) | Err(_) => Err(BuildError::Failed { program: name }),
    }
}

/// Creates a temporary directory for intermediate files, which is deleted on drop.
pub(crate) fn scratch() -> Result<TempDir, BuildError> {
    tempfile::tempdir().map_err(BuildError::file(
        "create a directory in",
        &std::env::temp_dir(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Language;

    #[test]
    fn a_tool_of_another_release_is_named_with_what_was_found_and_what_is_wanted() {
        let go = Language::named("go").expect("a language").tools[0];
        let complaint = |calls| {
            let tool = Tool { calls, ..*go };
            let checked = tool.check(Path::new("."));
            checked.expect_err("it will not do").to_string()
        };
        let old = complaint(&[&["no-such-program"], &["echo", "go1.19.8"]]);
        let words = "go: found go1.19.8 version, but 1.24 or later is required; install it with: ";
        assert!(old.starts_with(words), "{old}");
        let none = complaint(&[&["no-such-program"]]);
        assert!(none.starts_with("go is missing; "), "{none}");
    }

    #[test]
    fn a_tool_that_cannot_build_a_plugin_does_not_fit() {
        for (language, printed, is_supported) in [
            ("go", "go version go1.19.8 linux/amd64", false),
            ("go", "go version go1.26.1 linux/amd64", true),
            ("zig", "0.13.0", false),
            ("zig", "0.17.1", true),
            ("javascript", "v18.19.0", false),
            ("python", "componentize-py 0.25.1", false),
            ("python", "componentize-py 0.26.0", true),
            ("python", "componentize-py 0.26.1", false),
            ("rust", "/no/such/rustlib/wasm32-wasip2/lib", false),
        ] {
            let tools = Language::named(language).expect("a language").tools;
            assert_eq!(
                tools.iter().all(|tool| (tool.is_supported)(printed)),
                is_supported,
                "{printed}"
            );
        }
    }
}
