//! A token bucket whose tokens are taken after the work, when its cost is known.

/// Seconds' worth of its rate that a bucket holds.
pub const BURST_SECONDS: f64 = 10.0;

/// A token bucket. It counts the tokens that are missing and is told its rate each time, so a debt outlives a change of the quota.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct TokenBucket {
    /// Tokens that were taken and have not flowed back. They may be more than the capacity.
    spent: f64,
    /// Tokens for work that was let in and is not done. Without them a client that pipelines would get anything in at once.
    reserved: f64,
    /// Tokens taken by the second, on a moving average over the time of a burst.
    average: f64,
}

impl TokenBucket {
    /// Lets tokens flow back for some seconds. Without a rate the bucket is always full.
    pub(super) fn refill(&mut self, seconds: f64, rate: Option<u64>) {
        let left = |amount: f64| rate.map_or(0.0, |rate| (amount - seconds * rate as f64).max(0.0));
        self.reserved = left(self.spent + self.reserved) - left(self.spent);
        self.spent = left(self.spent);
        self.average *= (-seconds / BURST_SECONDS).exp();
    }

    /// Sets tokens aside for work that begins.
    pub(super) fn reserve(&mut self, amount: u64) {
        self.reserved += amount as f64;
    }

    /// Takes the tokens for work that is done, first of those that were set aside.
    pub(super) fn take(&mut self, amount: u64) {
        self.spent += amount as f64;
        self.reserved = (self.reserved - amount as f64).max(0.0);
        self.average += amount as f64 / BURST_SECONDS;
    }

    /// The tokens that are left; negative after work that cost more than there was.
    pub(super) fn tokens(&self, rate: u64) -> f64 {
        let capacity = rate as f64 * BURST_SECONDS;
        capacity - (self.spent + self.reserved)
    }

    pub(super) fn average(&self) -> u64 {
        self.average.round() as u64
    }

    /// Whether a new bucket would do as well.
    pub(super) fn is_at_rest(&self) -> bool {
        self.spent < 1.0 && self.average < 0.1
    }
}
