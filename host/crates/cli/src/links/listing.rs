//! Formats links as tables, followed by warnings about links that need attention.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_client::{FsmLinks, IncomingLink, LinkState, OutgoingLink, PausedEnd, StatusReport};
use coracle_contract::printable;

use crate::{console, times};

const OUTGOING: [&str; 9] = [
    "SENDER", "LINK", "TO", "STATE", "SENT", "BACKLOG", "BYTES", "AGE", "ANSWERS",
];
const INCOMING: [&str; 5] = ["RECEIVER", "LINK", "FROM", "STATE", "RECEIVED"];

/// Formats an fsm's outgoing and incoming links. Returns `None` if it has no links.
pub(crate) fn of_fsm(links: &FsmLinks) -> Option<String> {
    let incoming = links
        .incoming
        .iter()
        .map(|link| incoming_row(&links.fsm, link));
    paragraphs(&[
        table(&OUTGOING, outgoing_rows(links)),
        table(&INCOMING, incoming),
        notes(links).join("\n"),
    ])
}

/// Formats each link of the cluster once, using the report of the sender's leader or else its most current replica.
pub(crate) fn of_cluster<'a>(reports: impl Iterator<Item = &'a StatusReport>) -> Option<String> {
    let mut all = Vec::new();
    for report in reports {
        for links in &report.links {
            let at = report.fsms.binary_search_by(|fsm| fsm.name.cmp(&links.fsm));
            let fsm = at.ok().map(|at| &report.fsms[at]);
            let rank =
                fsm.map(|fsm| (fsm.term, fsm.leader == Some(report.node), fsm.applied_index));
            all.push((rank, links));
        }
    }
    all.sort_by_key(|(rank, _)| *rank);
    let mut best = BTreeMap::new();
    for (_, links) in all {
        best.insert(&links.fsm, links);
    }
    paragraphs(&[
        table(&OUTGOING, best.values().copied().flat_map(outgoing_rows)),
        Vec::from_iter(best.values().copied().flat_map(notes)).join("\n"),
    ])
}

fn paragraphs(all: &[String]) -> Option<String> {
    let filled = Vec::from_iter(
        all.iter()
            .map(String::as_str)
            .filter(|text| !text.is_empty()),
    );
    (!filled.is_empty()).then(|| filled.join("\n\n"))
}

/// Formats a table, or returns an empty string if there are no rows.
fn table(head: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let head = head.iter().map(|title| (*title).to_owned()).collect();
    let rows = Vec::from_iter(std::iter::once(head).chain(rows));
    match rows.len() {
        1 => String::new(),
        _ => console::table(&rows),
    }
}

fn outgoing_rows(links: &FsmLinks) -> impl Iterator<Item = Vec<String>> {
    links.outgoing.iter().map(|link| {
        let to = link.to.as_deref().or(link.origin.as_deref());
        let age = link.age_ms.map(Duration::from_millis).map(times::span);
        vec![
            links.fsm.clone(),
            link.name.clone(),
            to.unwrap_or(if link.hook { "(hook)" } else { "-" }).into(),
            link.state.to_string(),
            link.sent.to_string(),
            link.backlog.to_string(),
            format!("{}/{}", link.backlog_bytes, link.queue_bytes),
            age.unwrap_or_else(|| "-".into()),
            link.answers.to_string(),
        ]
    })
}

fn incoming_row(fsm: &str, link: &IncomingLink) -> Vec<String> {
    vec![
        fsm.into(),
        link.name.clone(),
        link.from.as_deref().unwrap_or("-").into(),
        link.state.to_string(),
        link.received.to_string(),
    ]
}

fn notes(links: &FsmLinks) -> Vec<String> {
    let fsm = &links.fsm;
    let outgoing = links
        .outgoing
        .iter()
        .flat_map(|link| outgoing_notes(fsm, link));
    let held = links
        .incoming
        .iter()
        .filter(|link| link.state == LinkState::Held);
    let held = held.filter_map(|link| {
        let (sender, name) = (link.from.as_ref()?, &link.name);
        Some(format!(
            "warning: link {name} of {sender} is held by {fsm}; {}; if {fsm} is a copy, remove the link with \
             `coracle fsm unlink {fsm} {name} --from {sender}`",
            resume_hint(sender, name)
        ))
    });
    let all = outgoing.chain(held);
    all.map(|note| printable(&note).into_owned()).collect()
}

