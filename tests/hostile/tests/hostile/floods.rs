//! Floods a node with timers, events, refusals and watchers.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use coracle_client::{ClientError, Code, Fsm, WatchFrom};
use coracle_it::{Cluster, Load, TOKEN, eventually};
use serde_json::{Value, json};

use crate::memory::{MIB, Memory};
use crate::neighbours::with_tenants;
use crate::runner::{self, ATTACKER, NEIGHBOUR};

/// What a flood may add to the memory of a node: its tables, their images, and the allocator's caches.
const GROWTH_BYTES: u64 = 256 * MIB;

fn beside_a_neighbour<T>(settings: &str, flood: impl FnOnce(&Cluster, &Fsm) -> T) {
    plugin_beside_a_neighbour("probe", settings, flood);
}

/// Floods beside a neighbour, who must go on writing while the flood's result is still there.
pub(crate) fn plugin_beside_a_neighbour<T>(
    plugin: &str,
    settings: &str,
    flood: impl FnOnce(&Cluster, &Fsm) -> T,
) {
    let _turn = runner::turn();
    let cluster = with_tenants(1, settings);
    // As docs/operators/security.md asks for a tenant that is not trusted. With it, the default of `timer_bytes` is 32
    // MiB.
    cluster.coracle_ok(&["tenant", "quota", ATTACKER, "memory_bytes=268435456"]);
    cluster.create_fsm(NEIGHBOUR, "kv", &[]);
    let flooder = format!("{ATTACKER}/{plugin}");
    cluster.create_fsm(&flooder, plugin, &[]);
    let load = Load::start_calm(&cluster, NEIGHBOUR, Duration::from_millis(10));
    load.wait_for(50);
    let before = Memory::of(&cluster);
    let _going_on = flood(&cluster, &cluster.client().fsm(&flooder));
    load.wait_for(300);
    assert_eq!(before.is_back(&cluster, GROWTH_BYTES), Ok(()));
    assert!(load.failures().is_empty(), "{:?}", load.failures());
    load.check(&cluster);
}

pub(crate) fn call(
    cluster: &Cluster,
    fsm: &Fsm,
    method: &str,
    arguments: Value,
) -> Result<Value, ClientError> {
    cluster
        .run(fsm.command(method, arguments))
        .map(|reply| reply.value)
}

/// A watcher that never reads more than the status of its answer.
fn deaf_watcher(cluster: &Cluster) -> (TcpStream, String) {
    let address = cluster.http(1).trim_start_matches("http://");
    let mut stream = TcpStream::connect(address).expect("it listens");
    let request = format!(
        "GET /v1/fsms/mallory%2Fprobe/watch HTTP/1.1\r\nHost: {address}\r\nAuthorization: Bearer {TOKEN}\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).expect("it is taken");
    let mut status = [0; 12];
    stream.read_exact(&mut status).expect("an answer");
    (stream, String::from_utf8_lossy(&status[9..]).into_owned())
}

#[test]
fn timers_end_at_their_limit_and_those_that_never_end_keep_nobody_waiting() {
    beside_a_neighbour("", |cluster, fsm| {
        let set = |method, id: u64, ms| {
            let many = json!({"method": method, "id": id, "ms": ms, "count": 1000});
            call(cluster, fsm, "schedule", many)
        };
        set("again", 0, 0).expect("there is room");
        let full = (0..500).find_map(|round| set("tick", round * 1000, 3_600_000).err());
        let full = full.expect("half a million do not fit").to_string();
        assert!(full.contains("timer_bytes"), "{full}");
        assert_eq!(call(cluster, fsm, "add", json!({"n": 1})), Ok(json!(1)));
    });
}

#[test]
fn timers_that_trap_keep_nobody_waiting() {
    beside_a_neighbour("", |cluster, fsm| {
        let many = json!({"method": "boom", "id": 0, "ms": 0, "count": 1000});
        call(cluster, fsm, "schedule", many).expect("there is room");
        eventually("some to have trapped", || {
            let timers = cluster
                .run(fsm.timers())
                .map_err(|error| error.to_string())?;
            (timers.dormant > 10)
                .then_some(())
                .ok_or(format!("{timers:?}"))
        });
        assert_eq!(call(cluster, fsm, "add", json!({"n": 1})), Ok(json!(1)));
    });
}

#[test]
fn events_that_watchers_do_not_take_are_dropped() {
    beside_a_neighbour("", |cluster, fsm| {
        let deaf: Vec<_> = (0..100).map(|_| deaf_watcher(cluster)).collect();
        assert!(deaf.iter().all(|(_, status)| status == "200"));
        let mut late = cluster
            .run(fsm.watch(&[], WatchFrom::Now))
            .expect("a place");
        let noise = json!({"topic": "noise", "data": "x".repeat(1000), "times": 500});
        for _ in 0..600 {
            call(cluster, fsm, "emit", noise.clone()).expect("the writer goes on");
        }
        let told = std::iter::repeat_with(|| cluster.run(late.next())).find_map(Result::err);
        assert_eq!(told.expect("it ends").exact_code(), Some("compacted"));

        let too_many = json!({"topic": "noise", "data": "x".repeat(1000), "times": 5000});
        assert!(call(cluster, fsm, "emit", too_many).is_err());
        deaf
    });
}

#[test]
fn refusals_that_must_be_undone_are_all_answered() {
    beside_a_neighbour("", |cluster, fsm| {
        call(cluster, fsm, "grow", json!({"mib": 32})).expect("there is room");
        let clients = [(); 16].map(|()| {
            let fsm = fsm.clone();
            cluster.runtime().spawn(async move {
                for _ in 0..100 {
                    let refused = fsm.command::<()>("refuse", json!({"n": 1})).await;
                    assert_eq!(
                        refused.map_err(|error| error.code()),
                        Err(Some(Code::Refused))
                    );
                }
            })
        });
        for client in clients {
            cluster.run(client).expect("all are refused");
        }
        assert_eq!(call(cluster, fsm, "add", json!({"n": 1})), Ok(json!(1)));
    });
}

#[test]
fn watchers_of_one_tenant_leave_places_for_others() {
    beside_a_neighbour("[limits]\nwatchers = 200\n", |cluster, _| {
        let deaf: Vec<_> = (0..300).map(|_| deaf_watcher(cluster)).collect();
        let served = deaf.iter().filter(|(_, status)| status == "200").count();
        assert!((50..=100).contains(&served), "{served}");
        assert_eq!(deaf[299].1, "503");
        cluster.create_fsm("alice/probe", "probe", &[]);
        let other = cluster.client().fsm("alice/probe");
        let mut totals = cluster
            .run(other.watch(&["total"], WatchFrom::Now))
            .expect("a place");
        call(cluster, &other, "add", json!({"n": 4})).expect("it is served");
        assert_eq!(cluster.run(totals.next()).expect("an event").data, 4);
        deaf
    });
}
