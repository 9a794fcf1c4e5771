//! The entries that a recovery appends to a surviving log.
//!
//! A *recovery* rebuilds a group that has lost its majority from one surviving replica, the *source*. A *link* is a
//! queue of messages from an fsm to another fsm or to a webhook (a *hook*). A link's *generation* increases each time
//! it is set up again, so that stale traffic can be ignored. A *route* is the cluster directory's record of a link.

use std::collections::BTreeSet;

use coracle_proto::{Configuration, Entry, EntryKind, GroupId, Index, LogId, ReplicaId};

use super::RecoveryEntry;
use crate::directory::DirectoryState;
use crate::features::Feature;
use crate::links::{LinkEntry, Resumption, Route};
use crate::payload::{Body, encode_host};

/// The entries for one fsm, before they have positions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForcedEntries {
    /// The entries that settle operations and hold links.
    pub settlement: Vec<Body>,
    pub source: ReplicaId,
    pub learners: BTreeSet<ReplicaId>,
    /// The index at which the log continues.
    pub index: Index,
}

impl ForcedEntries {
    /// Encodes the entries from position `first` on.
    ///
    /// The source is the only voter because it replaces its log without consensus. The index is raised directly after
    /// the configuration, so the reconciler knows that a replica which is past the configuration has applied
    /// everything.
    pub fn encode(&self, first: LogId, seed: [u8; 32]) -> Vec<Entry> {
        let configuration = Configuration {
            index: first.index + self.settlement.len() as Index,
            voters: [self.source].into(),
            learners: self.learners.clone(),
            ..Configuration::default()
        };
        // An entry with the time 0 leaves the time of the fsm unchanged.
        let normal = |body: &Body| (EntryKind::Normal, encode_host(0, seed, body));
        let contents = self.settlement.iter().map(normal).chain([
            (EntryKind::Configuration, configuration.encode()),
            normal(&Body::Recovery(RecoveryEntry::RaiseIndex(self.index))),
        ]);
        let entries = contents
            .zip(first.index..)
            .map(|((kind, payload), index)| Entry {
                term: first.term,
                index,
                kind,
                payload,
            });
        entries.collect()
    }
}

/// Returns the entries that hold all links of an fsm. `generation` replaces the generations of its routes.
///
/// Every route is opened first. Otherwise a queue that the log has lost would be created as a new link, and its
/// receiver would be forced to forget what it has applied.
pub fn link_holds(
    directory: Option<&DirectoryState>,
    group: GroupId,
    generation: Option<u64>,
) -> Vec<Body> {
    let links = directory
        .into_iter()
        .flat_map(|directory| directory.links_of(group));
    let has_progress = directory.is_some_and(|directory| directory.uses(Feature::Progress));
    let opens = links.map(|(name, link)| {
        let route = Route {
            resumption: Resumption::Exact,
            seen: 0,
            generation: generation.unwrap_or(link.route.generation),
            ..link.route
        };
        LinkEntry::open(name, route, has_progress)
    });
    opens.chain([LinkEntry::HoldAll]).map(Body::Link).collect()
}
