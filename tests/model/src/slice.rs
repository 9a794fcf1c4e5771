//! Defines the slices: bounded scenarios that are small enough to search exhaustively.

use coracle_proto::{Change, NodeId, ReadMode};

use crate::goals::Goal;

/// The maximum number of each kind of external event in one execution.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Budget {
    /// Election timers that run out.
    pub elections: u8,
    /// Quorum checks of leaders.
    pub quorum_checks: u8,
    /// Heartbeats.
    pub heartbeats: u8,
    /// Commands of clients.
    pub proposals: u8,
    /// Reads of clients.
    pub reads: u8,
    /// Membership changes.
    pub changes: u8,
    /// Transfers of leadership.
    pub transfers: u8,
    /// Compactions.
    pub compactions: u8,
    /// Crashes.
    pub crashes: u8,
    /// Messages that arrive twice.
    pub duplicates: u8,
    /// Halves of the election timeout that pass.
    pub time: u8,
    /// Messages that are lost to make room for others.
    pub losses: u8,
    /// Replicas that are cut off from all others, for good.
    pub cuts: u8,
}

/// A bounded scenario for the model checker.
#[derive(Debug, Clone)]
pub struct Slice {
    /// The name on the command line.
    pub name: &'static str,
    /// A short description.
    pub about: &'static str,
    /// Voters at the beginning.
    pub voters: u64,
    /// The nodes whose election timers may fire. The voters are symmetric, so a subset suffices.
    pub campaigners: &'static [u64],
    /// Whether node 1 starts as leader, with its first entry replicated.
    pub established: bool,
    /// The nodes that may crash.
    pub crashers: &'static [u64],
    /// The nodes that may be partitioned.
    pub cut: &'static [u64],
    /// Whether appends are delivered. Without them, a slice about elections can search deeper.
    pub appends: bool,
    /// The nodes that received no messages during setup.
    pub absent: &'static [u64],
    /// See [`Config::pre_vote`](coracle_proto::Config::pre_vote).
    pub pre_vote: bool,
    /// See [`Config::check_quorum`](coracle_proto::Config::check_quorum).
    pub check_quorum: bool,
    /// Writes take time: anything may happen before one is durable.
    pub slow_disk: bool,
    /// Whether election timers fire only when due. Otherwise they can fire at any time, which covers more than reality
    /// allows but would break leases.
    pub on_time: bool,
    /// The maximum term to explore.
    pub terms: u64,
    /// The maximum number of messages in flight in an explored state.
    pub flights: usize,
    /// How reads are made.
    pub read_mode: ReadMode,
    /// Whether followers also serve reads, by asking their leader.
    pub remote_reads: bool,
    /// The nodes that receive reads and commands.
    pub served: &'static [u64],
    /// The membership change that an administrator requests.
    pub change: &'static [Change],
    /// The target of a leadership transfer.
    pub successor: u64,
    /// The zone of each node from 1 on. If there are any, a commit waits for two of them.
    pub zones: &'static [&'static str],
    /// The limits on external events.
    pub budget: Budget,
    /// The goals that the search must reach, which show that the slice is not vacuous.
    pub goals: &'static [Goal],
}

const NOTHING: Budget = Budget {
    elections: 0,
    quorum_checks: 0,
    heartbeats: 0,
    proposals: 0,
    reads: 0,
    changes: 0,
    transfers: 0,
    compactions: 0,
    crashes: 0,
    duplicates: 0,
    time: 0,
    losses: 0,
    cuts: 0,
};

const PLAIN: Slice = Slice {
    name: "",
    about: "",
    voters: 3,
    campaigners: &[1, 2],
    established: true,
    crashers: &[3],
    cut: &[1],
    appends: true,
    absent: &[],
    pre_vote: false,
    check_quorum: false,
    slow_disk: true,
    on_time: false,
    terms: 3,
    flights: 3,
    remote_reads: false,
    read_mode: ReadMode::Index,
    served: &[1],
    change: &[],
    successor: 2,
    zones: &[],
    budget: NOTHING,
    goals: &[],
};

