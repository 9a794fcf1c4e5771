//! Tests reloading in `coracle dev` when a source file is saved.

use std::net::TcpListener;

use coracle_it::Ports;
use coracle_languages::{Dev, Project};

/// For each language: the place in its counter that refuses a negative total, what stands there, and a bug instead.
const BUGS: &[(&str, &str, &str, &str)] = &[
    ("rust", "src/lib.rs:7", "ok_or(WHY)?", "unwrap()"),
    ("c", "main.c:8", "return refuse(WHY)", "__builtin_trap()"),
    (
        "cpp",
        "main.cpp:9",
        "return std::unexpected(WHY)",
        "__builtin_trap()",
    ),
    (
        "zig",
        "main.zig:10",
        "return coracle.refuse(WHY, .{})",
        "@panic(\"a bug\")",
    ),
    (
        "go",
        "main.go:13",
        "return 0, errors.New(WHY)",
        "panic(errors.New(\"a bug\"))",
    ),
    ("javascript", "main.js:10", "Refusal(WHY)", "Error()"),
    ("typescript", "main.ts:10", "Refusal(WHY)", "Error()"),
    ("python", "main.py\", line 10", "Refused(WHY)", "KeyError()"),
];

const WHY: &str = "\"the total cannot be negative\"";

#[test]
fn a_new_build_goes_on_with_the_state_and_its_bug_is_shown_with_file_and_line() {
    for (language, place, refusal, bug) in BUGS {
        let Some(project) = Project::new("bug", language, "counter") else {
            continue;
        };
        let mut dev = Dev::start(&project);
        dev.enter("apply 70001", "70001");

        let file = place.split([':', '"']).next().expect("a file");
        project.edit(file, &refusal.replace("WHY", WHY), bug);

        dev.wait_for("with its state");
        dev.enter("apply -80000", "trapped");
        let told = dev.enter("apply 1111000000", "1111070001");
        assert!(told.contains(place), "{language}: {told}");
    }
}

#[test]
fn a_build_that_fails_or_refuses_the_state_changes_nothing_until_a_reset() {
    let Some(project) = Project::new("anew", "rust", "counter") else {
        return;
    };
    let mut dev = Dev::start(&project);
    dev.enter("apply 70001", "70001");

    project.edit("src/lib.rs", "total: u64", "sum: u64");
    dev.wait_for("could not compile");
    dev.enter("apply 1", "70002");

    project.edit("src/lib.rs", "self.total", "self.sum");
    dev.wait_for("type `.reset`");
    dev.enter("y", "unknown command");
    dev.enter("apply 1", "70003");
    dev.enter(".reset", "with an empty state");
    dev.enter("apply 5005", "5005  (index");
}

#[test]
fn a_terminal_is_asked_before_the_state_is_dropped() {
    let Some(project) = Project::new("asks", "rust", "counter") else {
        return;
    };
    let mut dev = Dev::start_on_a_terminal(&project);
    dev.enter("apply 70001", "70001  (index");

    project.edit("src/lib.rs", "total", "sum");
    dev.wait_for("[y/N]");
    dev.enter("", "keeps running with its state");
    dev.enter("apply 1", "70002");

    project.edit("src/lib.rs", "sum", "all");
    dev.wait_for("[y/N]");
    dev.enter("y", "with an empty state");
    dev.enter("apply 5005", "5005  (index");
}

#[test]
fn it_takes_the_given_ports_and_outwaits_the_time_of_a_request() {
    let Some(project) = Project::new("ports", "rust", "counter") else {
        return;
    };
    let ports = Ports::take(2);
    let (base, http) = (ports.base.to_string(), ports.base + 1);
    let taken = TcpListener::bind(("127.0.0.1", http)).expect("it is free");
    let refused = project.coracle(&["dev", "--base-port", &base]);
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(said.contains("is in use"), "{said}");
    assert!(!project.component().exists(), "it was built for nothing");
    drop(taken);

    // No plugin is compiled that fast.
    let dev = Dev::start_with(&project, &["--base-port", &base, "--timeout", "100ms"]);
    let endpoint = format!("CORACLE_ENDPOINTS=http://127.0.0.1:{http} ");
    for part in ["still waiting", &endpoint] {
        assert!(dev.banner().contains(part), "{}", dev.banner());
    }
}

#[test]
fn methods_are_called_by_name_and_their_timers_and_events_are_shown() {
    let Some(project) = Project::new("jobs", "go", "queue") else {
        return;
    };
    let mut dev = Dev::start(&project);
    dev.enter(r#"push {"job":"oars"}"#, r#"ready "oars""#);
    dev.enter(r#"take {"seconds":0.25}"#, "is set, due in 0.25 s");
    dev.wait_for("} fires");
    dev.wait_for(r#"ready "oars""#);
    dev.enter("stats", r#"{"dead":0,"ready":1,"taken":0}"#);
    dev.enter("call push job='two \"oars\"'", r#"ready "two \"oars\"""#);
    dev.enter("job = call take", r#""tries":2"#);
    dev.enter("done ticket=$job.ticket", r#"done "oars""#);
    dev.enter("pop", "there is no method \"pop\"");
}
