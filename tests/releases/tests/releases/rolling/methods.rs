//! Timers, events and waiting commands cross between nodes of the last release and today's.

use coracle_client::WatchFrom;
use coracle_it::{Cluster, binary, eventually};
use coracle_releases::kept;
use serde_json::{Value, json};

use super::load::PATIENCE;
use super::{admin, lead, old_cluster, order, previous, replace, upload};

#[test]
fn a_queue_and_its_watch_go_on_through_an_upgrade_and_back() {
    let (old, new) = (previous(), binary());
    let mut cluster = old_cluster();
    let client = admin(&cluster);
    let queue = kept("bb35cae").join("plugins/queue.wasm");
    eventually("the feature `methods`", || {
        let created = cluster.coracle(&["fsm", "create", "jobs", queue.to_str().unwrap()]);
        let is_created = created.status.success().then_some(());
        is_created.ok_or(format!("{created:?}"))
    });
    let plugin = upload(&cluster, &client, &queue);
    let jobs = client.fsm("jobs").waiting(PATIENCE);
    let mut watch = cluster.run(jobs.watch(&[], WatchFrom::Index(0))).unwrap();
    let steps = [(1, &new), (2, &new), (3, &new), (1, &old), (2, &old)];
    for (step, (id, program)) in steps.into_iter().enumerate() {
        let job = format!("job-{step}");
        let call = |cluster: &Cluster, method, arguments| {
            let called = cluster.run(jobs.command::<Value>(method, arguments));
            called.unwrap().value
        };
        // Each release sets a timer as leader, and the other release loads that timer from the same data directory.
        lead(&cluster, id);
        call(&cluster, "push", json!({ "job": job }));
        call(&cluster, "take", json!({ "seconds": 1 }));
        replace(&mut cluster, id, program);
        lead(&cluster, id);
        let again = call(&cluster, "take", json!({ "seconds": 3600 }));
        assert_eq!((&again["job"], &again["tries"]), (&json!(job), &json!(2)));
        call(&cluster, "done", json!({ "ticket": again["ticket"] }));
        for topic in ["ready", "ready", "done"] {
            let next = async { tokio::time::timeout(PATIENCE, watch.next()).await };
            let event = cluster.run(next).unwrap().unwrap();
            assert_eq!((&*event.topic, &event.data), (topic, &json!(job)));
        }
        order(&cluster, async || client.upgrade("jobs", plugin).await);
        cluster.converged_chain("jobs");
    }
}
