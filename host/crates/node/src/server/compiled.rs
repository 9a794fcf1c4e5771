//! Where compiled plugins are kept, and the secret that proves who has compiled them.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use coracle_runtime::EngineOptions;
use tracing::{debug, info};

use super::storage::fill_random;
use crate::config::Config;
use crate::text;

/// The folder of compiled code, in a node's data or in a user's cache.
const COMPILED: &str = "compiled";

/// Names a user's cache.
const CACHE_VARIABLE: &str = "CORACLE_CACHE";

/// Bytes of whole plugins in a user's cache. Unlike a node, it cannot know which are still wanted.
const MAX_AUTHOR_BYTES: u64 = 512 << 20;

/// The options of an engine that shares compiled code with this user's other commands, if the user has a cache.
pub fn author_options() -> EngineOptions {
    match author_cache() {
        Ok(cache) => EngineOptions {
            cache_bytes: Some(MAX_AUTHOR_BYTES),
            ..options(cache)
        },
        Err(error) => {
            debug!("compiled plugins are not kept: {error:#}");
            EngineOptions::default()
        }
    }
}

/// The options of a node's engine, as far as they concern compiled code.
pub(super) fn node_options(config: &Config) -> anyhow::Result<EngineOptions> {
    let authors = config.for_author.then(author_options);
    match authors.filter(|it| it.cache.is_some()) {
        Some(authors) => Ok(authors),
        None => node_cache(config).map(options),
    }
}

fn options((folder, node_secret): (PathBuf, [u8; 32])) -> EngineOptions {
    EngineOptions {
        cache: Some(folder),
        node_secret,
        remember: true,
        ..EngineOptions::default()
    }
}

fn author_cache() -> anyhow::Result<(PathBuf, [u8; 32])> {
    let variable = |name| {
        std::env::var_os(name)
            .filter(|it| !it.is_empty())
            .map(text::path)
    };
    let cache = variable(CACHE_VARIABLE)
        .or_else(|| Some(variable("XDG_CACHE_HOME")?.join("coracle")))
        .or_else(|| Some(variable("HOME")?.join(".cache/coracle")));
    let folder = std::path::absolute(cache.context("HOME is not set")?)?.join(COMPILED);
    // Under sudo, root would leave folders in the user's home that the user cannot write.
    let nearest = folder.ancestors().find_map(|it| fs::metadata(it).ok());
    anyhow::ensure!(
        nearest.is_some_and(|it| is_own(&it) || it.uid() == 0),
        "{} is another user's",
        folder.display()
    );
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&folder)?;
    let secret = shared_secret(&folder)?;
    Ok((folder, secret))
}

fn node_cache(config: &Config) -> anyhow::Result<(PathBuf, [u8; 32])> {
    if let Some(shared) = &config.compiled_dir {
        // It may be another user's, or not exist where the node's folder was carried to.
        match shared_secret(shared) {
            Ok(secret) => return Ok((shared.clone(), secret)),
            Err(error) => info!("compiled plugins are with the data: {error:#}"),
        }
    }
    let own = config.data_dir.join(COMPILED);
    let secret = compiler_secret(&own)?;
    Ok((own, secret))
}

/// The secret beside a folder of compiled code, made when it is first asked for. It proves that the code was compiled by a node
/// that may know the secret: this one, or one that shares the folder.
fn compiler_secret(folder: &Path) -> anyhow::Result<[u8; 32]> {
    let path = folder.with_added_extension("key");
    if let Some(secret) = own_secret(&path) {
        return Ok(secret);
    }
    // Losing it costs nothing but compiling again, so it need not be durable.
    let mut secret = [0; 32];
    fill_random(&mut secret)?;
    let draft = path.with_extension(format!("key-{}", std::process::id()));
    let secret = fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&draft)
        .and_then(|mut file| file.write_all(&secret))
        .and_then(|()| publish(secret, &draft, &path, |from, to| fs::hard_link(from, to)));
    // It has its own name by now, or is of no use.
    let _ = fs::remove_file(&draft);
    secret.with_context(|| format!("cannot write {}", path.display()))
}

/// Gives the draft of a secret its name, and returns the secret that counts. Nodes that start at once agree on the first one's.
fn publish(
    secret: [u8; 32],
    draft: &Path,
    path: &Path,
    link: fn(&Path, &Path) -> io::Result<()>,
) -> io::Result<[u8; 32]> {
    if link(draft, path).is_ok() {
        return Ok(secret);
    }
    match own_secret(path) {
        Some(first) => Ok(first),
        // It was cut, others may know it, or the file system has no links.
        None => fs::rename(draft, path).map(|()| secret),
    }
}

/// The secret in a file that only this user can have read or written. Whoever else knew it could have the node run any code.
fn own_secret(path: &Path) -> Option<[u8; 32]> {
    let about = fs::symlink_metadata(path).ok()?;
    let is_secret = about.is_file() && is_own(&about) && about.mode() & 0o077 == 0;
    is_secret.then(|| fs::read(path).ok()?.try_into().ok())?
}

/// The secret of a folder of compiled code that nodes share. A node that was carried to `/tmp/n1` would share `/tmp/compiled`
/// with everybody, so the folder above must be this user's alone.
fn shared_secret(folder: &Path) -> anyhow::Result<[u8; 32]> {
    let above = folder.parent().unwrap_or(folder);
    let about = fs::metadata(above).with_context(|| format!("cannot read {}", above.display()))?;
    anyhow::ensure!(
        is_own(&about) && about.mode() & 0o002 == 0,
        "other users may write into {}",
        above.display()
    );
    compiler_secret(folder)
}

fn is_own(file: &fs::Metadata) -> bool {
    file.uid() == rustix::process::geteuid().as_raw()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_secret_is_kept_on_a_file_system_without_links() {
        let home = tempfile::tempdir().unwrap();
        let (draft, key) = (home.path().join("draft"), home.path().join("compiled.key"));
        for secret in [[1; 32], [2; 32]] {
            fs::write(&draft, secret).unwrap();
            fs::set_permissions(&draft, fs::Permissions::from_mode(0o600)).unwrap();
            let kept = publish(secret, &draft, &key, |_, _| {
                Err(io::ErrorKind::PermissionDenied.into())
            });
            assert_eq!(kept.unwrap(), [1; 32]);
            assert_eq!(own_secret(&key), Some([1; 32]));
        }
    }

    #[test]
    fn a_secret_that_others_may_know_is_not_used() {
        let home = tempfile::tempdir().unwrap();
        let (folder, key) = (
            home.path().join("compiled"),
            home.path().join("compiled.key"),
        );
        let first = shared_secret(&folder).unwrap();
        assert_eq!(shared_secret(&folder).unwrap(), first);

        fs::set_permissions(key, fs::Permissions::from_mode(0o644)).unwrap();
        assert_ne!(shared_secret(&folder).unwrap(), first);

        fs::set_permissions(home.path(), fs::Permissions::from_mode(0o1777)).unwrap();
        assert!(shared_secret(&folder).is_err());
    }
}
