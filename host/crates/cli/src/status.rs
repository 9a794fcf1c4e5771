//! `coracle status`: shows nodes and fsms, as each node sees them.

mod releases;
mod zones;

use std::collections::BTreeSet;

use clap::Args;
use coracle_client::{
    Client, ClientError, Endpoint, FsmState, FsmStatus, RecoveredInfo, Releases, StatusReport,
};
use coracle_contract::printable;
use serde_json::{Map, Value, json};
use tokio::task::JoinSet;

use super::availability::{self, AvailabilityResult};
use super::times::format_timestamp;
use super::{Failure, Global, console, links, placement};

#[derive(Debug, Args)]
#[command(after_help = "\
Shows the status reported by every endpoint and every discovered member. Works without a leader. CHAIN is a
hash of an fsm's outcomes: replicas with the same APPLIED index must have the same CHAIN. With -o json, prints
the status of the first node that responds, with each endpoint's response in `nodes`.

The node table is followed by the features in use and the nodes that do not support a feature yet. The fsm
table is followed by the fsms that are moving, unavailable, under-replicated or cannot be exported, with the
reasons. A replica is `unknown` if its node does not respond.

Restores and removals in progress are listed with the fsms that they wait for. Links are listed with their
backlogs, and with their last errors if the sender's leader responds.

Example:
  coracle status --endpoint http://127.0.0.1:7401")]
pub(super) struct Status {}

/// The status response of one endpoint.
#[derive(Debug)]
pub(super) struct NodeView {
    pub(super) endpoint: String,
    pub(super) status: Result<StatusReport, ClientError>,
    /// The versions and features of all nodes. A node of version 0.1.0 reports only its own version.
    releases: Option<Releases>,
    /// The availability of fsms, which is requested from only one node.
    availability: Option<AvailabilityResult>,
}

impl NodeView {
    /// Fetches the status of `endpoint`, which must be the client's only endpoint.
    pub(super) async fn fetch(endpoint: &Endpoint, client: &Client) -> Self {
        let status = client.status_report().await;
        let releases = match status {
            Ok(_) => releases::fetch(client).await,
            Err(_) => None,
        };
        Self {
            endpoint: endpoint.to_string(),
            status,
            releases,
            availability: None,
        }
    }

    fn version(&self) -> Option<&str> {
        releases::version(self.releases.as_ref()?, self.status.as_ref().ok()?.node)
    }
}

impl Status {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let mut views = fetch_cluster_status(global).await?;
        add_availability(&mut views, global).await?;
        if global.json() {
            console::json(&document(&views)?)
        } else {
            console::data(&text(&views))
        }
    }
}

/// Fetches the availability of fsms from one node. Prefers the leader of the cluster directory, because a partitioned
/// node would give a misleading result.
async fn add_availability(views: &mut [NodeView], global: &Global) -> Result<(), Failure> {
    let best = views.iter_mut().max_by_key(|view| {
        let status = view.status.as_ref().ok()?;
        Some((
            status.leader.is_some(),
            status.term,
            status.leader == Some(status.node),
        ))
    });
    if let Some(view) = best {
        let endpoint = view
            .endpoint
            .parse::<Endpoint>()
            .map_err(|error| Failure::other(error.to_string()))?;
        let client = global.builder(vec![endpoint])?.retries(false).build()?;
        view.availability = Some(client.availability(None).await);
    }
    Ok(())
}

/// Returns the fsms whose links are unknown because none of their replicas responded.
fn fsms_with_unknown_links(views: &[NodeView]) -> BTreeSet<&str> {
    let mut features = most_complete_releases(views)
        .into_iter()
        .flat_map(|releases| &releases.features);
    if !features.any(|feature| feature.in_use && feature.name == "messages") {
        return BTreeSet::new();
    }
    let names = |is_elsewhere: bool| -> BTreeSet<&str> {
        let fsms = views
            .iter()
            .flat_map(|view| &view.status)
            .flat_map(|report| &report.fsms);
        fsms.filter(|fsm| (fsm.state == FsmState::Elsewhere) == is_elsewhere)
            .map(|fsm| fsm.name.as_str())
            .collect()
    };
    &names(true) - &names(false)
}

