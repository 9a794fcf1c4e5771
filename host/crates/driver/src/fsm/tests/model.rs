//! Checks for every short history that a replica's local actions between entries never affect its outcomes, its outcome
//! chain or its images.

use coracle_contract::{Digest, Limits, MachineSpec};

use super::rig::{Rig, spec};
use crate::payload::Body;
use crate::task::{Answer, Task};

/// The number of entries in each history.
const DEPTH: u32 = 3;

const ENTRIES: [fn(&mut Rig) -> Vec<Answer>; 6] = [
    |rig| rig.commands(&["append a x", "random"]),
    |rig| rig.commands(&["add n 1", "trap", "add n 1", "trap-in-group", "trap"]),
    |rig| host(rig, &Body::Checkpoint),
    |rig| host(rig, &Body::Activate(other(&[]))),
    |rig| host(rig, &Body::Activate(other(&[("restore", "trap")]))),
    |rig| {
        let mut spec = rig.status().spec.expect("it runs");
        spec.limits = Limits {
            log_bytes: spec.limits.log_bytes + 1,
            ..spec.limits
        };
        host(rig, &Body::Activate(spec))
    },
];

/// The local actions that a replica may take after each entry.
const CHOICES: [fn(&mut Rig); 6] = [
    |_| {},
    |rig| drop(rig.tell(Task::Rest)),
    |rig| drop(rig.tell(Task::Sleep)),
    |rig| drop(rig.ask("len")),
    save,
    Rig::restart,
];

fn other(config: &[(&str, &str)]) -> MachineSpec {
    MachineSpec {
        plugin: Digest([2; 32]),
        ..spec(config)
    }
}

/// The chain covers the entry's outcome. Requesting the answer would wait for the saver.
fn host(rig: &mut Rig, entry: &Body) -> Vec<Answer> {
    let position = rig.append_host(entry);
    rig.apply(position, 0)
}

fn save(rig: &mut Rig) {
    rig.saver_is_slow = false;
    rig.run();
    rig.saver_is_slow = true;
    rig.log.compact(rig.status().snapshot_index);
}

/// Returns the observable behaviour of a replica for the entries and local actions that the arguments encode.
fn play(mut rig: Rig, entries: usize, choices: usize) -> impl PartialEq + std::fmt::Debug {
    rig.saver_is_slow = true;
    let mut answers = Vec::new();
    for place in (0..DEPTH).map(|depth| ENTRIES.len().pow(depth)) {
        answers.push(ENTRIES[entries / place % ENTRIES.len()](&mut rig));
        CHOICES[choices / place % CHOICES.len()](&mut rig);
    }
    let seen = rig.ask("history");
    assert_eq!(seen, rig.history(), "queries see the live state");
    host(&mut rig, &Body::Checkpoint);
    save(&mut rig);
    let status = rig.status();
    let image = rig.worker.published().testimony(status.applied);
    (
        answers,
        seen,
        status.chain,
        image.and_then(|image| image.head).expect("it is saved"),
    )
}

#[test]
fn no_choice_of_a_replica_shows_in_any_short_history() {
    let all = ENTRIES.len().pow(DEPTH);
    for entries in 0..all {
        let plain = play(Rig::imaged(u64::MAX, &[]), entries, 0);
        // The selection covers every pair of actions after any two entries.
        for choices in
            (0..all).filter(|choices| (choices + choices / 6 + choices / 36 + entries) % 6 == 0)
        {
            let rig = Rig::imaged(choices as u64 % 2 * 9, &[]);
            assert_eq!(play(rig, entries, choices), plain, "{entries}, {choices}");
        }
    }
}
