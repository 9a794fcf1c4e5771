//! Tests S3 outages that last minutes. The cases share one test, so that they wait concurrently.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use coracle_it::Cluster;

use super::kills::kill_at;
use super::relay::Relay;
use super::store::{Store, outcome};
use super::{check_values, with_values};

/// Longer than any one request may take.
const AWAY: Duration = Duration::from_secs(130);

/// More than the sockets hold, so that the node has to wait too.
const VALUES: u64 = 400;

#[derive(Clone, Copy)]
enum Absence {
    /// Connections break.
    Cutting,
    /// Connections stay, and nothing answers.
    Silent,
}

/// Returns a proxy rule that starts an outage at the first step matching `begins`, and the time at which it started.
fn away(
    relay: &Relay,
    how: Absence,
    begins: impl Fn(&str) -> bool + Send + Sync + 'static,
) -> Arc<OnceLock<Instant>> {
    let since = Arc::new(OnceLock::new());
    let its = Arc::clone(&since);
    relay.rule(move |step| {
        if begins(step) {
            its.get_or_init(Instant::now);
        }
        let left = its
            .get()
            .and_then(|start| AWAY.checked_sub(start.elapsed()));
        if let (Some(left), Absence::Silent) = (left, how) {
            thread::sleep(left);
        }
        left.is_none()
    });
    since
}

fn run(store: &Store, cluster: &Cluster, relay: &Relay, line: &str) {
    let output = store
        .command(cluster, line)
        .env("AWS_ENDPOINT_URL", relay.url())
        .output();
    outcome(output.unwrap()).expect(line);
}

#[test]
fn a_slow_server_an_absent_one_and_a_dead_holder_of_the_lock_are_waited_for() {
    let Some(store) = &Store::start() else { return };
    let cluster = &with_values(VALUES);
    let backup = |to: &str| format!("backup s3://bucket/{to} --no-encryption --fsm kv");
    let restore =
        |from: &str, name: &str| format!("restore s3://bucket/{from} --fsm kv --as {name}");
    let check = |from: &str| {
        run(
            store,
            cluster,
            &Relay::to(&store.url()),
            &restore(from, from),
        );
        check_values(cluster, from, VALUES);
    };
    let through_outage = |line: &str, how, part: &'static str, nth: usize| {
        let (relay, seen) = (Relay::to(&store.url()), AtomicUsize::new(1));
        let since = away(&relay, how, move |step| {
            step.starts_with("after")
                && step.contains(part)
                && seen.fetch_add(1, Ordering::SeqCst) == nth
        });
        run(store, cluster, &relay, line);
        assert!(since.get().is_some(), "{line} met no outage");
    };
    store.ok(cluster, &backup("prod"));
    let steps = store.relay.settle();
    let chunks = steps
        .iter()
        .filter(|step| step.starts_with("after PUT /bucket/prod/chunks/"))
        .count();
    thread::scope(|scope| {
        for (name, how) in [("cut", Absence::Cutting), ("silent", Absence::Silent)] {
            scope.spawn(move || {
                through_outage(&backup(name), how, "/chunks/", 5);
                check(name);
            });
        }
        scope.spawn(|| {
            // All is read once to check it, so this is in the middle of the upload.
            through_outage(
                &restore("prod", "late"),
                Absence::Cutting,
                "/chunks/",
                chunks * 3 / 2,
            );
            check_values(cluster, "late", VALUES);
        });
        scope.spawn(|| {
            through_outage(
                &backup("publishing"),
                Absence::Cutting,
                "prefix=publishing%2Fchunks",
                2,
            );
            check("publishing");
        });
        scope.spawn(|| {
            let relay = Relay::to(&store.url());
            relay.rule(|_| {
                thread::sleep(Duration::from_millis(700));
                true
            });
            run(store, cluster, &relay, &backup("slow"));
            run(store, cluster, &relay, &restore("slow", "slow"));
            check_values(cluster, "slow", VALUES);
        });
        scope.spawn(|| {
            let step = ("before PUT /bucket/prod/backups/*".to_owned(), 1);
            kill_at(store, cluster, &backup("prod"), &step);
            store.ok(cluster, &backup("prod"));
            let steps = store.relay.settle();
            let looks = steps
                .iter()
                .filter(|step| step.starts_with("after GET") && step.contains("locks"));
            assert!(looks.count() > 1, "the lock did not count");
            let locks = store.request("GET", "?prefix=prod%2Flocks%2F").unwrap();
            assert!(!locks.contains("<Key>"), "{locks}");
        });
    });
}
