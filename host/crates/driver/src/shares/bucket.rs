//! A token bucket whose tokens are taken after the work, when its cost is known.

/// The capacity of a bucket, in seconds of its rate.
pub const BURST_SECONDS: f64 = 10.0;

/// A token bucket. It stores the deficit and takes the rate as an argument, so a debt survives a quota change.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct TokenBucket {
    /// The tokens taken and not yet refilled. May exceed the capacity.
    spent: f64,
    /// The tokens reserved for work in flight. Without them, a pipelining client could bypass the limit.
    reserved: f64,
    /// The tokens taken per second, as a moving average over the burst time.
    average: f64,
}

impl TokenBucket {
    /// Refills the bucket for `seconds`. Without a rate, the bucket is always full.
    pub(super) fn refill(&mut self, seconds: f64, rate: Option<u64>) {
        let left = |amount: f64| rate.map_or(0.0, |rate| (amount - seconds * rate as f64).max(0.0));
        self.reserved = left(self.spent + self.reserved) - left(self.spent);
        self.spent = left(self.spent);
        self.average *= (-seconds / BURST_SECONDS).exp();
    }

    /// Reserves tokens for admitted work.
    pub(super) fn reserve(&mut self, amount: u64) {
        self.reserved += amount as f64;
    }

    /// Takes the tokens for completed work, using reserved tokens first.
    pub(super) fn take(&mut self, amount: u64) {
        self.spent += amount as f64;
        self.reserved = (self.reserved - amount as f64).max(0.0);
        self.average += amount as f64 / BURST_SECONDS;
    }

    /// Returns the remaining tokens, which are negative while the tenant is in debt.
    pub(super) fn tokens(&self, rate: u64) -> f64 {
        let capacity = rate as f64 * BURST_SECONDS;
        capacity - (self.spent + self.reserved)
    }

    pub(super) fn average(&self) -> u64 {
        self.average.round() as u64
    }

    /// Returns true if the bucket is practically equal to a new one.
    pub(super) fn is_idle(&self) -> bool {
        self.spent < 1.0 && self.average < 0.1
    }
}
