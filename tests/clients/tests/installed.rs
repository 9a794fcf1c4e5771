//! Programs in each language, built as a user would: in a directory of their own, with the package from its file.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Language {
    Python,
    TypeScript,
    Go,
}

impl Language {
    pub(crate) const ALL: [Self; 3] = [Self::Python, Self::TypeScript, Self::Go];

    /// Returns true if the language's tools are installed. Otherwise reports the test as skipped.
    pub(crate) fn is_here(self) -> bool {
        let (program, question) = match self {
            Self::Python => ("python3", "--version"),
            Self::TypeScript => ("npm", "--version"),
            Self::Go => ("go", "version"),
        };
        let is_here = Command::new(program).arg(question).output().is_ok();
        if !is_here {
            coracle_it::skip(&format!("there is no {program} here"));
        }
        is_here
    }

    /// The directory of its programs, in which the package is installed.
    pub(crate) fn folder(self) -> &'static Path {
        static FOLDERS: [OnceLock<PathBuf>; 3] = [const { OnceLock::new() }; 3];
        FOLDERS[self as usize].get_or_init(|| self.install())
    }

    /// Starts `runner`, `worker`, `habits`, `manual` or `programs`.
    pub(crate) fn program(self, name: &str) -> Command {
        self.program_in(self.folder(), name)
    }

    /// Starts a program in a directory that [`Self::install_in`] has prepared.
    pub(crate) fn program_in(self, folder: &Path, name: &str) -> Command {
        let file = folder.join(name);
        let (interpreter, ending) = match self {
            Self::Python => (folder.join("venv/bin/python"), "py"),
            Self::TypeScript => ("node".into(), "js"),
            Self::Go => return Command::new(folder.join("bin").join(name)),
        };
        let mut command = Command::new(interpreter);
        command.arg(file.with_extension(ending));
        command
    }

    fn install(self) -> PathBuf {
        let name = format!("{self:?}").to_lowercase();
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("clients-{name}"));
        if folder.exists() {
            fs::remove_dir_all(&folder).expect("what an earlier run has left");
        }
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
        succeed(Command::new("cp").arg("-R").arg(sources).arg(&folder));
        self.install_in(&folder, &self.package(), &["fastapi", "gevent"]);
        folder
    }

    /// Returns the file of today's package.
    pub(crate) fn package(self) -> PathBuf {
        package(match self {
            Self::Python => ".whl",
            Self::TypeScript => ".tgz",
            Self::Go => ".tar.gz",
        })
    }

    /// Installs a package in a directory of programs, and builds them. Python also gets the packages `from_pypi`.
    pub(crate) fn install_in(self, folder: &Path, package: &Path, from_pypi: &[&str]) {
        let at = |line: &str| {
            let (program, arguments) = line.split_once(' ').expect("arguments");
            let mut command = Command::new(program);
            command.current_dir(folder).args(arguments.split(' '));
            // The Go library must build without downloads or a C compiler.
            command.envs([("GOPROXY", "off"), ("CGO_ENABLED", "0")]);
            command
        };
        match self {
            Self::Python => {
                succeed(&mut at("python3 -m venv --without-pip venv"));
                let wheel = format!("{}[asyncio]", package.display());
                let mut pip = at("python3 -m pip --python venv install");
                succeed(pip.args(from_pypi).arg(wheel));
            }
            Self::TypeScript => {
                let install = "npm install --include=dev --prefer-offline --no-audit";
                succeed(at(install).arg(package));
                succeed(&mut at("node node_modules/typescript/bin/tsc"));
            }
            Self::Go => {
                succeed(at("tar -xf").arg(package));
                let replace = "go mod edit -replace coracle.dev/client=./coracle-client-go";
                succeed(&mut at(replace));
                succeed(&mut at("go build -buildvcs=false -o bin/ ./..."));
            }
        }
    }
}

pub(crate) fn package(ending: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("clients");
    let files = fs::read_dir(&folder).into_iter().flatten().flatten();
    let mut files = files.map(|entry| entry.path());
    let found = files.find(|path| path.to_string_lossy().ends_with(ending));
    found.unwrap_or_else(|| panic!("no {ending} in {folder:?}: run `cargo xtask clients` first"))
}

/// Runs a command that must succeed, and returns its output.
pub(crate) fn succeed(command: &mut Command) -> String {
    let output = command.output().expect("the program is there");
    let [said, complaint] =
        [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(output.status.success(), "{command:?}: {said}{complaint}");
    said.into_owned()
}
