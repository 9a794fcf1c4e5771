//! The directory's plugin registry. Each node stores the registered plugins, and those that its own logs need.
//!
//! An uploaded plugin may never be used, so only the newest unused plugins are kept. A tenant that uploads many loses
//! its own before those of other tenants.
//!
//! A *revision* is an upgrade, restore or rollback in an fsm's history. The *directory* is the cluster's replicated
//! metadata, kept by Raft group 0.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::Digest;
use serde::{Deserialize, Serialize};

use super::fsm::Fsm;
use super::fsms::Fsms;
use super::history::Histories;
use super::refusal::Refusal;
use super::signatures::{MAX_SIGNERS, Signer};
use super::state::{CommandResult, DirectoryState};
use super::tenant::{Quota, tenant_of};
use crate::features::Feature;

/// The maximum total size of unused plugins, which must be the same on every node.
///
/// Beyond it, the tenant with the most unused bytes loses its oldest. The newest plugin is kept regardless of its size.
pub const MAX_UNUSED_PLUGIN_BYTES: u64 = 128 << 20;

/// The minimum size charged per plugin, which bounds the number of small plugins.
const MIN_PLUGIN_BYTES: u64 = 1 << 20;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plugin {
    pub name: String,
    pub version: String,
    pub bytes: u64,
}

/// Registers plugins and their signatures, and evicts unused plugins.
pub(super) struct PluginRegistry<'a> {
    plugins: &'a mut BTreeMap<Digest, Plugin>,
    unused: &'a mut Vec<Digest>,
    owners: &'a mut BTreeMap<Digest, BTreeSet<String>>,
    signatures: &'a mut BTreeMap<Digest, BTreeSet<Signer>>,
    signers: &'a BTreeMap<String, BTreeSet<Signer>>,
    fsms: &'a Fsms,
    histories: &'a Histories,
}

impl<'a> PluginRegistry<'a> {
    pub(super) fn new(state: &'a mut DirectoryState) -> Self {
        Self {
            plugins: &mut state.plugins,
            unused: &mut state.unused,
            owners: &mut state.owners,
            signatures: &mut state.signatures,
            signers: &state.signers,
            fsms: &state.fsms,
            histories: &state.histories,
        }
    }

    /// Registers a plugin for all tenants.
    pub(super) fn register(&mut self, digest: Digest, plugin: Plugin) -> CommandResult {
        self.owners.remove(&digest);
        self.insert(digest, plugin)
    }

    pub(super) fn insert(&mut self, digest: Digest, plugin: Plugin) -> CommandResult {
        self.plugins.insert(digest, plugin);
        // A repeated upload makes the plugin the newest again.
        self.unused.retain(|unused| *unused != digest);
        self.evict_unused();
        Ok(Vec::new())
    }

    /// Removes the tenant's ownership of the selected unused plugins, and deletes those with no other owner.
    pub(super) fn disown(&mut self, tenant: &str, which: impl Fn(&Digest) -> bool) {
        let mut free = Vec::new();
        self.owners.retain(|digest, owners| {
            if which(digest) && owners.remove(tenant) && owners.is_empty() {
                free.push(*digest);
            }
            !owners.is_empty()
        });
        for digest in free {
            self.unused.retain(|unused| *unused != digest);
            self.plugins.remove(&digest);
            self.signatures.remove(&digest);
        }
    }

    /// Forgets plugins that no fsm uses, if there are too many of them.
    pub(super) fn evict_unused(&mut self) {
        let mut unused: BTreeSet<_> = self
            .plugins
            .keys()
            .chain(self.unused.iter())
            .copied()
            .collect();
        let kept = self
            .histories
            .iter()
            .flat_map(|(_, history)| history.plugins());
        for used in self.fsms.values().flat_map(plugins).chain(kept) {
            // Stop early: thousands of fsms usually share a few plugins.
            if unused.remove(&used) && unused.is_empty() {
                break;
            }
        }
        self.unused.retain(|digest| unused.contains(digest));
        unused.retain(|digest| !self.unused.contains(digest));
        self.unused.extend(unused);
        while let Some(at) = self.next_to_evict() {
            let digest = self.unused.remove(at);
            self.plugins.remove(&digest);
            self.owners.remove(&digest);
            self.signatures.remove(&digest);
        }
    }

