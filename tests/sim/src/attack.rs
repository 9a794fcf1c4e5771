//! The faults and operator actions that the nemesis can inject, as stored in a [tape](crate::tape).

use std::collections::BTreeSet;

use coracle_driver::directory::NodeRole;
use coracle_proto::{Change, NodeId, Transition};
use serde::{Deserialize, Serialize};

/// An injected fault or operator action. Nodes are identified by number, and times are in nanoseconds.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Attack {
    /// Partitions a set of nodes from the others.
    Cut {
        /// The nodes on one side of the partition.
        side: BTreeSet<u64>,
        /// Whether messages from `side` are dropped.
        outwards: bool,
        /// Whether messages to `side` are dropped.
        inwards: bool,
        /// The duration of the fault.
        time: u64,
    },
    /// Repeatedly partitions a set of nodes from the others.
    Flap {
        /// The nodes on one side of the partition.
        side: BTreeSet<u64>,
        /// The duration of each partition, and of each interval between partitions.
        period: u64,
        /// The number of partitions.
        times: u64,
    },
    /// Lets each node communicate only with its neighbours in a ring.
    Ring {
        /// The duration of the fault.
        time: u64,
    },
    /// Partitions the cluster, except for one node that can reach both sides.
    Bridge {
        /// The node that can reach both sides.
        node: u64,
        /// The nodes on one side of the partition.
        side: BTreeSet<u64>,
        /// The duration of the fault.
        time: u64,
    },
    /// Buffers the messages from one node to another, and delivers them when the fault ends.
    Clog {
        /// The sender.
        from: u64,
        /// The receiver.
        to: u64,
        /// The duration of the fault.
        time: u64,
    },
    /// Resets a connection, which drops the messages in flight in both directions.
    Reset {
        /// The node at one end of the connection.
        node: u64,
        /// The node at the other end.
        peer: u64,
    },
    /// Stops a process, and restarts it after `time`.
    Stop {
        /// The affected node.
        node: u64,
        /// Whether the power fails, which loses unsynced writes.
        power: bool,
        /// The duration of the fault.
        time: u64,
    },
    /// Stops all processes at once.
    StopAll {
        /// Whether the power fails, which loses unsynced writes.
        power: bool,
        /// The duration of the fault.
        time: u64,
    },
    /// Every new leader is killed as soon as it leads.
    Hunt {
        /// The duration of the fault.
        time: u64,
    },
    /// Cuts the power during a disk operation.
    PowerSoon {
        /// The affected node.
        node: u64,
        /// The number of operations that succeed first.
        operations: u64,
    },
    /// Fails a disk operation.
    DiskError {
        /// The affected node.
        node: u64,
        /// The number of operations that succeed first.
        operations: u64,
        /// The operation that fails.
        kind: DiskOperation,
    },
    /// Fills a disk.
    Full {
        /// The affected node.
        node: u64,
        /// The free space that remains, in bytes.
        slack: u64,
        /// The duration of the fault.
        time: u64,
    },
    /// Flips a bit in a file.
    Flip {
        /// The affected node.
        node: u64,
        /// The file to corrupt.
        file: FileKind,
        /// The position of the bit, modulo the number of possible positions.
        position: u64,
        /// Whether to target only parts of the file that contain data.
        dense: bool,
        /// The process is killed as well, so that it has to read the file.
        kill: bool,
    },
    /// Makes syncs of a file succeed without effect, and cuts the power after `time`.
    Lie {
        /// The affected node.
        node: u64,
        /// The file whose syncs are ignored.
        file: FileKind,
        /// The duration of the fault.
        time: u64,
    },
    /// Slows a disk down.
    SlowDisk {
        /// The affected node.
        node: u64,
        /// The factor by which the latency grows.
        factor: u64,
        /// The duration of the fault.
        time: u64,
    },
    /// Blocks all operations of a disk.
    HungDisk {
        /// The affected node.
        node: u64,
        /// The duration of the fault.
        time: u64,
    },
    /// A node loses its disk and never comes back; a spare node takes its place.
    Wipe {
        /// The affected node.
        node: u64,
    },
    /// Suspends a process.
    Pause {
        /// The affected node.
        node: u64,
        /// The duration of the fault.
        time: u64,
    },
    /// Reports a disk as nearly full.
    LowSpace {
        /// The affected node.
        node: u64,
        /// The duration of the fault.
        time: u64,
    },
    /// Steps the wall clock of a node.
    Clock {
        /// The affected node.
        node: u64,
        /// The new offset from the true time, in nanoseconds.
        skew: i64,
    },
    /// Steps the wall clocks of all nodes.
    Calendars {
        /// The new offset from the true time, in nanoseconds.
        skew: i64,
    },
    /// Changes the rate of a monotonic clock.
    Drift {
        /// The affected node.
        node: u64,
        /// The drift in parts per million. A positive value makes the clock fast.
        drift: i64,
    },
    /// Steps a monotonic clock forward.
    Jump {
        /// The affected node.
        node: u64,
        /// The size of the step.
        time: u64,
    },
    /// A connection is reported lost although it is not.
    Alarm {
        /// The node that receives the report.
        node: u64,
        /// The peer that is reported as disconnected.
        peer: u64,
    },
    /// Starts an unnecessary election.
    Campaign {
        /// The candidate.
        node: u64,
    },
    /// Requests a membership change.
    Members {
        /// The node that receives the request.
        node: u64,
        /// The changes. An empty list leaves the joint configuration.
        changes: Vec<Step>,
        /// Whether and how the change uses a joint configuration.
        passage: Passage,
    },
    /// Requests a leadership transfer.
    Transfer {
        /// The node that receives the request.
        node: u64,
        /// The requested new leader.
        to: Option<u64>,
    },
    /// Makes a follower forget its leader.
    ForgetLeader {
        /// The affected node.
        node: u64,
    },
    /// Changes the election priority of a node.
    Priority {
        /// The affected node.
        node: u64,
        /// The new priority.
        priority: u8,
    },
    /// Upgrades the state machine.
    Upgrade {
        /// The node that receives the request.
        node: u64,
        /// The new version.
        version: u64,
        /// How the new version fails, if it does.
        fails: Option<Failure>,
    },
    /// Exports the newest snapshot of a group.
    Export {
        /// The node to export from.
        node: u64,
        /// The group to export.
        group: u64,
    },
    /// Restores a group from a snapshot that was exported from any group.
    Restore {
        /// The node that receives the request.
        node: u64,
        /// The group to restore.
        group: u64,
        /// The index of the snapshot, modulo the number of exported snapshots.
        image: u64,
    },
    /// A group and the next one are restored in one replicated operation.
    BeginRestore {
        /// The first group.
        group: u64,
        /// The index of the snapshot, modulo the number of exported snapshots.
        image: u64,
    },
    /// A new machine joins with a ticket.
    Join {
        /// The role of the new node.
        role: Post,
        /// The lifetime of the ticket.
        time: u64,
    },
    /// Changes the role of a node.
    Role {
        /// The affected node.
        node: u64,
        /// The new role.
        role: Post,
    },
    /// Replaces one node with another.
    Replace {
        /// The node that leaves.
        node: u64,
        /// The replacement node.
        by: u64,
    },
    /// A node is removed from the cluster.
    Remove {
        /// The affected node.
        node: u64,
    },
    /// A node gives up all its leaderships and takes no others.
    Drain {
        /// The affected node.
        node: u64,
        /// The duration of the fault.
        time: u64,
    },
    /// The leaderships are spread over the nodes.
    Spread,
    /// An fsm is created.
    Create {
        /// The number in its name.
        fsm: u64,
    },
    /// Restricts an fsm to a set of nodes.
    Place {
        /// The index of the fsm, modulo the number of fsms.
        fsm: u64,
        /// The nodes that run the fsm. An empty set means all nodes.
        on: BTreeSet<u64>,
    },
    /// An fsm is removed.
    Retire {
        /// The index of the fsm, modulo the number of fsms.
        fsm: u64,
    },
    /// Tokens, tenants and quotas are made and revoked.
    Access {
        /// The random number from which the command is derived.
        number: u64,
    },
    /// Sends a command that halts the state machine on some nodes until they run another release.
    Poison {
        /// The node that receives the request.
        node: u64,
        /// Which fsm, modulo how many there are.
        fsm: u64,
        /// The nodes on which the state machine halts.
        weak: BTreeSet<u64>,
    },
    /// Restarts a node at another address.
    Move {
        /// The affected node.
        node: u64,
        /// The delay before the restart.
        time: u64,
    },
    /// Restarts all nodes at other addresses.
    MoveAll {
        /// Whether each node takes the former address of another node.
        swap: bool,
        /// The delay before the restart.
        time: u64,
    },
    /// A node starts again without the file of the plugin that it runs.
    LosePlugin {
        /// The affected node.
        node: u64,
    },
    /// Sets the replica count of an fsm.
    Replicas {
        /// The index of the fsm, modulo the number of fsms.
        fsm: u64,
        /// The new replica count.
        count: u8,
    },
    /// The replicas of a node that is down are replaced after some time.
    ReplaceAfter {
        /// The delay, measured by the placer's clock. `None` disables replacement.
        seconds: Option<u64>,
    },
}

