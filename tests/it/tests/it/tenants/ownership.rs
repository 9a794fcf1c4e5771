//! Data reaches only its owner, whatever names and digests others know.

use std::fs;

use coracle_client::{Client, Code, DigestHex, Endpoint, FsmToRestore, Restore, RestoreFsms};
use coracle_it::{Cluster, TOKEN, eventually};

use super::Tenant;
use crate::backups::{by, has, json, ok};

const FAILED: i32 = 1;

fn with_orders(cluster: &Cluster) -> Tenant<'_> {
    let shop = Tenant::create(cluster, "shop", &[]);
    shop.fsm("orders");
    ok(cluster, "apply shop/orders put k private");
    shop
}

fn remove_shop(cluster: &Cluster) {
    ok(cluster, "fsm remove shop/orders");
    ok(cluster, "tenant remove shop");
}

fn client(cluster: &Cluster, node: u64, token: &str) -> Client {
    let endpoint: Endpoint = cluster.http(node).parse().unwrap();
    Client::builder(vec![endpoint])
        .token(token)
        .build()
        .unwrap()
}

#[test]
fn a_backup_reaches_a_recreated_tenant_only_on_request() {
    let cluster = Cluster::start(1);
    ok(&cluster, "feature use operations");
    let old = with_orders(&cluster);
    cluster.create_fsm("other", "queue", &[]);
    ok(&cluster, "backup saved");
    by(&cluster, &old.token, "backup own", 0);

    // A restored tenant is the same tenant, in this cluster and in a new cluster.
    remove_shop(&cluster);
    ok(&cluster, "restore saved");
    ok(&cluster, "restore own --replace");
    let saved = cluster.folder().join("saved");
    let (successor, _) = Cluster::restore(&[saved.to_str().unwrap()]);
    ok(
        &successor,
        &format!("restore {} --replace", saved.display()),
    );

    remove_shop(&cluster);
    ok(&cluster, "fsm remove other");
    let new = Tenant::create(&cluster, "shop", &[]);
    let plugins = new.ok(&["plugin", "list"]);
    let deployer = ok(&cluster, "token create access deployer --role deploy");
    for (token, line) in [
        (TOKEN, "restore saved"),
        (TOKEN, "restore own"),
        (&deployer, "restore saved --replace"),
    ] {
        has(&by(&cluster, token, line, FAILED), "--tenant shop");
        let fsms = ok(&cluster, "fsm list");
        assert!(fsms.contains("other") && !fsms.contains("orders"), "{fsms}");
        assert_eq!(new.ok(&["plugin", "list"]), plugins);
    }
    has(
        &by(&cluster, TOKEN, "restore saved --fsm shop/orders", FAILED),
        "--as shop/orders",
    );
    ok(&cluster, "restore saved --fsm other --replace");
    for (token, line) in [
        (TOKEN, "restore saved --fsm shop/orders --as shop/orders"),
        (TOKEN, "restore saved --tenant shop"),
        (&new.token, "restore own"),
    ] {
        by(&cluster, token, line, 0);
        assert_eq!(new.ok(&["query", "shop/orders", "get", "k"]), "private");
        ok(&cluster, "fsm remove shop/orders");
    }
}

#[test]
fn a_backup_without_ids_does_not_reach_a_tenant_that_was_created_later() {
    let cluster = Cluster::start_as_upgraded();
    with_orders(&cluster);
    ok(&cluster, "backup saved");
    remove_shop(&cluster);
    ok(&cluster, "tenant create shop");
    has(
        &by(&cluster, TOKEN, "restore saved", FAILED),
        "--tenant shop",
    );
    ok(&cluster, "feature use operations");
    has(
        &by(&cluster, TOKEN, "restore saved", FAILED),
        "--tenant shop",
    );

    ok(&cluster, "tenant remove shop");
    ok(&cluster, "restore saved");
    ok(&cluster, "restore saved --replace");
    assert_eq!(ok(&cluster, "query shop/orders get k"), "private");
}

