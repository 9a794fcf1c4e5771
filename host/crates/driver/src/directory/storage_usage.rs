//! Counts storage that neither a route nor a limit reserves: held queues, the answers of closed links, and the second
//! copy of tables in a schema change.
//!
//! Such storage leaves less quota for new fsms, links and limits. It does not stop an upgrade, nor the creation of
//! the fsms and links of a restore, because existing data must remain usable.
//!
//! A schema change converts rows into hidden *shadow* tables, which replace the visible tables in an atomic *switch*. A
//! *link* is a queue of messages from an fsm to another fsm or to a webhook (a *hook*). A *route* is the cluster
//! directory's record of a link. A *held* link is paused until an operator resumes it.

use std::collections::BTreeMap;

use coracle_contract::is_link_name;
use coracle_proto::{GroupId, Index};
use serde::{Deserialize, Serialize};

use super::command::DirectoryCommand;
use super::links::LinkStep;
use super::refusal::Refusal;
use super::state::{CommandResult, DirectoryState};
use super::tenant::{Quota, QuotaChecker, tenant_of};
use crate::links::{DEFAULT_QUEUE_BYTES, LinkView, MAX_OUTGOING_LINKS};

/// Messages and answers of a link stay below this multiple of its `queue_bytes`, since either may overshoot.
pub const QUEUE_OVERSHOOT: u64 = 4;

/// The maximum number of queues of an fsm. The answers of further links are summed under the empty name.
const MAX_LISTED_LINKS: usize = 2 * MAX_OUTGOING_LINKS;

/// A size is reported again when it has changed by more than one part in this many.
const REPORTED_PARTS: u64 = 8;

/// The storage of an fsm that exceeds its routes and limits.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StorageUsage {
    /// The usage of each queue, by link name.
    pub queues: BTreeMap<String, QueueUsage>,
    /// The bytes of all tables, including shadow and retained tables. It is 0 if they fit the limit `store_bytes`.
    pub table_bytes: u64,
}

/// The storage of one link at its sender.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueUsage {
    /// The size up to which commands can fill the queue while it is held.
    pub size: u64,
    /// The bytes of its queued messages, failed messages and pending answers.
    pub stored: u64,
}

impl QueueUsage {
    /// The queues that a restore of this saved state installs.
    pub fn of_saved(view: &LinkView) -> BTreeMap<String, Self> {
        let mut queues = Self::of(view);
        for queue in queues.values_mut() {
            queue.size = queue.size.min(view.links.max_restored_queue_bytes());
        }
        queues
    }

    fn of(view: &LinkView) -> BTreeMap<String, Self> {
        let mut queues = BTreeMap::<String, Self>::new();
        let outgoing = view
            .links
            .all_outgoing()
            .map(|(link, queue)| (link, queue.queue_bytes, queue.bytes()));
        let answers = view
            .answers
            .iter()
            .map(|(link, answers)| (link, 0, answers.bytes));
        let failed = view.links.failed().totals();
        let failed = failed.map(|(link, failed)| (link, 0, failed.bytes));
        for (link, size, stored) in outgoing.chain(answers).chain(failed) {
            let is_listed = is_link_name(link)
                && (queues.len() < MAX_LISTED_LINKS || queues.contains_key(link));
            let usage = queues
                .entry(if is_listed {
                    link.clone()
                } else {
                    String::new()
                })
                .or_default();
            usage.size = usage.size.max(size);
            usage.stored = usage.stored.saturating_add(stored);
        }
        queues
    }

    fn bytes(self) -> u64 {
        self.size.max(self.stored)
    }

    fn exceeds(self, route_bytes: u64) -> bool {
        self.size > route_bytes || self.stored > route_bytes.saturating_mul(QUEUE_OVERSHOOT)
    }
}

impl StorageUsage {
    /// Whether the difference from the recorded usage is worth an entry in the directory's log.
    pub fn differs_from(&self, recorded: &Self) -> bool {
        let differs = |new: u64, old: u64| new.abs_diff(old) > old / REPORTED_PARTS;
        let mut pairs = self.queues.values().zip(recorded.queues.values());
        differs(self.table_bytes, recorded.table_bytes)
            || self.queues.keys().ne(recorded.queues.keys())
            || pairs.any(|(new, old)| new.size != old.size || differs(new.stored, old.stored))
    }
}

/// Computes the storage beyond a tenant's reservations, and checks requests for more.
pub(super) struct StorageChecker<'a> {
    state: &'a DirectoryState,
}

impl<'a> StorageChecker<'a> {
    pub(super) fn new(state: &'a DirectoryState) -> Self {
        Self { state }
    }

