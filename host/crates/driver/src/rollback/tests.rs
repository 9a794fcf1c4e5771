mod directory;

use std::time::Duration;

use coracle_contract::Digest;
use coracle_proto::{GroupId, Index};

use super::probations::{
    AutomaticRollback, MAX_ATTEMPTS, MAX_TASKS, ProbationFailure, ProbationTask,
    ProbationTaskError, ProbationTaskKind, Probations,
};
use super::retention::{LocalRevisions, RetainedRange, Retention, RetentionTask};
use super::revising::{PendingRevision, ProposalOutcome, settle};
use super::trials::{Trial, TrialResult, Trials};
use super::*;
use crate::directory::tests::create;
use crate::directory::{
    Author, DirectoryCommand, DirectoryState, History, HistoryStep, Plugin, Probation,
    ProbationEnd, Release, Revision, RevisionKind,
};
use crate::features::Feature;
use crate::fsm::Pause;
use crate::payload::{Attachment, Body};

const GROUP: GroupId = GroupId(9);
const OLD: Digest = Digest([3; 32]);
const NEW: Digest = Digest([4; 32]);
const SECOND: u64 = 1_000_000_000;

/// The index of the upgrade, which happens at second 100.
const UPGRADE: Index = 10;

const LEADER: Replica = Replica {
    leads: true,
    applied: 20,
    plugin: NEW,
    calls: 0,
    failed: 0,
    made_dormant: 0,
    dormant_due: 0,
    upgraded: None,
    replaced: 0,
    next_timer: None,
    pause: Pause::Never,
};

const FOLLOWER: Replica = Replica {
    leads: false,
    ..LEADER
};

const BROKEN: Replica = Replica {
    made_dormant: 1,
    ..LEADER
};

fn at(seconds: u64) -> Now {
    Now {
        time: seconds * SECOND,
        uptime: Duration::from_secs(seconds),
    }
}

fn revision(index: Index, kind: RevisionKind, (from, to): (Digest, Digest)) -> Revision {
    Revision {
        index,
        time: 100 * SECOND,
        by: Author::Unknown,
        kind,
        from,
        to,
        probation: None,
        dropped: Vec::new(),
    }
}

fn restore() -> Revision {
    revision(15, RevisionKind::Restore, (NEW, NEW))
}

fn note(directory: &mut DirectoryState, group: GroupId, step: HistoryStep) {
    let command = DirectoryCommand::Revise { group, step };
    directory.apply(99, 0, command).unwrap();
}

/// Returns a directory with the given number of fsms, each upgraded with a one-minute probation.
fn upgraded(fsms: u64) -> DirectoryState {
    let mut directory = DirectoryState::default();
    directory.features.insert(Feature::History.name().into());
    for digest in [OLD, NEW] {
        let plugin = Plugin {
            name: "kv".into(),
            version: "1".into(),
            bytes: 1,
        };
        let register = DirectoryCommand::RegisterPlugin { digest, plugin };
        directory.apply(1, 0, register).unwrap();
    }
    let upgrade = Revision {
        probation: Some(Probation {
            percent: 10,
            min_calls: 20,
            duration_ms: 60_000,
            end: None,
        }),
        ..revision(UPGRADE, RevisionKind::Upgrade, (OLD, NEW))
    };
    for group in GROUP.0..GROUP.0 + fsms {
        let created = create(&format!("kv{group}"));
        directory.apply(group, 0, created).unwrap();
        let step = HistoryStep::End(upgrade.clone());
        note(&mut directory, GroupId(group), step);
    }
    directory
}

fn after(steps: impl IntoIterator<Item = HistoryStep>) -> DirectoryState {
    let mut directory = upgraded(1);
    steps
        .into_iter()
        .for_each(|step| note(&mut directory, GROUP, step));
    directory
}

fn history(directory: &DirectoryState) -> &History {
    directory.histories.get(GROUP).unwrap()
}

