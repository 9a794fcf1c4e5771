//! Simulated hosts in network namespaces, which resolve each other's names through a private hosts file.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::{TOKEN, binary, eventually, skip};

/// The environment variable that tells a test that it is already inside its network namespace.
const INSIDE: &str = "CORACLE_TEST_INSIDE";

/// The script that creates a bridge, on which the test has the address 192.0.2.254, and disables DNS.
const SWITCH: &str = "ip link set lo up && ip link add name switch type bridge && ip link set switch up \
    && ip addr add 192.0.2.254/24 dev switch && mount -t tmpfs run /run \
    && touch /run/hosts && mount --bind /run/hosts /etc/hosts \
    && echo 'hosts: files' >/run/nsswitch && mount --bind /run/nsswitch /etc/nsswitch.conf";

/// A network of simulated hosts. Dropping the network kills their processes.
#[derive(Debug)]
pub struct Hosts {
    folder: TempDir,
    /// The last byte of the address that each name resolves to.
    names: BTreeMap<String, u8>,
    nodes: BTreeMap<String, Child>,
}

impl Hosts {
    /// Returns the private network. Outside the namespace, reruns the test inside a new one and returns `None`.
    pub fn enter() -> Option<Self> {
        if std::env::var_os(INSIDE).is_some() {
            let hosts = Self {
                folder: tempfile::tempdir().expect("a temporary folder"),
                names: BTreeMap::new(),
                nodes: BTreeMap::new(),
            };
            hosts.publish();
            return Some(hosts);
        }
        let inside = |program: &Path| {
            let script = format!("{SWITCH} && exec \"$@\"");
            let mut unshare = Command::new("unshare");
            unshare.args([
                "--net",
                "--mount",
                "--map-root-user",
                "sh",
                "-c",
                &script,
                "sh",
            ]);
            unshare.arg(program).env(INSIDE, "1");
            unshare
        };
        let tried = inside(Path::new("true")).output();
        if !tried.is_ok_and(|tried| tried.status.success()) {
            skip("`unshare` and `ip` cannot make a network here");
            return None;
        }
        let mut again = inside(&std::env::current_exe().expect("a test knows its path"));
        again.args(["--exact", std::thread::current().name().expect("a test")]);
        let again = again.stderr(Stdio::inherit()).output().expect("it runs");
        let printed = String::from_utf8_lossy(&again.stdout);
        assert!(printed.contains("ok. 1 passed"), "{printed}");
        None
    }

    /// Returns the working directory of commands, which contains the nodes' directories.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Adds a host with the address 192.0.2.`last`. Its name does not resolve yet.
    pub fn add(&self, host: &str, last: u8) {
        self.shell(&format!(
            "ip netns add {host} && ip link add name {host} type veth peer name eth0 netns {host} \
             && ip link set {host} master switch up \
             && nsenter --net=/run/netns/{host} sh -c 'ip link set lo up && ip link set eth0 up'"
        ));
        self.set_address(host, last);
    }

    /// Changes a host's address, even while a node runs there.
    pub fn set_address(&self, host: &str, last: u8) {
        self.shell(&format!(
            "nsenter --net=/run/netns/{host} sh -c 'ip addr flush dev eth0 && ip addr add 192.0.2.{last}/24 dev eth0' \
             && ip neigh flush dev switch"
        ));
    }

    /// Makes a name resolve to 192.0.2.`last`.
    pub fn name(&mut self, name: &str, last: u8) {
        self.names.insert(name.to_owned(), last);
        self.publish();
    }

    fn publish(&self) {
        let names = self.names.iter();
        let mut lines: Vec<_> = names
            .map(|(name, last)| format!("192.0.2.{last} {name}"))
            .collect();
        lines.push("127.0.0.1 localhost\n".to_owned());
        fs::write("/run/hosts", lines.join("\n")).expect("the hosts file is written");
    }

    /// Runs a script, which must succeed.
    pub fn shell(&self, script: &str) {
        let output = self.prepared("sh").args(["-c", script]).output();
        let output = output.expect("sh runs");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{script}: {said}");
    }

    /// Runs the CLI outside the hosts, configured only by its context. Returns stdout, or stderr on failure.
    pub fn coracle(&self, line: &str) -> Result<String, String> {
        let output = self.prepared(binary()).args(line.split(' ')).output();
        let output = output.expect("coracle runs");
        let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
        match output.status.success() {
            true => Ok(text(&output.stdout)),
            false => Err(text(&output.stderr)),
        }
    }

    /// Retries a CLI command until it succeeds, and returns its stdout.
    pub fn until(&self, line: &str) -> String {
        eventually(line, || self.coracle(line))
    }

    /// Runs `coracle start` with these arguments on a machine.
    pub fn start(&mut self, host: &str, arguments: &str) {
        self.start_after(host, "true", arguments);
    }

    /// Like `start`, but first runs a script whose mounts and variables apply only to this node.
    pub fn start_after(&mut self, host: &str, script: &str, arguments: &str) {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.log_path(host));
        let node = self
            .prepared("nsenter")
            .arg(format!("--net=/run/netns/{host}"))
            .args([
                "unshare",
                "--mount",
                "--propagation",
                "unchanged",
                "sh",
                "-c",
            ])
            .arg(format!("{script} && exec \"$0\" start {arguments}"))
            .arg(binary())
            .stderr(log.expect("a log file"))
            .spawn();
        let before = self
            .nodes
            .insert(host.to_owned(), node.expect("nsenter runs"));
        assert!(before.is_none(), "{host} runs a node already");
    }

    /// Crashes the node on a host.
    pub fn kill(&mut self, host: &str) {
        let mut node = self.nodes.remove(host).expect("it was started");
        node.kill().expect("a child can be killed");
        node.wait().expect("a killed child ends");
    }

    /// Waits until the log of the node on a host contains `words`.
    pub fn wait_for_log(&self, host: &str, words: &str) {
        eventually(&format!("{host} to say {words:?}"), || {
            let log = self.log(host);
            log.contains(words).then_some(()).ok_or(log)
        });
    }

    fn log(&self, host: &str) -> String {
        fs::read_to_string(self.log_path(host)).unwrap_or_default()
    }

    fn log_path(&self, host: &str) -> PathBuf {
        self.folder().join(format!("{host}.log"))
    }

    fn prepared(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new(program);
        command
            .current_dir(self.folder())
            .env("CORACLE_TOKEN", TOKEN)
            .env("CORACLE_CONTEXTS", self.folder().join("contexts.toml"))
            .stdin(Stdio::null());
        command
    }
}

impl Drop for Hosts {
    #[expect(
        clippy::print_stdout,
        reason = "the test's own output explains its failure"
    )]
    fn drop(&mut self) {
        for host in self.nodes.keys().cloned().collect::<Vec<_>>() {
            self.kill(&host);
            if std::thread::panicking() {
                let log = self.log(&host);
                let lines: Vec<&str> = log.lines().collect();
                let tail = lines[lines.len().saturating_sub(40)..].join("\n");
                println!("--- the end of what {host} logged\n{tail}");
            }
        }
    }
}
