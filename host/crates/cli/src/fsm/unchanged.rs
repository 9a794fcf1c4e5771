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

/// Returns `running` if `given` is a file that was built from the same source. Otherwise resolves `given` as usual.
pub(super) async fn resolve_against(
    client: &Client,
    given: &Path,
    running: Option<DigestHex>,
) -> Result<DigestHex, Failure> {
    // Compare only regular files. A pipe can be read only once, and the upload needs its contents.
    if let Some(running) = running
        && given.is_file()
        && is_rebuild(client, given, running).await?
        && !has_new_signer(client, given, running).await?
    {
        console::message(&format!(
            "{} was built from the same source as the running plugin, which is kept",
            given.display()
        ));
        return Ok(running);
    }
    resolve(client, given).await
}

async fn is_rebuild(client: &Client, file: &Path, running: DigestHex) -> Result<bool, Failure> {
    let bytes = plugin::read(file)?;
    let source = SourceDigest::of(&bytes);
    if source.is_none() || plugin::digest(&bytes).0 == running.0 {
        return Ok(false);
    }
    match client.plugin_file(running).await.map_err(Failure::from) {
        Ok(running) => Ok(SourceDigest::of(&running) == source),
        Err(failure) if failure.is_outage() => Err(failure),
        // Only warn, because a tenant is allowed to replace a shared plugin but not to download it.
        Err(failure) => {
            console::message(&format!(
                "warning: {} counts as a new version, because the running plugin cannot be read: {}",
                file.display(),
                failure.message()
            ));
            Ok(false)
        }
    }
}

/// Returns whether `file` has a signer that the running plugin lacks. A signature covers exact bytes, so it cannot be
/// transferred to the running plugin.
async fn has_new_signer(client: &Client, file: &Path, running: DigestHex) -> Result<bool, Failure> {
    let signatures = plugin::signatures(file)?;
    if signatures.is_empty() {
        return Ok(false);
    }
    let mut plugins = client.list_plugins().await?.plugins.into_iter();
    let known = plugins
        .find(|plugin| plugin.digest == running)
        .map(|plugin| plugin.signers)
        .unwrap_or_default();
    Ok(signatures
        .iter()
        .any(|signature| !known.contains(&Signer(signature.signer).to_string())))
}
