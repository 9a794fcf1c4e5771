//! Limits the bytes of large commands that a tenant has in flight at this leader.
//!
//! A command passes through several first-in, first-out queues: the transport's lanes, socket buffers and the
//! followers' logs. A bulk writer that fills these queues gains no throughput, but delays everyone else. While another
//! tenant is active, its excess commands therefore wait before they are proposed, where they delay only their own
//! tenant.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coracle_proto::{GroupId, Instant};

use super::{Resource, Shares, weight};
use crate::directory::DirectoryState;

/// Smaller writes neither wait for the window nor occupy it.
pub const LARGE_WRITE_BYTES: usize = 16 << 10;

/// The smallest window for each unit of a tenant's weight.
const MIN_WINDOW_BYTES: f64 = 256e3;

/// The window holds what the tenant has recently written in this time. By Little's law, the window grows until the
/// tenant's writes take this long, so fast hardware gets a deeper pipeline.
const TARGET_LATENCY: Duration = Duration::from_millis(20);

/// Where commits are slow even without queueing, as between regions, the target is this multiple of their latency. The
/// window can grow only if the factor exceeds 1.
const BASE_LATENCY_FACTOR: f64 = 1.5;

/// At this interval, all windows are drained together, so that the next writes show the latency without queueing.
/// Otherwise a window's own queue would raise the measured latency, and with it the window, without limit.
const MEASUREMENT_INTERVAL: Duration = Duration::from_secs(10);

/// A write leaves the window after this time, so that a stuck fsm does not block its tenant's other fsms.
const MAX_OCCUPANCY: Duration = Duration::from_millis(500);

/// A large write's place in its tenant's window, until [`Shares::finish_write`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct WriteTicket {
    expires: Instant,
    number: u64,
}

/// The shortest latency of a tenant's large writes since its window was last drained.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct BaseLatency {
    /// The number of the [`MEASUREMENT_INTERVAL`] in which the window was last drained.
    interval: u64,
    shortest: Duration,
    /// False while `shortest` dates from before that drain.
    is_current: bool,
}

/// The large writes that were proposed and have not been answered.
#[derive(Debug, Default)]
pub(super) struct WritesInFlight {
    issued: u64,
    writes: BTreeMap<WriteTicket, (Arc<str>, usize)>,
}

impl WritesInFlight {
    /// Returns the tenant and size of each write that still occupies a window, oldest first.
    fn occupying(&self, now: Instant) -> impl Iterator<Item = (&WriteTicket, &(Arc<str>, usize))> {
        self.writes.range(
            WriteTicket {
                expires: now,
                number: u64::MAX,
            }..,
        )
    }

    /// Returns whether another tenant has a large write in flight.
    pub(super) fn has_others(&self, now: Instant, tenant: &str) -> bool {
        self.occupying(now)
            .any(|(_, (owner, _))| **owner != *tenant)
    }
}

impl Shares {
    /// Admits a large write. An empty window admits a write of any size.
    ///
    /// # Errors
    /// If the window is full. Retry when another write has finished, or at the latest after the returned time.
    pub fn begin_write(
        &mut self,
        now: Instant,
        directory: &DirectoryState,
        group: GroupId,
        bytes: usize,
    ) -> Result<WriteTicket, Duration> {
        let tenant = self.owner(directory, group);
        if let Some(pause) = tenant
            .as_ref()
            .and_then(|tenant| self.window_delay(now, directory, tenant))
        {
            return Err(pause);
        }
        self.in_flight.issued += 1;
        let ticket = WriteTicket {
            expires: now + MAX_OCCUPANCY,
            number: self.in_flight.issued,
        };
        self.in_flight
            .writes
            .extend(tenant.map(|tenant| (ticket, (tenant, bytes))));
        Ok(ticket)
    }

    /// Records the latency of a write that was committed. Call this before [`Self::finish_write`].
    pub fn record_commit(&mut self, now: Instant, ticket: WriteTicket) {
        let write = self.in_flight.writes.get(&ticket);
        let Some(account) = write.and_then(|(tenant, _)| self.accounts.get_mut(tenant)) else {
            return;
        };
        let latency = MAX_OCCUPANCY.saturating_sub(ticket.expires.since(now));
        let base = &mut account.base_latency;
        if !base.is_current || latency < base.shortest {
            (base.shortest, base.is_current) = (latency, true);
        }
    }

    /// Frees a write's place in the window, whatever its outcome.
    pub fn finish_write(&mut self, ticket: WriteTicket) {
        self.in_flight.writes.remove(&ticket);
    }

