//! Hooks against the test's own servers on loopback.

use std::fmt::Display;
use std::fs;
use std::sync::{Mutex, mpsc};

use coracle_client::LinkState;
use coracle_it::{Cluster, HOOK_SECRET, HookRequest, HookResponse, HookServer};
use serde_json::{Value, json};
use standardwebhooks::Webhook;

use super::{
    MONEY, answered, command, create, drained, fails_with, link_when, query, said, wait_for_metric,
    when,
};
use crate::backups::{files, has, ok};
use crate::disks::{NO_ROOM, restart_with};
use crate::probe::{ANSWER_TIMEOUT, until_watchers};
use crate::rollback::crash;

/// The bytes of [`HOOK_SECRET`]. No four bytes of it or of [`PATH`] occur elsewhere, so compression does not hide them.
const KEY: &str = "Qx7Zk2Wv9Jq4XzB5nR8tLm3Y";
const PATH: &str = "Hv6Kp1Yw8Gz3Fq";

/// The exit code of a call that ends as "not yet".
const NOT_YET: i32 = 9;

const NEXT_SECRET: &str = "whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAB";

fn linking(address: impl Display) -> String {
    format!("fsm link bank billing --url http://{address}/{PATH} --secret-file secret")
}

/// One node, on which `bank` has the hook `billing`.
fn hooked(server: &HookServer, settings: &str) -> Cluster {
    with_hook(Cluster::start_with(1, settings), server)
}

fn with_hook(cluster: Cluster, server: &HookServer) -> Cluster {
    create(&cluster, "bank");
    fs::write(cluster.folder().join("secret"), HOOK_SECRET).unwrap();
    ok(
        &cluster,
        &format!("tenant hooks default --allow {}", server.address()),
    );
    ok(&cluster, &linking(server.address()));
    cluster
}

fn charge(cluster: &Cluster, amount: u64) {
    command(
        cluster,
        "bank",
        "charge",
        json!({"source": "ann", "amount": amount}),
    )
    .unwrap();
}

fn amount_of(request: &HookRequest) -> u64 {
    request.body.parse::<Value>().unwrap()["data"]["amount"]
        .as_u64()
        .unwrap()
}

fn is_signed(request: &HookRequest, secret: &str) -> bool {
    let headers = request.headers.iter();
    let headers = headers.map(|(name, value)| {
        (
            name.parse::<http::HeaderName>().unwrap(),
            value.parse().unwrap(),
        )
    });
    let webhook = Webhook::new(secret).unwrap();
    webhook
        .verify(request.body.as_bytes(), &headers.collect())
        .is_ok()
}

fn wait_for_error(cluster: &Cluster, words: &str) {
    link_when(cluster, "bank", "billing", |link| {
        link.last_error
            .as_ref()
            .is_some_and(|error| error.contains(words))
    });
}