fn outgoing_notes(fsm: &str, link: &OutgoingLink) -> Vec<String> {
    let (name, dormant) = (&link.name, link.dormant_answers);
    let why = match link.hold_reason.as_deref() {
        Some("restored") => ", since its sender may have reverted to an earlier state",
        Some("rejected") => ", since its receiver may have received different messages",
        _ => "",
    };
    // In a copied fsm, linking by name alone would connect to the original fsm's receiver.
    let remedy = match link.to.is_none() && link.origin.is_none() {
        true => format!(
            "run `coracle fsm link {fsm} {name}` with --to or --url to specify the receiver, or remove the link"
        ),
        false => resume_hint(fsm, name),
    };
    let warnings = [
        (link.state == LinkState::Held).then(|| format!("is held{why}; {remedy}")),
        link.full.then(|| "has a full queue, so commands that send on it have to wait".into()),
        link.last_error.as_ref().map(|error| format!("failed its last delivery attempt: {error}")),
        (dormant > 0).then(|| {
            format!("has dormant answers (their callback failed): {dormant}; `coracle fsm link {fsm} {name} \
                 --retry` retries them")
        }),
        (link.failed_messages > 0).then(|| {
            format!("has failed messages: {}; `coracle failed list {fsm}` shows them", link.failed_messages)
        }),
    ];
    let warnings = warnings.into_iter().flatten();
    let warnings = warnings.map(|warning| format!("warning: link {name} of {fsm} {warning}"));
    let reason = link.last_reason.iter().map(|reason| {
        let outcomes = link.outcomes.iter().filter(|(_, count)| **count > 0);
        let outcomes = Vec::from_iter(outcomes.map(|(word, count)| format!("{count} {word}")));
        format!(
            "link {name} of {fsm}: {}; the last reason: {reason}",
            outcomes.join(", ")
        )
    });
    let paused = link.paused.map(|end| {
        let end = if end == PausedEnd::Sender {
            "sender"
        } else {
            "receiver"
        };
        format!("link {name} of {fsm}: its messages wait, because the {end} is paused")
    });
    warnings.chain(paused).chain(reason).collect()
}

fn resume_hint(fsm: &str, link: &str) -> String {
    format!(
        "`coracle fsm link {fsm} {link}` resumes the link, or reports which messages may be lost or duplicated"
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn failing(error: &str) -> FsmLinks {
        let (mut links, mut link) = (FsmLinks::default(), OutgoingLink::default());
        (link.name, link.to, link.state) = ("out".into(), Some("b".into()), LinkState::Open);
        (link.sent, link.backlog, link.age_ms) = (9, 2, Some(61_500));
        (link.backlog_bytes, link.queue_bytes) = (600, 1024);
        link.last_error = Some(error.into());
        (links.fsm, links.outgoing) = ("a".into(), vec![link]);
        links
    }

    #[test]
    fn a_link_has_its_backlog_and_an_error_that_gives_the_terminal_no_orders() {
        assert_eq!(of_fsm(&FsmLinks::default()), None);
        assert_eq!(
            of_fsm(&failing("x\n\u{1b}[2J")).unwrap(),
            "SENDER  LINK  TO  STATE  SENT  BACKLOG  BYTES     AGE    ANSWERS\n\
             a       out   b   open   9     2        600/1024  1m 1s  0\n\n\
             warning: link out of a failed its last delivery attempt: x\\n\\u{1b}[2J"
        );
    }

    #[test]
    fn the_status_shows_a_link_as_its_leader_has_it() {
        let reports: [StatusReport; 3] = [1, 2, 3].map(|node| {
            let fsm = json!({"name": "a", "group": 1, "state": "running", "leader": 2, "term": 1, "plugin": "",
                "applied_index": node, "first_index": 1, "snapshot_index": 0, "chain": "", "chains": []});
            let links = failing(&format!("n{node}"));
            let report = json!({"node": node, "leader": 1, "term": 1, "fsms": [fsm], "links": [links]});
            serde_json::from_value(report).unwrap()
        });
        assert_eq!(of_cluster(reports.iter()), of_fsm(&failing("n2")));
    }
}
