//! Compares the interpreters of plugins with Node.js and CPython. See `engines/README.md`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use coracle_it::Cluster;
use coracle_languages::{Project, succeed};

const NPM_PACKAGES: &str = "@date-fns/tz@1.5.0 chance@1.1.13 cron-parser@5.12.2 croner@11.2.3 dayjs@1.12.1 \
    jest@30.5.2 luxon@3.7.2";
const PIP_PACKAGES: &str =
    "bson==0.5.10 croniter==8.0.1 idna==3.22 python-dateutil==4.0.0 pytz==2026.6 tzdata==2026.6";

const SITE_PACKAGES: &str = ".venv/lib/python3/site-packages";

fn sources(folder: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("engines")
        .join(folder)
}

/// Creates a project with the cases of a language.
fn project(language: &str) -> Option<Project> {
    let project = Project::new("cases", language, "counter")?;
    for entry in fs::read_dir(sources(language)).expect("the sources") {
        let entry = entry.expect("an entry");
        if entry.path().is_file() {
            fs::copy(entry.path(), project.folder().join(entry.file_name())).expect("a copy");
        }
    }
    Some(project)
}

/// Prepares a command line of single words, to run in the project as its unit tests would.
fn native(project: &Project, line: &str) -> Command {
    let mut words = line.split_whitespace();
    let mut command = Command::new(words.next().expect("a program"));
    command.args(words).current_dir(project.folder());
    command.env("TZ", "UTC").env("LC_ALL", "en_US.UTF-8");
    let packages = [SITE_PACKAGES.into(), sources("python/editable")];
    command.env("PYTHONPATH", std::env::join_paths(packages).expect("paths"));
    command.env("PYTHONDONTWRITEBYTECODE", "1");
    command
}

fn run(command: &mut Command) -> String {
    succeed(command.output().expect("the program runs"))
}

fn pip_install(project: &Project, packages: &str) {
    let line = format!("python3 -m pip install --quiet --target {SITE_PACKAGES} {packages}");
    run(&mut native(project, &line));
}

fn assert_fails(output: &Output, reason: &str) {
    let told = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && told.contains(reason), "{told}");
}

/// Checks the groups that `program` lists, the trials with their errors, and the ids of three instances.
fn compare(project: &Project, program: &str, trials: &[(&str, &str)]) {
    succeed(project.coracle(&["build"]));
    let plugin = project.component().display().to_string();
    let cluster = Cluster::start(1);
    for fsm in ["one", "two"] {
        cluster.coracle_ok(&["fsm", "create", fsm, &plugin, "--timeout", "10m"]);
    }
    let groups = run(&mut native(project, program));
    assert!(groups.lines().count() > 5, "{groups}");
    for group in groups.lines() {
        let expected = run(native(project, program).arg(group));
        // The query comes first, so that it finds no cache that the command has filled.
        for verb in ["query", "apply"] {
            let actual = cluster.coracle_ok(&[verb, "one", group, "--timeout", "2m"]);
            for (actual, expected) in actual.lines().zip(expected.lines()) {
                assert_eq!(actual, expected, "{verb} {group}");
            }
            assert_eq!(actual.lines().count(), expected.lines().count(), "{group}");
        }
    }
    for (trial, reason) in trials {
        assert_fails(&cluster.coracle(&["apply", "one", trial]), reason);
    }

    let mut ids = ["one", "two"]
        .map(|fsm| cluster.coracle_ok(&["apply", fsm, "id"]))
        .to_vec();
    cluster.coracle_ok(&["upgrade", "one", &plugin]);
    ids.push(cluster.coracle_ok(&["apply", "one", "id"]));
    let parts: Vec<_> = ids.iter().flat_map(|id| id.split_whitespace()).collect();
    assert_eq!(BTreeSet::from_iter(&parts).len(), parts.len(), "{ids:?}");
}

#[test]
fn javascript_computes_what_node_computes_or_fails_clearly() {
    let Some(project) = project("javascript") else {
        return;
    };
    let install = format!("npm install --prefer-offline --no-audit --include=dev {NPM_PACKAGES}");
    run(&mut native(&project, &install));
    let trials = [
        ("locale", "does not support the locale de-DE"),
        ("currency", r#"does not support style: "currency""#),
        ("plural", "Intl.PluralRules does not support select"),
        ("file", "loads ./rates.json by a computed name"),
    ];
    compare(&project, "node native.js", &trials);

    pip_install(&project, "tzdata==2026.6");
    let changes = run(native(&project, "python3").arg(sources("python/zone_changes.py")));
    let listed = project.folder().join("changes.txt");
    fs::write(&listed, changes).expect("a file");
    run(native(&project, "node zones.js").stdin(fs::File::open(listed).expect("the file")));

    let jest = "node --experimental-vm-modules node_modules/jest/bin/jest.js harness.test.js";
    run(native(&project, jest).env("TZ", "America/New_York"));

    let caught = "try { new Intl.PluralRules().select(1); } catch {}\nconst chance =";
    project.edit("main.js", "const chance =", caught);
    assert_fails(&project.coracle(&["build"]), "does not support select");
}

#[test]
fn python_computes_what_cpython_computes_or_fails_clearly() {
    let Some(project) = project("python") else {
        return;
    };
    pip_install(&project, PIP_PACKAGES);
    let link = project.folder().join(SITE_PACKAGES).join("fees.pth");
    fs::write(link, sources("python/editable").display().to_string()).expect("a file");
    let trials = [
        ("file", "script.txt is not in the plugin"),
        ("relative", "script.txt is a relative path"),
        ("module", "native.py is not in the plugin"),
    ];
    compare(&project, "python3 native.py", &trials);

    project.edit("main.py", "import language\n", "import bson, language\n");
    let drawn = "draws random numbers while it is imported";
    assert_fails(&project.coracle(&["build"]), drawn);
}
