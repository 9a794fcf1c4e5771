//! `coracle init`: creates the node directories of a new cluster.

use std::path::{Path, PathBuf};

use clap::Args;
use coracle_transport::identity::IdentityError;
use serde::Serialize;

use super::context::{self, Context};
use super::{Failure, Global, console, legacy, token_variable};
use coracle_node::init::{
    Addresses, InitError, LaidOut, Node, host_addresses, init, init_for, local_addresses,
};

#[derive(Debug, Args)]
#[command(after_help = "\
Creates the directories DIR/n1, DIR/n2, and so on. With --hosts, copy each directory to its machine and start
the node there. Without --hosts, all nodes run on this machine and listen on 127.0.0.1. Keep the ca.key files
secret: anyone who has one can impersonate any node. To add nodes later, see `coracle ticket create --help`.

DIR/admin.token contains the first admin's access token, which is taken from CORACLE_TOKEN or generated. The
token is also saved in a new context. Later commands on this machine use that context, unless another one is
selected already: see `coracle context --help`.

Examples:
  coracle init cluster
  coracle init cluster --hosts db1,db2,db3
  coracle start cluster/n1")]
pub(super) struct Init {
    /// The directory to create; must be empty or not exist
    #[arg(required = true)]
    dir: Option<PathBuf>,
    #[arg(long = "dir", value_name = "DIR", hide = true, conflicts_with = "dir")]
    former_dir: Option<PathBuf>,
    /// Number of nodes, 1 to 9
    #[arg(long, value_name = "N", default_value_t = 3)]
    nodes: u64,
    /// The host name or address of each node, separated by commas
    #[arg(
        long,
        alias = "host",
        value_name = "HOST[:PORT]",
        value_delimiter = ',',
        conflicts_with = "nodes"
    )]
    hosts: Vec<String>,
    /// The first port; each node uses two ports
    #[arg(long, value_name = "PORT", default_value_t = 7400)]
    base_port: u16,
    /// The cluster's name [default: a random name]
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
}

/// The JSON output of `coracle init`.
#[derive(Debug, Serialize)]
struct Document<'a> {
    nodes: &'a [Node],
    token_file: &'a Path,
    /// The name of the new context, unless it could not be saved.
    context: Option<&'a str>,
    selected_context: Option<&'a str>,
    #[serde(flatten)]
    more: Option<serde_json::Value>,
}

impl Init {
    pub(super) fn run(&self, global: &Global) -> Result<(), Failure> {
        let dir = legacy::either(&self.dir, &self.former_dir);
        let addresses = addresses(&self.hosts, self.nodes, self.base_port)?;
        let cluster = self.cluster.as_deref();
        let laid_out = match token_variable()? {
            Some(token) => init_for(token, dir, cluster, &addresses, "")?,
            None => init(dir, cluster, &addresses, "")?,
        };
        announce(global, dir, &laid_out, true, None)
    }
}

/// Returns the addresses for one node per host, or for `nodes` local nodes if `hosts` is empty.
pub(super) fn addresses(
    hosts: &[String],
    nodes: u64,
    base_port: u16,
) -> Result<Vec<Addresses>, Failure> {
    let addresses = match hosts.is_empty() {
        true => local_addresses(nodes, base_port)?,
        false => host_addresses(hosts, base_port)?,
    };
    let is_local = addresses
        .iter()
        .all(|node_addresses| node_addresses.quic.is_loopback());
    let used = addresses
        .iter()
        .find(|node_addresses| is_local && !super::ports::is_free(node_addresses));
    if let Some(node_addresses) = used {
        console::message(&format!(
            "{} or {} is in use, perhaps by another cluster; choose other ports with --base-port",
            node_addresses.quic, node_addresses.http
        ));
    }
    Ok(addresses)
}

/// Saves a new cluster as a context and prints the next steps. `more` contains additional JSON fields.
pub(super) fn announce(
    global: &Global,
    dir: &Path,
    laid_out: &LaidOut,
    may_select: bool,
    more: Option<serde_json::Value>,
) -> Result<(), Failure> {
    let is_local = laid_out
        .nodes
        .iter()
        .all(|node_addresses| node_addresses.quic.is_loopback());
    let (nodes, token_file) = (&laid_out.nodes, &laid_out.token_file);
    let endpoints = nodes.iter().map(|node| node.http.clone()).collect();
    let context = Context::new(
        endpoints,
        Some(laid_out.token.clone()),
        Some(laid_out.authority.clone()),
    );
    let kept = context::save_new(&laid_out.cluster, context, may_select);
    if global.json() {
        let kept = kept.as_ref().ok();
        if let Some(unselected) = kept.filter(|kept| !kept.is_selected()) {
            console::message(&unselected.describe_selection());
        }
        return console::json(&Document {
            nodes,
            token_file,
            context: kept.map(|kept| kept.name.as_str()),
            selected_context: kept.and_then(|kept| kept.selected.as_deref()),
            more,
        });
    }
    let head = ["NODE", "QUIC", "HTTP", "FOLDER"]
        .map(str::to_owned)
        .to_vec();
    let rows = nodes.iter().map(|node| {
        let folder = dir.join(format!("n{}", node.id));
        vec![
            format!("n{}", node.id),
            node.quic.to_string(),
            node.http.clone(),
            folder.display().to_string(),
        ]
    });
    console::data(&console::table(
        &std::iter::once(head).chain(rows).collect::<Vec<_>>(),
    ))?;
    console::message(match is_local {
        true => "next: start each node with `coracle start DIR`",
        false => "next: copy each directory to its machine, and run `coracle start DIR` there",
    });
    match kept {
        Ok(kept) => console::message(&kept.describe_selection()),
        Err(failure) => console::message(&format!(
            "cannot save a context for this cluster: {}; set CORACLE_TOKEN to the token in {}",
            failure.message(),
            token_file.display()
        )),
    }
    let trust = match is_local {
        true => String::new(),
        false => format!(" --cacert {}", dir.join("ca.crt").display()),
    };
    console::message(&format!(
        "without `coracle`: curl{trust} -H \"Authorization: Bearer $(cat {})\" {}/v1/status",
        token_file.display(),
        nodes[0].http
    ));
    Ok(())
}

impl From<InitError> for Failure {
    fn from(error: InitError) -> Self {
        match error {
            InitError::Nodes(_)
            | InitError::PortZero
            | InitError::Ports { .. }
            | InitError::Host(_)
            | InitError::Unreachable { .. }
            | InitError::Token
            | InitError::Identity(IdentityError::Label { .. }) => Self::usage(error.to_string()),
            _ => Self::other(error.to_string()),
        }
    }
}