/// The role of a node in the groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Post {
    /// Votes and runs the fsms.
    Voter,
    /// Runs the fsms but does not vote.
    Learner,
    /// Votes but runs no fsm.
    Witness,
}

impl From<Post> for NodeRole {
    fn from(post: Post) -> Self {
        match post {
            Post::Voter => Self::Voter,
            Post::Learner => Self::Learner,
            Post::Witness => Self::Witness,
        }
    }
}

/// A disk operation and the way in which it fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum DiskOperation {
    /// A read returns an error.
    Read,
    /// A read returns data with a flipped bit.
    FlippedRead,
    /// A write returns an error.
    Write,
    /// A write goes to the wrong offset in the file.
    MisdirectedWrite,
    /// A sync fails and discards the unsynced data.
    Sync,
}

/// A file of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum FileKind {
    /// The log.
    Log,
    /// The anchor.
    Anchor,
    /// A snapshot.
    Snapshot,
}

/// How a new plugin version fails during an upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Failure {
    /// The plugin rejects the state.
    Refuses,
    /// The plugin traps while it reads the state.
    Traps,
}

/// A change of one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Step {
    /// Makes the node a voter.
    Voter(u64),
    /// Makes the node a learner.
    Learner(u64),
    /// Makes the node a witness.
    Witness(u64),
    /// Removes the node from the group.
    Remove(u64),
}

