//! In every language, a refusal of `apply` is undone, and a source with `checks_first` gets its repair.

use coracle_languages::{Project, succeed};

/// Puts `change` before `check` in the counter template. Its script reads the total after a refusal.
fn is_undone(language: &str, file: &str, check: &str, change: &str) {
    let Some(project) = Project::new("undone", language, "counter") else {
        return;
    };
    project.edit(file, check, &format!("{change}{check}"));
    succeed(project.coracle(&["test"]));
}

#[test]
fn rust() {
    let change = "if add == -8 { self.total = 0; }";
    is_undone("rust", "src/lib.rs", "self.total = self.total", change);
}

#[test]
fn go() {
    is_undone("go", "main.go", "return 0, errors", "c.Total = 0; ");
}

#[test]
fn python() {
    is_undone("python", "main.py", "raise Refused", "self.total = 0; ");
}

#[test]
fn javascript() {
    let change = "if (add === -8) this.total = 0; ";
    is_undone("javascript", "main.js", "if (this.total", change);
}

#[test]
fn c() {
    is_undone("c", "main.c", "if (add < -", "if (add == -8) total = 0; ");
}

#[test]
fn cpp() {
    is_undone(
        "cpp",
        "main.cpp",
        "if (add < -",
        "if (add == -8) total = 0; ",
    );
}

#[test]
fn zig() {
    let change = "if (total < 0) counter.total = 0; ";
    is_undone("zig", "main.zig", "if (total < 0) return", change);
}

#[test]
fn a_source_with_checks_first_builds_after_the_update() {
    let Some(project) = Project::new("promised", "go", "queue") else {
        return;
    };
    project.edit(
        "main.go",
        "Command(q.Take)",
        "Command(q.Take).ChecksFirst()",
    );
    for (command, code, advice) in [
        (&["build"][..], 1, "Run `coracle sdk update` to delete it"),
        (&["sdk", "update"], 6, "coracle.After("),
    ] {
        let output = project.coracle(command);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{errors}");
        assert!(errors.contains(advice), "{errors}");
    }
    let report = succeed(project.coracle(&["sdk", "update", "--timers-reviewed"]));
    assert!(report.contains("edit    main.go"), "{report}");
    succeed(project.coracle(&["build"]));
}
