//! Reports link activity that the timer log of `coracle dev` omits: outcomes without a callback, and delivery errors.

use std::time::Duration;

use coracle_client::{Client, FsmLinks, FsmTimers, OutgoingLink};
use coracle_contract::{MessageOutcome, printable};
use tokio::time::sleep;

use super::super::console;
use super::links;

/// The interval between polls of an fsm's links and timers.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Polls an fsm and prints changes until the future is dropped. After a failed poll, the next poll catches up.
pub(super) async fn follow(client: Client, fsm: &'static str) {
    let (mut links, mut timers) = (FsmLinks::default(), FsmTimers::default());
    let say = |line: String| console::message(&printable(&line));
    loop {
        sleep(POLL_INTERVAL).await;
        if let Ok(now) = client.links(fsm).await {
            for link in &now.outgoing {
                for line in
                    describe_changes(&links.link(&link.name).cloned().unwrap_or_default(), link)
                {
                    say(format!("link {} of {fsm}: {line}", link.name));
                }
            }
            links = now;
        }
        if let Ok(now) = client.fsm(fsm).timers().await {
            for failed in now
                .failures
                .iter()
                .filter(|failure| !timers.failures.contains(failure))
            {
                if let Some(remedy) = failed
                    .reason
                    .as_ref()
                    .and_then(|reason| links::remedy(fsm, reason))
                {
                    say(format!(
                        "the timer {} of {fsm} waits for a link: {remedy}",
                        failed.method
                    ));
                }
            }
            timers = now;
        }
    }
}

/// Describes the changes between two polls of a link.
fn describe_changes(before: &OutgoingLink, now: &OutgoingLink) -> Vec<String> {
    let (mut lines, mut counts, mut reason) = (Vec::new(), Vec::new(), None);
    for outcome in MessageOutcome::ALL {
        let [old, new] =
            [before, now].map(|link| link.outcomes.get(outcome.name()).copied().unwrap_or(0));
        if new > old {
            counts.push(format!("{} {}", new - old, outcome.name()));
            reason = now
                .last_reason
                .as_ref()
                .filter(|_| outcome != MessageOutcome::Ok);
        }
    }
    if !counts.is_empty() {
        let reason = reason
            .map(|reason| format!(" ({reason})"))
            .unwrap_or_default();
        lines.push(format!("answered {}{reason}", counts.join(", ")));
    }
    if let Some(error) = now
        .last_error
        .as_ref()
        .filter(|_| now.last_error != before.last_error)
    {
        lines.push(format!("{error}; retrying"));
    }
    if now.dormant_answers > before.dormant_answers {
        lines.push(
            "the callback for an answer failed; the answer will be delivered again to the next build"
                .into(),
        );
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_new_is_told() {
        let mut first = OutgoingLink::default();
        first.outcomes = [("ok".into(), 2), ("refused".into(), 1)].into();
        (first.last_reason, first.last_error) = (Some("closed".into()), Some("no response".into()));
        let expected = ["answered 2 ok, 1 refused (closed)", "no response; retrying"];
        assert_eq!(describe_changes(&OutgoingLink::default(), &first), expected);
        let mut second = first.clone();
        second.outcomes.insert("ok".into(), 3);
        assert_eq!(describe_changes(&first, &second), ["answered 1 ok"]);
    }
}
