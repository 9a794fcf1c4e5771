//! The mutants of consensus: elections, replication, reads, members and snapshots.

macro_rules! mutants_with_consensus {
    ($($others:tt)*) => { machines::mutants_with_machines! { $($others)*
    Election {
        VoteTwice "vote-twice"
            "A replica votes again in a term for whoever asks."
            "proto/src/election.rs":
                "vote == candidate" => "true"
        VoteNotWritten "vote-not-written"
            "A vote is not written to the log, only the term is."
            "proto/src/core.rs":
                "self.hard_state != hard_state"
                    => "self.hard_state.term != hard_state.term"
        VoteBeforeSync "vote-before-sync"
            "A vote is answered before the disk is done with it."
            "proto/src/writes.rs":
                "!log_waits && self.hard_state.is_none()" => "!log_waits"
        VoteForLowerLog "vote-for-lower-log"
            "A vote goes to a candidate whose log is behind."
            "proto/src/election.rs":
                "free && !behind;" => "free;"
        PreVoteForLowerLog "pre-vote-for-lower-log"
            "A pre-vote goes to a candidate whose log is behind."
            "proto/src/election.rs":
                "free && !behind && !self.refuses_candidates()"
                    => "free && !self.refuses_candidates()"
        PreVoteOfOldTerm "pre-vote-of-old-term"
            "A pre-vote is granted for a term that is over."
            "proto/src/election.rs":
                "term > own.term" => "true"
        PromiseBroken "promise-broken"
            "Candidates are helped although a leader counts on a promise."
            "proto/src/clock.rs":
                "self.promised.is_some_and(|until| self.now < until)" => "false"
            "proto/src/election.rs":
                "self.trusts_leader() || self.core.clock.is_promised()" => "false"
        CheckQuorumNever "check-quorum-never"
            "A leader that hears no quorum leads on."
            "proto/src/leader.rs":
                "has_quorum && !disk_stalled" => "true"
        TimeoutNowOfOldTerm "timeout-now-of-old-term"
            "An order to campaign is obeyed although its term is over."
            "proto/src/receive.rs":
                "term < self.core.term()"
                    => "term < self.core.term() && !matches!(message, Message::TimeoutNow)"
        LeadsOnInNextTerm "leads-on-in-next-term"
            "A leader that sees a higher term leads on in it (hashicorp#695)."
            "proto/src/receive.rs":
                "self.core.set_hard_state(HardState { term, vote: None }); self.become_follower(None);"
                    => "self.core.set_hard_state(HardState { term, vote: None });"
        LowerTermUnanswered "lower-term-unanswered"
            "A sender whose term is lower is not told the higher one (etcd#8243)."
            "proto/src/receive.rs":
                "self.reply_to_stale_term(from, &message);" => ""
        RefusalTermIgnored "refusal-term-ignored"
            "The higher term of a refused pre-vote is not taken over (openraft#1796)."
            "proto/src/receive.rs":
                "self.adopt(term);"
                    => "if !matches!(message, Message::VoteReply { kind: VoteKind::Pre, .. }) { self.adopt(term) }"
        LearnerGivesNoVote "learner-gives-no-vote"
            "A replica that takes itself for a learner gives no vote (etcd#10998)."
            "proto/src/election.rs":
                "free && !behind;"
                    => "free && !behind && self.core.log.configuration().is_voter(self.core.id());"
        TransferAsksFirst "transfer-asks-first"
            "The target of a transfer asks for pre-votes first (dragonboat#223)."
            "proto/src/transfer.rs":
                "self.start_election(VoteKind::Transfer);" => "return self.campaign(0);"
    }
    Replication {
        CommitOldTermByCount "commit-old-term-by-count"
            "Entries of older terms are committed by counting replicas (figure 3.7)."
            "proto/src/commit.rs":
                "core.log.term_at(index) == Some(core.term())" => "true"
        CommitUnsyncedLeader "commit-unsynced-leader"
            "A leader counts what its own disk has not finished."
            "proto/src/commit.rs":
                "core.log.durable()" => "core.log.last().index"
        CommitInOneZone "commit-in-one-zone"
            "Two voters of the same zone count as two zones."
            "proto/src/zones.rs":
                "*other == zone" => "other.is_empty()"
        WitnessCountsForZone "witness-counts-for-zone"
            "A witness, which has no payloads, counts for its zone."
            "proto/src/zones.rs":
                "&configuration.witnesses" => "&configuration.learners"
        CommitBeyondMatch "commit-beyond-match"
            "A follower takes a commit index beyond what it knows to match."
            "proto/src/commit.rs":
                "index.min(matched)" => "index.min(self.log.last().index)"
        ApplyUnsynced "apply-unsynced"
            "Committed entries are applied before the replica's own disk has them."
            "proto/src/core.rs":
                "self.commit.min(self.log.durable())" => "self.commit"
        AckBeforeSync "ack-before-sync"
            "Entries are acknowledged before the disk is done with them."
            "proto/src/follower.rs":
                "self.send_durable(to, Message::AppendReply(outcome), index);"
                    => "self.send(to, Message::AppendReply(outcome));"
        AckWholeLog "ack-whole-log"
            "A follower acknowledges its whole log, not what was checked of it."
            "proto/src/follower.rs":
                "self.reply_matched(from, matched);"
                    => "self.reply_matched(from, self.log.last().index);"
        PrevNotChecked "prev-not-checked"
            "Entries are appended whatever stands before them."
            "proto/src/follower.rs":
                "!self.log.holds(prev)" => "prev.index > self.log.last().index"
        TruncateAlways "truncate-always"
            "An append truncates what it repeats, committed or not."
            "proto/src/follower.rs":
                "entry.index >= floor && !self.log.holds(entry.id())"
                    => "entry.index > floor"
            "proto/src/follower.rs":
                "first.index <= self.commit" => "false"
        StaleAppendReply "stale-append-reply"
            "An answer to an append of an older term is believed."
            "proto/src/receive.rs":
                "term < self.core.term()"
                    => "term < self.core.term() && !matches!(message, Message::AppendReply(_))"
        NextAtMatch "next-at-match"
            "The next entry to send is the one that matches, down to number zero."
            "proto/src/progress.rs":
                "rejected.min(agree.index + 1).max(self.matched + 1)" => "agree.index"
        ProbeAsMatch "probe-as-match"
            "The index that a leader probes is taken for one that matches (CCF#5325)."
            "proto/src/progress.rs":
                "self.mode = ReplicationMode::Probe { paused: false };"
                    => "self.mode = ReplicationMode::Probe { paused: false }; self.matched = self.next - 1;"
        WitnessFirst "witness-first"
            "A witness is sent entries that no full voter has on its disk."
            "proto/src/replication.rs":
                "self.peers.values().any(|peer| peer.witness)" => "false"
        FullWindowUnasked "full-window-unasked"
            "A peer whose window is full is not asked where it stands (etcd#14633)."
            "proto/src/replication.rs":
                "self.replicate(core, from, behind);"
                    => "self.replicate(core, from, false);"
    }
    Reads {
        ReadWithoutRound "read-without-round"
            "A leader answers a read without asking whether it still leads."
            "proto/src/read_index.rs":
                "self.reads.is_duplicate(reader)"
                    => "match self.has_committed_in_term(core) { true => return core.grant(reader, core.commit), false => self.reads.is_duplicate(reader) }"
        ReadStaleEcho "read-stale-echo"
            "An echo of an older round confirms the newest (etcd#20418)."
            "proto/src/replication.rs":
                "peer.round.max(round)" => "known"
        ReadBeforeOwnCommit "read-before-own-commit"
            "A leader reads before it has committed anything in its term (etcd#7331)."
            "proto/src/read_index.rs":
                "!self.has_committed_in_term(core)" => "false"
        LeaseOfPausedClock "lease-of-paused-clock"
            "A lease is compared with the time of its last round, not with now."
            "proto/src/lease.rs":
                "clock.now + core.config.clock_drift"
                    => "clock.lease.rounds.back().map_or(clock.now, |(_, began)| *began) + core.config.clock_drift"
        LeaseKeptOnTransfer "lease-kept-on-transfer"
            "A leader reads by its lease after it told somebody to campaign (etcd-io/raft#99)."
            "proto/src/lease.rs":
                "!lease_revoked" => "true"
        ReadRefusalDropped "read-refusal-dropped"
            "A read that is refused gets no answer (openraft#1816)."
            "proto/src/read_index.rs":
                "self.out.events.push(Effect::ReadRefused { id, reason })" => ""
    }
    Membership {
        TwoChangesInFlight "two-changes-in-flight"
            "A change of members begins before the last one is committed."
            "proto/src/membership.rs":
                "actual > core.commit" => "false"
        ChangeBeforeOwnCommit "change-before-own-commit"
            "A new leader changes members before it has committed an entry (Ongaro 2015)."
            "proto/src/membership.rs":
                "return Err(RefuseReason::Change(ChangeRefusal::NotReady));" => ""
        JointIncomingOnly "joint-incoming-only"
            "In a joint configuration only the new majority counts."
            "proto/src/quorum.rs":
                "joint_committed(&configuration.voters, &configuration.outgoing, acked)"
                    => "majority_committed(&configuration.voters, acked)"
            "proto/src/quorum.rs":
                "joint_vote(&configuration.voters, &configuration.outgoing, vote)"
                    => "majority_vote(&configuration.voters, vote)"
        LearnerCounted "learner-counted"
            "Learners count towards commitment."
            "proto/src/quorum.rs":
                "joint_committed(&configuration.voters, &configuration.outgoing, acked)"
                    => "majority_committed(&configuration.members(), acked)"
        BornReused "born-reused"
            "A node that comes back is taken for the replica it once was."
            "proto/src/configuration/change.rs":
                "ReplicaId { node, born: index }" => "ReplicaId { node, born: 0 }"
        BornNotChecked "born-not-checked"
            "A replica takes messages that are addressed to an earlier one of its node."
            "proto/src/receive.rs":
                "to != own" => "to.node != own.node"
        ConfigurationNotRolledBack "configuration-not-rolled-back"
            "A configuration outlives the truncation of its entry."
            "proto/src/log.rs":
                "self.configurations.truncate(keep.max(first));" => ""
        RemovedLeaderStays "removed-leader-stays"
            "A leader whose removal is committed leads on (etcd#11038)."
            "proto/src/membership.rs":
                "leader.is_removed(&self.core)" => "false"
        JointOfAnotherKept "joint-of-another-kept"
            "A joint configuration is left only by the leader that entered it (etcd#14538)."
            "proto/src/membership.rs":
                "!due || must_defer"
                    => "!due || must_defer || core.log.term_at(current.index) != Some(core.term())"
    }
    Snapshot {
        SnapshotKeepsConfiguration "snapshot-keeps-configuration"
            "The members stay as they were when a snapshot is installed (openraft#1808)."
            "proto/src/log.rs":
                "self.configurations = vec![meta.configuration.clone()];"
                    => "self.configurations = vec![self.configuration().clone()];"
        SnapshotKeepsTail "snapshot-keeps-tail"
            "Entries above an installed snapshot stay in the log (databend#7833)."
            "host/crates/log/src/batch.rs":
                "self.set_state(group, hosted, Cause::Install, floor)"
                    => "self.set_state(group, hosted, Cause::Compact, floor)"
        SnapshotWithoutSessions "snapshot-without-sessions"
            "The session table is lost when a snapshot is installed."
            "host/crates/driver/src/fsm/replicated.rs":
                "read_header_and_keys(context, group, snapshot)?"
                    => "read_header_and_keys(context, group, snapshot).map(|(header, (_, tables))| (header, (Sessions::default(), tables)))?"
        SnapshotWithoutChain "snapshot-without-chain"
            "The outcome chain begins anew when a snapshot is installed."
            "host/crates/driver/src/fsm/replicated.rs":
                "header.chain.clone()" => "Chain::new()"
        SnapshotNotVerified "snapshot-not-verified"
            "A received snapshot file is taken without looking at its bytes."
            "host/crates/log/src/snapshot_receiver.rs":
                "reader.verify()?;" => ""
        SnapshotMovesConfiguration "snapshot-moves-configuration"
            "The index of a snapshot becomes that of its configuration (matrixone#24966)."
            "proto/src/log.rs":
                "self.configurations = vec![meta.configuration.clone()];"
                    => "self.configurations = vec![Configuration { index: meta.last.index, ..meta.configuration.clone() }];"
        SnapshotForMembersOnly "snapshot-for-members-only"
            "A replica refuses a snapshot whose configuration lacks it (etcd#13741)."
            "proto/src/snapshot.rs":
                "meta.configuration.index > last.index"
                    => "!meta.configuration.is_member(self.id())"
        SnapshotOfferedOnce "snapshot-offered-once"
            "After the transfer of a snapshot its receiver is not asked again (openraft#1829)."
            "proto/src/progress.rs":
                "self.probe(true); self.next = self.next.max(last + 1);" => ""
    }
    } };
}

pub(super) use mutants_with_consensus;
