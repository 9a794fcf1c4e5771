//! Tests what a quarantined worker refuses, and what ends the quarantine.

use std::time::Duration;

use coracle_contract::Digest;
use coracle_proto::{Index, Instant, NodeId};

use super::rig::*;
use crate::divergence::{ChainReport, ChainVerdict, Comparisons, Finding};
use crate::fsm::WorkerState;
use crate::payload::Body;
use crate::task::{Answer, Progress, Report, Task};

fn head(rig: &Rig, index: Index) -> Option<Digest> {
    rig.worker.published().testimony(index).unwrap().head
}

fn rule(rig: &mut Rig, own: Option<Digest>, finding: Finding) {
    rule_at(rig, 2, own, finding);
}

fn rule_at(rig: &mut Rig, index: Index, own: Option<Digest>, finding: Finding) {
    rig.tell(Task::Rule(ChainVerdict {
        index,
        own,
        finding,
    }));
}

fn quarantined(finding: Finding) -> (Rig, Option<Digest>) {
    let mut rig = Rig::created(&[]);
    rig.commands(&["put a 1"]);
    rig.checkpoint();
    let own = head(&rig, 2);
    rule(&mut rig, own, finding);
    (rig, own)
}

#[test]
fn a_quarantined_replica_applies_answers_and_gives_nothing_until_it_is_found_right() {
    let (mut rig, own) = quarantined(Finding::Undecided);
    assert!(matches!(
        rig.commands(&["put a 2"])[..],
        [Answer::Unknown { .. }]
    ));
    assert!(rig.query("get a").is_err());
    assert_eq!(
        (rig.status().applied, rig.status().gives_snapshots_through()),
        (3, 0)
    );
    rule(&mut rig, own, Finding::Right);
    assert_eq!(rig.ask("get a"), "2");
    assert!(
        rig.reports
            .contains(&Report::Progress(Progress::Applied(4)))
    );
}

#[test]
fn its_own_snapshot_does_not_end_a_quarantine_and_the_removal_of_the_fsm_does() {
    let (mut rig, _) = quarantined(Finding::Outvoted(None));
    let snapshot = rig.last_snapshot().unwrap();
    rig.worker.push(Task::Install { snapshot });
    rig.run();
    assert!(rig.status().quarantine().is_some());
    rig.host(Body::Retire);
    assert_eq!(rig.status().state, WorkerState::Retired);
}

/// Returns a replica that is stopped at a checkpoint whose image is not saved yet, and the checkpoint's index.
fn undecided_while_saving() -> (Rig, Index) {
    let mut rig = Rig::imaged(0, &[]);
    rig.commands(&["put a 1"]);
    rig.saver_is_slow = true;
    let position = rig.append_host(&Body::Checkpoint);
    rig.apply(position, 0);
    let index = position.index;
    assert_eq!(head(&rig, index), None);
    rule_at(&mut rig, index, None, Finding::Undecided);
    assert!(rig.status().quarantine().is_some());
    (rig, index)
}

#[test]
fn a_replica_that_was_stopped_while_saving_a_checkpoint_still_votes_on_it() {
    let (mut rig, index) = undecided_while_saving();

    rig.worker
        .saver()
        .run(|| panic!("the saver is throttled while the fsm waits for it"));
    rig.tell(Task::Saved);

    let own = head(&rig, index);
    assert!(own.is_some());
    assert_eq!(rig.status().gives_snapshots_through(), 0);
    rule_at(&mut rig, index, own, Finding::Right);
    assert_eq!(rig.ask("get a"), "1");
}

#[test]
fn a_save_that_failed_during_a_quarantine_is_repeated_afterwards() {
    let (mut rig, index) = undecided_while_saving();
    rig.snapshots.set_full(true);
    rig.worker.saver().run(|| {});
    rig.tell(Task::Saved);
    rig.snapshots.set_full(false);

    rule_at(&mut rig, index, None, Finding::Right);

    let status = rig.status();
    assert_eq!(
        (status.state, status.snapshot_index),
        (WorkerState::Running, index)
    );
}

