//! Metrics for state machines and their plugins.

use std::collections::BTreeMap;

use coracle_driver::fsm::{Finding, LastCommands, RequiredLimits, WorkerStatus};
use coracle_driver::rollback::probations::AutomaticRollback;
use coracle_proto::GroupId;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;

use super::catalogue::{Catalogue, Fraction, set, set_counter};
use super::labels::{Fsm, FsmLimit, FsmPlugin, FsmResult, FsmState, Kind, Part, Tenant};
use super::per_group::PerGroup;
use super::{GroupSample, NodeSample};

/// State machines and their plugins.
#[derive(Debug)]
pub(crate) struct Fsms {
    commands: Family<FsmResult, Counter>,
    fuel: Family<Fsm, Counter>,
    memory: Family<Fsm, Gauge>,
    all_memory: Family<Part, Gauge>,
    rows: Family<Fsm, Gauge>,
    store: Family<Fsm, Gauge>,
    store_used: Family<Fsm, Fraction>,
    keys: Family<Fsm, Gauge>,
    key_bytes: Family<Fsm, Gauge>,
    forgotten: Family<Fsm, Counter>,
    failures: Family<Fsm, Gauge>,
    snapshot_index: Family<Fsm, Gauge>,
    unexportable: Family<Fsm, Gauge>,
    upgrade_needs: Family<FsmLimit, Fraction>,
    at_limit: Family<Fsm, Fraction>,
    dormant: Family<Fsm, Gauge>,
    refused_timers: Family<Fsm, Gauge>,
    failed_messages: Family<Fsm, Gauge>,
    rollback: Family<FsmResult, Gauge>,
    checks: Family<Kind, Counter>,
    tenant_commands: Family<Tenant, Counter>,
    tenant_fuel: Family<Tenant, Counter>,
    throttled: Family<Tenant, Counter>,
    state: Family<FsmState, Gauge>,
    plugin: Family<FsmPlugin, Gauge>,
    pub(crate) quarantines: Counter,
    /// Time a worker took for one entry, mean of a turn.
    pub(crate) apply: PerGroup,
    /// Time from a query to its answer at the reader.
    pub(crate) query: PerGroup,
    /// Time for `snapshot` of a guest.
    pub(crate) snapshot: Histogram,
    /// The time for which a guest is paused while its image is taken.
    pub(crate) freeze: Histogram,
    /// Time to write an image into a snapshot.
    pub(crate) save: Histogram,
    /// Time for instantiation and `restore` of a guest, or to load its image.
    pub(crate) restore: Histogram,
    /// Time to stage a plugin.
    pub(crate) compile: Histogram,
}

