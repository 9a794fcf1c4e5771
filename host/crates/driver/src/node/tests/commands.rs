//! Commands, host entries, reads, checkpoints and snapshots of one group.

use coracle_contract::Digest;
use coracle_proto::{Configuration, Envelope, LogId, Message, NodeId};

use super::rig::*;
use crate::Unfit;
use crate::links::{LinkEntry, golden};
use crate::node::Event;
use crate::payload::{Body, decode};
use crate::task::{Answer, NotApplied, Progress, Task, WaiterId};
use crate::{Write, WriteKind};

#[test]
fn a_replica_starts_only_when_its_record_is_durable() {
    let mut bench = Bench::new(&[1]);
    let out = bench.turn([bench.host()]);
    assert!(matches!(
        out.writes[0].kind,
        WriteKind::Host { born: 0, .. }
    ));
    assert!(out.started.is_empty() && bench.node.status(GROUP).is_none());

    let out = bench.persist(&out);
    assert_eq!(out.started, [GROUP]);
    assert!(bench.node.status(GROUP).is_some());
}

#[test]
fn a_removed_group_answers_its_clients_and_is_never_hosted_again() {
    let mut bench = Bench::leading();
    bench.config(|config| config.max_inflight_groups = 0);
    bench.turn([propose(1, b"waits")]);
    let out = bench.end();
    assert_eq!(out.answers, [(WaiterId(1), refused(NotApplied::NoGroup))]);
    assert_eq!(bench.persist(&out).removed, [GROUP]);

    let out = bench.turn([bench.host(), propose(2, b"late")]);
    assert!(out.writes.is_empty());
    assert_eq!(out.answers, [(WaiterId(2), refused(NotApplied::NoGroup))]);
}

#[test]
fn commands_of_one_turn_become_one_entry_with_time_seed_and_expected_waiters() {
    let mut bench = Bench::leading();
    let out = bench.turn([propose(1, b"a"), propose(2, b"b")]);
    let entry = appended(&out).pop().unwrap();
    let payload = decode(&entry.payload).unwrap();
    let Body::Commands(group) = payload.body else {
        panic!("not a group of commands");
    };
    assert_eq!(
        (group.len(), group.body(0), group.body(1)),
        (2, &b"a"[..], &b"b"[..])
    );
    assert_eq!((payload.time, payload.seed), (bench.wall, [1; 32]));
    let expect = Task::Expect {
        position: entry.id(),
        waiters: vec![Some(WaiterId(1)), Some(WaiterId(2))],
    };
    assert_eq!(out.tasks, [(GROUP, expect)]);
    let through = entry.index;
    assert_eq!(
        bench.persist(&out).tasks,
        [(GROUP, Task::Apply { through })]
    );
}

#[test]
fn time_never_runs_backwards_and_a_clock_too_far_behind_is_refused() {
    let mut bench = Bench::leading();
    bench.config(|config| config.max_clock_lag = std::time::Duration::from_secs(10));
    let noon = bench.wall;
    bench.turn([propose(1, b"a")]);
    bench.wall = noon - 9 * SECOND;
    let out = bench.turn([propose(2, b"b")]);
    assert_eq!(decode(&appended(&out)[0].payload).unwrap().time, noon);
    bench.wall = noon - 11 * SECOND;
    let out = bench.turn([propose(3, b"c")]);
    assert!(appended(&out).is_empty());
    assert!(matches!(
        &out.answers[..],
        [(WaiterId(3), Answer::NotApplied(NotApplied::Unavailable { reason }))]
            if reason.contains("11 s behind")
    ));
}

#[test]
fn deliveries_and_receipts_are_refused_for_such_a_clock_too() {
    let mut bench = Bench::leading();
    bench.config(|config| config.max_clock_lag = std::time::Duration::from_secs(10));
    bench.turn([propose(1, b"a")]);
    bench.wall -= 11 * SECOND;
    let delivery = golden::delivery(golden::header(), 2).into_body().unwrap();
    let receipts = LinkEntry::Receipts {
        link: "out".into(),
        generation: 1,
        term: 1,
        receipts: Vec::new(),
    };
    for (entry, count) in [
        (delivery, 0),
        (Body::Link(receipts), 0),
        (Body::Link(LinkEntry::HoldAll), 1),
    ] {
        let (group, waiter) = (GROUP, Some(WaiterId(2)));
        let out = bench.turn([Event::ProposeHost {
            group,
            entry,
            waiter,
        }]);
        assert_eq!(
            (appended(&out).len(), out.answers.len()),
            (count, 1 - count)
        );
    }
}

