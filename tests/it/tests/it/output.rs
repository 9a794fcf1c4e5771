//! Tests a node's stderr output, including when nothing reads it.

use std::fs::File;
use std::process::{Command, Stdio};

use coracle_it::{Cluster, binary, eventually};

fn started(stderr: impl Into<Stdio>) -> Cluster {
    let mut cluster = Cluster::init(1);
    cluster.start_node_by(1, Command::new(binary()).stderr(stderr));
    cluster.wait_for_leader();
    cluster
}

fn serves_and_stops(mut cluster: Cluster) {
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
    assert!(cluster.stop(1).success());
}

#[test]
fn a_closed_or_full_stderr_costs_lines_which_are_counted() {
    let (_, closed) = std::io::pipe().unwrap();
    let full = File::options().write(true).open("/dev/full").unwrap();
    for stderr in [Stdio::from(closed), Stdio::from(full)] {
        let cluster = started(stderr);
        eventually("lines to be counted", || {
            let metrics = cluster
                .run(cluster.client().metrics())
                .map_err(|error| error.to_string())?;
            let count = |line: &str| {
                line.strip_prefix("coracle_log_lines_dropped_total ")?
                    .parse::<u64>()
                    .ok()
            };
            metrics
                .lines()
                .find_map(count)
                .filter(|count| *count > 0)
                .ok_or(metrics)
        });
        serves_and_stops(cluster);
    }
}

#[test]
fn a_stderr_that_nobody_reads_holds_nothing_up() {
    let (_unread, writer) = std::io::pipe().unwrap();
    let mut filler = writer.try_clone().unwrap();
    // It ends when the pipe is closed.
    std::thread::spawn(move || std::io::copy(&mut std::io::repeat(b'\n'), &mut filler));
    serves_and_stops(started(writer));
}

#[test]
fn every_line_is_json_if_that_is_asked_for_also_the_last_words() {
    let mut cluster = Cluster::init(1);
    let json = [("CORACLE_LOG_FORMAT", "json")];
    cluster.start_node_with(1, &json);
    cluster.wait_for_leader();
    cluster.stop(1);
    std::fs::write(cluster.config(1), "node = ").unwrap();
    cluster.start_node_with(1, &json);
    cluster.wait_for_exit(1);

    let log = cluster.log(1);
    let lines: Vec<serde_json::Value> = log
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let serves = lines
        .iter()
        .find(|line| line["message"] == "the node serves")
        .unwrap();
    assert!(
        serves["node"] == 1 && serves["level"] == "INFO" && serves["timestamp"].is_string(),
        "{serves}"
    );
    assert_eq!(lines.last().unwrap()["level"], "ERROR");
}
