//! Initialises a new cluster: a CA, and for each node a directory with its certificate, key and configuration.

use std::fmt;
use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use coracle_proto::NodeId;
use coracle_transport::identity::{Authority, IdentityError};
use coracle_transport::{Address, InvalidAddress};
use serde::Serialize;

use crate::access;
use crate::address::{listener_for, url};
use crate::files::{PRIVATE_FILE, PRIVATE_FOLDER, PUBLIC_FILE, replace};
use crate::server::FIRST_START;

/// The maximum number of nodes in a new cluster.
pub const MAX_NODES: u64 = 9;

/// The name of the configuration file in a node's directory.
#[doc(hidden)]
pub const CONFIGURATION: &str = "coracle.toml";

/// The file with the admin's access token, in the directory of the cluster.
const TOKEN_FILE: &str = "admin.token";

const FIRST_START_TEXT: &str = "\
This file marks a node that has never started, and is deleted on the first start. After that, the
node treats an empty data directory as data loss and refuses to start.
";

/// A node's announced addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Addresses {
    /// Address for other nodes.
    pub quic: Address,
    /// Address for clients.
    pub http: Address,
}

/// A newly initialised node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Node {
    pub id: u64,
    /// URL for clients.
    pub http: String,
    /// Address for other nodes.
    pub quic: Address,
    /// The node's configuration file.
    pub config: PathBuf,
}

/// A newly initialised cluster.
pub struct LaidOut {
    /// The cluster's name.
    pub cluster: String,
    pub nodes: Vec<Node>,
    /// The first admin's access token.
    pub token: String,
    /// The file with the token.
    pub token_file: PathBuf,
    /// The CA certificate, in PEM.
    pub authority: String,
}

impl LaidOut {
    /// Updates the paths after the cluster's directory was renamed.
    #[doc(hidden)]
    pub fn move_to(&mut self, from: &Path, to: &Path) {
        let configs = self.nodes.iter_mut().map(|node| &mut node.config);
        for path in configs.chain([&mut self.token_file]) {
            *path = to.join(path.strip_prefix(from).unwrap_or(path));
        }
    }
}

// Omits the token, which is secret.
impl fmt::Debug for LaidOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LaidOut")
            .field("cluster", &self.cluster)
            .field("nodes", &self.nodes)
            .finish_non_exhaustive()
    }
}

