//! Derives the plan of a run from its seed: the cluster, its settings and the enabled kinds of fault.
//!
//! Each seed enables a different subset of faults (swarm testing), so that one kind does not mask another.

use coracle_contract::MachineSpec;
use serde::{Deserialize, Serialize};

use crate::atlas::Atlas;
use crate::random::Random;
use crate::settings::Settings;

/// Nanoseconds in a millisecond.
pub const MS: u64 = 1_000_000;

/// The period, in seeds, of the scenarios [duel](Plan::duel), [churn](Plan::churn) and [rot](Plan::rot).
const SPECIAL_EVERY: u64 = 8;

/// The period, in seeds, of the scenarios [relapse](Plan::relapse), [plague](Plan::plague) and
/// [renumbering](Plan::renumbering).
const RARE_EVERY: u64 = 32;

/// The period, in seeds, of runs [with zones](Plan::in_zones). Zones combine with any scenario.
const ZONES_EVERY: u64 = 9;

/// The first seed whose cluster has version 0.5. Lower seeds run a cluster that 0.4 founded and that delays the
/// adoption, so the regression tests among them keep the schedules in which their faults were found.
pub const VERSION_FROM: u64 = 1_000_000;

/// The first seed [with methods](Plan::with_methods). Seed `METHODS_FROM + n` is otherwise like seed `n`.
pub const METHODS_FROM: u64 = 1_000_000_000_000_000_000;

/// The first seed whose fsms have [numbers of replicas](Plan::with_replicas).
pub const REPLICAS_FROM: u64 = 2 * METHODS_FROM;

/// The first seed whose fsms have [rows](Plan::with_rows).
pub const ROWS_FROM: u64 = 3 * METHODS_FROM;

/// The size limit of the row store, enough for about a hundred rows.
const STORE_BYTES: u64 = 3600;

/// The share of disk corruption runs in which any disk may be damaged, so that a majority often is.
const ALL_ROT_PER_MILLE: u64 = 250;

/// Which log the nodes of a run have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Storage {
    /// The production log on a simulated disk.
    Redb,
    /// A log in memory, a hundred times as fast.
    #[default]
    Memory,
}

/// The kinds of fault that a run enables. Zero or false disables a kind.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Faults {
    /// Dropped messages, per thousand.
    pub drop: u64,
    /// Duplicated messages, per thousand.
    pub duplicate: u64,
    /// Messages with a long delay, per thousand.
    pub delay: u64,
    /// Replayed old messages, per thousand. A replay can arrive after both ends have restarted.
    pub replay: u64,
    /// Symmetric partitions, rings and bridges.
    pub partition: bool,
    /// One-way partitions.
    pub one_way: bool,
    /// Intermittent partitions.
    pub flap: bool,
    /// Connections that buffer all messages in one direction for a while.
    pub clog: bool,
    /// Connection resets, which drop the messages in flight.
    pub reset: bool,
    /// Processes killed.
    pub kill: bool,
    /// Leaders killed as soon as they lead, one after the other (thesis, figure 3.7).
    pub hunt: bool,
    /// Power cuts: what was not synced is lost or torn.
    pub power: bool,
    /// Disks that fail a read, a write or a sync.
    pub disk_error: bool,
    /// Full disks.
    pub full: bool,
    /// Bit flips in stored data and in reads.
    pub flip: bool,
    /// Syncs that do nothing.
    pub lie: bool,
    /// Slow disks and hung ones.
    pub slow: bool,
    /// Disks that are lost as a whole; another node takes the place.
    pub wipe: bool,
    /// Process pauses, which can outlast a lease.
    pub pause: bool,
    /// Snapshot transfers that break off or arrive damaged.
    pub transfer: bool,
    /// Disks that are reported as nearly full.
    pub low_space: bool,
    /// Wall-clock jumps and clock drift.
    pub clock: bool,
    /// Wall clocks that are wrong by days or years. Nodes compare their clocks in these runs.
    pub calendars: bool,
    /// False reports of lost connections, and unnecessary elections.
    pub alarm: bool,
    /// Members added, promoted, demoted, removed, alone or several at once, and witnesses.
    pub members: bool,
    /// Leadership handed over, leaders forgotten, priorities changed.
    pub leadership: bool,
    /// Plugin upgrades, some of which fail.
    pub upgrade: bool,
    /// Snapshot exports and later restores.
    pub import: bool,
    /// Nodes that join, get another role, are replaced, drained and removed.
    pub cluster: bool,
    /// Fsms created, placed on some nodes and removed, and plugins that go missing.
    pub fsms: bool,
    /// Commands that halt state machines, and operators who skip those commands.
    pub poison: bool,
    /// Follow-up faults during leadership transfers and membership changes.
    pub sequels: bool,
    /// Nodes that come back at other addresses, alone or all at once.
    pub addresses: bool,
    /// Fsms with replica counts, and events that make the cluster move replicas.
    pub replicas: bool,
}

