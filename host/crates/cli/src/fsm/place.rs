//! `coracle fsm place`: chooses the nodes on which an fsm runs.

use clap::Args;
use coracle_client::{Client, ClientError, PlaceFsm};

use crate::convergence::{self, Outstanding};
use crate::failure::for_admin;
use crate::{Failure, Global, console, members, placement};

#[derive(Debug, Args)]
#[command(after_help = "\
Waits until the fsm has moved. With --replicas, the cluster chooses the nodes and moves replicas when its
membership changes. Only a cluster admin may use --node and --all.

Examples:
  coracle fsm place kv --replicas 3
  coracle fsm place kv --node n1,n2,n4")]
pub(crate) struct Place {
    /// The name of the fsm
    name: String,
    /// The number of replicas; the cluster chooses the nodes
    #[arg(long, value_name = "N", value_parser = placement::parse_count, conflicts_with_all = ["nodes", "all"])]
    replicas: Option<u8>,
    /// The nodes to run the fsm on, separated by commas
    #[arg(
        long = "node",
        value_name = "NODE",
        value_delimiter = ',',
        required_unless_present_any = ["all", "replicas"]
    )]
    nodes: Vec<String>,
    /// Run the fsm on all nodes, including nodes that join later
    #[arg(long, conflicts_with = "nodes")]
    all: bool,
}

impl Place {
    pub(super) async fn run(&self, client: &Client, global: &Global) -> Result<(), Failure> {
        match self.replicas {
            Some(count) => self.by_count(client, count, global).await,
            None => self.by_name(client, global).await,
        }
    }

    async fn by_count(&self, client: &Client, count: u8, global: &Global) -> Result<(), Failure> {
        let name = &self.name;
        client.set_replicas(name, count).await?;
        let poll = async || {
            let now = client.replicas(name).await?;
            let gap = now.nodes.len().abs_diff(count.into()) as u64;
            let is_done = now.replicas == Some(count) && gap == 0 && now.moving.is_none();
            Ok::<_, ClientError>((!is_done).then(|| Outstanding {
                what: format!("{name} (on {})", placement::names(&now.nodes)),
                replicas: Some(gap),
            }))
        };
        convergence::wait(global, &format!("`coracle fsm show {name}`"), poll).await?;
        let placed = client.replicas(name).await?;
        if global.json() {
            return console::json(&placed);
        }
        let on = placement::names(&placed.nodes);
        console::message(&format!("fsm {name} runs on {on}"));
        Ok(())
    }

    async fn by_name(&self, client: &Client, global: &Global) -> Result<(), Failure> {
        let list = client.members().await.map_err(for_admin)?;
        let ids = self.nodes.iter().map(|node| members::resolve(&list, node));
        let nodes = match self.all {
            true => None,
            false => Some(ids.collect::<Result<Vec<_>, _>>()?),
        };
        let on = match &nodes {
            Some(ids) => placement::names(ids),
            None => "all nodes".to_owned(),
        };
        let placed = client.place_fsm(&self.name, &PlaceFsm { nodes }).await?;
        let poll = async || {
            let mut pending = client.members().await?.pending.into_iter();
            let found = pending.find(|name| *name == self.name);
            Ok::<_, ClientError>(found.map(|what| Outstanding {
                what,
                replicas: None,
            }))
        };
        convergence::wait(global, "`coracle members list`", poll).await?;
        if global.json() {
            return console::json(&placed);
        }
        console::message(&format!("fsm {} runs on {on}", placed.name));
        Ok(())
    }
}