fn availability_in(views: &[NodeView]) -> Option<&AvailabilityResult> {
    views.iter().find_map(|view| view.availability.as_ref())
}

/// Fetches the status of all nodes. Fails if no node responds.
pub(super) async fn fetch_cluster_status(global: &Global) -> Result<Vec<NodeView>, Failure> {
    let mut views = fetch_all_views(global).await?;
    if views.iter().all(|view| view.status.is_err())
        && let Err(error) = views.swap_remove(0).status
    {
        return Err(error.into());
    }
    Ok(views)
}

/// Fetches the status of the configured endpoints, and then of the remaining members.
async fn fetch_all_views(global: &Global) -> Result<Vec<NodeView>, Failure> {
    let given = global.endpoints()?;
    let (views, members) = tokio::join!(fetch(global, given.clone(), true), global.find_members());
    let mut views = views?;
    let answered = views
        .iter()
        .filter_map(|view| Some(view.status.as_ref().ok()?.node));
    let answered: Vec<u64> = answered.collect();
    let others = members?.into_iter();
    let others = others.filter(|(node, at)| !answered.contains(node) && !given.contains(at));
    views.extend(fetch(global, others.map(|(_, at)| at).collect(), false).await?);
    Ok(views)
}

/// Fetches the status of `endpoints` concurrently. Returns the results in the same order.
async fn fetch(
    global: &Global,
    endpoints: Vec<Endpoint>,
    retries: bool,
) -> Result<Vec<NodeView>, Failure> {
    let mut tasks = JoinSet::new();
    for (position, endpoint) in endpoints.into_iter().enumerate() {
        let client = global
            .builder(vec![endpoint.clone()])?
            .retries(retries)
            .build()?;
        tasks.spawn(async move { (position, NodeView::fetch(&endpoint, &client).await) });
    }
    let mut views = tasks.join_all().await;
    views.sort_by_key(|(position, _)| *position);
    Ok(views.into_iter().map(|(_, view)| view).collect())
}

pub(super) fn document(views: &[NodeView]) -> Result<Map<String, Value>, Failure> {
    let value = |status: &StatusReport| {
        serde_json::to_value(status).map_err(|e| Failure::other(e.to_string()))
    };
    let first = views.iter().find_map(|view| view.status.as_ref().ok());
    let mut document = match first.map(value).transpose()? {
        Some(Value::Object(status)) => status,
        _ => Map::new(),
    };
    let nodes = views.iter().map(|view| {
        Ok(match &view.status {
            Ok(status) => json!({"endpoint": view.endpoint, "reachable": true,
                                 "version": view.version(), "status": value(status)?}),
            Err(error) => json!({"endpoint": view.endpoint, "reachable": false,
                                 "error": error.to_string()}),
        })
    });
    document.insert("nodes".into(), nodes.collect::<Result<Value, Failure>>()?);
    if let Some(releases) = most_complete_releases(views) {
        document.insert("releases".into(), json!(releases));
    }
    if let Some(fetched) = availability_in(views) {
        let value = match fetched {
            Ok(list) => json!({"counts": list.counts(), "fsms": list.fsms}),
            Err(error) => json!({"error": error.to_string()}),
        };
        document.insert("availability".into(), value);
    }
    Ok(document)
}

/// Returns the most complete release information that any node reported.
fn most_complete_releases(views: &[NodeView]) -> Option<&Releases> {
    let known = |releases: &&Releases| {
        let versions = releases.nodes.iter().filter(|node| node.version.is_some());
        (
            releases.tokenless,
            releases.features.len(),
            versions.count(),
        )
    };
    let all = views.iter().filter_map(|view| view.releases.as_ref());
    all.rev().max_by_key(known)
}