#[test]
fn receipts_that_fire_waiting_timers_list_the_founders() {
    let entry = Body::Link(LinkEntry::PriorityReceipts {
        link: "out".into(),
        generation: 1,
        term: 1,
        receipts: Vec::new(),
        wakes_commands: false,
        founders: Vec::new(),
    });
    let out = Bench::leading().turn([Event::ProposeHost {
        group: GROUP,
        entry,
        waiter: None,
    }]);
    assert!(
        matches!(&bodies(&out)[..], [Body::Link(LinkEntry::PriorityReceipts { founders, .. })] if !founders.is_empty())
    );
}

#[test]
fn a_leader_stamps_its_own_time_again_once_that_was_brought_back() {
    let mut bench = Bench::leading();
    let noon = bench.wall;
    bench.wall = noon + 365 * 24 * 3600 * SECOND;
    bench.turn([propose(1, b"a")]);
    bench.wall = noon;
    let rewind = Event::ProposeHost {
        group: GROUP,
        entry: Body::Rewind,
        waiter: None,
    };
    let out = bench.turn([rewind, propose(2, b"b")]);
    let entries = appended(&out);
    let times = entries
        .iter()
        .map(|entry| decode(&entry.payload).unwrap().time);
    assert_eq!(Vec::from_iter(times), [noon, noon]);
}

#[test]
fn commands_wait_until_the_node_has_compared_its_clock() {
    let mut bench = Bench::leading();
    let out = bench.turn([Event::Comparing(true), propose(1, b"a"), due(false)]);
    assert!(appended(&out).is_empty() && out.answers.is_empty());
    assert_eq!(appended(&bench.turn([Event::Comparing(false)])).len(), 2);
}

#[test]
fn commands_wait_while_the_worker_is_behind_and_then_share_an_entry() {
    let mut bench = Bench::leading();
    bench.config(|config| config.max_inflight_groups = 1);
    let out = bench.turn([propose(1, b"a")]);
    let first = appended(&out)[0].index;
    bench.persist(&out);
    assert!(appended(&bench.turn([propose(2, b"b")])).is_empty());
    assert!(appended(&bench.turn([propose(3, b"c")])).is_empty());
    let out = bench.turn([applied(first)]);
    assert!(matches!(
        &out.tasks[..],
        [(GROUP, Task::Expect { waiters, .. })] if waiters.len() == 2
    ));
}

#[test]
fn commands_gather_while_many_are_on_their_way_until_they_fill_an_entry_or_have_waited_long_enough()
{
    let mut bench = Bench::leading();
    bench.config(|config| config.max_group_commands = 30);
    let give = |bench: &mut Bench, count| {
        let commands = (0..count).map(|waiter| propose(waiter, b"a"));
        appended(&bench.turn(commands)).len()
    };
    assert_eq!(give(&mut bench, 20), 1);
    assert_eq!(give(&mut bench, 10), 1, "few are on their way");
    assert_eq!(give(&mut bench, 29), 0, "many are");
    assert_eq!(give(&mut bench, 1), 1, "they fill an entry");

    assert_eq!(give(&mut bench, 1), 0);
    let until = bench.node.deadline().expect("it does not wait for ever");
    assert_eq!(until, bench.now + bench.node.config.gather_time);
    bench.now = until;
    assert_eq!(give(&mut bench, 0), 1);
    assert_ne!(bench.node.deadline(), Some(until));
}

/// Returns a leader whose last entry took 2 ms and contained commands of the given number of clients.
fn behind(clients: u64) -> Bench {
    let mut bench = Bench::leading();
    let out = bench.turn((0..clients).map(|waiter| propose(waiter, b"a")));
    bench.persist(&out);
    bench.now.0 += 2 * SECOND / 1000;
    bench.turn([applied(2)]);
    bench
}

#[test]
fn a_crowd_gathers_until_a_lull_or_for_four_times_what_its_entry_took_and_a_few_clients_never_wait()
{
    let goes = |bench: &mut Bench| !appended(&bench.turn([propose(99, b"a")])).is_empty();
    assert!(goes(&mut behind(23)));

    let mut bench = behind(24);
    assert!(!goes(&mut bench));
    bench.now.0 += SECOND / 1000;
    assert_eq!(bench.node.deadline(), Some(bench.now));
    assert_eq!(appended(&bench.turn([])).len(), 1);

    let mut bench = behind(24);
    for half_milliseconds in 1..=16 {
        bench.now.0 += SECOND / 2000;
        assert_eq!(goes(&mut bench), half_milliseconds == 16);
    }
}

