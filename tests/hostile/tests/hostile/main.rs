//! Hostile plugins beside a healthy one, on three real nodes. There is a test for each kind of attack.

#![allow(clippy::print_stdout, reason = "a test's report")]

mod clients; // that misbehave
mod floods; // of timers, events, refusals and watchers
mod memory; // of the nodes
mod messages; // floods of links and hooks
mod neighbours; // and what they share: the way between nodes, the compiler, the log
mod runner; // plays cases and looks at everything afterwards
mod shell; // the steps of a case
mod tables; // floods of rows

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use coracle_it::{Cluster, Load};

#[test]
fn what_is_hard_to_read_or_compile_harms_no_node() {
    runner::play(coracle_hostile::builds());
}

#[test]
fn no_command_halts_an_fsm() {
    runner::play(coracle_hostile::stacks());
}

#[test]
fn long_calls_keep_no_neighbour_waiting() {
    runner::play(coracle_hostile::slow_calls());
}

#[test]
fn long_calls_with_the_default_fuel_keep_no_neighbour_waiting() {
    runner::play_on(Cluster::start, coracle_hostile::longest_calls());
}

#[test]
fn limits_are_kept_whoever_chooses_them() {
    runner::play(coracle_hostile::limits());
}

#[test]
fn dear_instructions_cost_only_whoever_uses_them() {
    runner::play(coracle_hostile::spins());
}

#[test]
fn memory_is_counted_and_comes_back() {
    runner::play(coracle_hostile::memories());
}

#[test]
fn text_of_a_plugin_is_only_text() {
    runner::play(coracle_hostile::texts());
}

#[test]
fn what_nobody_had_thought_of_harms_nobody_either() {
    runner::play(coracle_hostile::unseen());
}

#[test]
fn ordinary_plugins_work() {
    runner::play(coracle_hostile::tools());
}

#[test]
fn an_fsm_that_does_not_fit_into_the_memory_for_guests_waits_and_harms_nobody() {
    let _turn = runner::turn();
    let cluster = Cluster::start_with(3, "\n[limits]\nguest_memory_bytes = 200_000_000\n");
    cluster.create_fsm("kv", "kv", &[]);
    let load = Load::start(&cluster, "kv");
    load.wait_for(10);
    // 64 MiB each, from the beginning, which count twice: an image is kept of them.
    let large = coracle_hostile::component(&coracle_hostile::with_memory(1024));
    let file = cluster.folder().join("large.wasm");
    fs::write(&file, large).expect("a folder");
    let path = file.display().to_string();
    cluster.coracle_ok(&["fsm", "create", "first", &path]);
    cluster.coracle(&["fsm", "create", "second", &path, "--timeout", "3s"]);
    let state = cluster.fsm_status(1, "second").expect("it is there").state;
    assert_eq!(state, coracle_client::FsmState::Waiting);

    cluster.coracle_ok(&["fsm", "remove", "first"]);
    coracle_it::eventually("the second fsm to serve", || {
        let applied = cluster.run(cluster.client().apply("second", "a".into()));
        applied.map_err(|error| error.to_string())
    });
    load.wait_for(10);
    assert!(load.failures().is_empty(), "{:?}", load.failures());
}

#[test]
fn tenants_share_busy_processors_by_weight() {
    // Its command `r` takes some milliseconds.
    let text = coracle_hostile::with(
        "(global $n (mut i32) (i32.const 0))",
        "(global.set $n (i32.const 3000000))
         (loop $l (global.set $n (i32.sub (global.get $n) (i32.const 1))) (br_if $l (global.get $n)))",
    );
    by_weight(&coracle_hostile::component(&text), "r".into());
}

#[test]
fn tenants_share_a_busy_log_by_weight() {
    let kv = fs::read(coracle_it::plugin("kv")).expect("it is built");
    let command = [&b"put a "[..], &vec![b'x'; 900 << 10]].concat();
    by_weight(&kv, command.into());
}

/// Overloads a node with two tenants of several fsms each, and checks that the higher weight gets more throughput.
fn by_weight(plugin: &[u8], command: Bytes) {
    const FSMS: usize = 4;
    const CLIENTS: usize = 4;
    let _turn = runner::turn();
    let cluster = Cluster::start(1);
    let file = cluster.folder().join("plugin.wasm");
    fs::write(&file, plugin).expect("a folder");
    let path = file.display().to_string();
    let answered = [("large", 9), ("small", 1)].map(|(tenant, weight)| {
        cluster.coracle_ok(&["tenant", "create", tenant, &format!("weight={weight}")]);
        let answered = Arc::new(AtomicU64::new(0));
        for number in 0..FSMS {
            let fsm = format!("{tenant}/fsm{number}");
            cluster.coracle_ok(&["fsm", "create", &fsm, &path]);
            for _ in 0..CLIENTS {
                let (client, fsm) = (cluster.client(), fsm.clone());
                let (answered, command) = (Arc::clone(&answered), command.clone());
                cluster.runtime().spawn(async move {
                    loop {
                        let applied = client.apply(&fsm, command.clone()).await;
                        answered.fetch_add(u64::from(applied.is_ok()), Ordering::Relaxed);
                    }
                });
            }
        }
        answered
    });
    let counts = || {
        answered
            .each_ref()
            .map(|count| count.load(Ordering::Relaxed))
    };
    // The first tenant had the node for itself until now.
    let mut before = counts();
    coracle_it::eventually("the larger tenant to get the larger part", || {
        let now = counts();
        let [large, small] = [0, 1].map(|tenant| now[tenant] - before[tenant]);
        if large + small < 500 {
            return Err(format!("{large} and {small}"));
        }
        before = now;
        let gets_more = large > 2 * small;
        gets_more
            .then_some(())
            .ok_or(format!("{large} and {small}"))
    });
}
