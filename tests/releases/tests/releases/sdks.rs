//! The plugin of each SDK of 0.2.0 runs, takes its export back, and is upgraded. `bb35cae/make-plugins.sh` made them.

use coracle_it::{Cluster, plugin};
use coracle_releases::cli::ok;
use coracle_releases::folder::extract;
use coracle_releases::kept;

/// A node with the fsm `kept`, made from the plugin and the export of a language.
struct Restored(Cluster);

impl Restored {
    fn of(language: &str) -> Self {
        let restored = Self(Cluster::start(1));
        extract(&kept("bb35cae").join("sdks.tar.xz"), restored.0.folder());
        restored.ok(&format!(
            "fsm create kept {language}.wasm --from-snapshot {language}.snapshot"
        ));
        restored
    }

    fn ok(&self, line: &str) -> String {
        ok(&self.0, line)
    }
}

fn the_queue_goes_on(language: &str) {
    let node = Restored::of(language);
    assert_eq!(
        node.ok("call kept stats"),
        r#"{"dead":0,"ready":2,"taken":1}"#
    );
    assert!(node.ok("fsm show kept").contains("timers: 1"));
    node.ok("call kept take seconds=3600");
    node.ok("call kept take seconds=0.1");
    // A timer gives the job back, and its event wakes the call.
    let again = node.ok("call kept take seconds=3600 --wait 5m");
    assert_eq!(again, r#"{"job":"third","ticket":4,"tries":2}"#);
    node.ok(&format!("upgrade kept {}", plugin("queue").display()));
    assert_eq!(
        node.ok("call kept stats"),
        r#"{"dead":0,"ready":0,"taken":3}"#
    );
    node.ok("call kept done ticket=1");
}

fn the_store_goes_on(language: &str) {
    let node = Restored::of(language);
    assert_eq!(node.ok("query kept get boat"), "coracle");
    node.ok("apply kept put hull willow");
    // An upgrade has the plugin write its state, and read it.
    node.ok(&format!("upgrade kept {language}.wasm"));
    assert_eq!(node.ok("query kept get hull"), "willow");
}

#[test]
fn rust() {
    the_queue_goes_on("rust");
}

#[test]
fn python() {
    the_queue_goes_on("python");
}

#[test]
fn javascript() {
    the_queue_goes_on("javascript");
}

#[test]
fn go() {
    the_queue_goes_on("go");
}

#[test]
fn c() {
    the_store_goes_on("c");
}

#[test]
fn cpp() {
    the_store_goes_on("cpp");
}

#[test]
fn zig() {
    the_store_goes_on("zig");
}
