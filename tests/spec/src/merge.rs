//! Validates the traces of several nodes that have no common clock.
//!
//! Each node's events keep their order. The facts that nodes learn from each other only accumulate, so an event that is
//! valid now stays valid. A greedy merge therefore suffices: if no node's next event is valid, no interleaving
//! satisfies the specification.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use crate::event::Event;
use crate::refusal::Refusal;
use crate::validator::Validator;

/// Statistics on a valid trace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// The number of validated events.
    pub events: u64,
    /// Nodes that took part.
    pub nodes: usize,
    /// The number of groups.
    pub groups: usize,
    /// The number of terms that had a leader.
    pub leaders: usize,
    /// Entries that were committed.
    pub committed: u64,
}

/// The first event that the specification does not allow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The event.
    pub event: Event,
    /// The reason for the rejection.
    pub refusal: Refusal,
    /// The number of events validated before this one.
    pub explained: u64,
}

/// Validates events that are in chronological order.
pub fn validate(events: impl IntoIterator<Item = Event>) -> Result<Report, Box<Failure>> {
    let mut run = Run {
        validator: Validator::ordered(),
        ..Run::default()
    };
    for event in events {
        run.nodes.entry(event.node).or_default();
        match run.validator.take(&event) {
            Ok(()) => run.explained += 1,
            Err(refusal) => return Err(run.failure(event, refusal)),
        }
    }
    Ok(run.report())
}

/// Validates events whose order is known only within each node.
pub fn validate_merged(events: impl IntoIterator<Item = Event>) -> Result<Report, Box<Failure>> {
    let mut run = Run::default();
    for event in events {
        run.nodes.entry(event.node).or_default().push_back(event);
    }
    while run.nodes.values().any(|events| !events.is_empty()) {
        let before = run.explained;
        let mut waiting = None;
        for node in run.nodes.keys().copied().collect::<Vec<_>>() {
            let stopped = run.advance(node);
            waiting = match (waiting, stopped) {
                (_, Some((event, refusal @ Refusal::Contradiction(_)))) => {
                    return Err(run.failure(event, refusal));
                }
                (None, stopped) => stopped,
                (waiting, _) => waiting,
            };
        }
        if let Some((event, refusal)) = waiting
            && run.explained == before
        {
            return Err(run.failure(event, refusal));
        }
    }
    Ok(run.report())
}

#[derive(Debug, Default)]
struct Run {
    validator: Validator,
    nodes: BTreeMap<u64, VecDeque<Event>>,
    explained: u64,
}

impl Run {
    /// Applies a node's events until one is rejected. Returns that event and the reason.
    fn advance(&mut self, node: u64) -> Option<(Event, Refusal)> {
        let events = self.nodes.get_mut(&node)?;
        while let Some(event) = events.front() {
            if let Err(refusal) = self.validator.take(event) {
                return Some((event.clone(), refusal));
            }
            events.pop_front();
            self.explained += 1;
        }
        None
    }

    fn failure(&self, event: Event, refusal: Refusal) -> Box<Failure> {
        Box::new(Failure {
            event,
            refusal,
            explained: self.explained,
        })
    }

    fn report(&self) -> Report {
        Report {
            events: self.explained,
            nodes: self.nodes.len(),
            groups: self.validator.groups(),
            leaders: self.validator.leaders(),
            committed: self.validator.committed(),
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            events,
            nodes,
            groups,
            leaders,
            committed,
        } = self;
        write!(
            f,
            "{events} events of {nodes} nodes and {groups} groups explained: {leaders} terms led, \
             {committed} entries committed"
        )
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Event {
            node, seq, group, ..
        } = &self.event;
        let event = serde_json::to_string(&self.event).unwrap_or_default();
        write!(
            f,
            "event {seq} of node {node}, group {group}: {}\n  {event}\n  {} events were explained \
             before",
            self.refusal, self.explained
        )
    }
}

impl std::error::Error for Failure {}