/// The inputs to replica placement in a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Placing {
    /// Nodes name their zones.
    pub zones: bool,
    /// Some fsms are reported as large.
    pub sizes: bool,
    /// The placers' timeouts end sooner.
    pub hasty: bool,
}

/// The complete configuration of one run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The seed from which the plan was derived.
    pub seed: u64,
    /// Nodes that are voters from the beginning, with the ids 1 to `nodes`.
    pub nodes: u64,
    /// Nodes with empty disks that may be added, with the ids after those.
    pub spares: u64,
    /// Groups, with the ids 1 to `groups`.
    pub groups: u64,
    /// The number of clients that run one operation at a time.
    pub clients: u64,
    /// The number of additional clients that pipeline commands.
    #[serde(default)]
    pub pipelines: u64,
    /// The nodes' log.
    pub storage: Storage,
    /// How long the faults last, in nanoseconds of simulated time.
    pub safety: u64,
    /// The time within which the cluster must recover after the faults, in nanoseconds.
    pub liveness: u64,
    /// The kinds of fault.
    pub faults: Faults,
    /// The disks that may be damaged.
    #[serde(default)]
    pub atlas: Atlas,
    /// Mean time between two faults, in nanoseconds.
    pub fault_interval: u64,
    /// Lease reads, per thousand reads.
    pub leases: u64,
    /// Commands that trap the state machine, per thousand commands.
    pub traps: u64,
    /// Settings of the nodes.
    pub settings: Settings,
    /// Longest time a write takes, in nanoseconds.
    pub disk_latency: u64,
    /// The maximum latency of a message without faults, in nanoseconds.
    pub network_latency: u64,
    /// The maximum delay before a reconciler's task starts, in nanoseconds.
    #[serde(default)]
    pub errand_time: u64,
    /// The placement inputs, used only with [`Faults::replicas`].
    #[serde(default)]
    pub placing: Placing,
}

impl Plan {
    /// Returns the number of nodes, including spares.
    pub fn all_nodes(&self) -> u64 {
        self.nodes + self.spares
    }

    /// Derives the plan for a seed.
    pub fn of(seed: u64) -> Self {
        if seed >= ROWS_FROM {
            return Self::of(METHODS_FROM + seed % METHODS_FROM).with_rows();
        }
        if seed >= REPLICAS_FROM {
            return Self::of(seed % METHODS_FROM).with_replicas();
        }
        if seed >= METHODS_FROM {
            let mut plan = Self::of(seed % METHODS_FROM).with_methods();
            // Upgrades and restores both affect timers, watchers and waiters.
            plan.faults.upgrade |= plan.faults.import;
            plan.faults.import = plan.faults.upgrade;
            return plan;
        }
        let plan = Self::shaped(seed);
        match seed % ZONES_EVERY == 4 && plan.nodes >= 3 {
            true => plan.in_zones(),
            false => plan,
        }
    }

    /// Returns this plan with commits that wait for two zones.
    #[must_use]
    pub fn in_zones(mut self) -> Self {
        self.settings.zones = true;
        self
    }