#[test]
fn a_save_that_failed_during_a_quarantine_is_repeated_once_there_is_disk_space() {
    let (mut rig, index) = undecided_while_saving();
    rig.snapshots.set_full(true);
    rig.worker.saver().run(|| {});
    rig.tell(Task::Saved);
    rig.tell(Task::Retry);
    assert_eq!(head(&rig, index), None);
    assert!(rig.reports.contains(&Report::Progress(Progress::NoRoom)));

    rig.snapshots.set_full(false);
    rig.tell(Task::Retry);

    let own = head(&rig, index);
    assert!(own.is_some() && rig.status().quarantine().is_some());
    rule_at(&mut rig, index, own, Finding::Right);
    assert_eq!(rig.status().state, WorkerState::Running);
}

#[test]
fn a_replica_that_takes_an_image_during_a_replay_still_reports_its_quarantine() {
    let (mut rig, index) = undecided_while_saving();
    let applier = rig.worker.applier();
    applier.rebuild_instance().unwrap();
    applier
        .guest_mut()
        .live_mut()
        .unwrap()
        .advance_to(index + 1, 0);

    // The run that takes the image publishes the worker's state again only when it ends.
    applier.guest_mut().freeze().unwrap();

    let report = rig.worker.published().testimony(index).unwrap();
    assert!(report.quarantine.is_some());
}

#[test]
fn a_replica_that_restarts_before_it_has_saved_the_disputed_checkpoint_still_votes_on_it() {
    let (mut rig, index) = undecided_while_saving();
    let (mut other, _) = undecided_while_saving();
    other.saver_is_slow = false;
    other.run();
    rig.append_commands(&[("put a 2", None)]);

    rig.saver_is_slow = false;
    rig.restart();

    let own = head(&rig, index);
    assert!(own.is_some());
    assert_eq!(own, head(&other, index));
    let status = rig.status();
    assert_eq!(
        (status.applied, status.gives_snapshots_through()),
        (index, 0)
    );
    assert!(rig.query("get a").is_err());
    rule_at(&mut rig, index, own, Finding::Right);
    assert_eq!(rig.ask("get a"), "2");
}

/// Returns a replica that has applied ten commands after a checkpoint at entry 2, and is then stopped at entry 5.
fn stopped_after_a_checkpoint(finding: Finding) -> Rig {
    let mut rig = Rig::created(&[]);
    rig.checkpoint();
    for value in 0..10 {
        rig.commands(&[&format!("put a {value}")]);
    }
    let own = head(&rig, 5);
    rule_at(&mut rig, 5, own, finding);
    rig
}

#[test]
fn an_undecided_replica_recomputes_its_heads_after_a_restart_without_resuming() {
    let mut rig = stopped_after_a_checkpoint(Finding::Undecided);
    let heads = |rig: &Rig| (2..=13).map(|index| head(rig, index)).collect::<Vec<_>>();
    let before = heads(&rig);
    rig.append_commands(&[("put a late", None)]);
    let snapshot = rig.last_snapshot().unwrap();
    rig.reports = vec![Report::Progress(Progress::Checkpointed(snapshot))];

    rig.restart();

    assert_eq!(heads(&rig), before);
    let status = rig.status();
    assert_eq!((status.applied, status.memory_bytes), (12, 0));
    let has_resumed = |report| matches!(report, &Report::Progress(Progress::Applied(_)));
    assert!(!rig.reports.iter().any(has_resumed));
}

#[test]
fn an_undecided_replica_recomputes_the_head_at_a_portable_snapshot_after_a_restart() {
    let (mut rig, _) = quarantined(Finding::Undecided);
    let before = head(&rig, 3);
    rig.restart();
    assert!(before.is_some());
    assert_eq!(head(&rig, 3), before);
}

#[test]
fn an_undecided_replica_repeats_a_replay_that_has_failed() {
    let mut rig = stopped_after_a_checkpoint(Finding::Undecided);
    let (before, plugin) = (head(&rig, 12), spec(&[]).plugin);
    rig.machines.set_present(plugin, false);
    rig.restart();
    assert_eq!(head(&rig, 12), None);

    rig.machines.set_present(plugin, true);
    rig.tell(Task::Retry);

    assert_eq!(head(&rig, 12), before);
}

