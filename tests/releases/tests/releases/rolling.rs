//! A cluster of 944e5cb is upgraded node by node, and goes back, while clients write.
//!
//! `CORACLE_PREVIOUS` names the binary of 944e5cb.

mod load;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use coracle_client::{
    Client, CreateAccess, CreateFsm, DigestHex, EventFilter, EventKind, Happening, LeaderOrder,
    MemberRole, QueryOptions, Role, SetTenant,
};
use coracle_it::{Cluster, TOKEN, binary, eventually, plugin};
use coracle_releases::kept;

use load::{COUNTERS, Load};

/// Snapshots come often and logs are short, so that a node that was away needs a snapshot.
const SNAPSHOT_ENTRIES: u64 = 32;
const RETAINED_ENTRIES: u64 = 4;

fn previous() -> PathBuf {
    let path = std::env::var_os("CORACLE_PREVIOUS").map(PathBuf::from);
    let path = path
        .expect("set CORACLE_PREVIOUS to the binary of 944e5cb, as `cargo xtask test --long` does");
    assert!(
        path.is_file(),
        "CORACLE_PREVIOUS is {}, which is no file",
        path.display()
    );
    path
}

/// Three nodes of the previous release, in folders that it has made.
fn old_cluster() -> Cluster {
    let mut cluster = Cluster::init_from(&previous(), 3, &[]);
    for id in cluster.ids() {
        let config = std::fs::read_to_string(cluster.config(id)).unwrap();
        let snapshots = format!(
            "[snapshot]\nentries = {SNAPSHOT_ENTRIES}\nretained_entries = {RETAINED_ENTRIES}\n"
        );
        std::fs::write(cluster.config(id), config + &snapshots).unwrap();
        cluster.start_node_from(id, &previous(), &[]);
    }
    cluster.wait_for_leader();
    cluster
}

