//! Attaches fsm names to group events.
//!
//! After startup, groups run before the directory is loaded, and a removed fsm leaves the directory before its replica
//! stops. Events are therefore buffered until the name is known, and a name is cached until its group is removed.
//!
//! The *cluster directory* is the cluster's metadata (nodes, fsms, tenants and tokens), replicated by Raft group 0.

use std::collections::{BTreeMap, VecDeque};

use coracle_client::Happening;
use coracle_driver::directory::DirectoryState;
use coracle_proto::{GroupId, Index};

/// The maximum number of events waiting for a name. The oldest are dropped first, as they would be for any client.
const MAX_UNNAMED: usize = 4096;

/// An event and the name of its fsm. Events of group 0 have no name.
pub(super) type LabeledEvent = (GroupId, Option<String>, Happening);

#[derive(Debug, Default)]
pub(super) struct EventLabeler {
    names: BTreeMap<GroupId, String>,
    unnamed: VecDeque<(GroupId, Happening)>,
}

impl EventLabeler {
    pub(super) fn add(&mut self, group: GroupId, event: Happening) {
        self.unnamed.push_back((group, event));
        if self.unnamed.len() > MAX_UNNAMED {
            self.unnamed.pop_front();
        }
    }

    /// Returns the events that can be named using the directory at `index`. Drops the events of an fsm that was removed
    /// before this node learned its name.
    pub(super) fn take(
        &mut self,
        (index, directory): (Index, &DirectoryState),
    ) -> Vec<LabeledEvent> {
        let mut named = Vec::new();
        for (group, event) in std::mem::take(&mut self.unnamed) {
            // The restore of a halted fsm gives its name to a new group and renames the old group, so a cached name can
            // be outdated.
            if let Some((name, _)) = directory.fsm_of(group)
                && self.name(group) != Some(name)
            {
                self.names.insert(group, name.to_owned());
            }
            let name = match event {
                Happening::FsmRemoved => self.names.remove(&group),
                _ => self.names.get(&group).cloned(),
            };
            if name.is_some() || group == GroupId::SYSTEM {
                named.push((group, name, event));
            } else if index < group.0 {
                // A group id is the index of its creating entry, so the directory has yet to learn of this group.
                self.unnamed.push_back((group, event));
            }
        }
        named
    }

    pub(super) fn name(&self, group: GroupId) -> Option<&str> {
        self.names.get(&group).map(String::as_str)
    }
}
