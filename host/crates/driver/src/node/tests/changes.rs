//! Tests that each membership change, leadership transfer and skip gets exactly one answer.

use coracle_proto::{
    AppendOutcome, Change, ChangeRefusal, Entry, EntryKind, Envelope, GroupId, Index, Instant,
    LogId, Message, NodeId, VoteKind,
};

use super::rig::*;
use crate::SnapshotCondition;
use crate::divergence::{ChainVerdict, Finding, Quarantine};
use crate::node::{Event, Outbox};
use crate::payload::Body;
use crate::task::{Answer, NotApplied, Progress, Task, WaiterId};

#[test]
fn a_change_is_answered_with_its_index_once_it_is_committed() {
    let mut bench = Bench::leading();
    let out = bench.turn([change(1, Change::Learner(NodeId(2)))]);
    assert!(out.answers.is_empty());
    let out = bench.persist(&out);
    assert_eq!(out.answers, [(WaiterId(1), Answer::Changed { index: 2 })]);
    assert_eq!(out.configurations[0].1.learners, [born(2, 2)].into());
}

#[test]
fn a_change_that_cannot_be_is_refused_with_its_reason() {
    let mut bench = Bench::leading();
    let out = bench.turn([change(1, Change::Remove(NodeId(1)))]);
    let why = refused(NotApplied::Change(ChangeRefusal::NoVoters));
    assert_eq!(out.answers, [(WaiterId(1), why)]);
}

#[test]
fn a_change_whose_place_another_leaders_entry_takes_was_not_made() {
    let (mut bench, index) = changing();
    let entry = noop(9, index);
    let prev = LogId {
        term: 1,
        index: index - 1,
    };
    let append = |commit| Message::Append {
        prev,
        entries: vec![entry.clone()],
        commit,
    };
    let out = bench.turn([said(9, append(0))]);
    assert!(bench.persist(&out).answers.is_empty(), "not committed yet");
    let out = bench.turn([said(9, append(index))]);
    let overwritten = refused(NotApplied::Overwritten);
    assert_eq!(out.answers, [(WaiterId(1), overwritten)]);
}

#[test]
fn a_change_whose_leader_is_gone_is_unknown_after_bounded_patience() {
    let (mut bench, _) = changing();
    let higher = said(9, Message::AppendReply(AppendOutcome::Matched { index: 1 }));
    let out = bench.turn([higher]);
    bench.persist(&out);
    bench.now = Instant(3900 * SECOND / 1000);
    assert!(answers(&mut bench).is_empty());
    bench.now = Instant(4100 * SECOND / 1000);
    assert!(matches!(
        answers(&mut bench)[..],
        [(WaiterId(1), Answer::Unknown { .. })]
    ));
}

#[test]
fn a_change_is_unknown_when_its_replica_is_removed() {
    let (mut bench, _) = changing();
    let out = bench.end();
    assert!(matches!(
        out.answers[..],
        [(WaiterId(1), Answer::Unknown { .. })]
    ));
}

#[test]
fn a_transfer_without_anybody_to_lead_is_refused() {
    let mut bench = Bench::leading();
    let out = bench.turn([transfer(1, None)]);
    assert_eq!(out.answers, [(WaiterId(1), refused(NotApplied::NoTarget))]);
}

#[test]
fn a_transfer_is_answered_with_the_new_leader() {
    let mut bench = of_three();
    assert!(
        bench
            .turn([transfer(1, Some(NodeId(2)))])
            .answers
            .is_empty()
    );
    let vote = Message::Vote {
        kind: VoteKind::Transfer,
        last: LogId { term: 1, index: 9 },
    };
    let out = bench.turn([said(2, vote)]);
    bench.persist(&out);
    let heartbeat = Message::Append {
        prev: LogId { term: 1, index: 1 },
        entries: Vec::new(),
        commit: 1,
    };
    let out = bench.turn([said(2, heartbeat)]);
    let leader = replica(2);
    assert_eq!(out.answers, [(WaiterId(1), Answer::Transferred { leader })]);
}

