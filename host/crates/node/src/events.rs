//! Publishes a node's events. The node never waits for a subscriber: a slow one misses events and is told how many.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use coracle_client::{Event, EventFilter, EventKind, Happening};
use serde::Serialize;
use tokio::sync::broadcast;

use crate::metrics::Metrics;

/// The number of events retained for reconnecting clients.
const MAX_RETAINED_EVENTS: usize = 4096;

/// The maximum number of events queued for one subscriber.
const MAX_QUEUED_EVENTS: usize = 1024;

/// The maximum number of subscribers.
pub const MAX_SUBSCRIBERS: i64 = 256;

/// Scales the start time into the first event id, so that ids increase across restarts.
const IDS_PER_MILLISECOND: u64 = 1024;

/// The increment between event ids. The remainder modulo this value distinguishes the ids of different nodes.
const ID_STEP: u64 = 32;

/// Fsm events added after [`Happening`] was released. Programs match that enum exhaustively and older ones reject
/// unknown types, so they see these as missed events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "exact_type", rename_all = "snake_case")]
pub(crate) enum ExtendedEvent {
    /// An export would be refused.
    FsmUnexportable { index: u64, reason: String },
    /// An export is possible again.
    FsmExportable { index: u64 },
}

/// The former name of `PublishedEvent`.
#[deprecated(note = "renamed to `PublishedEvent`")]
pub use PublishedEvent as Told;

/// An event in the form that subscribers receive.
#[derive(Debug, Clone, Serialize)]
pub struct PublishedEvent {
    /// The part of the event that all client versions can parse.
    #[serde(flatten)]
    pub event: Event,
    #[serde(flatten)]
    newer: Option<ExtendedEvent>,
}

impl PublishedEvent {
    /// Returns the event's kind, or `None` if all subscribers receive it.
    pub fn kind(&self) -> Option<EventKind> {
        let newer = self.newer.as_ref().map(|_| EventKind::Fsm);
        newer.or(self.event.what.kind())
    }

    /// Serializes the event as JSON.
    pub(crate) fn json(&self) -> String {
        let json = match self.event.what {
            // An audit record has its own `time_ms`. Going through a map removes the duplicate key.
            Happening::Administered(_) => serde_json::to_value(self).map(|value| value.to_string()),
            _ => serde_json::to_string(self),
        };
        json.expect("invariant: events can be serialized as JSON")
    }

    fn passes(&self, filter: &EventFilter) -> bool {
        if self.newer.is_none() {
            return filter.wants(&self.event);
        }
        let is_named = filter.fsm.is_none() || filter.fsm == self.event.fsm;
        is_named && (filter.kinds.is_empty() || filter.kinds.contains(&EventKind::Fsm))
    }
}

/// The events of one node.
pub struct Events {
    node: u64,
    metrics: Arc<Metrics>,
    ring: Mutex<Ring>,
}

struct Ring {
    next: u64,
    kept: VecDeque<Arc<PublishedEvent>>,
    /// The channel to live subscribers, or `None` once the node stops.
    live: Option<broadcast::Sender<Arc<PublishedEvent>>>,
}

/// The events for one client.
pub struct Subscriber {
    filter: EventFilter,
    node: u64,
    /// The last event that was seen or passed over.
    last: u64,
    backlog: VecDeque<Arc<PublishedEvent>>,
    /// A gap to report before any event, with its size if known.
    missed: Option<Option<u64>>,
    live: broadcast::Receiver<Arc<PublishedEvent>>,
    metrics: Arc<Metrics>,
}

/// A subscription failed because there are too many subscribers or the node is stopping.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the node has reached its limit of {MAX_SUBSCRIBERS} event subscribers, or is stopping")]
pub struct TooMany;

impl Events {
    pub(crate) fn new(node: u64, metrics: Arc<Metrics>) -> Self {
        Self {
            node,
            metrics,
            ring: Mutex::new(Ring {
                next: now_ms().saturating_mul(IDS_PER_MILLISECOND) + ID_STEP + node % ID_STEP,
                kept: VecDeque::with_capacity(MAX_RETAINED_EVENTS),
                live: Some(broadcast::Sender::new(MAX_QUEUED_EVENTS)),
            }),
        }
    }

    /// Publishes an event.
    pub(crate) fn publish(&self, group: Option<u64>, fsm: Option<String>, what: Happening) {
        self.broadcast_event(group, fsm, what, None);
    }

    /// Publishes an event of a kind that [`Happening`] lacks.
    pub(crate) fn publish_extended(&self, group: u64, fsm: Option<String>, newer: ExtendedEvent) {
        let missed = Happening::Lagged { missed: Some(1) };
        self.broadcast_event(Some(group), fsm, missed, Some(newer));
    }