#[test]
fn a_charge_is_signed_and_answered_and_a_new_secret_signs_beside_the_old() {
    let server = HookServer::start(|request| match amount_of(request) {
        5 => HookResponse::With(200, r#"{"paid":true}"#.into()),
        _ => HookResponse::With(402, "\"declined\0".into()),
    });
    let cluster = hooked(&server, "");
    charge(&cluster, 5);
    drained(&cluster, "bank", "billing");
    fs::write(cluster.folder().join("secret"), NEXT_SECRET).unwrap();
    ok(&cluster, "fsm link bank billing --secret-file secret");
    charge(&cluster, 7);
    drained(&cluster, "bank", "billing");

    let [first, second]: [_; 2] = server.requests().try_into().unwrap();
    assert_eq!(first.line, format!("POST /{PATH} HTTP/1.1"));
    assert_eq!(first.body.parse::<Value>().unwrap()["type"], "charge");
    let signatures = [&first, &second].map(|request| {
        [
            is_signed(request, HOOK_SECRET),
            is_signed(request, NEXT_SECRET),
        ]
    });
    assert_eq!(signatures, [[true, false], [true, true]]);
    assert_ne!(first.id(), second.id());
    assert_eq!(answered(&cluster, "id"), [first.id(), second.id()]);
    assert_eq!(answered(&cluster, "status"), [200, 402]);
    assert_eq!(
        answered(&cluster, "body"),
        [r#"{"paid":true}"#, "\"declined\0"]
    );
    assert_eq!(query(&cluster, "bank", "total"), MONEY - 5);
}

#[test]
fn each_try_has_the_same_id_and_a_refusal_after_a_lost_one_is_unknown() {
    let server = HookServer::start(
        |request| match (amount_of(request), request.earlier_tries) {
            (1, 0) => HookResponse::status(503),
            (1, _) => HookResponse::status(200),
            (2, 0) => HookResponse::status(429),
            (4, 0) => HookResponse::Lost,
            _ => HookResponse::status(402),
        },
    );
    let cluster = hooked(&server, "");
    ok(&cluster, "fsm link bank billing --ordered");
    for amount in [1, 2, 4] {
        charge(&cluster, amount);
    }
    drained(&cluster, "bank", "billing");

    let requests = server.requests();
    assert_eq!(
        Vec::from_iter(requests.iter().map(amount_of)),
        [1, 1, 2, 2, 4, 4]
    );
    for [first, second] in requests.as_chunks().0 {
        assert_eq!((first.id(), &first.body), (second.id(), &second.body));
        assert_eq!(second.headers["idempotency-key"], first.id());
        assert!(is_signed(second, HOOK_SECRET));
    }
    assert_eq!(answered(&cluster, "outcome"), ["ok", "refused", "unknown"]);
    assert_eq!(query(&cluster, "bank", "total"), MONEY - 5);
}

#[test]
fn a_sleeping_sender_goes_on_after_a_crash_and_doubts_what_it_may_have_tried() {
    let [busy, declining] =
        [429, 402].map(|code| HookServer::start(move |_| HookResponse::status(code)));
    let mut cluster = hooked(&busy, "\n[snapshot]\nsleep_after_ms = 1\n");
    charge(&cluster, 5);
    wait_for_error(&cluster, "429");
    ok(&cluster, "snapshot bank");
    crash(&mut cluster, &[1], "bank");
    let before = busy.requests().len();
    when(
        "another try",
        || Ok(busy.requests().len()),
        |count| *count > before,
    );
    wait_for_metric(&cluster, "coracle_fsm_memory_bytes", 0);

    ok(
        &cluster,
        &format!("tenant hooks default --allow {}", declining.address()),
    );
    ok(&cluster, &linking(declining.address()));
    ok(&cluster, "fsm link bank billing --retry");

    drained(&cluster, "bank", "billing");
    assert_eq!(declining.requests()[0].id(), busy.requests()[0].id());
    assert_eq!(answered(&cluster, "outcome"), ["unknown"]);
}

#[test]
fn no_request_goes_to_an_unlisted_host_to_a_node_or_after_a_redirect() {
    let other = HookServer::start(|_| HookResponse::status(200));
    let target = format!("http://{}/", other.address());
    let server = HookServer::start(move |_| HookResponse::Redirect(target.clone()));
    let cluster = hooked(&server, "");
    let hosts =
        |flag, host: &dyn Display| ok(&cluster, &format!("tenant hooks default {flag} {host}"));
    let is_retried_with = |error| {
        ok(&cluster, "fsm link bank billing --retry");
        wait_for_error(&cluster, error);
    };
    ok(&cluster, "tenant create shop");
    ok(
        &cluster,
        &format!("tenant hooks shop --allow {}", other.address()),
    );
    fails_with(&cluster, &linking(other.address()), "tenant hooks");

    hosts("--allow", &other.address());
    charge(&cluster, 5);
    wait_for_error(&cluster, "307");
    hosts("--remove", &server.address());
    is_retried_with("not listed");
    let node = cluster.addresses(1).1;
    hosts("--allow", &node);
    ok(&cluster, &linking(&node));
    is_retried_with("a node of this cluster");

    // Abandoned messages are not sent later, and the link accepts new messages.
    ok(&cluster, "fsm link bank billing --give-up");
    ok(&cluster, &linking(other.address()));
    charge(&cluster, 7);
    drained(&cluster, "bank", "billing");
    assert_eq!(answered(&cluster, "outcome"), ["unknown", "ok"]);
    assert_eq!(Vec::from_iter(other.requests().iter().map(amount_of)), [7]);
}

#[test]
fn neither_the_secret_nor_the_path_is_in_any_output_log_or_backup() {
    let server = HookServer::start(|_| HookResponse::Lost);
    let (cluster, address) = (hooked(&server, ""), server.address());
    ok(&cluster, "config set log.level debug");
    let assert_clean = |place: &str, text: &str| {
        for secret in [HOOK_SECRET.trim_start_matches("whsec_"), KEY, PATH] {
            assert!(!text.contains(secret), "{place} has {secret}");
        }
    };
    charge(&cluster, 5);
    wait_for_error(&cluster, &address.to_string());
    for line in [
        &*linking(address),
        "fsm links bank",
        "fsm show bank",
        "status",
        "audit",
        "log bank",
        "backup saved",
    ] {
        for form in ["", "-o json "] {
            let (text, is_ok) = said(&cluster, &format!("{form}{line}"));
            assert!(is_ok, "{line}: {text}");
            assert_clean(line, &text);
        }
    }
    let (text, _) = said(&cluster, &linking(format!("ann:{KEY}@{address}")));
    has(&text, "password");
    assert_clean("the error", &text);
    assert_clean("health", &said(&cluster, "health").0);
    assert_clean(
        "metrics",
        &wait_for_metric(&cluster, "coracle_link_failing", 1),
    );
    assert_clean("the log", &cluster.log(1));

    ok(&cluster, "snapshot save bank exported");
    let (saved, exported) = (
        cluster.folder().join("saved"),
        cluster.folder().join("exported"),
    );
    let (mut restored, _) = Cluster::restore_stopped(&[saved.to_str().unwrap()]);
    for file in [&*saved, &*exported, restored.folder()]
        .into_iter()
        .flat_map(files)
    {
        assert_clean(
            file.to_str().unwrap(),
            &String::from_utf8_lossy(&fs::read(&file).unwrap()),
        );
    }
    restored.start_node(1);
    let link = link_when(&restored, "bank", "billing", |link| {
        link.state == LinkState::Held
    });
    assert_eq!((link.backlog, link.origin), (1, None));
}

#[test]
fn a_copied_link_to_an_fsm_that_becomes_a_hook_gets_the_period_of_a_new_hook() {
    let server = HookServer::start(|_| HookResponse::status(404));
    let cluster = hooked(&server, "");
    create(&cluster, "savings");
    ok(&cluster, "fsm link bank savings");
    ok(&cluster, "snapshot save bank bank.snapshot");
    ok(&cluster, "fsm create copy --from-snapshot bank.snapshot");
    let link = linking(server.address()).replace("bank billing", "copy savings");
    ok(&cluster, &format!("{link} --resend"));

    let period = |fsm, link| drained(&cluster, fsm, link).retry_not_found_ms;
    assert_eq!(
        [period("bank", "billing"), period("copy", "savings")],
        [Some(900_000); 2]
    );
}

#[test]
fn a_404_is_retried_across_a_planned_restart_until_the_period_is_lowered() {
    let server = HookServer::start(|_| HookResponse::status(404));
    let mut cluster = hooked(&server, "");
    charge(&cluster, 5);
    wait_for_error(&cluster, "404");
    cluster.stop(1);
    cluster.start_node(1);
    wait_for_error(&cluster, "404");

    fails_with(
        &cluster,
        "fsm link bank billing --retry-not-found 4d",
        "at most 3d",
    );
    ok(&cluster, "fsm link bank billing --retry-not-found 0s");
    assert_eq!(
        drained(&cluster, "bank", "billing").retry_not_found_ms,
        Some(0)
    );
    assert_eq!(answered(&cluster, "outcome"), ["refused"]);

    command(
        &cluster,
        "bank",
        "flood",
        json!({"link": "billing", "count": 1}),
    )
    .unwrap();
    link_when(&cluster, "bank", "billing", |link| {
        link.failed_messages == 1
    });
    has(
        &ok(&cluster, "failed list bank"),
        "the server has answered 404",
    );

    // The server gets the same request again.
    ok(&cluster, "failed retry bank --link billing");
    assert_eq!(drained(&cluster, "bank", "billing").outcomes["refused"], 3);
    let requests = server.requests();
    let [.., first, again] = &requests[..] else {
        panic!("{requests:?}");
    };
    assert_eq!((first.id(), &first.body), (again.id(), &again.body));
}

#[test]
fn a_leader_that_runs_low_on_disk_space_keeps_serving_until_its_webhook_is_answered() {
    let ((arrived, arrival), (release, released)) = (mpsc::channel(), mpsc::channel::<()>());
    let released = Mutex::new(released);
    let server = HookServer::start(move |_| {
        arrived.send(()).unwrap();
        let _closed = released.lock().unwrap().recv();
        HookResponse::status(402)
    });
    let mut cluster = with_hook(Cluster::start(3), &server);
    ok(&cluster, "config set storage.use_reserve true --all-nodes");
    restart_with(&mut cluster, 1, NO_ROOM);
    ok(&cluster, "health --wait 1m");
    ok(&cluster, "leader transfer n1 --fsm bank");
    charge(&cluster, 5);
    arrival.recv_timeout(ANSWER_TIMEOUT).unwrap();

    ok(&cluster, "config unset storage.use_reserve --all-nodes");
    super::wait_for_finding(&cluster, "n1 is not ready: the free space");
    charge(&cluster, 7);
    drop(release);

    drained(&cluster, "bank", "billing");
    assert_eq!(answered(&cluster, "outcome"), ["refused", "refused"]);
    when(
        "another leader",
        || {
            Ok(cluster
                .fsm_status(2, "bank")
                .ok()
                .and_then(|status| status.leader))
        },
        |leader| matches!(leader, Some(2 | 3)),
    );
}

#[test]
fn timers_and_waiting_commands_get_through_a_queue_that_clients_refill() {
    let (permit, permits) = mpsc::channel();
    let permits = Mutex::new(permits);
    let server = HookServer::start(move |_| {
        let _ended = permits.lock().unwrap().recv();
        HookResponse::With(200, String::new())
    });
    let cluster = hooked(&server, "");
    ok(&cluster, "feature use safeguards");
    ok(
        &cluster,
        "fsm link bank billing --ordered --queue-bytes 8KiB",
    );
    let message = || json!({"link": "billing", "count": 1});
    let refill = || while command(&cluster, "bank", "flood", message()).is_ok() {};
    let backlog = || link_when(&cluster, "bank", "billing", |link| link.full).backlog;
    let deliver = move |cluster: &Cluster, total| {
        permit.send(()).unwrap();
        link_when(cluster, "bank", "billing", |link| {
            link.outcomes["ok"] == total
        });
    };
    refill();
    let capacity = backlog();
    has(
        &super::refused(
            &cluster,
            "call bank flood link=billing count=1 --wait 1s",
            NOT_YET,
        ),
        "is full",
    );

    let bank = cluster.client().fsm("bank").waiting(ANSWER_TIMEOUT);
    until_watchers(&cluster, 1, 0);
    let waiter = cluster
        .runtime()
        .spawn(async move { bank.command::<Value>("flood", message()).await });
    until_watchers(&cluster, 1, 1);
    deliver(&cluster, 1);
    refill();
    deliver(&cluster, 2);
    cluster.run(waiter).unwrap().unwrap();

    // The waiter may have taken the first freed space, and left the second.
    refill();
    ok(&cluster, "call bank send_later link=billing");
    wait_for_metric(&cluster, "coracle_fsm_dormant_timers", 1);
    deliver(&cluster, 3);
    refill();
    deliver(&cluster, 4);
    assert_eq!(backlog(), capacity, "the timer takes the freed space");
}

#[test]
fn waiting_commands_get_through_a_queue_that_incoming_messages_refill() {
    let server = HookServer::start(|_| {
        std::thread::sleep(std::time::Duration::from_millis(100));
        HookResponse::With(200, String::new())
    });
    let cluster = hooked(&server, "");
    ok(&cluster, "feature use corrections");
    ok(&cluster, "feature use contention");
    ok(
        &cluster,
        "fsm link bank billing --ordered --queue-bytes 32KiB",
    );
    create(&cluster, "shop");
    ok(&cluster, "fsm link shop billing --to bank");
    // Each of the 1,000 messages makes `bank` send five.
    for _ in 0..200 {
        let arguments = json!({"link": "billing", "hops": 2, "fanout": 5});
        command(&cluster, "shop", "relay", arguments).unwrap();
    }
    link_when(&cluster, "bank", "billing", |link| link.full);

    let bank = cluster.client().fsm("bank").waiting(ANSWER_TIMEOUT);
    for _ in 0..2 {
        let message = json!({"link": "billing", "count": 20});
        cluster
            .run(bank.command::<Value>("flood", message))
            .unwrap();
    }

    let left = link_when(&cluster, "shop", "billing", |_| true).backlog;
    assert!(left > 0, "the commands have passed before the backlog");
    link_when(&cluster, "shop", "billing", |link| link.backlog < left);
}
