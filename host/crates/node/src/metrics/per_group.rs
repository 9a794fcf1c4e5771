//! Per-group histograms, recorded by group id and labelled with the fsm's name at scrape time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle_proto::GroupId;
use prometheus_client::encoding::{EncodeMetric, MetricEncoder};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::histogram::Histogram;

use super::catalogue::seconds;
use super::labels::Fsm;

/// Histograms of the groups of this node.
#[derive(Debug, Clone, Default)]
pub(crate) struct PerGroup(Arc<Mutex<Groups>>);

#[derive(Debug, Default)]
struct Groups {
    all: BTreeMap<GroupId, Histogram>,
    shown: BTreeMap<GroupId, String>,
}

impl PerGroup {
    /// Returns a group's histogram, creating it if necessary.
    pub(crate) fn of(&self, group: GroupId) -> Histogram {
        let mut groups = self.groups();
        groups.all.entry(group).or_insert_with(seconds).clone()
    }

    /// Sets the exported groups and their names.
    pub(super) fn update(&self, shown: BTreeMap<GroupId, String>) {
        self.groups().shown = shown;
    }

    pub(super) fn forget(&self, group: GroupId) {
        self.groups().all.remove(&group);
    }

    fn groups(&self) -> MutexGuard<'_, Groups> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl EncodeMetric for PerGroup {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> std::fmt::Result {
        let groups = self.groups();
        for (group, name) in &groups.shown {
            if let Some(histogram) = groups.all.get(group) {
                let labels = Fsm { fsm: name.clone() };
                histogram.encode(encoder.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode;
    use prometheus_client::registry::Registry;

    use super::*;

    #[test]
    fn times_are_kept_while_they_are_not_shown_and_go_with_their_replica() {
        let (times, mut registry) = (PerGroup::default(), Registry::default());
        registry.register("times", "", times.clone());
        let names = [(GroupId(1), "stays".into()), (GroupId(2), "goes".into())];
        for (group, _) in &names {
            times.of(*group).observe(1.0);
        }
        times.update(BTreeMap::new());
        times.forget(GroupId(2));
        times.update(names.into());
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        assert!(text.contains("times_count{fsm=\"stays\"} 1"), "{text}");
        assert!(!text.contains("goes"), "{text}");
    }
}
