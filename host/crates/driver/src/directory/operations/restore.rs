//! What a restore changes in the directory: fsms, routes and histories.
//!
//! An *operation* is a two-phase commit, such as a restore, that the cluster directory coordinates across fsms, its
//! *members*. A *route* is the cluster directory's record of a link. A *held* link is paused until an operator resumes
//! it. The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use std::collections::BTreeMap;

use coracle_proto::{GroupId, Index};

use super::halted::HaltedReplacer;
use crate::directory::lifecycle::FsmLifecycle;
use crate::directory::links::Linker;
use crate::directory::replicas::Placer;
use crate::directory::{
    DirectoryState, HistoryStep, LinkTarget, NewLink, Refusal, Release, Revision, RevisionKind,
};
use crate::features::Feature;
use crate::links::MIN_QUEUE_BYTES;
use crate::operations::{MemberState, Operation, OperationKind, RestoreLink, RestoreTarget};

/// Makes the changes to fsms, routes and histories that each phase of a restore requires.
pub(super) struct Restorer<'a> {
    state: &'a mut DirectoryState,
}

impl<'a> Restorer<'a> {
    pub(super) fn new(state: &'a mut DirectoryState) -> Self {
        Self { state }
    }

    pub(super) fn create_target(
        &mut self,
        index: Index,
        target: RestoreTarget,
    ) -> Result<(), Refusal> {
        match target {
            RestoreTarget::New {
                fsm,
                replicas,
                base,
                placement,
            } => {
                let name = fsm.name.clone();
                debug_assert!(self.state.fsm(&name).is_none(), "the name is reserved");
                match replicas {
                    Some(count) => FsmLifecycle::new(self.state).create_placed(
                        index,
                        *fsm,
                        count,
                        (base, true),
                    )?,
                    None => FsmLifecycle::new(self.state).create_for_restore(index, *fsm, base)?,
                };
                placement.map_or(Ok(()), |placement| {
                    Placer::new(self.state).place(name, placement).map(drop)
                })
            }
            RestoreTarget::Halted { group, base } => {
                HaltedReplacer::new(self.state).create_replacement(index, group, base)
            }
            RestoreTarget::Existing { .. } => Err(Refusal::Malformed),
        }
    }

    /// Writes the routes while a refusal can still abort the restore. With `seen` at 0 they end no hold.
    pub(super) fn commit(
        &mut self,
        (index, time): (Index, u64),
        operation: &Operation,
    ) -> Result<(), Refusal> {
        HaltedReplacer::new(self.state).replace_halted(operation)?;
        self.state.revive_tokens(operation.id);
        for (link, _) in routes_of(operation) {
            Linker::new(self.state).set_link(index, time, link)?;
        }
        for group in operation.groups() {
            self.state.operations.restored.insert(group, operation.id);
            // No replay can cross the restore, even if the member is lost before it reports.
            if let Some(kept) = self
                .state
                .histories
                .get(group)
                .and_then(|history| history.kept)
            {
                self.state
                    .histories
                    .apply(group, HistoryStep::Release(kept.upgrade, Release::Restored));
            }
        }
        Ok(())
    }

    /// Resumes each link whose ends have both committed, unless the link was given up meanwhile.
    pub(super) fn finish(&mut self, (index, time): (Index, u64), operation: &Operation) {
        for (link, ends) in routes_of(operation) {
            if let [MemberState::Done(seen), MemberState::Done(_)] = ends
                && self.state.link(link.sender, &link.link).is_some()
            {
                let resumed = Linker::new(self.state).set_link(
                    index,
                    time,
                    NewLink {
                        seen,
                        queue_bytes: None,
                        ..link
                    },
                );
                debug_assert!(resumed.is_ok(), "an existing route needs no further quota");
            }
        }
        for (member, state) in operation.restores() {
            if let (Some(group), MemberState::Done(_)) = (member.group, member.state) {
                for (hook, &bytes) in &state.ordered_hooks {
                    // The order matters more than the size. A refused hook stays held without a route.
                    let _refused = self
                        .state
                        .keep_hook_options(group, hook, bytes, true)
                        .or_else(|_| {
                            self.state
                                .keep_hook_options(group, hook, MIN_QUEUE_BYTES, true)
                        });
                }
                for hook in links_of(operation)
                    .iter()
                    .filter(|link| link.to.is_empty() && link.from == member.fsm)
                {
                    let _refused =
                        self.state
                            .keep_hook_options(group, &hook.link, hook.queue_bytes, false);
                }
            }
        }
    }

    /// Adds a restore that a member has committed at `index` to its history.
    pub(super) fn record_revision(
        &mut self,
        time: u64,
        operation: &Operation,
        group: GroupId,
        index: Index,
    ) {
        if self.state.uses(Feature::History)
            && operation.restore_of(group).is_some()
            && let Some((_, fsm)) = self.state.fsm_of(group)
        {
            let revision = Revision {
                index,
                time,
                by: operation.by.clone(),
                kind: RevisionKind::Restore,
                from: fsm.plugin,
                to: fsm.plugin,
                probation: None,
                dropped: Vec::new(),
            };
            self.state
                .histories
                .apply(group, HistoryStep::End(revision));
        }
    }
}

pub(super) fn links_of(operation: &Operation) -> &[RestoreLink] {
    match &operation.kind {
        OperationKind::Restore { links, .. } | OperationKind::RestoreAndPause { links, .. } => {
            links
        }
        _ => &[],
    }
}

/// The links of a restore, each with the states of its sender and its receiver.
fn routes_of(operation: &Operation) -> impl Iterator<Item = (NewLink, [MemberState; 2])> {
    let members = BTreeMap::from_iter(operation.members.iter().map(|member| (&member.fsm, member)));
    links_of(operation).iter().filter_map(move |link| {
        let (sender, receiver) = (members.get(&link.from)?, members.get(&link.to)?);
        let route = NewLink {
            queue_bytes: Some(link.queue_bytes),
            ..NewLink::new(sender.group?, &link.link, LinkTarget::Fsm(receiver.group?))
        };
        Some((route, [sender.state, receiver.state]))
    })
}
