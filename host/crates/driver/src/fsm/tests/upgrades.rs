use coracle_contract::{Digest, FailureClass, Limits, MachineSpec};

use super::rig::{Rig, ok, outcome, spec};
use crate::fsm::{MAX_FAILURES, WorkerOptions, WorkerState};
use crate::payload::Body;
use crate::task::{Answer, NotApplied, Outcome, Progress, Report, Step, Task};

/// Another plugin with these settings.
fn next(config: &[(&str, &str)]) -> MachineSpec {
    MachineSpec {
        plugin: Digest([2; 32]),
        ..spec(config)
    }
}

#[test]
fn an_upgrade_keeps_state_and_sessions() {
    let mut rig = Rig::created(&[]);
    rig.keyed(&[("put a 1", Some("k"))]);

    let activated = outcome(rig.host(Body::Activate(next(&[("version", "v2:")]))));

    assert_eq!(activated, Outcome::Done);
    assert_eq!(rig.outcomes(&["get a"]), [ok("v2:1")]);
    assert_eq!(rig.ask("get a"), "v2:1");
    let retry = rig.keyed(&[("put a 1", Some("k"))]).remove(0);
    assert!(matches!(retry, Answer::Applied { replayed: true, .. }));
    assert_eq!(rig.status().snapshot_index, 3);
}

#[test]
fn an_upgrade_survives_a_restart() {
    let mut rig = Rig::created(&[]);
    rig.commands(&["put a 1"]);
    rig.host(Body::Activate(next(&[("version", "v2:")])));
    rig.commands(&["append a 2", "trap"]);
    let (before, history) = (rig.status(), rig.history());

    rig.restart();

    assert_eq!(rig.status(), before);
    assert_eq!(rig.history(), history);
    assert_eq!(before.spec, Some(next(&[("version", "v2:")])));
}

#[test]
fn an_upgrade_whose_restore_fails_keeps_the_old_one_and_says_why() {
    for (how, class, message) in [
        ("trap", Some(FailureClass::Trap), &b""[..]),
        ("refuse", None, &b"asked for"[..]),
    ] {
        let mut rig = Rig::created(&[]);
        rig.commands(&["put a 1"]);
        let history = rig.history();

        let failed = outcome(rig.host(Body::Activate(next(&[("restore", how)]))));

        assert_eq!(
            failed,
            Outcome::HostEntryFailed {
                step: Step::Restore,
                class,
                message: message.to_vec(),
            }
        );
        assert_eq!(rig.history(), history);
        assert_eq!(rig.outcomes(&["get a"]), [ok("1")]);
        assert_eq!(rig.status().spec, Some(spec(&[])));
        assert_eq!(rig.last_snapshot(), None);
        assert_eq!(rig.twin().status(), rig.status());
    }
}

/// The same plugin, with a limit on the number of keys in its snapshot.
fn limited(state_fuel_per_mib: u64) -> MachineSpec {
    let limits = Limits {
        state_fuel_per_mib,
        ..Limits::default()
    };
    MachineSpec {
        limits,
        ..spec(&[])
    }
}

#[test]
fn an_fsm_that_is_suspended_because_it_cannot_be_saved_goes_on_under_new_limits() {
    let mut rig = Rig::empty(WorkerOptions::default());
    rig.host(Body::Create(limited(1)));
    rig.commands(&["put a 1", "put b 2"]);
    for _ in 0..MAX_FAILURES {
        rig.commands(&["trap"]);
    }
    let history = rig.history();

    let failed = outcome(rig.host(Body::Checkpoint));
    let suspended = rig.commands(&["get a"]).remove(0);
    let activated = outcome(rig.host(Body::Activate(limited(2))));

    let lacks_fuel = Outcome::HostEntryFailed {
        step: Step::Snapshot,
        class: Some(FailureClass::Fuel),
        message: Vec::new(),
    };
    assert_eq!(failed, lacks_fuel);
    assert!(matches!(
        suspended,
        Answer::NotApplied(NotApplied::Suspended { .. })
    ));
    assert_eq!(activated, Outcome::Done);
    assert_eq!(rig.outcomes(&["get a"]), [ok("1")]);
    assert_eq!(rig.status().spec, Some(limited(2)));
    assert_ne!(rig.history(), history, "it was restored");
    assert_eq!(rig.twin().status(), rig.status());
}

#[test]
fn limits_under_which_an_fsm_cannot_be_saved_are_not_taken() {
    let mut rig = Rig::created(&[]);
    rig.checkpoint();
    rig.commands(&["put a 1", "put b 2"]);
    let history = rig.history();

    let failed = outcome(rig.host(Body::Activate(limited(1))));

    assert!(matches!(failed, Outcome::HostEntryFailed { .. }));
    assert_eq!(rig.history(), history);
    assert_eq!(rig.status().spec, Some(spec(&[])));
    rig.checkpoint();
}

#[test]
fn an_upgrade_from_one_that_never_was_saved_keeps_it() {
    let mut rig = Rig::created(&[("snapshot", "trap")]);
    rig.commands(&["put a 1"]);

    let failed = outcome(rig.host(Body::Activate(next(&[]))));

    assert_eq!(
        failed,
        Outcome::HostEntryFailed {
            step: Step::Snapshot,
            class: Some(FailureClass::Trap),
            message: Vec::new(),
        }
    );
    assert_eq!(rig.outcomes(&["get a"]), [ok("1")]);
}

