//! After `coracle sdk update`, the templates of the last release pass the scripts and unit tests that came with them.
//!
//! A test is named `templates::LANGUAGE::TEMPLATE`, such as `templates::go::queue`.

use std::fs;
use std::process::Output;

use coracle_it::release::{LAST, approved_breaks, export};
use coracle_languages::{Project, succeed};
use coracle_releases::folder::extract;
use coracle_releases::kept;

/// The name under which `make-plugins.sh` has created the projects in `projects.tar.xz`.
const RECORDED_NAME: &str = "recorded";

/// Returns the language's directory in `guest-sdk`, and the path of the machine in a project.
fn machine_files(language: &str) -> (&str, String) {
    match language {
        "rust" => ("rust", "src/lib.rs".into()),
        "python" => ("python", "main.py".into()),
        "javascript" => ("javascript", "main.js".into()),
        "typescript" => ("javascript", "main.ts".into()),
        _ => (language, format!("main.{language}")),
    }
}

/// Returns the extension of the language's unit tests in `guest-sdk`, and their path in a project.
fn unit_test_files(language: &str) -> Option<(&'static str, &'static str)> {
    match language {
        "rust" => Some(("rs", "src/lib.rs")),
        "python" => Some(("py", "tests/test_main.py")),
        "javascript" => Some(("js", "test/main.test.js")),
        "typescript" => Some(("js", "test/main.test.ts")),
        "go" => Some(("go.txt", "main_test.go")),
        _ => None,
    }
}

/// Returns a project as the last release has created it, or `None` if the language's tools are missing.
fn released_project(name: &str, language: &str) -> Option<Project> {
    let project = Project::new(name, language, "counter")?;
    let (folder, unpacked) = (project.folder(), tempfile::tempdir().unwrap());
    extract(&kept(LAST).join("projects.tar.xz"), unpacked.path());
    fs::remove_dir_all(&folder).unwrap();
    fs::rename(unpacked.path().join(language).join(RECORDED_NAME), &folder).unwrap();
    // Rust projects share a target directory, so each needs its own name.
    if language == "rust" {
        project.edit("Cargo.toml", RECORDED_NAME, name);
    }
    Some(project)
}

/// Replaces the project's machine, script and unit tests with those of a released template.
fn write_template(project: &Project, language: &str, template: &str) {
    let released = tempfile::tempdir().unwrap();
    export(LAST, "guest-sdk", released.path());
    let read = |path: String| fs::read_to_string(released.path().join(&path)).expect(&path);
    let write = |path: &str, text: &str| fs::write(project.folder().join(path), text).unwrap();

    let (sdk, main) = machine_files(language);
    let (_, extension) = main.rsplit_once('.').unwrap();
    let machine = read(format!("{sdk}/templates/{template}.{extension}"));
    write(&main, &machine);
    write("script.txt", &read(format!("scripts/{template}.txt")));
    if let Some((extension, path)) = unit_test_files(language) {
        let tests = read(format!("{sdk}/templates/tests/{template}.{extension}"));
        match path == main {
            true => write(path, &format!("{machine}\n{tests}")),
            false => write(path, &tests),
        }
    }
}

/// Follows the upgrade step of 0.5 for a template with timers. Only `lock` reschedules a timer, in `renew`.
fn review_timers(project: &Project, language: &str, template: &str) {
    let stopped = project.coracle(&["sdk", "update"]);
    assert_eq!(stopped.status.code(), Some(6), "{stopped:?}");
    let (call, cancel) = match language {
        "rust" => ("context.after(", r#"context.cancel("expire", [&lock]); "#),
        "python" => ("after(", "cancel(self.expire, lock); "),
        "go" => ("coracle.After(", "coracle.Cancel(l.Expire, Name{r.Lock}); "),
        _ => ("after(", r#"cancel("expire", { lock }); "#),
    };
    if template == "lock" {
        project.edit(&machine_files(language).1, call, &format!("{cancel}{call}"));
    }
    succeed(project.coracle(&["sdk", "update", "--timers-reviewed"]));
}

/// Updates and tests the project. Returns the output of the first step that fails.
fn first_failure(project: &Project, language: &str) -> Option<Output> {
    let failed = |output: Output| (!output.status.success()).then_some(output);
    failed(project.coracle(&["sdk", "update"]))
        .or_else(|| failed(project.coracle(&["test"])))
        .or_else(|| unit_test_files(language).and_then(|_| failed(project.unit_tests(language)?)))
}

fn passes(language: &str, template: &str) {
    let Some(project) = released_project(&format!("{template}-{LAST}"), language) else {
        return;
    };
    write_template(&project, language, template);
    if matches!(template, "lock" | "queue" | "shop") {
        review_timers(&project, language, template);
    }
    let is_approved = approved_breaks("templates").contains(&format!("{language} {template}"));
    let failure = first_failure(&project, language);
    assert_eq!(
        failure.is_some(),
        is_approved,
        "templates | {language} {template}: {failure:?}"
    );
}

macro_rules! templates {
    ($language:ident, [$($template:ident)+]) => {
        mod $language {$(
            #[test]
            fn $template() {
                super::passes(stringify!($language), stringify!($template));
            }
        )+}
    };
}

macro_rules! languages {
    ($($language:ident)+: $templates:tt) => {$(
        templates!($language, $templates);
    )+};
}

languages!(rust python javascript typescript go: [config counter kv ledger lock queue shop]);
languages!(c cpp zig: [counter kv]);
