//! Random search for seeds that expose a mutant.

mod shape;

use std::fmt;

use crate::{Area, Mutant};
use coracle_sim::plan::Storage;
use coracle_sim::{Plan, links, rollbacks, schema_changes};

pub use shape::Shape;

use crate::{access, shares, storage, wire};

/// Seeds that are looked at before one of them counts as suitable.
const MAX_UNSUITABLE: u64 = 1000;

/// Runs of rollbacks that count as one seed, because they take far less time than a cluster.
const ROLLBACK_RUNS: u64 = 50;

/// The kind of randomized test used to find a mutant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Search {
    /// Whole clusters in the simulator.
    Simulator(Shape),
    /// The simulator, restricted to seeds that use the production log.
    Redb,
    /// A log on a faulty disk, against a model.
    Storage,
    /// Random cluster directory commands with an invariant checker.
    Access,
    /// Random tenants on a node with varying load, with an invariant checker.
    Shares,
    /// Upgrades and rollbacks in the simulator.
    Rollbacks,
    /// A bank over linked fsms in the simulator.
    Links,
    /// Online schema changes in the simulator.
    SchemaChanges,
    /// Simulated schedules of several clusters on one repository.
    Backups,
    /// Frames, sound and damaged, and two nodes on loopback.
    Wire,
}

impl Search {
    /// Returns the search that suits a mutant.
    pub fn of(mutant: Mutant) -> Self {
        use Mutant as M;
        let shape = match mutant {
            M::CommitOldTermByCount => Shape::Hunt,
            M::CommitInOneZone | M::WitnessCountsForZone => Shape::Zones,
            M::LeaseKeptOnTransfer
            | M::LeaseOfPausedClock
            | M::PromiseBroken
            | M::TimeoutNowOfOldTerm => Shape::Leases,
            // A joining node has no matching entries, and may be a witness.
            M::NextAtMatch | M::SnapshotForMembersOnly | M::WitnessFirst => Shape::Members,
            M::CheckQuorumNever | M::ReadStaleEcho | M::ReadWithoutRound => Shape::Deposed,
            M::SnapshotKeepsConfiguration | M::SnapshotNotVerified => Shape::Snapshots,
            M::SnapshotKeepsTail => return Self::Storage,
            M::ReadBeforeApplied | M::ReadBeforeOwnCommit => Shape::Any,
            _ => match mutant.area() {
                Area::Election | Area::Replication => Shape::Forks,
                Area::Reads => Shape::Deposed,
                Area::Membership => Shape::Members,
                Area::Snapshot | Area::Apply => Shape::Any,
                Area::Methods => Shape::Methods,
                Area::Rows => Shape::Rows,
                Area::Log if mutant == M::HardStateLostOnCompaction => return Self::Redb,
                Area::Log => return Self::Storage,
                Area::Transport => return Self::Wire,
                Area::Cluster => Shape::Operators,
                Area::Placement => Shape::Replicas,
                Area::Access => return Self::Access,
                Area::Shares => return Self::Shares,
                Area::Rollbacks => return Self::Rollbacks,
                Area::Messages | Area::Operations => return Self::Links,
                Area::SchemaChanges => return Self::SchemaChanges,
                Area::Backups => return Self::Backups,
            },
        };
        Self::Simulator(shape)
    }

    /// The seeds of this search, in order.
    pub fn seeds(self) -> Box<dyn Iterator<Item = u64>> {
        match self {
            Self::Redb => Box::new(Suitable { next: 0 }),
            Self::Simulator(_)
            | Self::Storage
            | Self::Access
            | Self::Shares
            | Self::Rollbacks
            | Self::Links
            | Self::SchemaChanges
            | Self::Backups
            | Self::Wire => Box::new(0..),
        }
    }

    /// Runs one seed; the error says which rule was broken.
    #[expect(clippy::missing_errors_doc, reason = "the line above is about it")]
    pub fn run(self, seed: u64) -> Result<(), String> {
        let plan = match self {
            Self::Simulator(shape) => shape.plan(seed),
            Self::Redb => Plan::of(seed),
            Self::Storage => return storage::run(seed),
            Self::Access => return access::run(seed),
            Self::Shares => return shares::run(seed),
            Self::Rollbacks => {
                return (0..ROLLBACK_RUNS)
                    .try_for_each(|run| {
                        rollbacks::run(seed.wrapping_mul(ROLLBACK_RUNS).wrapping_add(run), false)
                    })
                    .map_err(|error| error.to_string());
            }
            Self::Links => {
                return links::run(seed, false)
                    .map(drop)
                    .map_err(|error| error.to_string());
            }
            Self::SchemaChanges => {
                return schema_changes::run(seed, false)
                    .map(drop)
                    .map_err(|violation| violation.to_string());
            }
            Self::Backups => return coracle_sim::backups::run(seed),
            Self::Wire => return wire::run(seed),
        };
        let outcome = coracle_sim::run(plan, false);
        outcome.map(drop).map_err(|violation| violation.to_string())
    }

    /// The command that runs this seed again.
    pub fn replay(self, mutant: Mutant, seed: u64) -> String {
        let name = mutant.name();
        format!("coracle-mutants --mutant {name} --seed {seed}")
    }
}

/// `simulator: members`, `log against a model`.
impl fmt::Display for Search {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Simulator(Shape::Any) => "simulator",
            Self::Simulator(Shape::Hunt) => "simulator: leaders hunted",
            Self::Simulator(Shape::Forks) => "simulator: forks",
            Self::Simulator(Shape::Deposed) => "simulator: deposed leaders",
            Self::Simulator(Shape::Leases) => "simulator: leases",
            Self::Simulator(Shape::Members) => "simulator: members",
            Self::Simulator(Shape::Snapshots) => "simulator: snapshots",
            Self::Simulator(Shape::Operators) => "simulator: nodes and fsms that come and go",
            Self::Simulator(Shape::Zones) => "simulator: zones",
            Self::Simulator(Shape::Methods) => "simulator: methods",
            Self::Simulator(Shape::Replicas) => "simulator: replicas that move",
            Self::Simulator(Shape::Rows) => "simulator: rows",
            Self::Redb => "simulator: production log",
            Self::Storage => "log against a model",
            Self::Access => "who may do what",
            Self::Shares => "tenants on a busy node",
            Self::Rollbacks => "simulator: rollbacks",
            Self::Links => "simulator: links",
            Self::SchemaChanges => "simulator: schema changes",
            Self::Backups => "simulator: schedules of backups",
            Self::Wire => "frames and loopback",
        })
    }
}

/// Seeds on the production log.
struct Suitable {
    next: u64,
}

impl Iterator for Suitable {
    type Item = u64;

    fn next(&mut self) -> Option<u64> {
        let mut range = self.next..self.next + MAX_UNSUITABLE;
        let seed = range.find(|seed| Plan::of(*seed).storage == Storage::Redb)?;
        self.next = seed + 1;
        Some(seed)
    }
}
