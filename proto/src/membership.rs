//! Appends and completes membership changes (thesis §4).
//!
//! A configuration takes effect as soon as it is in the log, committed or not, and is rolled back if its entry is
//! overwritten. Irreversible steps therefore wait until the entry is committed: forgetting a member, leaving a joint
//! configuration, and stepping down as a removed leader.

use bytes::Bytes;

use crate::births;
use crate::core::Core;
use crate::leader::Leader;
use crate::progress::Progress;
use crate::raft::refuse;
use crate::role::State;
use crate::violation::Violation;
use crate::{
    ChangeRefusal, Configuration, ConfigurationChange, Effect, EntryKind, Input, ProposalId, Raft,
    RefuseReason, ReplicaId,
};

impl Raft {
    pub(crate) fn on_change_configuration(
        &mut self,
        id: ProposalId,
        change: ConfigurationChange,
    ) -> Result<(), Violation> {
        self.wake();
        if let State::Leader(leader) = &mut self.state {
            return leader.change_configuration(&mut self.core, id, &change);
        }
        let leader = self.leader();
        let input = Input::ChangeConfiguration { id, change };
        refuse(input, leader, &mut self.core.out.events);
        Ok(())
    }

    /// Acts on the committed configuration. Runs after every step, so that the current leader retries deferred work.
    pub(crate) fn advance_membership(&mut self) -> Result<(), Violation> {
        let State::Leader(leader) = &mut self.state else {
            return Ok(());
        };
        leader.drop_notified_peers(&self.core);
        if leader.is_removed(&self.core) {
            leader.hand_over(&mut self.core);
            self.become_follower(None);
            return Ok(());
        }
        leader.leave_joint(&mut self.core)
    }
}

impl Leader {
    fn change_configuration(
        &mut self,
        core: &mut Core,
        id: ProposalId,
        change: &ConfigurationChange,
    ) -> Result<(), Violation> {
        let next = match self.check_change(core, change) {
            Ok(next) => next,
            Err(reason) => {
                let payload = Bytes::new();
                core.out.events.push(Effect::Refused {
                    id,
                    reason,
                    payload,
                });
                return Ok(());
            }
        };
        while core.log.last().index + 1 < next.index {
            self.append(core, EntryKind::Noop, Bytes::new())?;
        }
        self.append_configuration(core, &next)?;
        let position = core.log.last();
        core.out.events.push(Effect::Accepted { id, position });
        Ok(())
    }

    /// Returns the requested configuration if it may be appended now. Both the previous configuration and an entry of
    /// the current term must be committed. Without the second rule, two leaders could each change one voter and produce
    /// disjoint majorities (Ongaro's 2015 correction to thesis §4.1). With the voters 1, 2, 3 and 4:
    ///
    /// ```text
    /// term 1  n1 adds n5; only n1 and n5 have the entry        voters 1 2 3 4 5
    /// term 2  n2, elected by n3 and n4, removes n1;
    ///         n2 and n3 have the entry: committed              voters   2 3 4
    /// term 3  n1 is elected by n4 and n5, whose logs are not
    ///         ahead of its own, and overwrites what n2 committed
    /// ```
    ///
    /// If n2 first has to commit an entry of term 2, n3 and n4 have that entry before n1 is removed,
    /// and both refuse n1 their votes.
    pub(crate) fn check_change(
        &self,
        core: &Core,
        change: &ConfigurationChange,
    ) -> Result<Configuration, RefuseReason> {
        let current = core.log.configuration();
        let actual = current.index;
        if let Some(expected) = change.expect.filter(|expected| *expected != actual) {
            let changed = ChangeRefusal::Changed { expected, actual };
            return Err(RefuseReason::Change(changed));
        }
        if actual > core.commit {
            let in_progress = ChangeRefusal::InProgress { index: actual };
            return Err(RefuseReason::Change(in_progress));
        }
        if self.is_transferring() {
            return Err(RefuseReason::Transferring);
        }
        if !self.has_committed_in_term(core) {
            return Err(RefuseReason::Change(ChangeRefusal::NotReady));
        }
        if core.writes.is_full() {
            return Err(RefuseReason::Busy);
        }
        let mut index = core.log.last().index + 1;
        if core.config.witnesses_born_apart {
            index =
                births::index_for(index, current, &change.changes).map_err(RefuseReason::Change)?;
        }
        let next = current.change(index, &change.changes, change.transition);
        let next = next.map_err(RefuseReason::Change)?;
        // Refuse a configuration that spans too few zones. It would take effect at once, and neither it nor any later
        // entry could be committed.
        if !core.zones.are_spanned(&next, |_| true) {
            let needed = core.zones.needed();
            return Err(RefuseReason::Change(ChangeRefusal::Zones { needed }));
        }
        Ok(next)
    }

