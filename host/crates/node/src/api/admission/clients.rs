//! Tracks open connections and their buffered bytes, and evicts slow clients.
//!
//! At the connection limit, the longest-idle connection is closed, preferring those without a request, so that idle
//! connections cannot lock other clients out. At the buffer limit, the connection with the largest product of bytes and
//! time is closed, even if its client still trickles data.
//!
//! Each HTTP/2 request is tracked separately, and evicting one closes its connection.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::{Notify, Semaphore, SetOnce, watch};
use tokio::time::{Instant, sleep, sleep_until};

use super::long_lived::LongLivedSlot;
use crate::api::{ApiError, Connected, Service};

/// The maximum bytes of incomplete requests and unread responses across all connections.
const MAX_BUFFERED_BYTES: usize = 256 << 20;

/// How long a client may take to send the head of a request, and to begin the next one.
pub(crate) const HEAD_TIMEOUT: Duration = Duration::from_secs(30);

/// The idle timeout in the middle of a request or response. A response may pin a deleted file on disk.
const TRANSFER_IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// The interval between eviction attempts while a new connection waits.
const EVICTION_INTERVAL: Duration = Duration::from_millis(10);

/// The minimum idle time before eviction. A newer connection's request may simply not have been read yet.
const EVICTION_GRACE: Duration = Duration::from_millis(250);

/// The number of idle connections at which the grace period is dropped, so that a flood cannot delay other clients.
const IDLE_FLOOD_THRESHOLD: usize = 32;

/// The registry of open connections and multiplexed requests.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    /// The most recently assigned id, and the state of each connection and request.
    open: Mutex<(u64, BTreeMap<Key, Arc<State>>)>,
    buffered_bytes: AtomicUsize,
}

/// A connection id and a request id. Request id 0 denotes the connection itself.
type Key = (u64, u64);

/// A registered connection or multiplexed request. Dropping it removes the registration.
pub(crate) struct Client {
    clients: Arc<Clients>,
    key: Key,
    state: Arc<State>,
    /// The parent connection of a request, or `None` for a connection.
    connection: Option<Arc<Self>>,
    /// The tenant charged for the connection, taken from the most recent token.
    tenant: Mutex<Option<(String, Connected)>>,
    /// The connection's long-lived slot, while any request holds it.
    long_lived: Mutex<Weak<LongLivedSlot>>,
    /// Whether its client has closed its side of the connection.
    hung_up: SetOnce<()>,
}

#[derive(Debug)]
struct State {
    activity: Mutex<Activity>,
    /// Notified to close the connection.
    evicted: Arc<Notify>,
}

#[derive(Debug, Clone, Copy)]
struct Activity {
    /// When the node began waiting for the client to send or read. `None` while the client waits for the node.
    idle_since: Option<Instant>,
    /// Whether a request is in progress.
    in_request: bool,
    /// The number of multiplexed requests on the connection.
    requests: usize,
    /// Whether writes to the connection are blocked.
    write_blocked: bool,
    /// The bytes buffered for this client.
    buffered_bytes: usize,
    /// When `buffered_bytes` last became non-zero.
    since: Instant,
}

impl Activity {
    /// Returns the buffered bytes multiplied by their age. Use the same `at` for all compared clients.
    fn eviction_score(&self, at: Instant) -> u128 {
        self.buffered_bytes as u128 * at.duration_since(self.since).as_micros()
    }

    /// Returns when the idle timeout expires, if the client is idle.
    fn deadline(&self) -> Option<Instant> {
        let limit = if self.in_request {
            TRANSFER_IDLE_TIMEOUT
        } else {
            HEAD_TIMEOUT
        };
        Some(self.idle_since? + limit)
    }
}

impl Clients {
    /// Registers a new connection.
    pub(crate) fn add(self: &Arc<Self>) -> Client {
        self.register(None)
    }

    fn register(self: &Arc<Self>, connection: Option<Arc<Client>>) -> Client {
        let since = Instant::now();
        let activity = Activity {
            idle_since: Some(since),
            in_request: false,
            requests: 0,
            write_blocked: false,
            buffered_bytes: 0,
            since,
        };
        let evicted = connection
            .as_ref()
            .map(|client| Arc::clone(&client.state.evicted));
        let state = Arc::new(State {
            activity: Mutex::new(activity),
            evicted: evicted.unwrap_or_default(),
        });
        let mut open = self.open();
        open.0 += 1;
        let key = match &connection {
            None => (open.0, 0),
            Some(connection) => (connection.key.0, open.0),
        };
        open.1.insert(key, Arc::clone(&state));
        Client {
            clients: Arc::clone(self),
            key,
            state,
            connection,
            tenant: Mutex::default(),
            long_lived: Mutex::default(),
            hung_up: SetOnce::new(),
        }
    }

