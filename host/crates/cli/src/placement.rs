//! `coracle placement`: configures replica counts and shows replica moves.

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use coracle_client::{
    Client, ClientError, ClusterPlacement, Expected, FsmReplicas, RemainingReplicas, ReplicaMove,
    ReplicaRule,
};
use coracle_driver::directory::MAX_REPLICAS;

use super::failure::for_admin;
use super::{Failure, Global, conditional, console, times};

/// The maximum number of fsms listed on one line. JSON output lists all fsms.
const MAX_NAMED_FSMS: usize = 20;

#[derive(Debug, Subcommand)]
pub(super) enum Placement {
    /// Show the rules, each node's replicas and free space, and which replicas move or cannot move
    Show,
    /// Change the default, minimum and maximum number of replicas
    Set(Set),
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("numbers").required(true).multiple(true))]
#[command(after_help = "\
Changes only the given values; `none` removes a value. A tenant's rule replaces the cluster's rule entirely.
Existing fsms are not affected: change them with `coracle fsm place`.

Examples:
  coracle placement set --replicas 3 --min 3 --max 5
  coracle placement set --tenant trial --replicas 1 --max 1
  coracle placement set --max none --replace-after 30m")]
pub(super) struct Set {
    /// Change this tenant's rule instead of the cluster's rule
    #[arg(long, value_name = "NAME")]
    tenant: Option<String>,
    /// The default number of replicas for new fsms; if unset, --max applies, and if both are unset, fsms run on all
    /// nodes
    #[arg(long, value_name = "N", group = "numbers", value_parser = count_or_none)]
    replicas: Option<OrNone<u8>>,
    /// The minimum number of replicas that an fsm may request
    #[arg(long, value_name = "N", group = "numbers", value_parser = count_or_none)]
    min: Option<OrNone<u8>>,
    /// The maximum number of replicas that an fsm may request
    #[arg(long, value_name = "N", group = "numbers", value_parser = count_or_none)]
    max: Option<OrNone<u8>>,
    /// Replace the replicas of a node that has been down for this long, e.g. 30m
    #[arg(long, value_name = "TIME", group = "numbers", value_parser = seconds_or_none, conflicts_with = "tenant")]
    replace_after: Option<OrNone<u64>>,
}

/// An argument that is either a value or the word `none`.
#[derive(Debug, Clone, Copy)]
struct OrNone<T>(Option<T>);

/// Parses a number of replicas.
pub(super) fn parse_count(text: &str) -> Result<u8, String> {
    let count = text.parse::<u8>().ok();
    let count = count.filter(|count| (1..=MAX_REPLICAS).contains(count));
    count.ok_or_else(|| format!("expected a number from 1 to {MAX_REPLICAS}"))
}

fn count_or_none(text: &str) -> Result<OrNone<u8>, String> {
    or_none(text, parse_count)
}

fn seconds_or_none(text: &str) -> Result<OrNone<u64>, String> {
    or_none(text, |text| Ok(times::lifetime(text)?.as_secs()))
}

fn or_none<T>(text: &str, parse: fn(&str) -> Result<T, String>) -> Result<OrNone<T>, String> {
    let value = (text != "none").then(|| parse(text)).transpose();
    value
        .map(OrNone)
        .map_err(|why| format!("{why}; `none` removes the value"))
}

impl Placement {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let client = global.client()?;
        let placement = match self {
            Self::Set(set) => {
                let attempt = async || {
                    let before = client.placement().await.map_err(for_admin)?;
                    Ok(set.change(&client, &before).await)
                };
                conditional::retry(attempt).await?
            }
            Self::Show => client.placement().await?,
        };
        match self {
            _ if global.json() => console::json(&placement),
            Self::Set(_) => console::data(&rules(&placement)),
            Self::Show => console::data(&text(&placement)),
        }
    }
}

impl Set {
    async fn change(
        &self,
        client: &Client,
        before: &ClusterPlacement,
    ) -> Result<ClusterPlacement, ClientError> {
        if let Some(tenant) = &self.tenant {
            let rule = before.tenants.get(tenant).copied().unwrap_or_default();
            let expected = Expected::placement(rule, None);
            return client
                .set_tenant_placement_if(tenant, self.apply_to(rule), expected)
                .await;
        }
        let expected = Expected::placement(before.rule, before.replace_after_seconds);
        let seconds = self
            .replace_after
            .map_or(before.replace_after_seconds, |given| given.0);
        client
            .set_placement_if(self.apply_to(before.rule), seconds, expected)
            .await
    }

