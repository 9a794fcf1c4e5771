//! Decides what a restore into a running cluster does with each fsm.

use coracle_client::{Client, ClientError, Code, CreateFsm, DigestHex, Exact, FsmInfo, FsmState};
use coracle_node::backup::saved::{Saved, SavedFsm};
use serde::Serialize;

use super::awaiting::{is_awaiting, is_restore, unused_log};
use crate::failure::Exit;
use crate::{Failure, Global, console, snapshot};

/// The planned or completed action for an fsm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Step {
    Created,
    /// The fsm exists but has never applied a command, as after an interrupted restore.
    Filled,
    /// The fsm is restored and unused since, but an interrupted restore may not have set its placement.
    Placed,
    Replaced,
    Kept,
    Failed,
}

/// One fsm of a restore, as the report shows it.
#[derive(Debug, Serialize)]
pub(super) struct Job<'a> {
    pub(super) fsm: &'a str,
    pub(super) result: Step,
    /// The index of the entry that has restored the fsm.
    pub(super) index: Option<u64>,
    /// The linked fsm whose failure prevented this job's fsm from being restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) stopped_by: Option<&'a str>,
    /// The existing fsm at the time of planning, if any.
    #[serde(skip)]
    pub(super) existing: Option<FsmInfo>,
    /// The name of the fsm in the backup.
    #[serde(skip)]
    pub(super) saved_as: &'a str,
    #[serde(skip)]
    pub(super) saved: &'a SavedFsm,
}

impl Job<'_> {
    /// Returns whether the saved state still has to be restored.
    pub(super) fn needs_state(&self) -> bool {
        self.index.is_none() && matches!(self.result, Step::Created | Step::Filled | Step::Replaced)
    }

    /// Returns whether the fsm gets another name than it has in the backup. A copy starts paused, because its overdue
    /// timers could delete the data that it is restored for.
    pub(super) fn is_copy(&self) -> bool {
        self.fsm != self.saved_as
    }

    pub(super) fn has_other_plugin(&self) -> bool {
        self.existing
            .as_ref()
            .is_some_and(|fsm| fsm.plugin.0 != self.saved.plugin().0)
    }

    /// Returns the flags that select only this fsm.
    pub(super) fn choice(&self) -> String {
        match (self.saved_as, self.fsm) {
            (saved_as, name) if saved_as == name => format!("--fsm {name}"),
            (saved_as, name) => format!("--fsm {saved_as} --as {name}"),
        }
    }

    /// Converts the cluster's rejection of the state to a failure with a hint.
    pub(super) fn refusal(&self, error: ClientError) -> Failure {
        let name = self.fsm;
        match self.has_other_plugin() {
            // An fsm without a state cannot be upgraded.
            true if self.result == Step::Filled && error.code() == Some(Code::RestoreFailed) => {
                Failure::from(error).then(&format!(
                    "{name} runs a different plugin from the backup: use `--fsm {} --as NEW` to restore with \
                     the backup's plugin",
                    self.saved_as
                ))
            }
            true => plugin_mismatch_failure(error, self.fsm, DigestHex(self.saved.plugin().0)),
            false => error.into(),
        }
    }
}

/// Compares the fsms of a backup with those of the cluster.
pub(super) struct Planner<'a> {
    pub(super) global: &'a Global,
    pub(super) client: &'a Client,
    pub(super) saved: &'a Saved,
    pub(super) new_name: Option<&'a String>,
    pub(super) replace: bool,
}

impl<'a> Planner<'a> {
    /// Returns the jobs, and a failure for each fsm that does not respond. Such an fsm blocks only its linked fsms.
    pub(super) async fn plan(&self) -> Result<(Vec<Job<'a>>, Vec<Failure>), Failure> {
        let (mut jobs, mut failures) = (Vec::new(), Vec::new());
        for (saved_as, saved) in &self.saved.fsms {
            let fsm = self.new_name.unwrap_or(saved_as);
            let (result, existing) = match self.client.exact().get_fsm(fsm).await {
                Err(error) if error.code() == Some(Code::NotFound) => (Step::Created, None),
                Err(error) => return Err(error.into()),
                Ok(found) => (
                    self.choose_step(&found, (saved_as, saved), &mut failures)
                        .await?,
                    Some(found.into_known()),
                ),
            };
            jobs.push(Job {
                fsm,
                result,
                index: None,
                stopped_by: None,
                existing,
                saved_as,
                saved,
            });
        }
        Ok((jobs, failures))
    }

