//! Lists the tenants and fsms that use each plugin.

use std::collections::BTreeMap;

use coracle_contract::Digest;
use coracle_driver::directory::{DirectoryState, Fsm, Scope};

use super::survey::fsms_in_scope;
use crate::api::observe::{MAX_ROWS, Names, PluginUse, PluginUses};

/// Returns the plugin uses within `scope`. A tenant sees nothing of other tenants, even for a shared plugin.
pub(crate) fn plugin_uses(directory: &DirectoryState, scope: &Scope) -> PluginUses {
    let tenant = scope.tenant();
    let visible = directory.plugins.keys();
    let visible =
        visible.filter(|digest| tenant.is_none_or(|tenant| directory.may_use(tenant, digest)));
    let unused = visible.map(|digest| {
        let owners = directory.owners_of(digest);
        let owners = owners.filter(|owner| tenant.is_none_or(|tenant| tenant == owner.as_str()));
        let unused = PluginUse {
            digest: digest.to_string(),
            tenants: owners.cloned().collect(),
            ..PluginUse::default()
        };
        (*digest, unused)
    });
    let mut plugins: BTreeMap<_, _> = unused.collect();
    for (name, fsm) in fsms_in_scope(directory, scope).filter(|(_, fsm)| !fsm.retiring) {
        if let Some(usage) = plugins.get_mut(&fsm.plugin) {
            add(&mut usage.run_by, name);
        }
        if let Some(usage) = kept_plugin(directory, fsm).and_then(|digest| plugins.get_mut(&digest))
        {
            add(&mut usage.kept_by, name);
        }
    }
    PluginUses {
        plugins: plugins.into_values().collect(),
    }
}

/// The plugin to which a rollback would lead.
fn kept_plugin(directory: &DirectoryState, fsm: &Fsm) -> Option<Digest> {
    let history = directory.histories.get(fsm.group)?;
    let upgrade = history.kept.as_ref()?.upgrade;
    let revision = history
        .revisions
        .iter()
        .find(|revision| revision.index == upgrade)?;
    Some(revision.from)
}

fn add(names: &mut Names, name: &str) {
    names.count += 1;
    if names.first.len() < MAX_ROWS {
        names.first.push(name.to_owned());
    }
}
