//! `coracle fsm place`: chooses the nodes on which an fsm runs.

use clap::Args;
use coracle_client::{Client, ClientError, Code, FsmReplicas, MemberList, MemberRole, PlaceFsm};

use crate::convergence::{self, Outstanding};
use crate::failure::{Exit, for_admin};
use crate::{Failure, Global, console, members, placement};

/// A node truncates its list of pending groups to this length.
const MAX_LISTED_PENDING: usize = 32;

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
            let is_done = now.replicas != Some(count) || (gap == 0 && now.moving.is_none());
            Ok::<_, ClientError>((!is_done).then(|| Outstanding {
                what: format!("{name} (on {})", placement::names(&now.nodes)),
                replicas: Some(gap),
            }))
        };
        convergence::wait(global, &format!("`coracle fsm show {name}`"), poll).await?;
        let placed = client.replicas(name).await?;
        if placed.replicas != Some(count) {
            return Err(self.superseded(&placed));
        }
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
            let pending = client.members().await?.pending;
            let mut is_pending = pending.contains(&self.name);
            if !is_pending && pending.len() >= MAX_LISTED_PENDING {
                let checked = self
                    .check_nodes(client, &list, placed.nodes.as_deref())
                    .await;
                is_pending = checked.is_err_and(|failure| failure.exit != Exit::NotFound);
            }
            Ok::<_, ClientError>(is_pending.then(|| Outstanding {
                what: self.name.clone(),
                replicas: None,
            }))
        };
        convergence::wait(global, "`coracle members list`", poll).await?;
        self.check_nodes(client, &list, placed.nodes.as_deref())
            .await?;
        if global.json() {
            return console::json(&placed);
        }
        console::message(&format!("fsm {} runs on {on}", placed.name));
        Ok(())
    }

    /// Checks that the fsm runs on the `named` nodes, or else on all nodes. An fsm also stops being pending when
    /// another command places it elsewhere or removes it.
    async fn check_nodes(
        &self,
        client: &Client,
        members: &MemberList,
        named: Option<&[u64]>,
    ) -> Result<(), Failure> {
        let actual = match client.replicas(&self.name).await {
            // Either the fsm is removed, or the node's release does not list replicas.
            Err(error) if error.code() == Some(Code::NotFound) => {
                client.get_fsm(&self.name).await?;
                return Ok(());
            }
            result => result?,
        };
        let is_wanted = |node: &u64| named.is_none_or(|named| named.contains(node));
        let has_wanted_nodes = members
            .members
            .iter()
            .filter(|member| member.role != MemberRole::Witness && !member.leaving)
            .all(|member| !is_wanted(&member.node) || actual.nodes.contains(&member.node));
        match actual.replicas.is_none() && has_wanted_nodes && actual.nodes.iter().all(is_wanted) {
            true => Ok(()),
            false => Err(self.superseded(&actual)),
        }
    }

    fn superseded(&self, actual: &FsmReplicas) -> Failure {
        let (name, on) = (&self.name, placement::names(&actual.nodes));
        let text = format!(
            "another command has changed the placement of fsm {name}, which now runs on {on}"
        );
        Failure::new(Exit::Conflict, text).hint(&format!("see `coracle fsm show {name}`"))
    }
}
