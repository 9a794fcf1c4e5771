//! Health findings for fsms at or near their limits.

use std::collections::BTreeMap;

use coracle_client::{Condition, Finding, Health};
use coracle_contract::{HitLimit, Limits};
use coracle_driver::directory::Fsm;
use coracle_driver::fsm::{LastCommands, RequiredLimits};
use serde::{Deserialize, Serialize};

use super::Survey;
use crate::server::cluster::ClusterView;
use crate::server::fsms::Fsms;
use crate::server::rpc::Hints;
use crate::server::rpc::hints::{near, percent};

/// The maximum number of fsms that a node reports per kind. Each fsm has its own values, so it needs its own finding.
const MAX_NAMED: usize = 8;

/// The percentage of `store_bytes` or `key_bytes` that counts as nearly full.
const FULL_PERCENT: u64 = 80;

/// One node's limit findings, by fsm name.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct LimitFindings {
    commands: BTreeMap<String, Finding>,
    states: BTreeMap<String, Finding>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    rows: BTreeMap<String, Finding>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    keys: BTreeMap<String, Finding>,
}

impl LimitFindings {
    pub(super) fn is_empty(&self) -> bool {
        self.commands.is_empty()
            && self.states.is_empty()
            && self.rows.is_empty()
            && self.keys.is_empty()
    }

    /// Collects the findings for the local replicas of the `named` fsms.
    pub(super) fn among<'a>(
        named: impl IntoIterator<Item = (&'a str, &'a Fsm)>,
        cluster: &ClusterView,
        fsms: &Fsms,
    ) -> Self {
        let (mut found, hints) = (Self::default(), &cluster.hints);
        for (name, fsm) in named {
            let Some(status) = cluster.workers.get(fsm.group) else {
                continue;
            };
            let Some(spec) = &status.spec else {
                continue;
            };
            // Only the leader reports, because a follower may not have applied the fix yet.
            let leads = cluster.leaders.get(fsm.group) == Some(cluster.node);
            let commands = leads
                .then(|| command_finding(name, status.totals.last_commands, &spec.limits, hints));
            let state = fsms
                .expected_needs(&status)
                .map(|needs| state_finding(name, needs, &spec.limits, hints));
            let rows = status.rows.as_ref().filter(|_| leads);
            let rows = rows.map(|rows| table_finding(name, rows.bytes(), &spec.limits, hints));
            let keys =
                leads.then(|| key_finding(name, status.totals.key_bytes, &spec.limits, hints));
            for (all, finding) in [
                (&mut found.commands, commands),
                (&mut found.states, state),
                (&mut found.rows, rows),
                (&mut found.keys, keys),
            ] {
                if let Some(finding) = finding.flatten().filter(|_| all.len() < MAX_NAMED) {
                    all.insert(name.to_owned(), finding.with_lasting(true));
                }
            }
        }
        found
    }
}

/// Adds the findings of all nodes, deduplicated by fsm.
pub(super) fn add(health: &mut Health, survey: &Survey) {
    let mut all = LimitFindings::default();
    for report in survey.values() {
        all.commands.extend(report.at_limits.commands.clone());
        all.states.extend(report.at_limits.states.clone());
        all.rows.extend(report.at_limits.rows.clone());
        all.keys.extend(report.at_limits.keys.clone());
    }
    for (_, finding) in [all.commands, all.states, all.rows, all.keys]
        .into_iter()
        .flatten()
    {
        health.condition = health.condition.max(finding.condition);
        health.findings.push(finding);
    }
}

fn command_finding(
    fsm: &str,
    last: LastCommands,
    limits: &Limits,
    hints: &Hints,
) -> Option<Finding> {
    let (ended, all) = (last.at_limit(), LastCommands::COUNT);
    if ended <= all / 2 {
        return None;
    }
    let (limit, remedy) = match last.limit() {
        Some(name) => (
            format!("`{}`", Limits::public_name(name)),
            hints.for_hit(fsm, &HitLimit::new(limits, name, None)),
        ),
        None => (
            "the stack".into(),
            "the stack size cannot be raised: upgrade to a plugin that recurses less".into(),
        ),
    };
    let problem = format!(
        "{fsm}: {ended} of its last {all} commands exceeded a limit, most recently {limit}"
    );
    Some(Finding::new(Condition::Degraded, problem, remedy))
}

fn state_finding(
    fsm: &str,
    needs: RequiredLimits,
    limits: &Limits,
    hints: &Hints,
) -> Option<Finding> {
    let shares = near(needs, limits).map(|(name, needed, limit)| match needed < limit {
        true => format!("{} % of `{name}`", percent(needed, limit)),
        false => format!("more than `{name}`"),
    });
    let shares = shares.collect::<Vec<_>>().join(" and ");
    let size = match near(needs, limits).all(|(_, needed, limit)| needed < limit) {
        true => "is nearing",
        false => "has reached",
    };
    let problem = format!(
        "{fsm}: its state {size} the size at which it cannot be upgraded: saving and restoring the state takes \
         {shares}"
    );
    (!shares.is_empty()).then(|| {
        Finding::new(
            Condition::Degraded,
            problem,
            hints.for_needs(fsm, near(needs, limits)),
        )
    })
}

fn key_finding(fsm: &str, bytes: u64, limits: &Limits, hints: &Hints) -> Option<Finding> {
    let share = percent(bytes, limits.key_bytes);
    (bytes > 0 && share >= FULL_PERCENT).then(|| {
        let problem = format!(
            "{fsm}: its idempotency keys take {share} % of `key_bytes`, beyond which commands with new keys are \
             refused"
        );
        let more = hints.for_needs(fsm, [("key_bytes", bytes, limits.key_bytes)]);
        Finding::new(Condition::Degraded, problem, format!("{more}, or lower `key_ms`"))
    })
}

fn table_finding(fsm: &str, bytes: u64, limits: &Limits, hints: &Hints) -> Option<Finding> {
    let share = percent(bytes, limits.store_bytes);
    (share >= FULL_PERCENT).then(|| {
        let problem = format!("{fsm}: its tables take {share} % of `store_bytes`");
        let more = hints.for_needs(fsm, [("store_bytes", bytes, limits.store_bytes)]);
        Finding::new(Condition::Degraded, problem, more)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_are_named_from_four_fifths_of_their_limit() {
        let ceilings = Limits::default();
        let limits = Limits {
            store_bytes: 1000,
            ..ceilings
        };
        let found = |bytes| table_finding("shop", bytes, &limits, &Hints { ceilings });
        assert!(found(790).is_none());
        assert!(found(800).unwrap().remedy.contains("shop store_bytes="));
    }
}