#[test]
fn a_quarantined_leader_changes_no_members_until_it_resumes() {
    let mut bench = Bench::leading();
    let quarantine = Quarantine {
        ruling: ChainVerdict {
            index: 1,
            own: None,
            finding: Finding::Undecided,
        },
        through: 1,
        skipped: 0,
    };
    let add_learner = |waiter| change(waiter, Change::Learner(NodeId(4)));

    let out = bench.turn([worker(Progress::Quarantined(quarantine)), add_learner(1)]);

    let reason = quarantine.to_string();
    let refusal = refused(NotApplied::Unavailable { reason });
    assert_eq!(out.answers, [(WaiterId(1), refusal)]);
    let out = bench.turn([applied(1), add_learner(2)]);
    let changed = Answer::Changed { index: 2 };
    assert_eq!(bench.persist(&out).answers, [(WaiterId(2), changed)]);
}

#[test]
fn a_leader_whose_state_machine_is_halted_hands_over_to_one_after_the_other() {
    let mut bench = of_three();
    let out = bench.turn([worker(Progress::Halted("host fault".into()))]);
    let mut tries: Vec<_> = handed_to(&out).collect();
    for tenth in 1..=60 {
        bench.now = Instant(tenth * SECOND / 10);
        let out = bench.turn([heard(2), heard(3)]);
        tries.extend(handed_to(&out));
    }
    tries.dedup();
    assert_eq!(tries[..3], [2, 3, 2].map(NodeId), "{tries:?}");
}

#[test]
fn an_unfit_leader_hands_over_to_one_that_is_willing_and_tells_clients_to_try_again() {
    let mut bench = of_three();
    let unfit = Event::Unfit(crate::Unfit::Disk, true);
    let out = bench.turn([unfit, unwilling(&[2]), propose(1, b"a")]);
    assert_eq!(handed_to(&out).collect::<Vec<_>>(), [NodeId(3)]);
    let again = refused(NotApplied::Transferring);
    assert_eq!(out.answers, [(WaiterId(1), again)]);
}

#[test]
fn an_unfit_leader_stays_until_somebody_is_willing() {
    let mut bench = of_three();
    let unfit = Event::Unfit(crate::Unfit::Disk, true);
    bench.turn([unfit, unwilling(&[2, 3])]);
    for tenth in 1..50 {
        bench.now = Instant(tenth * SECOND / 10);
        let out = bench.turn([heard(2), heard(3), propose(1, b"a")]);
        assert_eq!(handed_to(&out).count(), 0);
        assert_eq!(out.answers, [(WaiterId(1), refused(NotApplied::DiskFull))]);
    }
    bench.turn([unwilling(&[3])]);
    assert_eq!(rests(&mut bench, 1).0, NodeId(2));
}

#[test]
fn an_unfit_node_has_a_low_priority_whatever_it_is_given_meanwhile() {
    let mut bench = of_three();
    let unfit = |on| Event::Unfit(crate::Unfit::Disk, on);
    bench.turn([unfit(true), Event::SetPriority(9)]);
    assert_eq!(bench.node.config.raft.priority, 2);
    bench.turn([unfit(false)]);
    assert_eq!(bench.node.config.raft.priority, 9);
}

/// Returns a leader with webhooks whose disk has just become nearly full.
fn draining() -> Bench {
    let mut bench = of_three();
    let unfit = Event::Unfit(crate::Unfit::Disk, true);
    let out = bench.turn([Event::HooksStarted(GROUP), unfit]);
    assert_eq!(handed_to(&out).count(), 0);
    assert_eq!(bench.node.groups_awaiting_drain(), [GROUP]);
    bench
}

#[test]
fn an_unfit_leader_waits_for_its_webhooks_unless_its_log_fails_or_the_drain_times_out() {
    for event in [
        Event::HooksDrained(GROUP),
        Event::Unfit(crate::Unfit::DiskExhausted, true),
        Event::Unfit(crate::Unfit::Stall, true),
    ] {
        assert_eq!(handed_to(&draining().turn([event])).count(), 1);
    }
    assert_eq!(rests(&mut draining(), 1), (NodeId(2), 600));
}

#[test]
fn a_draining_leader_accepts_commands_only_while_another_node_could_take_over() {
    let mut bench = draining();
    assert!(bench.turn([propose(1, b"a")]).answers.is_empty());
    let out = bench.turn([unwilling(&[2, 3]), propose(2, b"b")]);
    assert_eq!(out.answers, [(WaiterId(2), refused(NotApplied::DiskFull))]);
}

fn unwilling(nodes: &[u64]) -> Event {
    Event::Unwilling(nodes.iter().copied().map(NodeId).collect())
}

