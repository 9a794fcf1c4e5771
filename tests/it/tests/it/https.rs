//! Nodes that clients reach by HTTPS.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use coracle_it::{Cluster, TOKEN};

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn authority(cluster: &Cluster) -> PathBuf {
    cluster.folder().join("cluster/ca.crt")
}

fn curl(url: &str, authority: &Path) -> Output {
    let mut curl = Command::new("curl");
    curl.arg("-s").arg("--cacert").arg(authority);
    curl.args(["-H", &format!("Authorization: Bearer {TOKEN}")]);
    curl.args(["--data-binary", "get a", url]).output().unwrap()
}

/// Tells a test that it runs in a network of its own, and which address it has there beside loopback.
const ADDRESS: &str = "CORACLE_TEST_ADDRESS";

/// Returns a non-loopback address in a private network namespace. Outside the namespace, reruns the test inside one and
/// returns `None`.
fn private_address() -> Option<IpAddr> {
    if let Ok(address) = std::env::var(ADDRESS) {
        return Some(address.parse().unwrap());
    }
    let inside = |program: &Path| {
        let script = format!("ip link set lo up && ip addr add ${ADDRESS} dev lo && exec \"$@\"");
        let mut unshare = Command::new("unshare");
        unshare.args(["--net", "--map-root-user", "sh", "-c", &script, "sh"]);
        unshare.arg(program).env(ADDRESS, "192.0.2.1");
        unshare
    };
    let tried = inside(Path::new("true")).output();
    if !tried.is_ok_and(|tried| tried.status.success()) {
        coracle_it::skip("`unshare` and `ip` cannot make a network here");
        return None;
    }
    let mut again = inside(&std::env::current_exe().unwrap());
    again.args(["--exact", std::thread::current().name().unwrap()]);
    let again = again.output().unwrap();
    let printed = String::from_utf8_lossy(&again.stdout);
    assert!(printed.contains("ok. 1 passed"), "{printed}");
    None
}

#[test]
fn a_node_is_known_by_the_certificate_of_its_cluster_and_by_no_other() {
    let cluster = Cluster::start(1);
    let other = Cluster::init(1);
    cluster.create_fsm("kv", "kv", &[]);
    let endpoint = cluster.http(1).replace("http:", "https:");
    let put = ["--endpoint", &endpoint, "apply", "kv", "put", "a", "1"];
    cluster.coracle_ok(&put);

    let foreign = authority(&other);
    let foreign = [&["--ca", foreign.to_str().unwrap()], &put[..]].concat();
    let refused = cluster.coracle(&foreign);
    assert_eq!(refused.status.code(), Some(3), "{}", said(&refused));
    assert!(said(&refused).contains("certificate"), "{}", said(&refused));

    let url = format!("{endpoint}/v1/fsms/kv/query");
    let answer = curl(&url, &authority(&cluster));
    assert_eq!(answer.stdout, b"1", "{}", said(&answer));
    let refused = curl(&url, &authority(&other));
    assert!(!refused.status.success() && refused.stdout.is_empty());
}

#[test]
fn what_comes_over_a_network_has_to_be_encrypted() {
    let Some(address) = private_address() else {
        return;
    };
    let mut cluster = Cluster::init(1);
    let config = std::fs::read_to_string(cluster.config(1)).unwrap();
    let config = config.replacen("http = \"127.0.0.1", "http = \"0.0.0.0", 1);
    let names = format!("[tls]\nnames = [\"{address}\"]");
    std::fs::write(cluster.config(1), config.replacen("[tls]", &names, 1)).unwrap();
    cluster.start_node(1);
    cluster.wait_for_leader();
    cluster.create_fsm("kv", "kv", &[]);

    let plain = cluster.http(1).replace("127.0.0.1", &address.to_string());
    let encrypted = plain.replace("http:", "https:");
    let put = |endpoint| cluster.coracle(&["--endpoint", endpoint, "apply", "kv", "put", "a", "1"]);
    let refused = put(&plain);
    assert_eq!(refused.status.code(), Some(2), "{}", said(&refused));
    assert!(said(&refused).contains("https://"), "{}", said(&refused));
    // The node refuses the clients that lack this check.
    let answer = curl(&format!("{plain}/v1/fsms/kv/query"), &authority(&cluster));
    let answer = String::from_utf8_lossy(&answer.stdout);
    assert!(answer.contains("plain HTTP is allowed only"), "{answer}");
    let done = put(&encrypted);
    assert!(done.status.success(), "{}", said(&done));
}