    /// Returns this plan with fsms that have methods.
    #[must_use]
    pub fn with_methods(mut self) -> Self {
        self.settings.methods = true;
        self
    }

    /// Returns this plan with fsms that have methods and keep rows.
    #[must_use]
    pub fn with_rows(mut self) -> Self {
        self.settings.rows = true;
        self.with_methods()
    }

    /// Returns a plan with these faults, in which the cluster places and moves the replicas of several fsms.
    #[must_use]
    pub fn with_replicas(mut self) -> Self {
        let mut random = Random::new(self.seed ^ 0x0000_91ac_ed00_0000);
        // Any two nodes may come to be the majority of an fsm, so only one may lose its disk.
        let loses_disks = self.faults.loses_disks();
        let doomed = self.atlas.nodes.first().copied().filter(|_| loses_disks);
        self.faults.replicas = true;
        // The node with the bad disk or the wrong wall clock must not become the only voter.
        self.faults.cluster = !(loses_disks || self.faults.calendars || self.faults.members);
        self.settings.methods = random.chance(150);
        Self {
            nodes: self.nodes.max(if loses_disks { 3 } else { 1 }),
            spares: if self.nodes > 3 { 2 } else { 3 },
            groups: random.between(2, 3),
            clients: self.clients.min(3),
            safety: self.safety.min(12_000 * MS),
            // A node takes part in one move at a time.
            liveness: 2 * self.liveness,
            fault_interval: self.fault_interval.min(300 * MS),
            errand_time: self.errand_time.min(300 * MS),
            atlas: Atlas {
                nodes: doomed.into_iter().collect(),
                unbounded: false,
            },
            placing: Placing {
                zones: random.chance(400) || self.settings.zones,
                sizes: random.chance(300),
                hasty: random.chance(500),
            },
            ..self
        }
    }

    /// Adapts a state machine version to this run. Each version handles hooks and the step `frail` differently.
    pub(crate) fn spec(&self, version: u64, mut spec: MachineSpec) -> MachineSpec {
        if !self.settings.methods {
            // With `undo`, a refusal spoils its key, which the clients' history reveals unless the host undoes it.
            if self.seed.is_multiple_of(4) {
                spec.config.push(("undo".into(), String::new()));
                spec.config.sort();
            }
            return spec;
        }
        let frail = ["trap", "works", "gone", "works"][version as usize % 4];
        let hooks = (version != 1).then_some(("hooks", ""));
        let settings = [("methods", ""), ("frail", frail)].into_iter().chain(hooks);
        spec.config
            .extend(settings.map(|(key, value)| (key.into(), value.into())));
        if self.settings.rows {
            spec.config.push(("rows".into(), String::new()));
            spec.limits.store_bytes = STORE_BYTES;
            // Without a stamp, an fsm sometimes has no row at all.
            if self.seed % 7 < 4 {
                spec.config.push(("stamp".into(), version.to_string()));
            }
        }
        spec.config.sort();
        spec.limits.event_bytes =
            [2000, 20_000, 60_000, 1 << 20][(self.seed / 3 + version) as usize % 4];
        if self.seed % 5 < 2 {
            spec.limits.timer_bytes = 1200;
        }
        spec
    }

    fn shaped(seed: u64) -> Self {
        let plan = Self::drawn(seed);
        match seed % SPECIAL_EVERY {
            3 => plan.churn(),
            6 => plan.moves(),
            5 => plan.rot(),
            7 => plan.duel(),
            1 if seed % RARE_EVERY == 1 => plan.relapse(),
            2 if seed % RARE_EVERY == 2 => plan.plague(),
            0 if seed % RARE_EVERY == SPECIAL_EVERY => plan.anachronism(),
            4 if seed % RARE_EVERY == 28 => plan.renumbering(),
            _ => plan,
        }
    }

