//! Gives the events of groups the names of their fsms.
//!
//! After a start, groups are at work before the directory is read, and a removed fsm leaves the directory before its
//! replica goes. So events wait for a name, and a name is kept until its group is forgotten.

use std::collections::{BTreeMap, VecDeque};

use coracle_client::Happening;
use coracle_driver::directory::DirectoryState;
use coracle_proto::{GroupId, Index};

/// Events that wait for the directory. Beyond, the oldest are lost, as they would be for any client.
const MAX_UNNAMED: usize = 4096;

/// An event with the name of its fsm; none for the directory's.
pub(super) type Named = (GroupId, Option<String>, Happening);

#[derive(Debug, Default)]
pub(super) struct Narrator {
    names: BTreeMap<GroupId, String>,
    unnamed: VecDeque<(GroupId, Happening)>,
}

impl Narrator {
    pub(super) fn add(&mut self, group: GroupId, what: Happening) {
        self.unnamed.push_back((group, what));
        if self.unnamed.len() > MAX_UNNAMED {
            self.unnamed.pop_front();
        }
    }

    /// Takes the events out that can be told, with this directory as of this entry. Those of an fsm that was removed before
    /// this node knew its name are dropped.
    pub(super) fn take(&mut self, (index, directory): (Index, &DirectoryState)) -> Vec<Named> {
        let mut named = Vec::new();
        for (group, what) in std::mem::take(&mut self.unnamed) {
            // The restore of a halted fsm renames two groups.
            if let Some((name, _)) = directory.fsm_of(group)
                && self.name(group) != Some(name)
            {
                self.names.insert(group, name.to_owned());
            }
            let name = match what {
                Happening::FsmRemoved => self.names.remove(&group),
                _ => self.names.get(&group).cloned(),
            };
            if name.is_some() || group == GroupId::SYSTEM {
                named.push((group, name, what));
            } else if index < group.0 {
                self.unnamed.push_back((group, what));
            }
        }
        named
    }

    pub(super) fn name(&self, group: GroupId) -> Option<&str> {
        self.names.get(&group).map(String::as_str)
    }
}