    /// If a tenant's window is full or draining, returns the time until its oldest write expires.
    fn window_delay(
        &mut self,
        now: Instant,
        directory: &DirectoryState,
        tenant: &str,
    ) -> Option<Duration> {
        let mut accounts = self.accounts.iter();
        if !accounts.any(|(name, account)| **name != *tenant && account.is_active(now)) {
            return None;
        }
        let own = || {
            self.in_flight
                .occupying(now)
                .filter(|(_, (owner, _))| **owner == *tenant)
        };
        let delay = own().next().map(|(oldest, _)| oldest.expires.since(now));
        let used: usize = own().map(|(_, (_, bytes))| bytes).sum();
        let account = self.account(now, directory, tenant);
        let (rate, base) = (account.recent(Resource::Log), &mut account.base_latency);
        let interval = now.since(Instant::default()).as_secs() / MEASUREMENT_INTERVAL.as_secs();
        if base.interval != interval {
            if delay.is_none() {
                (base.interval, base.is_current) = (interval, false);
            }
            return delay;
        }
        let target = base
            .shortest
            .mul_f64(BASE_LATENCY_FACTOR)
            .clamp(TARGET_LATENCY, MAX_OCCUPANCY);
        let minimum = MIN_WINDOW_BYTES * weight(directory, tenant) as f64;
        delay.filter(|_| used as f64 >= minimum.max(rate * target.as_secs_f64()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const START: Instant = Instant(0);
    const BULK: GroupId = GroupId(7);
    const NEIGHBOUR: GroupId = GroupId(8);

    fn with_active_neighbour() -> Shares {
        let mut shares = Shares::default();
        shares
            .owners
            .extend([(BULK, "bulk".into()), (NEIGHBOUR, "neighbour".into())]);
        shares.charge(START, &DirectoryState::default(), NEIGHBOUR, (1, 0));
        shares
    }

    /// Offers 16 writes of a megabyte each, and returns the tickets of the admitted writes.
    fn offer(shares: &mut Shares, now: Instant, group: GroupId) -> Vec<WriteTicket> {
        let directory = DirectoryState::default();
        (0..16)
            .map_while(|_| shares.begin_write(now, &directory, group, 1_000_000).ok())
            .collect()
    }

    /// Saturates a link that carries one write of 100 kB per millisecond for 30 s. Returns the link's utilization in
    /// percent and its longest queue in milliseconds, both over the last 10 s.
    fn saturate(shares: &mut Shares, start_ms: u64, commit_ms: u64) -> (u64, u64) {
        let (directory, mut in_flight) = (DirectoryState::default(), VecDeque::new());
        let (mut free_at, mut sent, mut longest_queue) = (0, 0, 0);
        for ms in 0..30_000 {
            let now = START + Duration::from_millis(start_ms + ms);
            shares.charge(now, &directory, NEIGHBOUR, (1, 0));
            while let Some((_, ticket)) = in_flight.pop_front_if(|(due, _)| *due <= ms) {
                shares.record_commit(now, ticket);
                shares.finish_write(ticket);
            }
            while let Ok(ticket) = shares.begin_write(now, &directory, BULK, 100_000) {
                let account = shares.account(now, &directory, "bulk");
                account.record_use(Resource::Log, 100_000);
                free_at = ms.max(free_at) + 1;
                in_flight.push_back((free_at + commit_ms, ticket));
                if ms >= 20_000 {
                    sent += 1;
                    longest_queue = (free_at - ms).max(longest_queue);
                }
            }
        }
        (sent / 100, longest_queue)
    }

    #[test]
    fn the_window_follows_the_commit_latency_and_keeps_the_queue_short() {
        let mut shares = with_active_neighbour();
        for (start_ms, commit_ms, max_queue_ms) in [(0, 2, 25), (30_000, 60, 110), (60_000, 2, 25)]
        {
            let (percent, queue_ms) = saturate(&mut shares, start_ms, commit_ms);
            assert!(percent >= 90, "{percent}% at {commit_ms} ms");
            assert!(queue_ms <= max_queue_ms, "{queue_ms} at {commit_ms} ms");
        }
    }

    #[test]
    fn a_full_window_delays_only_its_tenant_until_a_write_finishes_or_expires() {
        let mut shares = with_active_neighbour();
        let tickets = offer(&mut shares, START, BULK);
        assert_eq!(tickets.len(), 1);
        assert_eq!(offer(&mut shares, START, NEIGHBOUR).len(), 16);
        shares.finish_write(tickets[0]);
        assert_eq!(offer(&mut shares, START, BULK).len(), 1);
        assert_eq!(offer(&mut shares, START + MAX_OCCUPANCY / 2, BULK), []);
        assert_eq!(offer(&mut shares, START + MAX_OCCUPANCY, BULK).len(), 1);
    }

    #[test]
    fn the_window_grows_with_throughput_and_ends_when_the_neighbours_are_idle() {
        let mut shares = with_active_neighbour();
        let account = shares.account(START, &DirectoryState::default(), "bulk");
        account.record_use(Resource::Log, 190_000_000);
        assert_eq!(offer(&mut shares, START, BULK).len(), 4);
        assert_eq!(
            offer(&mut shares, START + Duration::from_secs(60), BULK).len(),
            16
        );
    }
}
