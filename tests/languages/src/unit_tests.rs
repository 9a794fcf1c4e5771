//! Runs the unit tests of a project with the usual command of its language.

use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::OnceLock;

use coracle_it::skip;

use crate::{Project, shared_target, succeed};

/// The newest major version of vitest that runs on Node.js 20.
const VITEST: &str = "vitest@4.1.12";

impl Project {
    /// Runs `pytest`, `npm test`, `go test` or `cargo test`. Reports a skip and returns `None` if the tool is missing.
    ///
    /// # Panics
    /// If vitest cannot be installed.
    pub fn unit_tests(&self, language: &str) -> Option<Output> {
        let (program, arguments): (_, &[&str]) = match language {
            "python" => ("pytest", &[]),
            "go" => ("go", &["test"]),
            "rust" => ("cargo", &["test"]),
            _ => ("npm", &["test"]),
        };
        if program == "npm" {
            let packages = self.folder().join("node_modules");
            let _ = std::fs::remove_dir_all(&packages);
            symlink(vitest(), packages).expect("a link");
        }
        let mut runner = Command::new(program);
        runner.args(arguments).current_dir(self.folder());
        let output = runner.env("CARGO_TARGET_DIR", shared_target()).output();
        output
            .map_err(|error| skip(&format!("{program}: {error}")))
            .ok()
    }
}

/// Returns a shared installation of vitest. Installing takes longer than all the tests, so it happens once.
fn vitest() -> &'static PathBuf {
    static PACKAGES: OnceLock<PathBuf> = OnceLock::new();
    PACKAGES.get_or_init(|| {
        let folder = shared_target().join(VITEST);
        let packages = folder.join("node_modules");
        if !packages.join(".bin/vitest").exists() {
            let mut npm = Command::new("npm");
            npm.args(["install", "--prefer-offline", "--no-audit", VITEST]);
            succeed(npm.arg("--prefix").arg(&folder).output().expect("npm runs"));
        }
        packages
    })
}