/// Starts a node that is down, and waits until it is ready, as an operator does before the next one.
fn start(cluster: &mut Cluster, id: u64, program: &Path) {
    println!("n{id} starts as {}", program.display());
    cluster.start_node_from(id, program, &[]);
    eventually("the node to be ready", || {
        match cluster.run(cluster.client_of(&[id]).ready()) {
            Ok(probe) if probe.ok => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
}

fn replace(cluster: &mut Cluster, id: u64, program: &Path) {
    assert!(cluster.stop(id).success());
    start(cluster, id, program);
}

fn admin(cluster: &Cluster) -> Client {
    load::client(cluster, TOKEN).build().unwrap()
}

fn upload(cluster: &Cluster, client: &Client, file: &Path) -> DigestHex {
    let bytes = std::fs::read(file).unwrap();
    cluster
        .run(client.put_plugin(bytes.into(), |_| {}))
        .unwrap()
        .digest
}

fn create(cluster: &Cluster, client: &Client, fsm: &str, example: &str) {
    let spec = CreateFsm {
        plugin: upload(
            cluster,
            client,
            &kept("944e5cb").join(format!("plugins/{example}.wasm")),
        ),
        config: Default::default(),
        limits: Default::default(),
    };
    cluster.run(client.create_fsm(fsm, &spec)).unwrap();
}

/// Makes a token with which the tenant `shop` writes.
fn shop_token(cluster: &Cluster, principal: &str) -> String {
    let access = CreateAccess {
        principal: principal.into(),
        role: Role::Write,
        fsm: None,
        tenant: Some("shop".into()),
        ttl_seconds: None,
        csr: None,
    };
    let made = cluster.run(admin(cluster).create_access(&access));
    made.unwrap().token.unwrap()
}

fn fsms(cluster: &Cluster) -> Vec<String> {
    let listed = cluster.run(admin(cluster).list_fsms()).unwrap();
    listed.fsms.into_iter().map(|fsm| fsm.name).collect()
}

/// Has one node lead group 0 and every fsm.
fn lead(cluster: &Cluster, id: u64) {
    for fsm in fsms(cluster).into_iter().map(Some).chain([None]) {
        let order = LeaderOrder { fsm, to: Some(id) };
        eventually("leadership to be handed over", || {
            match cluster.run(admin(cluster).transfer_leader(&order)) {
                Ok(now) if now.leader == Some(id) => Ok(()),
                other => Err(format!("{order:?}: {other:?}")),
            }
        });
    }
}

/// Creates and upgrades an fsm by way of a node that does not lead.
fn deploy(cluster: &Cluster, load: &Load, leader: u64, asked: u64) {
    println!("n{leader} leads, n{asked} is asked");
    lead(cluster, leader);
    load.goes_on(3);
    let (fsm, client) = (
        format!("led-by-{leader}-for-{asked}"),
        load::client_of(cluster, &[asked], TOKEN).build().unwrap(),
    );
    create(cluster, &client, &fsm, "kv");
    lead(cluster, leader);
    cluster.run(client.apply(&fsm, "put a 1".into())).unwrap();
    let next = upload(cluster, &client, &plugin("kv-v2"));
    cluster.run(client.upgrade(&fsm, next)).unwrap();
    let answer = cluster.run(client.query(&fsm, "get a".into(), QueryOptions::default()));
    assert_eq!(answer.unwrap().reply, "1");
    cluster.converged_chain(&fsm);
}

/// A node crashes, and stays away until it needs snapshots of the directory and of the fsms.
fn lag(cluster: &mut Cluster, load: &Load, id: u64, program: &Path) {
    cluster.kill(id);
    let client = admin(cluster);
    for _ in 0..SNAPSHOT_ENTRIES + RETAINED_ENTRIES {
        eventually("the directory to change", || {
            let set = cluster.run(client.set_tenant("shop", &SetTenant::default()));
            set.map_err(|error| error.to_string())
        });
    }
    load.goes_on(2 * RETAINED_ENTRIES);
    let mut wanted = BTreeSet::from([0]);
    for fsm in COUNTERS.into_iter().chain(["kv"]) {
        cluster.run(client.snapshot(fsm)).unwrap();
        wanted.insert(cluster.run(client.get_fsm(fsm)).unwrap().group);
    }
    start(cluster, id, program);
    let filter = EventFilter {
        kinds: [EventKind::Snapshot].into(),
        fsm: None,
    };
    let mut events = cluster
        .run(cluster.client_of(&[id]).events(&filter, Some(0)))
        .unwrap();
    let installed = async {
        while !wanted.is_empty() {
            let event = events.next().await.unwrap().unwrap();
            if let (Happening::SnapshotInstalled { .. }, Some(group)) = (event.what, event.group) {
                wanted.remove(&group);
            }
        }
    };
    let installed = cluster.run(async { tokio::time::timeout(load::PATIENCE, installed).await });
    assert!(
        installed.is_ok(),
        "n{id} has installed no snapshot of the groups {wanted:?}"
    );
    load.goes_on(3);
}

/// A node joins, gets its vote, serves, and leaves.
fn join(cluster: &mut Cluster, load: &Load, program: &Path) {
    let ticket = cluster.ticket(MemberRole::Voter);
    let id = cluster.start_joining_from(program, &ticket);
    println!("n{id} joins as {}", program.display());
    cluster.wait_for_role(id, MemberRole::Voter);
    load.goes_on(3);
    for fsm in fsms(cluster).iter().filter(|fsm| fsm.starts_with("led-by")) {
        cluster.converged_chain(fsm);
    }
    cluster.remove(id);
}

/// All that a mixed cluster has to do. `odd` is the only node that runs `program`, so whatever it sends and gets crosses
/// between the releases.
fn mixed(cluster: &mut Cluster, load: &Load, odd: u64, program: &Path) {
    deploy(cluster, load, odd, 2);
    deploy(cluster, load, 2, odd);
    lag(cluster, load, odd, program);
    join(cluster, load, program);
}

#[test]
fn a_cluster_is_upgraded_and_goes_back_without_a_failed_command() {
    let (old, new) = (previous(), binary());
    let mut cluster = old_cluster();
    let client = admin(&cluster);
    cluster
        .run(client.set_tenant("shop", &SetTenant::default()))
        .unwrap();
    create(&cluster, &client, "kv", "kv");
    for fsm in COUNTERS {
        create(&cluster, &client, fsm, "counter");
    }
    let load = Load::start(&cluster, &shop_token(&cluster, "till"), &old);
    load.goes_on(3);
    cluster.run(client.snapshot("kv")).unwrap();
    let snapshots = cluster.run(client.snapshots("kv")).unwrap().snapshots;
    assert!(
        snapshots.iter().all(|it| it.image_only),
        "the fsms are imaged"
    );

    lead(&cluster, 1);
    replace(&mut cluster, 1, &new);
    mixed(&mut cluster, &load, 1, &new);
    replace(&mut cluster, 2, &new);
    mixed(&mut cluster, &load, 3, &old);
    replace(&mut cluster, 3, &new);

    // What only new nodes have written, the old ones will have to read.
    deploy(&cluster, &load, 1, 3);
    lag(&mut cluster, &load, 2, &new);
    let token = shop_token(&cluster, "made-by-new-nodes");

    for id in [1, 2] {
        replace(&mut cluster, id, &old);
        lead(&cluster, id);
        load.goes_on(3);
    }
    cluster.kill(3);
    start(&mut cluster, 3, &old);
    lead(&cluster, 3);
    load.goes_on(3);

    load.check(&cluster);
    let tenant = load::client(&cluster, &token).build().unwrap();
    cluster
        .run(tenant.apply("shop/by-session", "1".into()))
        .unwrap();
    let first = cluster
        .run(client.apply_with_key("by-key", "1".into(), "k1"))
        .unwrap();
    assert_eq!((first.replayed, &first.reply[..]), (true, &b"1"[..]));
    for fsm in fsms(&cluster) {
        cluster.converged_chain(&fsm);
    }
    for id in cluster.ids() {
        let log = cluster.log(id);
        let alarming = |line: &&str| {
            ["panicked", "quarantine", "diverge"]
                .iter()
                .any(|word| line.contains(word))
        };
        assert_eq!(log.lines().find(alarming), None, "n{id}");
    }
}
