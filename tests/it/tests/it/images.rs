//! Tests fsms with memory images on real nodes: failures, layered snapshots, exports and sleep.

use coracle_client::{Code, QueryOptions};
use coracle_it::{Cluster, Load, eventually, plugin};

use crate::probe::metric;

fn ask(cluster: &Cluster, node: u64, fsm: &str, query: &str) -> String {
    let (client, query) = (cluster.client_of(&[node]), query.to_owned().into());
    let found = cluster.run(client.query(fsm, query, QueryOptions::default()));
    String::from_utf8(found.unwrap().reply.into()).unwrap()
}

/// Four megabytes in `kv` that cannot be compressed much.
fn fill(cluster: &Cluster) {
    let (client, mut state) = (cluster.client(), 1u64);
    for key in 0..16 {
        let mut command = format!("put large{key} ").into_bytes();
        command.resize_with(256 << 10, || {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            b'0' + (state >> 58) as u8
        });
        cluster.run(client.apply("kv", command.into())).unwrap();
    }
}

/// Takes a snapshot, and gives the bytes that this node has written for it.
fn written(cluster: &Cluster, node: u64) -> u64 {
    let index = cluster
        .run(cluster.client_of(&[node]).snapshot("kv"))
        .unwrap()
        .index;
    let files = std::fs::read_dir(cluster.data(node).join("snapshots")).unwrap();
    let is_it = |entry: &std::fs::DirEntry| {
        entry
            .file_name()
            .to_string_lossy()
            .contains(&format!("-{index:020}-"))
    };
    let file = files.map(Result::unwrap).find(is_it).unwrap();
    file.metadata().unwrap().len()
}

#[test]
fn traps_suspend_nobody_and_a_plugin_that_prints_and_cannot_be_saved_survives_restarts() {
    // Each trap counts toward the next checkpoint with all the fuel of a command.
    let mut cluster = Cluster::start_frugal(3);
    cluster.create_fsm("h", "hostile", &["snapshot-trap=true", "restore-trap=true"]);
    let client = cluster.client();
    let apply =
        |cluster: &Cluster, command: &'static str| cluster.run(client.apply("h", command.into()));
    for _ in 0..100 {
        // Rust keeps the handle of standard output from here on.
        apply(&cluster, "log").unwrap();
        assert_eq!(
            apply(&cluster, "panic").unwrap_err().code(),
            Some(Code::Trap)
        );
    }
    assert_eq!(cluster.fsm_status(1, "h").unwrap().snapshot_index, 0);

    for node in 1..=3 {
        cluster
            .run(cluster.client_of(&[node]).snapshot("h"))
            .unwrap();
        cluster.kill(node);
        cluster.start_node(node);
        cluster.wait_for_fsm_leader("h");
        apply(&cluster, "log").unwrap();
        cluster.converged_chain("h");
    }

    assert_eq!(ask(&cluster, 1, "h", "count"), "103");
}

#[test]
fn a_snapshot_holds_what_has_changed_and_a_late_replica_gets_all_its_layers() {
    let mut cluster = Cluster::start_with(3, "[snapshot]\nretained_entries = 0\nkeep = 1");
    cluster.create_fsm("kv", "kv", &[]);
    cluster.kill(3);
    fill(&cluster);
    let whole = written(&cluster, 1);
    let load = Load::start(&cluster, "kv");
    for _ in 0..3 {
        load.wait_for(20);
        assert!(written(&cluster, 1) < whole / 10);
    }

    cluster.start_node(3);
    load.check(&cluster);

    cluster.converged_chain("kv");
    assert!(cluster.log(3).contains("snapshot received"));
    assert!(
        written(&cluster, 3) < whole / 10,
        "it goes on from what it has received"
    );
    for node in [1, 3] {
        cluster.kill(node);
        cluster.start_node(node);
        cluster.converged_chain("kv");
        assert_eq!(
            ask(&cluster, node, "kv", "get large7"),
            ask(&cluster, 2, "kv", "get large7")
        );
    }
}

