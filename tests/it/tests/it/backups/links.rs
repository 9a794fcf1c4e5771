//! Tests linked fsms that return to an earlier state through a backup, snapshot, recovery or rollback.

use std::{fs, thread};

use coracle_it::{Cluster, TOKEN, eventually, plugin};
use serde_json::{Value, json};

use super::edited::forge;
use super::{by, has, is_in_any_file, json, ok};

const MONEY: u64 = 1_000_000;

const TRANSFER: &str = "call bank transfer source=ann target=ann amount=1";

/// `bank` has all the money, and a link to `savings`. Both run `teller`, after an upgrade if they begin with another
/// plugin.
pub(super) fn banks(nodes: u64, first: &str) -> Cluster {
    add_banks(Cluster::start(nodes), first)
}

pub(super) fn add_banks(cluster: Cluster, first: &str) -> Cluster {
    for (fsm, amount) in [("bank", MONEY), ("savings", 0)] {
        cluster.create_fsm(fsm, first, &[]);
        ok(&cluster, &format!("call {fsm} open id=ann amount={amount}"));
        if first != "teller" {
            ok(
                &cluster,
                &format!("upgrade {fsm} {}", plugin("teller").display()),
            );
        }
    }
    ok(&cluster, "fsm link bank savings");
    cluster
}

/// Runs a CLI command that must succeed, and returns its stderr.
pub(super) fn said(cluster: &Cluster, line: &str) -> String {
    let mut command = cluster.command(&Vec::from_iter(line.split(' ')));
    let output = command.current_dir(cluster.folder()).output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{line}: {text}");
    text
}

/// Runs a CLI command that must fail, and returns all that it has printed.
pub(super) fn refused(cluster: &Cluster, line: &str) -> String {
    let mut command = cluster.command(&Vec::from_iter(line.split(' ')));
    let output = command.current_dir(cluster.folder()).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(!output.status.success(), "{line}: {text}");
    text
}

/// Waits until the first link of `bank` shows this.
fn until(cluster: &Cluster, field: &str, value: impl Into<Value>) {
    let value = value.into();
    eventually(field, || {
        let link = json(cluster, "fsm links bank")["outgoing"][0].take();
        (link[field] == value)
            .then_some(())
            .ok_or_else(|| link.to_string())
    });
}

pub(super) fn total(cluster: &Cluster, fsm: &str) -> u64 {
    ok(cluster, &format!("call {fsm} total")).parse().unwrap()
}

/// Asserts that the link delivers another transfer and that the total balance is unchanged.
pub(super) fn check_money(cluster: &Cluster) {
    ok(cluster, TRANSFER);
    until(cluster, "backlog", 0);
    assert_eq!(total(cluster, "bank") + total(cluster, "savings"), MONEY);
}

fn during_transfers(cluster: &Cluster, work: impl FnOnce() + Send) {
    let bank = cluster.client().fsm("bank");
    let transfer = json!({"source": "ann", "target": "ann", "amount": 1});
    thread::scope(|scope| {
        let work = scope.spawn(work);
        while !work.is_finished() {
            cluster
                .run(bank.command::<Value>("transfer", &transfer))
                .unwrap();
        }
    });
}

#[test]
fn a_cut_that_is_taken_under_load_keeps_the_money_wherever_it_is_restored() {
    let old = banks(3, "teller");
    during_transfers(&old, || drop(ok(&old, "backup saved")));
    ok(&old, "backup verify saved");

    has(
        &said(&old, "restore saved --replace"),
        "link savings from bank to savings has resumed",
    );
    check_money(&old);
    let (new, _) =
        Cluster::restore(&[old.folder().join("saved").to_str().unwrap(), "--nodes", "1"]);
    check_money(&new);
}

#[test]
fn a_cut_that_waits_for_a_restore_has_open_links() {
    let cluster = banks(3, "teller");
    ok(&cluster, "backup saved");
    let client = cluster.client();
    for _ in 0..5 {
        thread::scope(|scope| {
            let restore = scope.spawn(|| ok(&cluster, "restore saved --replace"));
            let is_restoring = || {
                let operations = cluster.run(client.operations()).unwrap().operations;
                operations.iter().any(|operation| operation.active)
            };
            while !restore.is_finished() && !is_restoring() {}

            let notes = said(&cluster, "backup later");

            assert!(!notes.contains("is not open"), "{notes}");
        });
    }
}