    /// Waits until a permit is free or a connection has been evicted. Polls, because a busy client can become idle at
    /// any time.
    pub(crate) async fn wait_for_capacity(&self, permits: &Semaphore) {
        while permits.available_permits() == 0 && !self.evict_longest_idle(EVICTION_GRACE) {
            sleep(EVICTION_INTERVAL).await;
        }
    }

    /// Evicts the longest-idle connection. Returns false if there is no candidate.
    fn evict_longest_idle(&self, grace: Duration) -> bool {
        let idle_count = self
            .open()
            .1
            .values()
            .filter(|state| state.activity().idle_since.is_some())
            .take(IDLE_FLOOD_THRESHOLD)
            .count();
        let is_in_grace_period =
            |since: &Instant| idle_count < IDLE_FLOOD_THRESHOLD && since.elapsed() < grace;
        self.evict(|activity| {
            Some((
                !activity.in_request,
                Reverse(
                    activity
                        .idle_since
                        .filter(|since| !is_in_grace_period(since))?,
                ),
            ))
        })
    }

    /// Evicts the connection with the highest `score`. Returns false if there is no candidate.
    fn evict<T: Ord>(&self, score: impl Fn(&Activity) -> Option<T>) -> bool {
        let mut open = self.open();
        let scored = open
            .1
            .iter()
            .filter_map(|(key, state)| Some((score(&state.activity())?, Reverse(*key))));
        let Some(state) = scored.max().and_then(|(_, key)| open.1.remove(&key.0)) else {
            return false;
        };
        let buffered_bytes = std::mem::take(&mut state.activity().buffered_bytes);
        self.buffered_bytes
            .fetch_sub(buffered_bytes, Ordering::Relaxed);
        state.evicted.notify_one();
        true
    }

    fn enforce_buffer_limit(&self) {
        let at = Instant::now();
        let score = |activity: &Activity| {
            (activity.idle_since.is_some() && activity.buffered_bytes > 0)
                .then(|| activity.eviction_score(at))
        };
        while self.buffered_bytes.load(Ordering::Relaxed) > MAX_BUFFERED_BYTES && self.evict(score)
        {
        }
    }

    /// Returns the earliest idle deadline of a connection and its requests.
    fn deadline(&self, connection: u64) -> Option<Instant> {
        let open = self.open();
        let states = open.1.range((connection, 0)..=(connection, u64::MAX));
        states
            .filter_map(|(_, state)| state.activity().deadline())
            .min()
    }

    fn open(&self) -> MutexGuard<'_, (u64, BTreeMap<Key, Arc<State>>)> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Client {
    /// Registers a multiplexed request. While requests exist, they track idleness instead of the connection.
    pub(crate) fn request(self: &Arc<Self>) -> Self {
        self.state.change(|activity| activity.requests += 1);
        self.clients.register(Some(Arc::clone(self)))
    }

    /// Whether this is a request on a multiplexed connection.
    pub(crate) fn is_multiplexed(&self) -> bool {
        self.connection.is_some()
    }

    /// Charges the connection to `tenant`.
    ///
    /// # Errors
    /// Fails if the tenant has reached its connection quota.
    pub(crate) fn charge_to(&self, tenant: &str, api: &dyn Service) -> Result<(), ApiError> {
        let connection = self.connection.as_deref().unwrap_or(self);
        let charged = connection.tenant.lock();
        let mut charged = charged.unwrap_or_else(PoisonError::into_inner);
        if charged.as_ref().is_none_or(|(known, _)| known != tenant) {
            *charged = Some((tenant.to_owned(), api.connect(tenant)?));
        }
        Ok(())
    }

    /// Marks the connection as long-lived. Calls `add` only if no other request has already done so.
    pub(super) fn long_lived(
        &self,
        add: impl FnOnce() -> Option<LongLivedSlot>,
    ) -> Option<Arc<LongLivedSlot>> {
        let connection = self.connection.as_deref().unwrap_or(self);
        let mut known = connection
            .long_lived
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let long_lived = known.upgrade().or_else(|| add().map(Arc::new))?;
        *known = Arc::downgrade(&long_lived);
        Some(long_lived)
    }

    /// Notes that the client has closed its side of the connection, and may be gone.
    pub(crate) fn record_hang_up(&self) {
        let _already_set = self.hung_up.set(());
    }

