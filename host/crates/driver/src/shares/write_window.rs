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

/// A write leaves the window after this time, so that a stuck fsm does not block its tenant's other fsms.
const MAX_OCCUPANCY: Duration = Duration::from_millis(500);

/// A large write's place in its tenant's window, until [`Shares::finish_write`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct WriteTicket {
    expires: Instant,
    number: u64,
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

    /// Frees a write's place in the window, whatever its outcome.
    pub fn finish_write(&mut self, ticket: WriteTicket) {
        self.in_flight.writes.remove(&ticket);
    }

    /// If a tenant's window is full, returns the time until its oldest write expires.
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
        let rate = self.account(now, directory, tenant).recent(Resource::Log);
        let minimum = MIN_WINDOW_BYTES * weight(directory, tenant) as f64;
        let window = minimum.max(rate * TARGET_LATENCY.as_secs_f64());
        let own = || {
            self.in_flight
                .occupying(now)
                .filter(|(_, (owner, _))| **owner == *tenant)
        };
        let (oldest, _) = own().next()?;
        let used: usize = own().map(|(_, (_, bytes))| bytes).sum();
        (used as f64 >= window).then(|| oldest.expires.since(now))
    }
}

#[cfg(test)]
mod tests {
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