fn errand(probations: &mut Probations, seconds: u64, replica: Replica) -> Option<ProbationTask> {
    let errands = probations.poll(at(seconds), &upgraded(1), |_| Some(replica));
    errands.into_iter().next()
}

fn first_duty(seconds: u64, replica: Replica) -> Option<ProbationTaskKind> {
    errand(&mut Probations::default(), seconds, replica).map(|task| task.duty)
}

fn setback(is_final: bool) -> Result<(), ProbationTaskError> {
    let reason = "no".into();
    Err(ProbationTaskError { is_final, reason })
}

#[test]
fn a_probation_fails_by_its_share_of_calls_or_by_one_dormant_timer() {
    let with = |failed, calls| Replica {
        calls,
        failed,
        ..LEADER
    };
    assert_eq!(first_duty(101, with(19, 19)), None);
    assert_eq!(first_duty(101, with(2, 20)), None);
    let breach = ProbationFailure::Calls {
        failed: 3,
        calls: 20,
    };
    assert_eq!(
        first_duty(101, with(3, 20)),
        Some(ProbationTaskKind::RollBack(breach))
    );

    let dormant = Some(ProbationTaskKind::RollBack(ProbationFailure::DormantTimer));
    assert_eq!(first_duty(101, BROKEN), dormant);
    let due = |seconds| Replica {
        dormant_due: seconds * SECOND,
        ..LEADER
    };
    assert_eq!(first_duty(105, due(101)), dormant);
    assert_eq!(first_duty(105, due(99)), None);

    // The upgrade has taken three seconds, and `on_start` was due at its beginning.
    let slow = |seconds| Replica {
        upgraded: Some(97 * SECOND),
        ..due(seconds)
    };
    assert_eq!(first_duty(105, slow(97)), dormant);
    assert_eq!(first_duty(105, slow(96)), None);
}

#[test]
fn only_a_leader_that_runs_the_upgrade_judges_it() {
    for replica in [
        Replica {
            leads: false,
            ..BROKEN
        },
        Replica {
            applied: UPGRADE - 1,
            ..BROKEN
        },
        Replica {
            plugin: OLD,
            ..BROKEN
        },
    ] {
        assert_eq!(first_duty(999, replica), None, "{replica:?}");
    }
    let changing = after([HistoryStep::Begin(restore())]);
    let errands = Probations::default().poll(at(999), &changing, |_| Some(BROKEN));
    assert_eq!(errands, []);
}

#[test]
fn a_probation_passes_only_when_all_that_was_due_within_it_is_applied() {
    let owes = Replica {
        next_timer: Some(150 * SECOND),
        ..LEADER
    };
    assert_eq!(
        (first_duty(159, LEADER), first_duty(999, owes)),
        (None, None)
    );
    for (caught_up, duty) in [
        (LEADER, ProbationTaskKind::End(ProbationEnd::Passed)),
        (
            BROKEN,
            ProbationTaskKind::RollBack(ProbationFailure::DormantTimer),
        ),
    ] {
        let mut probations = Probations::default();
        for result in [setback(false), Ok(())] {
            let confirm = errand(&mut probations, 160, LEADER).unwrap();
            assert_eq!(confirm.duty, ProbationTaskKind::Confirm);
            assert_eq!(errand(&mut probations, 160, LEADER), None);
            probations.done(at(160), &confirm, result);
        }
        assert_eq!(errand(&mut probations, 161, caught_up).unwrap().duty, duty);
    }
}

#[test]
fn a_probation_does_not_pass_during_a_pause_and_starts_again_after_it() {
    let with = |pause| Replica { pause, ..LEADER };
    let mut probations = Probations::default();
    let confirm = errand(&mut probations, 160, LEADER).unwrap();
    probations.done(at(160), &confirm, Ok(()));

    assert_eq!(errand(&mut probations, 999, with(Pause::Paused)), None);

    let resumed = with(Pause::Resumed(1000 * SECOND));
    let duties =
        [1059, 1060].map(|seconds| errand(&mut probations, seconds, resumed).map(|task| task.duty));
    assert_eq!(duties, [None, Some(ProbationTaskKind::Confirm)]);
    assert_eq!(first_duty(1059, resumed), None, "a new leader");
}

