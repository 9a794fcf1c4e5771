//! Tests fsms at their limits: `health` warns, and following an error's hint resolves the error.

use coracle_it::{Cluster, TOKEN, eventually};

use crate::advice::quoted_commands;
use crate::probe::{self, metric};
use crate::rollback::{ok, run_as};

/// Runs a CLI command, and returns its exit code and all that it has printed.
fn run(cluster: &Cluster, line: &str) -> (i32, String) {
    let output = run_as(cluster, TOKEN, line);
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), said)
}

/// Runs the command suggested in `said`, and returns that command's last value.
#[track_caller]
fn follow(cluster: &Cluster, said: &str) -> u64 {
    let advised = said
        .split('`')
        .find(|part| part.starts_with("coracle fsm limits "));
    let advised = advised.unwrap_or_else(|| panic!("no value is named: {said}"));
    ok(cluster, &advised["coracle ".len()..]);
    advised.rsplit('=').next().unwrap().parse().unwrap()
}

/// Runs a CLI command that must fail, and succeed once its hint is followed. Returns the last value in the hint.
#[track_caller]
fn mend(cluster: &Cluster, line: &str) -> u64 {
    let (code, said) = run(cluster, line);
    assert_ne!(code, 0, "{line}: {said}");
    let value = follow(cluster, &said);
    ok(cluster, line);
    value
}

fn warning(cluster: &Cluster, words: &str) -> String {
    eventually(words, || match run(cluster, "health") {
        (1, said) if said.contains(words) => Ok(said),
        (_, said) => Err(said),
    })
}

#[test]
fn the_hint_restores_a_missing_fsm_that_exceeds_its_saved_limit() {
    let cluster = probe::start(1, "");
    ok(
        &cluster,
        "call probe schedule method=tick id=0 ms=3600000 count=100",
    );
    ok(&cluster, "fsm limits probe timer_bytes=1000");
    let location = cluster.folder().join("saved");
    ok(&cluster, &format!("backup {}", location.display()));
    ok(&cluster, "fsm remove probe");
    let restore = format!("restore {}", location.display());
    let (_, said) = run(&cluster, &restore);
    ok(&cluster, quoted_commands(&said)[0]);
    let flags = said.split('`').find(|part| part.ends_with("--replace"));
    ok(&cluster, &format!("{restore} {}", flags.expect(&said)));
    let timers = cluster.run(probe::probe(&cluster).timers()).unwrap();
    assert_eq!(timers.pending, 100);
}

#[test]
fn one_hint_is_enough_for_a_command_that_needs_many_times_its_limit() {
    let cluster = probe::start(1, "[ceilings]\nreply_bytes = 9000000");
    ok(&cluster, "fsm limits probe memory_bytes=4000000");
    let memory = mend(&cluster, "call probe grow mib=20");
    assert!(memory < 50_000_000, "{memory} is not measured");
    // More than twice the default, in one piece and in many.
    mend(&cluster, "call probe emit topic=t data=1 times=80000");
    ok(
        &cluster,
        "fsm limits probe reply_bytes=1048576 timer_bytes=1000",
    );
    mend(
        &cluster,
        &format!(
            "call probe emit topic=t data={} times=60",
            "x".repeat(100_000)
        ),
    );
    mend(
        &cluster,
        "call probe schedule method=tick id=1 ms=1000000 count=100",
    );
}

#[test]
fn one_hint_is_enough_for_an_upgrade_that_is_beyond_several_limits() {
    let cluster = probe::start(1, "");
    ok(&cluster, "call probe grow mib=4");
    ok(
        &cluster,
        "fsm limits probe memory_bytes=7000000 snapshot_bytes=1000",
    );
    let (_, plan) = run(&cluster, "upgrade probe @probe --plan");
    assert!(plan.contains("`coracle fsm limits probe "), "{plan}");
    let bytes = mend(&cluster, "upgrade probe @probe");
    assert!(
        (8_000_000..9_000_000).contains(&bytes),
        "{bytes} is not measured"
    );
    ok(&cluster, "fsm limits probe state_fuel_per_mib=1");
    mend(&cluster, "upgrade probe @probe");
}

