//! Recognises a rebuild of the plugin that an fsm already runs. Upgrading to such a file would replace the version that
//! is kept for a rollback with a copy of the current version.

use std::path::Path;

use coracle_client::{Client, Code, DigestHex, FsmInfo};
use coracle_driver::directory::Signer;
use coracle_plugin_build::SourceDigest;

use super::resolve;
use crate::{Failure, console, plugin};

/// Returns the plugin that the history names, because a node without a current replica learns of a change late.
///
/// `fsm` must have been read through the same client. That read brings the node's copy of the history up to date.
pub(super) async fn running_plugin(client: &Client, fsm: &FsmInfo) -> Result<DigestHex, Failure> {
    let latest = match client.stale_history(&fsm.name).await {
        Ok(mut history) => history.changes.pop(),
        // Nodes of older releases keep no history.
        Err(error) if error.code() == Some(Code::NotFound) => None,
        Err(error) => return Err(error.into()),
    };
    let plugin = latest.and_then(|change| change.to.digest.parse().ok());
    Ok(plugin.unwrap_or(fsm.plugin))
}

/// Returns `running`, or the target of the fsm's pending upgrade, if `given` is a file that was built from the same
/// source. Otherwise resolves `given` as usual.
pub(super) async fn resolve_against(
    client: &Client,
    fsm: &str,
    given: &Path,
    running: Option<DigestHex>,
) -> Result<DigestHex, Failure> {
    // Compare only regular files. A pipe can be read only once, and the upload needs its contents.
    if let Some(running) = running
        && given.is_file()
        && let Some(earlier) = earlier_build(client, fsm, given, running).await?
        && !has_new_signer(client, given, earlier).await?
    {
        let role = if earlier == running {
            "running"
        } else {
            "pending"
        };
        console::message(&format!(
            "{} was built from the same source as the {role} plugin, which is kept",
            given.display()
        ));
        return Ok(earlier);
    }
    resolve(client, given).await
}

/// Returns the running or pending plugin of which `file` is a rebuild.
async fn earlier_build(
    client: &Client,
    fsm: &str,
    file: &Path,
    running: DigestHex,
) -> Result<Option<DigestHex>, Failure> {
    let bytes = plugin::read(file)?;
    let digest = DigestHex(plugin::digest(&bytes).0);
    let Some(source) = SourceDigest::of(&bytes).filter(|_| digest != running) else {
        return Ok(None);
    };
    // Look this up before the download, during which the pending upgrade may finish.
    let pending = pending_plugin(client, fsm)
        .await
        .filter(|pending| *pending != digest);
    for candidate in std::iter::once(running).chain(pending) {
        if has_source(client, candidate, source, file).await? {
            return Ok(Some(candidate));
        }
    }
    Ok(None)
}

/// Returns the target of the upgrade that is converting tables. Errors are ignored, because a halted fsm must remain
/// upgradable, and the node itself refuses an upgrade that conflicts with a pending upgrade.
async fn pending_plugin(client: &Client, fsm: &str) -> Option<DigestHex> {
    let pending = client.upgrade_status(fsm).await.ok()?.pending;
    let upgrade = pending.filter(|pending| !pending.rollback)?;
    upgrade.to.digest.parse().ok()
}

/// Returns whether the plugin `uploaded` was built from `source`, which is the source digest of `file`.
async fn has_source(
    client: &Client,
    uploaded: DigestHex,
    source: SourceDigest,
    file: &Path,
) -> Result<bool, Failure> {
    match client.plugin_file(uploaded).await.map_err(Failure::from) {
        Ok(bytes) => Ok(SourceDigest::of(&bytes) == Some(source)),
        Err(failure) if failure.is_outage() => Err(failure),
        // Only warn, because a tenant is allowed to replace a shared plugin but not to download it.
        Err(failure) => {
            console::message(&format!(
                "warning: {} counts as a new version, because the plugin {uploaded} cannot be read: {}",
                file.display(),
                failure.message()
            ));
            Ok(false)
        }
    }
}

/// Returns whether `file` has a signer that the earlier build lacks. A signature covers exact bytes, so it cannot be
/// transferred to the earlier build.
async fn has_new_signer(client: &Client, file: &Path, earlier: DigestHex) -> Result<bool, Failure> {
    let signatures = plugin::signatures(file)?;
    if signatures.is_empty() {
        return Ok(false);
    }
    let mut plugins = client.list_plugins().await?.plugins.into_iter();
    let known = plugins
        .find(|plugin| plugin.digest == earlier)
        .map(|plugin| plugin.signers)
        .unwrap_or_default();
    Ok(signatures
        .iter()
        .any(|signature| !known.contains(&Signer(signature.signer).to_string())))
}