/// How a group moves from one configuration to the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Passage {
    /// In one step if that is possible.
    Auto,
    /// Through a joint configuration.
    Implicit,
    /// Through a joint configuration that lasts until a separate request ends it.
    Explicit,
}

impl Step {
    /// Returns the node that this change affects.
    pub(crate) fn node(self) -> u64 {
        match self {
            Self::Voter(node) | Self::Learner(node) | Self::Witness(node) | Self::Remove(node) => {
                node
            }
        }
    }
}

impl From<Step> for Change {
    fn from(step: Step) -> Self {
        match step {
            Step::Voter(node) => Self::Voter(NodeId(node)),
            Step::Learner(node) => Self::Learner(NodeId(node)),
            Step::Witness(node) => Self::Witness(NodeId(node)),
            Step::Remove(node) => Self::Remove(NodeId(node)),
        }
    }
}

impl From<Passage> for Transition {
    fn from(passage: Passage) -> Self {
        match passage {
            Passage::Auto => Self::Auto,
            Passage::Implicit => Self::Implicit,
            Passage::Explicit => Self::Explicit,
        }
    }
}

impl Attack {
    /// Returns the name of this kind of fault in the statistics.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Cut {
                outwards, inwards, ..
            } if outwards & inwards => "cut",
            Self::Cut { .. } => "cut one way",
            Self::Flap { .. } => "flap",
            Self::Ring { .. } => "ring",
            Self::Bridge { .. } => "bridge",
            Self::Clog { .. } => "clog",
            Self::Reset { .. } => "reset",
            Self::Stop { power: true, .. } | Self::StopAll { power: true, .. } => "power cut",
            Self::Stop { .. } | Self::StopAll { .. } => "kill",
            Self::Hunt { .. } => "hunt",
            Self::PowerSoon { .. } => "power cut in an operation",
            Self::DiskError { kind, .. } => match kind {
                DiskOperation::Read => "read error",
                DiskOperation::FlippedRead => "bit flip on read",
                DiskOperation::Write => "write error",
                DiskOperation::MisdirectedWrite => "misdirected write",
                DiskOperation::Sync => "sync error",
            },
            Self::Full { .. } => "full disk",
            Self::Flip {
                file: FileKind::Snapshot,
                ..
            } => "bit flip in a snapshot",
            Self::Flip { .. } => "bit flip at rest",
            Self::Lie {
                file: FileKind::Snapshot,
                ..
            } => "lying sync of snapshots",
            Self::Lie { .. } => "lying sync",
            Self::SlowDisk { .. } => "slow disk",
            Self::HungDisk { .. } => "hung disk",
            Self::Wipe { .. } => "wiped disk",
            Self::Pause { .. } => "pause",
            Self::LowSpace { .. } => "low space",
            Self::Clock { .. } => "calendar jump",
            Self::Calendars { .. } => "jump of all calendars",
            Self::Drift { .. } => "clock drift",
            Self::Jump { .. } => "clock jump",
            Self::Alarm { .. } => "false alarm",
            Self::Campaign { .. } => "needless election",
            Self::Members { .. } => "member change",
            Self::Transfer { .. } => "transfer",
            Self::ForgetLeader { .. } => "leader forgotten",
            Self::Priority { .. } => "priority",
            Self::Upgrade { .. } => "upgrade",
            Self::Export { .. } => "export",
            Self::Restore { .. } | Self::BeginRestore { .. } => "restore",
            Self::Join { .. } => "join",
            Self::Role { .. } => "role",
            Self::Replace { .. } => "replacement",
            Self::Remove { .. } => "removal",
            Self::Drain { .. } => "drain",
            Self::Spread => "spread",
            Self::Create { .. } => "creation",
            Self::Place { .. } => "placement",
            Self::Retire { .. } => "retirement",
            Self::Access { .. } => "access",
            Self::LosePlugin { .. } => "lost plugin",
            Self::Move { .. } => "move",
            Self::MoveAll { .. } => "move of all",
            Self::Poison { .. } => "poison",
            Self::Replicas { .. } => "number of replicas",
            Self::ReplaceAfter { .. } => "time to replace",
        }
    }
}
