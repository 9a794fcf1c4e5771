//! Tests of hooks, on a network in memory.

mod fake;

use std::net::IpAddr;
use std::sync::MutexGuard;
use std::time::{Duration, UNIX_EPOCH};

use coracle_contract::{Digest, Limits, MAX_ANSWER_BYTES};
use coracle_driver::directory::{
    DirectoryCommand as C, Founder, LinkStep, LinkTarget, NewFsm, NewLink, Plugin, Quotas,
};
use coracle_proto::NodeId;
use futures_util::future::join_all;
use rcgen::{BasicConstraints, IsCa};
use serde_json::json;

use self::fake::{FakeNetwork, LOCAL, World};
use super::resolver::MAX_TENANT_LOOKUPS;
use super::*;

const URL: &str = "https://pay.test/hidden?key=1";
const BODY: &str =
    r#"{"type":"charge","timestamp":"1970-01-01T00:00:01.500000Z","data":{"n":1.50}}"#;
const CALL: &[u8] = br#"charge {"n":1.50}"#;
const SENDER: GroupId = GroupId(9);

/// The node's request limit, which allows eight requests per tenant and two per server.
const REQUESTS: usize = 64;

fn message(command: &[u8]) -> Queued {
    let id = [0xab; 16];
    serde_json::from_value(
        json!({"id": id, "time": 1_500_000_000, "command": command, "before": 0}),
    )
    .unwrap()
}

fn link(url: &str, digit: &str) -> C {
    let target = LinkTarget::Hook {
        url: Some(url.parse().unwrap()),
        secret: Some(format!("whsec_{}", digit.repeat(32)).parse().unwrap()),
        is_ordered: None,
    };
    C::Links(LinkStep::Link(NewLink::new(SENDER, "pay", target)))
}

fn directory(tenant: &str, hosts: &str, url: &str) -> DirectoryState {
    let founder = |node, quic: &str, http: &str| Founder {
        node: NodeId(node),
        quic: quic.into(),
        http: http.into(),
    };
    let founders = vec![
        founder(1, "11.0.0.5:7400", "http://0.0.0.0:7401"),
        founder(2, "node.test:7400", "http://node.test:7401"),
    ];
    let digest = Digest([1; 32]);
    let plugin = Plugin {
        name: "shop".into(),
        version: "1".into(),
        bytes: 1,
    };
    let hosts = hosts.split_whitespace().map(|host| host.parse().unwrap());
    let mut state = DirectoryState::default();
    for command in [
        C::FoundCluster {
            cluster: "blue".into(),
            founders,
        },
        C::RegisterPlugin { digest, plugin },
        C::SetTenant {
            name: tenant.into(),
            quotas: Quotas::new(),
        },
        C::CreateFsm(NewFsm {
            name: format!("{tenant}/till"),
            plugin: digest,
            config: Vec::new(),
            limits: Limits::default(),
            nodes: vec![NodeId(1)],
        }),
        C::Links(LinkStep::SetHookHosts {
            tenant: tenant.into(),
            hosts: hosts.collect(),
        }),
        link(url, "A"),
    ] {
        state.apply(SENDER.0, 0, command).unwrap();
    }
    state
}

struct Rig {
    network: Arc<FakeNetwork>,
    hooks: Hooks,
}

impl Rig {
    fn new() -> Self {
        Self::with_certificate(IsCa::NoCa)
    }

    fn with_certificate(is_ca: IsCa) -> Self {
        let network = FakeNetwork::new(is_ca);
        let hooks = Hooks::with_network(
            network.clone(),
            vec!["[::]:9000".parse().unwrap()],
            REQUESTS,
        );
        let rig = Self { network, hooks };
        rig.name("pay.test", "11.0.0.1");
        rig.name("node.test", "11.0.0.6");
        rig.world().response = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok".into();
        rig
    }