#[test]
fn who_does_not_lead_refuses_at_once_and_names_the_leader() {
    let mut bench = Bench::new(&[1, 2, 3]);
    bench.node.config.raft.election_timeout = std::time::Duration::from_secs(1);
    let out = bench.turn([bench.host()]);
    bench.persist(&out);
    let out = bench.turn([
        propose(1, b"a"),
        Event::Read {
            group: GROUP,
            mode: coracle_proto::ReadMode::Index,
            waiter: WaiterId(2),
        },
    ]);
    let not_leader = refused(NotApplied::NotLeader { leader: None });
    assert_eq!(
        out.answers,
        [(WaiterId(2), not_leader.clone()), (WaiterId(1), not_leader)]
            .into_iter()
            .rev()
            .collect::<Vec<_>>()
    );
}

#[test]
fn a_full_disk_refuses_commands_but_not_what_makes_room() {
    let mut bench = Bench::leading();
    let out = bench.turn([
        Event::Unfit(Unfit::Disk, true),
        propose(1, b"a"),
        due(false),
    ]);
    assert_eq!(out.answers, [(WaiterId(1), refused(NotApplied::DiskFull))]);
    assert_eq!(bodies(&out), [Body::Checkpoint]);
    let retire = Event::ProposeHost {
        group: GROUP,
        entry: Body::Retire,
        waiter: Some(WaiterId(2)),
    };
    let out = bench.turn([retire, propose(3, b"b")]);
    assert_eq!(out.answers, [(WaiterId(3), refused(NotApplied::DiskFull))]);
    assert_eq!(bodies(&out), [Body::Retire]);
}

#[test]
fn a_full_disk_lets_links_end_unless_the_worker_waits_for_room() {
    let (link, sender, generation) = (|| "out".to_owned(), golden::header().sender, 1);
    let host = |entry| Event::ProposeHost {
        group: GROUP,
        entry: Body::Link(entry),
        waiter: Some(WaiterId(1)),
    };
    let full = [(WaiterId(1), refused(NotApplied::DiskFull))];
    for entry in [
        LinkEntry::Close {
            link: link(),
            generation,
        },
        LinkEntry::CloseIfEmpty {
            link: link(),
            generation,
        },
        LinkEntry::End { sender, generation },
    ] {
        let mut bench = Bench::leading();
        let retry = host(LinkEntry::Retry { link: link() });
        let out = bench.turn([Event::Unfit(Unfit::Disk, true), retry]);
        assert_eq!(out.answers, full);
        let out = bench.turn([host(entry.clone())]);
        assert_eq!(bodies(&out), [Body::Link(entry.clone())]);
        let out = bench.turn([worker(Progress::NoRoom), host(entry)]);
        assert_eq!(out.answers, full);
    }
}

#[test]
fn a_disk_with_room_again_takes_commands_again() {
    let mut bench = Bench::leading();
    bench.turn([Event::Unfit(Unfit::Disk, true)]);
    assert!(
        bench
            .turn([Event::Unfit(Unfit::Disk, false), propose(3, b"c")])
            .answers
            .is_empty()
    );
}

#[test]
fn a_leader_without_memory_for_its_state_machine_says_so_until_it_goes_on() {
    let mut bench = Bench::leading();
    let reason = || "limits.guest_memory_bytes".to_owned();
    let starved = || refused(NotApplied::Starved { reason: reason() });
    let out = bench.turn([worker(Progress::Starved(reason())), propose(1, b"a")]);
    assert_eq!(out.answers, [(WaiterId(1), starved())]);
    let restore = Event::ProposeHost {
        group: GROUP,
        entry: Body::Activate(spec()),
        waiter: Some(WaiterId(2)),
    };
    assert_eq!(bench.turn([restore]).answers, [(WaiterId(2), starved())]);
    assert_eq!(bench.turn([applied(1), propose(3, b"b")]).answers, []);
}