    /// Returns the position in `unused` of the next plugin to evict, if any.
    fn next_to_evict(&self) -> Option<usize> {
        let mut all = 0_u64;
        let mut held: BTreeMap<&str, u64> = BTreeMap::new();
        for digest in self.unused.iter() {
            let plugin = self.plugins.get(digest);
            let bytes = plugin.map_or(0, |plugin| plugin.bytes.max(MIN_PLUGIN_BYTES));
            let held = held.entry(first_owner(self.owners, digest)).or_default();
            *held = held.saturating_add(bytes);
            all = all.saturating_add(bytes);
        }
        let (_, older) = self.unused.split_last()?;
        if all <= MAX_UNUSED_PLUGIN_BYTES || older.is_empty() {
            return None;
        }
        let largest = held.into_iter().max_by_key(|(_, bytes)| *bytes);
        let largest = largest.map(|(owner, _)| owner);
        let oldest = older
            .iter()
            .position(|digest| Some(first_owner(self.owners, digest)) == largest);
        Some(oldest.unwrap_or_default())
    }

    /// Records a verified signature. Idempotent.
    pub(super) fn add_signature(&mut self, plugin: Digest, signer: Signer) -> CommandResult {
        if !self.plugins.contains_key(&plugin) {
            return Err(Refusal::UnknownPlugin { plugin });
        }
        let signatures = self.signatures.entry(plugin).or_default();
        if signatures.len() >= MAX_SIGNERS && !signatures.contains(&signer) {
            // Evict untrusted signatures, or one tenant could lock out the signers of all others.
            let trusts = |signer: &Signer| {
                self.signers
                    .values()
                    .any(|trusted| trusted.contains(signer))
            };
            if !trusts(&signer) {
                return Err(Refusal::TooManySigners);
            }
            signatures.retain(trusts);
        }
        signatures.insert(signer);
        Ok(Vec::new())
    }
}

impl DirectoryState {
    /// Returns the tenant's plugins to evict for `new`: the longest unused first, and those kept for a rollback last.
    ///
    /// # Errors
    /// Fails if the plugins in use already fill the tenant's quota.
    pub fn room_for_plugin(&self, tenant: &str, new: &Digest) -> Result<Vec<Digest>, Refusal> {
        let quotas = self.tenants.get(tenant);
        let Some(most) = quotas.and_then(|quotas| quotas.get(&Quota::Plugins)) else {
            return Ok(Vec::new());
        };
        if self.may_use(tenant, new) {
            return Ok(Vec::new());
        }
        let fsms = self.fsms_of(tenant).filter_map(|name| self.fsm(name));
        let (mut used, mut kept) = (BTreeSet::new(), BTreeSet::new());
        for fsm in fsms {
            used.extend(plugins(fsm));
            // The entry of a pending revision may still commit, even if a deposed leader has replaced its plan.
            if self.uses(Feature::Operations)
                && let Some(history) = self.histories.get(fsm.group)
            {
                used.extend(history.pending.iter().map(|revision| revision.to));
            }
            match self.histories.get(fsm.group) {
                Some(history) if history.probation().is_some() => used.extend(history.plugins()),
                Some(history) => kept.extend(history.plugins()),
                None => {}
            }
        }
        let (used, mut unused): (Vec<_>, Vec<_>) = self
            .plugins_of(tenant)
            .partition(|digest| used.contains(digest));
        let (used, all) = (used.len() as u64, (used.len() + unused.len()) as u64);
        if used >= *most {
            return Err(Refusal::OverQuota {
                tenant: tenant.to_owned(),
                quota: Quota::Plugins,
                used,
                more: 1,
                most: *most,
            });
        }
        unused.sort_by_key(|plugin| {
            (
                kept.contains(plugin),
                self.unused.iter().position(|digest| digest == plugin),
            )
        });
        let excess = usize::try_from((all + 1).saturating_sub(*most)).unwrap_or(usize::MAX);
        Ok(unused.into_iter().take(excess).collect())
    }

    /// Returns the tenants to which a plugin is restricted. Empty if all tenants may use it.
    pub fn owners_of(&self, plugin: &Digest) -> impl Iterator<Item = &String> {
        self.owners.get(plugin).into_iter().flatten()
    }

