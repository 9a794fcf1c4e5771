//! Tests upgrade plans, history, probation, and both rollback options.

mod interruptions;
mod losses;
mod moves;
mod timers;
mod ways;

use std::path::Path;
use std::process::{Output, Stdio};

use coracle_client::{Code, FsmHistory, Rollback, WatchFrom, Way};
use coracle_it::{Cluster, Load, eventually, plugin};
use serde_json::json;

use crate::probe::{self, call};

/// Makes each snapshot compact the whole log.
const SHORT_LOG: &str = "[snapshot]\nretained_entries = 0\n";

/// Exit codes.
const DENIED: i32 = 4;
const CONFLICT: i32 = 6;

/// Runs a command line in which `@NAME` is the file of a plugin.
pub(crate) fn run_as(cluster: &Cluster, token: &str, line: &str) -> Output {
    let words = line
        .split(' ')
        .map(|word| word.strip_prefix('@').map_or(word.into(), plugin));
    cluster
        .command(&[])
        .args(words)
        .env("CORACLE_TOKEN", token.trim())
        .output()
        .unwrap()
}

/// Runs a CLI command that must end with this code and print all these parts. Returns what it has printed.
pub(crate) fn expect(cluster: &Cluster, line: &str, code: i32, parts: &[&str]) -> String {
    let output = run_as(cluster, coracle_it::TOKEN, line);
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{line}: {said}");
    for part in parts {
        assert!(said.contains(part), "{line}: no {part:?} in {said}");
    }
    said
}

pub(crate) fn ok(cluster: &Cluster, line: &str) -> String {
    expect(cluster, line, 0, &[])
}

fn game(player: &str, points: u64) -> String {
    json!([player, points]).to_string()
}

/// Returns whether the command has succeeded.
fn play(cluster: &Cluster, fsm: &str, player: &str, points: u64) -> bool {
    cluster
        .run(cluster.client().apply(fsm, game(player, points).into()))
        .is_ok()
}

fn total(cluster: &Cluster, fsm: &str) -> u64 {
    cluster.coracle_ok(&["query", fsm]).trim().parse().unwrap()
}

/// Makes an fsm whose total is 10, and should be 16.
fn spoil(cluster: &Cluster, fsm: &str) {
    cluster.create_fsm(fsm, "scores", &[]);
    assert!(play(cluster, fsm, "ann", 7) && play(cluster, fsm, "bo", 3));
    ok(cluster, &format!("upgrade {fsm} @scores-flawed"));
    assert!((1..=3).all(|points| play(cluster, fsm, "ann", points)));
}

/// Writes a copy of a plugin that has another digest, by an empty custom section. Returns its path.
pub(crate) fn twin_of(cluster: &Cluster, name: &str) -> String {
    let twin = cluster.folder().join("twin.wasm");
    let bytes = std::fs::read(plugin(name)).unwrap();
    std::fs::write(&twin, [bytes, b"\0\x05\x04next".to_vec()].concat()).unwrap();
    twin.display().to_string()
}

/// Upgrades an fsm that is named after its plugin.
fn upgrade_to_twin(cluster: &Cluster, fsm: &str) {
    cluster.coracle_ok(&["upgrade", fsm, &twin_of(cluster, fsm)]);
}

pub(crate) fn history_when(
    cluster: &Cluster,
    fsm: &str,
    is: impl Fn(&FsmHistory) -> bool,
) -> FsmHistory {
    eventually("the history to change", || {
        match cluster.run(cluster.client().history(fsm)) {
            Ok(history) if is(&history) => Ok(history),
            other => Err(format!("{other:?}")),
        }
    })
}

fn kinds(history: &FsmHistory) -> Vec<&str> {
    history.changes.iter().map(|change| &*change.kind).collect()
}

fn files(folder: &Path, part: &str) -> usize {
    let all = std::fs::read_dir(folder).into_iter().flatten().flatten();
    all.filter(|entry| entry.file_name().to_string_lossy().contains(part))
        .count()
}

fn wait_until_nothing_is_kept(cluster: &Cluster) {
    for id in cluster.ids() {
        eventually("kept states to go", || {
            match files(&cluster.data(id).join("rollback"), ".snapshot") {
                0 => Ok(()),
                count => Err(format!("n{id} has {count}")),
            }
        });
    }
}

pub(crate) fn crash(cluster: &mut Cluster, nodes: &[u64], fsm: &str) {
    nodes.iter().for_each(|id| cluster.kill(*id));
    nodes.iter().for_each(|id| cluster.start_node(*id));
    cluster.wait_for_leader();
    cluster.wait_for_fsm_leader(fsm);
}

