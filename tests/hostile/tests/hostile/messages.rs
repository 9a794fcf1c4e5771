//! Floods of messages from an fsm to itself, and to webhook servers that are slow, down or send large responses.

use std::net::{SocketAddr, TcpListener};

use coracle_client::{Fsm, OutgoingLink, SetLink};
use coracle_it::{Cluster, HOOK_SECRET, HookResponse, HookServer, eventually};
use serde_json::json;
use tokio::net::TcpSocket;

use crate::floods::{call, plugin_beside_a_neighbour};

const FLOODER: &str = "mallory/teller";
const HEALTHY: &str = "alice/teller";

const QUEUE_BYTES: u64 = 1 << 20;

/// Makes a hook, or without a server a link to the fsm itself.
fn link(cluster: &Cluster, fsm: &str, name: &str, server: Option<SocketAddr>) {
    let mut wanted = SetLink::default();
    wanted.queue_bytes = Some(QUEUE_BYTES);
    if let Some(server) = server {
        let (tenant, _) = fsm.split_once('/').expect("it has a tenant");
        cluster.coracle_ok(&["tenant", "hooks", tenant, "--allow", &server.to_string()]);
        (wanted.url, wanted.secret) = (Some(format!("http://{server}/")), Some(HOOK_SECRET.into()));
    } else {
        wanted.to = Some(fsm.into());
    }
    cluster
        .run(cluster.client().link(fsm, name, &wanted))
        .expect(name);
}

fn link_when(
    cluster: &Cluster,
    fsm: &str,
    name: &str,
    is: impl Fn(&OutgoingLink) -> bool,
) -> OutgoingLink {
    eventually("the link to change", || {
        let links = cluster
            .run(cluster.client().links(fsm))
            .map_err(|error| error.to_string())?;
        let link = links.link(name).ok_or("it is gone")?;
        assert!(link.backlog_bytes <= QUEUE_BYTES, "{link:?}");
        is(link).then(|| link.clone()).ok_or(format!("{link:?}"))
    })
}

fn count(link: &OutgoingLink, outcome: &str) -> u64 {
    link.outcomes.get(outcome).copied().unwrap_or(0)
}

/// A new link of this fsm must carry its messages.
fn assert_carries(cluster: &Cluster, fsm: &str, name: &str, server: Option<SocketAddr>) {
    link(cluster, fsm, name, server);
    call(
        cluster,
        &cluster.client().fsm(fsm),
        "flood",
        json!({"link": name, "count": 50}),
    )
    .expect("there is room");
    link_when(cluster, fsm, name, |link| count(link, "ok") == 50);
}

/// While the flood goes on, a link and a hook of another tenant must work, and so must another link of the flooder.
fn beside_healthy_links<T>(flood: impl FnOnce(&Cluster, &Fsm) -> T) {
    plugin_beside_a_neighbour("teller", "", |cluster, fsm| {
        cluster.create_fsm(HEALTHY, "teller", &[]);
        let going_on = flood(cluster, fsm);
        let server = HookServer::start(|_| HookResponse::status(200));
        assert_carries(cluster, HEALTHY, "hook", Some(server.address()));
        assert_carries(cluster, HEALTHY, "other", None);
        assert_carries(cluster, FLOODER, "other", None);
        going_on
    });
}

#[test]
fn messages_that_loop_and_multiply_stay_within_their_queue() {
    beside_healthy_links(|cluster, fsm| {
        for (name, fanout) in [("loop", 1), ("storm", 50)] {
            link(cluster, FLOODER, name, None);
            let endless = json!({"link": name, "hops": u32::MAX, "fanout": fanout});
            call(cluster, fsm, "relay", endless).expect("there is room");
        }
        link_when(cluster, FLOODER, "loop", |link| link.sent > 10);
        link_when(cluster, FLOODER, "storm", |link| count(link, "refused") > 0);
    });
}

#[test]
fn floods_to_dead_and_silent_servers_end_at_their_queues() {
    // These outlive the node, so that no other program gets their ports while it tries them.
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let dead = TcpSocket::new_v4().expect("a socket");
    dead.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
    let servers =
        [dead.local_addr(), silent.local_addr()].map(|address| address.expect("it is bound"));
    beside_healthy_links(|cluster, fsm| {
        for number in 0..20 {
            let name = format!("hook{number}");
            link(cluster, FLOODER, &name, Some(servers[number.min(1)]));
            let flood = json!({"link": name, "count": 100, "bytes": 4000});
            let full = (0..3).find_map(|_| call(cluster, fsm, "flood", flood.clone()).err());
            assert_eq!(
                full.expect("three do not fit").exact_code(),
                Some("not-yet")
            );
        }
        let too_many = call(
            cluster,
            fsm,
            "flood",
            json!({"link": "hook0", "count": 4000}),
        );
        let too_many = too_many.expect_err("they never fit").to_string();
        assert!(too_many.contains("--queue-bytes"), "{too_many}");
        let dead = link_when(cluster, FLOODER, "hook0", |link| link.last_error.is_some());
        assert_eq!((dead.backlog, dead.full), (200, true));
    });
}

#[test]
fn long_answers_that_no_method_takes_fill_only_their_own_queue() {
    let server = HookServer::start(|_| HookResponse::With(200, "\0".repeat(1 << 20)));
    beside_healthy_links(|cluster, fsm| {
        link(cluster, FLOODER, "hook", Some(server.address()));
        call(cluster, fsm, "be_stubborn", json!({"on": true})).expect("it is served");
        let full = (1..=20).find_map(|sent| {
            let asked = call(
                cluster,
                fsm,
                "ask",
                json!({"link": "hook", "method": "talk"}),
            );
            let answered = asked.map(|_| {
                link_when(cluster, FLOODER, "hook", |link| {
                    link.dormant_answers == sent
                })
            });
            answered.err()
        });
        assert_eq!(
            full.expect("twenty do not fit").exact_code(),
            Some("not-yet")
        );
    });
}
