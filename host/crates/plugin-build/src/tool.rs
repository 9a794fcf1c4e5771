//! The programs of languages: whether they are there, and how to get them.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::BuildError;

/// A program that builds need.
#[derive(Debug, Clone, Copy)]
pub struct Tool {
    /// Its name.
    pub name: &'static str,
    /// Ways to call it: the first one that answers is taken.
    pub(crate) calls: &'static [&'static [&'static str]],
    /// Arguments with which it only says that it is there.
    pub(crate) probe: &'static [&'static str],
    /// Whether the first line of its answer is that of a release that will do.
    pub(crate) fits: fn(&str) -> bool,
    /// Those releases, in words; none if any will do that is there.
    pub(crate) wanted: Option<&'static str>,
    /// A command that installs it.
    pub install: &'static str,
}

impl Tool {
    /// What it says of itself, if it is there.
    pub fn version(&self, project: &Path) -> Option<String> {
        self.check(project).ok()
    }

    /// What it says of itself.
    ///
    /// # Errors
    /// It is missing, or of a release that will not do.
    pub fn check(&self, project: &Path) -> Result<String, BuildError> {
        self.find(project).map(|(_, version)| version)
    }

    /// The program, to be called in the project's folder.
    pub(crate) fn command(&self, project: &Path) -> Result<Command, BuildError> {
        self.find(project).map(|(command, _)| command)
    }

    fn find(&self, project: &Path) -> Result<(Command, String), BuildError> {
        let mut unfit = None;
        let calls = self.calls.iter();
        for (program, call) in
            calls.flat_map(|call| places(project, call[0]).map(move |it| (it, call)))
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
            if (self.fits)(&version) {
                return Ok((command(), version));
            }
            unfit.get_or_insert(version);
        }
        let (program, install) = (self.name, self.install);
        Err(match unfit.zip(self.wanted) {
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

/// The first two numbers in what a program says of itself: `go version go1.26.1` gives 1 and 26.
pub(crate) fn release(said: &str) -> [u32; 2] {
    let parts = said.split(|letter: char| !letter.is_ascii_digit());
    let mut numbers = parts.filter_map(|part| part.parse().ok());
    [(); 2].map(|()| numbers.next().unwrap_or(0))
}

/// Where to look for a program: in the project or else on the path, and then beside this one. There pip has put what the
/// wheel depends on, also if that is on no path.
fn places(project: &Path, name: &str) -> impl Iterator<Item = PathBuf> {
    let own = [".venv/bin", "node_modules/.bin"].map(|folder| project.join(folder).join(name));
    let own = own.into_iter().find(|program| program.is_file());
    // Only in an environment of Python: others may write into a folder like /tmp.
    let this = std::env::current_exe()
        .ok()
        .filter(|it| it.with_file_name("../pyvenv.cfg").is_file());
    let beside = this.map(|it| it.with_file_name(name));
    std::iter::once(own.unwrap_or_else(|| name.into())).chain(beside)
}

/// Runs a program, which tells people itself what is wrong. They know it by this name.
pub(crate) fn run(name: &'static str, command: &mut Command) -> Result<(), BuildError> {
    // What it says is for people; our own output may be read by a program.
    command.stdin(Stdio::null()).stdout(std::io::stderr());
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(_) | Err(_) => Err(BuildError::Failed { program: name }),
    }
}

/// A folder for what a build leaves behind; it goes with the value.
pub(crate) fn scratch() -> Result<TempDir, BuildError> {
    tempfile::tempdir().map_err(BuildError::file(
        "create a folder in",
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
        let words = "go: found go1.19.8 version, but 1.24 or later is wanted; this installs it: ";
        assert!(old.starts_with(words), "{old}");
        let none = complaint(&[&["no-such-program"]]);
        assert!(none.starts_with("go is missing; "), "{none}");
    }

    #[test]
    fn a_tool_that_cannot_build_a_plugin_does_not_fit() {
        for (language, said, fits) in [
            ("go", "go version go1.19.8 linux/amd64", false),
            ("go", "go version go1.26.1 linux/amd64", true),
            ("zig", "0.13.0", false),
            ("zig", "0.17.1", true),
            ("javascript", "v18.19.0", false),
            ("python", "componentize-py 0.25.1", true),
            ("rust", "/no/such/rustlib/wasm32-wasip2/lib", false),
        ] {
            let tools = Language::named(language).expect("a language").tools;
            assert_eq!(tools.iter().all(|tool| (tool.fits)(said)), fits, "{said}");
        }
    }
}