    /// Appends a configuration. It takes effect immediately, for both replication and quorums.
    pub(crate) fn append_configuration(
        &mut self,
        core: &mut Core,
        next: &Configuration,
    ) -> Result<(), Violation> {
        if self.peers.is_empty() {
            // Start the heartbeat timer, which does not run while a leader has no peers.
            core.clock.restart_heartbeat(&core.config);
            core.clock.restart_quorum_check(&core.config);
        }
        let last = core.log.last().index;
        for id in next.members() {
            if id != core.id() && !self.peers.contains_key(&id) {
                let mut peer = Progress::new(last, next.is_witness(id));
                // Give the new peer time to reply before it can fail a quorum check.
                peer.active = true;
                self.peers.insert(id, peer);
            }
        }
        self.departing = !self.peers.keys().all(|id| next.is_member(*id));
        self.append(core, EntryKind::Configuration, next.encode())?;
        // Check the pending read rounds: with fewer voters, a round may already have a quorum and get no further
        // replies.
        self.finish_rounds(core);
        Ok(())
    }

    /// Leaves a committed joint configuration that has `auto_leave` set, even if another leader entered it.
    fn leave_joint(&mut self, core: &mut Core) -> Result<(), Violation> {
        let current = core.log.configuration();
        let due = current.is_joint() && current.auto_leave && current.index <= core.commit;
        // A new entry would delay a transfer, because the target has to receive it first.
        let must_defer = self.is_transferring() || core.writes.is_full();
        if !due || must_defer || !self.has_committed_in_term(core) {
            return Ok(());
        }
        match current.leave_joint(core.log.last().index + 1) {
            Ok(next) => self.append_configuration(core, &next),
            Err(_) => Ok(()),
        }
    }

    /// Stops replicating to removed members that were told that their removal is committed. The others are dropped at
    /// the next quorum check ([`drop_removed_peers`](Self::drop_removed_peers)).
    fn drop_notified_peers(&mut self, core: &Core) {
        if !self.departing {
            return;
        }
        let committed = core.configuration_committed().index;
        let notified = |peer: &Progress| peer.matched.min(peer.sent_commit) >= committed;
        self.peers
            .retain(|id, peer| !notified(peer) || core.is_current_or_committed_member(*id));
        let current = core.log.configuration();
        self.departing = !self.peers.keys().all(|id| current.is_member(*id));
    }

    pub(crate) fn drop_removed_peers(&mut self, core: &Core) {
        if self.departing {
            self.peers
                .retain(|id, _| core.is_current_or_committed_member(*id));
        }
    }

    /// Returns whether the current configuration is committed and has this leader as neither an incoming nor an
    /// outgoing voter.
    fn is_removed(&self, core: &Core) -> bool {
        let current = core.log.configuration();
        !current.is_voter(core.id()) && current.index <= core.commit
    }

    /// Tells the most suitable voter to campaign immediately, which saves an election timeout.
    fn hand_over(&mut self, core: &mut Core) {
        if let Some(to) = self.best_transfer_target(core) {
            self.send_timeout_now(core, to);
        }
    }
}

impl Core {
    /// The newest configuration that is known to be committed.
    pub(crate) fn configuration_committed(&self) -> &Configuration {
        self.log
            .configuration_at(self.commit)
            .expect("the commit index is at or above the floor")
    }

    fn is_current_or_committed_member(&self, id: ReplicaId) -> bool {
        self.log.configuration().is_member(id) || self.configuration_committed().is_member(id)
    }

    /// Returns whether `id` is permanently removed: the index that would have added it is committed, and the committed
    /// configuration excludes it. A removed replica id never returns.
    pub(crate) fn is_removed(&self, id: ReplicaId) -> bool {
        let committed = self.configuration_committed();
        let settled = 0 < id.born && id.born <= self.commit || id.born < committed.index;
        settled && !committed.voters.is_empty() && !committed.is_member(id)
    }

    /// Announces the configurations that are committed now.
    pub(crate) fn announce_configurations(&mut self) {
        let announced = self.announced_configuration;
        let committed = self.configuration_committed().index;
        if committed > announced {
            self.announced_configuration = committed;
            let updates = self.log.configurations(announced, committed).cloned();
            let updates =
                updates.map(|configuration| Effect::ConfigurationCommitted { configuration });
            self.out.events.extend(updates);
        }
    }
}

#[cfg(test)]
mod tests;