#[test]
fn a_replay_gives_the_right_value_after_snapshots_and_restarts() {
    let mut cluster = Cluster::start_with(3, SHORT_LOG);
    spoil(&cluster, "s");
    let client = cluster.client();
    let keyed = || client.apply_with_key("s", game("bo", 1).into(), "once");
    let first = cluster.run(keyed()).unwrap();
    assert!(!play(&cluster, "s", "cy", 0), "it traps");
    ok(&cluster, "fsm limits s command_bytes=4096");
    expect(&cluster, "upgrade s @kv --force", 9, &[]);
    for round in 0..4 {
        assert!(play(&cluster, "s", "bo", 2) && cluster.run(keyed()).unwrap().replayed);
        ok(&cluster, "snapshot take s");
        if round % 2 == 1 {
            crash(&mut cluster, &[1, 2, 3], "s");
        }
    }
    // A client has one session for all its commands.
    let in_session = |points| cluster.run(client.apply("s", game("di", points).into()));
    in_session(100).unwrap();

    history_when(&cluster, "s", |history| {
        history.ways.iter().all(|way| way.open)
    });
    expect(
        &cluster,
        "fsm history s",
        0,
        &["admin", "code is available", "replay is available"],
    );
    let losses = [
        "/players/*/games is dropped",
        "8 of 9 acknowledged answers",
        "failed or waited: 1",
        "`/players/ann/points` was `7`, would be `13`",
        "values of the state would differ",
    ];
    expect(&cluster, "fsm rollback s", 0, &losses);
    expect(&cluster, "fsm rollback s --replay", CONFLICT, &["--yes"]);
    assert_eq!(total(&cluster, "s"), 110);
    ok(&cluster, "fsm rollback s --replay --yes");

    assert_eq!(total(&cluster, "s"), 125);
    let again = cluster.run(keyed()).unwrap();
    assert_eq!((again.replayed, again.reply), (true, first.reply));
    assert_eq!(&in_session(100).unwrap().reply[..], b"200");
    history_when(&cluster, "s", |history| {
        kinds(history) == ["upgrade", "rollback_replay"]
    });
    expect(
        &cluster,
        "fsm rollback s",
        CONFLICT,
        &["rolled back already"],
    );
    wait_until_nothing_is_kept(&cluster);
    crash(&mut cluster, &[1, 2, 3], "s");
    assert_eq!(total(&cluster, "s"), 225);
    cluster.converged_chain("s");
}

#[test]
fn a_replay_follows_the_old_code_and_is_refused_if_commands_came_between() {
    let cluster = Cluster::start(1);
    spoil(&cluster, "s");
    let client = cluster.client();
    let roll_back = |order| {
        cluster
            .run(client.roll_back("s", &order))
            .map(drop)
            .map_err(|error| error.code())
    };
    let plan = || cluster.run(client.plan_rollback("s", Way::Replay)).unwrap();
    assert_eq!(
        roll_back(Rollback::new(Way::Code, false)),
        Err(Some(Code::Conflict))
    );
    assert_eq!(roll_back(Rollback::new(Way::Code, true)), Ok(()));

    let stale = plan();
    assert!(play(&cluster, "s", "ann", 1));
    assert_eq!(roll_back(stale.accept()), Err(Some(Code::Conflict)));
    assert_eq!(total(&cluster, "s"), 11);

    let fresh = plan();
    ok(&cluster, "snapshot take s");
    assert_eq!(roll_back(fresh.accept()), Ok(()));
    assert_eq!(total(&cluster, "s"), 17);
}

