//! `coracle replay BUNDLE`: finds the first entry at which a diverged replica differs from a local replay.

use std::path::Path;

use coracle_proto::Index;
use serde::Serialize;

use super::super::history::History;
use super::super::{Failure, Global, console, log, progress};
use super::replica::{self, LocalReplica};
use coracle_node::bundle::{REPORT, Report};

const SNAPSHOT_CAVEAT: &str =
    "the bundle begins with the node's own snapshot, which may differ already";

/// The results of replaying a diagnostic bundle.
#[derive(Debug, Default, Serialize)]
struct ReplayReport {
    node: u64,
    /// The last index at which the node's outcome hash matches the local hash.
    equal_through: Option<Index>,
    /// The first index at which the hashes are known to differ.
    differs_at: Option<Index>,
    /// The commands of the entry at `differs_at`, with their local outcomes.
    #[serde(skip)]
    lines: Vec<String>,
    /// Whether the fsm has rows. The hash also covers rows, so it can differ even if all outcomes are equal.
    #[serde(skip)]
    has_rows: bool,
    /// Whether the local hash matches the majority's hash, if the bundle contains that.
    agrees_with_majority: Option<bool>,
    /// Whether the bundle begins with the node's own snapshot, which may be wrong already.
    begins_with_snapshot: bool,
}

pub(super) async fn run(global: &Global, folder: &Path) -> Result<(), Failure> {
    let path = folder.join(REPORT);
    if !path.is_file() {
        return Err(Failure::usage(format!(
            "{} is not a diagnostic bundle: specify the new build with --plugin FILE",
            folder.display()
        )));
    }
    let report = std::fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
    let report = report.map_err(|error| Failure::other(format!("{}: {error}", path.display())))?;
    let history = History::load(global, folder).await?;
    let found = progress::during(
        "replaying",
        replica::run_on_plugin_thread(move || replay(&history, &report)),
    )
    .await?;
    match global.json() {
        true => console::json(&found)?,
        false => console::data(&found.text())?,
    }
    match found.differs_at {
        None => Ok(()),
        Some(_) => Err(Failure::other(format!(
            "the outcomes on n{} differ from those on this machine",
            found.node
        ))),
    }
}

fn replay(history: &History, report: &Report) -> Result<ReplayReport, Failure> {
    let plugin = replica::stage(
        &replica::engine()?,
        history.plugin.as_deref().unwrap_or_default(),
    )?;
    let mut side = LocalReplica::begin(&plugin, history, Index::MAX)?;
    let mut found = ReplayReport {
        node: report.node,
        begins_with_snapshot: history.snapshot.is_some(),
        ..ReplayReport::default()
    };
    for entry in &history.entries {
        // Stop at a failed upgrade. It is part of the hash, but the bundle lacks the plugin needed to replay it.
        let Some(applied) = side.step()?.filter(|applied| applied.entry == *entry) else {
            break;
        };
        let is_ours = |head: &coracle_client::DigestHex| {
            side.head_at(entry.index).is_some_and(|own| own.0 == head.0)
        };
        if entry.index == report.index {
            found.agrees_with_majority = report.majority.as_ref().map(is_ours);
        }
        match report
            .heads
            .get(&entry.index)
            .filter(|_| found.differs_at.is_none())
            .map(is_ours)
        {
            Some(true) => found.equal_through = Some(entry.index),
            Some(false) => {
                found.has_rows = !side.rows().is_empty();
                (found.differs_at, found.lines) =
                    (Some(entry.index), log::lines(entry, &applied.calls))
            }
            None => {}
        }
    }
    Ok(found)
}

impl ReplayReport {
    fn text(&self) -> String {
        let (node, mut lines) = (self.node, Vec::new());
        if let Some(index) = self.equal_through {
            lines.push(format!(
                "n{node} and this machine agree up to entry {index}"
            ));
        }
        match self.differs_at {
            Some(index) => lines.push(format!(
                "they differ at entry {index}, where this machine produces:"
            )),
            None if self.begins_with_snapshot => lines.push(SNAPSHOT_CAVEAT.to_owned()),
            None => {}
        }
        lines.extend(self.lines.iter().map(|line| format!("  {line}")));
        if self.has_rows {
            lines.push("the difference may be in the rows of its tables alone".to_owned());
        }
        lines.extend(self.agrees_with_majority.map(|agrees| match agrees {
            true => "this machine agrees with the majority".to_owned(),
            false => "this machine does not agree with the majority".to_owned(),
        }));
        lines.join("\n")
    }
}
