//! Tests a plugin built with `componentize-qjs` from the contract alone, without the SDK.

use std::fs;
use std::path::Path;
use std::process::Command;

use coracle_it::Cluster;
use coracle_languages::{Project, succeed};

/// Counts its calls, and answers with the name of the import that the build takes away.
const PROGRAM: &str = r#"
let calls = 0;
const bytes = (text) => Uint8Array.from(text, (letter) => letter.charCodeAt(0));
export const machine = {
  describe: () => ({ name: bytes("bare"), version: bytes("1") }),
  init() {},
  apply: (frame) => Uint8Array.of(...frame.slice(0, 4), 0, 1, 0, 0, 0, 48 + ++calls),
  query: () => bytes(`local:init/module-loader ${calls}`),
  snapshot: (sink) => sink.write(bytes(`${calls}`)),
  restore(source) { calls = source.read(1)[0] - 48; },
};
"#;

fn run(folder: &Path, program: impl AsRef<Path>, arguments: &[&str]) {
    let mut command = Command::new(program.as_ref());
    let output = command.current_dir(folder).args(arguments).output();
    succeed(output.expect("it is installed"));
}

#[test]
fn a_node_names_the_command_that_makes_an_imaged_plugin_of_each_kind() {
    let Some(project) = Project::new("bare", "javascript", "counter") else {
        return;
    };
    let folder = project.folder();
    fs::write(folder.join("bare.js"), PROGRAM).expect("a file");
    let contract = concat!(env!("CARGO_MANIFEST_DIR"), "/../../wit/coracle-fsm.wit");
    let file = project.component().display().to_string();
    let cluster = Cluster::start(1);
    for release in ["componentize-qjs@0.4.5", "componentize-qjs@0.5.0"] {
        run(&folder, "npm", &["install", "--prefer-offline", release]);
        for stubs in [&[][..], &["--stub-wasi"]] {
            let arguments = ["--wit", contract, "--js", "bare.js", "--sync", "-o", &file];
            let tool = folder.join("node_modules/.bin/componentize-qjs");
            run(&folder, tool, &[&arguments, stubs].concat());
            let refused = cluster.coracle(&["fsm", "create", "bare", &file]);
            let refusal = String::from_utf8_lossy(&refused.stderr);
            assert!(refusal.contains("`coracle build FILE.wasm`"), "{refusal}");

            succeed(project.coracle(&["build", &file]));
            let shown = succeed(project.coracle(&["plugin", "show", &file]));
            assert!(shown.contains("imaged: "), "{release} {stubs:?}: {shown}");
            cluster.coracle_ok(&["fsm", "create", "bare", &file]);
            cluster.coracle_ok(&["apply", "bare", "once"]);
            cluster.coracle_ok(&["upgrade", "bare", &file]);
            let answer = cluster.coracle_ok(&["query", "bare"]);
            assert_eq!(answer.trim_end(), "local:init/module-loader 1");
            cluster.coracle_ok(&["fsm", "remove", "bare"]);
        }
    }
}

#[test]
fn a_file_that_is_no_plugin_is_left_as_it_is() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("x.wasm");
    for (contents, why) in [
        (&b"text"[..], "is not WebAssembly"),
        (b"\0asm\x0d\0\x01\0\x04\xff", "cannot convert the program"),
        (b"\0asm\x0d\0\x01\0", "cannot be used"),
    ] {
        fs::write(&file, contents).expect("a file");
        let mut build = Command::new(coracle_it::binary());
        let output = build
            .arg("build")
            .arg(&file)
            .output()
            .expect("coracle runs");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && said.contains(why), "{said}");
        assert_eq!(fs::read(&file).expect("it is there"), contents);
    }
}

#[test]
fn an_esbuild_on_the_path_does_not_count_for_the_packages() {
    let Some(project) = Project::new("global", "javascript", "counter") else {
        return;
    };
    let programs = tempfile::tempdir().expect("a folder");
    std::os::unix::fs::symlink("/bin/true", programs.path().join("esbuild")).expect("a link");
    let path = std::env::var("PATH").expect("a path");
    let mut build = Command::new(coracle_it::binary());
    build.env("PATH", format!("{}:{path}", programs.path().display()));
    let built = build.arg("build").arg(project.folder()).output();
    succeed(built.expect("coracle runs"));
}