/// Formats the node table, the replica table and any warnings.
pub(super) fn text(views: &[NodeView]) -> String {
    let head = |cells: &[&str]| cells.iter().map(|c| (*c).to_owned()).collect::<Vec<_>>();
    let mut nodes = vec![head(&["NODE", "HTTP", "LEADER", "TERM", "VERSION"])];
    let mut fsms = vec![head(&[
        "FSM", "NODE", "STATE", "LEADER", "TERM", "APPLIED", "FIRST", "SNAPSHOT", "PLUGIN", "CHAIN",
    ])];
    for view in views {
        match &view.status {
            Ok(status) => {
                let node = format!("n{}", status.node);
                let leader = name(status.leader);
                nodes.push(vec![
                    node,
                    view.endpoint.clone(),
                    leader,
                    status.term.to_string(),
                    printable(view.version().unwrap_or("unknown")).to_string(),
                ]);
            }
            Err(_) => nodes.push(head(&["?", &view.endpoint, "unreachable", "-", "-"])),
        }
    }
    let mut text = console::table(&nodes);
    let reports = || views.iter().filter_map(|view| view.status.as_ref().ok());
    for status in reports() {
        if let Some(recovered) = &status.recovered {
            text = format!("{text}\n{}", recovery(status.node, recovered));
        }
    }
    let shown: Vec<u64> = views
        .iter()
        .filter_map(|view| Some(view.status.as_ref().ok()?.node))
        .collect();
    for line in
        most_complete_releases(views).map_or_else(Vec::new, |known| releases::lines(known, &shown))
    {
        text = format!("{text}\n{line}");
    }
    for line in zones::lines(&reports().collect::<Vec<_>>()) {
        text = format!("{text}\n{line}");
    }
    fsms.extend(fsm_rows(reports(), availability_in(views), &shown));
    if fsms.len() > 1 {
        text = format!("{text}\n\n{}", console::table(&fsms));
    }
    for line in availability_in(views)
        .into_iter()
        .flat_map(availability::summary)
    {
        text = format!("{text}\n{line}");
    }
    // The leader of the cluster directory has the most recent information.
    let newest = reports().max_by_key(|report| (report.term, report.leader == Some(report.node)));
    if let Some(report) = newest.filter(|report| !report.moves.is_empty()) {
        text = format!("{text}\n\n{}", placement::moves(&report.moves));
    }
    for operation in newest.iter().flat_map(|report| &report.operations) {
        text = format!("{text}\n{}", printable(&operation.to_string()));
    }
    if let Some(links) = links::listing::of_cluster(reports()) {
        text = format!("{text}\n\n{links}");
    }
    for fsm in fsms_with_unknown_links(views) {
        text = format!("{text}\nlinks of {fsm}: unknown, because no replica answered");
    }
    for report in reports() {
        for finding in &report.unfit {
            let (node, detail) = (report.node, printable(&finding.detail));
            text = format!("{text}\nwarning: n{node} must not lead: {detail}");
        }
        for line in super::time::warnings(report) {
            text = format!("{text}\nwarning: {line}");
        }
        for line in report.timers.iter().filter_map(super::methods::warning) {
            // Every replica reports the same warning, so print it only once.
            if !text.contains(&line) {
                text = format!("{text}\nwarning: {line}");
            }
        }
        for finding in &report.unexportable {
            let (fsm, node, index) = (&finding.fsm, report.node, finding.index);
            let line = format!(
                "{fsm} cannot be exported, as n{node} found at log index {index}: {}",
                finding.reason
            );
            text = format!("{text}\nwarning: {}", printable(&line));
        }
    }
    text
}

fn recovery(node: u64, recovered: &RecoveredInfo) -> String {
    let removed: Vec<String> = recovered
        .removed
        .iter()
        .map(|id| format!("n{id}"))
        .collect();
    format!(
        "n{node} was recovered by force at {}, without {}",
        format_timestamp(recovered.at),
        removed.join(", ")
    )
}

