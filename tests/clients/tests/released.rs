//! Programs that were written against the libraries and generated clients of 0.2.0 run with today's libraries.

use std::path::{Path, PathBuf};
use std::process::Command;

use coracle_it::Cluster;

use crate::installed::{Language, succeed};
use crate::nodes::in_context;

const EXPECTED: &str = "\
1 1
a
not-yet ready
refused too late: the ticket has expired
bad-call
ready a
b 1
";

fn kept(name: &str) -> PathBuf {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    tests.join("releases/bb35cae").join(name)
}

/// Runs a line in a copy of the kept programs, inside the folder in which the library is installed.
fn prints(language: Language, line: &str) {
    if !language.is_here() {
        return;
    }
    let cluster = Cluster::start(1);
    let queue = kept("plugins/queue.wasm").display().to_string();
    cluster.coracle_ok(&["fsm", "create", "jobs", &queue]);
    let programs = kept(&format!("programs/{language:?}").to_lowercase());
    let folder = language.folder().join("released");
    succeed(Command::new("cp").arg("-R").arg(programs).arg(&folder));
    let mut shell = Command::new("sh");
    shell.args(["-ec", line]).current_dir(folder);
    assert_eq!(succeed(in_context(&cluster, &mut shell)), EXPECTED);
}

#[test]
fn a_program_in_python_runs() {
    prints(Language::Python, "../venv/bin/python main.py");
}

#[test]
fn a_program_in_typescript_passes_the_type_checker_and_runs() {
    let line = r#"sed 's/"files": .*/"files": ["main.ts"]/' ../tsconfig.json >tsconfig.json
        node ../node_modules/typescript/bin/tsc
        node main.js"#;
    prints(Language::TypeScript, line);
}

#[test]
fn a_program_in_go_runs() {
    let line = "go mod edit -replace coracle.dev/client=../coracle-client-go
        GOPROXY=off CGO_ENABLED=0 go run -buildvcs=false .";
    prints(Language::Go, line);
}