    /// Waits until the client has closed its side of the connection.
    pub(crate) async fn hung_up(&self) {
        self.hung_up.wait().await;
    }

    /// Records the start of a request.
    pub(crate) fn begin_request(&self) {
        self.state.activity().in_request = true;
        self.stop_idle_timer();
    }

    /// Whether a request is in progress.
    pub(crate) fn has_active_request(&self) -> bool {
        self.state.activity().in_request
    }

    /// Records the end of the response.
    pub(crate) fn end_request(&self) {
        self.state.activity().in_request = false;
        self.start_idle_timer();
    }

    /// Stops the idle timer, because the client is waiting for the node.
    pub(crate) fn stop_idle_timer(&self) {
        self.state.activity().idle_since = None;
    }

    /// Starts the idle timer, unless it is already running.
    pub(crate) fn start_idle_timer(&self) {
        self.state
            .activity()
            .idle_since
            .get_or_insert_with(Instant::now);
    }

    /// Records whether writes to the connection are blocked.
    pub(crate) fn set_write_blocked(&self, write_blocked: bool) {
        self.state
            .change(|activity| activity.write_blocked = write_blocked);
    }

    /// Charges buffered bytes to the client. This may evict connections.
    pub(crate) fn hold(&self, bytes: usize) {
        let mut activity = self.state.activity();
        if activity.buffered_bytes == 0 {
            activity.since = Instant::now();
        }
        activity.buffered_bytes += bytes;
        drop(activity);
        let before = self
            .clients
            .buffered_bytes
            .fetch_add(bytes, Ordering::Relaxed);
        if before + bytes > MAX_BUFFERED_BYTES {
            self.clients.enforce_buffer_limit();
        }
    }

    /// Releases bytes that were charged to the client.
    pub(crate) fn release(&self, bytes: usize) {
        let mut activity = self.state.activity();
        // An eviction has already released the connection's bytes.
        let bytes = bytes.min(activity.buffered_bytes);
        activity.buffered_bytes -= bytes;
        self.clients
            .buffered_bytes
            .fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Completes when the connection is evicted or times out.
    pub(crate) async fn evicted_or_idle(&self) {
        tokio::select! {
            () = self.state.evicted.notified() => {}
            () = self.idle_timeout() => {}
        }
    }

    async fn idle_timeout(&self) {
        loop {
            match self.clients.deadline(self.key.0) {
                None => sleep(HEAD_TIMEOUT).await,
                // The deadline moves earlier if the response completes in the meantime.
                Some(until) if until > Instant::now() => {
                    sleep_until(until.min(Instant::now() + HEAD_TIMEOUT)).await
                }
                Some(_) => return,
            }
        }
    }
}

impl State {
    /// Applies `change` and updates the idle timer. A connection is idle if it has no requests or is not reading.
    fn change(&self, change: impl FnOnce(&mut Activity)) {
        let mut activity = self.activity();
        change(&mut activity);
        match activity.write_blocked || activity.requests == 0 {
            true => activity.idle_since = activity.idle_since.or_else(|| Some(Instant::now())),
            false => activity.idle_since = None,
        }
    }

    fn activity(&self) -> MutexGuard<'_, Activity> {
        self.activity.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.clients.open().1.remove(&self.key);
        if let Some(connection) = &self.connection {
            connection.state.change(|activity| activity.requests -= 1);
        }
    }
}

/// The chunk size of responses. A chunk is handed over only after the previous one was consumed.
pub(crate) const PIECE_BYTES: usize = 64 << 10;

/// A guard for body bytes that are charged to a client.
pub(crate) struct BufferCharge {
    client: Arc<Client>,
    bytes: usize,
}

impl BufferCharge {
    pub(crate) fn new(client: &Arc<Client>, bytes: usize) -> Self {
        client.hold(bytes);
        Self {
            client: Arc::clone(client),
            bytes,
        }
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.client.hold(bytes);
    }

    /// Splits off a guard for `bytes`, which can be released separately.
    pub(crate) fn split(&mut self, bytes: usize) -> Self {
        let transferred = bytes.min(self.bytes);
        self.bytes -= transferred;
        self.client.hold(bytes - transferred);
        let client = Arc::clone(&self.client);
        Self { client, bytes }
    }
}

impl Drop for BufferCharge {
    fn drop(&mut self) {
        self.client.release(self.bytes);
    }
}

