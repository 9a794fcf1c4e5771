//! Tests backups of states that are not ordinary memory images.

use std::fs;

use coracle_hostile::{Case, component, notebook};
use coracle_it::{Cluster, plugin};

use super::check_note;
use crate::backups::{has, ok};

/// Takes the fsm `it` through a backup and each kind of restore. Returns what `verify` has said.
fn round_trip(old: &Cluster, change: &str, check: impl Fn(&Cluster, &str)) -> String {
    let plugin_of = |cluster: &Cluster, fsm| cluster.fsm_status(1, fsm).unwrap().plugin;
    ok(old, "backup saved");
    ok(old, &format!("apply it {change}"));
    ok(old, "restore saved --fsm it --as copy");
    ok(old, "fsm resume copy");
    ok(old, "restore saved --replace");
    let (new, _) = Cluster::restore(&[old.folder().join("saved").to_str().unwrap()]);
    for (cluster, fsm) in [(old, "it"), (old, "copy"), (&new, "it")] {
        check(cluster, fsm);
        assert_eq!(plugin_of(cluster, fsm), plugin_of(old, "it"));
        ok(cluster, &format!("apply {fsm} {change}"));
        cluster.converged_chain(fsm);
    }
    ok(old, "backup verify saved")
}

#[test]
fn a_logical_fsm_comes_back() {
    let old = Cluster::start(2);
    let logical = Case::new("", notebook()).logical().text;
    fs::write(old.folder().join("logical"), component(&logical)).unwrap();
    ok(&old, "fsm create it logical");
    ok(&old, "apply it {dinghy}");
    let verified = round_trip(&old, "{kayak}", |cluster, fsm| {
        check_note(cluster, fsm, "dinghy")
    });
    has(&verified, "restored and verified");
}

#[test]
fn an_fsm_comes_back_from_right_after_its_upgrade() {
    let old = Cluster::start(1);
    old.create_fsm("it", "kv", &[]);
    ok(&old, "apply it put boat dinghy");
    old.coracle_ok(&["upgrade", "it", plugin("kv-v2").to_str().unwrap()]);
    let verified = round_trip(&old, "put boat kayak", |cluster, fsm| {
        assert_eq!(ok(cluster, &format!("query {fsm} get boat")), "dinghy");
    });
    has(&verified, "restored and verified");
}