    fn world(&self) -> MutexGuard<'_, World> {
        self.network.world()
    }

    fn name(&self, name: &str, addresses: &str) {
        self.world().names.insert(name.into(), ips(addresses));
        self.hooks.guard.resolver.clear();
    }

    async fn send_as(&self, tenant: &str, hosts: &str, url: &str) -> Attempt {
        let (directory, message) = (Arc::new(directory(tenant, hosts, url)), message(CALL));
        self.hooks
            .request(&directory, SENDER, "pay", &message, || {
                Arc::clone(&directory)
            })
            .await
    }

    async fn send(&self, hosts: &str, url: &str) -> Attempt {
        self.send_as("shop", hosts, url).await
    }

    async fn until(&self, holds: impl Fn(&World) -> bool) {
        let wait = async {
            while !holds(&self.world()) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), wait)
            .await
            .unwrap();
    }

    /// Runs `beside` while requests to these URLs hang.
    async fn while_stuck(&self, urls: &[String], beside: impl Future<Output = ()>) {
        let hosts = "*.test:80 11.0.0.1:80";
        tokio::select! {
            biased;
            ended = join_all(urls.iter().map(|url| self.send(hosts, url))) => panic!("{ended:?}"),
            () = beside => {}
        }
    }
}

fn ips(addresses: &str) -> Vec<IpAddr> {
    addresses
        .split_whitespace()
        .map(|address| address.parse().unwrap())
        .collect()
}

fn response(status: u16, body: &str, retry_after: Option<u64>) -> Attempt {
    Attempt::Response {
        status,
        body: body.into(),
        retry_after: retry_after.map(Duration::from_secs),
    }
}

fn ok() -> Attempt {
    response(200, "ok", None)
}

#[track_caller]
fn not_sent(attempt: Attempt, words: &str) {
    let is_right = |reason: &str| reason.contains(words) && !reason.contains("hidden");
    assert!(
        matches!(&attempt, Attempt::NotSent(actual) if is_right(actual)),
        "{attempt:?}"
    );
}

#[tokio::test]
async fn a_request_has_the_message_and_its_id() {
    let rig = Rig::new();
    assert_eq!(rig.send("pay.test", URL).await, ok());
    let request = rig.world().requests.remove(0);
    assert!(request.starts_with("POST /hidden?key=1 HTTP/1.1\r\nhost: pay.test\r\n"));
    assert!(request.ends_with(BODY), "{request}");
    for name in ["webhook-id", "idempotency-key"] {
        assert!(request.contains(&format!("{name}: msg_{}\r\n", "ab".repeat(16))));
    }
}

/// The signatures are those of Python's `hmac`.
#[test]
fn both_secrets_sign_until_the_old_one_ends() {
    let (mut directory, message) = (directory("shop", "", URL), message(CALL));
    directory.apply(10, 0, link(URL, "B")).unwrap();
    let hook = directory
        .link(SENDER, "pay")
        .unwrap()
        .hook
        .as_ref()
        .unwrap();
    let both = "v1,TTtpdFZ5X6twvtWqTyeteXX835oUE0Wvr+aL9Mf/WHk= v1,EtXKVVKRDNN87HySUOs7SS8TDlg4cUfHi5C2n9pR7hI=";
    for (seconds, signatures) in [
        (86_399, both),
        (86_400, "v1,JafVVAlGfvihS0fXgtifMXN1AhcpToHMVi6UZWU+vaU="),
    ] {
        let now = UNIX_EPOCH + Duration::from_secs(seconds);
        let request = Payload::parse(&message)
            .unwrap()
            .request(hook, now)
            .unwrap();
        assert_eq!(request.headers()["webhook-timestamp"], seconds.to_string());
        assert_eq!(request.headers()["webhook-signature"], signatures);
    }
}

