//! The reconciler of a simulated node, with its input and its schedule.

use coracle_driver::directory::{DirectoryCommand, Founder};
use coracle_driver::steward::{Address, Reconciler, ReconcilerConfig, View};
use coracle_proto::{Index, NodeId};

/// Name of the cluster.
const CLUSTER: &str = "simulated";

/// The reconciler state of a running process.
#[derive(Debug)]
pub(crate) struct ReconcilerState {
    /// The production reconciler.
    pub(crate) steward: Reconciler,
    /// The reconciler's view of the node, which each pass updates.
    pub(crate) view: View,
    /// The time of the next pass.
    pub(crate) next: Option<u64>,
    /// Whether a pass is in progress. A pass can take simulated time.
    pub(crate) looks: bool,
}

impl ReconcilerState {
    /// Creates the reconciler of a node. `mark` is the index that group 0 had applied before the restart. `moved` is
    /// the address to announce, in runs where addresses change.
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

/// Makes a reconciler found its cluster as 0.4 did, without first adopting the cluster version.
pub(crate) fn without_version(command: DirectoryCommand, founders: u64) -> DirectoryCommand {
    match command {
        DirectoryCommand::UseFeature { members: 0, .. } => DirectoryCommand::FoundCluster {
            cluster: CLUSTER.into(),
            founders: (1..=founders).map(founder).collect(),
        },
        other => other,
    }
}

fn founder(node: u64) -> Founder {
    let (quic, http) = addresses(node);
    let node = NodeId(node);
    Founder { node, quic, http }
}

/// Returns the network addresses of a machine.
pub(crate) fn addresses(machine: u64) -> (String, String) {
    let address = |port| format!("10.0.0.{machine}:{port}");
    (address(7400), format!("http://{}", address(7401)))
}
