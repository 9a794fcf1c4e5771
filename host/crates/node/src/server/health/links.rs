//! Health findings for stalled links.
//!
//! A *link* is a queue on which an fsm sends messages to one receiver. A *held* link is paused until an operator
//! resumes it, because one side may have reverted to an earlier state. A *dormant answer* is a delivery result that is
//! kept because the sender's callback failed.

use std::collections::BTreeSet;
use std::time::Duration;

use coracle_client::{
    Condition, Finding, FsmLinks, Health, IncomingLink, LinkState, OutgoingLink, PausedEnd,
};

use super::Survey;

/// The maximum number of link findings per node.
const MAX_NAMED: usize = 16;

/// The age of the oldest message at which a backlog is reported. The alert uses the same value.
const OLD_BACKLOG: Duration = Duration::from_secs(300);

/// The shorter grace period that applies while deliveries fail. The alert uses the same value.
const FAILING_BACKLOG: Duration = Duration::from_secs(60);

/// Whether the oldest message of a link has exceeded its grace period. Messages that wait for a paused fsm have none.
pub(super) fn is_stuck(link: &OutgoingLink) -> bool {
    let grace = if link.last_error.is_some() {
        FAILING_BACKLOG
    } else {
        OLD_BACKLOG
    };
    link.paused.is_none() && Duration::from_millis(link.age_ms.unwrap_or(0)) >= grace
}

/// Returns the link problems of the fsms that a node leads. `locked` names the members of operations in progress.
pub(super) fn findings(
    led: impl Iterator<Item = FsmLinks>,
    locked: &BTreeSet<&str>,
) -> Vec<Finding> {
    let mut found = Vec::new();
    for mut links in led {
        let fsm = links.fsm.as_str();
        // A restore holds links until all its members have switched, so advice to link again would be premature.
        let awaits_operation = |state: LinkState, peer: Option<&str>| {
            state == LinkState::Held
                && (locked.contains(fsm) || peer.is_some_and(|peer| locked.contains(peer)))
        };
        links
            .outgoing
            .retain(|link| !awaits_operation(link.state, link.to.as_deref()));
        links
            .incoming
            .retain(|link| !awaits_operation(link.state, link.from.as_deref()));
        let outgoing = links
            .outgoing
            .iter()
            .flat_map(|link| [queue_finding(fsm, link), answers_finding(fsm, link)]);
        let incoming = links
            .incoming
            .iter()
            .map(|link| receiver_finding(fsm, link));
        found.extend(outgoing.chain(incoming).flatten().enumerate());
    }
    // Interleave the fsms, so that one with many links does not crowd out the others.
    found.sort_by_key(|(turn, _)| *turn);
    let rest = found.len().saturating_sub(MAX_NAMED);
    let rest = (rest > 0).then(|| {
        let problem = format!("further problems with links: {rest}");
        finding(problem, "`coracle status` lists all links".into())
    });
    let named = found
        .into_iter()
        .take(MAX_NAMED)
        .map(|(_, finding)| finding);
    named.chain(rest).collect()
}

/// Adds the link findings that the leaders have reported.
pub(super) fn add(health: &mut Health, survey: &Survey) {
    for finding in survey.values().flat_map(|report| &report.links) {
        health.condition = health.condition.max(finding.condition);
        health.findings.push(finding.clone());
    }
}

fn finding(problem: String, remedy: String) -> Finding {
    Finding::new(Condition::Degraded, problem, remedy).with_lasting(true)
}

fn queue_finding(fsm: &str, link: &OutgoingLink) -> Option<Finding> {
    let name = &link.name;
    let age = Duration::from_millis(link.age_ms.unwrap_or(0));
    let (state, remedy) = if link.state == LinkState::Held {
        // In a copy, linking by the name alone would lead to the original's receiver.
        let remedy = match link.to.is_none() && link.origin.is_none() {
            true => format!(
                "specify the receiver with --to or --url of `coracle fsm link {fsm} {name}`, or remove the link"
            ),
            false => resume_hint(fsm, name),
        };
        ("is held", remedy)
    } else if link.full && link.paused != Some(PausedEnd::Sender) {
        let remedy = format!(
            "commands that send on this link must wait; `coracle fsm links {fsm}` shows whether the queue is \
             draining, and `--queue-bytes` of `coracle fsm link` enlarges it"
        );
        ("has a full queue", remedy)
    } else if is_stuck(link) {
        let remedy = format!(
            "fix the receiver, then run `coracle fsm link {fsm} {name} --retry`; `--give-up` abandons the queued \
             messages with the outcome `unknown`"
        );
        ("is behind", remedy)
    } else {
        return None;
    };
    let mut problem = format!("{fsm}: its link {name} {state}");
    if link.backlog > 0 {
        problem += &format!(
            ", with a backlog of {} that is {} s old",
            link.backlog,
            age.as_secs()
        );
    }
    if let Some(error) = &link.last_error {
        problem += &format!(": {error}");
    }
    Some(finding(problem, remedy))
}

