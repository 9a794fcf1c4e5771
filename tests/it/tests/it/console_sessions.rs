//! Tests the console's static files, login links and sessions, on nodes and in the demo.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use coracle_it::{Cluster, TOKEN, binary, eventually};
use serde_json::json;

use crate::access::id_of;
use crate::probe::{self, ANSWER_TIMEOUT, Answer};

/// An HTTP client that sends the same headers with each request.
#[derive(Clone)]
pub(crate) struct Visitor {
    address: String,
    headers: Vec<String>,
}

impl Visitor {
    fn at(url: &str) -> Self {
        Self {
            address: url.split('/').nth(2).unwrap().to_owned(),
            headers: Vec::new(),
        }
    }

    pub(crate) fn bearing(url: &str, token: &str) -> Self {
        Self::at(url).with(&format!("Authorization: Bearer {token}"))
    }

    /// Follows a login link. The resulting headers are the cookie and then the secret.
    fn following(link: &str) -> Self {
        let opened = Self::at(link).open(link);
        assert_eq!(opened.status, 200, "{opened:?}");
        assert!(opened.head.contains("; HttpOnly; SameSite=Strict"));
        assert!(!format!("{link} {opened:?}").contains(&TOKEN[4..]));
        let cookie = opened.head.split_once("set-cookie: ").unwrap().1;
        let cookie = cookie.split(';').next().unwrap();
        let secret = opened.body["secret"].as_str().unwrap();
        Self::at(link)
            .with(&format!("Cookie: other=1; {cookie}"))
            .with(&format!("Coracle-Console: {secret}"))
    }

    fn with(&self, header: &str) -> Self {
        let mut next = self.clone();
        next.headers.push(header.to_owned());
        next
    }

    fn open(&self, link: &str) -> Answer {
        let code = link.trim().split_once("/ui/#link=").unwrap().1;
        self.ask(
            "POST /v1/console/session",
            &json!({ "link": code }).to_string(),
        )
    }

    fn send(&self, line: &str, body: &str) -> TcpStream {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(ANSWER_TIMEOUT)).unwrap();
        let all = self.with(&format!("Host: {}", self.address));
        let (headers, length) = (all.headers.join("\r\n"), body.len());
        let request = format!(
            "{line} HTTP/1.1\r\n{headers}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
        );
        stream.write_all(request.as_bytes()).unwrap();
        stream
    }

    pub(crate) fn ask(&self, line: &str, body: &str) -> Answer {
        Answer::read(self.send(line, body))
    }

    pub(crate) fn get(&self, path: &str) -> Answer {
        self.ask(&format!("GET {path}"), "")
    }

    fn until(&self, path: &str, status: u16) {
        eventually(path, || match self.get(path) {
            answer if answer.status == status => Ok(()),
            answer => Err(format!("{answer:?}")),
        });
    }
}

/// Makes an access token.
pub(crate) fn token(cluster: &Cluster, arguments: &str) -> String {
    let line = format!("token create access {arguments}");
    cluster
        .coracle_ok(&line.split(' ').collect::<Vec<_>>())
        .trim()
        .to_owned()
}