#[test]
fn a_suspended_group_stays_so_when_its_halted_worker_goes_on() {
    let mut bench = Bench::leading();
    let tail = bench.node.config.max_tail_entries;
    let halted = worker(Progress::Halted("host fault".into()));
    bench.turn([worker(Progress::CheckpointFailed { tail }), halted]);
    let out = bench.turn([applied(1), propose(1, b"a")]);
    assert!(matches!(
        out.answers[..],
        [(_, Answer::NotApplied(NotApplied::Suspended { .. }))]
    ));
    let taken = snapshot(LogId { term: 1, index: 1 });
    let out = bench.turn([worker(Progress::Checkpointed(taken)), propose(2, b"b")]);
    assert_eq!(out.answers, []);
}

#[test]
fn an_urgent_checkpoint_goes_before_the_commands_that_wait() {
    let mut bench = Bench::leading();
    let out = bench.turn([propose(1, b"a"), due(true), due(true)]);
    assert!(matches!(
        bodies(&out)[..],
        [Body::Checkpoint, Body::Commands(_)]
    ));
    assert!(bodies(&bench.turn([due(true)])).is_empty());
}

#[test]
fn the_leader_proposes_create_once_when_the_worker_finds_none() {
    let mut bench = Bench::leading();
    let report = || worker(Progress::NotCreated);
    let out = bench.turn([report()]);
    assert_eq!(bodies(&out), [Body::Create(spec())]);
    assert!(bodies(&bench.turn([report()])).is_empty());
    let at = appended(&out)[0].index;
    bench.persist(&out);
    assert!(bodies(&bench.turn([applied(at)])).is_empty());
    assert_eq!(bodies(&bench.turn([report()])), [Body::Create(spec())]);
}

#[test]
fn a_read_goes_to_the_worker_with_its_read_point() {
    let mut bench = Bench::leading();
    let out = bench.turn([Event::Read {
        group: GROUP,
        mode: coracle_proto::ReadMode::Index,
        waiter: WaiterId(5),
    }]);
    let waiter = WaiterId(5);
    assert_eq!(out.tasks, [(GROUP, Task::Read { waiter, index: 1 })]);
}

#[test]
fn callers_are_left_out_only_while_the_plugin_is_known_to_ignore_them() {
    let mut bench = Bench::leading();
    let mut is_named = |before: Option<Event>| {
        let mut command = propose(1, b"x");
        if let Event::Propose { proposal, .. } = &mut command
            && let crate::Proposal::Command(it) = proposal
        {
            it.caller = Some("ann".into());
        }
        let out = bench.turn(before.into_iter().chain([command]));
        bench.persist(&out);
        matches!(bodies(&out).last(), Some(Body::Commands(it)) if it.caller(0).is_some())
    };
    let ignores = |index| Some(worker(Progress::IgnoresCallers(index)));
    let upgrade = Event::ProposeHost {
        group: GROUP,
        entry: Body::Activate(spec()),
        waiter: None,
    };
    let steps = [None, ignores(2), Some(upgrade), ignores(3), ignores(4)];
    assert_eq!(steps.map(&mut is_named), [true, false, true, true, false]);
}

#[test]
fn the_floor_rises_below_a_checkpoint_and_older_files_go_when_it_is_durable() {
    let mut bench = Bench::leading();
    bench.config(|config| config.retained_entries = 2);
    for waiter in 0..9 {
        let out = bench.turn([propose(waiter, b"x")]);
        bench.persist(&out);
    }
    let snapshot = snapshot(LogId { term: 1, index: 8 });
    let report = Progress::Checkpointed(snapshot.clone());
    let out = bench.turn([applied(8), worker(report)]);
    let compact = out.writes.iter().find_map(|write| match &write.kind {
        WriteKind::Compact { floor } => Some(floor.clone()),
        _ => None,
    });
    let floor = compact.unwrap();
    assert_eq!(
        (floor.last.index, floor.snapshot),
        (6, Some(snapshot.clone()))
    );
    assert!(out.retain.is_empty());
    assert_eq!(
        bench.persist(&out).retain,
        [(GROUP, vec![snapshot.clone()])]
    );
    let status = bench.node.status(GROUP).unwrap();
    assert_eq!((status.floor.index, status.snapshot), (6, Some(snapshot)));
}

