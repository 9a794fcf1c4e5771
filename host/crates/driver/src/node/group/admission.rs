//! Decides which host entries a replica accepts while it is short of resources, halted or quarantined.
//!
//! While it awaits a commit or abort, an fsm is *frozen* (it serves nothing) or *sealed* (it cannot send on certain
//! links). A replica is *quarantined*, and applies no entries, while its results are in dispute with other replicas. A
//! *host entry* is a log entry that carries no client commands, such as a checkpoint or an upgrade.

use super::Turn;
use super::availability::Availability;
use super::hand_over::HandOver;
use super::replica::Replica;
use crate::failed_work::WorkAction;
use crate::links::LinkEntry;
use crate::migration::MigrationEntry;
use crate::payload::Body;
use crate::task::NotApplied;

/// Returns the reason why `entry` cannot be proposed now, if any. `has_waiter` is true if a client requested it.
pub(super) fn host_entry_refusal(
    replica: &Replica,
    hand_over: &HandOver,
    turn: &Turn<'_>,
    entry: &Body,
    has_waiter: bool,
) -> Option<NotApplied> {
    // These entries free disk space.
    let frees_space = matches!(entry, Body::Checkpoint | Body::Retire);
    // Closing links is a prerequisite for removing an fsm. Unlike checkpoints and removals, it is refused while the
    // worker is stalled.
    let ends_link = matches!(
        entry,
        Body::Link(
            LinkEntry::Close { .. } | LinkEntry::CloseIfEmpty { .. } | LinkEntry::End { .. }
        )
    );
    let deletes_tables = matches!(
        entry,
        Body::Migration(MigrationEntry::Abort { .. } | MigrationEntry::Release { .. })
    );
    let drops_work = matches!(entry, Body::FailedWork(entry) if entry.action == WorkAction::Drop);
    // A frozen or sealed fsm must be able to finish its operation on a nearly full disk.
    let finishes_operation =
        matches!(entry, Body::Operation(_)) && entry.restored_upload().is_none();
    let resource_refusal = match replica.health.availability {
        _ if frees_space => None,
        Availability::NoRoom if finishes_operation => None,
        Availability::NoRoom | Availability::Starved => replica.refusal(),
        _ => hand_over
            .disk_space_refusal(replica, turn)
            .filter(|_| !ends_link && !deletes_tables && !drops_work && !finishes_operation),
    };
    // A quarantined leader may still propose the entries that end its quarantine: an automatic checkpoint, which gives
    // it another replica's snapshot to fetch, and the fsm's removal.
    let ends_quarantine = frees_space && (!has_waiter || *entry == Body::Retire);
    let is_exempt = ends_quarantine && replica.health.availability == Availability::Quarantined;
    // With no other replica to heal it, a halted fsm can only be removed and restored.
    let is_exempt = is_exempt
        || (*entry == Body::Retire && replica.health.availability == Availability::Halted);
    let refusal = replica
        .unavailable()
        .filter(|_| !is_exempt)
        .or(resource_refusal);
    // Propose nothing until the node has verified its clock. `Transferring` makes the client retry shortly.
    let clock_refusal = turn.shared.is_comparing.then_some(NotApplied::Transferring);
    refusal.or(clock_refusal)
}
