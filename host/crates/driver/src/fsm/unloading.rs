//! Unloads a sleeping fsm's events, unless they are small, and reloads them from its newest snapshot.

use coracle_proto::GroupId;

use super::guest::Guest;
use super::options::{MAX_RESIDENT_EVENT_BYTES, WorkerContext};
use super::replicated::ReplicatedState;
use super::snapshots::Snapshots;
use super::state_file::read_header;
use super::stop::StopReason;

/// Unloads the guest and the events. Returns false if a checkpoint is needed first.
pub(super) fn sleep(
    replicated: &mut ReplicatedState,
    guest: &mut Guest,
    snapshots: &Snapshots,
) -> bool {
    let large = replicated
        .events_mut()
        .filter(|events| events.bytes() > MAX_RESIDENT_EVENT_BYTES);
    let is_saved = large
        .as_ref()
        .is_none_or(|events| events.are_saved_at(snapshots.index()));
    let sleeps = is_saved && guest.sleep(snapshots.backlog());
    if let Some(events) = large.filter(|_| sleeps) {
        events.unload();
    }
    sleeps
}

/// Reloads the events that `sleep` left on disk.
pub(super) fn reload_events(
    (context, group): (&WorkerContext, GroupId),
    replicated: &mut ReplicatedState,
    snapshots: &Snapshots,
) -> Result<(), StopReason> {
    let events = replicated
        .events_mut()
        .filter(|events| events.are_unloaded());
    if let (Some(events), Some(snapshot)) = (events, snapshots.newest()) {
        let (_, (_, host_state)) = read_header(context, group, snapshot)?;
        events.reload(std::mem::take(host_state.unwrap_or_default().events_mut()));
    }
    Ok(())
}