/// Errors of [`init`].
#[derive(Debug, thiserror::Error)]
pub enum InitError {
    #[error("{} is not empty: choose a new directory, or remove this one if its contents are not needed", .0.display())]
    NotEmpty(PathBuf),
    #[error("a cluster must have 1 to {MAX_NODES} nodes, not {0}")]
    Nodes(u64),
    #[error("the first port must be at least 1")]
    PortZero,
    #[error(
        "{nodes} nodes starting at port {base} need ports up to {last}, but the maximum port is 65535"
    )]
    Ports { nodes: u64, base: u16, last: u64 },
    #[error(transparent)]
    Host(#[from] InvalidAddress),
    #[error("the other nodes could never reach {address}: {reason}")]
    Unreachable {
        address: Address,
        reason: &'static str,
    },
    #[error("cannot create the certificates: {0}")]
    Identity(#[from] IdentityError),
    #[error("cannot generate a name for the cluster: {0}")]
    Random(#[source] io::Error),
    #[error("the given token is invalid: use a token created by `coracle init`, or omit the token")]
    Token,
    #[error("cannot write {}: {source}", path.display())]
    Write { path: PathBuf, source: io::Error },
}

/// Addresses for `nodes` nodes on this machine. Node i gets port `base + 2(i-1)` for QUIC and the
/// next one for HTTP.
///
/// # Errors
///
/// If there are too many nodes or ports.
pub fn local_addresses(nodes: u64, base: u16) -> Result<Vec<Addresses>, InitError> {
    if nodes == 0 || nodes > MAX_NODES {
        return Err(InitError::Nodes(nodes));
    }
    if base == 0 {
        return Err(InitError::PortZero);
    }
    let last = u64::from(base) + 2 * nodes - 1;
    if last > u64::from(u16::MAX) {
        return Err(InitError::Ports { nodes, base, last });
    }
    let local = |port: u64| {
        let port = u16::try_from(port).expect("invariant: the port range was validated");
        SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into()
    };
    let first = |i: u64| u64::from(base) + 2 * i;
    Ok((0..nodes)
        .map(|i| Addresses {
            quic: local(first(i)),
            http: local(first(i) + 1),
        })
        .collect())
}

/// Addresses for a node on each of these machines, given as `HOST` or `HOST:PORT`. The port is for QUIC and the next
/// one for HTTP. Unless given it is `base`, or the first pair after it that no other node of that host has.
///
/// # Errors
///
/// If there are too many, or they could not reach each other.
pub fn host_addresses(hosts: &[String], base: u16) -> Result<Vec<Addresses>, InitError> {
    // This also validates the node count and port range, assuming that all nodes share one machine.
    let pairs = local_addresses(hosts.len() as u64, base)?;
    let mut all: Vec<Addresses> = Vec::new();
    for host in hosts {
        let mut free = None;
        for pair in pairs.iter().rev() {
            let quic = Address::parse_or(host.trim(), pair.quic.port())?;
            let http = quic.with_port(quic.port().wrapping_add(1));
            let mut used = all.iter().flat_map(|node| [&node.quic, &node.http]);
            if free.is_none() || !used.any(|address| *address == quic || *address == http) {
                free = Some(Addresses { quic, http });
            }
        }
        if let Some(new) = free {
            check_reachable(&new, &all)?;
            all.push(new);
        }
    }
    Ok(all)
}

fn check_reachable(new: &Addresses, others: &[Addresses]) -> Result<(), InitError> {
    let Addresses { quic, http } = new;
    let any = |is: &dyn Fn(&Address) -> bool| {
        others
            .iter()
            .any(|other| is(&other.quic) || is(&other.http))
    };
    let family = |address: &Address| address.socket().map(|socket| socket.is_ipv4());
    let reason = if !quic.can_be_dialled() || !http.can_be_dialled() {
        "expected the name or address of the node's machine, and a port from 1 to 65534"
    } else if any(&|other| other == quic || other == http) {
        "another node uses that port or the next one"
    } else if any(&|other| other.is_loopback() != quic.is_loopback()) {
        "loopback and non-loopback addresses cannot be mixed"
    } else if any(&|other| family(other).zip(family(quic)).is_some_and(|(a, b)| a != b)) {
        "they use another address family (IPv4 or IPv6)"
    } else {
        return Ok(());
    };
    let address = quic.clone();
    Err(InitError::Unreachable { address, reason })
}

/// Initialises a cluster in `dir`, which must be empty or missing, and generates its admin token. `extra` is appended
/// to each configuration.
///
/// # Errors
///
/// See [`InitError`].
pub fn init(
    dir: &Path,
    cluster: Option<&str>,
    addresses: &[Addresses],
    extra: &str,
) -> Result<LaidOut, InitError> {
    let token = access::draw().map_err(InitError::Random)?;
    init_for(token, dir, cluster, addresses, extra)
}

/// Initialises a cluster with an existing admin token.
///
/// # Errors
///
/// See [`InitError`].
pub fn init_for(
    token: String,
    dir: &Path,
    cluster: Option<&str>,
    addresses: &[Addresses],
    extra: &str,
) -> Result<LaidOut, InitError> {
    if !access::is_token(&token) {
        return Err(InitError::Token);
    }
    if !crate::files::is_unused(dir) {
        return Err(InitError::NotEmpty(dir.into()));
    }
    lay_out(token, dir, &(new_authority(cluster)?, 1), addresses, extra)
}

/// Generates the CA of a new cluster. The name defaults to a random one.
#[doc(hidden)]
pub fn new_authority(cluster: Option<&str>) -> Result<Authority, InitError> {
    let cluster = cluster.map_or_else(generate_name, |name| Ok(name.to_owned()))?;
    Ok(Authority::generate(&cluster)?)
}

/// Writes the directories of nodes certified by `authority`, with ids starting at `first`.
#[doc(hidden)]
pub fn lay_out(
    token: String,
    dir: &Path,
    (authority, first): &(Authority, u64),
    addresses: &[Addresses],
    extra: &str,
) -> Result<LaidOut, InitError> {
    let cluster = authority.cluster().as_str().to_owned();
    make_folder(dir)?;
    write(&dir.join("ca.crt"), authority.cert_pem(), PUBLIC_FILE)?;
    write(&dir.join("ca.key"), authority.key_pem(), PRIVATE_FILE)?;
    let token_file = dir.join(TOKEN_FILE);
    write(&token_file, &token, PRIVATE_FILE)?;
    let extra = format!("{extra}{}", first_admin(&token));
    let numbered = (*first..).zip(addresses);
    let nodes = numbered
        .map(|(id, at)| {
            let folder = dir.join(format!("n{id}"));
            let text = configuration(
                &cluster,
                (id, *first),
                addresses,
                at.quic.is_loopback(),
                &extra,
            );
            let config = lay_out_node(&folder, authority, id, &text)?;
            Ok(Node {
                id,
                http: url(&at.http),
                quic: at.quic.clone(),
                config,
            })
        })
        .collect::<Result<_, InitError>>()?;
    Ok(LaidOut {
        cluster,
        nodes,
        token,
        token_file,
        authority: authority.cert_pem().to_owned(),
    })
}

/// Initialises a single-node cluster in `folder`, overwriting an interrupted attempt. Returns the node's id.
pub(crate) fn found_alone(folder: &Path, own: Addresses, token: &str) -> Result<u64, InitError> {
    let (cluster, id) = (generate_name()?, 1);
    let text = configuration(&cluster, (id, id), &[own], false, &first_admin(token));
    lay_out_node(folder, &Authority::generate(&cluster)?, id, &text).map(|_| id)
}

fn generate_name() -> Result<String, InitError> {
    let drawn = coracle_client::random_key().map_err(InitError::Random)?;
    Ok(format!("c-{}", &drawn[..8]))
}

/// Writes a node's files and returns its configuration's path. That file is written last, because it marks completion.
fn lay_out_node(
    folder: &Path,
    authority: &Authority,
    id: u64,
    configuration: &str,
) -> Result<PathBuf, InitError> {
    let credentials = authority.issue_node(NodeId(id))?;
    make_folder(folder)?;
    for (name, text, mode) in [
        ("node.key", credentials.key_pem(), PRIVATE_FILE),
        ("node.crt", credentials.cert_pem(), PUBLIC_FILE),
        ("ca.crt", authority.cert_pem(), PUBLIC_FILE),
        // Any node may become the leader, which signs the certificates of joining nodes.
        ("ca.key", authority.key_pem(), PRIVATE_FILE),
        (FIRST_START, FIRST_START_TEXT, PUBLIC_FILE),
        (CONFIGURATION, configuration, PUBLIC_FILE),
    ] {
        write(&folder.join(name), text, mode)?;
    }
    Ok(folder.join(CONFIGURATION))
}

fn first_admin(token: &str) -> String {
    let admin = access::digest(token);
    format!(
        "\n# The SHA-256 of the initial admin token. Used until the cluster has stored the \
         token.\n[access]\nadmin = \"{admin}\"\n"
    )
}

fn make_folder(path: &Path) -> Result<(), InitError> {
    let made = fs::DirBuilder::new()
        .recursive(true)
        .mode(PRIVATE_FOLDER)
        .create(path);
    made.map_err(|source| InitError::Write {
        path: path.into(),
        source,
    })
}

fn write(path: &Path, text: &str, mode: u32) -> Result<(), InitError> {
    replace(path, text, mode).map_err(|source| InitError::Write {
        path: path.into(),
        source,
    })
}

fn configuration(
    cluster: &str,
    (id, first): (u64, u64),
    addresses: &[Addresses],
    shares_code: bool,
    extra: &str,
) -> String {
    use std::fmt::Write as _;

    let own = usize::try_from(id - first).expect("invariant: the number of nodes fits in usize");
    let own = &addresses[own];
    let (quic, http) = (listener_for(&own.quic), listener_for(&own.http));
    let compiled = match shares_code {
        true => "compiled_dir = \"../compiled\"  # can be shared by nodes on the same machine\n",
        false => "",
    };
    let mut text = format!(
        "# Node {id} of cluster {cluster}. Paths are relative to this file.\n\
         cluster = \"{cluster}\"\nnode = {id}\ndata_dir = \"data\"\n{compiled}\n\
         [listen]\nquic = \"{quic}\"  # peers, mutual TLS\nhttp = \"{http}\"  # clients, HTTPS and local HTTP\n\n\
         [tls]\ncert = \"node.crt\"\nkey = \"node.key\"\nca = \"ca.crt\"\n"
    );
    for (id, Addresses { quic, http }) in (first..).zip(addresses) {
        write!(
            text,
            "\n[[peers]]\nid = {id}\nquic = \"{quic}\"\nhttp = \"{http}\"\n"
        )
        .expect("invariant: writing to a String cannot fail");
    }
    text.push_str(DEFAULTS);
    text.push_str(extra);
    text
}

const DEFAULTS: &str = "
# Default values. Uncomment a setting and its section to change it.
# [raft]
# election_timeout_ms = 1000
# heartbeat_ms = 100
# [storage]
# cache_bytes = 67108864
# ballast_bytes = 16777216
# low_water_bytes = 134217728
# [snapshot]
# entries = 100000
# bytes = 268435456
# [limits]
# command_bytes = 1048576
# plugin_bytes = 67108864
# [log]
# level = \"info\"
";

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;
    use crate::config::Config;

    #[test]
    fn each_node_gets_a_configuration_that_loads() {
        let temp = tempfile::tempdir().expect("temp");
        let dir = temp.path().join("cluster");
        let addresses = local_addresses(3, 7400).expect("ports");
        let nodes = init(&dir, None, &addresses, "").expect("init").nodes;

        assert_eq!(nodes.len(), 3);
        for (node, port) in nodes.iter().zip([7400, 7402, 7404]) {
            let config = Config::load(&node.config).expect("loads");
            assert_eq!(config.node, node.id);
            assert_eq!(config.listen.quic.port(), port);
            assert_eq!(config.listen.http.port(), port + 1);
            assert_eq!(node.http, format!("http://127.0.0.1:{}", port + 1));
            assert_eq!(config.peers.len(), 3);
            let key = fs::metadata(&config.tls.key).expect("key");
            assert_eq!(key.permissions().mode() & 0o777, 0o600);
        }
    }

    #[test]
    fn machines_share_a_port_and_nodes_of_one_machine_do_not() {
        let quic = |hosts: &str| {
            let hosts: Vec<_> = hosts.split(',').map(str::to_owned).collect();
            let all = host_addresses(&hosts, 70)?.into_iter();
            Ok::<_, InitError>(
                all.map(|node| node.quic.to_string())
                    .collect::<Vec<_>>()
                    .join(","),
            )
        };
        assert_eq!(quic("a,b,a,c:9").expect("fine"), "a:70,b:70,a:72,c:9");
        for hosts in [
            "a:9,a:10",
            "a,localhost",
            "10.0.0.1,fd00::1",
            "0.0.0.0",
            "a:65535",
        ] {
            assert!(
                matches!(quic(hosts), Err(InitError::Unreachable { .. })),
                "{hosts}"
            );
        }
    }

    #[test]
    fn the_defaults_shown_in_the_file_are_the_defaults() {
        let shown = DEFAULTS
            .lines()
            .filter_map(|l| l.strip_prefix("# "))
            .filter(|l| l.starts_with('[') || l.contains(" = "));
        let extra = format!("\n{}\n", shown.collect::<Vec<_>>().join("\n"));
        let temp = tempfile::tempdir().expect("temp");
        let addresses = local_addresses(1, 7400).expect("ports");
        let plain = init(&temp.path().join("a"), Some("x"), &addresses, "").expect("init");
        let spelt = init(&temp.path().join("b"), Some("x"), &addresses, &extra).expect("init");
        let plain = Config::load(&plain.nodes[0].config).expect("loads");
        let spelt = Config::load(&spelt.nodes[0].config).expect("loads");
        assert_eq!((plain.raft, plain.storage), (spelt.raft, spelt.storage));
        assert_eq!(
            (plain.limits, plain.snapshot),
            (spelt.limits, spelt.snapshot)
        );
        assert_eq!(plain.log, spelt.log);
    }

    #[test]
    fn a_folder_with_something_in_it_is_left_alone() {
        let temp = tempfile::tempdir().expect("temp");
        fs::write(temp.path().join("precious"), "x").expect("write");
        let addresses = local_addresses(1, 7400).expect("ports");
        let refused = init(temp.path(), None, &addresses, "");
        assert!(matches!(refused, Err(InitError::NotEmpty(_))));
        assert_eq!(fs::read_dir(temp.path()).expect("read").count(), 1);
    }

    #[test]
    fn ports_and_nodes_that_do_not_exist_are_refused() {
        assert!(matches!(local_addresses(0, 7400), Err(InitError::Nodes(0))));
        assert!(matches!(
            local_addresses(10, 7400),
            Err(InitError::Nodes(10))
        ));
        assert!(matches!(
            local_addresses(3, 65_531),
            Err(InitError::Ports { last: 65_536, .. })
        ));
        assert!(matches!(local_addresses(1, 0), Err(InitError::PortZero)));
        assert!(local_addresses(3, 65_530).is_ok());
    }
}