#[test]
fn a_probation_that_began_before_a_rewind_lasts_its_time_and_no_longer() {
    let mut probations = Probations::default();
    // This timer is due before the upgrade according to the wrong time, and after the probation according to the
    // correct time.
    let replica = Replica {
        next_timer: Some(80 * SECOND),
        ..LEADER
    };
    let duties =
        [10, 69, 70].map(|seconds| errand(&mut probations, seconds, replica).map(|task| task.duty));
    assert_eq!(duties, [None, None, Some(ProbationTaskKind::Confirm)]);
}

#[test]
fn a_rollback_is_tried_again_ever_later_even_if_the_calls_get_better() {
    let (mut probations, mut tries) = (Probations::default(), Vec::new());
    let end = (101..9999).find_map(|second| {
        let replica = if second == 101 { BROKEN } else { LEADER };
        let errand = errand(&mut probations, second, replica)?;
        if let ProbationTaskKind::End(end) = errand.duty {
            return Some(end);
        }
        tries.push(second);
        probations.done(at(second), &errand, setback(false));
        None
    });
    assert_eq!(end, Some(ProbationEnd::Failed("no".into())));
    assert_eq!(tries[..4], [101, 104, 110, 122]);
    assert_eq!(tries.len(), MAX_ATTEMPTS as usize);
}

#[test]
fn a_rollback_that_is_done_or_refused_is_not_tried_again() {
    let failed = ProbationTaskKind::End(ProbationEnd::Failed("no".into()));
    for (result, next) in [(Ok(()), None), (setback(true), Some(failed))] {
        let mut probations = Probations::default();
        let first = errand(&mut probations, 101, BROKEN).unwrap();
        probations.done(at(101), &first, result);
        assert_eq!(
            errand(&mut probations, 999, BROKEN).map(|task| task.duty),
            next
        );
    }
}

#[test]
fn rollbacks_that_pause_hold_no_others_up() {
    let (directory, mut probations) = (upgraded(MAX_TASKS as u64 + 2), Probations::default());
    let first = probations.poll(at(101), &directory, |_| Some(BROKEN));
    assert_eq!(first.len(), MAX_TASKS);
    assert_eq!(probations.poll(at(101), &directory, |_| Some(BROKEN)), []);
    for errand in &first {
        probations.done(at(101), errand, setback(false));
    }
    let others = probations.poll(at(102), &directory, |_| Some(BROKEN));
    assert_eq!(others.len(), 2);
}

#[test]
fn an_automatic_rollback_shows_until_the_next_change_or_the_expiry() {
    let shown = |steps: &[HistoryStep]| AutomaticRollback::of(history(&after(steps.to_vec())));
    let manual = revision(12, RevisionKind::RollbackCode, (NEW, OLD));
    let back = HistoryStep::End(Revision {
        by: Author::Probation,
        ..manual.clone()
    });
    let stuck = HistoryStep::EndProbation(UPGRADE, ProbationEnd::Failed("no".into()));
    assert_eq!(
        (shown(&[]), shown(&[HistoryStep::End(manual)])),
        (None, None)
    );
    for (step, wanted) in [
        (back, AutomaticRollback::Done),
        (stuck, AutomaticRollback::Failed),
    ] {
        assert_eq!(shown(std::slice::from_ref(&step)), Some(wanted));
        assert_eq!(shown(&[step.clone(), HistoryStep::End(restore())]), None);
        assert_eq!(shown(&[step, HistoryStep::Expire(UPGRADE)]), None);
    }
}

