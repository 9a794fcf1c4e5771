//! Runs the simulator on fixed seeds.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use coracle_sim::links::{self, LINKS_FROM};
use coracle_sim::plan::{METHODS_FROM, REPLICAS_FROM, ROWS_FROM, Storage};
use coracle_sim::{Plan, Summary, Tape, record, replay, run, schema_changes};

/// Seeds of the first test, in two halves that run side by side.
const SEEDS: u64 = 240;

/// The minimum number of times that each half of the seeds must reach each expected situation.
const ENOUGH: u64 = 5;

/// Seeds in which addresses change.
const RENUMBERED: u64 = 40;

/// Seeds whose fsms have methods, and how many of them the quick tier runs.
const WITH_METHODS: u64 = 90;
const QUICK: u64 = 4;

/// Seeds whose fsms have numbers of replicas.
const WITH_REPLICAS: u64 = 60;

/// Seeds whose fsms keep rows.
const WITH_ROWS: u64 = 60;

/// Seeds whose fsms have links.
const WITH_LINKS: u64 = 100;

/// Seeds in which operators restore.
const WITH_RESTORES: u64 = 18;

/// Seeds of online schema changes.
const WITH_SCHEMA_CHANGES: u64 = 60;

/// Seeds that are run twice.
const TWICE: u64 = 20;

/// The number of seeds whose traces are validated against the specification.
const JUDGED: u64 = 30;

#[test]
fn the_first_half_of_the_seeds_keeps_every_invariant() {
    sweep(0..SEEDS / 2);
}

#[test]
fn the_second_half_of_the_seeds_keeps_every_invariant() {
    sweep(SEEDS / 2..SEEDS);
}

#[test]
fn a_leader_that_restarts_during_a_forced_skip_keeps_a_usable_state() {
    attempt(1_799_186_330_004_282);
}

#[test]
fn an_fsm_without_its_last_state_replays_its_log_once_the_plugins_are_supplied() {
    attempt(1_799_196_947_001_042);
    // The remaining replica has a state here, but has not reached a failed upgrade.
    attempt(1_799_444_400_010_227);
}

#[test]
fn a_replica_catches_up_with_a_long_log_through_a_window_of_one_entry() {
    attempt(1_799_420_710_001_280);
}

#[test]
fn a_quiescent_leader_that_probes_a_peer_needs_no_quorum() {
    attempt(2_001_799_427_301_000_614);
}

#[test]
fn a_leader_replaces_its_corrupt_copy_of_an_upload() {
    attempt(1_001_799_427_301_006_449);
}

#[test]
fn a_leader_whose_followers_need_its_corrupt_snapshot_hands_over() {
    attempt(1_001_799_429_828_007_117);
}

#[test]
fn a_few_seeds_with_methods_keep_every_invariant() {
    for seed in METHODS_FROM..METHODS_FROM + QUICK {
        attempt(seed);
    }
}

#[test]
fn timers_events_and_waiting_keep_every_invariant() {
    let seeds = METHODS_FROM + QUICK..METHODS_FROM + WITH_METHODS;
    let counts = seeds.flat_map(|seed| attempt(seed).counts.into_keys());
    let seen: BTreeSet<_> = counts.collect();
    for what in [
        "commands undone",
        "final refusals",
        "pages of events",
        "replica with a dormant timer",
        "replica with a refused timer",
        "timers without room",
        "waiters woken",
        "watcher ahead of a replica",
        "watcher behind the oldest event",
        "watcher reset",
    ] {
        assert!(seen.contains(what), "no {what}");
    }
}

#[test]
fn a_few_seeds_with_rows_keep_every_invariant() {
    let seeds = ROWS_FROM..ROWS_FROM + QUICK;
    let seen = BTreeSet::from_iter(seeds.flat_map(|seed| attempt(seed).counts.into_keys()));
    assert!(seen.contains("replica with rows"), "{seen:?}");
}