impl Fsms {
    pub(super) fn new(c: &mut Catalogue) -> Self {
        let checks = c.counters(
            "fsm_checks",
            "Save-and-restore checks, by result: verified, unverified or refused",
        );
        for kind in ["verified", "unverified", "refused"] {
            set_counter(&checks, &Kind { kind }, 0);
        }
        Self {
            commands: c.counters("fsm_apply", "Commands applied on this node, by result"),
            fuel: c.counters("fsm_fuel", "Fuel (weighted instructions) used by commands, including failed commands"),
            memory: c.gauges("fsm_memory_bytes", "Memory of the instance that applies commands; 0 while the fsm \
                 is unloaded"),
            all_memory: c.gauges(
                "guest_memory_bytes",
                "Memory usage and memory limit of all fsms together",
            ),
            rows: c.gauges("fsm_rows", "Rows of all tables and indexes"),
            store: c.gauges("fsm_store_bytes", "Size of all rows, as counted against the limit store_bytes"),
            store_used: c.fractions("fsm_store_used_ratio", "Used fraction of the limit store_bytes"),
            keys: c.gauges("fsm_keys", "Idempotency keys in memory"),
            key_bytes: c.gauges("fsm_key_bytes", "Size of the idempotency keys on disk"),
            forgotten: c.counters(
                "fsm_keys_forgotten",
                "Idempotency keys forgotten",
            ),
            failures: c.gauges(
                "fsm_failures",
                "Failed commands since the last snapshot; an fsm without memory images is suspended at 64",
            ),
            snapshot_index: c.gauges("fsm_snapshot_index", "Last index of the newest snapshot"),
            unexportable: c.gauges(
                "fsm_unexportable",
                "1 if this node has found that the fsm's state cannot be saved and restored unchanged, which \
                 blocks exports",
            ),
            upgrade_needs: c.fractions(
                "fsm_upgrade_needs_ratio",
                "Fraction of a limit needed to save and restore the state, at this node's last check",
            ),
            at_limit: c.fractions("fsm_commands_at_limit_ratio", "Fraction of the last 16 commands that exceeded \
                 a limit"),
            dormant: c.gauges("fsm_dormant_timers", "Timers that have failed, and wait for an upgrade"),
            refused_timers: c.gauges("fsm_refused_timers", "Timers that have refused, and wait for an operator"),
            failed_messages: c.gauges("fsm_failed_messages", "Messages that have failed, and wait for an operator"),
            rollback: c.gauges(
                "fsm_automatic_rollback",
                "1 if the fsm's latest change was an upgrade that triggered an automatic rollback, by result of \
                 the rollback",
            ),
            checks,
            tenant_commands: c.counters(
                "tenant_requests",
                "Commands and queries run on this node for a tenant's fsms",
            ),
            tenant_fuel: c.counters("tenant_fuel", "Fuel used on this node by a tenant's commands and queries"),
            throttled: c.counters(
                "tenant_throttled",
                "Commands and queries delayed by a tenant's rate limit",
            ),
            state: c.gauges("fsm_state", "Always 1; the labels give the fsm's current state on this node"),
            plugin: c.gauges("plugin_info", "Always 1; the labels identify the plugin that the fsm runs"),
            quarantines: c.counter(
                "fsm_quarantines",
                "Replicas quarantined on this node because their results diverged",
            ),
            apply: c.per_group(
                "fsm_apply_seconds",
                "Time to apply one log entry, averaged over the entries applied together",
            ),
            query: c.per_group("fsm_query_seconds", "Time to answer one query"),
            snapshot: c.seconds("fsm_snapshot_seconds", "Duration of a plugin's snapshot call"),
            freeze: c.seconds("fsm_freeze_seconds", "Time for which an fsm is paused while its memory image is \
                 captured"),
            save: c.seconds("fsm_save_seconds", "Time to write a memory image to a snapshot in the background"),
            restore: c.seconds(
                "fsm_restore_seconds",
                "Time to start a plugin instance from a snapshot",
            ),
            compile: c.seconds(
                "plugin_compile_seconds",
                "Time to compile a plugin, or to load its cached code",
            ),
        }
    }

    /// Records the result of a save-and-restore check.
    pub(crate) fn checked(&self, finding: &Finding) {
        let kind = match finding {
            Ok(()) => "verified",
            Err(objection) if objection.refuses() => "refused",
            Err(_) => "unverified",
        };
        self.checks.get_or_create(&Kind { kind }).inc();
    }

    pub(super) fn update(&self, sample: &NodeSample) {
        for family in [
            &self.memory,
            &self.rows,
            &self.store,
            &self.keys,
            &self.key_bytes,
            &self.failures,
            &self.snapshot_index,
            &self.unexportable,
            &self.dormant,
            &self.refused_timers,
            &self.failed_messages,
        ] {
            family.clear();
        }
        let (used, limit) = sample.guest_memory;
        for (part, bytes) in [("used", used), ("limit", limit)] {
            set(&self.all_memory, &Part { part }, bytes);
        }
        for family in [&self.tenant_commands, &self.tenant_fuel, &self.throttled] {
            family.clear();
        }
        for (tenant, totals) in &sample.tenants {
            let tenant = Tenant {
                tenant: tenant.clone(),
            };
            set_counter(&self.tenant_commands, &tenant, totals.commands);
            set_counter(&self.tenant_fuel, &tenant, totals.fuel);
            set_counter(&self.throttled, &tenant, totals.throttled);
        }
        self.commands.clear();
        self.fuel.clear();
        self.forgotten.clear();
        self.rollback.clear();
        self.upgrade_needs.clear();
        self.store_used.clear();
        self.at_limit.clear();
        self.state.clear();
        self.plugin.clear();
        let mut shown = BTreeMap::new();
        for group in &sample.groups {
            shown.insert(group.status.group, group.fsm.clone());
            if let Some(worker) = &group.worker {
                self.update_fsm(group, worker);
            }
        }
        self.apply.update(shown.clone());
        self.query.update(shown);
    }

