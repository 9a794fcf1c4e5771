//! Methods and timers of an fsm, for people.

use coracle_client::{Client, FsmTimers};
use coracle_contract::{MethodKind, Schema, printable};

use super::call;
use super::times::moment;

/// The schema and the timers of an fsm; none if it has no methods, or nobody can say now.
pub(super) async fn of(client: &Client, name: &str) -> Option<(Schema, FsmTimers)> {
    let fsm = client.fsm(name);
    Some((call::schema(&fsm).await.ok()?, fsm.timers().await.ok()?))
}

/// A line for each method and topic.
pub(super) fn lines(schema: &Schema) -> Vec<String> {
    let methods = schema.methods.iter().map(|method| {
        let kind = match method.kind {
            MethodKind::Command => "command",
            MethodKind::Query => "query",
            MethodKind::Timer => "timer",
        };
        let doc = method
            .doc
            .lines()
            .next()
            .map(|it| format!("  # {}", printable(it)));
        format!("{kind:<8} {method}{}", doc.unwrap_or_default())
    });
    let topics = schema.events.iter();
    let topics = topics.map(|it| format!("event    {}: {}", printable(&it.topic), it.shape));
    methods.chain(topics).collect()
}

/// How many timers there are.
pub(super) fn summary(timers: &FsmTimers) -> String {
    let next = timers
        .next_ms
        .map(|due| format!(", the next at {}", moment(due / 1000)));
    format!("timers: {}{}", timers.pending, next.unwrap_or_default())
}

/// What has gone wrong with timers, if anything has.
pub(super) fn warning(timers: &FsmTimers) -> Option<String> {
    let (last, fsm) = (timers.failures.last()?, &timers.fsm);
    let reason = last
        .reason
        .as_ref()
        .map(|it| format!(": {it}"))
        .unwrap_or_default();
    let mut text = format!(
        "timers of {fsm} that have failed: {}; the last was `{}`, due at {} ({}{reason})",
        timers.failed,
        last.method,
        moment(last.due_ms / 1000),
        last.code
    );
    if timers.dormant > 0 {
        text += &format!(
            "; {} will be tried again after an upgrade or a change of limits",
            timers.dormant
        );
    }
    Some(printable(&text).into_owned())
}
