//! After an outage, timers fire in the order of their due times, also those that are set on the way.

use std::fs;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use coracle_it::{Cluster, TOKEN, eventually};
use serde_json::Value;

use super::stream::Stream;
use crate::backups::{by, has, ok};
use crate::console_sessions::token;

const PERIOD: Duration = Duration::from_millis(400);

const IN_ORDER: [&str; 6] = ["charge", "charge", "charge", "charge", "charge", "close"];

const ADVICE: &str = "coracle feature use timer-order";

/// Starts the timers of a rental, and keeps these nodes down until the close is overdue. Returns the timers that fire.
fn bill_after_outage(cluster: &mut Cluster, nodes: &[u64]) -> Vec<String> {
    rent(cluster);
    nodes.iter().for_each(|node| cluster.kill(*node));
    sleep(7 * PERIOD);
    nodes.iter().for_each(|node| cluster.start_node(*node));
    closed_bill(cluster)
}

fn rent(cluster: &Cluster) {
    let ms = PERIOD.as_millis();
    ok(cluster, &format!("call meter rent period_ms={ms}"));
}

fn closed_bill(cluster: &Cluster) -> Vec<String> {
    eventually("the close", || {
        let fsm = cluster.client().fsm("meter");
        let bill = cluster.run(fsm.query::<Vec<String>>("bill", (), Default::default()));
        let bill = bill.map_err(|error| error.to_string())?.value;
        match bill.iter().any(|item| item == "close") {
            true => Ok(bill),
            false => Err(format!("{bill:?}")),
        }
    })
}

fn is_in_use(releases: &Value) -> bool {
    let mut features = releases["features"].as_array().unwrap().iter();
    features.any(|feature| feature["name"] == "timer-order" && feature["in_use"] == true)
}

/// Starts a node on the data directory of an earlier release, and creates the fsm `meter`.
fn upgraded_cluster() -> Cluster {
    let mut cluster = Cluster::init_with(1, &["--cluster", "golden"]);
    fs::create_dir_all(cluster.data(1)).unwrap();
    let mut tar = Command::new("tar");
    tar.args(["-xzf", "golden/folder.v1.tar.gz", "-C"]);
    assert!(tar.arg(cluster.data(1)).status().unwrap().success());
    cluster.start_node(1);
    cluster.wait_for_leader();
    cluster.create_fsm("meter", "meter", &[]);
    cluster
}

#[test]
fn a_new_cluster_charges_five_times_after_a_crash_or_a_pause() {
    let mut cluster = Cluster::start(1);
    cluster.create_fsm("meter", "meter", &[]);
    assert_eq!(bill_after_outage(&mut cluster, &[1]), IN_ORDER);

    rent(&cluster);
    cluster.pause(1);
    sleep(7 * PERIOD);
    cluster.resume(1);
    assert_eq!(closed_bill(&cluster), IN_ORDER);
    assert!(!ok(&cluster, "health --wait 1m").contains(ADVICE));
}

#[test]
fn all_replicas_charge_five_times_after_a_time_without_a_quorum() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("meter", "meter", &[]);
    let leader = cluster.wait_for_fsm_leader("meter");
    let followers = [leader % 3 + 1, (leader + 1) % 3 + 1];

    assert_eq!(bill_after_outage(&mut cluster, &followers), IN_ORDER);
    assert_eq!(bill_after_outage(&mut cluster, &[1, 2, 3]), IN_ORDER);
    cluster.converged_chain("meter");
}

#[test]
fn a_cluster_that_is_made_from_a_backup_is_a_new_one() {
    let old = Cluster::start(1);
    old.create_fsm("meter", "meter", &[]);
    rent(&old);
    ok(&old, "backup saved");
    sleep(7 * PERIOD);

    let (new, _) = Cluster::restore(&[old.folder().join("saved").to_str().unwrap()]);

    assert_eq!(closed_bill(&new), IN_ORDER);
}

#[test]
fn an_upgraded_cluster_keeps_its_order_until_the_command_that_health_suggests() {
    let mut cluster = upgraded_cluster();
    has(&ok(&cluster, "health --wait 2m"), ADVICE);
    let earlier = bill_after_outage(&mut cluster, &[1]);
    assert_ne!(earlier, IN_ORDER);
    let ask = |cluster: &Cluster, token: &str, line: &str| Stream::open(cluster, 1, token, line);
    let deployer = token(&cluster, "anna --role deploy");
    let refused = ask(&cluster, &deployer, "POST /v1/features/timer-order");
    assert_eq!(refused.status, 403);
    has(&by(&cluster, TOKEN, "feature use timers", 5), "timer-order");
    assert!(!is_in_use(&ask(&cluster, TOKEN, "GET /v1/releases").json()));

    ok(&cluster, ADVICE.trim_start_matches("coracle "));

    let again = ask(&cluster, TOKEN, "POST /v1/features/timer-order");
    assert!(is_in_use(&again.json()));
    assert!(!ok(&cluster, "health --wait 2m").contains(ADVICE));
    cluster.kill(1);
    cluster.start_node(1);
    assert_eq!(closed_bill(&cluster), earlier, "the log replays as it did");
    assert_eq!(bill_after_outage(&mut cluster, &[1]), IN_ORDER);
}