#[test]
fn an_export_and_an_image_fit_their_own_plugin_and_another() {
    let cluster = Cluster::start(3);
    for (fsm, plugin) in [
        ("kv", "kv"),
        ("same", "kv"),
        ("other", "kv-v2"),
        ("converted", "kv-v2"),
    ] {
        cluster.create_fsm(fsm, plugin, &[]);
    }
    let file = |name| cluster.folder().join(name).display().to_string();
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
    cluster.coracle_ok(&["snapshot", "take", "kv"]);
    cluster.coracle_ok(&["snapshot", "save", "kv", &file("image"), "--last"]);
    cluster.coracle_ok(&["snapshot", "save", "kv", &file("export")]);

    cluster.coracle_ok(&["snapshot", "restore", "converted", &file("image")]);
    cluster.coracle_ok(&["snapshot", "restore", "same", &file("image")]);
    cluster.coracle_ok(&["snapshot", "restore", "other", &file("export")]);

    for fsm in ["same", "other", "converted"] {
        assert_eq!(ask(&cluster, 2, fsm, "get a"), "1");
        cluster.converged_chain(fsm);
    }
    let shown = cluster.coracle_ok(&["plugin", "show", plugin("kv").to_str().unwrap()]);
    assert!(shown.contains("mode     imaged"), "{shown}");
}

#[test]
fn an_idle_fsm_gives_its_memory_back_and_a_query_or_a_command_wakes_it() {
    let cluster = Cluster::start_with(3, "[snapshot]\nsleep_after_ms = 1");
    cluster.create_fsm("kv", "kv", &[]);
    fill(&cluster);
    let sleeps = |node| {
        eventually("the fsm to sleep", || {
            match metric(&cluster, node, "coracle_guest_memory_bytes{part=\"used\"}") {
                used if used < 2e6 => Ok(()),
                used => Err(format!("{used} bytes are used")),
            }
        });
    };
    (1..=3).for_each(sleeps);
    assert_eq!(ask(&cluster, 2, "kv", "get large3").len(), (256 << 10) - 11);
    assert_eq!(
        cluster.coracle_ok(&["apply", "kv", "del", "large3"]).trim(),
        "ok"
    );
    cluster.converged_chain("kv");
}

#[test]
fn a_query_that_takes_long_holds_no_other_up() {
    let cluster = Cluster::start(1);
    let hostile = plugin("hostile");
    let fuel = "query_fuel=10000000000";
    cluster.coracle_ok(&[
        "fsm",
        "create",
        "h",
        hostile.to_str().unwrap(),
        "--limit",
        fuel,
    ]);
    let client = cluster.client();
    let spin = async move {
        client
            .query("h", "spin".into(), QueryOptions::default())
            .await
    };
    let spinning = cluster.runtime().spawn(spin);

    // One of the first may get behind it, before it is known to take long.
    let client = cluster.client();
    let mut answered = 0;
    while answered < 200 && !spinning.is_finished() {
        let query = client.query("h", "count".into(), QueryOptions::default());
        let query =
            async { tokio::time::timeout(std::time::Duration::from_millis(100), query).await };
        answered += u32::from(cluster.run(query).is_ok());
    }

    assert_eq!(answered, 200);
}

#[test]
fn a_late_replica_of_an_idle_fsm_catches_up_although_the_snapshots_of_the_others_are_gone() {
    let mut cluster = Cluster::start_with(3, "[snapshot]\nretained_entries = 0\nkeep = 1");
    cluster.create_fsm("kv", "kv", &[]);
    cluster.kill(3);
    fill(&cluster);
    let index = cluster.run(cluster.client().snapshot("kv")).unwrap().index;
    for node in [1, 2] {
        eventually("the node to have the snapshot", || {
            match cluster.fsm_status(node, "kv")?.snapshot_index {
                has if has >= index => Ok(()),
                has => Err(format!("it is at {has}")),
            }
        });
        let own = format!("g{}-", cluster.fsm_status(node, "kv").unwrap().group);
        for file in std::fs::read_dir(cluster.data(node).join("snapshots")).unwrap() {
            let file = file.unwrap();
            if file.file_name().to_string_lossy().starts_with(&own) {
                std::fs::remove_file(file.path()).unwrap();
            }
        }
    }

    cluster.start_node(3);

    cluster.converged_chain("kv");
    assert!(cluster.log(3).contains("snapshot received"));
}