#[test]
fn a_leader_without_memory_hands_over_at_once_and_not_whenever_it_says_so() {
    let mut bench = of_three();
    let starved = || worker(Progress::Starved("memory".into()));
    let out = bench.turn([starved()]);
    assert_eq!(handed_to(&out).collect::<Vec<_>>(), [NodeId(2)]);
    come_back(&mut bench, 2);
    for tenth in 1..100 {
        bench.now = Instant(tenth * SECOND / 10);
        let out = bench.turn([matched(2, 3), matched(3, 3), starved()]);
        assert_eq!(handed_to(&out).count(), 0, "{tenth}");
    }
}

#[test]
fn a_leader_that_waits_for_a_snapshot_hands_over_until_its_worker_resumes() {
    let mut bench = of_three();
    let out = bench.turn([worker(Progress::WaitingForSnapshot)]);
    assert_eq!(handed_to(&out).collect::<Vec<_>>(), [NodeId(2)]);
    come_back(&mut bench, 2);
    bench.turn([worker(Progress::Applied(0))]);
    for second in 1..30 {
        bench.now = Instant(second * SECOND);
        let out = bench.turn([matched(2, 3), matched(3, 3)]);
        assert_eq!(handed_to(&out).count(), 0, "{second}");
    }
}

#[test]
fn a_leader_with_a_corrupt_snapshot_hands_over_only_if_its_majority_needs_the_snapshot() {
    let mut bench = of_three();
    bench.config(|config| config.retained_entries = 0);
    for waiter in 0..4 {
        let out = bench.turn([propose(waiter, b"x")]);
        bench.persist(&out);
    }
    let reply = |node, outcome| from_node(node, 1, Message::AppendReply(outcome));
    let current = || reply(2, AppendOutcome::Matched { index: 5 });
    let last = LogId { term: 1, index: 5 };
    bench.turn([current()]);
    let out = bench.turn([applied(5), worker(Progress::Checkpointed(snapshot(last)))]);
    bench.persist(&out);
    let damaged = || Event::SnapshotDamaged { group: GROUP, last };
    let out = bench.turn([damaged()]);
    bench.persist(&out);
    let behind = || {
        let (rejected, hint) = (5, LogId { term: 1, index: 1 });
        reply(3, AppendOutcome::Rejected { rejected, hint })
    };
    assert_eq!(bench.turn([behind()]).snapshots.len(), 1);
    bench.turn([damaged()]);
    let condition = |bench: &Bench| bench.node.status(GROUP).unwrap().snapshot_condition;
    assert_eq!(condition(&bench), SnapshotCondition::Damaged);

    for step in 1..40 {
        bench.now = Instant(step * SECOND / 10);
        assert_eq!(bench.turn([behind()]).leadership, []);
    }
    let transferee = |bench: &Bench| bench.node.status(GROUP).unwrap().raft.transferee;
    assert_eq!(condition(&bench), SnapshotCondition::BlocksCommits);
    assert_eq!(transferee(&bench), None);
    bench.turn([damaged()]);
    assert_eq!(transferee(&bench), Some(replica(2)));
}

#[test]
fn leadership_that_comes_back_to_a_halted_state_machine_stays_for_longer_each_time() {
    let mut bench = of_three();
    bench.turn([worker(Progress::Halted("host fault".into()))]);
    for (term, to, rest) in [(2, 3, 100), (4, 2, 200), (6, 3, 400)] {
        come_back(&mut bench, term);
        assert_eq!(rests(&mut bench, term + 1), (NodeId(to), rest));
    }
    come_back(&mut bench, 8);
    let out = bench.turn([matched(2, 9), matched(3, 9), Event::PeerUp(NodeId(3))]);
    let handed: Vec<_> = handed_to(&out).collect();
    assert_eq!(handed, [NodeId(2)], "somebody may be able to serve now");
}

/// Lets another node become leader in this term and immediately transfer leadership back, because it cannot serve
/// either. Each term has one entry.
fn come_back(bench: &mut Bench, term: u64) {
    let prev = LogId {
        term: term - 1,
        index: term - 1,
    };
    let vote = Message::Vote {
        kind: VoteKind::Transfer,
        last: LogId { index: 99, ..prev },
    };
    let out = bench.turn([said(term, vote)]);
    bench.persist(&out);
    let append = Message::Append {
        prev,
        entries: vec![noop(term, term)],
        commit: prev.index,
    };
    let out = bench.turn([said(term, append)]);
    bench.persist(&out);
    let out = bench.turn([said(term, Message::TimeoutNow)]);
    bench.persist(&out);
    let granted = Message::VoteReply {
        kind: VoteKind::Transfer,
        granted: true,
    };
    let out = bench.turn([said(term + 1, granted)]);
    assert!(out.leadership.iter().any(|change| change.leads));
    assert_eq!(handed_to(&out).count(), 0);
    bench.persist(&out);
}

