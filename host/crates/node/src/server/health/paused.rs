//! Reports the fsms that an operator has paused. A pause is intended, so it does not degrade the cluster.

use coracle_client::{Condition, Finding, Health};
use coracle_driver::directory::DirectoryState;
use coracle_proto::GroupId;

use super::verdict::name_list;
use super::{Monitor, Survey};

impl Monitor {
    /// Whether this node reports the fsm as paused. A follower leaves that to the leader, because it may not have
    /// applied the end of the pause yet.
    pub(super) fn reports_pause(&self, group: GroupId) -> bool {
        let (status, leader) = (
            self.cluster.workers.get(group),
            self.cluster.leaders.get(group),
        );
        status.is_some_and(|status| status.pause.is_paused())
            && leader.is_none_or(|leader| leader == self.node)
    }
}

pub(super) fn is_paused(survey: &Survey, group: GroupId) -> bool {
    survey
        .values()
        .any(|report| report.paused.contains(&group.0))
}

/// Adds a finding that names the paused fsms, so that none is forgotten.
pub(super) fn add(health: &mut Health, directory: &DirectoryState, survey: &Survey) {
    let groups = survey.values().flat_map(|report| &report.paused);
    let mut names =
        Vec::from_iter(groups.filter_map(|group| Some(directory.fsm_of(GroupId(*group))?.0)));
    names.sort_unstable();
    names.dedup();
    if !names.is_empty() {
        health.findings.push(Finding::new(
            Condition::Healthy,
            format!(
                "{}: paused, so commands are refused, and timers and messages wait",
                name_list(&names)
            ),
            "`coracle fsm resume FSM` ends the pause",
        ));
    }
}