#[test]
fn the_old_code_drops_fields_and_timers_only_when_told_to() {
    let cluster = Cluster::start(3);
    cluster.create_fsm("probe", "probe-plain", &[]);
    expect(
        &cluster,
        "upgrade probe @probe --plan",
        0,
        &["+ timer ring(", "+ /total", "code is available"],
    );
    ok(&cluster, "upgrade probe @probe");
    call(&cluster, "put", json!({"key": "total", "value": "kept"}));
    call(
        &cluster,
        "schedule",
        json!({"method": "ring", "id": 1, "ms": 3_600_000, "count": 3}),
    );

    let losses = ["the field /total is dropped", "`ring` are dropped: 3"];
    expect(&cluster, "fsm rollback probe --code", CONFLICT, &losses);
    expect(&cluster, "fsm rollback probe --code --yes", 0, &losses);

    expect(&cluster, r#"query probe get {"key":"total"}"#, 0, &["kept"]);
    expect(
        &cluster,
        "fsm history probe",
        0,
        &["rollback --code", "timers of ring", "code is unavailable"],
    );
    ok(&cluster, "fsm rollback probe --replay --yes");
    expect(&cluster, r#"query probe get {"key":"total"}"#, 0, &["kept"]);
    cluster.converged_chain("probe");
}

#[test]
fn a_replay_keeps_timers_and_random_numbers_repeats_no_event_and_resets_watchers() {
    let cluster = probe::start(1, "");
    probe::until(&cluster, "starts", &json!(1));
    upgrade_to_twin(&cluster, "probe");
    let mut totals = probe::watch(&cluster, &[1], "total", WatchFrom::Now);
    call(&cluster, "add", json!({"n": 5}));
    // One entry, with other commands before and between those that draw random numbers.
    let batch = "wait_for {\"total\":9}\nroll\ntrap\nroll\nrefuse_first\nroll\n";
    let head = "POST /v1/fsms/probe/apply\r\nContent-Type: application/x-ndjson";
    std::io::read_to_string(probe::send(&cluster, 1, head, batch)).unwrap();
    let rolls = probe::state(&cluster).value["rolls"].clone();
    assert_eq!(rolls.as_array().unwrap().len(), 3);
    for (id, ms) in [(1, 0), (2, 3_600_000)] {
        call(
            &cluster,
            "schedule",
            json!({"method": "ring", "id": id, "ms": ms}),
        );
    }
    probe::until(&cluster, "rang", &json!([1]));
    assert_eq!(probe::next(&cluster, &mut totals).data, 5);

    let index = cluster.coracle_ok(&["fsm", "rollback", "probe", "--replay"]);

    let error = probe::try_next(&cluster, &mut totals).unwrap_err();
    assert_eq!(error.exact_code(), Some("reset"), "{error}");
    let mut totals = probe::watch(
        &cluster,
        &[1],
        "total",
        WatchFrom::Index(index.trim().parse().unwrap()),
    );
    call(&cluster, "add", json!({"n": 1}));
    assert_eq!(probe::next(&cluster, &mut totals).data, 6);
    probe::until(&cluster, "starts", &json!(3));
    let state = probe::state(&cluster).value;
    assert_eq!((&state["rang"], &state["rolls"]), (&json!([1]), &rolls));
    assert_eq!(
        cluster
            .run(probe::probe(&cluster).timers())
            .unwrap()
            .pending,
        1
    );
}

#[test]
fn a_plan_shows_fields_limits_and_other_answers_and_changes_nothing() {
    let cluster = Cluster::start_with(1, SHORT_LOG);
    cluster.create_fsm("s", "scores", &[]);
    // From the first entry, and then from a snapshot.
    for replay in [
        "commands: 2, answers that differ: 1",
        "was `ok: 4`, would be `ok: 3`",
    ] {
        assert!(play(&cluster, "s", "ann", 1) && play(&cluster, "s", "ann", 1));
        let parts = [
            "+ /players/ann/games",
            "snapshot_bytes: needs 32 -> 42",
            "dry run    verified",
            replay,
        ];
        expect(&cluster, "upgrade s @scores-flawed --plan", 0, &parts);
        ok(&cluster, "snapshot take s");
    }
    expect(
        &cluster,
        "upgrade s @counter --plan",
        9,
        &["refused", "`players`"],
    );
    history_when(&cluster, "s", |history| history.changes.is_empty());
    assert_eq!(total(&cluster, "s"), 4);
}

#[test]
fn a_plan_goes_through_new_limits_and_says_how_the_state_would_differ() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("s", "scores", &[]);
    for limit in [4096, 8192, 4096] {
        assert!(play(&cluster, "s", "ann", 1));
        ok(&cluster, &format!("fsm limits s command_bytes={limit}"));
    }
    let parts = [
        "commands: 3,",
        "`/players/ann/points` was `3`, would be `1`",
    ];
    expect(&cluster, "upgrade s @scores-flawed --plan", 0, &parts);
    let same = ["commands: 3,", "the state would be the same"];
    expect(&cluster, "upgrade s @scores --plan", 0, &same);
}

#[test]
fn a_plan_names_the_timers_and_events_that_the_new_plugin_lacks() {
    let cluster = probe::start(1, "");
    call(&cluster, "add", json!({"n": 5}));
    for (id, ms) in [(1, 0), (2, 3_600_000)] {
        let timer = json!({"method": "ring", "id": id, "ms": ms});
        call(&cluster, "schedule", timer);
    }
    probe::until(&cluster, "rang", &json!([1]));
    let parts = [
        r#"`ring {"id":1}` was `ok: null`, would be none"#,
        r#"`ring {"id":2}` was `due at"#,
        "`total` was `total 5`, would be none",
        "- rang: Rang\n",
        "- Rang.id: integer\n",
    ];
    expect(&cluster, "upgrade probe @meter --plan", 9, &parts);
}

#[test]
fn a_probation_goes_back_once_for_traps_and_never_for_refusals() {
    let mut cluster = Cluster::start(3);
    let state = |history: &FsmHistory| history.changes[0].probation.clone().unwrap().state;
    for (fsm, time) in [("bad", "1h"), ("good", "4s")] {
        cluster.create_fsm(fsm, "scores", &[]);
        ok(
            &cluster,
            &format!(
                "upgrade {fsm} @scores-flawed --probation 50% --probation-calls 4 --probation-for {time}"
            ),
        );
        assert!(play(&cluster, fsm, "ann", 1) && play(&cluster, fsm, "bo", 1));
        assert!(!play(&cluster, fsm, "ann", 0) && !play(&cluster, fsm, "ann", 0));
    }
    for _ in 0..10 {
        let refused = cluster.run(cluster.client().apply("good", "nonsense".into()));
        assert_eq!(refused.unwrap_err().code(), Some(Code::Refused));
    }
    history_when(&cluster, "good", |history| state(history) == "passed");
    history_when(&cluster, "bad", |history| state(history) == "running");

    cluster.kill(cluster.wait_for_fsm_leader("bad"));
    cluster.wait_for_fsm_leader("bad");
    assert!(!play(&cluster, "bad", "ann", 0));

    let history = history_when(&cluster, "bad", |history| state(history) == "rolled_back");
    assert_eq!(kinds(&history), ["upgrade", "rollback_code"]);
    expect(
        &cluster,
        "fsm history bad",
        0,
        &["(probation)", "field /players/*/games"],
    );
    assert!(play(&cluster, "bad", "ann", 0) && play(&cluster, "bad", "ann", 1));
    assert_eq!(total(&cluster, "bad"), 3);
}

#[test]
fn a_probation_is_refused_if_the_old_code_cannot_read_the_new_state() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    expect(
        &cluster,
        "upgrade kv @kv-v2 --probation 5",
        CONFLICT,
        &["fails its dry run"],
    );
    expect(
        &cluster,
        "upgrade kv @kv-v2 --probation 5 --probation-for 999h",
        1,
        &["rollback_ms"],
    );
    history_when(&cluster, "kv", |history| history.changes.is_empty());

    ok(&cluster, "upgrade kv @kv-v2");
    ok(&cluster, "apply kv put a one");
    expect(
        &cluster,
        "fsm rollback kv --code --yes",
        CONFLICT,
        &["cannot take today's state"],
    );
    ok(&cluster, "fsm rollback kv --replay");
    expect(&cluster, "query kv get a", 0, &["one"]);
}

