//! The client programs of the last release run against today's nodes: with today's libraries in `programs`, and with the
//! libraries of their own release in `libraries`.
//!
//! A release has two programs in each language. Its [runner](crate::runner) comes from git with the cases of that time.
//! The program in `tests/releases` uses a client that the release has generated, which Rust does not have.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use coracle_it::Cluster;
use coracle_it::release::{LAST, approved_breaks, export};

use crate::installed::{Language, succeed};
use crate::nodes::in_context;
use crate::suite::passes_cases;

const DEPOT_OUTPUT: &str = "\
402 402
1 401
town-1 401
no parcel
top
";

#[derive(Debug, Clone, Copy)]
enum Library {
    Current,
    Released,
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn shell(folder: &Path, script: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-ec", script]).current_dir(folder);
    shell
}

/// Returns a new directory with the release's `tests/clients`.
fn released_tests(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    if folder.exists() {
        fs::remove_dir_all(&folder).expect("the folder of an earlier run is removed");
    }
    export(LAST, "tests/clients", &folder);
    folder
}

/// Packs the release's library below `work`, and returns the path from which it is installed.
fn released_package(language: Language, work: &Path) -> PathBuf {
    let folder = work.join("libraries");
    export(LAST, "clients", &folder);
    // Each library's license is a symbolic link to this place.
    fs::copy(repository().join("LICENSE"), work.join("LICENSE")).expect("the license is copied");
    let script = match language {
        // pip builds the wheel itself.
        Language::Python => return folder.join("python"),
        Language::TypeScript => {
            "cd typescript
            npm install --include=dev --prefer-offline --no-audit
            npm pack
            mv *.tgz ../package.tgz"
        }
        Language::Go => "mv go coracle-client-go; tar -czf package.tgz coracle-client-go",
    };
    succeed(&mut shell(&folder, script));
    folder.join("package.tgz")
}

/// Runs the program in `tests/releases`, below the directory in which a library is installed.
fn generated_client_runs(language: Language, installed: &Path) {
    let script = match language {
        Language::Python => "../venv/bin/python main.py",
        Language::TypeScript => {
            r#"sed 's/"files": .*/"files": ["main.ts"]/' ../tsconfig.json >tsconfig.json
            node ../node_modules/typescript/bin/tsc
            node main.js"#
        }
        Language::Go => {
            "go mod edit -replace coracle.dev/client=../coracle-client-go
            GOPROXY=off CGO_ENABLED=0 go run -buildvcs=false ."
        }
    };
    let kept = repository().join("tests/releases").join(LAST);
    let cluster = Cluster::start(1);
    let plugin = kept.join("plugins/depot-3.wasm");
    cluster.coracle_ok(&["fsm", "create", "depot", &plugin.to_string_lossy()]);
    let programs = kept.join(format!("programs/{language:?}").to_lowercase());
    let folder = installed.join("released");
    succeed(Command::new("cp").arg("-R").arg(programs).arg(&folder));
    let output = succeed(in_context(&cluster, &mut shell(&folder, script)));
    assert_eq!(output, DEPOT_OUTPUT);
}

fn passes_in(language: Language, library: Library) {
    if !language.is_here() {
        return;
    }
    let name = format!("{language:?}-{LAST}-{library:?}").to_lowercase();
    let work = released_tests(&name);
    let package = match library {
        Library::Current => language.package(),
        Library::Released => released_package(language, &work),
    };
    let folder = work.join(format!("{language:?}").to_lowercase());
    language.install_in(&folder, &package, &[]);
    generated_client_runs(language, &folder);
    passes_cases(&work.join("cases"), &approved_breaks("cases"), || {
        language.program_in(&folder, "runner")
    });
}

fn passes_in_rust(library: Library) {
    let name = format!("rust-{LAST}-{library:?}").to_lowercase();
    let work = released_tests(&name);
    let workspace = match library {
        Library::Current => repository(),
        Library::Released => {
            export(LAST, "", &work.join("workspace"));
            work.join("workspace")
        }
    };
    let client = workspace.join("host/crates/client");
    let manifest = format!(
        r#"
        workspace = {{}}
        package = {{ name = "{name}", edition = "2024" }}
        bin = [{{ name = "{name}", path = "runner.rs" }}]
        profile.dev = {{ debug = false, incremental = false }}

        [dependencies]
        coracle-client.path = {client:?}
        serde = "1"
        serde_json = "1"
        tokio = "1"
        "#
    );
    let project = work.join("rust");
    fs::write(project.join("Cargo.toml"), manifest).expect("the manifest is written");
    // With one lock file and one target directory, all runners share their compiled dependencies.
    let lock = repository().join("Cargo.lock");
    fs::copy(lock, project.join("Cargo.lock")).expect("the lock file is copied");
    let target = work.with_file_name("rust-runners");
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--target-dir"]).arg(&target);
    succeed(cargo.current_dir(project));
    let runner = target.join("debug").join(name);
    passes_cases(&work.join("cases"), &approved_breaks("cases"), || {
        Command::new(&runner)
    });
}

macro_rules! release {
    ($module:ident, $library:ident) => {
        mod $module {
            use crate::released::{Language, Library, passes_in, passes_in_rust};

            #[test]
            fn python() {
                passes_in(Language::Python, Library::$library);
            }

            #[test]
            fn typescript() {
                passes_in(Language::TypeScript, Library::$library);
            }

            #[test]
            fn go() {
                passes_in(Language::Go, Library::$library);
            }

            #[test]
            fn rust() {
                passes_in_rust(Library::$library);
            }
        }
    };
}

release!(programs, Current);
release!(libraries, Released);