#[tokio::test]
async fn a_guest_writes_nothing_but_type_and_data() {
    let (rig, directory) = (Rig::new(), Arc::new(directory("shop", "pay.test", URL)));
    let send = async |call: &[u8]| {
        rig.hooks
            .request(&directory, SENDER, "pay", &message(call), || {
                Arc::clone(&directory)
            })
            .await
    };
    for call in [
        &br#"a {},"type":"b""#[..],
        b"a {",
        b"a \"\xff\"",
        b" {}",
        b"",
    ] {
        assert!(matches!(send(call).await, Attempt::Malformed(_)));
    }
    assert_eq!(send(b"a\"b").await, ok());
    assert_eq!(send(br#"a {"b":"\ud800"}"#).await, ok());
    let requests = &rig.world().requests;
    assert!(requests[0].contains(r#""type":"a\"b""#) && requests[0].ends_with(":{}}"));
    assert!(requests[1].ends_with(r#"{"b":"\ufffd"}}"#));
}

#[tokio::test]
async fn a_host_that_is_not_listed_is_not_even_looked_up() {
    let rig = Rig::new();
    for hosts in ["", "pay.test:8443", "*.pay.test", "11.0.0.1:443"] {
        not_sent(rig.send(hosts, URL).await, "shop --allow pay.test:443");
    }
    assert_eq!(rig.world().lookups, 0);
}

#[tokio::test]
async fn only_global_addresses_are_dialled_in_whatever_form_they_come() {
    let rig = Rig::new();
    let special = "0.0.0.0 10.0.0.1 100.127.255.255 127.0.0.2 169.254.0.1 172.31.0.1 192.0.0.8 192.168.0.1 198.19.0.1 \
        203.0.113.1 224.0.0.1 255.255.255.255 :: ::1 ::127.0.0.1 ::ffff:127.0.0.1 ::ffff:0:7f00:1 64:ff9b::7f00:1 \
        64:ff9b:1::b00:1 2002:7f00:1:: 2001:0:b00:1::80ff:fffe 2001:db8::1 3fff::1 fd12::1 fe80::1 fec0::1 ff0e::1";
    for ip in special.split(' ') {
        rig.name("pay.test", ip);
        not_sent(rig.send("pay.test", URL).await, "not a global");
        let host = if ip.contains(':') {
            format!("[{ip}]")
        } else {
            ip.into()
        };
        not_sent(
            rig.send(&host, &format!("https://{host}")).await,
            "not a global",
        );
    }
    assert_eq!(rig.world().dialled, []);
    for ip in ips("100.128.0.0 172.32.0.0 2001:200::1 64:ff9b::b00:1 ::ffff:11.0.0.1") {
        rig.name("pay.test", &format!("10.0.0.1 {ip}"));
        assert_eq!(rig.send("pay.test", URL).await, ok());
        assert_eq!(
            std::mem::take(&mut rig.world().dialled),
            [SocketAddr::new(ip.to_canonical(), 443)]
        );
    }
}

#[tokio::test]
async fn an_exception_is_for_one_address_and_port() {
    let (rig, url) = (Rig::new(), "http://pay.test");
    not_sent(rig.send("pay.test:80", url).await, "plain HTTP");
    rig.name("pay.test", "10.0.0.1");
    assert_eq!(rig.send("10.0.0.1:80", "http://10.0.0.1").await, ok());
    assert_eq!(rig.send("pay.test:80 10.0.0.1:80", url).await, ok());
    let others = "pay.test:80 10.0.0.1:81 10.0.0.2:80";
    not_sent(rig.send(others, url).await, "not a global");
}

#[tokio::test]
async fn no_exception_leads_to_a_node() {
    let rig = Rig::new();
    let listeners = format!(
        "11.0.0.5:7400 11.0.0.5:7401 11.0.0.5:7402 11.0.0.6:7401 [64:ff9b::b00:5]:7401 10.0.0.9:7401 127.0.0.2:9000 \
         0.0.0.0:9000 [::1]:9000 {LOCAL}:9000 node.test:7401"
    );
    for host in listeners.split(' ') {
        not_sent(rig.send(host, &format!("https://{host}")).await, "a node");
    }
    assert_eq!(rig.world().dialled, []);
    rig.name("node.test", "");
    assert_eq!(
        rig.send("pay.test:7401", "https://pay.test:7401").await,
        ok()
    );
}

#[tokio::test]
async fn a_connection_serves_one_tenant_host_and_address_and_closes_when_idle() {
    let rig = Rig::new();
    for _ in 0..10 {
        assert_eq!(rig.send("pay.test", URL).await, ok());
    }
    let dials = rig.world().dialled.len();
    assert!(dials < 10);
    assert_eq!(rig.send_as("bank", "pay.test", URL).await, ok());
    assert_eq!(rig.world().dialled.len(), dials + 1);
    rig.name("other.test", "11.0.0.1");
    not_sent(
        rig.send("*.test", "https://other.test").await,
        "invalid peer certificate",
    );
    rig.name("pay.test", "127.0.0.1");
    not_sent(rig.send("pay.test", URL).await, "not a global");
    rig.until(|seen| seen.closed > dials).await;
}

#[tokio::test]
async fn an_unreachable_family_leaves_the_other() {
    let (rig, dead) = (Rig::new(), "2a00::1 2a00::2 2a00::3");
    rig.world().unreachable = ips(dead);
    rig.name("pay.test", dead);
    not_sent(rig.send("pay.test", URL).await, "cannot connect");
    assert_eq!(rig.world().dialled.len(), 2);
    rig.name("pay.test", &format!("{dead} 11.0.0.1"));
    assert_eq!(rig.send("pay.test", URL).await, ok());
}

#[tokio::test]
async fn a_request_without_a_whole_response_is_lost_and_not_repeated() {
    let long = format!("HTTP/1.1 204 OK\r\nx: {}\r\n\r\n", "x".repeat(1 << 18));
    for written in [
        "",
        "hello\r\n",
        "HTTP/1.1 402 No\r\ncontent-length: 9\r\n\r\ncut",
        &long,
    ] {
        let rig = Rig::new();
        assert_eq!(rig.send("pay.test", URL).await, ok());
        rig.world().response = written.into();
        rig.world().closes = true;
        let attempt = rig.send("pay.test", URL).await;
        assert!(matches!(attempt, Attempt::Lost(_)), "{attempt:?}");
        assert_eq!(rig.world().requests.len(), 2);
    }
}

#[tokio::test]
async fn a_response_is_reported_as_it_is_up_to_its_limit() {
    let long = "x".repeat(2 * MAX_ANSWER_BYTES);
    let endless = format!("200 OK\r\n\r\n{long}");
    for (written, wanted) in [
        (
            "307 Go\r\nlocation: /b\r\ncontent-length: 0\r\n\r\n",
            response(307, "", None),
        ),
        (
            "429 No\r\nretry-after: 7\r\ncontent-length: 0\r\n\r\n",
            response(429, "", Some(7)),
        ),
        (
            "103 Soon\r\n\r\nHTTP/1.1 204 OK\r\n\r\n",
            response(204, "", None),
        ),
        ("204 OK\r\nx: a;\r\n b\r\n\r\n", response(204, "", None)),
        ("204 OK\r\nx : a\r\n\r\n", response(204, "", None)),
        (&endless, response(200, &long[..=MAX_ANSWER_BYTES], None)),
        // The server ends this body without `close_notify`.
        ("200 OK\r\n\r\nok", ok()),
    ] {
        let rig = Rig::new();
        rig.world().response = format!("HTTP/1.1 {written}");
        rig.world().closes = wanted == ok();
        assert_eq!(rig.send("pay.test", URL).await, wanted);
        assert_eq!(rig.world().requests.len(), 1);
    }
}

#[tokio::test]
async fn a_response_counts_although_the_server_has_not_taken_the_whole_request() {
    let (rig, hosts, url) = (Rig::new(), "11.0.0.1:80", "http://11.0.0.1");
    rig.world().responds_early = true;
    rig.world().response =
        "HTTP/1.1 413 No\r\nconnection: close\r\ncontent-length: 3\r\n\r\nbig".into();
    assert_eq!(rig.send(hosts, url).await, response(413, "big", None));
    rig.world().response.clear();
    let attempt = rig.send(hosts, url).await;
    assert!(matches!(attempt, Attempt::Lost(_)), "{attempt:?}");
}

#[tokio::test]
async fn a_server_with_the_certificate_of_an_authority_is_told_a_remedy_that_works() {
    let rig = Rig::with_certificate(IsCa::Ca(BasicConstraints::Unconstrained));
    not_sent(rig.send("pay.test", URL).await, "CA:FALSE");
    let rig = Rig::with_certificate(IsCa::ExplicitNoCa);
    assert_eq!(rig.send("pay.test", URL).await, ok());
}

#[tokio::test]
async fn silent_servers_take_only_their_share() {
    for (servers, share, neighbour) in [(1, 2, "shop"), (REQUESTS, 8, "bank")] {
        let rig = Rig::new();
        let urls = Vec::from_iter((0..REQUESTS).map(|number| {
            let name = format!("s{}.test", number % servers);
            rig.name(&name, "11.0.0.1");
            format!("http://{name}/silent")
        }));
        let beside = async {
            rig.until(|seen| seen.requests.len() >= share).await;
            assert_eq!(rig.send_as(neighbour, "pay.test", URL).await, ok());
            assert_eq!(rig.world().requests.len(), share + 1);
        };
        rig.while_stuck(&urls, beside).await;
        rig.until(|seen| seen.closed >= share).await;
    }
}

#[tokio::test]
async fn silent_name_servers_take_only_their_share() {
    for (names, share, neighbour) in [(1, 1, "shop"), (100, MAX_TENANT_LOOKUPS, "bank")] {
        let rig = Rig::new();
        let urls =
            Vec::from_iter((0..100).map(|number| format!("http://s{}.test", number % names)));
        rig.while_stuck(&urls, rig.until(|seen| seen.lookups >= share))
            .await;
        assert_eq!(rig.send_as(neighbour, "pay.test", URL).await, ok());
        assert_eq!(rig.world().lookups, share + 1);
    }
}

#[tokio::test]
async fn a_request_stays_if_its_link_or_the_list_has_changed_while_it_waited() {
    let (rig, message) = (Rig::new(), message(CALL));
    let [first, mut relinked, delisted] =
        ["pay.test", "pay.test", ""].map(|hosts| directory("shop", hosts, URL));
    relinked.apply(10, 0, link(URL, "A")).unwrap();
    for latest in [relinked, delisted] {
        let tried = rig
            .hooks
            .request(&first, SENDER, "pay", &message, || Arc::new(latest));
        not_sent(tried.await, "was changed");
    }
    assert!(rig.world().requests.is_empty());
}

#[tokio::test]
async fn some_try_reaches_the_last_address() {
    let (rig, dead) = (Rig::new(), "11.0.0.2 11.0.0.3");
    rig.world().unreachable = ips(dead);
    rig.name("pay.test", &format!("{dead} 11.0.0.1"));
    while rig.send("pay.test", URL).await != ok() {
        assert!(rig.world().dialled.len() < 200);
    }
}

#[tokio::test]
async fn a_lookup_is_reused_until_it_expires() {
    let rig = Rig::new();
    let resolve = || rig.hooks.guard.resolver.resolve("shop", "pay.test");
    for _ in 0..20 {
        resolve().await.unwrap();
    }
    assert!(rig.world().lookups < 20);
    rig.world().names.insert("pay.test".into(), ips("11.0.0.9"));
    let expired = async {
        while resolve().await.unwrap() != ips("11.0.0.9") {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), expired)
        .await
        .unwrap();
}