#[test]
fn rows_go_wherever_the_state_goes_and_keep_every_invariant() {
    let seeds = ROWS_FROM + QUICK..ROWS_FROM + WITH_ROWS;
    let seen = BTreeSet::from_iter(seeds.flat_map(|seed| attempt(seed).counts.into_keys()));
    for what in [
        "commands undone",
        "fsms asleep",
        "rows without room",
        "snapshots installed",
        "states restored",
        "upgrades",
    ] {
        assert!(seen.contains(what), "no {what}");
    }
}

#[test]
fn a_bank_over_links_keeps_every_invariant() {
    let run = |seed| {
        links::run(seed, false).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"))
    };
    let additional = [
        // An `Accept` and an `End` from before a restore reach the restored receiver.
        406,
        1_486_871_406_108_184,
        // A link is created again between the snapshots of its two ends.
        1_486_871_407_004_468,
        1_799_161_760_010_775,
        // A delayed `Close` removes a hook's queue just before the hook is opened again.
        1_799_414_845_002_984,
    ];
    let seeds = (0..WITH_LINKS)
        .chain(additional)
        .map(|seed| LINKS_FROM + seed);
    let seen = BTreeSet::from_iter(seeds.flat_map(|seed| run(seed).counts.into_keys()));
    for what in [
        "actions late or doubled",
        "answers dormant",
        "answers failed",
        "answers refused",
        "answers unknown",
        "cuts restored",
        "entries of paused fsms",
        "failed messages dropped",
        "failed messages retried",
        "incoming messages deferred",
        "linked fsms asleep",
        "linked fsms upgraded",
        "linked replicas restarted",
        "links given up",
        "links refused by a lock",
        "links removed",
        "operations refused",
        "outdated accepts refused",
        "queues full",
        "refused timers retried",
        "replies lost",
        "requests to hooks",
        "restores aborted",
        "snapshots that are no cut",
        "steps of operations late or doubled",
        "upgrades refused for answers",
    ] {
        assert!(seen.contains(what), "no {what}");
    }
}

#[test]
fn restores_finish_by_themselves_on_real_consensus() {
    let mut restored = 0;
    for (number, kind) in (0..WITH_RESTORES).zip([0, ROWS_FROM].into_iter().cycle()) {
        let seed = kind + number;
        let summary = run(Plan::of(seed).restoring(), false);
        let summary = summary.unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        restored += summary
            .counts
            .get("states restored by operations")
            .unwrap_or(&0);
    }
    println!("{restored} states were restored");
    assert!(restored >= ENOUGH);
}

#[test]
fn online_schema_changes_match_their_model() {
    let run = |seed| {
        schema_changes::run(seed, false).unwrap_or_else(|error| panic!("seed {seed}: {error}"))
    };
    let seen = BTreeSet::from_iter((0..WITH_SCHEMA_CHANGES).flat_map(run));
    for what in [
        "backups during a backfill",
        "blocking upgrades",
        "code rollbacks",
        "colliding keys",
        "duplicates",
        "incompatible schemas",
        "lack of space",
        "online upgrades",
        "paced switches",
        "restores",
        "rollbacks by replay",
        "rollbacks that drop a field",
        "rollbacks to retained tables",
        "rows that cannot be migrated",
        "snapshots sent during a backfill",
        "upgrades to legacy plugins",
    ] {
        assert!(seen.contains(what), "no {what}");
    }
}

#[test]
fn a_restore_fills_the_indexes_of_a_legacy_plugin_or_fails() {
    use coracle_doubles::kv::declared::Variant;
    use schema_changes::Step::{Backup, Command, Crash, Fill, Restore, Switch, Upgrade};

    let legacy = Variant {
        has_index: true,
        is_unique: true,
        is_legacy: true,
        ..Variant::default()
    };
    // The number 1 is a duplicate, so the model expects that restore to fail.
    for number in [50, 1] {
        let insert = Command(0, schema_changes::Write::Insert('a', number));
        schema_changes::play(&[
            insert,
            Backup,
            Fill(2),
            Upgrade(legacy),
            Switch,
            Restore,
            Crash(0),
        ])
        .unwrap();
    }
}

