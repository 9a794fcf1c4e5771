//! Applies directory commands under the rules of 461fb13, and translates them to equivalent current commands.
//!
//! One node may have an entry in its snapshot and another in its log, and both must reach the same state. The current
//! state also includes the eviction order of unused plugins, which the old state lacks. That order is therefore set to
//! digest order, both in snapshots and after each command.
//!
//! 461fb13 is Coracle's first release, which is named by its commit. The *cluster directory* is the cluster's metadata
//! (nodes, fsms, tenants and tokens), replicated by Raft group 0.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use coracle_contract::Digest;
use coracle_driver::directory::{DirectoryCommand as C, DirectoryState, Placement, Plugin};
use coracle_proto::{Index, NodeId};

use super::encoding::OldState;

/// The directory as 461fb13 had it after some entry.
#[derive(Debug)]
pub(super) struct OldDirectory {
    /// All plugins ever registered. The old release never evicted any.
    plugins: BTreeMap<Digest, Plugin>,
    state: DirectoryState,
}

impl OldDirectory {
    pub(super) fn of(old: OldState) -> Self {
        let mut state = DirectoryState::default();
        state.fsms = old.fsms.into_iter().collect();
        state.members = old.members;
        let plugins = old.plugins;
        let mut directory = Self { plugins, state };
        let unused = directory.unused();
        let used = directory.plugins.clone().into_iter();
        let used = used.filter(|(digest, _)| !unused.contains(digest));
        directory.state.plugins = used.collect();
        directory.register(&unused);
        directory
    }

    /// Returns the cluster directory in the current format.
    pub(super) fn state(&self) -> &DirectoryState {
        &self.state
    }

    /// Applies a command as 461fb13 did. Returns the equivalent current commands, omitting one that was refused.
    pub(super) fn apply(&mut self, index: Index, time: u64, command: C) -> Vec<C> {
        let (named, registers) = match &command {
            C::CreateFsm(new) => (Some(new.plugin), false),
            C::SetFsmPlugin { plugin, .. } => (Some(*plugin), false),
            C::RegisterPlugin { digest, plugin } => {
                self.plugins.insert(*digest, plugin.clone());
                (None, true)
            }
            C::DropFsm { .. } => (None, false),
            _ => {
                let accepted = self.by_old_rules(index, time, command.clone());
                return accepted.then_some(command).into_iter().collect();
            }
        };
        if named.is_some_and(|plugin| !self.plugins.contains_key(&plugin)) {
            return Vec::new();
        }
        let before = self.unused();
        let forgotten = named.filter(|plugin| !self.state.plugins.contains_key(plugin));
        let mut commands = self.register(&forgotten.into_iter().collect());
        let accepted = self.by_old_rules(index, time, command.clone());
        commands.extend(accepted.then_some(command));
        let unused = self.unused();
        if registers || forgotten.is_some() || unused != before {
            commands.extend(self.register(&unused));
        }
        commands
    }

    fn unused(&self) -> BTreeSet<Digest> {
        let mut unused: BTreeSet<_> = self.plugins.keys().copied().collect();
        for fsm in self.state.fsms.values() {
            unused.remove(&fsm.plugin);
        }
        unused
    }

    /// Registers these plugins again, which makes them the newest.
    fn register(&mut self, digests: &BTreeSet<Digest>) -> Vec<C> {
        let command = |digest: &Digest| {
            let (digest, plugin) = (*digest, self.plugins.get(digest)?.clone());
            Some(C::RegisterPlugin { digest, plugin })
        };
        let mut commands: Vec<_> = digests.iter().filter_map(command).collect();
        commands.retain(|command| self.state.apply(0, 0, command.clone()).is_ok());
        commands
    }

    /// Applies a command without the newer cross-checks between fsms and members. Returns whether it was accepted.
    fn by_old_rules(&mut self, index: Index, time: u64, command: C) -> bool {
        match command {
            C::CreateFsm(_) => {
                let members = mem::take(&mut self.state.members);
                let result = self.state.apply(index, time, command);
                self.state.members = members;
                result.is_ok()
            }
            C::RemoveNode { node, .. } if self.is_only_place(node) => false,
            C::SetNodeRole { .. } | C::ReplaceNode { .. } | C::RemoveNode { .. } => {
                self.without_fsms(index, time, command)
            }
            C::CompleteStaging { node, .. } => {
                let staged = self
                    .state
                    .members
                    .nodes
                    .get(&node)
                    .and_then(|member| member.staged);
                let accepted = self.without_fsms(index, time, command);
                // The staged role applies even if the replaced node's role has changed since.
                if let (Some(role), Some(node)) = (staged, self.state.members.nodes.get_mut(&node))
                {
                    node.role = role;
                }
                accepted
            }
            _ => self.state.apply(index, time, command).is_ok(),
        }
    }

    fn without_fsms(&mut self, index: Index, time: u64, command: C) -> bool {
        let fsms = mem::take(&mut self.state.fsms);
        let result = self.state.apply(index, time, command);
        self.state.fsms = fsms;
        result.is_ok()
    }

    /// Whether the first fsm that has this node as its only voter was placed there.
    fn is_only_place(&self, node: NodeId) -> bool {
        let mut fsms = self.state.fsms.values();
        let alone = fsms.find(|fsm| self.state.wanted(fsm).voters == BTreeSet::from([node]));
        alone.is_some_and(|fsm| fsm.placement != Placement::All)
    }
}
