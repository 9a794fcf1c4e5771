//! Evaluates the shipped alert rules on the recorded metrics, by turning a run into a unit test for `promtool`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::check::Tracker;
use super::record::{INTERVAL, Sample, Work};
use crate::failure::Failure;

const RULES: &str = include_str!("../../../../packaging/prometheus/alerts.yml");
const RULES_FILE: &str = "alerts.yml";
const TEST_FILE: &str = "alerts.test.json";

/// Seconds for which an alert about stuck work may be pending before it fires.
pub const PENDING: u64 = 60;

/// The alerts that are computed over a window, and the seconds by which they may therefore outlast a fault.
const WINDOWS: [(&str, u64); 5] = [
    ("CoracleCommandsFail", 300),
    ("CoracleCommandsSlow", 300),
    ("CoracleDiskSlow", 300),
    ("CoraclePacketLoss", 300),
    ("CoracleFrequentElections", 900),
];

/// Characters of promtool's report that a violation quotes.
const MAX_QUOTED: usize = 3000;

/// Returns the series of a scrape that the rules read. `None` is a scrape that has failed.
pub fn series_of(node: u64, scrape: Option<&str>) -> BTreeMap<String, String> {
    let words =
        BTreeSet::from_iter(RULES.split(|letter: char| !letter.is_alphanumeric() && letter != '_'));
    let up = format!("up {}", u8::from(scrape.is_some()));
    let lines = scrape.unwrap_or_default().lines().chain([up.as_str()]);
    let labelled = lines.filter_map(|line| {
        let (series, value) = line.rsplit_once(' ')?;
        let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
        words.contains(name).then(|| {
            (
                format!(r#"{name}{{job="chaos",instance="n{node}",{labels}"#),
                value.to_owned(),
            )
        })
    });
    labelled.collect()
}

/// Returns the violation, if there is one. The input of `promtool` stays in the directory.
///
/// # Errors
/// If the files cannot be written, or `promtool` cannot be run.
pub fn evaluate(folder: &Path, samples: &[Sample]) -> Result<Option<String>, Failure> {
    let interval = format!("{INTERVAL}s");
    let case = json!({"interval": interval, "input_series": inputs(samples), "promql_expr_test": assertions(samples)});
    let test =
        json!({"rule_files": [RULES_FILE], "evaluation_interval": interval, "tests": [case]});
    let mut promtool = Command::new("promtool");
    promtool
        .args(["test", "rules", TEST_FILE])
        .current_dir(folder);
    let output = fs::write(folder.join(RULES_FILE), RULES)
        .and_then(|()| fs::write(folder.join(TEST_FILE), format!("{test:#}")))
        .and_then(|()| promtool.output())
        .map_err(|error| Failure::harness("run promtool", error))?;
    let report = [output.stdout, output.stderr].concat();
    let report = String::from_utf8_lossy(&report);
    Ok((!output.status.success())
        .then(|| format!("the alerts disagree with the probe: {report:.MAX_QUOTED$}")))
}

fn inputs(samples: &[Sample]) -> Vec<Value> {
    let all = BTreeSet::from_iter(samples.iter().flat_map(|sample| sample.metrics.keys()));
    let input = |series: &String| {
        let mut values = Vec::new();
        for sample in samples {
            values.resize((sample.second / INTERVAL) as usize, "_");
            values.push(sample.metrics.get(series).map_or("stale", String::as_str));
        }
        json!({"series": series, "values": values.join(" ")})
    };
    all.into_iter().map(input).collect()
}

/// Returns expressions that must have no result at their times.
fn assertions(samples: &[Sample]) -> Vec<Value> {
    let (mut tracker, mut assertions) = (Tracker::default(), Vec::new());
    for sample in samples {
        tracker.add(sample);
        let active = tracker
            .overdue(0)
            .map(|stuck| missing_alert(stuck, "pending|firing"));
        let firing = tracker
            .overdue(PENDING)
            .map(|stuck| missing_alert(stuck, "firing"));
        let expressions = active.chain(firing).chain(stale_alerts(&tracker));
        let time = format!("{}s", sample.second);
        assertions.extend(
            expressions.map(|expr| json!({"expr": expr, "eval_time": time, "exp_samples": []})),
        );
    }
    assertions
}

/// An alert counts if it is about this fsm, or has no label `fsm`.
fn missing_alert((fsm, work): (&str, Work), states: &str) -> String {
    let names = match work {
        Work::Commands => "CoracleFsmUnavailable",
        Work::Timers => "CoracleTimersOverdue|CoracleTimersDormant",
        Work::Messages | Work::Webhooks => "CoracleLinkFailing",
        Work::Moves => "CoracleMoveStalled",
    };
    format!("absent(ALERTS{{alertname=~'{names}',alertstate=~'{states}',fsm=~'{fsm}|'}})")
}

fn stale_alerts(tracker: &Tracker) -> Option<String> {
    let allowed = WINDOWS
        .iter()
        .filter(|(_, window)| !tracker.has_cleared(*window));
    let allowed = Vec::from_iter(allowed.map(|(name, _)| *name)).join("|");
    tracker
        .has_cleared(0)
        .then(|| format!("ALERTS{{alertname!~'{allowed}'}}"))
}
