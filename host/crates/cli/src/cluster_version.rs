//! `coracle cluster-version`: shows, adopts or delays the newest cluster version.

use std::time::Duration;

use clap::{Args, Subcommand};
use coracle_client::ClusterVersionInfo;
use coracle_contract::printable;

use super::{Failure, Global, console};

#[derive(Debug, Args)]
#[command(after_help = "\
An upgraded cluster adopts the newest version by itself once all nodes have run the new release for 10 minutes.
Until then it follows the old rules, and its nodes can be downgraded.

Examples:
  coracle cluster-version
  coracle cluster-version delay")]
pub(super) struct ClusterVersion {
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Adopt the newest version now; no node can be downgraded afterwards
    Adopt,
    /// Keep the cluster from adopting the newest version by itself
    Delay,
}

impl ClusterVersion {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let client = global.client()?;
        let info = match self.action {
            None => client.cluster_version().await?,
            Some(Action::Adopt) => client.adopt_cluster_version().await?,
            Some(Action::Delay) => client.delay_cluster_version().await?,
        };
        match global.json() {
            true => console::json(&info),
            false => console::data(&lines(&info).join("\n")),
        }
    }
}

fn lines(info: &ClusterVersionInfo) -> Vec<String> {
    let (version, newest) = (printable(&info.version), printable(&info.newest));
    if version == newest {
        return vec![format!("the cluster has adopted version {version}")];
    }
    let mut lines = vec![format!(
        "the cluster has version {version}, and has not adopted {newest}"
    )];
    lines.extend(info.adoption_in_ms.map(|ms| {
        let time = humantime::format_duration(Duration::from_secs(ms.div_ceil(1000).max(1)));
        format!(
            "it adopts {newest} by itself in {time}; `coracle cluster-version delay` prevents that"
        )
    }));
    let obstacles = [
        (
            &info.older,
            "an earlier release runs on",
            "upgrade each of them",
        ),
        (
            &info.unreachable,
            "there was no answer from",
            "start or remove each of them",
        ),
        (
            &info.delayed,
            "a delay is recorded on",
            "`coracle cluster-version adopt` ends it",
        ),
    ];
    for (nodes, problem, remedy) in obstacles {
        if !nodes.is_empty() {
            let nodes = Vec::from_iter(nodes.iter().map(|node| format!("n{node}")));
            lines.push(format!("{problem} {}: {remedy}", nodes.join(", ")));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_obstacle_has_its_nodes_and_its_remedy() {
        let mut info = ClusterVersionInfo::default();
        (info.version, info.newest) = ("0.4".into(), "0.5".into());
        (info.unreachable, info.delayed) = (vec![3], vec![1, 2]);
        assert_eq!(
            lines(&info),
            [
                "the cluster has version 0.4, and has not adopted 0.5",
                "there was no answer from n3: start or remove each of them",
                "a delay is recorded on n1, n2: `coracle cluster-version adopt` ends it",
            ]
        );
    }
}