    async fn choose_step(
        &self,
        found: &Exact<FsmInfo>,
        (saved_as, saved): (&str, &SavedFsm),
        failures: &mut Vec<Failure>,
    ) -> Result<Step, Failure> {
        let (client, fsm) = (self.client, &found.name);
        if is_awaiting(found) && matches_saved_spec(found, saved) {
            return Ok(Step::Filled);
        }
        if self.replace {
            return Ok(Step::Replaced);
        }
        if is_awaiting(found) {
            console::message(&format!(
                "warning: {fsm} keeps its plugin, config and limits, which differ from the backup's"
            ));
            return Ok(Step::Filled);
        }
        if is_log_unreachable(self.global, found).await? {
            console::message(&format!(
                "warning: {fsm} is kept even if it is unused: checking that requires a replica, and no endpoint \
                 has one"
            ));
            return Ok(Step::Kept);
        }
        Ok(match is_empty_restore_target(client, found, saved).await {
            Ok(true) => Step::Filled,
            // Without a leader, the fsm cannot report whether it is waiting for a restore.
            Err(failure) if failure.is_outage() => {
                failures.push(unavailable_failure(fsm, &failure));
                Step::Failed
            }
            _ if needs_explicit_placement(self.saved, saved_as)
                && is_just_restored(client, fsm).await =>
            {
                Step::Placed
            }
            _ => Step::Kept,
        })
    }
}

fn unavailable_failure(fsm: &str, outage: &Failure) -> Failure {
    let message = format!("{fsm} exists, and may have no state: {}", outage.message());
    Failure::new(Exit::Unavailable, message)
        .hint("run the restore again when the fsm is available; see `coracle health`")
}

/// Adds a hint for an fsm whose plugin differs from `saved`. The plugin's own advice is meant for upgrades, and
/// following it here could lose data.
fn plugin_mismatch_failure(error: ClientError, fsm: &str, saved: DigestHex) -> Failure {
    let failure = Failure::from(error);
    match failure.has_code(Code::RestoreFailed) {
        true => failure.then(&format!(
            "{fsm} runs a different plugin from the backup: do not drop data to make the state fit; run \
             `coracle upgrade {fsm} {saved}`, and then repeat the restore"
        )),
        false => failure,
    }
}

/// Returns whether no replica of the fsm is reachable, so that reading its log would time out.
async fn is_log_unreachable(global: &Global, fsm: &FsmInfo) -> Result<bool, Failure> {
    Ok(fsm.state == FsmState::Elsewhere && global.has_no_reachable_replica(&fsm.name).await?)
}

/// Returns whether an fsm has the plugin, config and limits that a restore would create it with.
fn matches_saved_spec(fsm: &FsmInfo, saved: &SavedFsm) -> bool {
    let wanted = creation_request(saved);
    (fsm.plugin, &fsm.config) == (wanted.plugin, &wanted.config)
        && wanted
            .limits
            .iter()
            .all(|(limit, value)| fsm.limits.get(limit) == Some(value))
}

/// Returns whether a running fsm looks like the empty result of an interrupted restore. The restore's log entry checks
/// again that the fsm is unused.
async fn is_empty_restore_target(
    client: &Client,
    fsm: &FsmInfo,
    saved: &SavedFsm,
) -> Result<bool, Failure> {
    let name = &fsm.name;
    Ok(matches_saved_spec(fsm, saved)
        && client.barrier(name).await?.index > saved.header.last.index
        && client.snapshots(name).await?.snapshots.is_empty()
        && unused_log(client, name).await?.is_some())
}

pub(super) fn creation_request(saved: &SavedFsm) -> CreateFsm {
    let spec = &saved.header.spec;
    CreateFsm {
        plugin: DigestHex(spec.plugin.0),
        config: spec.config.iter().cloned().collect(),
        limits: snapshot::limits_for_new(&saved.header),
    }
}

async fn is_just_restored(client: &Client, fsm: &str) -> bool {
    let log = unused_log(client, fsm).await.ok().flatten();
    log.is_some_and(|log| log.iter().any(is_restore))
}

/// Returns whether an fsm needs explicit placement: it was pinned to specific nodes, or ran on all nodes despite a
/// placement rule.
fn needs_explicit_placement(saved: &Saved, name: &str) -> bool {
    saved.placed(name).is_some()
        || saved.inventory.placement.is_some() && saved.replicas(name).is_none()
}

#[cfg(test)]
mod tests {
    use coracle_client::Problem;

    use super::*;

    #[test]
    fn a_refusal_by_another_plugin_names_the_upgrade_to_that_of_the_backup() {
        let saved = DigestHex([7; 32]);
        for (code, expected) in [(Code::RestoreFailed, true), (Code::Unavailable, false)] {
            let error = ClientError::Problem(Box::new(Problem::new(code, "no")));
            let shown = plugin_mismatch_failure(error, "bank", saved)
                .json()
                .to_string();
            let remedy = format!("`coracle upgrade bank {saved}`");
            assert_eq!(shown.contains(&remedy), expected, "{shown}");
        }
    }
}