    /// A scenario in which leaders crash within one message delay of their election and entries are replicated one at a
    /// time. It produces histories like figure 3.7 of the Raft thesis, where an entry of an old term is on a majority
    /// but can still be overwritten.
    fn duel(self) -> Self {
        Self {
            nodes: 3,
            spares: 0,
            groups: 1,
            storage: Storage::Memory,
            safety: 20_000 * MS,
            faults: Faults {
                hunt: true,
                ..Faults::default()
            },
            fault_interval: 1000 * MS,
            network_latency: 25 * MS,
            disk_latency: MS,
            atlas: Atlas::default(),
            settings: Settings {
                election_timeout: 150,
                heartbeat_interval: 15,
                max_append_entries: 1,
                ..self.settings
            },
            ..self
        }
    }

    /// A scenario in which a leader is partitioned with one unreplicated entry per client. It returns when the next
    /// leader already has a snapshot but still has a shorter log.
    #[must_use]
    pub fn relapse(self) -> Self {
        Self {
            nodes: 3,
            spares: 0,
            groups: 1,
            clients: 12,
            storage: Storage::Memory,
            safety: 10_000 * MS,
            faults: Faults {
                partition: true,
                ..Faults::default()
            },
            fault_interval: 225 * MS,
            atlas: Atlas::default(),
            network_latency: 2 * MS,
            disk_latency: MS,
            settings: Settings {
                election_timeout: 150,
                heartbeat_interval: 15,
                clock_drift: 18,
                max_group_commands: 1,
                max_queued_commands: 256,
                max_inflight_groups: 256,
                max_uncommitted_bytes: 1 << 20,
                checkpoint_entries: 1,
                retained_entries: 0,
                ..self.settings
            },
            ..self
        }
    }

    /// A scenario with frequent commands that halt state machines, and occasional restarts and partitions.
    #[must_use]
    pub fn plague(self) -> Self {
        Self {
            nodes: 3,
            spares: 0,
            groups: 1,
            storage: Storage::Memory,
            safety: 20_000 * MS,
            faults: Faults {
                poison: true,
                kill: true,
                partition: self.seed & 32 == 0,
                leadership: self.seed & 64 == 0,
                ..Faults::default()
            },
            atlas: Atlas::default(),
            fault_interval: 400 * MS,
            settings: Settings {
                election_timeout: 150,
                heartbeat_interval: 15,
                clock_drift: 18,
                ..self.settings
            },
            ..self
        }
    }

    /// A scenario with wall clocks that are wrong by days or years, and occasional restarts and partitions.
    #[must_use]
    pub fn anachronism(self) -> Self {
        Self {
            spares: 0,
            storage: Storage::Memory,
            safety: 10_000 * MS,
            faults: Faults {
                calendars: true,
                kill: self.seed & 384 != 0,
                partition: self.seed & 32 == 0,
                leadership: true,
                ..Faults::default()
            },
            atlas: Atlas::default(),
            fault_interval: 400 * MS,
            ..self
        }
    }

    /// Frequent restores of two fsms, while nodes crash or are cut off and leaders change.
    #[must_use]
    pub fn restoring(self) -> Self {
        Self {
            groups: 2,
            clients: self.clients.min(2),
            storage: Storage::Memory,
            safety: 8_000 * MS,
            faults: Faults {
                import: true,
                kill: self.seed.is_multiple_of(3),
                partition: self.seed % 3 == 1,
                leadership: self.seed % 3 == 2,
                ..Faults::default()
            },
            atlas: Atlas::default(),
            fault_interval: 150 * MS,
            ..self
        }
    }

    /// A scenario in which nodes restart at new addresses while others are down, partitioned, joining or leaving.
    #[must_use]
    pub fn renumbering(self) -> Self {
        Self {
            nodes: self.nodes.max(3),
            spares: 2,
            safety: 20_000 * MS,
            storage: Storage::Memory,
            faults: Faults {
                addresses: true,
                kill: self.faults.kill,
                partition: self.faults.partition,
                one_way: self.faults.one_way,
                cluster: self.faults.leadership,
                ..Faults::default()
            },
            atlas: Atlas::default(),
            fault_interval: 1000 * MS,
            ..self
        }
    }