fn answers_finding(fsm: &str, link: &OutgoingLink) -> Option<Finding> {
    let (name, count) = (&link.name, link.dormant_answers);
    (count > 0).then(|| {
        finding(
            format!("{fsm}: its link {name} has dormant answers: {count}"),
            format!("dormant answers are responses whose callback failed, and `coracle fsm show {fsm}` shows why; \
                 fix the cause, then run `coracle fsm link {fsm} {name} --retry`"),
        )
    })
}

fn receiver_finding(fsm: &str, link: &IncomingLink) -> Option<Finding> {
    let (sender, name) = (link.from.as_ref()?, &link.name);
    (link.state == LinkState::Held).then(|| {
        finding(
            format!("{fsm}: the link {name} from {sender} is held"),
            format!(
                "{}; if this fsm is a restored copy, `coracle fsm unlink {fsm} {name} --from {sender}` removes \
                 the link",
                resume_hint(sender, name)
            ),
        )
    })
}

fn resume_hint(fsm: &str, link: &str) -> String {
    format!(
        "`coracle fsm link {fsm} {link}` resumes the link, or reports which messages may be lost or duplicated"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An fsm with a busy link that is healthy apart from the given change.
    fn sender(fsm: &str, change: fn(&mut OutgoingLink)) -> FsmLinks {
        let (mut links, mut link) = (FsmLinks::default(), OutgoingLink::default());
        (link.name, link.state) = ("out".into(), LinkState::Open);
        (link.backlog, link.age_ms, link.answers) = (3, Some(299_999), 1);
        link.last_reason = Some("a machine's words".into());
        change(&mut link);
        (links.fsm, links.outgoing) = (fsm.into(), vec![link]);
        links
    }

    fn problems<const N: usize>(led: [FsmLinks; N]) -> Vec<String> {
        let found = findings(led.into_iter(), &BTreeSet::new());
        assert!(found.iter().all(|finding| finding.lasting));
        found.into_iter().map(|finding| finding.problem).collect()
    }

    #[test]
    fn each_trouble_is_named_and_a_busy_link_is_not() {
        let (mut receiver, mut end) = (sender("e", |_| {}), IncomingLink::default());
        (end.from, end.name, end.state) = (Some("a".into()), "in".into(), LinkState::Held);
        receiver.incoming.push(end);
        let led = [
            sender("a", |link| {
                (link.state, link.backlog) = (LinkState::Held, 0)
            }),
            sender("b", |link| link.full = true),
            sender("c", |link| {
                (link.age_ms, link.last_error) = (Some(300_000), Some("no leader".into()))
            }),
            sender("d", |link| link.dormant_answers = 1),
            receiver,
        ];
        let wanted = [
            "a: its link out is held",
            "b: its link out has a full queue, with a backlog of 3 that is 299 s old",
            "c: its link out is behind, with a backlog of 3 that is 300 s old: no leader",
            "d: its link out has dormant answers: 1",
            "e: the link in from a is held",
        ];
        assert_eq!(problems(led), wanted);
    }

    #[test]
    fn a_pause_excuses_a_backlog_but_not_the_full_queue_of_a_running_sender() {
        for (end, full, count) in [
            (PausedEnd::Receiver, false, 0),
            (PausedEnd::Receiver, true, 1),
            (PausedEnd::Sender, true, 0),
        ] {
            let mut waiting = sender("a", |link| link.age_ms = Some(999_000));
            (waiting.outgoing[0].paused, waiting.outgoing[0].full) = (Some(end), full);
            assert_eq!(problems([waiting]).len(), count, "{end:?} {full}");
        }
    }

    #[test]
    fn a_failing_link_is_named_after_a_minute() {
        let mut failing = sender("a", |link| link.last_error = Some("503".into()));
        for (age_ms, count) in [(59_999, 0), (60_000, 1)] {
            failing.outgoing[0].age_ms = Some(age_ms);
            assert_eq!(problems([failing.clone()]).len(), count);
        }
    }

    #[test]
    fn linking_again_is_not_advised_while_either_end_is_being_restored() {
        for (restored, count) in [("a", 0), ("b", 0), ("other", 1)] {
            let held = sender("a", |link| {
                (link.state, link.to) = (LinkState::Held, Some("b".into()))
            });
            assert_eq!(
                findings([held].into_iter(), &[restored].into()).len(),
                count
            );
        }
    }

    #[test]
    fn an_fsm_with_many_links_hides_no_other() {
        let [mut many, one] = ["many", "one"].map(|fsm| sender(fsm, |link| link.full = true));
        many.outgoing = vec![many.outgoing[0].clone(); MAX_NAMED + 4];
        let found = problems([many, one]);
        assert!(found[1].starts_with("one: "));
        assert_eq!(found[MAX_NAMED..], ["further problems with links: 5"]);
    }
}