/// Returns one row per replica, and one row for each fsm whose replicas are unknown.
fn fsm_rows<'a>(
    reports: impl Iterator<Item = &'a StatusReport>,
    fetched: Option<&'a AvailabilityResult>,
    answering: &[u64],
) -> Vec<Vec<String>> {
    let all = reports.flat_map(|report| report.fsms.iter().map(move |fsm| (report.node, fsm)));
    let (absent, present): (Vec<_>, Vec<_>) =
        all.partition(|(_, fsm)| fsm.state == FsmState::Elsewhere);
    let mut shown = BTreeSet::from_iter(present.iter().map(|(_, fsm)| fsm.name.as_str()));
    let mut rows = Vec::from_iter(present.iter().map(|(node, fsm)| replica_row(*node, fsm)));
    for fsm in fetched.into_iter().flatten().flat_map(|list| &list.fsms) {
        for node in fsm.nodes.iter().filter(|node| !answering.contains(node)) {
            shown.insert(fsm.name.as_str());
            rows.push(vec![
                fsm.name.clone(),
                format!("n{node}"),
                "unknown".to_owned(),
            ]);
        }
    }
    for (_, fsm) in absent {
        if shown.insert(fsm.name.as_str()) {
            rows.push(vec![
                fsm.name.clone(),
                "-".to_owned(),
                fsm.state.to_string(),
            ]);
        }
    }
    // Sort by fsm and then by node, so that values which should be equal are adjacent.
    rows.sort_by(|a, b| a[..2].cmp(&b[..2]));
    rows
}

fn replica_row(node: u64, fsm: &FsmStatus) -> Vec<String> {
    let short = |hex: &str| hex.get(..12).unwrap_or(hex).to_owned();
    vec![
        fsm.name.clone(),
        format!("n{node}"),
        match fsm.stuck_index {
            Some(index) => format!("{} at {index}", fsm.state),
            None => fsm.state.to_string(),
        },
        name(fsm.leader),
        fsm.term.to_string(),
        fsm.applied_index.to_string(),
        fsm.first_index.to_string(),
        fsm.snapshot_index.to_string(),
        short(&fsm.plugin),
        short(&fsm.chain),
    ]
}

fn name(leader: Option<u64>) -> String {
    leader.map_or_else(|| "unknown".to_owned(), |id| format!("n{id}"))
}

#[cfg(test)]
mod tests {
    use coracle_client::{NodeRelease, Status as NodeStatus};

    use super::*;

    fn view(node: u64) -> NodeView {
        let status = NodeStatus {
            node,
            leader: Some(1),
            term: 2,
            fsms: Vec::new(),
            fsyncs: None,
            recovered: None,
        };
        let mut releases = Releases::default();
        releases.nodes = vec![NodeRelease::new(node, Some("0.1.0".into()))];
        NodeView {
            availability: None,
            releases: Some(releases),
            endpoint: format!("http://n{node}"),
            status: Ok(StatusReport::new(status, Vec::new())),
        }
    }

    fn silent() -> NodeView {
        let status = Err(ClientError::Unreachable(Vec::new()));
        NodeView {
            endpoint: "http://gone".into(),
            availability: None,
            releases: None,
            status,
        }
    }

    #[test]
    fn moves_are_shown_as_the_leader_knows_them() {
        let mut views = [view(1), view(2)];
        let moves = json!([{"fsm": "kv", "from": [], "to": [4], "reason": "count"}]);
        views[0].status.as_mut().unwrap().moves = serde_json::from_value(moves).unwrap();
        let table = "\n\nMOVING  FROM  TO  REASON\nkv      -     n4  count";
        assert!(text(&views).ends_with(table), "{}", text(&views));
        assert_eq!(document(&views).unwrap()["moves"][0]["reason"], "count");
    }

    #[test]
    fn a_node_that_does_not_answer_is_shown_and_not_left_out() {
        let views = [silent(), view(2)];
        assert_eq!(
            text(&views),
            "NODE  HTTP         LEADER       TERM  VERSION\n\
             ?     http://gone  unreachable  -     -\n\
             n2    http://n2    n1           2     0.1.0"
        );
        let document = document(&views).expect("json");
        assert_eq!(document["node"], 2);
        assert_eq!(document["nodes"][1]["version"], "0.1.0");
        assert_eq!(document["nodes"][0]["reachable"], false);
        assert_eq!(document["nodes"][1]["status"]["leader"], 1);
    }
}
