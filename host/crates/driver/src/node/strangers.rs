//! Reports messages addressed to replicas that this node does not host.
//!
//! A *turn* is one iteration of the node's event loop.

use std::collections::BTreeSet;

use coracle_proto::{Envelope, GroupId};

use super::Stranger;
use super::turn::Turn;

/// The maximum number of groups reported per turn. The leaders of other groups will resend their messages.
const MAX_REPORTED_GROUPS: usize = 256;

/// The groups already reported in this turn.
#[derive(Debug, Default)]
pub(super) struct ReportedGroups(BTreeSet<GroupId>);

impl Turn<'_> {
    /// Reports a message for a replica that this node does not host.
    pub(super) fn report_unhosted(&mut self, envelope: &Envelope) {
        let reported = &mut self.strangers.0;
        if envelope.to.node == self.config.id
            && reported.len() < MAX_REPORTED_GROUPS
            && reported.insert(envelope.group)
        {
            self.out.strangers.push(Stranger {
                group: envelope.group,
                replica: envelope.to,
                from: envelope.from,
            });
        }
    }
}
