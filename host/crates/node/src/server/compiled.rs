//! Locates the cache of compiled plugins, and the secret that authenticates its contents.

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

/// The directory of compiled code, in a node's data or in a user's cache.
const COMPILED_DIR: &str = "compiled";

/// The environment variable that overrides the location of the user's cache.
const CACHE_VARIABLE: &str = "CORACLE_CACHE";

/// The maximum size of the compiled plugins in a user's cache. Unlike a node, this cache cannot know which are in use.
const MAX_AUTHOR_BYTES: u64 = 512 << 20;

/// The options of an engine that shares compiled code with this user's other commands, if the user has a cache.
pub fn author_options() -> EngineOptions {
    match author_cache() {
        Ok(cache) => EngineOptions {
            cache_bytes: Some(MAX_AUTHOR_BYTES),
            ..options(cache)
        },
        Err(error) => {
            debug!("compiled plugins will not be cached: {error:#}");
            EngineOptions::default()
        }
    }
}

/// Returns the cache-related options of a node's engine.
pub(super) fn node_options(config: &Config) -> anyhow::Result<EngineOptions> {
    let authors = config.for_author.then(author_options);
    match authors.filter(|options| options.cache.is_some()) {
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
            .filter(|value| !value.is_empty())
            .map(text::path)
    };
    let cache = variable(CACHE_VARIABLE)
        .or_else(|| Some(variable("XDG_CACHE_HOME")?.join("coracle")))
        .or_else(|| Some(variable("HOME")?.join(".cache/coracle")));
    let folder = std::path::absolute(cache.context("HOME is not set")?)?.join(COMPILED_DIR);
    // Under sudo, root would leave directories in the user's home that the user cannot write.
    let nearest = folder
        .ancestors()
        .find_map(|ancestor| fs::metadata(ancestor).ok());
    anyhow::ensure!(
        nearest.is_some_and(|metadata| is_owned_by_user(&metadata) || metadata.uid() == 0),
        "{} is owned by another user",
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
        // The shared directory may belong to another user, or be missing after the node's directory was moved.
        match shared_secret(shared) {
            Ok(secret) => return Ok((shared.clone(), secret)),
            Err(error) => info!(
                "caching compiled plugins in the data directory instead of the shared cache: \
                 {error:#}"
            ),
        }
    }
    let own = config.data_dir.join(COMPILED_DIR);
    let secret = compiler_secret(&own)?;
    Ok((own, secret))
}

/// Returns the secret stored next to a cache directory, creating it on first use. The secret proves that code was
/// compiled by this node or by one that shares the directory.
fn compiler_secret(folder: &Path) -> anyhow::Result<[u8; 32]> {
    let path = folder.with_added_extension("key");
    if let Some(secret) = own_secret(&path) {
        return Ok(secret);
    }
    // Losing the secret only causes recompilation, so it is not synced.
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
    // The temporary file has either been published or is no longer needed.
    let _ = fs::remove_file(&draft);
    secret.with_context(|| format!("cannot write {}", path.display()))
}

/// Publishes `draft` as `path`, and returns the effective secret. If nodes start concurrently, the first one wins.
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
        // The existing file is truncated or not private, or the file system has no hard links.
        None => fs::rename(draft, path).map(|()| secret),
    }
}

/// Reads the secret if only this user can access its file. Anyone who knows the secret can make the node run arbitrary
/// code.
fn own_secret(path: &Path) -> Option<[u8; 32]> {
    let about = fs::symlink_metadata(path).ok()?;
    let is_secret = about.is_file() && is_owned_by_user(&about) && about.mode() & 0o077 == 0;
    is_secret.then(|| fs::read(path).ok()?.try_into().ok())?
}

/// Returns the secret of a shared cache directory. The parent must belong to this user and not be world-writable, or a
/// node moved to `/tmp/n1` would share `/tmp/compiled` with all users.
fn shared_secret(folder: &Path) -> anyhow::Result<[u8; 32]> {
    let above = folder.parent().unwrap_or(folder);
    let about = fs::metadata(above).with_context(|| format!("cannot read {}", above.display()))?;
    anyhow::ensure!(
        is_owned_by_user(&about) && about.mode() & 0o002 == 0,
        "{} is writable by other users",
        above.display()
    );
    compiler_secret(folder)
}

fn is_owned_by_user(file: &fs::Metadata) -> bool {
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
