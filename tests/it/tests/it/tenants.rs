//! Tests tenant isolation and quotas on real nodes.

mod concurrent;
mod functions;
mod ownership;
mod storage;

use std::collections::BTreeMap;
use std::process::Output;
use std::thread;
use std::time::Duration;

use coracle_client::{
    Client, Code, CreateAccess, CreateFsm, DigestHex, Endpoint, FsmState, QueryOptions, Role,
    SetTenant,
};
use coracle_it::{Cluster, eventually, plugin};
use tokio::task::JoinSet;

/// A response timeout that allows for a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// The exit codes for permission denied and for a conflict.
const DENIED: Option<i32> = Some(4);

/// An admin of the tenant `name`, who can run commands.
struct Tenant<'a> {
    cluster: &'a Cluster,
    name: &'static str,
    token: String,
}

impl<'a> Tenant<'a> {
    fn create(cluster: &'a Cluster, name: &'static str, quotas: &[&str]) -> Self {
        cluster.coracle_ok(&[&["tenant", "create", name], quotas].concat());
        let role = ["--role", "admin", "--tenant", name];
        let token = cluster.coracle_ok(&[&["token", "create", "access", name], &role[..]].concat());
        Self {
            cluster,
            name,
            token: token.trim().to_owned(),
        }
    }

    fn run(&self, arguments: &[&str]) -> Output {
        let mut command = self.cluster.command(arguments);
        command.env("CORACLE_TOKEN", &self.token).output().unwrap()
    }