#[test]
fn bytes_a_quota_and_a_restore_close_the_replay_and_leave_the_old_code() {
    let cluster = Cluster::start_with(1, &format!("{SHORT_LOG}rollback_bytes = 20000\n"));
    ok(&cluster, "tenant create shop");
    let closed = [
        ("big", "rollback_bytes"),
        ("shop/s", "quota"),
        ("restored", "restored after the upgrade"),
    ];
    closed.iter().for_each(|(fsm, _)| spoil(&cluster, fsm));

    ok(&cluster, "snapshot take big");
    expect(&cluster, "log big", 0, &["ann"]);
    assert!(play(&cluster, "big", &"x".repeat(20_000), 1));

    history_when(&cluster, "shop/s", |history| {
        history.kept.as_ref().unwrap().bytes > 0
    });
    let client = cluster.client();
    let limit = cluster.run(client.get_fsm("shop/s")).unwrap().limits["snapshot_bytes"];
    assert!(cluster.run(client.get_tenant("shop")).unwrap().used["snapshot_bytes"] > limit);
    let mut tenant = coracle_client::SetTenant::default();
    tenant.quotas.insert("snapshot_bytes".into(), limit + 1);
    cluster.run(client.set_tenant("shop", &tenant)).unwrap();

    let file = cluster.folder().join("saved");
    for verb in ["save", "restore"] {
        cluster.coracle_ok(&["snapshot", verb, "restored", file.to_str().unwrap()]);
    }
    history_when(&cluster, "restored", |history| {
        kinds(history) == ["upgrade", "restore"] && history.changes[1].by == "admin"
    });

    wait_until_nothing_is_kept(&cluster);
    eventually("the log to be shortened", || {
        let log = cluster.coracle_ok(&["log", "big"]);
        (!log.contains("ann")).then_some(()).ok_or(log)
    });
    for (fsm, why) in closed {
        expect(
            &cluster,
            &format!("fsm rollback {fsm} --replay --yes"),
            CONFLICT,
            &[why],
        );
        ok(&cluster, &format!("fsm rollback {fsm} --code --yes"));
    }
}

