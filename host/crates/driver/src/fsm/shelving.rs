//! Unloads a sleeping fsm's events, unless they are small, and reloads them from its newest snapshot.

use coracle_proto::GroupId;

use super::guest::Guest;
use super::options::{UNSHELVED_BYTES, WorkerContext};
use super::replicated::Replicated;
use super::snapshots::Snapshots;
use super::state_file::read_header;
use super::stop::Stop;

/// Unloads the guest and the events. Returns false if a checkpoint is needed first.
pub(super) fn sleep(replicated: &mut Replicated, guest: &mut Guest, snapshots: &Snapshots) -> bool {
    let large = replicated
        .events_mut()
        .filter(|events| events.bytes() > UNSHELVED_BYTES);
    let is_saved = large
        .as_ref()
        .is_none_or(|events| events.are_saved_at(snapshots.index()));
    let sleeps = is_saved && guest.sleep(snapshots.backlog());
    if let Some(events) = large.filter(|_| sleeps) {
        events.shelve();
    }
    sleeps
}

/// Reloads the events that `sleep` left on disk.
pub(super) fn unshelve(
    (context, group): (&WorkerContext, GroupId),
    replicated: &mut Replicated,
    snapshots: &Snapshots,
) -> Result<(), Stop> {
    let events = replicated.events_mut().filter(|events| events.are_shelved());
    if let (Some(events), Some(snapshot)) = (events, snapshots.newest()) {
        let (_, (_, host_state)) = read_header(context, group, snapshot)?;
        events.unshelve(std::mem::take(host_state.unwrap_or_default().events_mut()));
    }
    Ok(())
}