    /// Drops the series of a removed replica.
    pub(crate) fn forget(&self, group: GroupId) {
        self.apply.forget(group);
        self.query.forget(group);
    }

    fn update_limits(&self, group: &GroupSample, worker: &WorkerStatus) {
        let (fsm, ended) = (group.fsm.clone(), worker.totals.last_commands.at_limit());
        let share = f64::from(ended) / f64::from(LastCommands::COUNT);
        self.at_limit.get_or_create(&Fsm { fsm }).set(share);
        let Some(spec) = &worker.spec else {
            return;
        };
        let needs = group.needs.unwrap_or_default().by_name();
        for ((limit, needed), (_, value)) in needs
            .into_iter()
            .zip(RequiredLimits::all_of(&spec.limits).by_name())
        {
            let labels = FsmLimit {
                fsm: group.fsm.clone(),
                limit,
            };
            self.upgrade_needs
                .get_or_create(&labels)
                .set(needed as f64 / value.max(1) as f64);
        }
    }

    fn update_rows(&self, fsm: &Fsm, worker: &WorkerStatus) {
        let tables = worker.rows.iter().flat_map(|rows| rows.visible());
        set(&self.rows, fsm, tables.map(|table| table.rows()).sum());
        let bytes = worker.rows.as_ref().map_or(0, |rows| rows.bytes());
        set(&self.store, fsm, bytes);
        let limit = worker
            .spec
            .as_ref()
            .map_or(0, |spec| spec.limits.store_bytes);
        self.store_used
            .get_or_create(fsm)
            .set(bytes as f64 / limit.max(1) as f64);
    }

    fn update_fsm(&self, group: &GroupSample, worker: &WorkerStatus) {
        let fsm = Fsm {
            fsm: group.fsm.clone(),
        };
        let totals = &worker.totals;
        for (result, count) in [
            ("ok", totals.ok),
            ("refused", totals.refused),
            ("failed", totals.failed),
            ("replayed", totals.replayed),
        ] {
            let fsm = group.fsm.clone();
            set_counter(&self.commands, &FsmResult { fsm, result }, count);
        }
        set_counter(&self.fuel, &fsm, totals.fuel + totals.fuel_of_failed);
        set(&self.memory, &fsm, worker.memory_bytes);
        set(&self.keys, &fsm, worker.sessions as u64);
        set(&self.key_bytes, &fsm, totals.key_bytes);
        set_counter(&self.forgotten, &fsm, totals.forgotten);
        set(
            &self.failures,
            &fsm,
            totals.failed - totals.failed_at_snapshot,
        );
        set(&self.snapshot_index, &fsm, worker.snapshot_index);
        set(&self.unexportable, &fsm, group.is_unexportable.into());
        self.update_limits(group, worker);
        self.update_rows(&fsm, worker);
        let dormant = worker
            .tables
            .as_ref()
            .map_or(0, |tables| tables.timers.dormant);
        set(&self.dormant, &fsm, dormant);
        let kept = worker.tables.as_ref();
        set(
            &self.refused_timers,
            &fsm,
            kept.map_or(0, |kept| kept.timers.refused),
        );
        set(
            &self.failed_messages,
            &fsm,
            kept.map_or(0, |kept| kept.failed_messages),
        );
        for (result, rollback) in [
            ("done", AutomaticRollback::Done),
            ("failed", AutomaticRollback::Failed),
        ] {
            let (fsm, is_so) = (group.fsm.clone(), group.rollback == Some(rollback));
            set(&self.rollback, &FsmResult { fsm, result }, is_so.into());
        }
        let state = FsmState {
            fsm: group.fsm.clone(),
            state: group.state.clone(),
        };
        set(&self.state, &state, 1);
        if let Some((name, version, digest)) = group.plugin.clone() {
            let fsm = group.fsm.clone();
            let labels = FsmPlugin {
                fsm,
                name,
                version,
                digest,
            };
            set(&self.plugin, &labels, 1);
        }
    }
}
