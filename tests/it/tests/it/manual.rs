//! Tests statements in the manual against the binary.

use std::path::Path;
use std::process::Command;

use coracle_it::{binary, plugin, skip};

#[test]
fn the_reference_of_the_command_line_is_the_help_of_the_program() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../xtask/reference/generate.py");
    let mut check = Command::new("python3");
    check.arg(script).args(["--check", "--program"]);
    let Ok(output) = check.arg(binary()).output() else {
        return skip("it takes `python3`");
    };
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}");
}

#[test]
fn the_script_for_methods_passes_on_the_template_that_it_is_for() {
    let page = include_str!("../../../../docs/authors/methods.md");
    let (_, section) = page.split_once("## Test it").unwrap();
    let (_, script) = section
        .split("```")
        .nth(1)
        .unwrap()
        .split_once('\n')
        .unwrap();
    let folder = tempfile::tempdir().unwrap();
    let (file, results) = (
        folder.path().join("script.txt"),
        folder.path().join("results.xml"),
    );
    std::fs::write(&file, script).unwrap();
    let mut test = Command::new(binary());
    test.arg("test").arg(plugin("queue"));
    test.arg("--script").arg(file).arg("--junit").arg(&results);
    let output = test.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(
        std::fs::read_to_string(results)
            .unwrap()
            .contains("<testcase")
    );
}
