//! Looks up an uploaded plugin by digest, digest prefix or name.

use std::path::Path;

use coracle_client::{Client, DigestHex, PluginInfo};

use crate::Failure;
use crate::failure::Exit;

/// The minimum length of a digest prefix. A shorter match is probably accidental.
const MIN_PREFIX_DIGITS: usize = 6;

/// Returns `argument` as a plugin name or digest, unless it is an existing file or looks like a path.
pub(crate) fn word(argument: &Path) -> Option<&str> {
    let text = argument.to_str().filter(|_| !argument.exists())?;
    (!text.is_empty() && !text.contains(['/', '.'])).then_some(text)
}

/// Returns the digest of the plugin that `reference` identifies: a digest, a digest prefix or a name.
pub(crate) async fn find(client: &Client, reference: &str) -> Result<DigestHex, Failure> {
    match reference.parse() {
        Ok(digest) => Ok(digest),
        Err(_) => find_unique(&client.list_plugins().await?.plugins, reference),
    }
}

fn find_unique(plugins: &[PluginInfo], reference: &str) -> Result<DigestHex, Failure> {
    let prefix = reference.to_ascii_lowercase();
    let has_digest_prefix = |plugin: &PluginInfo| {
        reference.len() >= MIN_PREFIX_DIGITS && plugin.digest.to_string().starts_with(&prefix)
    };
    let found: Vec<_> = plugins
        .iter()
        .filter(|plugin| has_digest_prefix(plugin) || plugin.name == reference)
        .collect();
    match found.as_slice() {
        [one] => Ok(one.digest),
        [] => {
            let text = format!(
                "{reference} is not a file, and no plugin of the cluster has this name or digest"
            );
            Err(Failure::new(Exit::Other, text).hint("see `coracle plugin list`"))
        }
        _ => {
            let digests: Vec<_> = found
                .iter()
                .map(|plugin| plugin.digest.to_string())
                .collect();
            let text = format!(
                "{reference} is ambiguous; it matches these plugins: {}",
                digests.join(", ")
            );
            Err(Failure::usage(text).hint("specify the plugin by its digest"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plugin_is_found_by_what_only_it_has() {
        let plugin = |byte, name: &str| PluginInfo {
            digest: DigestHex([byte; 32]),
            name: name.into(),
            version: "1".into(),
            bytes: 1,
            signers: Vec::new(),
        };
        let plugins = [plugin(0xab, "kv"), plugin(0xcd, "kv"), plugin(0xef, "lock")];
        let chosen = |reference| {
            find_unique(&plugins, reference)
                .map(|digest| digest.0[0])
                .map_err(|failure| failure.exit)
        };
        assert_eq!(chosen("cdcdcdcdcdcd"), Ok(0xcd));
        assert_eq!(chosen("lock"), Ok(0xef));
        assert_eq!(chosen("kv"), Err(Exit::Usage));
        assert_eq!(chosen("ab"), Err(Exit::Other));
    }
}