/// Returns the target of the next leadership transfer, and the delay before it in tenths of a second.
fn rests(bench: &mut Bench, term: u64) -> (NodeId, u64) {
    let began = bench.now.0;
    let mut tenths = 0;
    loop {
        tenths += 1;
        bench.now = Instant(began + tenths * SECOND / 10);
        let out = bench.turn([matched(2, term), matched(3, term)]);
        if let Some(to) = handed_to(&out).next() {
            return (to, tenths);
        }
    }
}

/// Simulates a follower that acknowledges the log up to this term's entry.
fn matched(from: u64, term: u64) -> Event {
    let outcome = AppendOutcome::Matched { index: term };
    from_node(from, term, Message::AppendReply(outcome))
}

const OPERATOR: WaiterId = WaiterId(1);
const RELEASE: (GroupId, Task) = (GROUP, Task::Release { waiter: OPERATOR });

/// Requests a skip of entry 2, and acknowledges the hold as a worker with the given applied index.
fn skip(bench: &mut Bench, applied: Index) -> Outbox {
    let (group, index, waiter) = (GROUP, 2, OPERATOR);
    let out = bench.turn([Event::Skip {
        group,
        index,
        waiter,
    }]);
    assert_eq!(bodies(&out), []);
    assert_eq!(out.tasks, [(group, Task::Hold { waiter, index })]);
    bench.turn([worker(Progress::Held { waiter, applied })])
}

#[test]
fn an_entry_that_the_worker_has_applied_without_saying_so_yet_is_not_skipped() {
    let out = skip(&mut Bench::leading(), 2);
    assert_eq!(bodies(&out), []);
    assert_eq!(out.tasks, [RELEASE]);
    let reason = "entry 2 is already applied on this node".into();
    let refusal = refused(NotApplied::Unavailable { reason });
    assert_eq!(out.answers, [(OPERATOR, refusal)]);
}

#[test]
fn an_entry_is_skipped_while_the_state_machine_is_halted_and_then_commands_are_taken_again() {
    let mut bench = Bench::leading();
    bench.turn([worker(Progress::Halted("host fault".into()))]);
    let out = skip(&mut bench, 1);
    assert_eq!(bodies(&out), [Body::Skip { index: 2 }]);
    assert!(out.answers.is_empty() && out.tasks.is_empty());
    let out = bench.persist(&out);
    assert_eq!(out.answers, [(OPERATOR, Answer::Changed { index: 2 })]);
    assert_eq!(out.tasks, [(GROUP, Task::Apply { through: 2 }), RELEASE]);

    assert_eq!(bench.turn([propose(2, b"a")]).answers.len(), 1);
    let out = bench.turn([applied(2), propose(3, b"a")]);
    assert_eq!((out.answers.len(), bodies(&out).len()), (0, 1));
}

#[test]
fn a_deposed_leader_holds_until_a_later_term_has_ruled_its_skip_out() {
    let mut bench = of_three();
    let out = bench.turn([propose(2, b"a")]);
    bench.persist(&out);
    let out = skip(&mut bench, 1);
    assert_eq!(appended(&out)[0].index, 3);
    bench.persist(&out);
    let append = |commit| Message::Append {
        prev: LogId { term: 1, index: 1 },
        entries: vec![noop(9, 2)],
        commit,
    };
    let out = bench.turn([said(9, append(1))]);
    assert!(!out.tasks.contains(&RELEASE) && !bench.persist(&out).tasks.contains(&RELEASE));

    let out = bench.turn([said(9, append(2))]);

    assert_eq!(out.tasks, [(GROUP, Task::Apply { through: 2 }), RELEASE]);
}

