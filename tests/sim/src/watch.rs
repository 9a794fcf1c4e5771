//! The steward of a node, what it sees, and when it looks.

use coracle_driver::directory::Founder;
use coracle_driver::steward::{Address, Reconciler, ReconcilerConfig, View};
use coracle_proto::{Index, NodeId};

/// Name of the cluster.
const CLUSTER: &str = "simulated";

/// What a running process has of its steward.
#[derive(Debug)]
pub(crate) struct Watch {
    /// It decides.
    pub(crate) steward: Reconciler,
    /// What it was shown last, and what it will be shown.
    pub(crate) view: View,
    /// When it looks next.
    pub(crate) next: Option<u64>,
    /// It is looking: that may take some time.
    pub(crate) looks: bool,
}

impl Watch {
    /// The steward of a node whose group 0 had applied `mark` in its last life, in a cluster that these
    /// nodes found. `moved`: what it announces, in a run in which that changes.
    pub(crate) fn new(node: NodeId, mark: Index, founders: u64, moved: Option<Address>) -> Self {
        let spec = crate::spec();
        let config = ReconcilerConfig {
            node,
            mark,
            cluster: CLUSTER.into(),
            founders: (1..=founders).map(founder).collect(),
            admin: None,
            moved,
            contract: spec.contract,
            epoch: spec.epoch,
        };
        Self {
            steward: Reconciler::new(config),
            view: View::default(),
            next: None,
            looks: false,
        }
    }
}

fn founder(node: u64) -> Founder {
    let (quic, http) = addresses(node);
    let node = NodeId(node);
    Founder { node, quic, http }
}

/// Where a machine is reached.
pub(crate) fn addresses(machine: u64) -> (String, String) {
    let address = |port| format!("10.0.0.{machine}:{port}");
    (address(7400), format!("http://{}", address(7401)))
}