#[test]
fn a_few_seeds_with_replicas_keep_every_invariant() {
    let seeds = REPLICAS_FROM..REPLICAS_FROM + QUICK;
    let seen = BTreeSet::from_iter(seeds.flat_map(|seed| attempt(seed).counts.into_keys()));
    assert!(seen.contains("moves for a number"), "{seen:?}");
}

#[test]
fn replicas_move_for_every_reason_and_keep_every_invariant() {
    let seeds = REPLICAS_FROM + QUICK..REPLICAS_FROM + WITH_REPLICAS;
    let seen = BTreeSet::from_iter(seeds.flat_map(|seed| attempt(seed).counts.into_keys()));
    for what in [
        "fsms created with a number",
        "moves for a number",
        "moves for a zone",
        "moves for balance",
        "moves from a drained node",
        "moves from a leaving node",
        "moves from a node that is down",
        "moves redirected",
        "nodes removed",
    ] {
        assert!(seen.contains(what), "no {what}");
    }
}

#[test]
fn a_cluster_serves_again_wherever_its_nodes_come_back() {
    let mut counts: BTreeMap<_, u64> = BTreeMap::new();
    for seed in 0..RENUMBERED {
        let summary = run(Plan::of(seed).renumbering(), false);
        let summary = summary.unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        for (what, count) in summary.counts {
            *counts.entry(what).or_default() += count;
        }
    }
    for what in ["nodes moved alone", "clusters moved"] {
        assert!(counts.get(what) >= Some(&ENOUGH), "{what}: {counts:?}");
    }
}

#[test]
fn a_seed_is_the_same_run_every_time() {
    for seed in 1000..1000 + TWICE {
        assert_eq!(attempt(seed), attempt(seed), "seed {seed}");
    }
}

#[test]
fn seeds_differ_and_both_logs_are_used() {
    let plans: Vec<_> = (0..SEEDS).map(Plan::of).collect();
    let redb = plans.iter().filter(|plan| plan.storage == Storage::Redb);
    let redb = redb.count() as u64;
    assert!(
        redb > SEEDS / 8 && redb < SEEDS / 2,
        "{redb} seeds use redb"
    );
    assert_ne!(attempt(2000).digest, attempt(2001).digest);
}

#[test]
fn calendars_that_are_years_wrong_are_outvoted_held_or_mended() {
    let mut seen = BTreeSet::new();
    for seed in (0..16).map(|number| number * 33) {
        let summary = run(Plan::of(seed).anachronism(), false);
        let summary = summary.unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        seen.extend(summary.counts.into_keys());
    }
    for what in [
        "calendars accepted",
        "calendars held",
        "calendars outvoted",
        "times brought back",
    ] {
        assert!(seen.contains(what), "no {what}");
    }
}

/// Runs these seeds, and checks that they reach the expected situations.
fn sweep(seeds: Range<u64>) {
    let mut counts: BTreeMap<_, u64> = BTreeMap::new();
    for seed in seeds {
        let summary = attempt(seed);
        for (what, count) in summary.counts.into_iter().chain(summary.faults) {
            *counts.entry(what).or_default() += count;
        }
    }
    for what in [
        "checkpoints",
        "commits in two zones",
        "disk faults",
        "elections",
        "evictions",
        "fsms created",
        "fsms removed",
        "kills",
        "leaders hunted",
        "cut",
        "members changed",
        "nodes joined",
        "nodes removed",
        "pause",
        "power cuts",
        "replicas removed",
        "snapshots installed",
        "transfers",
    ] {
        let count = counts.get(what).copied().unwrap_or(0);
        assert!(count >= ENOUGH, "only {count} {what}: {counts:?}");
    }
}

