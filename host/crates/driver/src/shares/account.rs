//! The resource usage of one tenant.

use std::time::Duration;

use coracle_proto::Instant;

use super::bucket::TokenBucket;
use super::write_window::BaseLatency;
use super::{Resource, Throttled, Totals};
use crate::directory::{Quota, Quotas};

/// The time constant with which recent usage decays. Older excess is forgiven, since no other tenant needed it.
const SHARE_WINDOW_SECONDS: f64 = 1.0;

/// The interval at which a tenant that exceeds its share may start work anyway.
const TURN_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum retry delay suggested to a client. An admin may have raised the quota by then.
const MAX_RETRY_SECONDS: f64 = 60.0;

/// How long a tenant counts as active after its last command or query.
const ACTIVITY_PERIOD: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Account {
    updated: Instant,
    commands: TokenBucket,
    fuel: TokenBucket,
    /// The recent usage per second of each [`Resource`].
    recent: [f64; 2],
    /// The last time that the tenant started work despite exceeding its share.
    last_turn: Option<Instant>,
    /// When the tenant's last command or query ended.
    last_active: Option<Instant>,
    totals: Totals,
    pub(super) base_latency: BaseLatency,
}

impl Account {
    pub(super) fn advance(&mut self, now: Instant, quotas: Option<&Quotas>) {
        let seconds = now.since(self.updated).as_secs_f64();
        let rate = |quota| quotas?.get(&quota).copied();
        self.updated = now.max(self.updated);
        self.commands
            .refill(seconds, rate(Quota::CommandsPerSecond));
        self.fuel.refill(seconds, rate(Quota::FuelPerSecond));
        let kept = (-seconds / SHARE_WINDOW_SECONDS).exp();
        self.recent = self.recent.map(|used| used * kept);
    }

    /// Reserves tokens for `count` admitted commands or queries.
    pub(super) fn reserve(&mut self, count: u64) {
        self.commands.reserve(count);
    }

    /// Charges completed commands or queries, and their fuel.
    pub(super) fn charge(&mut self, commands: u64, fuel: u64) {
        self.commands.take(commands);
        self.fuel.take(fuel);
        self.record_use(Resource::Processors, fuel);
        if commands > 0 {
            self.last_active = Some(self.updated);
        }
        self.totals.commands += commands;
        self.totals.fuel = self.totals.fuel.saturating_add(fuel);
    }

    pub(super) fn is_active(&self, now: Instant) -> bool {
        self.last_active
            .is_some_and(|last| now.since(last) < ACTIVITY_PERIOD)
    }

    pub(super) fn record_use(&mut self, resource: Resource, amount: u64) {
        self.recent[resource as usize] += amount as f64 / SHARE_WINDOW_SECONDS;
    }

    pub(super) fn recent(&self, resource: Resource) -> f64 {
        self.recent[resource as usize]
    }

    /// Returns true, at most once per `TURN_INTERVAL`, to let a tenant over its share start work.
    pub(super) fn take_turn(&mut self, now: Instant) -> bool {
        let is_due = |last| now.since(last) >= TURN_INTERVAL;
        let has_turn = self.last_turn.is_none_or(is_due);
        if has_turn {
            self.last_turn = Some(now);
        }
        has_turn
    }

    /// Returns the error for the first empty bucket, if any.
    pub(super) fn excess(&self, tenant: &str, quotas: &Quotas) -> Option<Throttled> {
        self.buckets().into_iter().find_map(|(quota, bucket)| {
            let rate = *quotas.get(&quota)?;
            let tokens = bucket.tokens(rate);
            let wait = match rate {
                0 => MAX_RETRY_SECONDS,
                _ => -tokens / rate as f64,
            };
            (tokens <= 0.0).then(|| Throttled {
                tenant: tenant.to_owned(),
                quota,
                average: bucket.average(),
                rate,
                retry_seconds: wait.clamp(1.0, MAX_RETRY_SECONDS).ceil() as u64,
            })
        })
    }

    /// Like [`excess`](Self::excess), but counts a refusal in the totals.
    pub(super) fn check(&mut self, tenant: &str, quotas: &Quotas) -> Result<(), Throttled> {
        let excess = self.excess(tenant, quotas);
        self.totals.throttled += u64::from(excess.is_some());
        excess.map_or(Ok(()), Err)
    }

    pub(super) fn averages(&self) -> [(Quota, u64); 2] {
        self.buckets()
            .map(|(quota, bucket)| (quota, bucket.average()))
    }

    pub(super) fn totals(&self) -> Totals {
        self.totals
    }

    /// Returns true if the buckets are idle, so that the account can be dropped.
    pub(super) fn is_idle(&self) -> bool {
        self.commands.is_idle() && self.fuel.is_idle()
    }

    fn buckets(&self) -> [(Quota, &TokenBucket); 2] {
        [
            (Quota::CommandsPerSecond, &self.commands),
            (Quota::FuelPerSecond, &self.fuel),
        ]
    }
}
