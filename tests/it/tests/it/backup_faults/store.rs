//! SeaweedFS on loopback, and the command line as its client.

use std::env;
use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use coracle_it::{Cluster, Ports, eventually, skip};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::relay::Relay;

pub(super) const KEY_ID: &str = "DUMMYKEYOFTHETESTS";
pub(super) const SECRET: &str = "dummy-secret-of-the-tests";

/// The SeaweedFS services and their port offsets. Each uses one port for HTTP and the next for gRPC.
const PARTS: [(&str, u16); 4] = [("s3", 0), ("master", 2), ("volume", 4), ("filer", 6)];
const HTTPS: u16 = 8;

/// A server with the bucket `bucket`, behind a relay.
pub(super) struct Store {
    pub(super) relay: Relay,
    process: Child,
    folder: TempDir,
    ports: Ports,
}

impl Store {
    pub(super) fn start() -> Option<Self> {
        let path = env::var_os("PATH").unwrap_or_default();
        let Some(program) = env::split_paths(&path)
            .map(|directory| directory.join("weed"))
            .find(|path| path.exists())
        else {
            skip("SeaweedFS (`weed`) is not installed");
            return None;
        };
        let (folder, ports) = (tempfile::tempdir().unwrap(), Ports::take(HTTPS + 1));
        write_identities(folder.path());
        let mut weed = Command::new(program);
        // With an idle timeout, a connection now and then hangs for that long after an answer.
        let fixed = "-logtostderr server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false \
            -master.peers=none -master.volumeSizeLimitMB=256 -volume.max=32 -volume.minFreeSpace=0 \
            -filer.localSocket=filer.sock -s3 -s3.config=s3.json -s3.iam=false -s3.port.iceberg=0 \
            -s3.localSocket=s3.sock -s3.cert.file=s3.crt -s3.key.file=s3.key -s3.idleTimeout=0 -idleTimeout=0";
        weed.args(fixed.split(' '))
            .arg(format!("-s3.port.https={}", ports.base + HTTPS));
        for (part, offset) in PARTS {
            weed.arg(format!("-{part}.port={}", ports.base + offset));
            weed.arg(format!("-{part}.port.grpc={}", ports.base + offset + 1));
        }
        weed.current_dir(&folder)
            .env_clear()
            .env("HOME", folder.path());
        weed.stdout(Stdio::null())
            .stderr(File::create(folder.path().join("log")).unwrap());
        let store = Self {
            relay: Relay::to(&format!("http://127.0.0.1:{}", ports.base)),
            process: weed.spawn().unwrap(),
            folder,
            ports,
        };
        eventually("the bucket", || store.request("PUT", ""));
        Some(store)
    }

    pub(super) fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub(super) fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.ports.base)
    }

    pub(super) fn https(&self) -> String {
        format!("https://127.0.0.1:{}", self.ports.base + HTTPS)
    }

    /// Sends a request as the bucket's owner. `[1-9]` in the path expands to nine requests.
    pub(super) fn request(&self, method: &str, path: &str) -> Result<String, String> {
        let mut curl = Command::new("curl");
        curl.args(
            "-q -sSf --noproxy * --aws-sigv4 aws:amz:us-east-1:s3 -u owner:dummy -X".split(' '),
        );
        outcome(
            curl.arg(method)
                .arg(format!("{}/bucket{path}", self.url()))
                .output()
                .unwrap(),
        )
    }

    /// Deletes the locks, to avoid waiting a minute for a dead process's lock to expire.
    pub(super) fn unlock(&self, prefix: &str) {
        let listing = self
            .request("GET", &format!("?prefix={prefix}%2Flocks%2F"))
            .unwrap();
        for rest in listing.split("<Key>").skip(1) {
            self.request("DELETE", &format!("/{}", rest.split_once('<').unwrap().0))
                .unwrap();
        }
    }

    /// Configures a command to use only this S3 server.
    pub(super) fn introduce(&self, command: &mut Command) {
        for (name, _) in
            env::vars_os().filter(|variable| variable.0.to_string_lossy().starts_with("AWS_"))
        {
            command.env_remove(name);
        }
        command
            .env("NO_PROXY", "*")
            .env("AWS_ACCESS_KEY_ID", KEY_ID)
            .env("AWS_SECRET_ACCESS_KEY", SECRET);
        command.env("AWS_ENDPOINT_URL", self.relay.url());
    }

    /// Builds a CLI command that runs in the cluster's temporary directory.
    pub(super) fn command(&self, cluster: &Cluster, line: &str) -> Command {
        let mut command = cluster.command(&Vec::from_iter(line.split(' ')));
        self.introduce(command.current_dir(cluster.folder()));
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    pub(super) fn run(&self, cluster: &Cluster, line: &str) -> Result<Value, String> {
        let output = self.command(cluster, &format!("-o json {line}")).output();
        outcome(output.unwrap()).map(|text| serde_json::from_str(&text).unwrap())
    }

    #[track_caller]
    pub(super) fn ok(&self, cluster: &Cluster, line: &str) -> Value {
        self.run(cluster, line).expect(line)
    }

    /// Verifies each backup that is listed, and returns their ids.
    pub(super) fn whole(&self, cluster: &Cluster, place: &str) -> Vec<Value> {
        let listed = match self.run(cluster, &format!("backup list {place}")) {
            Err(error) if error.contains("contains no backups") => return Vec::new(),
            listed => listed.unwrap(),
        };
        let verify = |backup: &Value| {
            let id = backup["id"].as_str().unwrap();
            let found = self.ok(cluster, &format!("backup verify {place} --id {id}"));
            let fsms = found["fsms"].as_object().unwrap();
            assert_eq!(fsms.len(), super::NOTEBOOKS.len(), "{found}");
            assert!(
                fsms.values().all(|fsm| fsm["unverified"].is_null()),
                "{found}"
            );
            found["id"].clone()
        };
        listed["backups"]
            .as_array()
            .unwrap()
            .iter()
            .map(verify)
            .collect()
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        let _ended = self.process.kill().and_then(|()| self.process.wait());
        // No flag moves these sockets.
        for (part, offset) in PARTS {
            let port = self.ports.base + offset + 1;
            let _gone = fs::remove_file(format!("/tmp/seaweedfs-{part}-grpc-{port}.sock"));
        }
    }
}

/// Stdout after a success, and else stderr.
pub(super) fn outcome(output: Output) -> Result<String, String> {
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
    }
}

/// Writes the server's certificate and users. Coracle's user is not an admin, because the server creates missing
/// buckets for admins.
fn write_identities(folder: &Path) {
    let user = |id: &str, secret: &str, actions: &[&str]| {
        let credentials = json!([{ "accessKey": id, "secretKey": secret }]);
        json!({ "name": actions[0], "credentials": credentials, "actions": actions })
    };
    let users = [
        user("owner", "dummy", &["Admin"]),
        user(KEY_ID, SECRET, &["Read", "Write", "List"]),
    ];
    fs::write(
        folder.join("s3.json"),
        json!({ "identities": users }).to_string(),
    )
    .unwrap();
    let line = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=s3 -keyout s3.key \
        -out s3.crt -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE";
    let made = Command::new("openssl")
        .args(line.split(' '))
        .current_dir(folder)
        .output();
    outcome(made.unwrap()).unwrap();
}
