//! Keeps a saved tenant's data away from another tenant that has the same name.

use std::collections::BTreeSet;

use coracle_backup::{Inventory, Scope};
use coracle_client::{BackupOf, Client, Code};
use coracle_contract::printable;
use coracle_driver::directory::{DEFAULT_TENANT, tenant_of};
use coracle_node::backup::saved::Saved;

use crate::Failure;
use crate::failure::Exit;

/// Removes from `saved` every tenant whose name now belongs to another tenant.
///
/// Returns the failure with which the restore must end after it has restored the rest.
pub(super) async fn exclude(
    client: &Client,
    saved: &mut Saved,
) -> Result<Option<Failure>, Failure> {
    let tenants = find(client, saved).await?;
    let Some(first) = tenants.first() else {
        return Ok(None);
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
    let hint = format!(
        "if the present tenant may have that data, name the tenant: repeat the restore with `--id {} --tenant {first}`",
        printable(&saved.id)
    );
    Ok(Some(Failure::new(Exit::Conflict, text).hint(&hint)))
}

async fn find(client: &Client, saved: &Saved) -> Result<BTreeSet<String>, Failure> {
    let owners = saved.fsms.keys().map(|fsm| tenant_of(fsm).to_owned());
    let mut names = BTreeSet::from_iter(owners.chain(saved.inventory.tenants.keys().cloned()));
    names.remove(DEFAULT_TENANT);
    if names.is_empty() {
        return Ok(names);
    }
    if let Some(present) = inventory(client, None).await? {
        // A tenant's own token may restore any file that the tenant has.
        names.retain(|name| {
            present.scope == Scope::Cluster && saved.inventory.is_other_tenant(name, &present)
        });
        return Ok(names);
    }
    // The role `deploy` on the cluster can read the inventory of only one tenant at a time.
    let mut others = BTreeSet::new();
    for name in names {
        let present = inventory(client, Some(&name)).await?;
        if present.is_some_and(|present| saved.inventory.is_other_tenant(&name, &present)) {
            others.insert(name);
        }
    }
    Ok(others)
}

/// The inventory of a tenant, or else of the token's scope. Returns `None` if it is missing or forbidden.
async fn inventory(client: &Client, tenant: Option<&str>) -> Result<Option<Inventory>, Failure> {
    let mut of = BackupOf::default();
    of.tenant = tenant.map(str::to_owned);
    match client.backup_inventory(&of).await {
        Err(error) if matches!(error.code(), Some(Code::Forbidden | Code::NotFound)) => Ok(None),
        answer => Ok(Some(answer?)),
    }
}