/// Creates a key and a certificate signed by the cluster, and returns their paths.
fn certificate(cluster: &Cluster, name: &str, arguments: &[&str]) -> (PathBuf, PathBuf) {
    let file = |end: &str| cluster.folder().join(format!("{name}.{end}"));
    let (key, csr) = (file("key"), file("csr"));
    let made = Command::new("openssl")
        .args([
            "req",
            "-new",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:P-256",
        ])
        .args(["-nodes", "-subj", "/CN=anybody", "-keyout"])
        .args([&key, Path::new("-out"), &csr])
        .output();
    let made = made.expect("openssl is here");
    assert!(made.status.success(), "{}", said(&made));
    let csr = csr.to_str().unwrap();
    let create = ["token", "create", "access", name, "--csr", csr];
    let certificate = cluster.coracle_ok(&[&create[..], arguments].concat());
    std::fs::write(file("crt"), certificate).unwrap();
    (file("crt"), key)
}

/// Sends a request with a client certificate, and returns the status and the body.
fn show((certificate, key): &(PathBuf, PathBuf), cluster: &Cluster, path: &str) -> Output {
    let url = cluster.http(1).replace("http:", "https:") + path;
    let mut curl = Command::new("curl");
    curl.args(["-s", "-w", " %{http_code} by HTTP/%{http_version}"]);
    curl.arg("--cacert").arg(authority(cluster));
    curl.arg("--cert").arg(certificate).arg("--key").arg(key);
    curl.args(["--data-binary", "put a 1", &url])
        .output()
        .unwrap()
}

#[test]
fn a_client_is_known_by_its_certificate_as_by_a_token() {
    let cluster = Cluster::start(1);
    let other = Cluster::start(1);
    for fsm in ["kv", "bank"] {
        cluster.create_fsm(fsm, "kv", &[]);
    }
    let till = certificate(&cluster, "till", &["--role", "write", "--fsm", "kv"]);
    let text = |output: &Output| String::from_utf8_lossy(&output.stdout).into_owned();
    let done = text(&show(&till, &cluster, "/v1/fsms/kv/apply"));
    assert_eq!(done, "ok 200 by HTTP/2");
    let denied = text(&show(&till, &cluster, "/v1/fsms/bank/apply"));
    assert!(denied.contains(" 403 "), "{denied}");

    // Signed by another authority, and by none.
    let foreign = certificate(&other, "till", &["--role", "admin"]);
    let refused = show(&foreign, &cluster, "/v1/fsms/kv/apply");
    assert!(!refused.status.success(), "{}", text(&refused));
    let mut sign = Command::new("openssl");
    sign.args(["req", "-x509", "-subj", "/CN=till", "-key"]);
    sign.args([&foreign.1, Path::new("-out"), &foreign.0]);
    let made = sign.output().unwrap();
    assert!(made.status.success(), "{}", said(&made));
    let refused = show(&foreign, &cluster, "/v1/fsms/kv/apply");
    assert!(!refused.status.success(), "{}", text(&refused));

    let list = cluster.coracle_ok(&["token", "list"]);
    let id = list.lines().find(|line| line.contains(" till ")).unwrap();
    cluster.coracle_ok(&["token", "revoke", id.split_whitespace().next().unwrap()]);
    let revoked = text(&show(&till, &cluster, "/v1/fsms/kv/apply"));
    assert!(revoked.contains(" 401 "), "{revoked}");
}

#[test]
fn a_client_whose_token_has_ended_is_not_known_by_its_certificate() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    let short = certificate(&cluster, "till", &["--role", "write", "--ttl", "1s"]);
    coracle_it::eventually("the certificate to be of no use", || {
        let shown = show(&short, &cluster, "/v1/fsms/kv/apply");
        let answer = String::from_utf8_lossy(&shown.stdout).into_owned();
        answer.contains("has expired").then_some(()).ok_or(answer)
    });
}