#[test]
fn a_damaged_snapshot_of_a_leader_is_replaced_by_one_checkpoint() {
    let mut bench = Bench::leading();
    bench.config(|config| config.retained_entries = 2);
    for waiter in 0..9 {
        let out = bench.turn([propose(waiter, b"x")]);
        bench.persist(&out);
    }
    let last = LogId { term: 1, index: 8 };
    let snapshot = snapshot(last);
    let out = bench.turn([applied(8), worker(Progress::Checkpointed(snapshot))]);
    bench.persist(&out);
    let damaged = |last| Event::SnapshotDamaged { group: GROUP, last };

    // This snapshot is outdated and no longer sent.
    let older = bench.turn([damaged(LogId { term: 1, index: 7 })]);
    let first = bench.turn([damaged(last)]);
    let again = bench.turn([damaged(last)]);

    assert!(bodies(&older).is_empty());
    assert_eq!(bodies(&first), [Body::Checkpoint]);
    assert!(bodies(&again).is_empty());
}

#[test]
fn a_file_named_by_a_floor_on_its_way_to_the_disk_is_kept() {
    let mut bench = Bench::leading();
    bench.config(|config| config.retained_entries = 2);
    for waiter in 0..9 {
        let out = bench.turn([propose(waiter, b"x")]);
        bench.persist(&out);
    }
    let checkpointed = |index| {
        let snapshot = snapshot(LogId { term: 1, index });
        worker(Progress::Checkpointed(snapshot))
    };
    let out = bench.turn([applied(4), checkpointed(4)]);
    bench.persist(&out);
    for index in [6, 8] {
        bench.turn([applied(index), checkpointed(index)]);
    }

    let of_no_use = bench.turn([checkpointed(99)]);

    let [(GROUP, kept)] = &of_no_use.retain[..] else {
        panic!("{:?}", of_no_use.retain);
    };
    let mut kept: Vec<_> = kept.iter().map(|kept| kept.last.index).collect();
    kept.sort_unstable();
    assert_eq!(kept, [4, 6, 8]);
}

#[test]
fn a_snapshot_is_installed_only_with_its_file_and_restored_when_its_floor_is_durable() {
    let mut bench = Bench::new(&[1, 2, 3]);
    let out = bench.turn([bench.host()]);
    bench.persist(&out);
    let last = LogId { term: 4, index: 40 };
    let (from, to) = (replica(2), replica(1));
    let offer = |offer, to| Event::SnapshotOffered {
        offer,
        group: GROUP,
        to,
        term: 4,
        last,
    };
    let out = bench.turn([offer(1, to), offer(2, from)]);
    assert_eq!(out.offers, [(1, true), (2, false)]);

    let message = Message::Snapshot {
        meta: coracle_proto::SnapshotMeta {
            last,
            configuration: Configuration::initial([1, 2, 3].map(NodeId)),
        },
    };
    let bare = Envelope {
        group: GROUP,
        from,
        to,
        term: 4,
        message,
    };
    assert!(bench.turn([Event::Received(vec![bare])]).writes.is_empty());

    let snapshot = snapshot(last);
    let arrived = Event::SnapshotArrived {
        group: GROUP,
        from,
        to,
        term: 4,
        snapshot: snapshot.clone(),
    };
    let out = bench.turn([arrived]);
    assert!(matches!(
        &out.writes[..],
        [Write {
            kind: WriteKind::Install { .. },
            ..
        }]
    ));
    assert!(out.tasks.is_empty());
    let out = bench.persist(&out);
    assert_eq!(out.tasks[0], (GROUP, Task::Install { snapshot }));
}

#[test]
fn a_snapshot_that_was_fetched_is_of_use_once_its_last_entry_is_committed_here() {
    let mut bench = Bench::leading();
    bench.config(|config| config.retained_entries = 0);
    let appended = bench.turn([propose(1, b"a")]);
    let last = LogId { term: 1, index: 2 };
    let early = bench.turn([fetched(snapshot(last), 0)]);
    assert_eq!((early.writes, early.tasks), (vec![], vec![]));
    bench.persist(&appended);
    let out = bench.turn([fetched(snapshot(last), 0)]);
    assert!(matches!(out.writes[0].kind, WriteKind::Compact { .. }));
    assert!(matches!(out.tasks[..], [(GROUP, Task::Install { .. })]));
}