#[test]
fn health_warns_of_a_state_near_each_limit_while_it_can_still_be_upgraded() {
    let cluster = probe::start(1, "");
    ok(&cluster, "call probe grow mib=2");
    ok(&cluster, "upgrade probe @probe");
    for name in ["memory_bytes", "state_fuel_per_mib", "snapshot_bytes"] {
        // The upgrade's dry run measures the usage.
        ok(&cluster, "upgrade probe @probe");
        ok(&cluster, "health");
        let series = format!("coracle_fsm_upgrade_needs_ratio{{fsm=\"probe\",limit=\"{name}\"}}");
        let limit = cluster
            .run(cluster.client().get_fsm("probe"))
            .unwrap()
            .limits[name];
        let needed = metric(&cluster, 1, &series) * limit as f64;
        ok(
            &cluster,
            &format!("fsm limits probe {name}={:.0}", needed * 1.1),
        );
        let said = warning(&cluster, &format!("% of `{name}`"));
        ok(&cluster, "health --wait 1s");
        ok(&cluster, "upgrade probe @probe");
        follow(&cluster, &said);
        ok(&cluster, "health");
    }
}

#[test]
fn a_state_that_grows_is_checked_long_before_its_hour() {
    let cluster = probe::start(1, "");
    ok(&cluster, "fsm limits probe snapshot_bytes=5000000");
    ok(&cluster, "call probe add n=1");
    eventually("the first check", || {
        let checks = metric(&cluster, 1, "coracle_fsm_checks_total{kind=\"verified\"}");
        (checks > 0.0).then_some(()).ok_or_else(String::new)
    });
    ok(&cluster, "call probe grow mib=4");
    warning(
        &cluster,
        "probe: its state is nearing the size at which it cannot be upgraded",
    );
}

#[test]
fn health_warns_if_most_commands_end_at_a_limit_and_not_if_they_trap() {
    let cluster = probe::start(1, "");
    probe::until(&cluster, "starts", &1.into());
    let repeat = |method| {
        (0..9).for_each(|_| drop(probe::try_call(&cluster, method, serde_json::Value::Null)))
    };
    repeat("trap");
    ok(&cluster, "health");
    ok(&cluster, "fsm limits probe command_fuel=10");
    repeat("roll");
    let said = warning(
        &cluster,
        "probe: 9 of its last 16 commands exceeded a limit, most recently `command_fuel`",
    );
    assert!(
        metric(
            &cluster,
            1,
            "coracle_fsm_commands_at_limit_ratio{fsm=\"probe\"}"
        ) > 0.5
    );
    follow(&cluster, &said);
    ok(&cluster, "health");
    ok(&cluster, "call probe roll");
}

#[test]
fn a_new_fsm_has_room_unless_a_quota_or_the_ceilings_of_the_leader_are_against_it() {
    let mut cluster = Cluster::init(2);
    let config = std::fs::read_to_string(cluster.config(1)).unwrap();
    // Use the limits of release 0.2.0.
    std::fs::write(
        cluster.config(1),
        config + "\n[ceilings]\ncommand_fuel = 1000000000\n",
    )
    .unwrap();
    (1..=2).for_each(|id| cluster.start_node(id));
    ok(&cluster, "tenant create shop memory_bytes=268435456");
    let created = |name: &str, leader: u64| {
        eventually("the leader", || match cluster.wait_for_leader() == leader {
            true => Ok(()),
            false => Err(run(&cluster, &format!("leader transfer n{leader}")).1),
        });
        ok(
            &cluster,
            &format!("fsm create {name} @probe --endpoint {}", cluster.http(2)),
        );
        let limits = cluster.run(cluster.client().get_fsm(name)).unwrap().limits;
        (limits["command_fuel"], limits["timer_bytes"] > 32 << 20)
    };
    assert_eq!(created("low", 1), (50_000_000, false));
    let (fuel, has_more_timers) = created("own", 2);
    assert!(fuel > 1_000_000_000 && has_more_timers);
    assert_eq!(created("shop/a", 2), (fuel, false));
    // A script that is run again, after the last node has got the new release.
    assert_eq!(created("low", 2), (50_000_000, false));
}

#[test]
fn an_fsm_from_before_the_first_methods_is_created_again_and_copied_with_its_limits() {
    let cluster = Cluster::start(1);
    for name in ["kv", "probe", "kv"] {
        cluster.create_fsm(name, name, &[]);
    }
    let file = cluster.folder().join("kv.snapshot").display().to_string();
    cluster.coracle_ok(&["snapshot", "save", "kv", &file]);
    cluster.coracle_ok(&["fsm", "create", "copy", "--from-snapshot", &file]);
    let limits = |name| cluster.run(cluster.client().get_fsm(name)).unwrap().limits;
    assert_eq!(limits("copy"), limits("kv"));
    assert_ne!(limits("probe"), limits("kv"));
}