    fn ok(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        assert!(output.status.success(), "{arguments:?}: {}", said(&output));
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    /// Creates the fsm `name` of this tenant.
    fn fsm(&self, name: &str) -> String {
        let full = format!("{}/{name}", self.name);
        self.ok(&["fsm", "create", &full, plugin("kv").to_str().unwrap()]);
        full
    }
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn what_a_tenant_has_is_out_of_reach_for_others() {
    let cluster = Cluster::start(3);
    let (shop, bank) = (
        Tenant::create(&cluster, "shop", &[]),
        Tenant::create(&cluster, "bank", &[]),
    );
    let (orders, accounts) = (shop.fsm("orders"), bank.fsm("accounts"));
    shop.ok(&["apply", &orders, "put", "a", "1"]);
    assert_eq!(shop.ok(&["query", &orders, "get", "a"]), "1");

    let digest = bank.ok(&["plugin", "list"]);
    assert_eq!(digest, shop.ok(&["plugin", "list"]), "both uploaded kv");
    let all = shop.ok(&["fsm", "list"]);
    assert!(all.contains(&orders) && !all.contains(&accounts), "{all}");
    let kv = plugin("kv");
    let kv = kv.to_str().unwrap();
    for denied in [
        &["query", &accounts, "get", "a"][..],
        &["apply", &accounts, "put", "a", "2"],
        &["fsm", "remove", &accounts],
        &["fsm", "create", "bank/more", kv],
        &["fsm", "create", "more", kv],
        &["upgrade", &accounts, kv],
        &["snapshot", "save", &accounts, "stolen"],
        &["events", "--fsm", &accounts],
        &["tenant", "show", "bank"],
        &["tenant", "quota", "shop", "weight=1000"],
        &["tenant", "remove", "bank"],
        &[
            "token", "create", "access", "me", "--role", "read", "--tenant", "bank",
        ],
        &[
            "token", "create", "access", "me", "--role", "read", "--fsm", &accounts,
        ],
        &["token", "create", "join"],
        &["config", "show"],
    ] {
        let output = shop.run(denied);
        assert_eq!(
            output.status.code(),
            DENIED,
            "{denied:?}: {}",
            said(&output)
        );
    }

    let own = plugin("counter");
    let own = shop.ok(&["plugin", "add", own.to_str().unwrap()]);
    let taken = bank.run(&["fsm", "create", "bank/counter", &own]);
    assert!(!taken.status.success(), "another tenant's plugin");
    shop.ok(&["fsm", "create", "shop/counter", &own]);
}

#[test]
fn nobody_gets_more_than_his_quotas_and_others_go_on() {
    let cluster = Cluster::start(3);
    let shop = Tenant::create(&cluster, "shop", &["fsms=1", "commands_per_second=1"]);
    let bank = Tenant::create(&cluster, "bank", &[]);
    let (orders, accounts) = (shop.fsm("orders"), bank.fsm("accounts"));
    let full = shop.run(&["fsm", "create", "shop/more", plugin("kv").to_str().unwrap()]);
    assert!(said(&full).contains("may have 1 fsms"), "{}", said(&full));

    // The quota allows a burst of ten seconds' worth.
    let refused = eventually("the quota to be used up", || {
        let output = shop.run(&["apply", "--timeout", "400ms", &orders, "put", "a", "1"]);
        match output.status.success() {
            true => Err("it is applied".to_owned()),
            false => Ok(said(&output)),
        }
    });
    assert!(refused.contains("commands_per_second"), "{refused}");
    bank.ok(&["apply", &accounts, "put", "a", "1"]);
    let usage = shop.ok(&["tenant", "usage", "shop"]);
    assert!(usage.contains("commands_per_second"), "{usage}");

    cluster.coracle_ok(&["tenant", "quota", "shop", "commands_per_second=none"]);
    shop.ok(&["apply", &orders, "put", "a", "1"]);
}

#[test]
fn a_ledger_lets_only_the_owner_pay_whatever_commands_claim_and_whoever_leads() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("ledger", "ledger", &[]);
    let token = |name: &str| {
        let role = ["--role", "write", "--fsm", "ledger"];
        let made = cluster.coracle_ok(&[&["token", "create", "access", name], &role[..]].concat());
        made.trim().to_owned()
    };
    let (alice, bob) = (token("alice"), token("bob"));
    let run = |cluster: &Cluster, token: &str, arguments: &[&str]| {
        let mut command = cluster.command(arguments);
        command.env("CORACLE_TOKEN", token).output().unwrap()
    };
    cluster.coracle_ok(&["apply", "ledger", "issue", "alice", "100"]);
    assert!(
        !run(&cluster, &bob, &["apply", "ledger", "issue", "bob", "100"])
            .status
            .success()
    );
    for id in cluster.ids() {
        // Two of the three nodes are followers and forward the request.
        let endpoint = cluster.http(id);
        let pay = [
            "apply",
            "--endpoint",
            endpoint,
            "ledger",
            "pay",
            "bob",
            "10",
        ];
        let paid = run(&cluster, &alice, &pay);
        assert!(paid.status.success(), "{}", said(&paid));
        let balance = ["query", "--endpoint", endpoint, "ledger", "balance"];
        let balance = run(&cluster, &bob, &balance);
        assert_eq!(
            String::from_utf8_lossy(&balance.stdout).trim(),
            (10 * id).to_string()
        );
    }

    // Concurrent commands share an entry, and each keeps its own caller.
    thread::scope(|scope| {
        for _ in 0..10 {
            for (payer, payee) in [(&alice, "bob"), (&bob, "alice")] {
                let cluster = &cluster;
                scope.spawn(move || {
                    let paid = run(cluster, payer, &["apply", "ledger", "pay", payee, "3"]);
                    assert!(paid.status.success(), "{}", said(&paid));
                });
            }
        }
    });
    let _chain = cluster.converged_chain("ledger");
    for id in cluster.ids() {
        cluster.kill(id);
    }
    for id in cluster.ids() {
        cluster.start_node(id);
    }
    cluster.wait_for_fsm_leader("ledger");
    for (token, want) in [(&alice, "70"), (&bob, "30")] {
        let balance = run(&cluster, token, &["query", "ledger", "balance"]);
        assert_eq!(String::from_utf8_lossy(&balance.stdout).trim(), want);
    }
    let _chain = cluster.converged_chain("ledger");
}

#[test]
fn the_audit_trail_says_who_did_what_also_after_a_restart_and_tells_no_secrets() {
    let mut cluster = Cluster::start(3);
    let shop = Tenant::create(&cluster, "shop", &[]);
    let orders = shop.fsm("orders");
    shop.ok(&["apply", &orders, "put", "a", "a-secret-value"]);
    let refused = shop.run(&["fsm", "remove", "shop/none"]);
    assert!(!refused.status.success());
    let denied = shop.run(&["fsm", "remove", "bank/accounts"]);
    assert_eq!(denied.status.code(), DENIED);

    let own = shop.ok(&["audit"]);
    let line = |trail: &str, what: &str, result: &str| {
        let mut lines = trail.lines();
        let found = lines.find(|line| line.contains(what) && line.trim_end().ends_with(result));
        assert!(found.is_some(), "no {what} that is {result}: {trail}");
        found.unwrap_or_default().to_owned()
    };
    assert!(
        line(&own, "createFsm", "ok").contains("127.0.0.1:"),
        "{own}"
    );
    line(&own, "removeFsm", "not-found");
    assert!(!own.contains("setTenant"), "what the admin does: {own}");
    assert!(
        !own.contains("apply"),
        "commands are in their own log: {own}"
    );
    let token = shop.token.clone();
    drop(shop);

    let all = cluster.coracle_ok(&["audit"]);
    line(&all, "setTenant", "ok");
    line(&all, "createAccess", "ok");
    for id in cluster.ids() {
        cluster.kill(id);
    }
    for id in cluster.ids() {
        cluster.start_node(id);
    }
    cluster.wait_for_leader();
    assert_eq!(cluster.coracle_ok(&["audit"]), all);
    cluster.coracle_ok(&["tenant", "create", "last"]);
    for id in cluster.ids() {
        let file = cluster.data(id).join("audit.jsonl");
        let trail = eventually("the last deed to be in the file", || {
            let text = std::fs::read_to_string(&file).map_err(|error| error.to_string())?;
            let ended = text.contains("/v1/tenants/last\",\"outcome\":\"ok\"");
            if ended { Ok(text) } else { Err(text) }
        });
        let shop = cluster.data(id).join("audit/shop.jsonl");
        let trail = trail + &std::fs::read_to_string(shop).expect("a tenant has a file of its own");
        let removals = trail.lines().filter(|line| line.contains("removeFsm"));
        let ended: Vec<_> = removals.map(|line| line.contains("not-found")).collect();
        // A node that learns of the start and the end together writes only the end record, which is complete.
        assert!(matches!(ended[..], [false, true] | [true]), "{trail}");
        for secret in [token.as_str(), "a-secret-value"] {
            assert!(!trail.contains(secret), "{secret} is in {trail}");
        }
    }
    let denials = cluster
        .ids()
        .into_iter()
        .any(|id| cluster.log(id).contains("request denied"));
    assert!(denials, "the node that refused it says so");
}

#[test]
fn a_tenant_runs_only_plugins_that_somebody_has_signed_whom_it_trusts() {
    let cluster = Cluster::start(3);
    let shop = Tenant::create(&cluster, "shop", &[]);
    let folder = cluster.folder();
    let path = |name: &str| folder.join(name).to_str().unwrap().to_owned();
    let (wasm, alice, mallory) = (path("kv.wasm"), path("alice.pem"), path("mallory.pem"));
    std::fs::copy(plugin("kv"), &wasm).unwrap();
    let trusted = shop.ok(&["plugin", "key", &alice]);
    shop.ok(&["plugin", "key", &mallory]);
    let again = shop.run(&["plugin", "key", &alice]);
    assert!(!again.status.success(), "a key is not overwritten");
    let trust = ["tenant", "trust", "shop", trusted.as_str()];
    let own = shop.run(&trust).status.code();
    assert_eq!(own, DENIED, "whoever runs the cluster decides that");
    cluster.coracle_ok(&trust);

    let create = ["fsm", "create", "shop/orders", &wasm];
    assert_eq!(
        shop.run(&create).status.code(),
        DENIED,
        "nobody has signed it"
    );
    assert!(!shop.run(&["plugin", "verify", &wasm]).status.success());
    shop.ok(&["plugin", "sign", &wasm, "--key", &mallory]);
    assert_eq!(
        shop.run(&create).status.code(),
        DENIED,
        "a stranger has signed it"
    );
    shop.ok(&["plugin", "sign", &wasm, "--key", &alice]);
    assert!(shop.ok(&["plugin", "verify", &wasm]).contains(&trusted));
    shop.ok(&create);

    std::fs::copy(plugin("counter"), &wasm).unwrap();
    let other = shop.run(&["plugin", "verify", &wasm]);
    assert!(
        said(&other).contains("does not match this signer"),
        "{}",
        said(&other)
    );
    let upgrade = shop.run(&["upgrade", "shop/orders", plugin("kv-v2").to_str().unwrap()]);
    assert_eq!(upgrade.status.code(), DENIED, "{}", said(&upgrade));
}

/// Has a tenant, a token for it and its fsm made, and tries that fsm and the next one.
async fn settle(cluster: Client, endpoints: Vec<Endpoint>, plugin: DigestHex, number: usize) {
    let (name, next) = (format!("t{number}"), format!("t{}/kv", number + 1));
    let fsm = format!("{name}/kv");
    let quotas = [("fsms".to_owned(), 1)].into();
    let made = cluster.set_tenant(&name, &SetTenant { quotas }).await;
    made.expect("a tenant");
    let access = CreateAccess {
        principal: name.clone(),
        role: Role::Admin,
        fsm: None,
        tenant: Some(name),
        ttl_seconds: None,
        csr: None,
    };
    let token = cluster.create_access(&access).await.expect("a token").token;
    let own = Client::builder(endpoints).token(token.expect("no certificate"));
    let own = own
        .timeout(PATIENCE)
        .admin_timeout(PATIENCE)
        .build()
        .expect("a client");
    let create = CreateFsm {
        plugin,
        config: BTreeMap::new(),
        limits: BTreeMap::new(),
    };
    own.create_fsm(&fsm, &create).await.expect("an fsm");
    let put = format!("put a {number}");
    own.apply(&fsm, put.into()).await.expect("is applied");
    let read = |fsm| own.query(fsm, "get a".into(), QueryOptions::default());
    assert_eq!(
        read(&fsm).await.expect("is there").reply,
        number.to_string()
    );
    let denied = read(&next).await.expect_err("it is another one's");
    assert_eq!(denied.code(), Some(Code::Forbidden));
}

/// `CORACLE_TENANTS` overrides the number of tenants, for example with 1000.
#[test]
fn many_tenants_have_an_fsm_each() {
    const AT_A_TIME: usize = 16;
    let many = std::env::var("CORACLE_TENANTS").map_or(60, |many| many.parse().unwrap());
    let mut cluster = Cluster::start(3);
    let path = plugin("kv");
    cluster.coracle_ok(&["plugin", "add", path.to_str().unwrap()]);
    let known = cluster
        .run(cluster.client().list_plugins())
        .unwrap()
        .plugins;
    let plugin = known[0].digest;
    let endpoints: Vec<Endpoint> = cluster
        .ids()
        .iter()
        .map(|id| cluster.http(*id).parse().unwrap())
        .collect();
    let client = cluster.client();
    let mut tasks = JoinSet::new();
    for number in 0..many {
        if tasks.len() >= AT_A_TIME {
            cluster.run(tasks.join_next()).unwrap().unwrap();
        }
        let task = settle(client.clone(), endpoints.clone(), plugin, number);
        tasks.spawn_on(task, cluster.runtime().handle());
    }
    while let Some(settled) = cluster.run(tasks.join_next()) {
        settled.unwrap();
    }
    cluster.kill(2);
    cluster.start_node(2);
    eventually("all fsms to run again", || {
        let fsms = cluster.status(2)?.fsms;
        let running = fsms
            .iter()
            .filter(|fsm| fsm.state == FsmState::Running)
            .count();
        (running == many)
            .then_some(())
            .ok_or(format!("{running} of {many} run"))
    });
}

#[test]
fn the_plugin_of_a_forced_upgrade_that_has_failed_makes_room_for_another() {
    let cluster = Cluster::start(1);
    let shop = Tenant::create(&cluster, "shop", &[]);
    cluster.coracle_ok(&["tenant", "quota", "shop", "plugins=2"]);
    let orders = shop.fsm("orders");
    shop.ok(&["apply", &orders, "put", "a", "1"]);
    // `counter` cannot read the state of `kv`.
    let (unfit, fit) = (plugin("counter"), plugin("kv-v2"));
    let output = shop.run(&["upgrade", &orders, unfit.to_str().unwrap(), "--force"]);
    assert_eq!(output.status.code(), Some(9), "{}", said(&output));

    shop.ok(&["upgrade", &orders, fit.to_str().unwrap()]);

    assert_eq!(shop.ok(&["query", &orders, "get", "a"]), "1");
}

#[test]
fn a_tenant_reads_only_the_plugins_that_it_has_uploaded() {
    let cluster = Cluster::start(1);
    let shop = Tenant::create(&cluster, "shop", &[]);
    shop.ok(&["log", &shop.fsm("own"), "--outcomes"]);
    cluster.create_fsm("shop/lent", "counter", &[]);

    let output = shop.run(&["log", "shop/lent", "--outcomes"]);

    assert_eq!(output.status.code(), DENIED, "{}", said(&output));
}

#[test]
fn a_tenant_that_hangs_up_while_its_limits_change_is_counted_for_what_it_has() {
    let cluster = Cluster::start(3);
    let shop = Tenant::create(&cluster, "shop", &[]);
    let fsm = shop.fsm("orders");
    let leader = cluster.wait_for_fsm_leader(&fsm);
    let patient = cluster.client_of(&[leader]);
    for milliseconds in 1..=30 {
        let hasty = Client::builder(vec![cluster.http(leader).parse().unwrap()]);
        let hasty = hasty.token(&shop.token).retries(false);
        let hasty = hasty.admin_timeout(Duration::from_millis(milliseconds));
        let more = [("memory_bytes".to_owned(), (300 + milliseconds) << 20)];

        let _unknown = cluster.run(hasty.build().unwrap().set_limits(&fsm, more.into()));

        eventually("the directory to count what the fsm has", || {
            let has = cluster.run(patient.get_fsm(&fsm)).unwrap().limits["memory_bytes"];
            let counted = shop.ok(&["tenant", "show", "shop"]);
            match counted.contains(&has.to_string()) {
                true => Ok(()),
                false => Err(format!("it has {has}: {counted}")),
            }
        });
    }
}
