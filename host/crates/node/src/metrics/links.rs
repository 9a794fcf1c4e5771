//! The links of the fsms that this node leads. A follower that lags would show backlogs that are long gone.
//!
//! A *link* is a queue on which an fsm sends messages to one receiver. Its *backlog* is the messages whose delivery
//! result is not known yet.

use coracle_client::{FsmLinks, LinkState, OutgoingLink, PausedEnd};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;

use super::catalogue::{Catalogue, set};
use super::labels::Fsm;

/// The maximum number of links per fsm with their own series.
const MAX_LABELLED_LINKS: usize = 16;

/// The label shared by links beyond `MAX_LABELLED_LINKS`.
const OTHER: &str = "_other";

/// Folds a link into the accumulated value for its label.
type Fold = fn(u64, &OutgoingLink) -> u64;

const GAUGES: [(&str, &str, Fold); 7] = [
    (
        "link_backlog_messages",
        "Messages sent on the link whose delivery result is not known yet",
        |sum, link| sum + link.backlog,
    ),
    (
        "link_backlog_bytes",
        "Queue space used by the backlog",
        |sum, link| sum + link.backlog_bytes,
    ),
    (
        "link_backlog_age_seconds",
        "Age of the oldest message in the backlog; 0 while the sender or the receiver is paused",
        |oldest, link| {
            oldest.max(link.age_ms.filter(|_| link.paused.is_none()).unwrap_or(0) / 1000)
        },
    ),
    (
        "link_full",
        "1 while commands wait for space in the queue",
        |any, link| any | u64::from(link.full && link.paused != Some(PausedEnd::Sender)),
    ),
    (
        "link_held",
        "1 while the link is held (paused) at the sender",
        |any, link| any | u64::from(link.state == LinkState::Held),
    ),
    (
        "link_failing",
        "1 if the last delivery attempt failed",
        |any, link| any | u64::from(link.last_error.is_some() && link.paused.is_none()),
    ),
    (
        "link_dormant_answers",
        "Responses to messages that are kept for a retry because the sender's callback failed",
        |sum, link| sum + link.dormant_answers,
    ),
];

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Link {
    fsm: String,
    link: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct LinkOutcome {
    fsm: String,
    link: String,
    outcome: String,
}

#[derive(Debug)]
pub(super) struct Links {
    gauges: [(Family<Link, Gauge>, Fold); GAUGES.len()],
    outcomes: Family<LinkOutcome, Counter>,
    held_incoming: Family<Fsm, Gauge>,
}

impl Links {
    pub(super) fn new(c: &mut Catalogue) -> Self {
        Self {
            gauges: GAUGES.map(|(name, help, fold)| (c.gauges(name, help), fold)),
            outcomes: c.counters(
                "link_messages",
                "Messages completed since the link was created, by outcome",
            ),
            held_incoming: c.gauges(
                "link_held_incoming",
                "Incoming links that are held (paused) at this fsm",
            ),
        }
    }

    pub(super) fn update(&self, led: &[FsmLinks]) {
        self.gauges.iter().for_each(|(family, _)| family.clear());
        self.outcomes.clear();
        self.held_incoming.clear();
        for links in led {
            for (at, link) in links.outgoing.iter().enumerate() {
                let label = if at < MAX_LABELLED_LINKS {
                    link.name.as_str()
                } else {
                    OTHER
                };
                self.add(&links.fsm, label, link);
            }
            let held = links
                .incoming
                .iter()
                .filter(|link| link.state == LinkState::Held);
            let fsm = links.fsm.clone();
            set(&self.held_incoming, &Fsm { fsm }, held.count() as u64);
        }
    }

    fn add(&self, fsm: &str, label: &str, link: &OutgoingLink) {
        let labels = Link {
            fsm: fsm.into(),
            link: label.into(),
        };
        for (family, fold) in &self.gauges {
            let so_far = family.get_or_create(&labels).get().unsigned_abs();
            set(family, &labels, fold(so_far, link));
        }
        for (outcome, count) in &link.outcomes {
            let labels = LinkOutcome {
                fsm: fsm.into(),
                link: label.into(),
                outcome: outcome.clone(),
            };
            self.outcomes.get_or_create(&labels).inc_by(*count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::{Metrics, NodeSample};

    #[test]
    fn links_beyond_the_limit_share_a_series_and_none_outlives_its_link() {
        let mut links = FsmLinks::default();
        links.fsm = "bank".into();
        for number in 0..MAX_LABELLED_LINKS + 3 {
            let mut link = OutgoingLink::default();
            (link.name, link.backlog, link.age_ms) = (format!("l{number}"), 2, Some(7000));
            link.outcomes.insert("ok".into(), 5);
            links.outgoing.push(link);
        }
        let metrics = Metrics::new();
        let text = metrics.encode(&NodeSample {
            links: vec![links],
            ..NodeSample::default()
        });
        for line in [
            r#"coracle_link_backlog_messages{fsm="bank",link="l0"} 2"#,
            r#"coracle_link_backlog_messages{fsm="bank",link="_other"} 6"#,
            r#"coracle_link_backlog_age_seconds{fsm="bank",link="_other"} 7"#,
            r#"coracle_link_messages_total{fsm="bank",link="_other",outcome="ok"} 15"#,
        ] {
            assert!(text.lines().any(|actual| actual == line), "{line}");
        }
        assert_eq!(
            text.matches("coracle_link_full{").count(),
            MAX_LABELLED_LINKS + 1
        );
        assert!(!metrics.encode(&NodeSample::default()).contains("bank"));
    }
}
