//! Tests a node failure during a state upload.

use std::sync::OnceLock;

use coracle_it::Cluster;

use super::relay::Relay;
use super::{add_notebooks, check_note, note};
use crate::backups::ok;

#[test]
fn an_upload_begins_again_at_another_node_if_its_own_goes_after_the_last_part() {
    let cluster = Cluster::start(2);
    add_notebooks(&cluster);
    // Each has a state of its own, so that no node has its upload already.
    for (word, save, restore, fsm) in [
        (
            "punt",
            "snapshot save diary file",
            "snapshot restore diary file",
            "diary",
        ),
        (
            "skiff",
            "backup saved --fsm diary",
            "restore saved --fsm diary --as copy",
            "copy",
        ),
    ] {
        note(&cluster, word);
        ok(&cluster, save);
        note(&cluster, "later");
        let (relay, gone) = (Relay::to(cluster.http(1)), OnceLock::new());
        let completes = |step: &str| step.starts_with("before POST /v1/images/");
        relay.rule(move |step| {
            if completes(step) {
                gone.get_or_init(|| ());
            }
            gone.get().is_none()
        });

        let endpoints = format!("--endpoint {} --endpoint {}", relay.url(), cluster.http(2));
        ok(&cluster, &format!("{restore} {endpoints}"));

        assert!(
            relay.settle().iter().any(|step| completes(step)),
            "{restore}"
        );
        check_note(&cluster, fsm, word);
    }
}