#[test]
fn an_upgrade_from_one_that_cannot_be_saved_repeats_the_tail() {
    let mut rig = Rig::created(&[]);
    rig.host(Body::Activate(next(&[("snapshot", "trap")])));
    rig.keyed(&[("put a 1", Some("k")), ("trap", None)]);
    rig.keyed(&[("put a 1", Some("k")), ("append a 2", None)]);
    rig.take_reports();

    let activated = rig.host(Body::Activate(next(&[("version", "v2:")])));

    let is_told_why = matches!(
        activated,
        Answer::Applied {
            detail: Some(_),
            ..
        }
    );
    assert!(is_told_why);
    assert_eq!(outcome(activated), Outcome::Done);
    assert!(rig.reports.iter().any(|report| matches!(
        report,
        Report::Progress(Progress::CheckpointDue { urgent: true })
    )));
    assert_eq!(rig.outcomes(&["trap", "get a"])[1], ok("v2:12"));
    assert_eq!(rig.ask("get a"), "v2:12");
    let history = rig.history();
    rig.worker.applier().guest_mut().discard();
    assert_eq!(rig.history(), history);
    assert_eq!(rig.ask("history"), history);
    assert_eq!(rig.twin().status(), rig.status());
    rig.checkpoint();
    assert_eq!(rig.outcomes(&["get a"]), [ok("v2:12")]);
}

#[test]
fn a_repeated_tail_begins_at_the_last_checkpoint() {
    let mut rig = Rig::created(&[]);
    rig.commands(&["put a 1"]);
    rig.host(Body::Activate(next(&[("snapshot", "trap")])));
    rig.commands(&["append a 2"]);

    let activated = outcome(rig.host(Body::Activate(spec(&[("version", "v3:")]))));
    rig.commands(&["append a 3", "trap"]);
    let (before, history) = (rig.status(), rig.history());
    rig.restart();

    assert_eq!(activated, Outcome::Done);
    assert_eq!(rig.ask("get a"), "v3:123");
    assert_eq!((rig.status(), rig.history()), (before, history));
}

#[test]
fn an_upgrade_whose_tail_fails_in_the_new_one_keeps_the_old_one() {
    let mut rig = Rig::created(&[]);
    rig.host(Body::Activate(next(&[("snapshot", "trap")])));
    rig.commands(&["put a 1"]);

    let failed = outcome(rig.host(Body::Activate(next(&[("apply", "trap")]))));

    assert_eq!(
        failed,
        Outcome::HostEntryFailed {
            step: Step::Apply,
            class: Some(FailureClass::Trap),
            message: Vec::new(),
        }
    );
    assert_eq!(rig.outcomes(&["get a"]), [ok("1")]);
}

#[test]
fn an_upgrade_whose_tail_would_keep_the_changes_of_a_refusal_keeps_the_old_one() {
    let mut rig = Rig::created(&[]);
    rig.host(Body::Activate(next(&[("snapshot", "trap")])));
    rig.commands(&["put a 1", "cas a 5 6"]);

    let failed = outcome(rig.host(Body::Activate(next(&[("undo", "")]))));

    assert!(
        matches!(
            failed,
            Outcome::HostEntryFailed {
                step: Step::Apply,
                ..
            }
        ),
        "{failed:?}"
    );
    assert_eq!(rig.outcomes(&["get a"]), [ok("1")]);
}

#[test]
fn an_upgrade_without_its_plugin_pauses_and_goes_on() {
    let mut rig = Rig::created(&[]);
    let plugin = next(&[]).plugin;
    rig.machines.set_present(plugin, false);
    let position = rig.append_host(&Body::Activate(next(&[])));
    let none = rig.apply(position, 1);
    let paused = rig.status();

    rig.machines.set_present(plugin, true);
    let answers = rig.run();

    assert_eq!(none, []);
    assert_eq!(paused.state, WorkerState::WaitingForPlugin { plugin });
    assert_eq!(paused.spec, Some(spec(&[])));
    assert_eq!(outcome(answers[0].1.clone()), Outcome::Done);
    assert_eq!(rig.status().spec, Some(next(&[])));
}

#[test]
fn an_epoch_that_is_not_known_pauses_the_replica_until_the_node_is_upgraded() {
    let mut rig = Rig::created(&[]);
    rig.commands(&["put a 1"]);
    rig.machines.set_newest_epoch(1);
    let entry = rig.append_host(&Body::Epoch(2));

    rig.apply(entry, 1);
    let paused = rig.status();
    rig.worker.push(Task::PluginArrived {
        plugin: spec(&[]).plugin,
    });
    rig.run();
    let still = rig.status();
    rig.machines.set_newest_epoch(2);
    rig.restart();

    let reason = "asked for".to_owned();
    assert_eq!(paused.state, WorkerState::WaitingForUpgrade { reason });
    assert_eq!(paused.applied, entry.index - 1);
    assert_eq!(still, paused);
    assert_eq!(rig.status().spec.map(|spec| spec.epoch), Some(2));
    assert_eq!(rig.ask("get a"), "1");
}