#[test]
fn a_follower_holds_for_its_leaders_skip_until_the_lease_ends() {
    let mut bench = Bench::new(&[1, 2, 3]);
    let out = bench.turn([bench.host()]);
    bench.persist(&out);
    let (group, index, waiter) = (GROUP, 2, OPERATOR);
    let out = bench.turn([Event::Hold {
        group,
        index,
        waiter,
    }]);
    assert_eq!(out.tasks, [(group, Task::Hold { waiter, index })]);
    assert!(out.answers.is_empty());
    let out = bench.turn([worker(Progress::Held { waiter, applied: 1 })]);
    assert_eq!(out.answers, [(waiter, Answer::Changed { index })]);

    bench.now = Instant(19 * SECOND);
    assert_eq!(bench.turn([]).tasks, []);
    bench.now = Instant(20 * SECOND);
    assert_eq!(bench.turn([]).tasks, [RELEASE]);
}

#[test]
fn a_leader_takes_no_snapshot_in_while_its_skip_is_undecided() {
    let mut bench = of_three();
    let out = bench.turn([propose(2, b"a")]);
    bench.persist(&out);
    bench.turn([from_node(
        2,
        1,
        Message::AppendReply(AppendOutcome::Matched { index: 2 }),
    )]);
    skip(&mut bench, 1);

    let snapshot = snapshot(LogId { term: 1, index: 2 });
    let out = bench.turn([fetched(snapshot, 0)]);

    assert_eq!(out.tasks, []);
}

#[test]
fn an_entry_that_was_applied_meanwhile_is_not_skipped() {
    let mut bench = Bench::leading();
    let out = bench.turn([propose(1, b"a")]);
    bench.persist(&out);
    let skip = Event::Skip {
        group: GROUP,
        index: 2,
        waiter: WaiterId(2),
    };
    let out = bench.turn([applied(2), skip]);
    assert_eq!(bodies(&out), []);
    let reason = "entry 2 is already applied on this node".into();
    let refusal = refused(NotApplied::Unavailable { reason });
    assert_eq!(out.answers, [(WaiterId(2), refusal)]);
}

#[test]
fn only_a_leader_has_an_entry_skipped() {
    let mut bench = Bench::new(&[1, 2, 3]);
    let out = bench.turn([bench.host()]);
    bench.persist(&out);
    let skip = Event::Skip {
        group: GROUP,
        index: 2,
        waiter: WaiterId(1),
    };
    let not_leader = refused(NotApplied::NotLeader { leader: None });
    assert_eq!(bench.turn([skip]).answers, [(WaiterId(1), not_leader)]);
}

fn handed_to(out: &Outbox) -> impl Iterator<Item = NodeId> {
    let told = out.sends.iter();
    let told = told.filter(|envelope| envelope.message == Message::TimeoutNow);
    told.map(|envelope| envelope.to.node)
}

fn noop(term: u64, index: u64) -> Entry {
    Entry {
        term,
        index,
        kind: EntryKind::Noop,
        payload: bytes::Bytes::new(),
    }
}

fn heard(from: u64) -> Event {
    let outcome = AppendOutcome::Matched { index: 1 };
    Event::Received(vec![Envelope {
        group: GROUP,
        from: replica(from),
        to: replica(1),
        term: 1,
        message: Message::AppendReply(outcome),
    }])
}

/// Returns the leader of three voters, with its first entry committed.
fn of_three() -> Bench {
    let mut bench = Bench::new(&[1, 2, 3]);
    let out = bench.turn([bench.host()]);
    bench.persist(&out);
    let out = bench.turn([Event::Campaign { group: GROUP }]);
    bench.persist(&out);
    let granted = |kind| Message::VoteReply {
        kind,
        granted: true,
    };
    let out = bench.turn([said(1, granted(VoteKind::Pre))]);
    bench.persist(&out);
    let out = bench.turn([said(1, granted(VoteKind::Real))]);
    bench.persist(&out);
    bench.turn([heard(2), heard(3)]);
    bench
}

/// Returns the leader of three voters with an uncommitted membership change, and the index of that change.
fn changing() -> (Bench, u64) {
    let mut bench = of_three();
    let out = bench.turn([change(1, Change::Learner(NodeId(4)))]);
    assert!(out.answers.is_empty(), "{:?}", out.answers);
    bench.persist(&out);
    (bench, appended(&out)[0].index)
}

/// Builds a message from node 2.
fn said(term: u64, message: Message) -> Event {
    from_node(2, term, message)
}

fn from_node(node: u64, term: u64, message: Message) -> Event {
    Event::Received(vec![Envelope {
        group: GROUP,
        from: replica(node),
        to: replica(1),
        term,
        message,
    }])
}

fn answers(bench: &mut Bench) -> Vec<(WaiterId, Answer)> {
    bench.turn([]).answers
}