    /// What the recorded storage of a tenant adds to its reservations.
    pub(super) fn measured_usage(&self, tenant: &str) -> [(Quota, u64); 2] {
        let (mut queues, mut tables) = (0_u64, 0_u64);
        for (group, usage) in self.state.ownership.storage_of(&self.state.fsms, tenant) {
            for (link, queue) in &usage.queues {
                queues = queues
                    .saturating_add(queue.bytes().saturating_sub(self.route_bytes(group, link)));
            }
            tables =
                tables.saturating_add(usage.table_bytes.saturating_sub(self.store_limit(group)));
        }
        [(Quota::MessageBytes, queues), (Quota::StoreBytes, tables)]
    }

    /// Refuses a new fsm, link or limit for which the recorded storage leaves no quota.
    pub(super) fn check_command(&self, command: &DirectoryCommand) -> Result<(), Refusal> {
        let Some((fsm, quota, more)) = self.requested_storage(command) else {
            return Ok(());
        };
        let tenant = tenant_of(fsm);
        // Without recorded storage the command checks its own quotas, so old entries replay with the same refusals.
        if more == 0
            || self
                .state
                .ownership
                .storage_of(&self.state.fsms, tenant)
                .next()
                .is_none()
        {
            return Ok(());
        }
        let quotas = QuotaChecker::new(self.state);
        quotas.check_usage(tenant, quota, (quotas.used(tenant, quota), more))
    }

    /// The fsm for which a command asks for storage, and the bytes that are not counted yet.
    fn requested_storage<'c>(
        &'c self,
        command: &'c DirectoryCommand,
    ) -> Option<(&'c str, Quota, u64)> {
        use DirectoryCommand as C;
        match command {
            C::CreateFsm(fsm)
            | C::CreateFsmAbove { fsm, .. }
            | C::CreatePlacedFsm {
                fsm,
                for_restore: false,
                ..
            } if self.state.fsm(&fsm.name).is_none() => {
                Some((&fsm.name, Quota::StoreBytes, fsm.limits.store_bytes))
            }
            C::SetLimits { group, limits, .. } => {
                let counted = self
                    .store_limit(*group)
                    .max(self.state.storage_usage(*group).table_bytes);
                Some((
                    self.state.fsm_of(*group)?.0,
                    Quota::StoreBytes,
                    limits.store_bytes.saturating_sub(counted),
                ))
            }
            C::Links(LinkStep::Link(new)) => {
                let routed = self
                    .state
                    .link(new.sender, &new.link)
                    .map(|link| link.route.queue_bytes);
                let bytes = new.queue_bytes.or(routed).unwrap_or(DEFAULT_QUEUE_BYTES);
                let counted = self
                    .state
                    .ownership
                    .queue_usage(new.sender, &new.link)
                    .bytes()
                    .max(routed.unwrap_or(0));
                Some((
                    self.state.fsm_of(new.sender)?.0,
                    Quota::MessageBytes,
                    bytes.saturating_sub(counted),
                ))
            }
            _ => None,
        }
    }

    /// Refuses more messages and answers than any links within the tenant's quota could hold.
    fn check_backlog(
        &self,
        tenant: &str,
        group: GroupId,
        queues: &BTreeMap<String, QueueUsage>,
    ) -> Result<(), Refusal> {
        let needed = |group: GroupId, queues: &BTreeMap<String, QueueUsage>| {
            let unrouted = queues.iter().map(|(link, queue)| {
                queue
                    .stored
                    .div_ceil(QUEUE_OVERSHOOT)
                    .saturating_sub(self.planned_route_bytes(group, link))
            });
            unrouted.fold(0, u64::saturating_add)
        };
        let others = self
            .state
            .ownership
            .storage_of(&self.state.fsms, tenant)
            .filter(|(other, _)| *other != group);
        let others = others
            .map(|(other, usage)| needed(other, &usage.queues))
            .fold(0, u64::saturating_add);
        let more = needed(group, queues);
        // The fsm's leader has checked this state on its own.
        if others == 0 || more <= needed(group, &self.state.storage_usage(group).queues) {
            return Ok(());
        }
        let used = self.state.routed_queue_bytes(tenant).saturating_add(others);
        QuotaChecker::new(self.state).check_usage(tenant, Quota::MessageBytes, (used, more))
    }

    fn route_bytes(&self, group: GroupId, link: &str) -> u64 {
        self.state
            .link(group, link)
            .map_or(0, |link| link.route.queue_bytes)
    }

    /// The size of a link's route after the restore in progress.
    fn planned_route_bytes(&self, group: GroupId, link: &str) -> u64 {
        let fsm = self.state.fsm_of(group).map_or("", |(name, _)| name);
        let restored = self
            .state
            .operations
            .restored_links(group)
            .find(|(sender, name, _)| *sender == fsm && *name == link);
        restored.map_or_else(|| self.route_bytes(group, link), |(_, _, bytes)| bytes)
    }

    fn store_limit(&self, group: GroupId) -> u64 {
        self.state
            .fsm_of(group)
            .map_or(0, |(_, fsm)| self.state.limits_of(fsm).store_bytes)
    }
}

