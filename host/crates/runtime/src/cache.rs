//! The disk cache of compiled code. It is never replicated, and is trusted only with this node's MAC.
//!
//! An engine *epoch* is a numbered, immutable set of rules for running plugins, under which old logs replay
//! identically.

use std::collections::BTreeSet;
use std::fs;
use std::hash::{Hash, Hasher};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use sha2::{Digest as _, Sha256};

use crate::compile::Compiled;
use crate::eviction::{self, Capacity};
use crate::functions::Packs;
use crate::secret::{MAC_BYTES, Secret};
use crate::stage::StageError;

/// The maximum number of files in a cache that has a capacity.
const MAX_FILES: usize = 1024;

/// The maximum size of a cached file, which is several times the code of the largest component.
const MAX_FILE_BYTES: u64 = 1 << 30;

/// Identifies compiled code by its plugin, epoch, engine and release.
#[derive(Debug)]
pub(crate) struct CacheKey {
    digest: [u8; 32],
    epoch: u32,
    /// A hash of Coracle's version, and of the engine's version, settings and target.
    compatibility: u64,
}

impl CacheKey {
    pub(crate) fn new(digest: [u8; 32], epoch: u32, engine: &wasmtime::Engine) -> Self {
        let mut hash = StableHash(Sha256::new());
        engine.precompile_compatibility_hash().hash(&mut hash);
        // The code includes the host's instrumentation, which only the same release knows how to call.
        env!("CARGO_PKG_VERSION").hash(&mut hash);
        Self {
            digest,
            epoch,
            compatibility: hash.finish(),
        }
    }

    /// Returns the name of the cache file.
    pub(crate) fn file(&self) -> String {
        let digest = self.digest.iter().map(|byte| format!("{byte:02x}"));
        let digest: String = digest.collect();
        format!("{digest}-{}-{:016x}.aot", self.epoch, self.compatibility)
    }

    /// Returns the data that the file's MAC covers in addition to the code.
    fn context(&self, program: &str) -> Vec<u8> {
        let mut context = b"coracle aot 4".to_vec();
        context.extend(self.digest);
        context.extend(self.epoch.to_le_bytes());
        context.extend(self.compatibility.to_le_bytes());
        context.extend(program.as_bytes());
        context
    }
}

/// A folder of compiled components, one file per (plugin digest, epoch, engine and target).
#[derive(Debug)]
pub(crate) struct Cache {
    folder: PathBuf,
    secret: Secret,
    /// The disk space to leave free.
    reserve: u64,
    /// If set, the cache is best-effort and evicts files by itself, as command-line tools need.
    capacity: Option<Capacity>,
    /// Identifies the running executable if `capacity` is set, so that a newer build of a command-line tool does not
    /// trust an older build's validation. Empty on a node.
    program: String,
}

impl Cache {
    pub(crate) fn open(
        folder: PathBuf,
        secret: [u8; 32],
        reserve: u64,
        max_bytes: Option<u64>,
    ) -> Result<Self, StageError> {
        create_folder(&folder)?;
        let secret = Secret(secret);
        Ok(Self {
            folder,
            secret,
            reserve,
            program: max_bytes.and_then(|_| program()).unwrap_or_default(),
            capacity: max_bytes.map(|bytes| Capacity {
                bytes,
                files: MAX_FILES,
                idle: eviction::MAX_IDLE,
            }),
        })
    }

    /// Opens a tenant's cache of individual functions, for the epoch and engine of `key`.
    pub(crate) fn packs(&self, key: &CacheKey, tenant: &str) -> Packs {
        let scope = format!("{} {} {tenant}", key.epoch, key.compatibility);
        let spare = self.free_bytes().unwrap_or(0).saturating_sub(self.reserve);
        Packs::open(&self.folder, &self.secret, scope.as_bytes(), spare)
    }

    /// Returns the free disk space. Also recreates the folder, which a cache cleaner may delete at any time.
    fn free_bytes(&self) -> Result<u64, StageError> {
        create_folder(&self.folder)?;
        let stats = rustix::fs::statvfs(&self.folder);
        let stats = stats.map_err(|error| failed("measure", &self.folder, &error.into()))?;
        Ok(stats.f_bavail.saturating_mul(stats.f_frsize))
    }