#[test]
fn an_upload_belongs_to_the_tenants_that_have_sent_all_of_it() {
    let mut cluster = Cluster::start(3);
    let shop = with_orders(&cluster).token;
    let bank = Tenant::create(&cluster, "bank", &[]);
    bank.fsm("orders");
    let bank = bank.token;
    ok(&cluster, "snapshot save shop/orders file");
    let image: DigestHex =
        serde_json::from_value(json(&cluster, "snapshot inspect file")["digest"].take()).unwrap();
    let file = fs::read(cluster.folder().join("file")).unwrap();
    let send = |cluster: &Cluster, token: &str, bytes: &[u8]| {
        let client = client(cluster, 1, token);
        let part = cluster.run(client.put_upload_part(image, 0, bytes.to_vec().into()));
        assert_eq!(part.unwrap().received, bytes.len() as u64);
        cluster
            .run(client.finish_upload(image))
            .err()
            .map(|error| error.code().unwrap())
    };
    let restore = |cluster: &Cluster, node, token: &str, fsm| {
        let restored = cluster.run(client(cluster, node, token).restore(
            fsm,
            Restore {
                image,
                fresh: false,
            },
        ));
        restored.err().map(|error| error.code().unwrap())
    };
    assert_eq!(send(&cluster, &shop, &file), None);
    cluster.stop(1);
    cluster.start_node(1);
    ok(&cluster, "health --wait 60s");
    assert_eq!(restore(&cluster, 2, &shop, "shop/orders"), None);

    let finished = cluster.run(client(&cluster, 1, &bank).finish_upload(image));
    assert_eq!(finished.unwrap_err().code(), Some(Code::NotFound));
    assert_eq!(
        send(&cluster, &bank, &file[..100]),
        Some(Code::DigestMismatch)
    );
    remove_shop(&cluster);
    let namesake = Tenant::create(&cluster, "shop", &[]);
    namesake.fsm("orders");
    for node in [1, 2] {
        assert_eq!(
            restore(&cluster, node, &bank, "bank/orders"),
            Some(Code::NotFound)
        );
        assert_eq!(
            restore(&cluster, node, &namesake.token, "shop/orders"),
            Some(Code::NotFound)
        );
    }
    assert_eq!(send(&cluster, &bank, &file), None);
    let mut stale = RestoreFsms::default();
    stale.fsms.push(FsmToRestore::new("shop/orders", image));
    stale.tenant_id = Some(DigestHex([7; 32]));
    let refused = cluster.run(cluster.client().begin_restore(&stale));
    assert_eq!(refused.unwrap_err().code(), Some(Code::Conflict));
    assert_eq!(restore(&cluster, 3, &bank, "bank/orders"), None);
    assert_eq!(ok(&cluster, "query bank/orders get k"), "private");
}

#[test]
fn the_first_token_is_listed_before_all_founders_have_started() {
    let cluster = Cluster::start_without_features();
    assert_eq!(json(&cluster, "token list")["access"][0]["role"], "admin");
}

#[test]
fn a_node_that_starts_in_isolation_accepts_the_first_token_only_until_it_is_revoked() {
    let mut cluster = Cluster::start(2);
    let isolate = |cluster: &mut Cluster| {
        cluster.kill(2);
        cluster.kill(1);
        cluster.start_node(1);
    };
    let id = json(&cluster, "token list")["access"][0]["id"].take();
    isolate(&mut cluster);
    eventually("the node to accept the token", || cluster.status(1));
    cluster.start_node(2);
    cluster.wait_for_leader();

    let admin = ok(&cluster, "token create access second --role admin");
    by(
        &cluster,
        &admin,
        &format!("token revoke {}", id.as_str().unwrap()),
        0,
    );
    isolate(&mut cluster);
    eventually("the node to refuse the token", || {
        let error = cluster.status(1).expect_err("the token is revoked");
        (error.contains("access token")).then_some(()).ok_or(error)
    });
}
