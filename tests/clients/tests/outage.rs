//! A watch without a limit outlasts a long outage and warns about it. All watchers share one outage to save time.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use coracle_it::{Cluster, eventually};
use serde_json::json;

use crate::installed::Language;
use crate::nodes::{self, Process};
use crate::runner::Runner;

const WARNING: &str = "no node has served the watch";

/// The time between two warnings. Release 0.3.0 ended a watch after the same time, so before the second warning.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

fn redirect_stderr(command: &mut Command, cluster: &Cluster, name: &str) -> PathBuf {
    let path = cluster.folder().join(format!("{name}.stderr"));
    command.stderr(File::create(&path).expect("a file"));
    path
}

fn wait_for_text(log: &Path, text: &str, times: usize) {
    eventually(&format!("{text:?} in {}", log.display()), || {
        let logged = fs::read_to_string(log).expect("the log");
        (logged.matches(text).count() >= times)
            .then_some(())
            .ok_or(logged)
    });
}

/// Starts `coracle watch`, which also stands for the Rust library.
fn command_line(cluster: &Cluster, name: &str, options: &[&str]) -> (Process, PathBuf) {
    let mut command = cluster.command(&["watch", "probe", "total", "--count", "1"]);
    let log = redirect_stderr(command.args(options), cluster, name);
    let process = Process(command.spawn().expect("the program starts"));
    wait_for_text(&log, "watching probe", 1);
    (process, log)
}

fn wait_for_exit(mut process: Process) -> ExitStatus {
    eventually("the watch to end", || {
        let status = process.0.try_wait().expect("a child");
        status.ok_or_else(|| "the watch is still running".to_owned())
    })
}

#[test]
fn watches_without_a_limit_warn_and_outlast_a_long_outage() {
    let mut cluster = Cluster::start(1);
    nodes::select_context(&cluster);
    cluster.create_fsm("probe", "probe", &[]);
    let (limited, _) = command_line(&cluster, "limited", &["--patience", "1s"]);
    let (unlimited, log) = command_line(&cluster, "unlimited", &[]);
    let (mut logs, mut runners) = (vec![log], Vec::new());
    let plain = Language::ALL.into_iter().map(|language| (language, None));
    let variants = plain.chain([(Language::Python, Some("asyncio"))]);
    for (language, mode) in variants.filter(|(language, _)| language.is_here()) {
        let mut program = language.program("runner");
        let name = format!("{language:?}-{}", mode.unwrap_or("plain"));
        logs.push(redirect_stderr(program.args(mode), &cluster, &name));
        let mut runner = Runner::start(nodes::in_context(&cluster, &mut program));
        for verb in ["connect", "watch"] {
            runner.send(
                json!({"verb": verb, "fsm": "probe", "topics": ["total"], "timeout_ms": 30_000}),
            );
            let answer = runner.answer(|_| true);
            assert!(answer["error"].is_null(), "{name}: {answer}");
        }
        runner.send(json!({"verb": "next", "fsm": "probe", "count": 1}));
        runners.push((name, runner));
    }

    cluster.kill(1);
    assert!(!wait_for_exit(limited).success());
    logs.iter().for_each(|log| wait_for_text(log, WARNING, 1));
    std::thread::sleep(WARNING_INTERVAL);
    logs.iter().for_each(|log| wait_for_text(log, WARNING, 2));

    cluster.start_node(1);
    cluster.wait_for_fsm_leader("probe");
    cluster.coracle_ok(&["call", "probe", "add", "n=7"]);
    assert!(wait_for_exit(unlimited).success());
    for (name, mut runner) in runners {
        let answer = runner.answer(|_| true);
        assert_eq!(answer["events"][0]["data"], 7, "{name}: {answer}");
        runner.finish();
    }
}
