//! Detects that a new link replaces a removed link, one end of which was restored.
//!
//! A *link* is a queue on which an fsm sends messages to one receiver. The link's *ends* are its state inside the
//! sending and the receiving fsm. A *gap* is the risk that the restored end has forgotten messages which the other end
//! remembers.

use coracle_driver::directory::{DirectoryState, LinkTarget, NewLink};
use coracle_driver::links::Resumption;
use coracle_proto::GroupId;

use super::name::LinkName;
use super::risk::messages;
use crate::server::relays::ends::Ends;

/// Why the ends of a link may disagree, although the sender has no queue to compare.
#[derive(Debug, thiserror::Error)]
pub(super) enum Gap {
    #[error(
        "the receiver reverted to a state with {} of an earlier link, and has lost any messages that arrived later",
        messages(*.applied)
    )]
    Receiver { applied: u64 },
    #[error(
        "the sender was restored without an earlier link, and may repeat messages that the receiver has already \
         applied"
    )]
    Sender,
}

impl Gap {
    /// Returns the gap that `new` would hide.
    pub(super) fn find(
        directory: &DirectoryState,
        name: LinkName<'_>,
        new: &NewLink,
        sender_ends: &Ends,
        receiver_ends: &Ends,
    ) -> Option<Self> {
        let LinkTarget::Fsm(receiver) = new.target else {
            return None;
        };
        if new.resumption != Resumption::Exact || sender_ends.outgoing.contains_key(name.link) {
            return None;
        }
        let sender = name.sender();
        let end = receiver_ends.incoming(&sender);
        if let Some(end) = end.filter(|end| end.is_held) {
            return Some(Self::Receiver {
                applied: end.applied,
            });
        }
        // A backup that predates the link has no trace of it, so only the other fsm can tell. Group ids and generations
        // both derive from the directory's log index, so a generation (version of a link) below a group id means that
        // the link is older than the restored fsm.
        let is_restored_after = |group: GroupId, generation: Option<u64>| {
            directory.is_for_restore(group)
                && generation.is_some_and(|generation| generation < group.0)
        };
        let sent = sender_ends.ended.as_ref().and_then(|ended| ended.outgoing);
        if is_restored_after(receiver, sent) {
            return Some(Self::Receiver { applied: 0 });
        }
        let ended = receiver_ends
            .ended
            .as_ref()
            .and_then(|ended| ended.incoming.get(&sender.fsm));
        let received = end.map(|end| end.generation).or(ended.copied());
        is_restored_after(new.sender, received).then_some(Self::Sender)
    }
}