    /// Loads cached code, if the file exists and has a valid MAC.
    pub(crate) fn load(&self, key: &CacheKey) -> Result<Option<Compiled>, StageError> {
        let path = self.folder.join(key.file());
        let bytes = match read(&path) {
            Ok(Some(bytes)) => bytes,
            Ok(None) => {
                tracing::warn!(path = %path.display(), "cached compiled code is too large; recompiling");
                return Ok(None);
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(_) if self.capacity.is_some() => return Ok(None),
            Err(source) => return Err(failed("read", &path, &source)),
        };
        let Some((mac, code)) = bytes.split_first_chunk::<MAC_BYTES>() else {
            return Ok(None);
        };
        if !self.secret.verifies(mac, &key.context(&self.program), code) {
            tracing::warn!(path = %path.display(), "cached compiled code is damaged or was not written by this \
                 node; recompiling");
            return Ok(None);
        }
        if self.capacity.is_some()
            && let Ok(file) = fs::File::open(&path)
        {
            eviction::touch(&file);
        }
        Ok(postcard::from_bytes(code).ok())
    }

    /// Removes what was compiled under this key, if there is such a file.
    pub(crate) fn remove(&self, key: &CacheKey) -> Result<(), StageError> {
        if self.capacity.is_some() {
            return Ok(());
        }
        let path = self.folder.join(key.file());
        ignore_not_found(fs::remove_file(&path)).map_err(|source| failed("remove", &path, &source))
    }

    /// Removes all compiled code except the files in `keys`, including unfinished files and those of other engines.
    pub(crate) fn retain(&self, keys: &BTreeSet<String>) -> Result<(), StageError> {
        if self.capacity.is_some() {
            return Ok(());
        }
        let entries = fs::read_dir(&self.folder);
        let entries = entries.map_err(|source| failed("read", &self.folder, &source))?;
        for entry in entries.flatten() {
            let name = entry.file_name();
            if name
                .to_str()
                .is_some_and(|name| is_cache_file(name) && !keys.contains(name))
            {
                let path = entry.path();
                tracing::info!(path = %path.display(), "removing unused compiled code from the cache");
                ignore_not_found(fs::remove_file(&path))
                    .map_err(|e| failed("remove", &path, &e))?;
            }
        }
        Ok(())
    }

    /// Caches compiled code, if there is enough disk space.
    pub(crate) fn store(&self, key: &CacheKey, compiled: &Compiled) -> Result<(), StageError> {
        let written = self.write(key, compiled);
        let Some(capacity) = self.capacity else {
            // The plugin runs without its cached code, if the folder was deleted during the write.
            return written.or_else(|error| {
                if self.folder.exists() {
                    Err(error)
                } else {
                    Ok(())
                }
            });
        };
        eviction::trim(&self.folder, is_cache_file, capacity);
        Ok(())
    }

    /// Writes a temporary file and renames it. The cache need not be durable, so there is no fsync.
    fn write(&self, key: &CacheKey, compiled: &Compiled) -> Result<(), StageError> {
        let code = postcard::to_stdvec(compiled);
        let code = code.map_err(|error| StageError::Compile(error.to_string()))?;
        let mac = self.secret.mac(&key.context(&self.program), &code);
        let path = self.folder.join(key.file());
        let free = self.free_bytes()?;
        if free < self.reserve.saturating_add(code.len() as u64) {
            tracing::warn!(
                free,
                "not enough disk space to cache compiled code; the plugin will be recompiled at the next start"
            );
            return Ok(());
        }
        // Put the process id in the name, because another node may be writing the same file.
        let temporary = path.with_extension(format!("tmp-{}", std::process::id()));
        let write = || {
            let mut options = fs::File::options();
            let options = options.write(true).create(true).truncate(true).mode(0o600);
            let mut file = options.open(&temporary)?;
            file.write_all(&mac)?;
            file.write_all(&code)?;
            fs::rename(&temporary, &path)
        };
        match write() {
            // Another node that shares the directory has just started, and deleted the temporary file.
            Err(gone) if gone.kind() == io::ErrorKind::NotFound => Ok(()),
            written => written.map_err(|source| {
                // What cannot be removed now is removed at the next start.
                let _ = fs::remove_file(&temporary);
                failed("write", &path, &source)
            }),
        }
    }
}

fn create_folder(folder: &Path) -> Result<(), StageError> {
    let created = fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(folder);
    created.map_err(|source| failed("create", folder, &source))
}

/// Returns the size and modification time of the running executable.
fn program() -> Option<String> {
    let about = fs::metadata(coracle_os::own_program().ok()?).ok()?;
    Some(format!("{} {:?}", about.len(), about.modified().ok()?))
}

/// Whether a file is named after a plugin's digest. An operator may have chosen a folder with other things in it.
fn is_cache_file(name: &str) -> bool {
    let digest = name.split_once('-').unwrap_or_default().0;
    digest.len() == 64 && digest.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Treats a missing file as successfully removed.
fn ignore_not_found(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Reads a whole file, or returns `None` if it exceeds `MAX_FILE_BYTES`.
fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let file = fs::File::open(path)?;
    let length = file.metadata()?.len();
    if length > MAX_FILE_BYTES {
        return Ok(None);
    }
    let mut bytes = Vec::with_capacity(usize::try_from(length).unwrap_or(0));
    // Limit the read, because the file may have grown since its size was checked.
    file.take(length).read_to_end(&mut bytes)?;
    Ok(Some(bytes))
}

/// A SHA-256 `Hasher`. The engine exposes its compatibility only through `Hash`, and the standard hasher may differ
/// between Rust releases.
struct StableHash(Sha256);

impl Hasher for StableHash {
    fn write(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    fn finish(&self) -> u64 {
        let digest = self.0.clone().finalize();
        u64::from_le_bytes(digest.first_chunk().copied().expect("SHA-256 has 32 bytes"))
    }
}

fn failed(action: &str, path: &Path, source: &io::Error) -> StageError {
    StageError::Cache {
        action: action.to_owned(),
        path: path.to_owned(),
        reason: source.to_string(),
    }
}

#[cfg(feature = "fuzzing")]
#[path = "../../../../tests/fuzz/entries/compiled.rs"]
pub(crate) mod fuzzing;
