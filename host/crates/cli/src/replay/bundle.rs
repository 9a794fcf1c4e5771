//! `coracle replay BUNDLE`: where a replica that has diverged differs from this machine.

use std::path::Path;

use coracle_proto::Index;
use serde::Serialize;

use super::super::history::History;
use super::super::{Failure, Global, console, log, progress};
use super::sides::{self, Side};
use coracle_node::bundle::{REPORT, Report};

const EARLIER: &str = "the bundle begins with the node's own snapshot, which may differ already";

/// What the replay of a bundle has shown.
#[derive(Debug, Default, Serialize)]
struct Found {
    node: u64,
    /// The last entry at which the node's chain is that of this machine.
    equal_through: Option<Index>,
    /// The first at which it is known to be another.
    differs_at: Option<Index>,
    /// The commands of that entry, with their outcomes on this machine.
    #[serde(skip)]
    lines: Vec<String>,
    /// The chain covers rows too, so equal outcomes prove nothing then.
    #[serde(skip)]
    has_rows: bool,
    /// Whether this machine has the majority's chain, if the bundle can tell.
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
    let history = History::of(global, folder).await?;
    let found = progress::during(
        "replaying",
        sides::with_stack(move || replay(&history, &report)),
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

fn replay(history: &History, report: &Report) -> Result<Found, Failure> {
    let plugin = sides::stage(
        &sides::engine()?,
        history.plugin.as_deref().unwrap_or_default(),
    )?;
    let mut side = Side::begin(&plugin, history, Index::MAX)?;
    let mut found = Found {
        node: report.node,
        begins_with_snapshot: history.snapshot.is_some(),
        ..Found::default()
    };
    for entry in &history.entries {
        // An upgrade that has failed has its link in the chain, and the bundle lacks its plugin.
        let Some(applied) = side.step()?.filter(|it| it.entry == *entry) else {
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

impl Found {
    fn text(&self) -> String {
        let (node, mut lines) = (self.node, Vec::new());
        if let Some(index) = self.equal_through {
            lines.push(format!(
                "n{node} and this machine agree up to entry {index}"
            ));
        }
        match self.differs_at {
            Some(index) => lines.push(format!(
                "they differ at entry {index}, which gives this here:"
            )),
            None if self.begins_with_snapshot => lines.push(EARLIER.to_owned()),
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