#[test]
fn time_closes_both_ways() {
    let cluster = Cluster::start_with(1, "[snapshot]\nrollback_ms = 1000\n");
    spoil(&cluster, "s");
    history_when(&cluster, "s", |history| {
        history.kept.is_none() && kinds(history) == ["upgrade"]
    });
    expect(&cluster, "fsm rollback s", CONFLICT, &["rollback_ms"]);
    wait_until_nothing_is_kept(&cluster);
}

#[test]
fn readers_see_the_history_and_only_deployers_go_back() {
    let cluster = Cluster::start(1);
    ok(&cluster, "tenant create shop");
    spoil(&cluster, "shop/s");
    cluster.create_fsm("other", "scores", &[]);
    let [writer, deployer] = [("walt", "write"), ("dora", "deploy")].map(|(name, role)| {
        cluster.coracle_ok(&[
            "token", "create", "access", name, "--role", role, "--tenant", "shop",
        ])
    });
    for (token, line, code) in [
        (&writer, "fsm history shop/s", 0),
        (&writer, "upgrade shop/s scores --plan", DENIED),
        (&writer, "fsm rollback shop/s", DENIED),
        (&writer, "fsm rollback shop/s --code --yes", DENIED),
        (&deployer, "fsm history other", DENIED),
        (&deployer, "fsm rollback other --code --yes", DENIED),
        (&deployer, "fsm rollback shop/s --replay --yes", 0),
    ] {
        assert_eq!(
            run_as(&cluster, token, line).status.code(),
            Some(code),
            "{line}"
        );
    }
    history_when(&cluster, "shop/s", |history| {
        history.changes[1].by == "dora"
    });
}

#[test]
fn a_node_that_is_down_stops_no_upgrade_and_no_rollback() {
    let mut cluster = Cluster::start_with(3, SHORT_LOG);
    cluster.create_fsm("early", "scores", &[]);
    cluster.kill(1);
    expect(
        &cluster,
        "upgrade early @scores-flawed",
        0,
        &["cannot be rolled back"],
    );
    cluster.start_node(1);
    ok(&cluster, "health --wait 1m");
    spoil(&cluster, "first");

    cluster.create_fsm("s", "scores", &[]);
    cluster.kill(1);
    ok(&cluster, "fsm rollback first --replay --yes");
    assert!(play(&cluster, "s", "ann", 1));
    ok(&cluster, "upgrade s @scores-flawed");
    assert!(play(&cluster, "s", "ann", 1));
    cluster.start_node(1);
    cluster.converged_chain("first");
    cluster.converged_chain("s");

    // The node that is asked first has caught up by a snapshot.
    history_when(&cluster, "s", |history| {
        history.kept.as_ref().unwrap().nodes == [2, 3]
    });
    ok(&cluster, "fsm rollback s --replay --yes");
    assert_eq!((total(&cluster, "first"), total(&cluster, "s")), (16, 2));
    cluster.kill(2);
    cluster.kill(3);
    expect(
        &cluster,
        "fsm history first",
        0,
        &["rollback --replay", "no leader has confirmed"],
    );
}

