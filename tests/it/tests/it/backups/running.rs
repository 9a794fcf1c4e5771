//! Tests backups of a running cluster and restores into a running cluster.

use std::fmt::Write as _;

use coracle_it::{Cluster, Load, TOKEN};

use super::{add_blog, by, check_blog, has, is_in_any_file, json, ok};

#[test]
fn an_admin_brings_back_all_but_the_tokens() {
    let old = Cluster::start(1);
    let token = add_blog(&old);
    ok(&old, "fsm place blog/posts --node n1");
    ok(&old, "config set snapshot.entries 5555");
    ok(&old, "backup saved");
    let saved = old.folder().join("saved");
    for secret in [&token, TOKEN, "PRIVATE KEY"] {
        assert!(!is_in_any_file(&saved, secret));
    }

    let new = Cluster::start(2);
    let restore = format!("restore {}", saved.display());
    assert_eq!(json(&new, &restore)["fsms"][0]["result"], "created");
    check_blog(&old, &new);
    by(&new, &token, "query blog/posts get boat", 4);
    has(&ok(&new, "config show"), "5555");
    assert!(
        json(&new, "apply blog/posts put boat ark")["index"]
            .as_u64()
            .unwrap()
            > 1 << 40
    );

    has(&by(&new, TOKEN, &restore, 6), "--replace");
    assert_eq!(ok(&new, "query blog/posts get boat"), "ark");
    coracle_it::eventually("it to run on n1 alone", || {
        let state = new
            .run(new.client_of(&[2]).get_fsm("blog/posts"))
            .unwrap()
            .state;
        (state == coracle_client::FsmState::Elsewhere)
            .then_some(())
            .ok_or(format!("{state:?}"))
    });
    ok(
        &new,
        &format!("--endpoint {} {restore} --replace", new.http(2)),
    );
    assert_eq!(ok(&new, "query blog/posts get boat"), "coracle");
}

#[test]
fn a_tenant_saves_only_its_own_and_restores_within_its_quotas_and_signers() {
    let cluster = Cluster::start(1);
    let token = add_blog(&cluster);
    let blog = |line: &str, code| by(&cluster, &token, line, code);
    let shop = ok(
        &cluster,
        "token create access till --role deploy --tenant shop",
    );
    by(&cluster, &shop, "fsm create shop/orders kv.wasm", 0);
    blog("backup saved", 0);
    for other in ["shop", "principal"] {
        assert!(!is_in_any_file(
            &cluster.folder().join("saved/backups"),
            other
        ));
    }
    for line in [
        "backup saved --tenant shop",
        "backup status",
        "backup schedule /nowhere",
    ] {
        blog(line, 4);
    }
    let deployer = ok(&cluster, "token create access ci --role deploy");
    has(
        &by(&cluster, &deployer, "backup saved", 4),
        "requires the role admin",
    );

    blog("restore saved --fsm blog/posts --as shop/posts", 4);
    blog("fsm create blog/copy kv.wasm", 0);
    blog("restore saved --fsm blog/posts --as blog/copy", 6);
    blog("fsm remove blog/copy", 0);
    // Simulate a restore that was killed halfway.
    blog(
        "fsm create blog/copy kv.wasm --limit memory_bytes=33554432 --index-above 9000",
        0,
    );
    has(
        &blog("-o json restore saved --fsm blog/posts --as blog/copy", 0),
        "filled",
    );
    assert_eq!(blog("query blog/copy get boat", 0), "coracle");
    has(
        &blog("restore saved --fsm blog/posts --as blog/third", 6),
        "fsms",
    );

    // That the backup names a signer whom the tenant trusts proves nothing.
    let new = Cluster::start(1);
    let signers = cluster
        .run(cluster.client().get_tenant("blog"))
        .unwrap()
        .signers;
    ok(&new, "tenant create blog");
    ok(&new, &format!("tenant trust blog {}", signers[0]));
    let token = ok(
        &new,
        "token create access writer --role admin --tenant blog",
    );
    let restore = format!("restore {}", cluster.folder().join("saved").display());
    has(&by(&new, &token, &restore, 4), "signed");
    has(
        &by(
            &new,
            TOKEN,
            &format!("{restore} --data-only --tenant blog"),
            4,
        ),
        "signed",
    );
    by(&new, TOKEN, &format!("{restore} --data-only"), 2);
    has(&by(&new, TOKEN, &restore, 1), "--tenant blog");
    ok(&new, &format!("{restore} --tenant blog"));
    ok(&new, &restore.replacen("restore", "backup", 1));
    has(&blog("restore saved --replace", 1), "different clusters");
}

