//! A cluster of the last release is upgraded node by node, and goes back, while clients write.
//!
//! `CORACLE_PREVIOUS` names the binary of that release.

mod counters;
mod depots;
mod load;
mod methods;
mod version;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use coracle_client::{
    Client, ClientError, Code, CreateAccess, CreateFsm, DigestHex, EventFilter, EventKind,
    FsmState, Happening, LeaderOrder, MemberInfo, MemberRole, Outcome, Role, SetTenant,
};
use coracle_it::{Cluster, TOKEN, eventually, eventually_for};
use coracle_releases::kept;

use load::{COUNTERS, Load};

/// Snapshots come often and logs are short, so that a node that was away needs a snapshot.
const SNAPSHOT_ENTRIES: u64 = 32;
const RETAINED_ENTRIES: u64 = 4;

/// The timeout for a node that must compile all plugins, because it is new or has a different engine.
const COMPILING: Duration = Duration::from_secs(300);

fn previous() -> PathBuf {
    let path = std::env::var_os("CORACLE_PREVIOUS").map(PathBuf::from);
    let path = path.expect(
        "set CORACLE_PREVIOUS to the binary of a release, as `cargo xtask test --long` does",
    );
    assert!(
        path.is_file(),
        "CORACLE_PREVIOUS is {}, which is no file",
        path.display()
    );
    path
}

/// Three nodes of the previous release, in directories that it has made.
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
    wait_until_ready(cluster, id);
}

/// A node is ready while it still compiles the plugins of tenants.
fn wait_until_ready(cluster: &Cluster, id: u64) {
    let client = cluster.client_of(&[id]);
    eventually_for(COMPILING, "the node to run all fsms", || {
        let probe = cluster
            .run(client.ready())
            .map_err(|error| error.to_string())?;
        let status = cluster.run(client.list_fsms());
        let all_run = status
            .as_ref()
            .is_ok_and(|list| list.fsms.iter().all(|fsm| fsm.state == FsmState::Running));
        (probe.ok && all_run)
            .then_some(())
            .ok_or_else(|| format!("{probe:?}, {status:?}"))
    });
}

fn replace(cluster: &mut Cluster, id: u64, program: &Path) {
    assert!(cluster.stop(id).success());
    start(cluster, id, program);
}

fn admin(cluster: &Cluster) -> Client {
    load::client(cluster, TOKEN).build().unwrap()
}

/// Sends an administrative request, and retries if the response is lost, which the client does not do for these
/// requests. A busy machine can drop connections between nodes. Any other error fails the test.
fn order<T>(cluster: &Cluster, ask: impl AsyncFn() -> Result<T, ClientError>) -> T {
    eventually_for(COMPILING, "an answer", || match cluster.run(ask()) {
        Err(error) if error.outcome() == Outcome::Unknown => Err(error.to_string()),
        answer => Ok(answer.unwrap()),
    })
}

fn upload(cluster: &Cluster, client: &Client, file: &Path) -> DigestHex {
    let bytes = std::fs::read(file).unwrap();
    cluster
        .run(client.put_plugin(bytes.into(), |_| {}))
        .unwrap()
        .digest
}

/// The smallest plugin that is kept, because the previous binary may be built without optimisation and compile slowly.
fn counter() -> PathBuf {
    kept("461fb13").join("plugins/counter.wasm")
}

fn create(cluster: &Cluster, client: &Client, fsm: &str) {
    let spec = CreateFsm {
        plugin: upload(cluster, client, &counter()),
        config: Default::default(),
        limits: Default::default(),
    };
    order(cluster, async || {
        match client.create_fsm(fsm, &spec).await {
            Err(error) if error.code() == Some(Code::Conflict) => client.get_fsm(fsm).await,
            created => created,
        }
    });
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
    let made = order(cluster, async || {
        admin(cluster).create_access(&access).await
    });
    made.token.unwrap()
}

fn fsms(cluster: &Cluster) -> Vec<String> {
    let listed = cluster.run(admin(cluster).list_fsms()).unwrap();
    listed.fsms.into_iter().map(|fsm| fsm.name).collect()
}

