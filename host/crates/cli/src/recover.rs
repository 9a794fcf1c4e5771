//! `coracle recover`: recovers a cluster that has permanently lost the majority of its nodes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use clap::Args;
use coracle_client::node_id;
use coracle_proto::NodeId;

use super::backup::{location_arguments, schedule_command};
use super::failure::Exit;
use super::{Failure, Global, console, start};
use coracle_node::config::Config;
use coracle_node::recover::{
    Action, FolderReport, GroupReport, LostGroup, RecoverError, Report, Request, ScheduleReport,
    recover_with_configs,
};

#[derive(Debug, Args)]
#[command(after_help = "\
Use this command only if a cluster has PERMANENTLY lost the majority of its nodes. If the lost nodes can be
restarted, restart them instead. Stop all nodes first. Without --yes, nothing is written.

The survivors become the only members and continue from the most up-to-date log among them. Commands that only
the lost nodes had stored are gone. Never start a lost node again. Each directory is copied before it is
changed.

List the directories of all remaining nodes, including learners. An fsm that none of them contains is
unavailable until you restore it. Each survivor gets a copy of every fsm. Fsms with a replica count return to
that count once the nodes are running.

Examples:
  coracle recover cluster/n2                                  show what would happen
  coracle recover cluster/n2 --yes --copies /backup
  coracle recover cluster/n2 cluster/n3 --survivors n2,n3 --yes")]
pub(super) struct Recover {
    /// The directory, data directory or configuration file of each remaining node
    #[arg(value_name = "NODE", required = true)]
    nodes: Vec<PathBuf>,
    #[arg(
        long = "data-dir",
        value_name = "DIR",
        hide = true,
        conflicts_with = "nodes"
    )]
    data_dirs: Vec<PathBuf>,
    #[arg(
        long = "config",
        value_name = "FILE",
        hide = true,
        conflicts_with = "nodes"
    )]
    configs: Vec<PathBuf>,
    /// The nodes to keep as members, e.g. n2,n3 [default: the node with the most up-to-date log]
    #[arg(long, value_name = "NODES", value_delimiter = ',')]
    survivors: Vec<NodeName>,
    /// Where to store the safety copies [default: next to each original directory]
    #[arg(long, value_name = "DIR")]
    copies: Option<PathBuf>,
    /// Perform the recovery; without --yes, nothing is written
    #[arg(long)]
    yes: bool,
}

/// The id of a node, written `n2`.
#[derive(Debug, Clone, Copy)]
struct NodeName(NodeId);

impl FromStr for NodeName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = node_id(text).filter(|number| *number > 0);
        let number = number.ok_or_else(|| "expected a node such as n2".to_owned())?;
        Ok(Self(NodeId(number)))
    }
}

impl Recover {
    pub(super) fn run(&self, global: &Global) -> Result<(), Failure> {
        let survivors: BTreeSet<NodeId> = self.survivors.iter().map(|name| name.0).collect();
        let request = Request {
            folders: self.folders()?,
            survivors: (!survivors.is_empty()).then_some(survivors),
            copies: self.copies.clone(),
            write: self.yes,
        };
        let named = self.nodes.iter().chain(&self.configs);
        let configs = Vec::from_iter(named.map(|node| start::configuration(node)));
        let report = recover_with_configs(&request, &configs, &console::message)?;
        if global.json() {
            console::json(&report)?;
        } else {
            console::data(&text(&report))?;
        }
        console::message(&closing_message(&report));
        Ok(())
    }

    /// Returns the nodes' data directories, from the positional arguments and the former flags.
    fn folders(&self) -> Result<Vec<PathBuf>, Failure> {
        let configs = self.configs.iter().map(|file| Config::load(file));
        let configs = configs.collect::<Result<Vec<_>, _>>()?;
        if let Some([one, other]) = configs
            .windows(2)
            .find(|pair| pair[0].cluster != pair[1].cluster)
        {
            let (one, other) = (&one.cluster, &other.cluster);
            let text =
                format!("the configuration files belong to different clusters, {one} and {other}");
            return Err(Failure::usage(text));
        }
        let configured = configs.into_iter().map(|config| config.data_dir);
        let exact = self.data_dirs.iter().cloned().chain(configured).map(Ok);
        let named = self.nodes.iter().map(|node| resolve_data_dir(node));
        named.chain(exact).collect()
    }
}

