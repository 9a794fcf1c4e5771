//! Combines an fsm's routes and link ends into the API's link listing.
//!
//! A *link* is a queue on which an fsm sends messages to one receiver. A *route* is a link's record in the cluster
//! directory (the replicated metadata). The link's *ends* are its state inside the sending and the receiving fsm.

use std::collections::{BTreeMap, BTreeSet};

use coracle_client::{FsmLinks, IncomingLink, LinkState, OutgoingLink, PausedEnd};
use coracle_driver::directory::{DirectoryState, Link};
use coracle_driver::links::{self, HoldReason, Receiver};
use coracle_proto::GroupId;

use super::ends::{Ends, SendingEnd};
use super::executor::RECEIVER_IS_PAUSED;

/// Qualifies the fsm name `local` with the tenant of `fsm`.
pub(crate) fn qualified_name(fsm: &str, local: &str) -> String {
    match fsm.split_once('/') {
        Some((tenant, _)) => format!("{tenant}/{local}"),
        None => local.to_owned(),
    }
}

/// Lists every link that has a route, an end or pending answers.
pub(crate) fn list(directory: &DirectoryState, fsm: &str, group: GroupId, ends: &Ends) -> FsmLinks {
    let routed = directory.links_of(group).map(|(name, _)| name);
    let names: BTreeSet<&String> = routed.chain(ends.names()).collect();
    let mut all = FsmLinks::default();
    fsm.clone_into(&mut all.fsm);
    all.incoming = incoming(directory, fsm, group, ends);
    for name in names {
        let mut shown = OutgoingLink::default();
        (shown.name, shown.state) = (name.clone(), LinkState::Closed);
        (shown.answers, shown.dormant_answers) =
            ends.answers.get(name).copied().unwrap_or_default();
        shown.failed_messages = ends.failed_messages.get(name).copied().unwrap_or(0);
        shown.last_error = ends.last_errors.get(name).cloned();
        let waits_for_receiver = shown
            .last_error
            .take_if(|error| error == RECEIVER_IS_PAUSED)
            .is_some();
        shown.paused = match ends.is_paused {
            true => Some(PausedEnd::Sender),
            false => waits_for_receiver.then_some(PausedEnd::Receiver),
        };
        if let Some(link) = directory.link(group, name) {
            show_route(&mut shown, directory, link);
        }
        if let Some(queue) = ends.outgoing.get(name) {
            show_queue(&mut shown, queue);
        }
        all.outgoing.push(shown);
    }
    all
}

fn show_route(shown: &mut OutgoingLink, directory: &DirectoryState, link: &Link) {
    (shown.state, shown.queue_bytes) = (LinkState::Opening, link.route.queue_bytes);
    shown.origin = link.hook.as_ref().map(|hook| hook.url.to_string());
    match link.route.receiver {
        Receiver::Fsm(to) => shown.to = directory.fsm_of(to).map(|(name, _)| name.to_owned()),
        Receiver::Hook { is_ordered } => (shown.hook, shown.ordered) = (true, is_ordered),
    }
}

fn show_queue(shown: &mut OutgoingLink, queue: &SendingEnd) {
    match queue.state {
        links::LinkState::Held { reason, .. } => show_hold(shown, reason),
        // The queue has no route, so the outbox relay is about to close it.
        _ if shown.state == LinkState::Closed => {}
        links::LinkState::Opening { .. } => shown.state = LinkState::Opening,
        links::LinkState::Open => shown.state = LinkState::Open,
    }
    (shown.hook, shown.full) = (queue.is_hook, queue.is_full);
    (shown.sent, shown.backlog, shown.age_ms) = (queue.sent, queue.backlog, queue.age_ms);
    (shown.backlog_bytes, shown.queue_bytes) = (queue.bytes, queue.queue_bytes);
    shown.retry_not_found_ms = queue.retry_not_found_ms;
    shown.outcomes.clone_from(&queue.outcomes);
    shown.last_reason = Some(queue.last_reason.clone()).filter(|reason| !reason.is_empty());
}

pub(crate) fn show_hold(shown: &mut OutgoingLink, reason: HoldReason) {
    let reason = match reason {
        HoldReason::Restored => "restored",
        HoldReason::Rejected => "rejected",
    };
    (shown.state, shown.hold_reason) = (LinkState::Held, Some(reason.to_owned()));
}

fn incoming(
    directory: &DirectoryState,
    fsm: &str,
    group: GroupId,
    ends: &Ends,
) -> Vec<IncomingLink> {
    let mut all = BTreeMap::new();
    for (sender, link) in directory.links_to(group) {
        if let Some((from, _)) = directory.fsm_of(sender) {
            all.insert((from.to_owned(), link), (LinkState::Opening, 0));
        }
    }
    for end in &ends.incoming {
        let key = (
            qualified_name(fsm, &end.sender.fsm),
            end.sender.link.as_str(),
        );
        let state = match all.contains_key(&key) {
            _ if end.is_held => LinkState::Held,
            true => LinkState::Open,
            false => LinkState::Closed,
        };
        all.insert(key, (state, end.applied));
    }
    let shown = all.into_iter().map(|((from, link), (state, received))| {
        let mut shown = IncomingLink::default();
        (shown.from, shown.name) = (Some(from), link.to_owned());
        (shown.state, shown.received) = (state, received);
        shown
    });
    shown.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::relays::ends::tests::ends;

    #[test]
    fn ends_and_answers_without_a_route_are_listed() {
        let all = list(&DirectoryState::default(), "acme/bank", GroupId(9), &ends());
        let shown = all
            .outgoing
            .iter()
            .map(|link| (link.name.as_str(), link.state, link.backlog, link.answers));
        assert_eq!(
            Vec::from_iter(shown),
            [
                ("old", LinkState::Closed, 0, 2),
                ("savings", LinkState::Held, 3, 1)
            ]
        );
        assert_eq!(all.incoming[0].from.as_deref(), Some("acme/shop"));
    }
}
