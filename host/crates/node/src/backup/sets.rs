//! Tracks the sets of linked fsms that a backup must still save, while links and fsms change concurrently.
//!
//! Fsms that exchange messages, directly or indirectly, form a set and must be saved together. The *inventory* is the
//! cluster's metadata, which is read repeatedly during a backup.

use std::collections::{BTreeMap, BTreeSet};

use coracle_backup::{Inventory, LinkRecord};
use coracle_driver::directory::tenant_of;

use super::links::linked_sets;

/// Fsms with their [`Inventory::last_joined`], so that a removal or a new link yields a different set.
pub(super) type Set = BTreeMap<String, Option<u64>>;

#[derive(Debug, Default)]
pub(super) struct Sets {
    /// All fsms in the latest inventory.
    fsms: Option<Set>,
    /// The pairs that may have been linked at any time since the first inventory.
    joined: BTreeSet<[String; 2]>,
    saved: BTreeSet<Set>,
}

impl Sets {
    pub(super) fn refresh(&mut self, inventory: &Inventory) {
        let ends = inventory.links.iter().filter_map(LinkRecord::ends);
        let within = ends.filter(|ends| ends.iter().all(|name| inventory.fsms.contains_key(*name)));
        self.joined
            .extend(within.map(|ends| ends.map(str::to_owned)));
        if let Some(before) = &self.fsms {
            // The link may already be gone, so assume that it joined any of the tenant's fsms whose number also
            // changed.
            let mut firsts = BTreeMap::new();
            for (name, number) in &inventory.last_joined {
                if before.get(name) != Some(&Some(*number)) {
                    let first = *firsts.entry(tenant_of(name)).or_insert(name);
                    self.joined.insert([first.clone(), name.clone()]);
                }
            }
        }
        let numbered = |name: &String| (name.clone(), inventory.last_joined.get(name).copied());
        self.fsms = Some(inventory.fsms.keys().map(numbered).collect());
    }

    pub(super) fn unsaved(&self) -> Vec<Set> {
        let existing = |name: String| {
            let number = *self.fsms.as_ref()?.get(&name)?;
            Some((name, number))
        };
        linked_sets(self.joined.iter().map(|[from, to]| [&**from, &**to]))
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

    /// The sets that are cut after a look which shows these fsms, and no link.
    fn cut(sets: &mut Sets, fsms: &[(&str, u64)]) -> Vec<String> {
        let mut inventory = Inventory::default();
        for &(name, number) in fsms {
            let record = FsmRecord {
                placement: None,
                replicas: None,
            };
            inventory.fsms.insert(name.into(), record);
            inventory.last_joined.insert(name.into(), number);
        }
        sets.refresh(&inventory);
        let mut names = Vec::new();
        for set in sets.unsaved() {
            names.push(String::from_iter(set.keys().cloned()));
            sets.mark_saved(set);
        }
        names
    }

    #[test]
    fn a_link_that_no_look_has_shown_joins_only_its_tenants_fsms() {
        let mut sets = Sets::default();
        assert!(cut(&mut sets, &[("a", 1), ("b", 1), ("c", 2)]).is_empty());
        for number in [3, 5] {
            let fsms = [("a", number), ("b", number), ("c", 2), ("t/d", number + 1)];
            assert_eq!(cut(&mut sets, &fsms), ["ab", "t/d"]);
            assert!(cut(&mut sets, &fsms).is_empty());
        }
    }

    #[test]
    fn a_set_is_cut_again_without_an_fsm_that_is_removed() {
        let mut sets = Sets::default();
        sets.joined.insert(["a".into(), "b".into()]);
        assert_eq!(cut(&mut sets, &[("a", 1), ("b", 1)]), ["ab"]);
        assert_eq!(cut(&mut sets, &[("a", 1)]), ["a"]);
        assert!(cut(&mut sets, &[]).is_empty());
    }
}
