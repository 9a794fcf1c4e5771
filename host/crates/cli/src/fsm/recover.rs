//! `coracle fsm recover`: continue one fsm from a surviving replica while the cluster runs.

use clap::Args;
use coracle_client::{Client, FsmRecovery};
use coracle_contract::printable;

use crate::recover::{names, replay_warning};
use crate::{Failure, Global, console, progress};

#[derive(Debug, Args)]
#[command(after_help = "\
Use this command only if an fsm has PERMANENTLY lost the majority of its replicas while the cluster
still has a majority. If the lost nodes can be restarted, restart them instead. Otherwise, start
removing them first; the recovery makes their removal final.

The fsm continues from its most recent surviving replica. Commands that only the lost nodes had
stored are gone. Log indexes jump ahead, so fencing tokens keep increasing, and the fsm's links are
held. Without --yes nothing changes.

Examples:
  coracle members remove n3 --no-wait
  coracle fsm recover kv
  coracle fsm recover kv --yes")]
pub(crate) struct Recover {
    /// The name of the fsm
    name: String,
    /// Perform the recovery; without --yes, the command only shows what may be lost
    #[arg(long)]
    yes: bool,
}

impl Recover {
    pub(super) async fn run(&self, client: &Client, global: &Global) -> Result<(), Failure> {
        let name = &self.name;
        let recovery = if self.yes {
            progress::during(&format!("recovering {name}"), client.recover_fsm(name)).await?
        } else {
            client.plan_fsm_recovery(name).await?
        };
        if global.json() {
            console::json(&recovery)?;
        } else {
            for line in describe(name, &recovery) {
                console::data(&printable(&line))?;
            }
        }
        if recovery.recovered {
            console::message(&format!(
                "fsm {name} is recovered; `coracle health` shows what is left to do"
            ));
        } else {
            console::message("nothing was changed; add --yes to perform the recovery");
        }
        Ok(())
    }
}

fn describe(name: &str, recovery: &FsmRecovery) -> Vec<String> {
    let (source, last, lost) = (
        recovery.source,
        recovery.last_index,
        names(&recovery.lost_nodes),
    );
    let mut lines = vec![
        format!("{name} continues from the replica on n{source}, whose log ends at index {last}"),
        format!("MAY BE LOST: commands that were acknowledged with an index above {last}"),
    ];
    if recovery.missing_entries > 0 {
        lines.push(format!(
            "LOST: at least {} later log entries",
            recovery.missing_entries
        ));
    }
    lines.push(format!(
        "log indexes continue above {}",
        recovery.index_above
    ));
    if !recovery.newer_replicas.is_empty() {
        let nodes = names(&recovery.newer_replicas);
        lines.push(format!(
            "DISCARDED: the newer replica on {nodes}, which is halted, damaged or quarantined"
        ));
        if !recovery.recovered {
            lines.push(format!(
                "  restart {nodes} first, which may repair that replica, and preview again"
            ));
        }
    }
    if recovery.closes_replay {
        lines.push(replay_warning(name));
    }
    if !lost.is_empty() {
        lines.push(format!("permanently removed: {lost}"));
    }
    if !recovery.other_fsms.is_empty() {
        let others = recovery.other_fsms.join(", ");
        lines.push(format!(
            "also without a majority, to be recovered or restored separately: {others}"
        ));
    }
    if !recovery.fsms_without_survivor.is_empty() {
        let fsms = recovery.fsms_without_survivor.join(", ");
        lines.push(format!("ONLY ON THE LOST NODES: {fsms}"));
        lines.push(
            "  keep the data directories of those nodes, \
            and see \"Salvage an fsm\" in docs/operators/placement.md"
                .into(),
        );
    }
    for (sender, link) in &recovery.held_links {
        lines.push(format!(
            "HELD until you run `coracle fsm link {sender} {link}`"
        ));
    }
    if recovery.suspends_pruning {
        lines.push(
            "BACKUPS: a backup may be newer than this replica, \
             so none is pruned until you set the schedule again"
                .into(),
        );
    }
    lines
}