#[test]
fn the_schedule_takes_a_cut_too() {
    let cluster = banks(1, "teller");
    let to = cluster.folder().join("saved");
    let schedule = coracle_client::BackupSchedule::new(to.to_str().unwrap(), 3600, 2);
    during_transfers(&cluster, || {
        cluster
            .run(cluster.client().set_backup_schedule(&schedule))
            .unwrap();
        let run = eventually("a run", || {
            let mut status = cluster.run(cluster.client().backup_status()).unwrap();
            status.runs.pop().ok_or_else(|| format!("{status:?}"))
        });
        assert_eq!(run.error, None);
    });
    ok(&cluster, "restore saved --replace");
    check_money(&cluster);
}

#[test]
fn a_restore_that_is_repeated_makes_the_links_that_are_left() {
    let (old, new) = (banks(1, "teller"), Cluster::start(1));
    check_money(&old);
    ok(&old, "backup saved");
    let restore = format!("restore {}", old.folder().join("saved").display());
    for fsm in ["bank", "savings"] {
        has(&said(&new, &format!("{restore} --fsm {fsm}")), "is held");
    }
    until(&new, "state", "held");

    ok(&new, &restore);

    check_money(&new);
    has(&refused(&new, &restore), "nothing was restored");
}

#[test]
fn a_copy_and_one_side_are_held() {
    let cluster = banks(1, "teller");
    has(
        &said(&cluster, "backup saved --fsm bank"),
        "link savings from bank to savings has only one end",
    );
    ok(&cluster, "snapshot save savings file");
    has(
        &said(&cluster, "restore saved --fsm bank --as copy"),
        "link savings of copy is held",
    );
    ok(&cluster, "fsm resume copy");
    ok(&cluster, &TRANSFER.replace("bank", "copy"));
    has(&refused(&cluster, "fsm link copy savings --resend"), "--to");
    check_money(&cluster);

    has(
        &said(&cluster, "snapshot restore savings file"),
        "link savings from bank is held at savings",
    );
    ok(&cluster, TRANSFER);
    until(&cluster, "state", "held");
    assert_eq!(total(&cluster, "savings"), 0);
}

#[test]
fn a_hook_stays_held_and_its_secrets_stay_in_the_cluster() {
    let cluster = banks(1, "teller");
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, secret) = (server.local_addr().unwrap(), "c2VzYW1l".repeat(4));
    fs::write(cluster.folder().join("secret"), format!("whsec_{secret}")).unwrap();
    ok(&cluster, &format!("tenant hooks default --allow {address}"));
    ok(
        &cluster,
        &format!("fsm link bank billing --url http://{address}/sesame --secret-file secret"),
    );

    ok(&cluster, "backup saved");

    let is_saved = |text: &str| is_in_any_file(&cluster.folder().join("saved"), text);
    assert!(is_saved(&address.to_string()) && !is_saved("sesame") && !is_saved(&secret));
    has(
        &said(&cluster, "restore saved --replace"),
        "link billing of bank is held",
    );
}

#[test]
fn verify_finds_states_of_two_moments() {
    verify_two_moments(|_| {});
}

#[test]
fn verify_needs_no_list_of_links_which_an_earlier_command_line_leaves_out() {
    verify_two_moments(|manifest| {
        let inventory = manifest["inventory"].as_object_mut().unwrap();
        inventory.remove("links").unwrap();
    });
}

fn verify_two_moments(change: impl FnOnce(&mut Value)) {
    let cluster = banks(1, "teller");
    let [(_, mut early), (file, mut late)] = [(); 2].map(|()| {
        check_money(&cluster);
        let id = ok(&cluster, "backup saved");
        let file = cluster.folder().join(format!("saved/backups/{id}.backup"));
        let text = fs::read_to_string(&file).unwrap();
        (
            file,
            serde_json::from_str::<Value>(text.split_once('\n').unwrap().1).unwrap(),
        )
    });
    late["states"]["bank"] = early["states"]["bank"].take();
    change(&mut late);
    forge(&file, &late);

    has(
        &by(&cluster, TOKEN, "backup verify saved", 1),
        "sent 1, settled 1, applied 2",
    );
}