#[test]
fn a_second_backup_writes_what_has_changed_whatever_the_layers() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    let (mut lines, mut random) = (String::new(), 1_u64);
    for key in 0..300 {
        write!(lines, "put k{key} ").unwrap();
        for _ in 0..4096 {
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            write!(lines, "{random:016x}").unwrap();
        }
        lines.push('\n');
    }
    for line in lines.lines() {
        cluster
            .run(cluster.client().apply("kv", line.to_owned().into()))
            .unwrap();
    }
    let written = || {
        json(&cluster, "backup saved")["written_bytes"]
            .as_u64()
            .unwrap()
    };
    let first = written();
    assert!(first > 15 << 20);
    ok(&cluster, "apply kv put k150 changed");
    let of_a_layer = written();
    assert!(of_a_layer < first / 8, "{of_a_layer} of {first}");
    has(
        &ok(&cluster, "backup verify saved"),
        "restored and verified",
    );
    // An export writes the same pages into one whole file.
    ok(&cluster, "snapshot save kv export");
    assert!(written() < 20_000);

    assert_eq!(
        json(&cluster, "backup prune saved --keep 1")["removed"]
            .as_array()
            .unwrap()
            .len(),
        2
    );
    ok(&cluster, "restore saved --fsm kv --as copy");
    for key in ["k0", "k150", "k299"] {
        assert_eq!(
            ok(&cluster, &format!("query copy get {key}")),
            ok(&cluster, &format!("query kv get {key}"))
        );
    }
}

#[test]
fn backups_are_taken_under_load_and_an_fsm_without_a_leader_keeps_no_other_out() {
    let mut cluster = Cluster::start_with(3, "[snapshot]\nentries = 100");
    cluster.create_fsm("kv", "kv", &[]);
    let load = Load::start(&cluster, "kv");
    for round in 0..2 {
        load.wait_for(50);
        ok(&cluster, &format!("apply kv put round {round}"));
        ok(&cluster, "backup saved");
        ok(
            &cluster,
            &format!("restore saved --fsm kv --as copy{round}"),
        );
        assert_eq!(
            ok(&cluster, &format!("query copy{round} get round")),
            round.to_string()
        );
    }
    load.check(&cluster);

    ok(&cluster, "fsm place copy0 --node n3");
    cluster.stop(3);
    // The other fsms have to get into the backup within its timeout.
    cluster.wait_for_leader();
    cluster.wait_for_fsm_leader("copy1");
    ok(&cluster, "apply kv put round last");
    has(
        &by(&cluster, TOKEN, "--timeout 8s backup saved", 1),
        "lacks copy0",
    );
    has(
        &by(&cluster, TOKEN, "restore saved --new-cluster new", 1),
        "lacks copy0",
    );
    // To the restore, this fsm looks like one that an interrupted run left empty.
    let again = "--timeout 8s restore saved --fsm kv --as copy0";
    has(
        &by(&cluster, TOKEN, again, 7),
        "copy0 exists, and may have no state",
    );
    ok(&cluster, "restore saved --fsm kv --as copy1 --replace");
    assert_eq!(ok(&cluster, "query copy1 get round"), "last");
}

#[test]
fn an_fsm_whose_node_is_a_learner_by_now_is_restored_on_the_others() {
    let cluster = Cluster::start(2);
    cluster.create_fsm("kv", "kv", &[]);
    ok(&cluster, "apply kv put boat ark");
    ok(&cluster, "fsm place kv --node n2");
    ok(&cluster, "backup saved");
    ok(&cluster, "fsm place kv --all");
    ok(&cluster, "members demote n2");

    let restore = "restore saved --fsm kv --as copy";
    assert_eq!(json(&cluster, restore)["fsms"][0]["result"], "created");
    assert_eq!(ok(&cluster, "query copy get boat"), "ark");
    assert_eq!(json(&cluster, restore)["fsms"][0]["result"], "kept");
}
