//! Tells nodes the zones of their peers. An operator disables the two-zone commit rule if a zone may be permanently
//! lost.

use coracle_driver::{Event, NodeConfig};
use coracle_proto::NodeId;

use super::World;
use crate::settings::zone_of;

impl World {
    /// Returns whether every commit has to be durable in two zones now.
    pub(super) fn awaits_zones(&self) -> bool {
        let faults = &self.plan.faults;
        let may_lose_one =
            faults.members || faults.cluster || faults.fsms || faults.wipe || faults.harms_disks();
        self.plan.settings.zones && !(self.healed && may_lose_one)
    }

    /// Sends the zones and the commit rule to a node, after it starts or after the faults end.
    pub(super) fn tell_zones(&mut self, at: NodeId) {
        if !self.plan.settings.zones {
            return;
        }
        for node in self.node_ids() {
            let zone = zone_of(node).map(str::to_owned);
            self.tell(at, Event::Zone { node, zone });
        }
        if !self.awaits_zones() {
            let config = NodeConfig {
                commit_zones: 0,
                ..self.plan.settings.config(at)
            };
            self.tell(at, Event::Tune(Box::new(config)));
        }
    }
}