    /// A scenario with constant membership and leader changes. Other faults are rare enough for most changes to
    /// succeed.
    fn churn(self) -> Self {
        Self {
            nodes: 3,
            spares: 2,
            safety: 20_000 * MS,
            storage: Storage::Memory,
            faults: Faults {
                members: true,
                leadership: true,
                partition: false,
                hunt: false,
                low_space: false,
                cluster: false,
                ..self.faults.clone().without_damage()
            },
            atlas: Atlas::default(),
            fault_interval: 150 * MS,
            errand_time: 3000 * MS,
            ..self
        }
    }

    /// A scenario in which nodes and fsms are constantly added and removed, with few other faults.
    #[must_use]
    pub fn moves(self) -> Self {
        Self {
            nodes: self.nodes.min(3),
            spares: 4,
            safety: 20_000 * MS,
            storage: Storage::Memory,
            faults: Faults {
                cluster: true,
                fsms: true,
                members: false,
                hunt: false,
                low_space: false,
                ..self.faults.clone().without_damage()
            },
            atlas: Atlas::default(),
            fault_interval: 300 * MS,
            errand_time: 50 * MS,
            ..self
        }
    }

    /// A scenario with frequent disk corruption and data loss and little else, because most damage is detected only
    /// when the data is read again.
    fn rot(self) -> Self {
        let mut random = Random::new(self.seed ^ 0x0007_0770_d15c_0000);
        let all = random.chance(ALL_ROT_PER_MILLE);
        let nodes = if all { 3 } else { self.nodes.max(3) };
        let lie = random.chance(500);
        let faults = Faults {
            kill: true,
            power: lie || random.chance(500),
            disk_error: random.chance(500),
            flip: random.chance(700),
            lie,
            full: random.chance(300),
            ..Faults::default()
        };
        Self {
            nodes,
            spares: 0,
            groups: 1,
            storage: Storage::Redb,
            safety: 5000 * MS,
            atlas: match all {
                true => Atlas::all(nodes),
                false => Atlas::draw(nodes, &mut random),
            },
            fault_interval: 120 * MS,
            settings: Settings {
                anchor_commits: faults.anchor_commits(),
                ..self.settings
            },
            faults,
            ..self
        }
    }

    fn drawn(seed: u64) -> Self {
        let mut random = Random::new(seed ^ 0x0005_eed0_f91a_4000);
        let nodes = *random.pick(&[1, 2, 3, 3, 3, 3, 3, 3, 5, 5]);
        let mut faults = faults(&mut random);
        faults.sequels = Random::new(seed ^ 0x0005_e90e_15ea_4000).chance(400);
        let atlas = Atlas::draw(nodes, &mut random);
        // A node that loses its disk either remains a voter or is replaced. In both cases, other membership changes
        // would invalidate the fault atlas.
        let mut operators = Random::new(seed ^ 0x0000_09e7_a704_0000);
        faults.cluster = operators.chance(250) && !faults.members;
        faults.fsms = operators.chance(250);
        if faults.members || faults.cluster || faults.fsms || atlas.nodes.is_empty() {
            faults = faults.without_damage();
        }
        let harmed = faults.harms_disks() || faults.full || faults.wipe;
        faults.poison = !harmed && Random::new(seed ^ 0x0000_b015_0470_0000).chance(300);
        // Use the on-disk log in a quarter of the runs, and in runs with disk faults.
        let harmed = faults.flip || faults.lie || faults.disk_error || faults.full;
        let storage = match random.below(4) {
            0 => Storage::Redb,
            1 if harmed => Storage::Redb,
            _ => Storage::Memory,
        };
        let seconds = match storage {
            Storage::Redb => random.between(3, 8),
            Storage::Memory => random.between(6, 16),
        };
        // If a majority of the disks were wiped, the data loss could not be detected.
        faults.wipe &= !atlas.unbounded;
        let mut settings = Settings::draw(&mut random);
        settings.anchor_commits = faults.anchor_commits();
        let errand_time = *operators.pick(&[5, 50, 1000]) * MS;
        settings.notice_time = *operators.pick(&[0, 2, 2, 10]);
        settings.focused = seed % 4 == 3;
        settings.images = !seed.is_multiple_of(3);
        Self {
            seed,
            nodes,
            spares: match (faults.members || faults.cluster, faults.wipe) {
                (true, _) => random.between(1, 2),
                (false, true) => atlas.nodes.len() as u64,
                (false, false) => 0,
            },
            groups: if random.chance(250) { 2 } else { 1 },
            clients: *random.pick(&[1, 3, 6, 10]),
            storage,
            safety: seconds * 1000 * MS,
            liveness: 60_000 * MS,
            faults,
            atlas,
            fault_interval: *random.pick(&[150, 400, 1000]) * MS,
            leases: *random.pick(&[0, 300, 900]),
            traps: *random.pick(&[0, 0, 10, 40]),
            settings,
            disk_latency: *random.pick(&[1, 4, 15]) * MS,
            network_latency: *random.pick(&[2, 8, 25]) * MS,
            errand_time,
            placing: Placing::default(),
            pipelines: *operators.pick(&[0, 0, 1, 2]),
        }
    }
}