/// Completes when the node begins to close its connections.
pub(crate) async fn closed(closing: &mut watch::Receiver<bool>) {
    while !*closing.borrow() && closing.changed().await.is_ok() {}
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_open(client: &Client) -> bool {
        client.clients.open().1.contains_key(&client.key)
    }

    #[test]
    fn the_client_that_has_been_silent_for_longest_makes_room() {
        let clients = Arc::new(Clients::default());
        let [first, second, third] = [(); 3].map(|()| clients.add());
        first.stop_idle_timer();
        clients.evict_longest_idle(Duration::ZERO);
        assert_eq!([&first, &second, &third].map(is_open), [true, false, true]);
        drop(third);
        clients.evict_longest_idle(Duration::ZERO);
        assert!(is_open(&first), "it waits for the node");
        first.start_idle_timer();
        clients.evict_longest_idle(Duration::ZERO);
        assert!(!is_open(&first));
    }

    #[tokio::test]
    async fn a_client_that_falls_silent_makes_room_for_one_that_waits_already() {
        let (clients, permits) = (Arc::new(Clients::default()), Semaphore::new(0));
        let client = clients.add();
        client.begin_request();
        let falls_silent = async { client.start_idle_timer() };
        tokio::join!(biased; clients.wait_for_capacity(&permits), falls_silent);
        assert!(!is_open(&client));
    }

    #[test]
    fn the_time_that_it_takes_to_look_through_them_makes_nobody_more_silent() {
        let clients = Arc::new(Clients::default());
        let all: Vec<_> = (0..100).map(|_| clients.add()).collect();
        let since = Some(Instant::now());
        all.iter()
            .for_each(|client| client.state.activity().idle_since = since);
        clients.evict_longest_idle(Duration::ZERO);
        assert!(!is_open(&all[0]));
    }

    #[test]
    fn one_of_few_silent_clients_has_time_for_its_request_to_be_read() {
        let clients = Arc::new(Clients::default());
        let first = clients.add();
        assert!(!clients.evict_longest_idle(Duration::MAX));
        let _others = Vec::from_iter((1..IDLE_FLOOD_THRESHOLD).map(|_| clients.add()));
        assert!(clients.evict_longest_idle(Duration::MAX) && !is_open(&first));
    }

    #[test]
    fn who_takes_what_it_is_sent_is_not_silent() {
        let clients = Arc::new(Clients::default());
        let [reader, idle_since] = [(); 2].map(|()| clients.add());
        reader.stop_idle_timer();
        reader.start_idle_timer();
        clients.evict_longest_idle(Duration::ZERO);
        assert_eq!([&reader, &idle_since].map(is_open), [true, false]);
    }

    #[test]
    fn what_is_held_beyond_the_limit_costs_the_silent_ones_that_hold_something() {
        let clients = Arc::new(Clients::default());
        let [idle, first, second, third] = [(); 4].map(|()| clients.add());
        for client in [&first, &second] {
            client.hold(MAX_BUFFERED_BYTES / 2);
        }
        third.stop_idle_timer();
        third.hold(MAX_BUFFERED_BYTES / 2 + 1);
        let all = [&idle, &first, &second, &third];
        assert_eq!(all.map(is_open), [true, false, false, true]);
        first.release(MAX_BUFFERED_BYTES / 2);
        third.release(MAX_BUFFERED_BYTES / 2 + 1);
        assert_eq!(clients.buffered_bytes.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn a_request_that_is_not_taken_ends_its_connection_however_busy_that_is() {
        let clients = Arc::new(Clients::default());
        let connection = Arc::new(clients.add());
        let deadline = || clients.deadline(connection.key.0);
        let (stalled, busy) = (connection.request(), connection.request());
        for request in [&stalled, &busy] {
            request.begin_request();
        }
        assert_eq!(deadline(), None, "the node has to answer");
        stalled.start_idle_timer();
        let idle_since = stalled.state.activity().idle_since;
        assert_eq!(
            deadline(),
            idle_since.map(|since| since + TRANSFER_IDLE_TIMEOUT)
        );
        busy.stop_idle_timer();
        stalled.stop_idle_timer();
        assert_eq!(deadline(), None);
        connection.set_write_blocked(true);
        drop(connection.request());
        let idle_since = connection.state.activity().idle_since;
        assert!(idle_since.is_some(), "further requests do not hide it");
        assert_eq!(deadline(), idle_since.map(|since| since + HEAD_TIMEOUT));
        connection.set_write_blocked(false);
        assert_eq!(deadline(), None);
        drop((stalled, busy));
        let idle_since = connection.state.activity().idle_since;
        assert_eq!(deadline(), idle_since.map(|since| since + HEAD_TIMEOUT));
    }
}