#[test]
fn a_link_is_good_once_and_its_session_needs_both_halves() {
    let cluster = probe::start(1, "");
    let (link, stranger) = (cluster.coracle_ok(&["ui"]), Visitor::at(cluster.http(1)));
    let other_site = "Origin: http://127.0.0.1:1";
    assert_eq!(stranger.with(other_site).open(&link).status, 403);
    let admin = Visitor::following(&link);
    assert_eq!(stranger.open(&link).status, 401);
    assert_eq!(admin.get("/v1/whoami").body["role"], "admin");

    let add = |who: &Visitor| who.ask("POST /v1/fsms/probe/apply", r#"add {"n":1}"#);
    let second = Visitor::following(&cluster.coracle_ok(&["ui"]));
    let [cookie, secret] = [0, 1].map(|index| stranger.with(&admin.headers[index]));
    let as_token = admin.headers[1].replace("Coracle-Console:", "Authorization: Bearer");
    for half in [
        &cookie,
        &secret,
        &secret.with(&second.headers[0]),
        &cookie.with(&as_token),
    ] {
        assert_eq!(add(half).status, 401);
    }
    assert_eq!(add(&admin.with(other_site)).status, 403);
    assert_eq!(add(&admin).body, 1);
    assert_eq!(admin.ask("POST /v1/console/links", "").status, 403);
    assert_eq!(admin.ask("POST /v1/demo/nodes/1/kill", "").status, 404);

    let mut events = admin.send("GET /v1/fsms/probe/watch", "");
    probe::until_watchers(&cluster, 1, 1);
    assert_eq!(admin.ask("DELETE /v1/console/session", "").status, 200);
    probe::until_watchers(&cluster, 1, 0);
    events.read_to_end(&mut Vec::new()).unwrap();
    assert_eq!((add(&admin).status, add(&second).status), (401, 200));
}

#[test]
fn a_session_has_the_rights_of_its_token_and_ends_with_it_or_in_time() {
    let cluster = Cluster::start(1);
    cluster.coracle_ok(&["tenant", "create", "shop"]);
    let token = token(&cluster, "till --role read --tenant shop");
    let link = cluster
        .command(&["ui"])
        .env("CORACLE_TOKEN", token)
        .output()
        .unwrap();
    let till = Visitor::following(&String::from_utf8(link.stdout).unwrap());
    let who = till.get("/v1/whoami").body;
    assert_eq!([&who["role"], &who["tenant"]], ["read", "shop"]);
    assert_eq!(till.get("/v1/status").status, 403);
    cluster.coracle_ok(&[
        "token",
        "revoke",
        &id_of(&cluster, who["principal"].as_str().unwrap()),
    ]);
    till.until("/v1/whoami", 401);

    Visitor::following(&cluster.coracle_ok(&["ui", "--ttl", "1s"])).until("/v1/whoami", 401);
    let too_long = cluster.coracle(&["ui", "--ttl", "13h"]);
    assert!(String::from_utf8_lossy(&too_long.stderr).contains("expected 1 to 43200"));
}

#[test]
fn each_node_has_its_own_sessions_also_without_a_quorum() {
    let mut cluster = probe::start(3, "");
    cluster.converged_chain("probe");
    let link = cluster.coracle_ok(&["ui"]);
    assert_eq!(Visitor::at(cluster.http(3)).open(&link).status, 401);
    let first = Visitor::following(&link);
    for node in [1, 2, 3] {
        cluster.stop(node);
    }
    // This node has never been in contact with a majority.
    cluster.start_node(3);
    let link = eventually("a link", || {
        let made = cluster.coracle(&["ui"]);
        made.status
            .success()
            .then(|| String::from_utf8_lossy(&made.stdout).into_owned())
            .ok_or(format!("{made:?}"))
    });
    assert!(link.starts_with(cluster.http(3)), "{link}");
    let last = Visitor::following(&link).with(&first.headers[0]);
    let name = |visitor: &Visitor| visitor.headers[0].rsplit_once('=').unwrap().0.to_owned();
    assert_ne!(name(&first), name(&last));
    for path in [
        "whoami", "status", "health", "members", "nodes", "stats", "slow",
    ] {
        assert_eq!(last.get(&format!("/v1/{path}")).status, 200, "{path}");
    }
}

#[test]
fn in_a_cluster_without_tokens_a_session_lasts_until_they_are_turned_on() {
    let mut cluster = Cluster::init(1);
    fs::remove_file(cluster.folder().join("contexts.toml")).unwrap();
    let config = fs::read_to_string(cluster.config(1)).unwrap();
    fs::write(cluster.config(1), config.split_once("[access]").unwrap().0).unwrap();
    fs::create_dir_all(cluster.data(1)).unwrap();
    fs::write(cluster.data(1).join("migrated-from"), "461fb13").unwrap();
    cluster.start_node(1);
    let run = |arguments: &[&str]| {
        eventually("the command", || {
            let done = cluster
                .command(arguments)
                .env_remove("CORACLE_TOKEN")
                .output()
                .unwrap();
            let printed = String::from_utf8_lossy(&done.stdout).into_owned();
            done.status
                .success()
                .then_some(printed)
                .ok_or(format!("{done:?}"))
        })
    };
    let local = Visitor::following(&run(&["ui"]));
    let who = local.get("/v1/whoami").body;
    assert!(who["role"] == "admin" && who["token"].is_null(), "{who}");
    run(&["token", "enable"]);
    assert_eq!(local.get("/v1/whoami").status, 401);
}

#[test]
fn the_pages_come_from_the_program_under_a_strict_policy() {
    let cluster = Cluster::start(1);
    let stranger = Visitor::at(cluster.http(1));
    let mut page = String::new();
    stranger
        .send("GET /ui/", "")
        .read_to_string(&mut page)
        .unwrap();
    assert!(page.ends_with(include_str!("../../../../host/ui/index.html")));
    for (path, kind) in [
        ("/ui/", "text/html"),
        ("/ui/pages/fsms.js", "text/javascript"),
    ] {
        let head = stranger.get(path).head;
        let wanted = [
            kind,
            "default-src 'none'",
            "frame-ancestors 'none'",
            "nosniff",
        ];
        assert!(
            wanted.iter().all(|header| head.contains(header)) && !head.contains("unsafe"),
            "{head}"
        );
    }
    assert!(stranger.get("/ui").head.contains("location: /ui/"));
    assert_eq!(
        ["/ui/none.js", "/ui/../Cargo.toml"].map(|path| stranger.get(path).status),
        [404; 2]
    );
}

struct Demo(Child);

impl Drop for Demo {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn the_page_of_the_demo_kills_all_nodes_and_restarts_them() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new(binary());
    command.arg("demo").env("TMPDIR", folder.path());
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut demo = Demo(command.spawn().unwrap());
    let mut said = BufReader::new(demo.0.stderr.take().unwrap()).lines();
    let link = said
        .find_map(|line| Some(line.unwrap().strip_prefix("console: ")?.to_owned()))
        .unwrap();
    let (page, stranger) = (Visitor::following(&link), Visitor::at(&link));
    let order =
        |who: &Visitor, what: &str| who.ask(&format!("POST /v1/demo/nodes/{what}"), "").status;
    assert_eq!(order(&stranger, "1/kill"), 401);
    assert_eq!(stranger.get("/v1/status").status, 401);
    assert_eq!(
        order(&page.with("Origin: http://127.0.0.1:1"), "1/kill"),
        403
    );
    assert_eq!(page.ask("POST /v1/console/links", "").status, 403);
    assert_eq!(page.ask("POST /v1/fsms/kv/apply", "put a 7").status, 200);
    assert_eq!(
        page.with("Coracle-Demo-Node: 2").get("/v1/status").body["node"],
        2
    );

    assert_eq!(
        ["1/kill", "2/kill", "3/kill", "3/kill"].map(|action| order(&page, action)),
        [200, 200, 200, 409]
    );
    assert_eq!(page.get("/v1/status").status, 503);
    writeln!(demo.0.stdin.as_mut().unwrap(), ".ui").unwrap();
    let mut printed = BufReader::new(demo.0.stdout.take().unwrap()).lines();
    let again = Visitor::following(&printed.next().unwrap().unwrap());
    assert_eq!(again.get("/v1/demo").body["nodes"][2]["running"], false);

    assert_eq!(
        ["2/restart", "3/restart"].map(|action| order(&page, action)),
        [200; 2]
    );
    eventually("the state", || {
        let answer = page.ask("POST /v1/fsms/kv/query", "get a");
        (answer.body == 7)
            .then_some(())
            .ok_or(format!("{answer:?}"))
    });
    assert!(demo.0.wait().unwrap().success(), "it ends with its input");
}
