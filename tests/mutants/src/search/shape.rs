//! Biases simulator plans towards the faults that expose a class of bug. This can raise the chance of the necessary
//! coincidence from one in ten thousand to one in ten.

use coracle_sim::Plan;
use coracle_sim::plan::{Faults, MS, Storage};

/// The bias of a simulation's faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shape {
    /// The seed's own faults.
    Any,
    /// The seed's own faults, plus leaders that crash as soon as they are elected.
    Hunt,
    /// Logs that fork: leaders that die or are cut off, messages that come late or twice.
    Forks,
    /// Leaders that are deposed without noticing.
    Deposed,
    /// Deposed leaders, with lease reads and leadership transfers.
    Leases,
    /// Members that change while leaders do.
    Members,
    /// Followers that need snapshots, and restart.
    Snapshots,
    /// Nodes and fsms that come and go, under kills and cuts.
    Operators,
    /// Commits that wait for two zones, while members change.
    Zones,
    /// Fsms with methods, through upgrades, restarts and changes of members.
    Methods,
    /// Replicas that the cluster places and moves.
    Replicas,
    /// Fsms with rows, through restores too.
    Rows,
}

/// Long enough for dozens of faults, nanoseconds.
const SAFETY: u64 = 20_000 * MS;

/// The election timeout of biased plans, in milliseconds.
const ELECTION: u64 = 150;

/// The mean time between faults, long enough to elect a leader in between.
const INTERVAL: u64 = 3 * ELECTION * MS;

impl Shape {
    /// Returns the plan for a seed with this bias.
    pub(super) fn plan(self, seed: u64) -> Plan {
        let plan = Plan::of(seed);
        match self {
            Self::Any => plan,
            Self::Hunt => hunt(plan),
            Self::Forks => forks(plan),
            Self::Deposed => deposed(plan),
            Self::Leases => leases(deposed(plan)),
            Self::Members => members(plan),
            Self::Snapshots => snapshots(plan),
            Self::Operators => plan.moves(),
            Self::Zones => members(plan).in_zones(),
            Self::Methods => methods(plan),
            Self::Replicas => plan.moves().with_replicas(),
            Self::Rows => rows(plan),
        }
    }
}

/// Three or five nodes on the log in memory, which is the fastest, and no faults.
fn plain(mut plan: Plan) -> Plan {
    plan.settings.election_timeout = ELECTION;
    plan.settings.heartbeat_interval = ELECTION / 10;
    plan.settings.clock_drift = ELECTION / 8;
    Plan {
        nodes: plan.nodes.clamp(3, 5),
        spares: 0,
        groups: 1,
        storage: Storage::Memory,
        safety: SAFETY,
        faults: Faults::default(),
        fault_interval: INTERVAL,
        ..plan
    }
}

fn hunt(mut plan: Plan) -> Plan {
    plan.faults.hunt = true;
    plan
}

fn forks(plan: Plan) -> Plan {
    let mut plan = plain(plan);
    plan.faults = Faults {
        delay: 60,
        duplicate: 60,
        replay: 60,
        hunt: plan.seed.is_multiple_of(2),
        kill: true,
        partition: true,
        one_way: true,
        ..Faults::default()
    };
    plan.settings.max_append_entries = 1 + (plan.seed % 3) as usize;
    plan
}

fn deposed(plan: Plan) -> Plan {
    let mut plan = plain(plan);
    plan.faults = Faults {
        delay: 100,
        duplicate: 100,
        partition: true,
        one_way: true,
        pause: true,
        ..Faults::default()
    };
    plan.network_latency = 2 * MS;
    plan.disk_latency = MS;
    plan.clients = 10;
    plan.leases = 0;
    plan.traps = 0;
    plan
}

fn leases(plan: Plan) -> Plan {
    let faults = Faults {
        alarm: true,
        leadership: true,
        replay: 60,
        sequels: true,
        ..plan.faults
    };
    Plan {
        faults,
        leases: 1000,
        fault_interval: INTERVAL / 2,
        ..plan
    }
}

fn members(plan: Plan) -> Plan {
    let mut plan = plain(plan);
    plan.spares = 2;
    plan.faults = Faults {
        delay: 60,
        duplicate: 60,
        replay: 60,
        kill: true,
        partition: true,
        members: true,
        leadership: true,
        sequels: true,
        ..Faults::default()
    };
    plan
}

fn methods(plan: Plan) -> Plan {
    let mut plan = members(plan).with_methods();
    plan.faults.upgrade = true;
    plan.settings.max_group_commands = 256;
    plan.settings.max_queued_commands = 256;
    plan.safety = SAFETY / 2;
    plan
}

fn rows(plan: Plan) -> Plan {
    let mut plan = methods(plan).with_rows();
    plan.faults.import = true;
    plan
}

fn snapshots(plan: Plan) -> Plan {
    let mut plan = forks(plan);
    plan.settings.checkpoint_entries = 6;
    plan.settings.retained_entries = 0;
    plan.settings.max_append_entries = 1;
    plan.faults.transfer = true;
    plan.faults.members = plan.seed % 4 == 1;
    plan.spares = if plan.faults.members { 1 } else { 0 };
    plan
}