const SLICES: &[Slice] = &[
    Slice {
        name: "election",
        about: "two candidates, plain elections, a crash, slow disks",
        established: false,
        appends: false,
        flights: 4,
        budget: Budget {
            elections: 3,
            crashes: 1,
            ..NOTHING
        },
        goals: &[Goal::Leader, Goal::TwoLeaders],
        ..PLAIN
    },
    Slice {
        name: "pre-vote",
        about: "a leader with check-quorum, and candidates that ask before they campaign",
        pre_vote: true,
        check_quorum: true,
        slow_disk: false,
        campaigners: &[2, 3],
        budget: Budget {
            elections: 2,
            quorum_checks: 1,
            heartbeats: 1,
            time: 2,
            ..NOTHING
        },
        goals: &[Goal::TwoLeaders, Goal::SteppedDown],
        ..PLAIN
    },
    Slice {
        name: "joint",
        about: "one voter replaced through a joint configuration, a crash and an election meanwhile",
        flights: 4,
        crashers: &[1, 2],
        slow_disk: false,
        change: &[Change::Voter(NodeId(4)), Change::Remove(NodeId(3))],
        budget: Budget {
            changes: 1,
            elections: 1,
            crashes: 1,
            ..NOTHING
        },
        goals: &[Goal::Joint, Goal::JointLeft, Goal::TwoLeaders],
        ..PLAIN
    },
    Slice {
        name: "zones",
        about: "commits wait for two zones, while the one voter of the second is replaced and there is an election",
        zones: &["a", "a", "b", "b"],
        flights: 5,
        slow_disk: false,
        campaigners: &[2],
        change: &[Change::Voter(NodeId(4)), Change::Remove(NodeId(3))],
        budget: Budget {
            changes: 1,
            elections: 1,
            ..NOTHING
        },
        goals: &[Goal::Joint, Goal::JointLeft, Goal::TwoLeaders],
        ..PLAIN
    },
    Slice {
        name: "snapshot",
        about: "a follower that lacks the beginning gets a snapshot, crashes, and there is an election",
        absent: &[3],
        campaigners: &[2],
        budget: Budget {
            compactions: 1,
            heartbeats: 1,
            elections: 1,
            crashes: 1,
            ..NOTHING
        },
        goals: &[Goal::SnapshotInstalled, Goal::TwoLeaders],
        ..PLAIN
    },
    Slice {
        name: "read-index",
        about: "a read at a leader that may be deposed, and commands meanwhile",
        slow_disk: false,
        served: &[1, 2],
        remote_reads: true,
        campaigners: &[2],
        budget: Budget {
            reads: 1,
            proposals: 1,
            elections: 1,
            heartbeats: 1,
            cuts: 1,
            ..NOTHING
        },
        goals: &[Goal::ReadGranted, Goal::TwoLeaders],
        ..PLAIN
    },
    Slice {
        name: "transfer",
        about: "leadership is handed over while somebody else campaigns",
        campaigners: &[3],
        slow_disk: false,
        pre_vote: true,
        check_quorum: true,
        budget: Budget {
            transfers: 1,
            proposals: 1,
            elections: 1,
            time: 2,
            ..NOTHING
        },
        goals: &[Goal::TransferDone, Goal::TwoLeaders],
        ..PLAIN
    },
    Slice {
        name: "lease",
        about: "reads by lease while time passes and somebody else campaigns when due",
        campaigners: &[2],
        slow_disk: false,
        check_quorum: true,
        on_time: true,
        read_mode: ReadMode::Lease,
        served: &[1, 2],
        budget: Budget {
            reads: 2,
            proposals: 1,
            elections: 1,
            time: 3,
            ..NOTHING
        },
        goals: &[Goal::ReadGranted, Goal::ReadByLease, Goal::TwoLeaders],
        ..PLAIN
    },
];

/// All slices, smallest first.
pub fn slices() -> &'static [Slice] {
    SLICES
}

/// Returns the slice of that name.
pub fn slice(name: &str) -> Option<&'static Slice> {
    SLICES.iter().find(|slice| slice.name == name)
}
