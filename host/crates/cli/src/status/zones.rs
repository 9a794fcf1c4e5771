//! The lines of `coracle status` about the voters' zones and the `raft.commit_zones` rule.

use std::collections::{BTreeMap, BTreeSet};

use coracle_client::{StatusReport, ZoneStatus};
use coracle_contract::printable;

/// The maximum number of fsms named in a warning. Further fsms are only counted.
const MAX_NAMED_FSMS: usize = 5;

/// Returns the zone lines that follow the node table, based on the nodes that responded.
pub(super) fn lines(reports: &[&StatusReport]) -> Vec<String> {
    let statuses = || reports.iter().filter_map(|report| report.zones.as_ref());
    let mut voters: BTreeMap<u64, Option<&str>> = BTreeMap::new();
    for voter in statuses().flat_map(|status| &status.voters) {
        let zone = voters.entry(voter.node).or_default();
        *zone = zone.or(voter.zone.as_deref());
    }
    if voters.is_empty() {
        return Vec::new();
    }
    let mut lines = vec![places(&voters)];
    let needed = statuses()
        .map(|status| status.commit_zones)
        .max()
        .unwrap_or(0);
    if needed > 1 {
        lines.extend(rule(needed, voters.into_keys().collect(), reports));
        lines.extend(
            reports
                .iter()
                .filter_map(|report| stalled(report.node, report.zones.as_ref()?)),
        );
    }
    lines
        .iter()
        .map(|line| printable(line).into_owned())
        .collect()
}

fn places(voters: &BTreeMap<u64, Option<&str>>) -> String {
    let places = voters.iter().map(|(node, zone)| match zone {
        Some(zone) => format!("n{node} in {zone}"),
        None => format!("n{node} in no known zone"),
    });
    format!("voters: {}", places.collect::<Vec<_>>().join(", "))
}

/// Reports whether all voters require `needed` zones. Each leader uses its own setting, so the rule holds only if every
/// voter has it.
fn rule(needed: u64, mut unreported: BTreeSet<u64>, reports: &[&StatusReport]) -> Vec<String> {
    let mut noncompliant = BTreeSet::new();
    for report in reports {
        let keeps = report
            .zones
            .as_ref()
            .is_some_and(|zones| zones.commit_zones == needed);
        if unreported.remove(&report.node) && !keeps {
            noncompliant.insert(report.node);
        }
    }
    let rule = format!("commits wait for {needed} zones");
    let mut lines = Vec::new();
    if !noncompliant.is_empty() {
        lines.push(format!(
            "warning: {rule}, but not in groups led by {}: set raft.commit_zones there, after an upgrade if \
             necessary",
            names(&noncompliant)
        ));
    }
    if !unreported.is_empty() {
        let unreported = names(&unreported);
        lines.push(format!(
            "warning: {rule}, but it is not known whether that holds for {unreported} (no answer)"
        ));
    }
    if lines.is_empty() {
        lines.push(format!("{rule}: all voters enforce this rule"));
    }
    lines
}

fn stalled(node: u64, status: &ZoneStatus) -> Option<String> {
    let fsms = &status.stalled_fsms;
    let directory = status.directory_stalled.then(|| "the directory".to_owned());
    let more =
        (fsms.len() > MAX_NAMED_FSMS).then(|| format!("{} more", fsms.len() - MAX_NAMED_FSMS));
    let named = fsms.iter().take(MAX_NAMED_FSMS).cloned();
    let groups: Vec<String> = directory.into_iter().chain(named).chain(more).collect();
    (!groups.is_empty()).then(|| {
        format!(
            "warning: n{node} reaches too few zones to commit for {}: bring a zone back, or run \
             `coracle config set raft.commit_zones 0 --all-nodes`",
            groups.join(", ")
        )
    })
}

fn names(nodes: &BTreeSet<u64>) -> String {
    let names: Vec<String> = nodes.iter().map(|node| format!("n{node}")).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn report(node: u64, zones: &Value) -> StatusReport {
        let report = json!({"node": node, "leader": 1, "term": 1, "fsms": [], "zones": zones});
        serde_json::from_value(report).expect("a status")
    }

    fn zones(commit_zones: u64) -> Value {
        let voters = json!([{"node": 1, "zone": "a"}, {"node": 2, "zone": "b"}, {"node": 3}]);
        json!({"commit_zones": commit_zones, "voters": voters, "directory_stalled": false, "stalled_fsms": []})
    }

    #[test]
    fn a_cluster_without_zones_hears_nothing_of_them() {
        assert_eq!(lines(&[&report(1, &Value::Null)]), [""; 0]);
    }

    #[test]
    fn the_rule_is_said_to_hold_only_if_every_voter_has_said_so() {
        let [one, two, three] = [1, 2, 3].map(|node| report(node, &zones(2)));
        assert_eq!(
            lines(&[&one, &two, &three]),
            [
                "voters: n1 in a, n2 in b, n3 in no known zone",
                "commits wait for 2 zones: all voters enforce this rule"
            ]
        );
        assert!(lines(&[&one, &two])[1].ends_with("holds for n3 (no answer)"));
        let (off, older) = (report(2, &zones(0)), report(3, &Value::Null));
        assert!(lines(&[&one, &off, &older])[1].contains("not in groups led by n2, n3"));
    }
}