    /// Whether the tenant has uploaded the plugin for itself.
    pub fn owns(&self, tenant: &str, plugin: &Digest) -> bool {
        let owners = self.owners.get(plugin);
        owners.is_some_and(|owners| owners.contains(tenant))
    }

    /// Returns true if the plugin is registered and available to `tenant`.
    pub fn may_use(&self, tenant: &str, plugin: &Digest) -> bool {
        let is_free = !self.owners.contains_key(plugin);
        self.plugins.contains_key(plugin) && (is_free || self.owns(tenant, plugin))
    }

    /// Checks that an fsm may be upgraded to a plugin.
    ///
    /// # Errors
    /// Fails if the tenant may not use the plugin, or requires a signature that the plugin lacks.
    pub fn check_upgrade(&self, fsm: &str, plugin: Digest) -> Result<(), Refusal> {
        if !self.may_use(tenant_of(fsm), &plugin) {
            return Err(Refusal::UnknownPlugin { plugin });
        }
        self.check_signed(fsm, plugin)
    }

    /// Whether nodes that have this plugin are to keep it.
    pub fn wants_plugin(&self, plugin: &Digest) -> bool {
        // An fsm's leader may have reported a plugin that was already evicted.
        self.plugins.contains_key(plugin) || self.fsms.values().any(|fsm| fsm.plugin == *plugin)
    }

    /// Returns the tenant that is charged for an unused plugin, or an empty string for a shared plugin.
    pub fn first_owner(&self, plugin: &Digest) -> &str {
        first_owner(&self.owners, plugin)
    }
}

fn first_owner<'a>(owners: &'a BTreeMap<Digest, BTreeSet<String>>, plugin: &Digest) -> &'a str {
    owners
        .get(plugin)
        .and_then(BTreeSet::first)
        .map_or("", String::as_str)
}

/// Returns an fsm's current and planned plugins.
fn plugins(fsm: &Fsm) -> impl Iterator<Item = Digest> {
    fsm.planned.into_iter().chain([fsm.plugin])
}

#[cfg(test)]
mod tests {
    use coracle_proto::GroupId;
    use coracle_proto::Index;

    use super::super::DirectoryCommand;
    use super::super::tests::create;
    use super::*;

    const MIB: u64 = 1 << 20;
    const KV: GroupId = GroupId(9);

    fn digest(number: u8) -> Digest {
        Digest([number; 32])
    }

    fn large(number: u8, bytes: u64) -> DirectoryCommand {
        DirectoryCommand::RegisterPlugin {
            digest: digest(number),
            plugin: Plugin {
                name: "kv".into(),
                version: "1".into(),
                bytes,
            },
        }
    }

    /// The numbers of the plugins that are known.
    fn known(state: &DirectoryState) -> Vec<u8> {
        state.plugins.keys().map(|digest| digest.0[0]).collect()
    }

    fn after(commands: impl IntoIterator<Item = DirectoryCommand>) -> DirectoryState {
        let mut state = DirectoryState::default();
        for (index, command) in (KV.0..).zip(commands) {
            apply(&mut state, index, command);
        }
        state
    }

    fn apply(state: &mut DirectoryState, index: Index, command: DirectoryCommand) {
        state.apply(index, 0, command).expect("is applied");
    }

    /// The fsm `kv` runs plugin 3, which was registered first.
    fn running() -> DirectoryState {
        let mut state = after([]);
        apply(&mut state, 1, large(3, 30 * MIB));
        apply(&mut state, KV.0, create("kv"));
        state
    }

    #[test]
    fn of_unused_plugins_only_the_newest_stay() {
        let state = after((10..30).map(|number| large(number, 30 * MIB)));
        assert_eq!(known(&state), [26, 27, 28, 29]);
        let again = [10, 11, 12, 10, 13].map(|number| large(number, 50 * MIB));
        assert_eq!(known(&after(again)), [10, 13]);
    }

    #[test]
    fn any_number_of_small_plugins_does_not_stay_either() {
        let state = after((0..200).chain([77]).map(|number| large(number, 1)));
        assert_eq!(state.plugins.len(), 128);
        let mut state = after((0..127).map(|number| large(number, 1)));
        apply(&mut state, 999, large(255, 2 * MIB));
        assert_eq!(known(&state)[0], 1);
    }