#[test]
fn a_snapshot_that_was_fetched_gives_way_to_a_later_one_on_its_way_to_the_disk() {
    let mut bench = Bench::new(&[1, 2, 3]);
    let out = bench.turn([bench.host()]);
    bench.persist(&out);
    let [lost, later] = [40, 90].map(|index| snapshot(LogId { term: 4, index }));
    let arrived = |snapshot| Event::SnapshotArrived {
        group: GROUP,
        from: replica(2),
        to: replica(1),
        term: 4,
        snapshot,
    };
    let out = bench.turn([arrived(lost.clone())]);
    bench.persist(&out);
    let installing = bench.turn([arrived(later.clone())]);

    for digest in [Digest([8; 32]), lost.digest] {
        let mut snapshot = lost.clone();
        snapshot.digest = digest;
        let out = bench.turn([fetched(snapshot, 0)]);
        assert_eq!((out.writes, out.tasks), (vec![], vec![]));
    }

    let out = bench.persist(&installing);
    assert_eq!(out.retain, [(GROUP, vec![later.clone()])]);
    assert_eq!(out.tasks[0], (GROUP, Task::Install { snapshot: later }));
}

#[test]
fn a_snapshot_that_was_fetched_for_an_earlier_replica_is_nothing_to_a_witness() {
    let mut bench = Bench::new(&[1, 2]);
    let Event::Host {
        mut configuration, ..
    } = bench.host()
    else {
        unreachable!("it is hosted");
    };
    configuration.witnesses.insert(replica(1));
    let out = bench.turn([Event::Host {
        group: GROUP,
        born: 0,
        configuration,
        base: 0,
        create: None,
    }]);
    bench.persist(&out);
    let fetched = fetched(snapshot(LogId::default()), 0);
    assert_eq!(bench.turn([fetched]).tasks, []);
}

#[test]
fn a_snapshot_that_was_fetched_for_a_removed_replica_goes() {
    let out = Bench::new(&[1, 2]).turn([fetched(snapshot(LogId::default()), 0)]);
    assert_eq!(out.retain, [(GROUP, Vec::new())]);
}

#[test]
fn commands_to_a_halted_worker_are_refused_with_its_reason() {
    let mut bench = Bench::leading();
    let out = bench.turn([worker(Progress::Halted("host fault".into()))]);
    assert!(out.fatal.is_empty());
    let out = bench.turn([propose(1, b"a")]);
    let reason = "host fault".into();
    let refusal = refused(NotApplied::Unavailable { reason });
    assert_eq!(out.answers, [(WaiterId(1), refusal)]);
}

#[test]
fn commands_wait_for_commitment_and_a_full_queue_says_that_this_is_why() {
    let mut bench = Bench::leading();
    bench.config(|config| config.max_queued_commands = 1);
    let mut config = bench.node.config.clone();
    config.raft.max_uncommitted_bytes = 1;
    bench.turn([Event::Tune(Box::new(config))]);
    let first = bench.turn([propose(1, b"a")]);
    assert_eq!(bodies(&first).len(), 1);
    assert!(bench.turn([propose(2, b"b")]).answers.is_empty());
    let out = bench.turn([propose(3, b"c")]);
    assert_eq!(
        out.answers,
        [(WaiterId(3), refused(NotApplied::Uncommitted))]
    );
    assert_eq!(
        bodies(&bench.persist(&first)).len(),
        1,
        "the one that waited"
    );
}

#[test]
fn a_snapshot_that_is_of_no_use_takes_no_other_with_it() {
    let mut bench = Bench::new(&[1, 2, 3]);
    let out = bench.turn([bench.host()]);
    bench.persist(&out);
    let arrived = |term, index| Event::SnapshotArrived {
        group: GROUP,
        from: replica(2),
        to: replica(1),
        term,
        snapshot: snapshot(LogId { term, index }),
    };
    let out = bench.turn([arrived(4, 40)]);
    bench.persist(&out);
    let out = bench.turn([arrived(3, 30)]);
    let kept = vec![snapshot(LogId { term: 4, index: 40 })];
    assert_eq!(out.retain, [(GROUP, kept)]);

    let mut bench = Bench::new(&[1, 2, 3]);
    let out = bench.turn([bench.host()]);
    bench.persist(&out);
    let vote = Message::Vote {
        kind: coracle_proto::VoteKind::Real,
        last: LogId { term: 4, index: 90 },
    };
    let envelope = Envelope {
        group: GROUP,
        from: replica(3),
        to: replica(1),
        term: 5,
        message: vote,
    };
    let out = bench.turn([Event::Received(vec![envelope])]);
    bench.persist(&out);
    assert!(bench.turn([arrived(4, 40)]).retain.is_empty());
}