#[test]
fn a_kill_at_any_step_of_a_rollback_loses_nothing() {
    let mut cluster = Cluster::start_with(3, SHORT_LOG);
    // A new file marks each step: the replay runs, its result is stored, the result is transferred, the entry is being
    // applied, and the entry is applied but not yet in the history.
    let steps = [
        ("replay", 1, "rollback/scratch", ""),
        ("replay", 1, "snapshots", ".image"),
        ("replay", 2, "snapshots", ".image"),
        ("replay", 1, "snapshots", "GROUP"),
        ("replay", 1, "rollback", "GROUP"),
        ("code", 1, "snapshots", "GROUP"),
        ("code", 1, "rollback", "GROUP"),
    ];
    for (step, (way, node, folder, part)) in steps.into_iter().enumerate() {
        let fsm = &format!("s{step}");
        spoil(&cluster, fsm);
        // A large state makes each step take a while.
        assert!(play(&cluster, fsm, &"x".repeat(900_000), 100));
        cluster.converged_chain(fsm);
        let group = cluster.run(cluster.client().get_fsm(fsm)).unwrap().group;
        let (folder, part) = (
            cluster.data(node).join(folder),
            part.replace("GROUP", &format!("g{group}-")),
        );
        let (before, line) = (
            files(&folder, &part),
            ["fsm", "rollback", fsm, &format!("--{way}"), "--yes"],
        );
        let mut asking = cluster
            .command(&line)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        while files(&folder, &part) <= before && asking.try_wait().unwrap().is_none() {
            std::thread::yield_now();
        }
        asking.kill().unwrap();
        crash(&mut cluster, &[1, 2, 3], fsm);
        asking.wait().unwrap();

        let (found, right) = (total(&cluster, fsm), if way == "code" { 110 } else { 116 });
        assert!([110, right].contains(&found), "step {step}: {found}");
        let again = cluster.coracle(&line);
        let said = String::from_utf8_lossy(&again.stderr);
        println!("step {step}: {found}, then {said:.200}");
        assert!(again.status.success() || said.contains("rolled back already"));
        assert_eq!(total(&cluster, fsm), right);
        let history = history_when(&cluster, fsm, |history| {
            kinds(history) == ["upgrade", &format!("rollback_{way}")]
        });
        assert_eq!(
            history.changes[1].from, history.changes[0].to,
            "step {step}: the first rollback is the one on record"
        );
        cluster.converged_chain(fsm);
    }
}

#[test]
fn neither_way_loses_a_write_of_clients_that_go_on() {
    let cluster = Cluster::start_with(
        3,
        &format!("{SHORT_LOG}entries = 50\nfreeze_bytes = 65536\n"),
    );
    cluster.create_fsm("kv", "kv", &[]);
    let load = Load::start(&cluster, "kv");
    load.wait_for(30);
    upgrade_to_twin(&cluster, "kv");
    load.wait_for(300);
    ok(&cluster, "fsm rollback kv --code");
    load.wait_for(30);

    // The rollback may succeed in a gap between two commands.
    let raced = cluster.coracle(&["fsm", "rollback", "kv", "--replay"]);
    if !raced.status.success() {
        assert_eq!(raced.status.code(), Some(CONFLICT), "{raced:?}");
        load.pause();
        expect(&cluster, "fsm rollback kv --replay", 0, &["differ: 0"]);
        load.resume();
    }
    load.wait_for(30);
    load.check(&cluster);
    cluster.converged_chain("kv");
}

#[test]
fn a_command_that_the_old_code_refuses_does_not_end_its_strict_session() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    ok(&cluster, "upgrade kv @kv-v2");
    let lines = cluster.folder().join("lines");
    std::fs::write(&lines, "put a first\nver a\nput a last\n").unwrap();
    cluster.coracle_ok(&["apply", "kv", "--lines", lines.to_str().unwrap()]);

    expect(&cluster, "fsm rollback kv --replay --yes", 0, &["1 of 3"]);
    expect(&cluster, "query kv get a", 0, &["last"]);
}

#[test]
fn the_old_plugin_counts_in_the_quota_and_gives_way_only_after_the_probation() {
    let cluster = Cluster::start(1);
    ok(&cluster, "tenant create shop plugins=2");
    let token = cluster.coracle_ok(&[
        "token", "create", "access", "dora", "--role", "deploy", "--tenant", "shop",
    ]);
    for (line, succeeds) in [
        ("fsm create shop/s @scores", true),
        ("upgrade shop/s @scores-flawed --probation 5", true),
        ("plugin add @counter", false),
        ("fsm rollback shop/s --code", true),
        ("upgrade shop/s @scores-flawed", true),
    ] {
        let output = run_as(&cluster, &token, line);
        assert_eq!(output.status.success(), succeeds, "{line}: {output:?}");
    }
    eventually("the directory to hear of the upgrade", || {
        let output = run_as(&cluster, &token, "plugin add @counter");
        output
            .status
            .success()
            .then_some(())
            .ok_or(format!("{output:?}"))
    });
    history_when(&cluster, "shop/s", |history| {
        history.ways.iter().all(|way| !way.open && !way.untried)
    });
}