    #[test]
    fn the_newest_stays_however_large_it_is() {
        let huge = [1, 2].map(|number| large(number, 2 * MAX_UNUSED_PLUGIN_BYTES));
        assert_eq!(known(&after(huge)), [2]);
    }

    #[test]
    fn a_tenant_that_uploads_much_pushes_out_its_own() {
        let upload = |number, tenant: &str| {
            let DirectoryCommand::RegisterPlugin { digest, plugin } = large(number, 30 * MIB)
            else {
                unreachable!("it is one");
            };
            DirectoryCommand::UploadPlugin {
                digest,
                plugin,
                tenant: tenant.into(),
            }
        };
        let greedy = (10..30).map(|number| upload(number, "greedy"));
        let state = after(
            [upload(1, "calm"), large(2, 30 * MIB)]
                .into_iter()
                .chain(greedy),
        );
        assert_eq!(known(&state), [1, 2, 28, 29]);
    }

    #[test]
    fn what_an_fsm_runs_or_is_to_run_stays() {
        let mut state = running();
        apply(&mut state, 10, large(4, 30 * MIB));
        let (group, plugin) = (KV, digest(4));
        apply(
            &mut state,
            11,
            DirectoryCommand::PlanUpgrade { group, plugin },
        );
        for number in 10..100 {
            apply(&mut state, 20, large(number, 200 * MIB));
        }
        assert_eq!(known(&state), [3, 4, 99]);
    }

    #[test]
    fn what_a_rollback_needs_stays_until_it_expires_however_long_the_history_is() {
        use crate::directory::{Author, HistoryStep, MAX_REVISIONS, Revision, RevisionKind};
        let mut state = running();
        let fsm = state.fsms.values().next().unwrap();
        let (group, to) = (fsm.group, fsm.plugin);
        let take = |state: &mut _, step| apply(state, 50, DirectoryCommand::Revise { group, step });
        let flood = |state: &mut _| {
            (100..103).for_each(|number| apply(state, 50, large(number, MAX_UNUSED_PLUGIN_BYTES)))
        };
        apply(&mut state, 50, large(77, 1));
        for index in 1..100 {
            let from = if index == 1 { digest(77) } else { to };
            let revision = Revision {
                index,
                time: 0,
                by: Author::Unknown,
                kind: RevisionKind::Upgrade,
                from,
                to,
                probation: None,
                dropped: Vec::new(),
            };
            take(&mut state, HistoryStep::End(revision));
        }
        flood(&mut state);
        assert!(known(&state).contains(&77));
        assert_eq!(
            state.histories.get(group).unwrap().revisions.len(),
            MAX_REVISIONS
        );

        take(&mut state, HistoryStep::Expire(1));
        flood(&mut state);
        assert!(!known(&state).contains(&77));
    }

    #[test]
    fn what_an_fsm_has_just_left_counts_as_new() {
        let mut state = running();
        apply(&mut state, 10, large(4, 90 * MIB));
        apply(&mut state, 11, large(5, 20 * MIB));
        let (group, plugin) = (KV, digest(5));
        apply(
            &mut state,
            12,
            DirectoryCommand::SetFsmPlugin { group, plugin },
        );
        assert_eq!(known(&state), [3, 4, 5]);
        apply(&mut state, 13, large(6, 30 * MIB));
        assert_eq!(known(&state), [3, 5, 6], "the one that was never used");
    }

    #[test]
    fn an_upgrade_to_a_plugin_that_is_gone_is_refused_before_it_begins() {
        let mut state = running();
        let (group, plugin) = (KV, digest(4));
        let refused = state.apply(10, 0, DirectoryCommand::PlanUpgrade { group, plugin });
        assert_eq!(refused, Err(Refusal::UnknownPlugin { plugin }));
    }

    #[test]
    fn an_fsm_that_changed_to_an_unlisted_plugin_is_noted_all_the_same() {
        let mut state = running();
        let (group, plugin) = (KV, digest(4));
        apply(
            &mut state,
            10,
            DirectoryCommand::SetFsmPlugin { group, plugin },
        );
        assert!(state.wants_plugin(&plugin));
    }
}
