//! Tracks the sets of linked fsms that a backup must still save, while links and fsms change concurrently.
//!
//! Fsms that exchange messages, directly or indirectly, form a set and must be saved together. The *inventory* is the
//! cluster's metadata, which is read repeatedly during a backup.

use std::collections::{BTreeMap, BTreeSet};

use coracle_backup::{Inventory, LinkRecord};
use coracle_driver::directory::tenant_of;

use super::links::linked_sets;

/// Maps each fsm's name to its link generation ([`Inventory::last_joined`]), a counter that increases whenever the fsm
/// is linked to another fsm. After a new link or the removal of an fsm, a set therefore differs from the set that was
/// saved, and is saved again.
pub(super) type Set = BTreeMap<String, Option<u64>>;

#[derive(Debug, Default)]
pub(super) struct Sets {
    /// All fsms in the latest inventory.
    fsms: Option<Set>,
    /// The pairs that may have been linked at any time since the first inventory.
    linked_pairs: BTreeSet<[String; 2]>,
    saved: BTreeSet<Set>,
}

impl Sets {
    /// Updates the fsms and links from a newly read inventory.
    pub(super) fn refresh(&mut self, inventory: &Inventory) {
        let ends = inventory.links.iter().filter_map(LinkRecord::ends);
        let pairs_in_backup =
            ends.filter(|ends| ends.iter().all(|name| inventory.fsms.contains_key(*name)));
        self.linked_pairs
            .extend(pairs_in_backup.map(|ends| ends.map(str::to_owned)));
        if let Some(previous_fsms) = &self.fsms {
            // A link that was created and removed between two reads appears in neither inventory, but may have
            // delivered messages. Its only trace is a higher link generation in both of its fsms. The exact pairs are
            // unknown, but links never cross tenants, so put all changed fsms of a tenant in one set by pairing each
            // with the first.
            let mut first_changed_by_tenant = BTreeMap::new();
            for (name, generation) in &inventory.last_joined {
                if previous_fsms.get(name) != Some(&Some(*generation)) {
                    let first = *first_changed_by_tenant
                        .entry(tenant_of(name))
                        .or_insert(name);
                    self.linked_pairs.insert([first.clone(), name.clone()]);
                }
            }
        }
        let with_generation =
            |name: &String| (name.clone(), inventory.last_joined.get(name).copied());
        self.fsms = Some(inventory.fsms.keys().map(with_generation).collect());
    }

    /// Returns the sets that have not been saved with their current members and link generations.
    pub(super) fn unsaved(&self) -> Vec<Set> {
        let existing = |name: String| {
            let generation = *self.fsms.as_ref()?.get(&name)?;
            Some((name, generation))
        };
        linked_sets(self.linked_pairs.iter().map(|[from, to]| [&**from, &**to]))
            .into_iter()
            .map(|names| Set::from_iter(names.into_iter().filter_map(existing)))
            .filter(|set| !set.is_empty() && !self.saved.contains(set))
            .collect()
    }

    pub(super) fn mark_saved(&mut self, set: Set) {
        self.saved.insert(set);
    }
}

#[cfg(test)]
mod tests {
    use coracle_backup::FsmRecord;

    use super::*;

    /// Simulates an inventory with `fsms` (names and link generations) and no links. Marks the unsaved sets as saved,
    /// and returns the concatenated fsm names of each.
    fn refresh_and_save(sets: &mut Sets, fsms: &[(&str, u64)]) -> Vec<String> {
        let mut inventory = Inventory::default();
        for &(name, generation) in fsms {
            let record = FsmRecord {
                placement: None,
                replicas: None,
            };
            inventory.fsms.insert(name.into(), record);
            inventory.last_joined.insert(name.into(), generation);
        }
        sets.refresh(&inventory);
        let mut names = Vec::new();
        for set in sets.unsaved() {
            names.push(String::from_iter(set.keys().cloned()));
            sets.mark_saved(set);
        }
        names
    }

    /// A link that existed only between two inventory reads groups the changed fsms by tenant.
    #[test]
    fn a_link_that_no_look_has_shown_joins_only_its_tenants_fsms() {
        let mut sets = Sets::default();
        assert!(refresh_and_save(&mut sets, &[("a", 1), ("b", 1), ("c", 2)]).is_empty());
        for generation in [3, 5] {
            let fsms = [
                ("a", generation),
                ("b", generation),
                ("c", 2),
                ("t/d", generation + 1),
            ];
            assert_eq!(refresh_and_save(&mut sets, &fsms), ["ab", "t/d"]);
            assert!(refresh_and_save(&mut sets, &fsms).is_empty());
        }
    }

    /// Removing an fsm causes the rest of its set to be saved again.
    #[test]
    fn a_set_is_cut_again_without_an_fsm_that_is_removed() {
        let mut sets = Sets::default();
        sets.linked_pairs.insert(["a".into(), "b".into()]);
        assert_eq!(refresh_and_save(&mut sets, &[("a", 1), ("b", 1)]), ["ab"]);
        assert_eq!(refresh_and_save(&mut sets, &[("a", 1)]), ["a"]);
        assert!(refresh_and_save(&mut sets, &[]).is_empty());
    }
}