    fn apply_to(&self, mut rule: ReplicaRule) -> ReplicaRule {
        rule.replicas = self.replicas.map_or(rule.replicas, |given| given.0);
        rule.min = self.min.map_or(rule.min, |given| given.0);
        rule.max = self.max.map_or(rule.max, |given| given.0);
        rule
    }
}

fn text(placement: &ClusterPlacement) -> String {
    let mut nodes = vec![
        ["NODE", "REPLICAS", "FREE DISK", "FREE MEMORY"]
            .map(str::to_owned)
            .to_vec(),
    ];
    let counts = placement.replicas.iter();
    let size = |bytes: Option<u64>| {
        bytes.map_or_else(|| "unknown".into(), |bytes| format!("{} MiB", bytes >> 20))
    };
    nodes.extend(counts.map(|(node, count)| {
        let capacity = placement.capacity.get(node).copied().unwrap_or_default();
        vec![
            format!("n{node}"),
            count.to_string(),
            size(capacity.free_disk_bytes),
            size(capacity.free_memory_bytes),
        ]
    }));
    let moving = match placement.moves.as_slice() {
        [] => "no replicas are moving".to_owned(),
        all => moves(all),
    };
    let mut parts = vec![rules(placement), console::table(&nodes), moving];
    parts.extend(placement.remaining.iter().map(remaining));
    parts.join("\n\n")
}

/// Formats the replicas that remain on a node, and the reason.
pub(super) fn remaining(replicas: &RemainingReplicas) -> String {
    let (named, others) = replicas
        .fsms
        .split_at(replicas.fsms.len().min(MAX_NAMED_FSMS));
    let mut fsms = named.join(", ");
    if !others.is_empty() {
        fsms += &format!(" and {} more", others.len());
    }
    format!(
        "n{} is {} and still has {fsms}: {}",
        replicas.node, replicas.cause, replicas.reason
    )
}

fn rules(placement: &ClusterPlacement) -> String {
    let number =
        |count: Option<u8>| count.map_or_else(|| "-".to_owned(), |value| value.to_string());
    let row = |owner: &str, rule: &ReplicaRule| {
        vec![
            owner.to_owned(),
            number(rule.replicas),
            number(rule.min),
            number(rule.max),
        ]
    };
    let head = ["TENANT", "REPLICAS", "MIN", "MAX"].map(str::to_owned);
    let mut rows = vec![head.to_vec(), row("(cluster)", &placement.rule)];
    rows.extend(placement.tenants.iter().map(|(name, rule)| row(name, rule)));
    let policy = match placement.replace_after_seconds.map(Duration::from_secs) {
        Some(time) => format!("replaced after {}", times::span(time)),
        None => "not replaced".to_owned(),
    };
    let table = console::table(&rows);
    format!("{table}\nthe replicas of a node that is down are {policy}")
}

/// Formats a table of replica moves and their reasons.
pub(super) fn moves(all: &[ReplicaMove]) -> String {
    let mut rows = vec![
        ["MOVING", "FROM", "TO", "REASON"]
            .map(str::to_owned)
            .to_vec(),
    ];
    let row = |replica_move: &ReplicaMove| {
        vec![
            replica_move.fsm.clone(),
            names(&replica_move.from),
            names(&replica_move.to),
            replica_move.reason.clone(),
        ]
    };
    rows.extend(all.iter().map(row));
    console::table(&rows)
}

/// Formats an fsm's nodes and its current move, if any.
pub(super) fn of_fsm(fsm: &FsmReplicas) -> String {
    let wanted = fsm.replicas.map(|count| format!(" of {count}"));
    let (has, nodes) = (fsm.nodes.len(), names(&fsm.nodes));
    let line = format!("replicas: {has}{}, on {nodes}", wanted.unwrap_or_default());
    match fsm.moving.as_slice() {
        [] => line,
        moving => format!("{line}\n\n{}", moves(moving)),
    }
}

/// Formats node ids as `n1, n2`.
pub(super) fn names(nodes: &[u64]) -> String {
    match nodes {
        [] => "-".to_owned(),
        _ => Vec::from_iter(nodes.iter().map(|node| format!("n{node}"))).join(", "),
    }
}
