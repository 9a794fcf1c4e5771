//! The state of a machine in Python comes back as it was saved. The SDK's own tests, which `templates` runs, try many
//! more states without a cluster.

use std::fs;
use std::path::Path;

use coracle_it::Cluster;
use coracle_languages::{Project, succeed};

/// Where `pip` puts a package in a project's virtual environment.
const PACKAGES: &str = ".venv/lib/python3.11/site-packages";

/// Copies the files of a directory of `state/python`.
fn copy(folder: &str, to: &Path) {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("state/python");
    fs::create_dir_all(to).expect("a folder");
    for entry in fs::read_dir(sources.join(folder)).expect("the sources") {
        let entry = entry.expect("an entry");
        if entry.path().is_file() {
            fs::copy(entry.path(), to.join(entry.file_name())).expect("a copy");
        }
    }
}

fn built(project: &Project) -> String {
    succeed(project.coracle(&["build"]));
    project.component().display().to_string()
}

#[test]
fn random_states_go_through_a_backup_and_an_upgrade() {
    let Some(project) = Project::new("rich", "python", "counter") else {
        return;
    };
    copy("rich", &project.folder());
    copy("rich/packages", &project.folder().join(PACKAGES));
    let component = built(&project);
    let ceilings = "[ceilings]\ncommand_fuel = 5000000000\nquery_fuel = 50000000000\n";
    let cluster = Cluster::start_with(1, ceilings);
    let fuel = ["command_fuel=5000000000", "query_fuel=50000000000"];
    cluster.coracle_ok(&[
        "fsm", "create", "rich", &component, "--limit", fuel[0], "--limit", fuel[1],
    ]);
    let apply = |command: &str| cluster.coracle_ok(&["apply", "rich", command]);
    let is_whole = || {
        let answer = cluster.coracle_ok(&["query", "rich"]);
        assert_eq!(answer.trim_end(), "5 states, 5000 links");
    };
    for seed in 0..5 {
        apply(&format!(r#"{{"seed":{seed}}}"#));
    }
    apply(r#"{"links":5000}"#);
    let sold = apply(r#"{"op":"sell","share":"2/4","note":"unknown"}"#);
    assert_eq!(sold.trim_end(), r#"{"op":"sell","share":"1/2"}"#);
    let misspelt = r#"{"op":"buy","share":"1","note":"unknown"}"#;
    let refused = cluster.coracle(&["apply", "rich", misspelt]);
    let told = String::from_utf8_lossy(&refused.stderr);
    assert!(told.contains("as Buy: 'note' is unknown"), "{told}");

    let file = cluster.folder().join("rich.snapshot").display().to_string();
    cluster.coracle_ok(&["snapshot", "save", "rich", &file]);
    apply(r#"{"seed":5}"#);
    cluster.coracle_ok(&["snapshot", "restore", "rich", &file]);
    is_whole();
    cluster.coracle_ok(&["upgrade", "rich", &component]);
    is_whole();

    // Together these cycles are larger than the memory that the fsm may have.
    for _ in 0..20 {
        apply(r#"{"cycles":20000}"#);
    }
    is_whole();

    what_python_has_works_or_says_why_not(&cluster);
    no_garbage_stops_it(&cluster);
}

fn what_python_has_works_or_says_why_not(cluster: &Cluster) {
    for (trial, works, part) in [
        ("codecs", true, "[1,4,4,8,20,11,6]"),
        ("late", true, "Ann 0.0"),
        ("half", true, r"\ud83d"),
        ("package", false, "unseen.py is not in the plugin"),
        ("ssl", false, "lacks the module `_ssl`"),
        ("zone", false, "`tzdata`"),
        ("locale", false, "lacks the locale 'de_DE.UTF-8'"),
        ("local time", false, "local time is UTC"),
        ("seed", false, "random.Random(1)"),
    ] {
        let output = cluster.coracle(&["apply", "rich", &format!(r#"{{"trial":"{trial}"}}"#)]);
        let told = [&output.stdout[..], &output.stderr].concat();
        let told = String::from_utf8_lossy(&told);
        assert_eq!(output.status.success(), works, "{trial}: {told}");
        assert!(told.contains(part), "{trial}: {told}");
    }
}

fn no_garbage_stops_it(cluster: &Cluster) {
    // These values also exceed the memory in total, and each stays reachable for a while.
    let lines = cluster.folder().join("hoard.txt").display().to_string();
    fs::write(&lines, "{\"trial\":\"hoard\"}\n".repeat(400)).expect("a file");
    cluster.coracle_ok(&["apply", "rich", "--lines", &lines, "--concurrency", "1"]);

    // This fuel limit is too low for a full heap traversal, which the host pays for.
    cluster.coracle_ok(&["fsm", "limits", "rich", "command_fuel=50000000"]);
    let grown = (0..150).map(|_| cluster.coracle(&["apply", "rich", r#"{"links":500}"#]));
    let failed = grown.filter(|output| !output.status.success()).count();
    assert_eq!(failed, 0, "of 150 commands");

    cluster.coracle_ok(&["fsm", "limits", "rich", "command_fuel=5000000000"]);
    cluster.coracle_ok(&["apply", "rich", r#"{"links":0}"#]);
    let answer = cluster.coracle_ok(&["query", "rich"]);
    assert_eq!(answer.trim_end(), "5 states, 0 links");
}

#[test]
fn the_migration_of_the_page_takes_over_from_the_template() {
    let Some(project) = Project::new("lock", "python", "lock") else {
        return;
    };
    let cluster = Cluster::start(1);
    cluster.coracle_ok(&["fsm", "create", "lock", &built(&project)]);
    let claim = r#"acquire {"lock":"door","owner":"ann","seconds":3600}"#;
    let token = cluster.coracle_ok(&["apply", "lock", claim]);

    copy("migration", &project.folder());
    cluster.coracle_ok(&["upgrade", "lock", &built(&project)]);

    let holder = cluster.coracle_ok(&["query", "lock", r#"holder {"lock":"door"}"#]);
    let wanted = format!(r#"{{"name":"ann","token":"{}"}}"#, token.trim());
    assert_eq!(holder.trim_end(), wanted);
}

#[test]
fn a_build_names_all_faults_with_their_lines_and_no_traceback() {
    let Some(project) = Project::new("faults", "python", "counter") else {
        return;
    };
    let fields = "total: int\n    seen: weakref.WeakSet = weakref.WeakSet()";
    project.edit("main.py", "total: int = 0", fields);
    project.edit("main.py", "from coracle", "import weakref\nfrom coracle");

    let output = project.coracle(&["build"]);

    let told = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success());
    for part in [
        "main.py, line 7: Counter.total: the field needs an initial value",
        "main.py, line 8: Counter.seen",
        "register(WeakSet, save=list, load=WeakSet)",
        // And not the compiler.
        "error: Python failed",
    ] {
        assert!(told.contains(part), "{part}: {told}");
    }
    assert!(!told.contains("Traceback") && !told.contains("backtrace"));
}
