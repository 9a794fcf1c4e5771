//! Keeps a saved tenant's data away from another tenant that has the same name.

use std::collections::{BTreeMap, BTreeSet};

use coracle_backup::{Inventory, Scope};
use coracle_client::{BackupOf, Client, Code, DigestHex};
use coracle_contract::printable;
use coracle_driver::directory::{DEFAULT_TENANT, tenant_of};
use coracle_node::backup::saved::Saved;
use coracle_node::backup::to_directory_scope;

use crate::Failure;

/// The id that each tenant must still have when its fsms are restored, which can be long after the check.
pub(super) type TenantIds = BTreeMap<String, DigestHex>;

/// Removes from `saved` every tenant whose name now belongs to another tenant.
///
/// Returns the ids of the tenants, and the failure with which the restore must end after it has restored the rest.
pub(super) async fn exclude(
    client: &Client,
    saved: &mut Saved,
) -> Result<(TenantIds, Option<Failure>), Failure> {
    let (ids, tenants) = compare_tenant_ids(client, saved).await?;
    let Some(first) = tenants.first() else {
        return Ok((ids, None));
    };
    let is_kept = |fsm: &String| !tenants.contains(tenant_of(fsm));
    saved.fsms.retain(|fsm, _| is_kept(fsm));
    saved.missing.retain(|fsm, _| is_kept(fsm));
    saved.uncut.retain(|fsm, _| is_kept(fsm));
    let inventory = &mut saved.inventory;
    inventory
        .links
        .retain(|link| link.from.iter().chain(&link.to).all(is_kept));
    inventory.remove_tenants(&tenants);
    let names = Vec::from_iter(tenants.iter().map(String::as_str)).join(", ");
    let text = format!(
        "nothing was restored for {names}: the tenant in the backup is not the tenant that has this name now"
    );
    let flags = match &saved.scope {
        Scope::Fsm(fsm) => format!("--fsm {0} --as {0}", printable(fsm)),
        _ => format!("--tenant {first}"),
    };
    let hint = format!(
        "if the current tenant is allowed to receive that data, repeat the restore with `--id {} {flags}`",
        printable(&saved.id)
    );
    // Not a conflict, because scripts take that exit code to mean that all fsms exist.
    Ok((ids, Some(Failure::other(text).hint(&hint))))
}

/// Returns the expected ids, and the names that belong to other tenants now.
async fn compare_tenant_ids(
    client: &Client,
    saved: &Saved,
) -> Result<(TenantIds, BTreeSet<String>), Failure> {
    let owners = saved.fsms.keys().map(|fsm| tenant_of(fsm).to_owned());
    let mut names = BTreeSet::from_iter(owners.chain(saved.inventory.tenants.keys().cloned()));
    let scope = to_directory_scope(&saved.scope);
    names.retain(|name| {
        name != DEFAULT_TENANT && scope.tenant().is_none_or(|wanted| wanted == name)
    });
    let (mut ids, mut reused_names) = (TenantIds::new(), BTreeSet::new());
    if names.is_empty() {
        return Ok((ids, reused_names));
    }
    let visible_inventory = fetch_inventory(client, None).await?;
    // A tenant's own token may restore any file that the tenant has.
    if visible_inventory
        .as_ref()
        .is_some_and(|visible_inventory| visible_inventory.scope != Scope::Cluster)
    {
        return Ok((ids, reused_names));
    }
    for name in names {
        // The role `deploy` on the cluster can read the inventory of only one tenant at a time.
        let current = match &visible_inventory {
            Some(visible_inventory) => visible_inventory,
            None => &fetch_inventory(client, Some(&name))
                .await?
                .unwrap_or_default(),
        };
        let record = current
            .tenants
            .get(&name)
            .or_else(|| saved.inventory.tenants.get(&name));
        if saved.inventory.is_other_tenant(&name, current) {
            reused_names.insert(name);
        } else if let Some(id) = record.and_then(|record| record.id) {
            ids.insert(name, DigestHex(id.0));
        }
    }
    Ok((ids, reused_names))
}

/// Fetches the inventory of a tenant, or else of the token's scope. Returns `None` if it is missing or forbidden.
pub(super) async fn fetch_inventory(
    client: &Client,
    tenant: Option<&str>,
) -> Result<Option<Inventory>, Failure> {
    let mut request = BackupOf::default();
    request.tenant = tenant.map(str::to_owned);
    match client.backup_inventory(&request).await {
        Err(error) if matches!(error.code(), Some(Code::Forbidden | Code::NotFound)) => Ok(None),
        answer => Ok(Some(answer?)),
    }
}