/// Resolves a node's directory, configuration file or data directory to its data directory.
fn resolve_data_dir(node: &Path) -> Result<PathBuf, Failure> {
    let config = start::configuration(node);
    match config.is_file() {
        true => Ok(Config::load(&config)?.data_dir),
        false => Ok(node.to_owned()),
    }
}

fn text(report: &Report) -> String {
    let head = [
        "NODE",
        "GROUP",
        "FSM",
        "TERM",
        "VOTE",
        "LAST",
        "APPLIED",
        "FLOOR",
        "SNAPSHOT",
        "BEHIND",
        "ACTION",
        "CONFIGURATION",
    ];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    for folder in &report.folders {
        rows.extend(folder.groups.iter().map(|group| row(folder, group)));
    }
    let mut lines = vec![console::table(&rows), String::new()];
    for folder in &report.folders {
        lines.push(format!(
            "data directory of n{}: {}",
            folder.node,
            folder.path.display()
        ));
    }
    lines.extend(warnings(report));
    lines.join("\n")
}

fn row(folder: &FolderReport, group: &GroupReport) -> Vec<String> {
    let snapshot = match &group.snapshot {
        None => "-".to_owned(),
        Some(snapshot) if snapshot.damage.is_some() => format!("{} damaged", snapshot.index),
        Some(snapshot) => snapshot.index.to_string(),
    };
    let fsm = match (&group.fsm, group.group) {
        (Some(name), _) => name.clone(),
        (None, 0) => "(directory)".to_owned(),
        (None, _) => "?".to_owned(),
    };
    let action = match group.action {
        Action::Continue => "continue",
        Action::Replace => "replace",
        Action::Leave => "leave",
    };
    vec![
        format!("n{}", folder.node),
        format!("g{}", group.group),
        fsm,
        group.term.to_string(),
        group.vote.clone().unwrap_or_else(|| "-".to_owned()),
        format!("{}/{}", group.last.0, group.last.1),
        group.applied.to_string(),
        group.floor.to_string(),
        snapshot,
        group.behind.to_string(),
        action.to_owned(),
        group.configuration.clone(),
    ]
}

/// Describes the known losses and the other consequences of the recovery.
fn warnings(report: &Report) -> Vec<String> {
    let mut lines = Vec::new();
    for folder in &report.folders {
        if let Some(loss) = &folder.loss {
            lines.push(format!(
                "LOST on n{}: acknowledged data is missing from its log: {loss}",
                folder.node
            ));
        }
        for group in &folder.groups {
            if let Some(reason) = &group.unusable {
                lines.push(format!(
                    "LOST in g{}: the log of n{} up to {} cannot be used: {reason}",
                    group.group, folder.node, group.last.1
                ));
            }
        }
    }
    for lost in &report.lost {
        lines.push(format!(
            "LOST: no data directory contains fsm {} (g{}): the fsm is unavailable until it is restored",
            lost.fsm, lost.group
        ));
        lines.extend(disconnected_links_warning(lost));
    }
    lines.extend(report.closed_replays.iter().map(|fsm| replay_warning(fsm)));
    lines.extend(report.backups.as_ref().map(backup_advice));
    lines.extend(report.commit_zones.map(|count| {
        format!(
            "ZONES: raft.commit_zones is lowered to {count}, because the survivors are in too few zones to commit; \
             after adding nodes, raise it with `coracle config set raft.commit_zones COUNT --all-nodes`"
        )
    }));
    for (fsm, links) in &report.held_links {
        let remedies = links
            .iter()
            .map(|link| format!("\n  {}", resume_command(report, fsm, link)));
        lines.push(format!(
            "HELD: all links from and to {fsm}{}",
            String::from_iter(remedies)
        ));
    }
    if !report.held_links.is_empty() {
        lines.push(super::restore::links::ADVICE.to_owned());
    }
    if !report.removed.is_empty() {
        lines.push(format!(
            "permanently removed: {}; commands stored only on those nodes are lost",
            names(&report.removed)
        ));
    }
    lines.push(format!(
        "the only voters, from term {}: {}; every entry in the logs counts as committed",
        report.term,
        names(&report.survivors)
    ));
    lines.extend(
        report
            .copies
            .iter()
            .map(|copy| format!("copy of the original directory: {}", copy.display())),
    );
    lines
}