#[test]
fn each_way_is_closed_by_what_takes_its_means_away() {
    let closed = |step: HistoryStep| {
        let directory = after([step]);
        [RollbackOption::Code, RollbackOption::Replay]
            .map(|way| undoable(&directory, GROUP, way, Some(UPGRADE)).err())
    };
    let ended = |kind, plugins| closed(HistoryStep::End(revision(15, kind, plugins)));
    assert_eq!(closed(HistoryStep::Begin(restore())), [None, None]);
    assert_eq!(
        closed(HistoryStep::End(restore())),
        [None, Some(RollbackUnavailable::Restored)]
    );
    assert_eq!(
        ended(RevisionKind::RollbackCode, (NEW, OLD)),
        [Some(RollbackUnavailable::Undone), None]
    );
    assert_eq!(ended(RevisionKind::Upgrade, (NEW, NEW)), [None, None]);
    assert_eq!(
        ended(RevisionKind::Upgrade, (NEW, OLD))[0],
        Some(RollbackUnavailable::Superseded(15))
    );
    assert_eq!(
        closed(HistoryStep::Expire(UPGRADE))[1],
        Some(RollbackUnavailable::Expired)
    );
    assert!(overtakes_replay(Some(&Body::Rewind)) && !overtakes_replay(Some(&Body::Export)));
}

#[test]
fn a_revision_is_proposed_in_its_own_term_and_stays_pending_while_in_doubt() {
    let (revising, begin) = PendingRevision::begin(restore(), Some(3));
    assert_eq!(begin, HistoryStep::Begin(restore()));
    assert!(revising.may_propose(Some(3)) && !revising.may_propose(Some(5)));
    let end = |fate| revising.clone().end(fate, 7);
    let done = Revision {
        index: 17,
        time: 7,
        ..restore()
    };
    assert_eq!(
        end(ProposalOutcome::Succeeded(17)),
        Some(HistoryStep::End(done))
    );
    assert_eq!(
        end(ProposalOutcome::Refused),
        Some(HistoryStep::Abandon(15))
    );
    assert_eq!(end(ProposalOutcome::Unknown), None);
}

#[test]
fn a_restore_that_was_left_pending_closes_the_replay_only_if_it_may_have_happened() {
    let settled = |pending, replaced, marks: &[_]| {
        let directory = after([HistoryStep::Begin(pending)]);
        settle(history(&directory), &Replica { replaced, ..LEADER }, marks)
    };
    let (image, abandon) = (Attachment::Image(OLD), HistoryStep::Abandon(15));
    let done = HistoryStep::End(Revision {
        index: 16,
        ..restore()
    });
    assert_eq!(settled(restore(), 16, &[(16, image)]), [done]);
    assert_eq!(
        settled(restore(), 14, &[(14, image)]),
        std::slice::from_ref(&abandon)
    );
    let release = HistoryStep::Release(UPGRADE, Release::Restored);
    assert_eq!(settled(restore(), 15, &[]), [release, abandon.clone()]);

    // The running plugin reveals the outcome, even after a snapshot.
    let replay = revision(15, RevisionKind::RollbackReplay, (NEW, OLD));
    assert_eq!(settled(replay, 20, &[]), [abandon]);
    let upgrade = revision(15, RevisionKind::Upgrade, (OLD, NEW));
    assert_eq!(
        settled(upgrade.clone(), 20, &[]),
        [HistoryStep::End(upgrade)]
    );
}

#[test]
fn the_leader_settles_first_and_lets_nothing_expire_early_or_on_probation() {
    let chores = |directory: &DirectoryState, seconds, replica| {
        let time = at(seconds).time;
        Retention::new(60_000, 1000).poll(
            time,
            directory,
            |_| Some(replica),
            &LocalRevisions::new(),
        )
    };
    let passed = HistoryStep::EndProbation(UPGRADE, ProbationEnd::Passed);
    let (over, changing) = (
        after([passed.clone()]),
        after([passed, HistoryStep::Begin(restore())]),
    );
    assert_eq!(chores(&upgraded(1), 999, LEADER), []);
    assert_eq!(chores(&over, 159, LEADER), []);
    assert_eq!(chores(&over, 160, FOLLOWER), []);
    assert_eq!(
        chores(&over, 160, LEADER),
        [RetentionTask::Note(GROUP, HistoryStep::Expire(UPGRADE))]
    );
    assert_eq!(
        chores(&changing, 160, LEADER),
        [RetentionTask::Settle(GROUP)]
    );
}