impl Faults {
    /// Returns the number of commits between syncs of the anchor. Newer commits can be lost undetected if a power
    /// failure discards the anchor's unsynced writes while a fake sync or damage also rolls back the log.
    fn anchor_commits(&self) -> u64 {
        match self.lie || (self.flip && self.power) {
            true => 1,
            false => 8,
        }
    }

    /// Returns whether disks may return data that differs from what was written.
    pub fn harms_disks(&self) -> bool {
        self.flip || self.lie || self.disk_error
    }

    fn loses_disks(&self) -> bool {
        self.harms_disks() || self.wipe
    }

    /// Returns the numbers of replicas that keep a majority under these faults.
    pub(crate) fn replica_counts(&self) -> &'static [u8] {
        match self.loses_disks() {
            true => &[3, 3, 5],
            false => &[1, 1, 2, 3, 3, 5],
        }
    }

    /// Disables the faults that make a disk lose durable data.
    fn without_damage(self) -> Self {
        Self {
            disk_error: false,
            flip: false,
            lie: false,
            wipe: false,
            ..self
        }
    }
}

fn faults(random: &mut Random) -> Faults {
    let mut rate = |rates: &[u64]| *random.pick(rates);
    let members = rate(&[0, 0, 1]) == 1;
    Faults {
        drop: rate(&[0, 0, 20, 150]),
        duplicate: rate(&[0, 0, 30, 150]),
        delay: rate(&[0, 0, 20, 100]),
        replay: rate(&[0, 0, 20, 100]),
        partition: rate(&[0, 1]) == 1,
        one_way: rate(&[0, 0, 1]) == 1,
        flap: rate(&[0, 0, 1]) == 1,
        clog: rate(&[0, 0, 1]) == 1,
        reset: rate(&[0, 0, 1]) == 1,
        kill: rate(&[0, 1]) == 1,
        hunt: rate(&[0, 0, 1]) == 1,
        power: rate(&[0, 1]) == 1,
        disk_error: rate(&[0, 0, 1]) == 1,
        full: rate(&[0, 0, 0, 1]) == 1,
        flip: rate(&[0, 0, 1]) == 1,
        lie: rate(&[0, 0, 0, 1]) == 1,
        slow: rate(&[0, 0, 1]) == 1,
        wipe: rate(&[0, 0, 0, 1]) == 1,
        pause: rate(&[0, 0, 1]) == 1,
        transfer: rate(&[0, 1]) == 1,
        low_space: rate(&[0, 0, 0, 1]) == 1,
        clock: rate(&[0, 0, 1]) == 1,
        alarm: rate(&[0, 0, 1]) == 1,
        members,
        leadership: rate(&[0, 1]) == 1,
        upgrade: rate(&[0, 0, 1]) == 1,
        import: rate(&[0, 0, 1]) == 1,
        calendars: false,
        sequels: false,
        addresses: false,
        cluster: false,
        fsms: false,
        poison: false,
        replicas: false,
    }
}
