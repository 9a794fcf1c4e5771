//! Turns the header `Coracle-Expected` into a conditional command for the cluster directory.

use coracle_client::{Expected, HookHosts, ReplicaRule};
use coracle_driver::directory::{DirectoryCommand, HookHost, LinkStep, PlacementStep, Refusal};
use coracle_driver::features::Feature;
use tokio::time::Instant;

use super::Router;
use crate::server::rpc::{Failure, FailureKind};

impl Router {
    /// Checks that the setting which `command` replaces has the `expected` value. Returns a command that repeats the
    /// check when it is applied, if the cluster supports that.
    pub(crate) async fn conditional(
        &self,
        command: DirectoryCommand,
        expected: Option<Expected>,
        deadline: Instant,
    ) -> Result<DirectoryCommand, Failure> {
        let Some(expected) = expected else {
            return Ok(command);
        };
        self.catch_up(deadline).await?;
        let directory = self.cluster.directory();
        let current = directory
            .current_setting(&command)
            .map_err(FailureKind::Directory)?;
        if current.as_ref().map_or(Expected::ABSENT, value_of) != expected {
            return Err(FailureKind::Directory(Refusal::SettingChanged).into());
        }
        if !directory.uses(Feature::Safeguards) {
            return Ok(command);
        }
        Ok(DirectoryCommand::CompareAndSet {
            expected: current.as_ref().map(DirectoryCommand::encode),
            command: command.encode(),
        })
    }
}

fn value_of(setting: &DirectoryCommand) -> Expected {
    let (stored, seconds) = match setting {
        DirectoryCommand::SetTenant { quotas, .. } => {
            let named = quotas
                .iter()
                .map(|(quota, limit)| (quota.word().to_owned(), *limit));
            return Expected::quotas(&named.collect());
        }
        DirectoryCommand::Links(LinkStep::SetHookHosts { hosts, .. }) => {
            return Expected::hook_hosts(&HookHosts::new(
                hosts.iter().map(HookHost::to_string).collect(),
            ));
        }
        DirectoryCommand::Placement(PlacementStep::SetClusterRule {
            rule,
            replace_after_seconds,
        }) => (rule, *replace_after_seconds),
        DirectoryCommand::Placement(PlacementStep::SetTenantRule { rule, .. }) => (rule, None),
        _ => return Expected::ABSENT,
    };
    let mut rule = ReplicaRule::default();
    (rule.replicas, rule.min, rule.max) = (stored.replicas, stored.min, stored.max);
    Expected::placement(rule, seconds)
}
