//! Records changes to an existing fsm's plugin, limits and history.

use coracle_contract::{Digest, Limits};
use coracle_proto::{GroupId, Index};

use super::fsm::Fsm;
use super::history::HistoryStep;
use super::plugins::PluginRegistry;
use super::refusal::Refusal;
use super::state::{CommandResult, DirectoryState};
use super::tenant::{QuotaChecker, TenantRegistry, quota_usage, tenant_of};
use crate::features::Feature;

/// Applies a change to an fsm, and then releases the plugins and rollback data that no longer fit their limits.
pub(super) struct FsmUpdater<'a> {
    state: &'a mut DirectoryState,
}

impl<'a> FsmUpdater<'a> {
    pub(super) fn new(state: &'a mut DirectoryState) -> Self {
        Self { state }
    }

    pub(super) fn revise(&mut self, group: GroupId, step: HistoryStep) -> CommandResult {
        let (name, _) = self
            .state
            .fsm_of(group)
            .ok_or(Refusal::UnknownGroup { group: group.0 })?;
        let tenant = tenant_of(name).to_owned();
        // A restore may have given the name of a retiring fsm to another group, which would not have the change.
        if matches!(step, HistoryStep::Begin(_)) && self.state.uses(Feature::Operations) {
            self.state.fsms.active_name(group)?;
        }
        // Only `Measure` increases usage, so no other step may release a state for limits that are only reserved.
        let may_release =
            matches!(step, HistoryStep::Measure(..)) || !self.state.uses(Feature::Operations);
        self.state.histories.apply(group, step);
        if may_release {
            TenantRegistry::new(self.state).release_over_quota(&tenant);
        }
        PluginRegistry::new(self.state).evict_unused();
        Ok(Vec::new())
    }

    /// Records a group's new limits, if they fit its tenant's quotas.
    pub(super) fn set_limits(
        &mut self,
        group: GroupId,
        limits: Limits,
        seen: Index,
    ) -> CommandResult {
        let unknown = Refusal::UnknownGroup { group: group.0 };
        let (name, fsm) = self.state.fsm_of(group).ok_or(unknown)?;
        if self
            .state
            .limits
            .get(&group)
            .is_some_and(|last| seen < last.1)
        {
            return Ok(Vec::new());
        }
        let mut more = quota_usage(&limits);
        for ((_, more), (_, had)) in more.iter_mut().zip(quota_usage(&self.state.limits_of(fsm))) {
            *more = more.saturating_sub(had);
        }
        let tenant = tenant_of(name).to_owned();
        QuotaChecker::new(self.state).check_quotas(&tenant, more)?;
        let previous = self.state.limits.insert(group, (limits, seen));
        // The fsm may still refuse a higher limit. Its leader confirms the limit by repeating it with a later index.
        let is_confirmed = previous.is_some_and(|(reserved, index)| {
            index < seen && limits.snapshot_bytes <= reserved.snapshot_bytes
        });
        if is_confirmed || !self.state.uses(Feature::Operations) {
            TenantRegistry::new(self.state).release_over_quota(&tenant);
        }
        Ok(Vec::new())
    }

    /// Retains `plugin` for a group's upgrade. Otherwise, it could be evicted after reaching a majority but before the
    /// upgrade entry is logged.
    pub(super) fn plan_upgrade(&mut self, group: GroupId, plugin: Digest) -> CommandResult {
        let name = self.state.fsm_of(group).map_or("", |(name, _)| name);
        self.state.check_upgrade(name, plugin)?;
        self.change_plugins(group, |fsm| fsm.planned = Some(plugin))
    }

    pub(super) fn set_plugin(&mut self, group: GroupId, plugin: Digest) -> CommandResult {
        self.change_plugins(group, |fsm| fsm.plugin = plugin)
    }

    fn change_plugins(&mut self, group: GroupId, change: impl FnOnce(&mut Fsm)) -> CommandResult {
        match self.state.fsms.of_mut(group) {
            Some(fsm) => change(fsm),
            None => return Err(Refusal::UnknownGroup { group: group.0 }),
        }
        PluginRegistry::new(self.state).evict_unused();
        Ok(Vec::new())
    }
}