#[test]
fn without_a_cut_the_backup_fails_and_still_has_the_fsm_that_runs() {
    let mut cluster = banks(3, "teller");
    ok(&cluster, "fsm place savings --node n3");
    eventually("savings to have left", || {
        let states = [1, 2].map(|node| {
            cluster
                .run(cluster.client_of(&[node]).get_fsm("savings"))
                .unwrap()
                .state
        });
        (states == [coracle_client::FsmState::Elsewhere; 2])
            .then_some(())
            .ok_or_else(|| format!("{states:?}"))
    });
    cluster.stop(3);
    cluster.wait_for_leader();

    let told = refused(&cluster, "-o json --timeout 3s backup saved");

    has(&told, r#""fsms":["bank"]"#);
    has(&told, r#""uncut":{"bank":"#);
}

#[test]
fn an_fsm_that_does_not_answer_the_plan_stops_the_rest_of_its_cut() {
    let old = banks(1, "teller");
    old.create_fsm("alone", "kv", &[]);
    ok(&old, "backup saved");
    let mut new = Cluster::start(3);
    let restore = format!("restore {}", old.folder().join("saved").display());
    ok(&new, &format!("{restore} --fsm savings"));
    ok(&new, "fsm place savings --node n3");
    eventually("savings to have left", || {
        let states = [1, 2].map(|node| {
            new.run(new.client_of(&[node]).get_fsm("savings"))
                .unwrap()
                .state
        });
        (states == [coracle_client::FsmState::Elsewhere; 2])
            .then_some(())
            .ok_or_else(|| format!("{states:?}"))
    });
    new.stop(3);
    new.wait_for_leader();

    let told = refused(&new, &format!("--timeout 8s {restore}"));

    has(&told, "the restore of the linked fsm savings failed");
    let listed = new.run(new.client().list_fsms()).unwrap().fsms;
    let mut names = Vec::from_iter(listed.iter().map(|fsm| fsm.name.as_str()));
    names.sort_unstable();
    assert_eq!(names, ["alone", "savings"], "{told}");
}

#[test]
fn a_token_for_one_fsm_gets_no_other_in_a_cut() {
    let cluster = banks(1, "teller");
    let token = ok(
        &cluster,
        "token create access clerk --role deploy --fsm bank",
    );
    let code = cluster.run(async {
        let builder = coracle_client::Client::builder(vec![cluster.http(1).parse().unwrap()]);
        let client = builder.token(token).build().unwrap();
        client
            .backup_cut("bank", &["savings".into()])
            .await
            .err()?
            .code()
    });
    assert_eq!(code, Some(coracle_client::Code::Forbidden));
}

#[test]
fn a_file_brings_no_backlog_past_the_quota() {
    let cluster = banks(1, "teller");
    ok(&cluster, "snapshot save bank empty");
    ok(&cluster, "snapshot restore bank empty");
    ok(&cluster, "call bank flood link=savings count=8 bytes=1024");
    ok(&cluster, "snapshot save bank full");
    ok(&cluster, "tenant create small message_bytes=1024");
    cluster.create_fsm("small/bank", "teller", &[]);

    has(
        &refused(&cluster, "snapshot restore small/bank full"),
        "message_bytes",
    );
    ok(&cluster, "snapshot restore small/bank empty");
}

#[test]
fn a_recovery_holds_links_until_somebody_links_again() {
    let mut cluster = banks(1, "teller");
    check_money(&cluster);
    cluster.kill(1);
    has(
        &ok(
            &cluster,
            &format!("recover {} --yes", cluster.data(1).display()),
        ),
        "coracle fsm link bank savings",
    );
    cluster.start_node(1);
    cluster.wait_for_fsm_leader("bank");

    ok(&cluster, TRANSFER);
    until(&cluster, "hold_reason", "restored");
    assert_eq!(total(&cluster, "savings"), 1);
    ok(&cluster, "fsm link bank savings");
    check_money(&cluster);
}

#[test]
fn a_replay_gets_past_busy_links_but_takes_no_message_back() {
    let cluster = banks(1, "teller-deaf");
    check_money(&cluster);
    during_transfers(&cluster, || {
        drop(ok(&cluster, "fsm rollback savings --replay --yes"))
    });
    check_money(&cluster);

    has(
        &refused(&cluster, "fsm rollback bank --replay --yes"),
        "messages sent would differ",
    );
    let replay = format!("replay bank --plugin {}", plugin("teller-deaf").display());
    has(&refused(&cluster, &replay), "message savings ");
}

#[test]
fn a_replay_takes_no_delivery_back() {
    let cluster = banks(1, "teller-deaf");
    ok(&cluster, "call bank flood link=savings count=1");
    until(&cluster, "backlog", 0);
    has(
        &refused(&cluster, "fsm rollback savings --replay --yes"),
        "messages received would differ: 1",
    );
}

#[test]
fn no_way_back_drops_a_refund() {
    let cluster = banks(1, "teller-deaf");
    ok(&cluster, "call bank be_stubborn on=true");
    ok(
        &cluster,
        "call bank transfer source=ann target=nobody amount=5",
    );
    until(&cluster, "dormant_answers", 1);

    let plan = format!("upgrade bank {} --plan", plugin("teller-deaf").display());
    for line in [&*plan, "fsm rollback bank --code --yes"] {
        has(&refused(&cluster, line), "`refund`");
    }

    ok(&cluster, "call bank be_stubborn on=false");
    ok(&cluster, "fsm link bank savings --retry");
    until(&cluster, "answers", 0);
    ok(&cluster, "fsm rollback bank --code --yes");
    assert_eq!(total(&cluster, "bank"), MONEY);
}

#[test]
fn linking_a_removed_and_restored_fsm_reports_the_possible_loss() {
    let cluster = Cluster::start(1);
    for (fsm, amount) in [("bank", MONEY), ("savings", 0)] {
        cluster.create_fsm(fsm, "teller", &[]);
        ok(&cluster, &format!("call {fsm} open id=ann amount={amount}"));
    }
    let link = "fsm link bank savings --to savings";
    ok(&cluster, "backup unlinked");
    ok(&cluster, link);
    check_money(&cluster);
    ok(&cluster, "backup linked");
    check_money(&cluster);

    for (backup, fsm, warning) in [
        ("linked", "savings", "with 1 message of an earlier link"),
        ("unlinked", "savings", "with 0 messages of an earlier link"),
        ("unlinked", "bank", "the sender was restored"),
    ] {
        ok(&cluster, &format!("fsm remove {fsm}"));
        ok(&cluster, &format!("restore {backup} --fsm {fsm}"));

        has(&refused(&cluster, link), warning);

        ok(&cluster, &format!("{link} --resend"));
        let before = total(&cluster, "savings");
        ok(&cluster, TRANSFER);
        until(&cluster, "backlog", 0);
        assert_eq!(total(&cluster, "savings"), before + 1);
        // The choice is needed only once.
        ok(&cluster, "fsm unlink bank savings");
        ok(&cluster, link);
    }
    ok(&cluster, "fsm remove savings");
    cluster.create_fsm("savings", "teller", &[]);
    ok(&cluster, link);
}

#[test]
fn the_first_restore_into_a_new_cluster_works_while_a_node_is_down() {
    let (old, mut new) = (banks(1, "teller"), Cluster::start(3));
    check_money(&old);
    ok(&old, "backup saved");
    eventually("the features of a new cluster", || {
        let features = new.run(new.client().releases()).unwrap().features;
        let has_any = features.iter().any(|feature| feature.in_use);
        has_any.then_some(()).ok_or(format!("{features:?}"))
    });
    new.kill(3);
    new.wait_for_leader();

    ok(
        &new,
        &format!("restore {}", old.folder().join("saved").display()),
    );

    check_money(&new);
}
