//! The service interface for fsms with methods.

use std::sync::Arc;

use coracle_client::FsmTimers;
use coracle_contract::Schema;
use coracle_driver::events::{Page, Start};
use tokio::time::Instant;

use super::service::not_served;
use super::{Applied, Future, Message};

/// The events that a watcher wants next.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Wanted {
    pub start: Start,
    /// Topic prefixes. An empty list matches all topics.
    pub topics: Arc<[String]>,
    /// The time at which to return an empty page.
    pub until: Instant,
}

/// Methods, timers, events and waiting.
#[expect(unused_variables, reason = "default methods ignore arguments")]
pub trait MethodService: Send + Sync {
    /// Returns an fsm's last known leader, without contacting other nodes.
    fn leader_of(&self, fsm: &str) -> Option<u64> {
        None
    }

    /// Returns an fsm's schema. Unless `current` is set, it may predate the last upgrade.
    fn schema(
        self: Arc<Self>,
        fsm: String,
        current: bool,
        deadline: Instant,
    ) -> Future<Arc<Schema>> {
        not_served()
    }

    /// How many timers an fsm has, and which have failed.
    fn timers(self: Arc<Self>, fsm: String, deadline: Instant) -> Future<FsmTimers> {
        not_served()
    }

    /// Like [`timers`](Self::timers), but includes trap details, which require the role `deploy`.
    fn explained_timers(self: Arc<Self>, fsm: String, deadline: Instant) -> Future<FsmTimers> {
        self.timers(fsm, deadline)
    }

    /// Like [`apply`](super::Service::apply), but a "not yet" outcome does not consume the key.
    fn try_apply(
        self: Arc<Self>,
        fsm: String,
        command: Message,
        key: Option<String>,
        deadline: Instant,
    ) -> Future<Applied> {
        not_served()
    }

    /// Whether an fsm remembers the outcome of a command with this key.
    fn remembers(self: Arc<Self>, fsm: String, key: String, deadline: Instant) -> Future<bool> {
        Box::pin(std::future::ready(Ok(false)))
    }

    /// The next events of an fsm.
    fn events(self: Arc<Self>, fsm: String, wanted: Wanted, deadline: Instant) -> Future<Page> {
        not_served()
    }

    /// Waits for an event on a topic after a log index. Returns true if the call should be retried, or false if nothing
    /// happened by `until`.
    fn wait(
        self: Arc<Self>,
        fsm: String,
        awaited: (String, u64),
        until: Instant,
        deadline: Instant,
    ) -> Future<bool> {
        not_served()
    }

    /// Whether the node is stopping, so that waiting clients should move to another node.
    fn is_stopping(&self) -> bool {
        false
    }

    /// Returns the maximum number of event streams and waiting commands.
    fn max_watchers(&self) -> usize {
        0
    }

    /// Whether web pages of this origin may use the node.
    fn allows_origin(&self, origin: &str) -> bool {
        false
    }

    /// Whether an allowed origin has this host name.
    fn allows_name(&self, name: &str) -> bool {
        false
    }
}

/// Stands in for a service that serves no methods.
pub(super) struct NoMethods;

impl MethodService for NoMethods {}