    fn broadcast_event(
        &self,
        group: Option<u64>,
        fsm: Option<String>,
        what: Happening,
        newer: Option<ExtendedEvent>,
    ) {
        let mut ring = self.ring();
        let event = Event {
            id: ring.next,
            time_ms: now_ms(),
            node: self.node,
            group,
            fsm,
            what,
        };
        let event = Arc::new(PublishedEvent { event, newer });
        let kind = event.kind().map_or("other", EventKind::word);
        self.metrics.events.emitted(kind);
        ring.next += ID_STEP;
        if ring.kept.len() == MAX_RETAINED_EVENTS {
            ring.kept.pop_front();
        }
        ring.kept.push_back(Arc::clone(&event));
        if let Some(live) = &ring.live {
            // There may be no subscribers.
            let _ = live.send(event);
        }
    }

    /// Follows the events after `from`, or from now on.
    ///
    /// # Errors
    /// If there are too many clients already, or the node is stopping.
    pub fn subscribe(&self, filter: EventFilter, from: Option<u64>) -> Result<Subscriber, TooMany> {
        let ring = self.ring();
        let live = ring.live.as_ref().ok_or(TooMany)?;
        if self.metrics.events.subscribers.get() >= MAX_SUBSCRIBERS {
            return Err(TooMany);
        }
        self.metrics.events.subscribers.inc();
        let mut subscriber = Subscriber {
            filter,
            node: self.node,
            last: ring.next - ID_STEP,
            backlog: VecDeque::new(),
            missed: None,
            live: live.subscribe(),
            metrics: Arc::clone(&self.metrics),
        };
        if let Some(from) = from {
            let oldest = ring
                .kept
                .front()
                .map_or(ring.next, |published| published.event.id);
            let is_own =
                (oldest - ID_STEP..ring.next).contains(&from) && from % ID_STEP == oldest % ID_STEP;
            // An id that is too old, or from another node or run, implies a gap of unknown size.
            subscriber.missed = (!is_own).then_some(None);
            let after = ring
                .kept
                .iter()
                .filter(|published| published.event.id > from);
            subscriber.backlog = after.cloned().collect();
            subscriber.last -= ID_STEP * subscriber.backlog.len() as u64;
        }
        Ok(subscriber)
    }

    /// Ends all streams, because the node stops.
    pub(crate) fn close(&self) {
        self.ring().live = None;
    }

    fn ring(&self) -> MutexGuard<'_, Ring> {
        self.ring.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Subscriber {
    /// Returns the id after which the stream continues, or `None` while a gap is unreported.
    pub fn position(&self) -> Option<u64> {
        self.missed.is_none().then_some(self.last)
    }

    /// Drops buffered events of earlier fsms with the same name, unless the client resumes without a gap.
    pub(crate) fn begin_with(&mut self, group: u64) {
        if self.missed.is_some() {
            let is_earlier =
                |published: &PublishedEvent| published.event.group.is_some_and(|id| id < group);
            self.backlog.retain(|published| !is_earlier(published));
        }
    }

    /// The next event that the filter lets through; `None` once the node stops.
    pub async fn next(&mut self) -> Option<PublishedEvent> {
        if let Some(missed) = self.missed.take() {
            return Some(self.lagged(missed));
        }
        loop {
            let published = match self.backlog.pop_front() {
                Some(published) => published,
                None => match self.live.recv().await {
                    Ok(published) => published,
                    Err(broadcast::error::RecvError::Lagged(count)) => {
                        self.metrics.events.lagged.inc_by(count);
                        self.last += ID_STEP * count;
                        return Some(self.lagged(Some(count)));
                    }
                    Err(broadcast::error::RecvError::Closed) => return None,
                },
            };
            self.last = self.last.max(published.event.id);
            if published.passes(&self.filter) {
                return Some((*published).clone());
            }
        }
    }

    fn lagged(&self, missed: Option<u64>) -> PublishedEvent {
        let event = Event {
            id: self.last,
            time_ms: now_ms(),
            node: self.node,
            group: None,
            fsm: None,
            what: Happening::Lagged { missed },
        };
        PublishedEvent { event, newer: None }
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.metrics.events.subscribers.dec();
    }
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Events(node {})", self.node)
    }
}

impl fmt::Debug for Subscriber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscriber")
            .field("filter", &self.filter)
            .field("last", &self.last)
            .finish_non_exhaustive()
    }
}

fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| {
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn events() -> Events {
        Events::new(1, Arc::new(Metrics::new()))
    }

    fn taken(index: u64) -> Happening {
        Happening::SnapshotTaken { index }
    }

    fn publish(events: &Events, index: u64) {
        events.publish(Some(3), Some("kv".into()), taken(index));
    }

    #[tokio::test]
    async fn a_follower_sees_what_its_filter_lets_through_in_order() {
        let events = events();
        let kinds = BTreeSet::from([EventKind::Snapshot]);
        let filter = EventFilter { kinds, fsm: None };
        let mut follower = events.subscribe(filter, None).unwrap();
        publish(&events, 1);
        events.publish(None, None, Happening::PeerUp { peer: 2 });
        publish(&events, 2);
        events.close();

        let mut seen = Vec::new();
        while let Some(published) = follower.next().await {
            seen.push(published.event.what);
        }
        assert_eq!(seen, [taken(1), taken(2)]);
    }

    #[tokio::test]
    async fn a_newer_event_is_filtered_as_what_it_is_and_older_clients_can_read_it() {
        let events = events();
        let follow = |kind, fsm: &str| {
            let (kinds, fsm) = (BTreeSet::from([kind]), Some(fsm.to_owned()));
            events.subscribe(EventFilter { kinds, fsm }, None).unwrap()
        };
        let mut follower = follow(EventKind::Fsm, "kv");
        let others = [follow(EventKind::Fsm, "x"), follow(EventKind::Peer, "kv")];
        events.publish_extended(
            3,
            Some("kv".into()),
            ExtendedEvent::FsmExportable { index: 7 },
        );
        events.close();

        let json = serde_json::to_string(&follower.next().await.unwrap()).unwrap();
        let end = r#""type":"lagged","missed":1,"exact_type":"fsm_exportable","index":7}"#;
        assert!(json.ends_with(end), "{json}");
        for mut other in others {
            assert!(other.next().await.is_none());
        }
    }

    #[tokio::test]
    async fn a_follower_that_comes_back_goes_on_where_it_was() {
        let events = events();
        let mut follower = events.subscribe(EventFilter::default(), None).unwrap();
        publish(&events, 1);
        let last = follower.next().await.unwrap().event.id;
        drop(follower);
        publish(&events, 2);
        publish(&events, 3);

        let mut back = events
            .subscribe(EventFilter::default(), Some(last))
            .unwrap();
        assert_eq!(back.next().await.unwrap().event.what, taken(2));
        assert_eq!(back.next().await.unwrap().event.what, taken(3));
    }

    #[tokio::test]
    async fn one_that_was_away_for_too_long_is_told_that_it_missed_some() {
        let events = events();
        let count = MAX_RETAINED_EVENTS as u64 + 10;
        (0..count).for_each(|index| publish(&events, index));
        let mut back = events.subscribe(EventFilter::default(), Some(5)).unwrap();

        let first = back.next().await.unwrap().event.what;
        assert_eq!(first, Happening::Lagged { missed: None });
        assert_eq!(back.next().await.unwrap().event.what, taken(10));
    }

    #[tokio::test]
    async fn an_id_of_another_node_or_run_is_told_to_be_a_gap_once() {
        let (events, other) = (events(), Events::new(2, Arc::new(Metrics::new())));
        (0..1000).for_each(|index| publish(&events, index));
        let follow =
            |events: &Events, from| events.subscribe(EventFilter::default(), from).unwrap();
        for foreign in [follow(&other, None).last, 0, u64::MAX] {
            let first = follow(&events, Some(foreign)).next().await.unwrap().event;
            assert_eq!(first.what, Happening::Lagged { missed: None }, "{foreign}");
            assert_eq!(follow(&events, Some(first.id)).position(), Some(first.id));
        }
    }

    #[tokio::test]
    async fn a_slow_follower_is_told_how_many_it_missed_and_holds_up_nobody() {
        let events = events();
        let mut slow = events.subscribe(EventFilter::default(), None).unwrap();
        let count = MAX_QUEUED_EVENTS as u64 + 7;
        (0..count).for_each(|index| publish(&events, index));

        let first = slow.next().await.unwrap().event.what;
        assert_eq!(first, Happening::Lagged { missed: Some(7) });
        assert_eq!(slow.next().await.unwrap().event.what, taken(7));
    }

    #[test]
    fn followers_are_counted_and_bounded() {
        let events = events();
        let all: Vec<_> = (0..MAX_SUBSCRIBERS)
            .map(|_| events.subscribe(EventFilter::default(), None).unwrap())
            .collect();
        let refused = events.subscribe(EventFilter::default(), None);
        assert_eq!(refused.unwrap_err(), TooMany);
        drop(all);
        assert!(events.subscribe(EventFilter::default(), None).is_ok());
    }
}
