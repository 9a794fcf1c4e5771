//! Describes the data that a removal or a restore discards.

use std::time::Duration;

use coracle_client::{Client, ClientError, FailedWorkOptions};
use coracle_contract::printable;
use tokio::time::timeout;

use crate::display::count;

/// How long an fsm may take to describe itself. These commands must also work on fsms that do not answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// A description of an fsm's data. Parts for which the fsm did not respond are omitted.
#[derive(Debug)]
pub(super) struct Discards {
    /// The state, rows, timers and messages, as a phrase.
    pub(super) data: String,
    /// A phrase for each link, in either direction.
    pub(super) links: Vec<String>,
}

impl Discards {
    pub(super) async fn fetch(client: &Client, name: &str) -> Self {
        let fsm = client.fsm(name);
        let options = FailedWorkOptions::default();
        let (barrier, tables, timers, links, failed) = tokio::join!(
            answer(client.barrier(name)),
            answer(fsm.tables()),
            answer(fsm.timers()),
            answer(client.links(name)),
            answer(client.failed_work(name, &options)),
        );
        let state = match barrier {
            Some(barrier) => format!("its state up to log index {}", barrier.index),
            None => "whatever state its replicas have (the fsm did not answer)".to_owned(),
        };
        let links = links.unwrap_or_default();
        let counts: [(u64, &str); 5] = [
            (
                tables.iter().flatten().map(|table| table.rows).sum(),
                "table or index row",
            ),
            (timers.map_or(0, |timers| timers.pending), "timer"),
            (
                links.outgoing.iter().map(|link| link.backlog).sum(),
                "queued message",
            ),
            (
                links.outgoing.iter().map(|link| link.answers).sum(),
                "pending answer",
            ),
            (failed.map_or(0, |page| page.total), "failed call"),
        ];
        let present = counts.into_iter().filter(|(number, _)| *number > 0);
        let mut parts = vec![state];
        parts.extend(present.map(|(number, noun)| count(number, noun)));
        let outgoing = links.outgoing.iter().map(|link| {
            link_phrase(
                &link.name,
                "to",
                link.to.as_deref().or(link.origin.as_deref()),
            )
        });
        let incoming = links
            .incoming
            .iter()
            .map(|link| link_phrase(&link.name, "from", link.from.as_deref()));
        Self {
            data: parts.join(", "),
            links: outgoing.chain(incoming).collect(),
        }
    }
}

fn link_phrase(name: &str, direction: &str, other_end: Option<&str>) -> String {
    let other_end = other_end
        .map(|end| format!(" {direction} {end}"))
        .unwrap_or_default();
    printable(&format!("link {name}{other_end}")).into_owned()
}

pub(super) async fn answer<T>(request: impl Future<Output = Result<T, ClientError>>) -> Option<T> {
    timeout(ANSWER_TIMEOUT, request).await.ok()?.ok()
}