fn attempt(seed: u64) -> Summary {
    match run(Plan::of(seed), false) {
        Ok(summary) => summary,
        Err(violation) => {
            panic!("seed {seed}: {violation}; replay: coracle-sim --seed {seed} --trace")
        }
    }
}

/// The kinds of fault that a run can contain.
const KINDS: [&str; 50] = [
    "bit flip at rest",
    "bit flip in a snapshot",
    "bit flip on read",
    "bridge",
    "clock drift",
    "clock jump",
    "clog",
    "creation",
    "cut",
    "cut one way",
    "drain",
    "export",
    "false alarm",
    "flap",
    "full disk",
    "hung disk",
    "hunt",
    "join",
    "kill",
    "leader forgotten",
    "lost plugin",
    "low space",
    "lying sync",
    "lying sync of snapshots",
    "member change",
    "misdirected write",
    "move",
    "move of all",
    "needless election",
    "pause",
    "placement",
    "poison",
    "power cut",
    "power cut in an operation",
    "priority",
    "read error",
    "removal",
    "replacement",
    "reset",
    "restore",
    "retirement",
    "ring",
    "role",
    "slow disk",
    "spread",
    "sync error",
    "transfer",
    "upgrade",
    "wiped disk",
    "write error",
];

/// Seeds in which each kind must make a difference.
const DIFFERENT: u64 = 400;

/// Faults are counted when they are chosen, so one without effect would go unnoticed. Wall-clock jumps are excluded,
/// because the state machine ignores the time.
#[test]
fn a_run_without_one_of_its_kinds_of_fault_is_another_run() {
    let mut waiting = BTreeSet::from(KINDS);
    for seed in 6000..6000 + DIFFERENT {
        let (outcome, tape) = record(Plan::of(seed), false);
        let Ok(whole) = outcome else { continue };
        let kinds: BTreeSet<_> = tape
            .attacks
            .iter()
            .map(|(_, attack)| attack.name())
            .collect();
        for kind in kinds {
            if waiting.contains(kind) && differs(&whole, &tape, kind) {
                waiting.remove(kind);
            }
        }
        if waiting.is_empty() {
            return;
        }
    }
    panic!("no difference without {waiting:?}");
}

fn differs(whole: &Summary, tape: &Tape, kind: &str) -> bool {
    let mut without = tape.clone();
    without.attacks.retain(|(_, attack)| attack.name() != kind);
    let numbers = |summary: &Summary| {
        (
            summary.delivered,
            summary.commits,
            summary.operations,
            summary.counts.clone(),
        )
    };
    replay(&without, false).is_ok_and(|rest| numbers(&rest) != numbers(whole))
}

/// Runs that once failed must now pass, and must be deterministic.
#[test]
fn the_corpus_keeps_every_invariant() {
    let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus");
    let paths = std::fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let tapes = paths.filter(|path| {
        path.extension()
            .is_some_and(|extension| extension == "tape")
    });
    for path in tapes {
        let text = std::fs::read_to_string(&path).unwrap();
        let tape = Tape::parse(&text).unwrap();
        let first = replay(&tape, false);
        assert!(first.is_ok(), "{}: {first:?}", path.display());
        assert_eq!(first, replay(&tape, false), "{}", path.display());
    }
}

/// The nodes must conform to an abstract Raft specification that shares no code with the core.
#[test]
fn every_event_of_a_run_is_explained_by_the_specification() {
    for seed in 3000..3000 + JUDGED {
        let (outcome, lines) = coracle_sim::witness(Plan::of(seed));
        outcome.unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        let events = coracle_spec::read(lines.as_bytes()).expect("lines of events");
        let verdict = coracle_spec::validate(events.clone());
        let report = verdict.unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
        assert!(report.committed > 0, "seed {seed}: {report}");
        // Validate the same events again, using only the order within each node.
        let merged = coracle_spec::validate_merged(events);
        assert_eq!(merged, Ok(report), "seed {seed}");
    }
}