#[test]
fn unshared_table_files_are_reported_but_do_not_exceed_the_setting() {
    let (directory, mut retention) = (upgraded(1), Retention::new(60_000, 1000));
    retention.measured_tables(GROUP, UPGRADE, 5000);
    let here = LocalRevisions::from([((GROUP, UPGRADE), true)]);
    let chores = retention.poll(0, &directory, |_| Some(FOLLOWER), &here);
    assert_eq!(
        chores[0],
        RetentionTask::Note(GROUP, HistoryStep::Measure(UPGRADE, 5000))
    );
}

#[test]
fn each_entry_is_measured_once_and_the_directory_hears_of_large_steps() {
    let (mut directory, mut retention) = (upgraded(1), Retention::new(60_000, 1000));
    let (here, mut last) = (LocalRevisions::from([((GROUP, UPGRADE), true)]), None);
    for (applied, more, step) in [
        (20, 800, Some(HistoryStep::Measure(UPGRADE, 800))),
        (21, 100, None),
        (25, 100, Some(HistoryStep::Measure(UPGRADE, 1000))),
        (
            26,
            1,
            Some(HistoryStep::Release(UPGRADE, Release::TooLarge)),
        ),
    ] {
        let replica = |_| {
            Some(Replica {
                applied,
                ..FOLLOWER
            })
        };
        let stretch = RetainedRange {
            group: GROUP,
            upgrade: UPGRADE,
            after: last.replace(applied),
            through: applied,
        };
        assert_eq!(
            retention.poll(0, &directory, replica, &here),
            [RetentionTask::Measure(stretch)]
        );
        retention.measured(stretch, more);
        let wanted = Vec::from_iter(step.clone().map(|step| RetentionTask::Note(GROUP, step)));
        assert_eq!(retention.poll(0, &directory, replica, &here), wanted);
        step.into_iter()
            .for_each(|step| note(&mut directory, GROUP, step));
    }
}

#[test]
fn a_snapshot_goes_only_if_it_is_useless_before_and_after_catching_up() {
    let (mut retention, stale) = (Retention::new(60_000, 1000), upgraded(1));
    let mut here = LocalRevisions::from([((GROUP, 5), true), ((GROUP, 15), true)]);
    for _failed in 0..2 {
        assert_eq!(
            retention.poll(0, &stale, |_| None, &here),
            [RetentionTask::CatchUp]
        );
    }
    retention.caught_up();
    here.insert((GROUP, UPGRADE), false);
    let current = after([HistoryStep::Begin(restore())]);
    let chores = retention.poll(0, &current, |_| None, &here);
    assert_eq!(
        chores,
        [RetentionTask::Remove(GROUP, 5), RetentionTask::CatchUp]
    );
}

#[test]
fn a_trial_counts_for_one_state_and_a_long_one_is_followed_by_a_rest() {
    let (directory, mut trials, seconds) = (upgraded(1), Trials::default(), Duration::from_secs);
    let of = |applied| Trial {
        group: GROUP,
        way: RollbackOption::Code,
        upgrade: UPGRADE,
        applied,
    };
    assert_eq!(trials.poll(seconds(0), &directory, of(20)), None);
    trials.ended(seconds(1), seconds(1), of(20), TrialResult::Open);
    assert_eq!(
        trials.poll(seconds(99), &directory, of(20)),
        Some(TrialResult::Open)
    );
    assert_eq!(trials.poll(seconds(1), &directory, of(21)), None);

    trials.ended(seconds(10), seconds(2), of(21), TrialResult::Open);
    assert_eq!(
        trials.poll(seconds(19), &directory, of(22)),
        Some(TrialResult::Untried)
    );
    assert_eq!(trials.poll(seconds(20), &directory, of(22)), None);
    trials.ended(seconds(20), seconds(0), of(22), TrialResult::Untried);
    assert_eq!(trials.poll(seconds(20), &directory, of(22)), None);
}
