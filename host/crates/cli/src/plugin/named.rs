//! Looks up an uploaded plugin by digest, digest prefix or name.

use std::path::Path;

use coracle_client::{Client, DigestHex, PluginInfo};

use crate::Failure;
use crate::failure::Exit;

/// The minimum length of a digest prefix. A shorter match is probably accidental.
const MIN_DIGITS: usize = 6;

/// Returns `given` as a plugin name or digest, unless it is an existing file or looks like a path.
pub(crate) fn word(given: &Path) -> Option<&str> {
    let text = given.to_str().filter(|_| !given.exists())?;
    (!text.is_empty() && !text.contains(['/', '.'])).then_some(text)
}

pub(crate) async fn find(client: &Client, word: &str) -> Result<DigestHex, Failure> {
    match word.parse() {
        Ok(digest) => Ok(digest),
        Err(_) => choose(&client.list_plugins().await?.plugins, word),
    }
}

fn choose(plugins: &[PluginInfo], word: &str) -> Result<DigestHex, Failure> {
    let digits = word.to_ascii_lowercase();
    let begins = |plugin: &PluginInfo| {
        word.len() >= MIN_DIGITS && plugin.digest.to_string().starts_with(&digits)
    };
    let found: Vec<_> = plugins
        .iter()
        .filter(|plugin| begins(plugin) || plugin.name == word)
        .collect();
    match found.as_slice() {
        [one] => Ok(one.digest),
        [] => {
            let text = format!(
                "{word} is not a file, and no plugin of the cluster has this name or digest"
            );
            Err(Failure::new(Exit::Other, text).hint("see `coracle plugin list`"))
        }
        _ => {
            let digests: Vec<_> = found
                .iter()
                .map(|plugin| plugin.digest.to_string())
                .collect();
            let text = format!(
                "{word} is ambiguous; it matches these plugins: {}",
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
        let chosen = |word| {
            choose(&plugins, word)
                .map(|digest| digest.0[0])
                .map_err(|failure| failure.exit)
        };
        assert_eq!(chosen("cdcdcdcdcdcd"), Ok(0xcd));
        assert_eq!(chosen("lock"), Ok(0xef));
        assert_eq!(chosen("kv"), Err(Exit::Usage));
        assert_eq!(chosen("ab"), Err(Exit::Other));
    }
}
