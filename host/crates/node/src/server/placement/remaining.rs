//! Lists the replicas that remain on drained, leaving and full nodes, with the reasons.

use std::collections::BTreeMap;

use coracle_client::RemainingReplicas;
use coracle_driver::directory::{DirectoryState, Fsm, Placement};
use coracle_driver::placement::{NodeReport, Obstacle, Placer};
use coracle_proto::{Instant, NodeId};

pub(super) fn list(
    directory: &DirectoryState,
    reports: &BTreeMap<NodeId, NodeReport>,
) -> Vec<RemainingReplicas> {
    let nodes = directory.members.nodes.keys();
    let causes = Vec::from_iter(
        nodes.filter_map(|node| Some((*node, cause(directory, *node, reports.get(node))?))),
    );
    if causes.is_empty() {
        return Vec::new();
    }
    // Any node can answer by applying the leader's rules to the same reports.
    let mut placer = Placer::default();
    placer.observe(Instant::default(), directory, reports);
    let pending = placer.pending().iter();
    let obstacles = BTreeMap::from_iter(
        pending.map(|pending| ((pending.group, pending.from), pending.obstacle)),
    );
    let mut all = BTreeMap::<_, Vec<String>>::new();
    for (name, fsm) in directory.fsms.iter().filter(|(_, fsm)| !fsm.retiring) {
        let present = fsm.present();
        for &(node, cause) in &causes {
            if present.voters.contains(&node) || present.learners.contains(&node) {
                let obstacle = obstacles.get(&(fsm.group, Some(node))).copied();
                let reason = reason(fsm, obstacle, directory.members.runs_fsms(node));
                all.entry((node, cause, reason))
                    .or_default()
                    .push(name.clone());
            }
        }
    }
    let shown = all.into_iter().map(|((node, cause, reason), fsms)| {
        let mut shown = RemainingReplicas::default();
        (shown.node, shown.cause, shown.reason, shown.fsms) = (node.0, cause.into(), reason, fsms);
        shown
    });
    shown.collect()
}

fn cause(
    directory: &DirectoryState,
    node: NodeId,
    report: Option<&NodeReport>,
) -> Option<&'static str> {
    if !directory.members.runs_fsms(node) {
        return Some("leaving");
    }
    if report?.is_drained {
        return Some("drained");
    }
    report?.capacity?.is_full().then_some("full")
}

fn reason(fsm: &Fsm, obstacle: Option<Obstacle>, node_stays: bool) -> String {
    const REMEDY: &str = "`coracle fsm place NAME --replicas N` lets the cluster move it";
    match fsm.placement {
        Placement::Replicas(_) => obstacle.unwrap_or(Obstacle::Queued).to_string(),
        _ if !node_stays => Obstacle::UnderWay.to_string(),
        Placement::All => format!("the fsm runs on all nodes; {REMEDY}"),
        Placement::Nodes(_) => format!("the fsm is pinned to specific nodes; {REMEDY}"),
    }
}
