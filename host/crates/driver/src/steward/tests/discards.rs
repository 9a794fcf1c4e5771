//! Tests the garbage collection of plugins and uploads.

use coracle_contract::Digest;
use coracle_proto::{GroupId, Instant};

use super::rig::*;
use crate::directory::DirectoryCommand;
use crate::fsm::WorkerState;
use crate::payload::Attachment;
use crate::steward::ReconcileAction;

const KNOWN: Attachment = Attachment::Plugin(PLUGIN);
const UNKNOWN: Attachment = Attachment::Plugin(Digest([4; 32]));
const IMAGE: Attachment = Attachment::Image(Digest([5; 32]));

/// Returns node 1 with the given files on disk. The fsm `kv9` runs [`KNOWN`].
fn storing(stored: &[Attachment]) -> Rig {
    let mut rig = Rig::new(1);
    rig.create(9);
    rig.group(9, &[1, 2, 3]);
    rig.worker(9, WorkerState::Running);
    rig.view.stored = stored.iter().map(|digest| (*digest, Instant(0))).collect();
    rig
}

fn discard(what: Attachment) -> ReconcileAction {
    let since = Instant(0);
    ReconcileAction::Discard { what, since }
}

#[test]
fn a_plugin_goes_that_neither_the_directory_nor_a_log_names() {
    let mut rig = storing(&[KNOWN, UNKNOWN]);
    assert_eq!(rig.turn(), [discard(UNKNOWN)]);
    rig.view.named.insert(UNKNOWN, true);
    assert_eq!(rig.turn(), []);
    rig.view.named.insert(UNKNOWN, false);
    assert_eq!(rig.turn(), [discard(UNKNOWN)], "a snapshot is behind it");
}

#[test]
fn a_plugin_that_an_fsm_runs_stays_though_the_directory_forgot_it() {
    let mut rig = storing(&[UNKNOWN]);
    let (group, plugin) = (GroupId(9), Digest([4; 32]));
    rig.apply(20, DirectoryCommand::SetFsmPlugin { group, plugin });
    assert_eq!(rig.turn(), []);
}

#[test]
fn nothing_goes_while_the_directory_is_older_than_what_was_acted_upon() {
    let mut rig = storing(&[UNKNOWN]);
    rig.worker(0, WorkerState::Running).applied = 6;
    assert_eq!(rig.turn(), []);
}

#[test]
fn an_image_goes_when_nobody_has_used_it_for_long_restored_or_not() {
    let mut rig = storing(&[IMAGE]);
    assert_eq!(rig.after(19 * 60_000), []);
    rig.view.named.insert(IMAGE, true);
    assert_eq!(rig.after(2 * 60_000), [], "it is being restored");
    rig.view.named.insert(IMAGE, false);
    assert_eq!(rig.turn(), [discard(IMAGE)]);

    let mut rig = storing(&[IMAGE]);
    rig.view.named.insert(IMAGE, false);
    assert_eq!(
        rig.after(19 * 60_000),
        [],
        "somebody else may restore it, too"
    );
    rig.view.named.clear();
    assert_eq!(rig.after(60_000), [discard(IMAGE)], "nobody came back");
}
