//! Tests `coracle test` scripts: calls, captured replies, and errors reported before the build.

use std::fs;
use std::path::Path;
use std::process::Command;

use coracle_it::{binary, plugin};

use crate::method_tools::{assert_has, test, text};

#[test]
fn the_scripts_of_the_manual_pass_and_write_a_report() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/authors/scripts.md");
    let page = fs::read_to_string(page).unwrap();
    let blocks = page.split("```").skip(1).step_by(2);
    let scripts = Vec::from_iter(blocks.filter_map(|block| block.strip_prefix("text\n")));
    let [queue, lock, kv] = scripts[..] else {
        panic!("{scripts:?}");
    };
    let folder = tempfile::tempdir().unwrap();
    let junit = folder.path().join("reports/coracle.xml");
    for (name, script) in [("queue", queue), ("lock", lock)] {
        let (passed, report) = test(name, script, &["--junit", text(&junit)]);
        assert!(passed, "{name}: {report}");
        let written = fs::read_to_string(&junit).unwrap();
        assert_has(&written, &["tests=\"7\" failures=\"0\""]);
    }
    let template = include_str!("../../../../guest-sdk/scripts/kv.txt");
    for pair in Vec::from_iter(kv.lines()).chunks_exact(2) {
        assert_has(template, &[&pair.join("\n")]);
    }
}

#[test]
fn a_wrong_call_is_refused_as_by_a_client_and_a_missing_answer_ends_the_script() {
    let script = r#"call done ticket=many
  ! done: `ticket` is "many": expected integer...
call psuh job=a
call push job=a
job = call take
call done ticket=$job.tiket
none = call take
call done ticket=$none.ticket
"#;
    let (passed, report) = test("queue", script, &[]);
    assert!(!passed, "{report}");
    let said = [
        "(line 3)\n         Invalid call: there is no method \"psuh\"; there are ",
        "(line 6)\n         `$job.tiket`: there is no `tiket` in {\"job\":\"a\",",
        "The call has no result to assign to `none`, so the script ends here: ? ready",
    ];
    assert_has(&report, &said);
    assert_eq!(report.matches("FAILED").count(), 3, "{report}");
}

#[test]
fn what_needs_no_compiler_is_reported_before_the_build() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name, text| fs::write(folder.path().join(name), text).unwrap();
    write("main.c", "no program");
    write("script.txt", "call take\ncall done ticket=$job.ticket\n");
    write("good.txt", "call take\n");
    let good = |more: &str| format!("--script good.txt {more}");
    for (arguments, code, said) in [
        (String::new(), 2, "line 2: undefined variable"),
        ("--script none.txt".into(), 2, "cannot read none.txt"),
        (good("--limit fule=1"), 2, "fule"),
        (good("--from old.wasm"), 1, "cannot read old.wasm"),
        (good("--from main.c"), 1, "main.c is not a WebAssembly file"),
        (good("--junit main.c/a.xml"), 1, "cannot write main.c/a.xml"),
    ] {
        let mut command = Command::new(binary());
        command.arg("test").args(arguments.split_whitespace());
        let output = command.current_dir(folder.path()).output().unwrap();
        let errors = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(code), "{errors}");
        assert_eq!(errors.matches("error:").count(), 1, "{errors}");
        assert_has(&errors, &[said]);
    }
}

#[test]
fn a_machine_without_methods_keeps_answers_and_takes_no_call() {
    let script = "total = apply 5\napply $total\n  = 10\ncall add n=1\n";
    let old = plugin("counter");
    let (passed, report) = test("counter", script, &["--from", text(&old)]);
    assert!(!passed, "{report}");
    let said = ["(line 4)", "the machine has no methods", "ok       upgrade"];
    assert_has(&report, &said);
    assert_eq!(report.matches("FAILED").count(), 1, "{report}");
}