/// Has one node lead group 0 and every fsm.
fn lead(cluster: &Cluster, id: u64) {
    for fsm in fsms(cluster).into_iter().map(Some).chain([None]) {
        let wanted = LeaderOrder { fsm, to: Some(id) };
        eventually("leadership to be handed over", || {
            match cluster.run(admin(cluster).transfer_leader(&wanted)) {
                Ok(now) if now.leader == Some(id) => Ok(()),
                other => Err(format!("{wanted:?}: {other:?}")),
            }
        });
    }
}

/// Creates and upgrades an fsm through a node that does not lead.
fn deploy(cluster: &Cluster, load: &Load, leader: u64, asked: u64, next: &Path) {
    println!("n{leader} leads, n{asked} is asked");
    lead(cluster, leader);
    load.goes_on(3);
    let (fsm, client) = (
        format!("led-by-{leader}-for-{asked}"),
        load::client_of(cluster, &[asked], TOKEN).build().unwrap(),
    );
    create(cluster, &client, &fsm);
    lead(cluster, leader);
    cluster.run(client.apply(&fsm, "49".into())).unwrap();
    let next = upload(cluster, &client, next);
    order(cluster, async || client.upgrade(&fsm, next).await);
    assert_eq!(cluster.run(load::total(&client, &fsm)), Ok(49));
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
    for fsm in COUNTERS {
        order(cluster, async || client.snapshot(fsm).await);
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
    wait_until_ready(cluster, id);
    eventually_for(COMPILING, "the new node to vote in every group", || {
        let list = cluster.members()?;
        let votes = |member: &MemberInfo| member.node == id && member.role == MemberRole::Voter;
        let done = list.pending.is_empty() && list.members.iter().any(votes);
        done.then_some(()).ok_or_else(|| format!("{list:?}"))
    });
    load.goes_on(3);
    for fsm in fsms(cluster) {
        eventually_for(
            COMPILING,
            "the new node to have all that was acknowledged",
            || {
                let reached = cluster.run(cluster.client_of(&[id]).barrier(&fsm));
                reached.map_err(|error| format!("{fsm}: {error}"))
            },
        );
    }
    cluster.remove(id);
}

/// An old cluster with a tenant, a token and fsms that have images, and clients that write to it.
fn loaded() -> (Cluster, Load) {
    let cluster = old_cluster();
    let client = admin(&cluster);
    cluster
        .run(client.set_tenant("shop", &SetTenant::default()))
        .unwrap();
    for fsm in COUNTERS {
        create(&cluster, &client, fsm);
    }
    let load = Load::start(&cluster, &shop_token(&cluster, "till"), &previous());
    load.goes_on(3);
    order(&cluster, async || client.snapshot("by-http").await);
    eventually("an image", || {
        let snapshots = cluster.run(client.snapshots("by-http")).unwrap().snapshots;
        let is_imaged = snapshots.iter().any(|snapshot| snapshot.image_only);
        is_imaged
            .then_some(())
            .ok_or_else(|| format!("{snapshots:?}"))
    });
    (cluster, load)
}

/// Replaces the binary of a node while it leads everything.
fn replace_leader(cluster: &mut Cluster, load: &Load, id: u64, program: &Path) {
    lead(cluster, id);
    load.goes_on(2);
    replace(cluster, id, program);
    load.goes_on(2);
}

/// Nothing that was acknowledged is lost or was applied twice, and the replicas are equal.
fn check(cluster: &Cluster, load: Load) {
    load.check(cluster);
    let again = cluster
        .run(admin(cluster).apply_with_key("by-key", "1".into(), "k1"))
        .unwrap();
    assert_eq!((again.replayed, &again.reply[..]), (true, &b"1"[..]));
    for fsm in fsms(cluster) {
        cluster.converged_chain(&fsm);
    }
    for id in cluster.ids() {
        let log = cluster.log(id);
        let alarms = ["panicked", "quarantine", "diverge"];
        let alarm = log
            .lines()
            .find(|line| alarms.iter().any(|word| line.contains(word)));
        assert_eq!(alarm, None, "n{id}");
    }
}
