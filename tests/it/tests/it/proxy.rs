//! Tests a node behind an nginx configured with only `proxy_pass`.

use std::io::{BufRead as _, BufReader};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use coracle_it::{Cluster, TOKEN, eventually, plugin, skip};

struct Nginx {
    process: Child,
    url: String,
}

impl Nginx {
    /// Starts nginx in front of node 1, on the address reserved for node 2.
    fn start(cluster: &Cluster) -> Option<Self> {
        let (folder, address) = (cluster.folder().display(), cluster.addresses(2).1);
        let node = cluster.addresses(1).1;
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let temporary = temporary
            .map(|kind| format!("{kind}_temp_path {folder}/{kind};"))
            .concat();
        // As a single process, nginx keeps the user that can access the directory, and exits with the test.
        let config = format!(
            "daemon off; master_process off; pid {folder}/nginx.pid; error_log stderr; events {{}}
             http {{ access_log off; {temporary}
               upstream coracle {{ server {node}; }}
               server {{ listen {address}; location / {{ proxy_pass http://coracle; }} }} }}"
        );
        let file = cluster.folder().join("nginx.conf");
        std::fs::write(&file, config).unwrap();
        let start = |program| {
            Command::new(program)
                .arg("-c")
                .arg(&file)
                .stderr(Stdio::null())
                .spawn()
        };
        let Ok(process) = start("nginx").or_else(|_| start("/usr/sbin/nginx")) else {
            skip("nginx is missing");
            return None;
        };
        let url = format!("http://{address}");
        let nginx = Self { process, url };
        eventually("nginx to listen", || {
            TcpStream::connect(&address).map_err(|error| error.to_string())
        });
        Some(nginx)
    }

    fn coracle(&self, cluster: &Cluster, arguments: &[&str]) -> String {
        cluster.coracle_ok(&[arguments, &["--endpoint", &self.url]].concat())
    }

    fn curl(&self, path: &str) -> Command {
        let mut curl = Command::new("curl");
        curl.args(["-sSfN", "--noproxy", "*", "--max-time", "60", "-H"]);
        curl.arg(format!("Authorization: Bearer {TOKEN}"));
        curl.arg(format!("{}{path}", self.url));
        curl
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

/// The plugin `kv` with a custom section that makes it larger than a body may be.
fn large_plugin() -> Vec<u8> {
    let mut bytes = std::fs::read(plugin("kv")).unwrap();
    // Section 0 of 2^21 bytes, with the name `x`.
    bytes.extend([0, 0x80, 0x80, 0x80, 0x01, 1, b'x']);
    bytes.resize(bytes.len() + (1 << 21) - 2, 0);
    bytes
}

#[test]
fn large_plugins_and_snapshots_and_long_batches_get_through() {
    let cluster = Cluster::start(1);
    let Some(nginx) = Nginx::start(&cluster) else {
        return;
    };
    let path = |name: &str| cluster.folder().join(name).to_str().unwrap().to_owned();
    let (wasm, lines, saved) = (path("large.wasm"), path("lines"), path("saved"));
    std::fs::write(&wasm, large_plugin()).unwrap();
    nginx.coracle(&cluster, &["tenant", "create", "shop"]);
    nginx.coracle(&cluster, &["fsm", "create", "shop/kv", &wasm]);

    for name in ["a", "b"] {
        let line = |key| format!("put {name}{key} {}\n", "v".repeat(1000));
        std::fs::write(&lines, (0..1000).map(line).collect::<String>()).unwrap();
        let mut batch = nginx.curl("/v1/fsms/shop%2Fkv/apply");
        batch.args([
            "-H",
            "Content-Type: application/x-ndjson",
            "--data-binary",
            &format!("@{lines}"),
        ]);
        let answers = String::from_utf8(batch.output().unwrap().stdout).unwrap();
        assert_eq!(
            answers.lines().last(),
            Some(r#"{"answered":1000,"done":true}"#)
        );
    }
    std::fs::write(&lines, "put c 1\nput c 2\n").unwrap();
    nginx.coracle(&cluster, &["apply", "shop/kv", "--lines", &lines]);
    nginx.coracle(&cluster, &["snapshot", "save", "shop/kv", &saved]);
    assert!(std::fs::metadata(&saved).unwrap().len() > 1 << 20);
    nginx.coracle(
        &cluster,
        &["fsm", "create", "copy", "kv", "--from-snapshot", &saved],
    );
    assert_eq!(
        nginx.coracle(&cluster, &["query", "copy", "get", "c"]),
        "2\n"
    );
    nginx.coracle(&cluster, &["health", "--wait", "1m"]);
}

#[test]
fn an_event_comes_when_it_happens() {
    let cluster = Cluster::start(1);
    let Some(nginx) = Nginx::start(&cluster) else {
        return;
    };
    let mut curl = nginx.curl("/v1/events?kinds=node&from=0");
    let mut curl = curl.stdout(Stdio::piped()).spawn().unwrap();
    cluster.coracle_ok(&["config", "set", "metrics.max_fsms", "7"]);
    let mut lines = BufReader::new(curl.stdout.take().unwrap()).lines();
    let came = lines.any(|line| line.unwrap().contains("config_changed"));
    curl.kill().unwrap();
    curl.wait().unwrap();
    assert!(came);
}