/// Records measured storage, and the queue reservations of restores.
pub(super) struct StorageRecorder<'a> {
    state: &'a mut DirectoryState,
}

impl<'a> StorageRecorder<'a> {
    pub(super) fn new(state: &'a mut DirectoryState) -> Self {
        Self { state }
    }

    /// Adds the queues of a saved state to the usage. The current queues stay counted, because the restore may abort.
    pub(super) fn reserve_queues(
        &mut self,
        index: Index,
        group: GroupId,
        queues: BTreeMap<String, QueueUsage>,
    ) -> CommandResult {
        let (name, _) = self
            .state
            .fsm_of(group)
            .ok_or(Refusal::UnknownGroup { group: group.0 })?;
        let (tenant, quota) = (tenant_of(name), Quota::MessageBytes);
        let (storage, quotas) = (
            StorageChecker::new(self.state),
            QuotaChecker::new(self.state),
        );
        storage.check_backlog(tenant, group, &queues)?;
        let mut usage = self.state.storage_usage(group).clone();
        let mut used = quotas.used(tenant, quota);
        for (sender, link, bytes) in self.state.operations.restored_links(group) {
            let routed = self
                .state
                .fsm(sender)
                .map_or(0, |fsm| storage.route_bytes(fsm.group, link));
            used = used.saturating_add(bytes.saturating_sub(routed));
        }
        for (link, saved) in queues {
            let (old, route_bytes) = (
                self.state.ownership.queue_usage(group, &link),
                storage.planned_route_bytes(group, &link),
            );
            let mut new = QueueUsage {
                size: old.size,
                stored: old.stored.max(saved.stored),
            };
            let more = saved.size.saturating_sub(old.bytes());
            if route_bytes == 0 && quotas.check_usage(tenant, quota, (used, more)).is_ok() {
                new.size = old.size.max(saved.size);
            }
            if new.exceeds(route_bytes) {
                used = used.saturating_add(new.bytes() - old.bytes());
                usage.queues.insert(link, new);
            }
        }
        self.state.ownership.set_storage_usage(index, group, usage);
        Ok(Vec::new())
    }

    /// Ignores a measurement that could erase the reservation of a restore.
    pub(super) fn record_measurement(
        &mut self,
        (index, seen): (Index, Index),
        group: GroupId,
        usage: StorageUsage,
    ) {
        let record = self.state.ownership.storage.get(&group);
        let is_current = record.is_none_or(|(_, (recorded, _))| *recorded <= seen);
        if is_current && self.state.fsm_of(group).is_some() && self.state.lock_of(group).is_none() {
            self.state.ownership.set_storage_usage(index, group, usage);
        }
    }
}

impl DirectoryState {
    /// The recorded usage of an fsm.
    pub fn storage_usage(&self, group: GroupId) -> &StorageUsage {
        self.ownership.storage_usage(group)
    }

    /// The fsms that have a recorded usage.
    pub fn measured_groups(&self) -> impl Iterator<Item = GroupId> {
        self.ownership.storage.iter().map(|(group, _)| *group)
    }

    /// The queues of a replica that its routes do not cover.
    pub fn uncovered_queues(
        &self,
        group: GroupId,
        view: &LinkView,
    ) -> BTreeMap<String, QueueUsage> {
        let mut queues = QueueUsage::of(view);
        queues.retain(|link, usage| {
            // The courier resizes or closes every queue that is not held, so the size of such a queue follows its
            // route.
            if view
                .links
                .outgoing(link)
                .is_some_and(|queue| queue.generation > 0)
            {
                usage.size = 0;
            }
            usage.exceeds(StorageChecker::new(self).route_bytes(group, link))
        });
        queues
    }

    /// The sum of the queue sizes of a tenant's routes.
    pub fn routed_queue_bytes(&self, tenant: &str) -> u64 {
        self.links.queue_bytes(tenant)
    }

    /// Whether a restore may give this size to a queue, after [`ReserveQueues`](super::OwnershipStep::ReserveQueues).
    pub fn is_queue_reserved(&self, group: GroupId, link: &str, size: u64) -> bool {
        StorageChecker::new(self).planned_route_bytes(group, link) > 0
            || size <= self.ownership.queue_usage(group, link).size
    }
}
