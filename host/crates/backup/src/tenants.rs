//! Decides whether a tenant name refers to the same tenant in two inventories.

use std::collections::BTreeSet;

use crate::Inventory;

impl Inventory {
    /// Returns whether tenant `name` in `present` is known to differ from the tenant of that name in this earlier
    /// inventory.
    pub fn is_other_tenant(&self, name: &str, present: &Self) -> bool {
        let Some(tenant) = present.tenants.get(name) else {
            return false;
        };
        let saved = self.tenants.get(name);
        if let Some(id) = saved.and_then(|saved| saved.id) {
            return tenant.id != Some(id);
        }
        match (saved.and_then(|saved| saved.created), tenant.created) {
            (_, None) => false,
            (Some(saved), Some(created)) => saved != created,
            (None, Some(created)) => created > self.time || !present.may_descend_from(self),
        }
    }

    /// Removes these tenants with their rules and private plugins.
    pub fn remove_tenants(&mut self, names: &BTreeSet<String>) {
        self.tenants.retain(|name, _| !names.contains(name));
        if let Some(rules) = &mut self.placement {
            rules.tenants.retain(|name, _| !names.contains(name));
        }
        self.plugins.retain(|_, plugin| {
            let is_public = plugin.owners.is_empty();
            plugin.owners.retain(|owner| !names.contains(owner));
            is_public || !plugin.owners.is_empty()
        });
    }

    /// Whether this cluster may be the cluster of `earlier`, or was restored from that cluster.
    fn may_descend_from(&self, earlier: &Self) -> bool {
        let born = earlier.lineage.as_ref().map(|lineage| lineage.time);
        let matches = |cluster: &str, time: u64| {
            cluster == earlier.cluster && born.is_none_or(|born| born == time)
        };
        match &self.lineage {
            None => matches(&self.cluster, 0),
            Some(lineage) => {
                matches(&self.cluster, lineage.time)
                    || lineage
                        .ancestors
                        .iter()
                        .any(|ancestor| matches(&ancestor.cluster, ancestor.born))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Hash, PluginRecord, TenantRecord};

    fn inventory(cluster: &str, id: Option<u8>, created: Option<u64>) -> Inventory {
        let tenant = TenantRecord {
            id: id.map(|byte| Hash([byte; 32])),
            created,
            ..TenantRecord::default()
        };
        Inventory {
            cluster: cluster.into(),
            time: 100,
            tenants: [("shop".to_owned(), tenant)].into(),
            ..Inventory::default()
        }
    }

    #[test]
    fn ids_decide_and_older_backups_go_by_creation_time_and_cluster() {
        for ((id, created), present, expected) in [
            ((Some(1), None), inventory("b", Some(1), Some(200)), false),
            ((Some(1), Some(50)), inventory("a", Some(2), Some(50)), true),
            ((Some(1), None), inventory("b", None, None), true),
            ((Some(1), None), Inventory::default(), false),
            ((None, None), inventory("a", Some(1), None), false),
            ((None, None), inventory("a", Some(1), Some(99)), false),
            ((None, None), inventory("a", None, Some(101)), true),
            ((None, None), inventory("b", Some(1), Some(99)), true),
            ((None, Some(50)), inventory("b", Some(1), Some(50)), false),
            ((None, Some(50)), inventory("a", Some(1), Some(60)), true),
        ] {
            let saved = inventory("a", id, created);
            assert_eq!(
                saved.is_other_tenant("shop", &present),
                expected,
                "{saved:?} {present:?}"
            );
        }
    }

    #[test]
    fn the_private_plugin_of_a_removed_tenant_does_not_become_public() {
        let mut saved = inventory("a", None, None);
        for (byte, owners) in [(1, ""), (2, "shop"), (3, "bank shop")] {
            let owners = owners.split_whitespace().map(str::to_owned).collect();
            saved.plugins.insert(
                Hash([byte; 32]),
                PluginRecord {
                    owners,
                    ..PluginRecord::default()
                },
            );
        }
        saved.remove_tenants(&["shop".to_owned()].into());
        let left = saved
            .plugins
            .iter()
            .map(|(hash, plugin)| (hash.0[0], plugin.owners.len()));
        assert_eq!(Vec::from_iter(left), [(1, 0), (3, 1)]);
    }

    #[test]
    fn a_tenant_id_has_its_golden_text() {
        let inventory = inventory("a", Some(7), Some(50));
        let text = serde_json::to_string(&inventory).unwrap();
        let kept = coracle_golden::text("golden/inventory-tenant-ids.v1.json", &text);
        assert_eq!(serde_json::from_str::<Inventory>(&kept).unwrap(), inventory);
    }
}
