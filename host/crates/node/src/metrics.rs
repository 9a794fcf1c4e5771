//! A node's metrics, exported as OpenMetrics text. Each node has its own [`Metrics`], even within one process.
//!
//! Counters and histograms are updated as events occur. State such as terms, indexes and sizes is read from a
//! [`NodeSample`] at scrape time.

mod api;
mod backups;
mod catalogue;
mod clock;
mod cluster;
mod events;
mod fsm;
mod labels;
mod links;
mod methods;
mod net;
mod per_group;
mod process;
mod raft;
mod sample;
mod store;
mod timeline;

use std::fmt;
use std::sync::{Mutex, PoisonError};

use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;

use catalogue::Catalogue;
use cluster::Cluster;
use links::Links;

pub(crate) use api::Api;
pub(crate) use backups::Backups;
pub(crate) use clock::Clock;
pub(crate) use events::Events;
pub(crate) use fsm::Fsms;
pub(crate) use labels::{Direction, Ended, Joined};
pub(crate) use methods::{BOUNDS_MS, ByMethod, CallKind, Calls, Methods};
pub(crate) use net::Net;
pub(crate) use process::Process;
pub(crate) use raft::Raft;
pub(crate) use sample::{GroupSample, NodeSample, PeerSample, StoreSample};
pub(crate) use store::Store;
pub(crate) use timeline::{Cost, Timeline};

/// Media type of the text.
pub(crate) const MEDIA_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The prefix of every metric name.
const PREFIX: &str = "coracle";

/// A node's metrics.
pub(crate) struct Metrics {
    registry: Registry,
    /// Serializes scrapes, each of which clears and refills the state gauges.
    scraping: Mutex<()>,
    /// Consensus.
    pub(crate) raft: Raft,
    /// The log and the disk.
    pub(crate) store: Store,
    /// State machines and plugins.
    pub(crate) fsms: Fsms,
    /// Calls by method.
    pub(crate) methods: Methods,
    links: Links,
    cluster: Cluster,
    /// The latency breakdown of recent entries.
    pub(crate) timeline: Timeline,
    /// Connections to peers.
    pub(crate) net: Net,
    /// HTTP and forwarding.
    pub(crate) api: Api,
    /// Events and subscribers.
    pub(crate) events: Events,
    /// The schedule of backups.
    pub(crate) backups: Backups,
    /// The clock.
    pub(crate) clock: Clock,
    /// The process.
    pub(crate) process: Process,
}

impl Metrics {
    /// Creates all metrics with zero values.
    pub(crate) fn new() -> Self {
        let mut catalogue = Catalogue::new(PREFIX);
        Self {
            raft: Raft::new(&mut catalogue),
            store: Store::new(&mut catalogue),
            fsms: Fsms::new(&mut catalogue),
            methods: Methods::new(&mut catalogue),
            links: Links::new(&mut catalogue),
            cluster: Cluster::new(&mut catalogue),
            timeline: Timeline::default(),
            net: Net::new(&mut catalogue),
            api: Api::new(&mut catalogue),
            events: Events::new(&mut catalogue),
            backups: Backups::new(&mut catalogue),
            clock: Clock::new(&mut catalogue),
            process: Process::new(&mut catalogue),
            scraping: Mutex::new(()),
            registry: catalogue.finish(),
        }
    }

    /// Encodes all metrics, taking the current state from `sample`.
    pub(crate) fn encode(&self, sample: &NodeSample) -> String {
        let _turn = self.scraping.lock().unwrap_or_else(PoisonError::into_inner);
        self.raft.update(sample);
        self.store.update(sample);
        self.fsms.update(sample);
        self.methods.update(sample);
        self.links.update(&sample.links);
        self.cluster.update(sample);
        self.net.update(sample);
        self.process.update(sample);
        let mut text = String::new();
        text::encode(&mut text, &self.registry)
            .expect("invariant: writing to a String cannot fail");
        text
    }
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// The page that lists every metric.
    const PAGE: &str = include_str!("../../../../docs/reference/metrics.md");

    /// Rows like "| `coracle_name` | counter | ... |".
    fn listed() -> BTreeMap<String, String> {
        let rows = PAGE.lines().filter(|line| line.starts_with("| `coracle_"));
        rows.map(|row| {
            let mut cells = row.split('|').skip(1).map(str::trim);
            let name = cells.next().unwrap_or_default().trim_matches('`');
            let name = name.split('{').next().unwrap_or_default().to_owned();
            (name, cells.next().unwrap_or_default().to_owned())
        })
        .collect()
    }

    #[test]
    fn the_page_lists_what_the_code_registers_and_nothing_else() {
        let mut catalogue = Catalogue::new(PREFIX);
        Raft::new(&mut catalogue);
        Store::new(&mut catalogue);
        Fsms::new(&mut catalogue);
        Methods::new(&mut catalogue);
        Links::new(&mut catalogue);
        Cluster::new(&mut catalogue);
        Net::new(&mut catalogue);
        Api::new(&mut catalogue);
        Events::new(&mut catalogue);
        Clock::new(&mut catalogue);
        Backups::new(&mut catalogue);
        Process::new(&mut catalogue);
        assert_eq!(listed(), *catalogue.names());
    }
}
