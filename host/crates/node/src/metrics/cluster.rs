//! The availability and stuck work of all fsms. Every node exports these series, so they outlive an fsm's replicas.

use coracle_client::Availability;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;

use super::NodeSample;
use super::catalogue::{Catalogue, set};

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByAvailability {
    availability: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByFsm {
    fsm: String,
    availability: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByKind {
    kind: &'static str,
}

#[derive(Debug)]
pub(super) struct Cluster {
    fsms: Family<ByAvailability, Gauge>,
    availability: Family<ByFsm, Gauge>,
    work_problems: Family<ByKind, Gauge>,
}

impl Cluster {
    pub(super) fn new(catalogue: &mut Catalogue) -> Self {
        Self {
            fsms: catalogue.gauges("cluster_fsms", "Fsms of the cluster, by availability"),
            availability: catalogue.gauges(
                "fsm_availability",
                "1 if the fsm is in the state that the availability label names, otherwise 0",
            ),
            work_problems: catalogue
                .gauges("cluster_work_problems", "Fsms with stuck or failed work"),
        }
    }

    pub(super) fn update(&self, sample: &NodeSample) {
        let counts = sample.availability.counts();
        self.availability.clear();
        for (availability, count) in [
            (Availability::Available, counts.available),
            (Availability::UnderReplicated, counts.under_replicated),
            (Availability::Unavailable, counts.unavailable),
            (Availability::Unknown, counts.unknown),
        ] {
            let labels = ByAvailability {
                availability: availability.to_string(),
            };
            set(&self.fsms, &labels, count);
            for fsm in sample
                .named
                .iter()
                .filter_map(|(name, _)| sample.availability.get(name))
            {
                let labels = ByFsm {
                    fsm: fsm.name.clone(),
                    availability: availability.to_string(),
                };
                set(
                    &self.availability,
                    &labels,
                    u64::from(fsm.availability == availability),
                );
            }
        }
        for &(kind, count) in &sample.work_problems {
            set(&self.work_problems, &ByKind { kind }, count as u64);
        }
    }
}
