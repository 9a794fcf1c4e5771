//! Rates and latencies by method, as the clients of this node see them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_client::Code;
use coracle_proto::GroupId;
use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::NodeSample;
use super::catalogue::Catalogue;

/// The maximum number of methods counted separately per fsm. The rest count as [`OTHER`].
const MAX_COUNTED_METHODS: usize = 32;
const OTHER: &str = "_other";

/// The upper bounds of all buckets but the last.
pub(crate) const BOUNDS_MS: [f64; 11] = [
    0.5, 1.0, 2.5, 5.0, 10.0, 25.0, 50.0, 100.0, 250.0, 1000.0, 5000.0,
];

/// Statistics for the calls completed since a node started.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Calls {
    /// The total number of calls.
    count: u64,
    /// The number of calls that the fsm refused.
    refused: u64,
    /// The number of calls that failed for any other reason.
    failed: u64,
    /// The total duration of the calls.
    seconds: f64,
    /// A non-cumulative latency histogram with the upper bounds `bounds_ms`. The last bucket is unbounded.
    buckets: [u64; BOUNDS_MS.len() + 1],
}

impl Calls {
    /// Records `count` calls with the same duration and outcome.
    pub(crate) fn count(&mut self, count: u64, problem: Option<Code>, took: Duration) {
        let seconds = took.as_secs_f64();
        self.count += count;
        self.seconds += seconds * count as f64;
        self.buckets[BOUNDS_MS.partition_point(|bound| *bound < seconds * 1e3)] += count;
        match problem {
            None => {}
            Some(Code::Refused) => self.refused += count,
            Some(_) => self.failed += count,
        }
    }

    /// Adds `other` with saturation, because its values may come from a peer.
    pub(crate) fn merge(&mut self, other: &Self) {
        self.seconds += other.seconds;
        let own = [&mut self.count, &mut self.refused, &mut self.failed]
            .into_iter()
            .chain(&mut self.buckets);
        let others = [other.count, other.refused, other.failed]
            .into_iter()
            .chain(other.buckets);
        own.zip(others)
            .for_each(|(own, more)| *own = own.saturating_add(more));
    }
}

/// Whether a call may change the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum CallKind {
    Command,
    Query,
}

/// The calls of one method.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub(crate) struct MethodCalls {
    /// The method's name. Empty for calls that are not in the fsm's schema.
    pub(crate) method: String,
    pub(crate) kind: CallKind,
    #[serde(flatten)]
    pub(crate) calls: Calls,
}

/// The calls of one fsm.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct ByMethod(pub(crate) Vec<MethodCalls>);

impl ByMethod {
    /// Returns a method's counters, creating them if necessary.
    pub(crate) fn of(&mut self, method: &str, kind: CallKind) -> &mut Calls {
        let found = self
            .0
            .iter()
            .position(|calls| calls.kind == kind && calls.method == method);
        if found.is_none() && self.0.len() >= MAX_COUNTED_METHODS && method != OTHER {
            return self.of(OTHER, kind);
        }
        let at = found.unwrap_or_else(|| {
            self.0.push(MethodCalls {
                method: method.to_owned(),
                kind,
                calls: Calls::default(),
            });
            self.0.len() - 1
        });
        &mut self.0[at].calls
    }
}

#[derive(Debug)]
pub(crate) struct Methods {
    groups: Mutex<BTreeMap<GroupId, ByMethod>>,
    shown: ScrapeCopy,
    /// The number of commands above the slow command threshold.
    pub(crate) slow: Counter,
}

/// A copy for the current scrape, so that encoding does not block commands.
type ScrapeCopy = Arc<Mutex<Vec<(String, ByMethod)>>>;

impl Methods {
    pub(super) fn new(c: &mut Catalogue) -> Self {
        let shown = ScrapeCopy::default();
        let series = |kind| Series(Arc::clone(&shown), kind);
        c.add(
            "counter",
            "method_calls",
            "Commands and queries received from clients by this node",
            series(MetricType::Counter),
        );
        c.add(
            "histogram",
            "method_seconds",
            "Latency of commands and queries, from admission to response",
            series(MetricType::Histogram),
        );
        Self {
            groups: Mutex::default(),
            slow: c.counter(
                "slow_commands",
                "Commands slower than metrics.slow_command_ms",
            ),
            shown,
        }
    }

    pub(crate) fn groups(&self) -> MutexGuard<'_, BTreeMap<GroupId, ByMethod>> {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn update(&self, sample: &NodeSample) {
        let copy = |(fsm, group): &(String, GroupId)| {
            Some((fsm.clone(), self.groups().get(group)?.clone()))
        };
        *self.shown.lock().unwrap_or_else(PoisonError::into_inner) =
            sample.named.iter().filter_map(copy).collect();
    }
}

/// The calls as counters, or as histograms.
#[derive(Debug, Clone)]
struct Series(ScrapeCopy, MetricType);

impl EncodeMetric for Series {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> std::fmt::Result {
        let shown = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let rows = shown
            .iter()
            .flat_map(|(fsm, all)| all.0.iter().map(move |calls| (fsm, calls)));
        for (
            fsm,
            MethodCalls {
                method,
                kind,
                calls,
            },
        ) in rows
        {
            let kind = match kind {
                CallKind::Command => ("kind", "command"),
                CallKind::Query => ("kind", "query"),
            };
            let (fsm, method) = (("fsm", fsm.as_str()), ("method", method.as_str()));
            if matches!(self.1, MetricType::Histogram) {
                let bounds = BOUNDS_MS
                    .iter()
                    .map(|bound| bound / 1e3)
                    .chain([f64::INFINITY]);
                let buckets: Vec<_> = bounds.zip(calls.buckets).collect();
                encoder
                    .encode_family(&[fsm, method, kind])?
                    .encode_histogram::<NoLabelSet>(calls.seconds, calls.count, &buckets, None)?;
                continue;
            }
            let ok = calls.count - calls.refused - calls.failed;
            for (result, count) in [
                ("ok", ok),
                ("refused", calls.refused),
                ("failed", calls.failed),
            ] {
                encoder
                    .encode_family(&[fsm, method, kind, ("result", result)])?
                    .encode_counter::<NoLabelSet, _, u64>(&count, None)?;
            }
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        self.1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn methods_beyond_the_limit_share_one_series() {
        let mut all = ByMethod::default();
        for number in (0..MAX_COUNTED_METHODS + 5).chain([0]) {
            all.of(&format!("m{number}"), CallKind::Command)
                .count(1, None, Duration::MAX);
        }
        assert_eq!(all.0.len(), MAX_COUNTED_METHODS + 1);
        assert_eq!(
            ["m0", OTHER].map(|method| all.of(method, CallKind::Command).count),
            [2, 5]
        );
    }
}
