//! A scenario: what is done to a cluster while clients use it.

use std::time::Duration;

use crate::failure::Failure;
use crate::load::Mix;
use crate::run::Run;
use crate::tool::Tool;

/// The definition of a scenario. Its faults derive from the run's seed.
#[derive(Debug, Clone, Copy)]
pub struct Scenario {
    /// The name used on the command line.
    pub name: &'static str,
    /// A one-line description.
    pub about: &'static str,
    /// The required tools. The scenario is skipped if any is missing.
    pub needs: &'static [Tool],
    /// The initial number of nodes.
    pub nodes: u64,
    /// The maximum number of nodes, including those that join.
    pub nodes_at_most: u64,
    /// Lines added to every node's configuration, under `[snapshot]` or other tables that
    /// [`cluster`](crate::cluster) does not have.
    pub settings: &'static str,
    /// The workload options.
    pub mix: Mix,
    /// Whether the [bank](crate::bank) workload also runs.
    pub bank: bool,
    /// Whether packets go over the relay.
    pub relayed: bool,
    /// The timeout for the faults in the short form.
    pub bound: Duration,
    /// The timeout for the faults in the long form.
    pub bound_all: Duration,
    /// Runs before the nodes start.
    pub prepare: fn(&mut Run) -> Result<(), Failure>,
    /// Injects the faults.
    pub faults: fn(&mut Run) -> Result<(), Failure>,
}

impl Scenario {
    /// Returns true if the bank keeps its accounts in a table: with every other seed, and in some scenarios of each
    /// seed.
    ///
    /// Faults by `strace` are meant for the syncs of the log, and would hit those of flushes.
    pub(crate) fn has_tables(&self, seed: u64) -> bool {
        let is_its_turn = seed % 2 == self.name.len() as u64 % 2;
        self.bank && is_its_turn && !self.needs.contains(&Tool::Strace)
    }
}

/// The default values for scenarios.
pub(crate) const USUAL: Scenario = Scenario {
    name: "",
    about: "",
    needs: &[],
    nodes: 3,
    nodes_at_most: 3,
    settings: SMALL_TAIL,
    mix: Mix {
        lease_reads: true,
        padding: 0,
    },
    bank: true,
    relayed: false,
    bound: Duration::from_secs(120),
    bound_all: Duration::from_secs(900),
    prepare: |_| Ok(()),
    faults: |_| Ok(()),
};

/// Limits low enough to trigger checkpoints, log compaction and snapshot transfers to lagging nodes.
pub(crate) const SMALL_TAIL: &str = "
[snapshot]
entries = 400
retained_entries = 100

[storage]
ballast_bytes = 1048576
low_water_bytes = 8388608
";
