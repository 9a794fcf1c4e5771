//! Conditional replacement of quotas, webhook hosts and placement rules.
//!
//! Clients change a part of such a setting by reading and replacing the whole setting. Without a condition, concurrent
//! clients would undo each other's changes.

use coracle_proto::Index;

use super::command::DirectoryCommand as C;
use super::links::LinkStep;
use super::refusal::Refusal;
use super::replicas::PlacementStep;
use super::state::{CommandResult, DirectoryState};
use super::tenant::{DEFAULT_TENANT, Quotas};

impl DirectoryState {
    /// Returns a command like `replacement` that carries the setting's current value. Returns `None` for the quotas of
    /// an unknown tenant.
    pub fn current_setting(&self, replacement: &C) -> Result<Option<C>, Refusal> {
        let mut current = replacement.clone();
        match &mut current {
            C::SetTenant { name, quotas } => {
                *quotas = match self.tenants.get(name) {
                    Some(stored) => stored.clone(),
                    None if name == DEFAULT_TENANT => Quotas::new(),
                    None => return Ok(None),
                };
            }
            C::Links(LinkStep::SetHookHosts { tenant, hosts }) => {
                hosts.clone_from(self.hook_hosts(tenant))
            }
            C::Placement(PlacementStep::SetClusterRule {
                rule,
                replace_after_seconds,
            }) => {
                *rule = self.placement.cluster;
                *replace_after_seconds = self.placement.replace_after_seconds;
            }
            C::Placement(PlacementStep::SetTenantRule { tenant, rule }) => {
                *rule = self
                    .placement
                    .tenants
                    .get(tenant)
                    .copied()
                    .unwrap_or_default();
            }
            _ => return Err(Refusal::Malformed),
        }
        Ok(Some(current))
    }

    pub(super) fn compare_and_set(
        &mut self,
        (index, time): (Index, u64),
        expected: Option<&[u8]>,
        command: &[u8],
    ) -> CommandResult {
        let (expected, command) = (expected.map(C::decode).transpose()?, C::decode(command)?);
        let current = self.current_setting(&command)?;
        // A node resends a command whose reply is lost. A creation is never taken for such a repeat, because two
        // clients would then both believe that the tenant is theirs.
        let is_repeat = expected.is_some() && current.as_ref() == Some(&command);
        if current != expected && !is_repeat {
            return Err(Refusal::SettingChanged);
        }
        self.apply(index, time, command)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tenant::Quota;
    use super::*;

    fn quota(fsms: u64) -> C {
        C::SetTenant {
            name: "shop".into(),
            quotas: Quotas::from([(Quota::Fsms, fsms)]),
        }
    }

    fn change(from: Option<u64>, to: u64) -> C {
        C::CompareAndSet {
            expected: from.map(|fsms| quota(fsms).encode()),
            command: quota(to).encode(),
        }
    }

    #[test]
    fn a_setting_is_replaced_only_while_it_has_the_expected_value() {
        let mut state = DirectoryState::default();
        let nested = C::CompareAndSet {
            expected: None,
            command: change(None, 1).encode(),
        };
        for (command, refusal) in [
            (nested, Some(Refusal::Malformed)),
            (change(Some(1), 2), Some(Refusal::SettingChanged)),
            (change(None, 1), None),
            (change(None, 1), Some(Refusal::SettingChanged)),
            (change(Some(1), 2), None),
            (change(Some(1), 2), None),
            (change(Some(1), 3), Some(Refusal::SettingChanged)),
        ] {
            assert_eq!(state.apply(1, 0, command).err(), refusal);
        }
        assert_eq!(state.current_setting(&quota(0)), Ok(Some(quota(2))));
    }
}
