//! Health findings for moving or missing replicas.

use std::collections::BTreeMap;

use coracle_client::Condition::{Degraded, Healthy};
use coracle_client::{Finding, Health};
use coracle_driver::directory::{DirectoryState, MoveReason};

use super::Survey;
use super::verdict::name_list;

/// A condition that is reported once for all affected fsms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum FindingKind {
    /// The fsm has fewer replicas than it should.
    Short {
        lacks_nodes: bool,
    },
    /// The fsm has too few replicas, and no node that could take another answers.
    Stranded,
    /// The fsm's move waits for a node that does not answer.
    Held,
    Moves(MoveReason),
}

pub(super) fn add(health: &mut Health, directory: &DirectoryState, survey: &Survey) {
    let members = &directory.members;
    let nodes = members
        .nodes
        .keys()
        .filter(|node| members.runs_fsms(**node))
        .count();
    let mut topics = BTreeMap::<FindingKind, Vec<&str>>::new();
    for (name, fsm) in directory.fsms.iter().filter(|(_, fsm)| !fsm.retiring) {
        let Some(set) = fsm.replica_set() else {
            continue;
        };
        let voters = fsm.present().voters;
        let short = (voters.len() < set.count.into()).then(|| {
            let lacks_nodes = nodes <= voters.len();
            let mut others = survey.keys().filter(|node| !voters.contains(*node));
            match lacks_nodes || others.any(|node| members.runs_fsms(*node)) {
                true => FindingKind::Short { lacks_nodes },
                false => FindingKind::Stranded,
            }
        });
        let moves = match fsm.coming().iter().all(|node| survey.contains_key(node)) {
            true => fsm.is_moving().then_some(FindingKind::Moves(set.reason)),
            false => Some(FindingKind::Held),
        };
        for topic in short.into_iter().chain(moves) {
            topics.entry(topic).or_default().push(name);
        }
    }
    for (topic, names) in topics {
        const SHORT: &str = "there are fewer replicas than requested";
        const WAIT: &str = "wait; `coracle placement show` lists the moves";
        let (condition, what, remedy) = match topic {
            FindingKind::Short { lacks_nodes: true } => (
                Degraded,
                SHORT.into(),
                "add nodes, or request fewer replicas with `coracle fsm place`",
            ),
            FindingKind::Short { lacks_nodes: false } => (Degraded, SHORT.into(), WAIT),
            FindingKind::Stranded => (
                Degraded,
                SHORT.into(),
                "no node that could host another replica is reachable: start those that are down, or add a node",
            ),
            FindingKind::Held => (
                Degraded,
                "a replica is waiting to move to an unreachable node".into(),
                "start that node, or wait until the cluster selects another node",
            ),
            FindingKind::Moves(reason) => (
                Healthy,
                format!("a replica is moving (reason: `{}`)", reason.word()),
                WAIT,
            ),
        };
        let finding = Finding::new(condition, format!("{}: {what}", name_list(&names)), remedy);
        health.condition = health.condition.max(condition);
        health
            .findings
            .push(finding.with_lasting(topic == FindingKind::Short { lacks_nodes: true }));
    }
}

#[cfg(test)]
mod tests {
    use coracle_contract::{Digest, Limits};
    use coracle_driver::directory::{DirectoryCommand, Founder, Fsm, Fsms, Placement, ReplicaSet};
    use coracle_proto::{GroupId, NodeId};

    use super::*;
    use crate::server::health::Report;

    /// The remedy for an fsm that has one of its two replicas, given the numbers of all and of running nodes.
    fn remedy(nodes: u64, up: u64) -> String {
        let founders = (1..=nodes).map(|node| Founder {
            node: NodeId(node),
            quic: format!("q{node}"),
            http: format!("h{node}"),
        });
        let found = DirectoryCommand::FoundCluster {
            cluster: "c".into(),
            founders: founders.collect(),
        };
        let mut directory = DirectoryState::default();
        directory.apply(1, 0, found).unwrap();
        let fsm = Fsm {
            group: GroupId(9),
            plugin: Digest([3; 32]),
            created: Digest([3; 32]),
            planned: None,
            config: Vec::new(),
            limits: Limits::default(),
            nodes: vec![NodeId(1)],
            retiring: false,
            placement: Placement::Replicas(ReplicaSet {
                count: 2,
                nodes: vec![NodeId(1)],
                reason: MoveReason::Count,
            }),
            members: None,
        };
        directory.fsms = Fsms::from_iter([("kv".to_owned(), fsm)]);
        let survey: Survey = (1..=up).map(|id| (NodeId(id), Report::default())).collect();
        let mut health = Health::default();
        add(&mut health, &directory, &survey);
        assert_eq!((health.condition, health.findings.len()), (Degraded, 1));
        health.findings.remove(0).remedy
    }

    #[test]
    fn waiting_for_a_replica_is_advised_only_if_a_node_that_answers_can_take_it() {
        assert!(remedy(3, 2).starts_with("wait"));
        assert!(remedy(3, 1).contains("start those that are down"));
        assert!(remedy(1, 1).starts_with("add nodes"));
    }
}
