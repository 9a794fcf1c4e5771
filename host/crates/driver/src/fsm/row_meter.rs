//! What a guest's rows were when it was last there, and what work on them is not yet counted toward a checkpoint.

use std::sync::Arc;

use coracle_contract::rows::{Rows, RowsSummary};

/// An access to the files takes about as long as this much fuel. A guest pays less, for most of its accesses are cached.
const ACCESS_FUEL: u64 = 500_000;

#[derive(Debug, Default)]
pub(super) struct RowMeter {
    summary: Option<Arc<RowsSummary>>,
    sum: u64,
    accesses: u64,
    fuel: u64,
}

impl RowMeter {
    /// Looks at the rows of the live instance.
    pub(super) fn note(&mut self, rows: Option<&Rows>) {
        let (sum, accesses) = rows.map_or((0, 0), |it| (it.sum(), it.accesses()));
        if std::mem::replace(&mut self.sum, sum) != sum {
            self.summary = rows.and_then(Rows::summary).map(Arc::new);
        }
        let more = accesses.saturating_sub(std::mem::replace(&mut self.accesses, accesses));
        self.fuel = self.fuel.saturating_add(more.saturating_mul(ACCESS_FUEL));
    }

    pub(super) fn summary(&self) -> Option<Arc<RowsSummary>> {
        self.summary.clone()
    }

    /// The time that a restart would need for the accesses since this was last asked, as fuel.
    pub(super) fn take_fuel(&mut self) -> u64 {
        std::mem::take(&mut self.fuel)
    }
}