#[test]
fn a_halted_replica_offers_its_entry_for_skipping_again_after_a_quarantine() {
    let mut rig = Rig::created(&[]);
    rig.commands(&["put a 1"]);
    rig.commands(&["host-fault"]);
    let own = head(&rig, 2);
    rule(&mut rig, own, Finding::Undecided);
    assert_eq!(rig.status().stuck, None);

    rule(&mut rig, own, Finding::Right);

    assert_eq!(rig.status().stuck, Some(3));
}

#[test]
fn an_outvoted_replica_replays_nothing_after_a_restart() {
    let mut rig = stopped_after_a_checkpoint(Finding::Outvoted(None));
    rig.restart();
    assert_eq!(rig.status().applied, 2);
}

#[test]
fn an_undecided_replica_votes_with_the_chain_that_lacks_a_skipped_entry() {
    let mut rig = stopped_after_a_checkpoint(Finding::Undecided);
    let before = head(&rig, 5);

    rig.host(Body::Skip { index: 4 });

    let report = |rig: &Rig| rig.worker.published().testimony(5).unwrap();
    assert_ne!(report(&rig).head, before);
    assert_eq!(
        report(&rig),
        ChainReport {
            applied: 12,
            quarantine: rig.status().quarantine(),
            ..report(&rig.twin())
        }
    );
}

#[test]
fn a_ruling_about_another_head_is_ignored() {
    let mut rig = Rig::created(&[]);
    rule(&mut rig, None, Finding::Undecided);
    rig.commands(&["put a 1"]);
    rule(&mut rig, Some(Digest([9; 32])), Finding::Outvoted(None));
    assert_eq!(rig.status().state, WorkerState::Running);
}

#[test]
fn of_old_heads_only_those_at_round_indexes_are_kept() {
    let mut rig = Rig::created(&[]);
    for _ in 0..2400 {
        rig.commands(&["put a 1"]);
    }
    assert_eq!(
        [255, 256, 400, 2402].map(|index| head(&rig, index).is_some()),
        [false, true, true, false]
    );
}

#[test]
fn an_fsm_at_rest_is_compared_rarely_and_a_replica_that_never_heals_costs_few_checkpoints() {
    let mut leader = Rig::created(&[]);
    leader.commands(&["put a 1"]);
    leader.checkpoint();
    let rounds = |other: &Rig| {
        let (mut comparisons, own, mut counts) = (Comparisons::default(), leader.status(), (0, 0));
        for now in (0..600).map(|second| Instant(0) + Duration::from_secs(second)) {
            for (_, index) in comparisons.due(now, [&own]) {
                let said = [(1, &leader), (2, other)].map(|(node, rig)| {
                    (
                        NodeId(node),
                        rig.worker.published().testimony(index).unwrap(),
                    )
                });
                counts.0 += 1;
                counts.1 += u32::from(comparisons.heard(now, &own, index, &said.into()));
            }
        }
        counts
    };
    assert_eq!(rounds(&leader), (20, 0));
    assert_eq!(rounds(&quarantined(Finding::Outvoted(None)).0), (599, 9));
}

#[test]
fn a_replica_that_lags_is_compared_where_it_is() {
    let (mut leader, behind) = (Rig::created(&[]), Rig::created(&[]));
    leader.commands(&["put a 1"]);
    let (mut comparisons, own, mut asked) = (Comparisons::default(), leader.status(), Vec::new());
    for _ in 0..5 {
        for (_, index) in comparisons.due(Instant(0), [&own]) {
            let said = [(1, &leader), (2, &behind)].map(|(node, rig)| {
                (
                    NodeId(node),
                    rig.worker.published().testimony(index).unwrap(),
                )
            });
            comparisons.heard(Instant(0), &own, index, &said.into());
            asked.push(index);
        }
    }
    assert_eq!(asked, [2, 1, 2, 1]);
}

#[test]
fn a_replica_that_was_outvoted_meanwhile_is_not_set_free() {
    let (mut rig, own) = quarantined(Finding::Outvoted(None));
    rule(&mut rig, own, Finding::Right);
    assert!(rig.status().quarantine().is_some());
    rule(&mut rig, own, Finding::Reinstated);
    assert_eq!(rig.ask("get a"), "1");
}