/// Lists the links of a lost fsm. After the recovery, nothing else names those that are newer than its backup.
fn disconnected_links_warning(lost: &LostGroup) -> Option<String> {
    let links = lost
        .disconnected_links
        .iter()
        .flat_map(|(sender, links)| links.iter().map(move |link| format!("{link} of {sender}")));
    let links = Vec::from_iter(links);
    (!links.is_empty()).then(|| {
        format!(
            "LOST: the receivers, URLs and secrets of the links from and to {fsm}: {}. After you restore {fsm}, run \
             `coracle fsm link` for each link, with --to, or with --url and --secret-file",
            links.join(", "),
            fsm = lost.fsm
        )
    })
}

/// Returns the command that resumes a held link. A link to a lost fsm no longer knows its receiver.
fn resume_command(report: &Report, sender: &str, link: &str) -> String {
    let lost_receiver = report.lost.iter().find(|lost| {
        let links = lost.disconnected_links.get(sender);
        links.is_some_and(|links| links.contains(link))
    });
    let receiver = lost_receiver.map_or_else(String::new, |lost| format!(" --to {}", lost.fsm));
    format!("coracle fsm link {sender} {link}{receiver}")
}

pub(super) fn replay_warning(fsm: &str) -> String {
    format!(
        "CLOSED: the last upgrade of {fsm} cannot be rolled back with --replay after the recovery"
    )
}

/// Explains the suspended pruning. Backups may contain the only copy of data that the surviving logs lack.
fn backup_advice(backups: &ScheduleReport) -> String {
    let schedule = &backups.schedule;
    let location = location_arguments(schedule);
    format!(
        "BACKUPS: the schedule continues, but prunes nothing, because a backup may be newer than these logs. Once \
         the nodes run, take the ID of the last backup from before the loss. The second command restores the lost \
         fsms and replaces nothing. The third restores a copy to compare with an fsm that may be older than its \
         backup. The last resumes pruning:\n  coracle backup list {location}\n  coracle restore {location} --id \
         ID\n  coracle restore {location} --id ID --fsm NAME --as COPY\n  {}",
        schedule_command(schedule)
    )
}

fn closing_message(report: &Report) -> String {
    if !report.written {
        return "nothing was written; add --yes to perform the recovery".to_owned();
    }
    let backups = match report.backups {
        Some(_) => "\nwarning: no backup is pruned until you run `coracle backup schedule` again",
        None => "",
    };
    format!(
        "recovered: start {} with `coracle start`; other nodes join with a new ticket \
         (`coracle ticket create`)\nnote: a token that was revoked after the survivors stopped is \
         valid again; check `coracle token list`{backups}",
        names(&report.survivors)
    )
}

pub(super) fn names(nodes: &[u64]) -> String {
    let names: Vec<String> = nodes.iter().map(|node| format!("n{node}")).collect();
    names.join(", ")
}

impl From<RecoverError> for Failure {
    fn from(error: RecoverError) -> Self {
        let exit = match &error {
            RecoverError::Count { .. } | RecoverError::NotGiven { .. } => Exit::Usage,
            RecoverError::NoLog { .. } => Exit::NotFound,
            RecoverError::SameNode { .. }
            | RecoverError::OtherName { .. }
            | RecoverError::OtherCluster { .. }
            | RecoverError::CopyExists { .. } => Exit::Conflict,
            _ => Exit::Other,
        };
        Self::new(exit, error.to_string())
    }
}
