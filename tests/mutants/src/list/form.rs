//! What an entry of the list consists of, and the macro that makes the type `Mutant` of the entries.

/// A part of the system.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Area {
    /// Votes, leaders, transfers of leadership.
    Election,
    /// The log from leader to follower, and what is committed.
    Replication,
    /// Linearizable reads.
    Reads,
    /// Changes of members.
    Membership,
    /// Snapshots and their files.
    Snapshot,
    /// State machines, sessions, waiters.
    Apply,
    /// Undo, timers, events and waiting.
    Methods,
    /// The durable log.
    Log,
    /// What goes over the wire.
    Transport,
    /// The directory, and the stewards that follow it.
    Cluster,
    /// Tokens, tenants, signatures.
    Access,
    /// Quotas, and the tenants' shares of a busy node.
    Shares,
    /// The schedule of backups, their order and their pruning.
    Backups,
    /// Histories, probations, and what is kept for rollbacks.
    Rollbacks,
    /// Where replicas go, and how they move.
    Placement,
    /// The rows of tables.
    Rows,
    /// Write tracking, the backfill and the switch.
    SchemaChanges,
    /// Links, couriers and hooks.
    Messages,
    /// Restores, unlinks and removals as two-phase commits.
    Operations,
}

/// One place where a mutant differs from the product.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Change {
    /// The file, from the root of the repository.
    pub file: &'static str,
    /// What the product says.
    pub says: &'static str,
    /// What the mutant says instead.
    pub instead: &'static str,
}

macro_rules! mutants {
    ($($area:ident { $(
        $name:ident $text:literal $what:literal
            $($file:literal: $says:literal => $instead:literal)+
    )* })*) => {
        /// A deliberate bug.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Mutant {
            $($(#[doc = $what] $name,)*)*
        }

        impl Mutant {
            /// All of them.
            pub const ALL: &[Self] = &[$($(Self::$name,)*)*];

            /// Its name on the command line.
            pub fn name(self) -> &'static str {
                match self {
                    $($(Self::$name => $text,)*)*
                }
            }

            /// The part of the system that it is in.
            pub fn area(self) -> Area {
                match self {
                    $($(Self::$name => Area::$area,)*)*
                }
            }

            /// What is wrong, in one sentence.
            pub fn what(self) -> &'static str {
                match self {
                    $($(Self::$name => $what,)*)*
                }
            }

            /// Where it differs from the product.
            pub fn changes(self) -> &'static [Change] {
                match self {
                    $($(Self::$name => &[
                        $(Change { file: $file, says: $says, instead: $instead },)+
                    ],)*)*
                }
            }

            /// The mutant of this name.
            pub fn named(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|mutant| mutant.name() == name)
            }
        }
    };
}

pub(super) use mutants;
