//! Stores this node's plugins in files named by digest, and caches their compiled code in memory.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_client::{DigestHex, Stage};
use coracle_contract::{Digest, Fault, MachineSpec};
use coracle_driver::Disk;
use coracle_driver::directory::DirectoryHandle;
use coracle_runtime::{Engine, Plugin, StageError};
use sha2::{Digest as _, Sha256};
use tracing::error;

use super::compile_queue::{CompilePermit, CompileQueue, Purpose};
use crate::metrics::Metrics;

/// The tracing target. It keeps this module's former path, because operators' log filters depend on it.
const LOG_TARGET: &str = "coracle_node::server::library::plugins";

/// The directory of the plugin files.
const FOLDER: &str = "plugins";

/// The hard limit on a plugin's size, regardless of the configuration of the node that accepted it.
pub(super) const MAX_PLUGIN_BYTES: u64 = 256 << 20;

/// The delay before a failed compilation for an fsm is retried. An attempt may use minutes of processor time.
const COMPILE_PAUSE: Duration = Duration::from_secs(60);

/// An error from adding or loading a plugin.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PluginError {
    /// The bytes do not match the digest.
    #[error("the bytes have the sha256 {actual}, not {expected}: the upload was cut or changed")]
    WrongDigest {
        /// The requested digest.
        expected: Digest,
        /// The digest of the received bytes.
        actual: Digest,
    },
    /// The plugin could not be validated or compiled.
    #[error(transparent)]
    Invalid(#[from] StageError),
    /// The disk failed.
    #[error("plugin {digest}: {context}: {source}")]
    Io {
        /// The plugin's digest.
        digest: Digest,
        /// The operation that failed.
        context: &'static str,
        /// The underlying error.
        source: std::io::Error,
    },
}

/// Plugins that this node could not compile lately, with the reasons.
#[derive(Debug, Default)]
struct CompileBackoff(Mutex<BTreeMap<(Digest, u32), (Instant, String)>>);

impl CompileBackoff {
    fn begin(&self, plugin: (Digest, u32), reason: &str) {
        let mut backoff = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        backoff.retain(|_, (since, _)| since.elapsed() < COMPILE_PAUSE);
        backoff.insert(plugin, (Instant::now(), reason.to_owned()));
    }

    fn reason(&self, plugin: &(Digest, u32)) -> Option<String> {
        let backoff = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (since, reason) = backoff.get(plugin)?;
        (since.elapsed() < COMPILE_PAUSE).then(|| reason.clone())
    }
}

/// The plugins of this node.
pub(crate) struct Plugins {
    pub(crate) engine: Arc<Engine>,
    disk: Arc<dyn Disk>,
    /// The compiled plugins, by digest and epoch.
    compiled: Mutex<BTreeMap<(Digest, u32), Arc<Plugin>>>,
    /// The directory, which records the owners of plugins.
    pub(crate) directory: DirectoryHandle,
    queue: CompileQueue,
    backoff: CompileBackoff,
    file_lock: Mutex<()>,
    metrics: Arc<Metrics>,
}

impl Plugins {
    pub(crate) fn open(
        engine: Arc<Engine>,
        disk: Arc<dyn Disk>,
        directory: DirectoryHandle,
        metrics: Arc<Metrics>,
    ) -> std::io::Result<Self> {
        disk.create_dir(FOLDER.as_ref())?;
        for file in disk.list(FOLDER.as_ref())? {
            if file.extension().is_some_and(|extension| extension == "tmp") {
                disk.remove(&file)?;
            }
        }
        Ok(Self {
            engine,
            disk,
            compiled: Mutex::default(),
            directory,
            queue: CompileQueue::default(),
            backoff: CompileBackoff::default(),
            file_lock: Mutex::default(),
            metrics,
        })
    }

    /// Waits for a slot to compile an upload. `tenant` defaults to the plugin's owner in the directory.
    pub(crate) async fn turn(&self, digest: Digest, tenant: Option<&str>) -> CompilePermit {
        let tenant = tenant.map_or_else(|| self.owner(&digest).unwrap_or_default(), str::to_owned);
        self.queue.take(Purpose::Upload, &tenant, digest).await
    }

    /// Returns a plugin's owner, if the directory lists the plugin. A shared plugin's owner is the empty string.
    fn owner(&self, digest: &Digest) -> Option<String> {
        let directory = self.directory.state();
        let is_known = directory.plugins.contains_key(digest);
        is_known.then(|| directory.first_owner(digest).to_owned())
    }

    /// Validates, compiles and durably stores a plugin. Blocks during compilation.
    pub(crate) fn add(
        &self,
        digest: Digest,
        bytes: &[u8],
        tenant: Option<&str>,
        turn: &CompilePermit,
    ) -> Result<Arc<Plugin>, PluginError> {
        let actual = digest_of(bytes);
        if actual != digest {
            return Err(PluginError::WrongDigest {
                expected: digest,
                actual,
            });
        }
        let plugin = self.compile(digest, bytes, self.engine.newest(), tenant, turn)?;
        self.store(digest, bytes)?;
        Ok(plugin)
    }

    /// Returns a stored plugin, compiling it if necessary.
    pub(crate) fn get(&self, digest: Digest) -> Result<Option<Arc<Plugin>>, PluginError> {
        // Check the file first, because compiled code can remain in memory after the file was removed.
        match self.is_stored(&digest) {
            true => self.get_for_epoch(digest, self.engine.newest()),
            false => Ok(None),
        }
    }

    /// Returns true if the plugin's file exists, without verifying it.
    pub(crate) fn is_stored(&self, digest: &Digest) -> bool {
        self.disk.open(&path(digest), false).is_ok()
    }

    /// Returns true if the plugin is neither stored nor in the compilation queue. Plugins are stored after compilation.
    pub(crate) fn is_missing(&self, digest: &Digest) -> bool {
        self.stage(digest).0 == Stage::Missing
    }

    /// Returns a plugin's stage on this node, and the seconds that it has spent waiting or compiling.
    pub(crate) fn stage(&self, digest: &Digest) -> (Stage, u64) {
        match self.queue.stage(digest) {
            Some((stage, since)) => (stage, since.elapsed().as_secs()),
            None if self.is_stored(digest) => (Stage::Ready, 0),
            None => (Stage::Missing, 0),
        }
    }

    /// Removes a plugin and its compiled code. Returns the file's size, or 0 if it was not stored.
    pub(crate) fn remove(&self, digest: Digest) -> Result<u64, PluginError> {
        let _turn = self
            .file_lock
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let mut compiled = self.compiled.lock().unwrap_or_else(PoisonError::into_inner);
        compiled.retain(|(plugin, _), _| *plugin != digest);
        drop(compiled);
        self.engine.forget(&digest)?;
        let failed = |source| PluginError::Io {
            digest,
            context: "removing its file",
            source,
        };
        let Ok(file) = self.disk.open(&path(&digest), false) else {
            return Ok(0);
        };
        let bytes = file.len().map_err(failed)?;
        self.disk.remove(&path(&digest)).map_err(failed)?;
        Ok(bytes)
    }

    /// Returns a plugin, compiled for the epoch that a state machine runs under.
    fn get_for_epoch(
        &self,
        digest: Digest,
        epoch: u32,
    ) -> Result<Option<Arc<Plugin>>, PluginError> {
        if let Some(plugin) = self.compiled(&digest, epoch) {
            return Ok(Some(plugin));
        }
        match self.stored(digest)? {
            Some(bytes) => {
                let owner = self.owner(&digest).unwrap_or_default();
                let turn = self.queue.take_blocking(Purpose::Run, &owner, digest);
                self.compile(digest, &bytes, epoch, None, &turn).map(Some)
            }
            None => Ok(None),
        }
    }

    /// Returns the plugin of `spec`, compiled for the spec's epoch.
    pub(crate) fn running(&self, spec: &MachineSpec) -> Result<Arc<Plugin>, Fault> {
        self.engine.knows(spec)?;
        let plugin = (spec.plugin, spec.epoch);
        if let Some(reason) = self.backoff.reason(&plugin) {
            return Err(Fault::NoRoom(reason));
        }
        let found = self.get_for_epoch(spec.plugin, spec.epoch);
        let found = found.map_err(|error| match error {
            PluginError::Invalid(error) if error.is_local() => {
                let reason = error.to_string();
                if matches!(
                    error,
                    StageError::TooDear { .. } | StageError::Compiler(_) | StageError::Lacks(_)
                ) {
                    self.backoff.begin(plugin, &reason);
                }
                Fault::NoRoom(reason)
            }
            error => Fault::Host(error.to_string()),
        })?;
        found.ok_or_else(|| Fault::Host(format!("plugin {} is not here", spec.plugin)))
    }

    /// Returns true if the plugin is compiled or has an intact file.
    pub(crate) fn has(&self, digest: &Digest) -> bool {
        // Leave disk errors to be reported by the call that needs the bytes.
        self.is_compiled(digest) || self.stored(*digest).map_or(true, |found| found.is_some())
    }

    /// Returns a plugin's verified bytes, if stored. A corrupt file is deleted, so that it is fetched again.
    pub(crate) fn stored(&self, digest: Digest) -> Result<Option<Bytes>, PluginError> {
        let _turn = self
            .file_lock
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        self.read_verified(digest)
    }

    fn read_verified(&self, digest: Digest) -> Result<Option<Bytes>, PluginError> {
        let file = path(&digest);
        if self.disk.open(&file, false).is_err() {
            return Ok(None);
        }
        let bytes = match self.read(digest) {
            Err(PluginError::Io { source, .. }) if source.kind() == ErrorKind::InvalidData => None,
            read => Some(read?),
        };
        let actual = bytes.as_deref().map(digest_of);
        if actual == Some(digest) {
            return Ok(bytes);
        }
        error!(
            target: LOG_TARGET, file = %file.display(), ?actual,
            "removing a damaged plugin file; the plugin will be fetched from another node"
        );
        let failed = |source| PluginError::Io {
            digest,
            context: "removing its damaged file",
            source,
        };
        self.disk.remove(&file).map_err(failed)?;
        Ok(None)
    }

    /// Reads a plugin's file without verifying it.
    pub(crate) fn read(&self, digest: Digest) -> Result<Bytes, PluginError> {
        let failed = |context| {
            move |source| PluginError::Io {
                digest,
                context,
                source,
            }
        };
        let file = self
            .disk
            .open(&path(&digest), false)
            .map_err(failed("opening its file"))?;
        let len = file.len().map_err(failed("measuring its file"))?;
        // A corrupt file system may report any length.
        if len > MAX_PLUGIN_BYTES {
            let reason = format!("it has {len} bytes, a plugin has at most {MAX_PLUGIN_BYTES}");
            let error = std::io::Error::new(ErrorKind::InvalidData, reason);
            return Err(failed("reading its file")(error));
        }
        let mut bytes = vec![0; usize::try_from(len).unwrap_or(usize::MAX)];
        file.read_at(0, &mut bytes)
            .map_err(failed("reading its file"))?;
        Ok(Bytes::from(bytes))
    }

    fn compiled(&self, digest: &Digest, epoch: u32) -> Option<Arc<Plugin>> {
        let compiled = self.compiled.lock().unwrap_or_else(PoisonError::into_inner);
        compiled.get(&(*digest, epoch)).cloned()
    }

    fn is_compiled(&self, digest: &Digest) -> bool {
        let compiled = self.compiled.lock().unwrap_or_else(PoisonError::into_inner);
        compiled
            .range((*digest, 0)..=(*digest, u32::MAX))
            .next()
            .is_some()
    }

    fn compile(
        &self,
        digest: Digest,
        bytes: &[u8],
        epoch: u32,
        tenant: Option<&str>,
        _turn: &CompilePermit,
    ) -> Result<Arc<Plugin>, PluginError> {
        if let Some(plugin) = self.compiled(&digest, epoch) {
            return Ok(plugin);
        }
        let began = Instant::now();
        #[cfg(feature = "failpoints")]
        staging(digest, crate::server::failpoints::Place::BeforeStage)?;
        let owner = self.owner(&digest);
        let key = tenant
            .or(owner.as_deref())
            .map(|tenant| self.directory.state().tenant_key(tenant));
        let staged = self.engine.stage_as(bytes, epoch, key.as_deref());
        let plugin = Arc::new(staged?);
        #[cfg(feature = "failpoints")]
        staging(digest, crate::server::failpoints::Place::AfterStage)?;
        let took = began.elapsed().as_secs_f64();
        self.metrics.fsms.compile.observe(took);
        let mut compiled = self.compiled.lock().unwrap_or_else(PoisonError::into_inner);
        // Evict unused plugins, because their code counts as guest memory. They are reloaded on demand.
        compiled.retain(|_, plugin| Arc::strong_count(plugin) > 1);
        compiled.insert((digest, epoch), Arc::clone(&plugin));
        Ok(plugin)
    }

    fn store(&self, digest: Digest, bytes: &[u8]) -> Result<(), PluginError> {
        // The same plugin may arrive twice at once, and would share a temporary file.
        let _turn = self
            .file_lock
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if self.read_verified(digest)?.is_some() {
            return Ok(());
        }
        let failed = |context| {
            move |source| PluginError::Io {
                digest,
                context,
                source,
            }
        };
        let name = path(&digest);
        let temporary = name.with_extension("tmp");
        let write = || {
            let file = self
                .disk
                .open(&temporary, true)
                .map_err(failed("creating its file"))?;
            file.set_len(0).map_err(failed("emptying its file"))?;
            file.write_at(0, bytes)
                .map_err(failed("writing its file"))?;
            file.sync().map_err(failed("syncing its file"))
        };
        write().inspect_err(|_| {
            // What cannot be removed now is removed at the next start.
            let _ = self.disk.remove(&temporary);
        })?;
        self.disk
            .rename(&temporary, &name)
            .map_err(failed("renaming its file"))?;
        self.disk
            .sync_dir(FOLDER.as_ref())
            .map_err(failed("syncing its folder"))
    }
}

impl std::fmt::Debug for Plugins {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Plugins").finish_non_exhaustive()
    }
}

#[cfg(feature = "failpoints")]
fn staging(digest: Digest, place: crate::server::failpoints::Place) -> Result<(), PluginError> {
    crate::server::failpoints::fallible(place).map_err(|source| PluginError::Io {
        digest,
        context: "staging it",
        source,
    })
}

/// The plugins whose bytes are in a data directory.
pub(crate) fn stored(disk: &dyn Disk) -> std::io::Result<Vec<Digest>> {
    let files = disk.list(FOLDER.as_ref())?;
    let digest = |file: &PathBuf| file.file_stem()?.to_str()?.parse::<DigestHex>().ok();
    let digests = files.iter().filter_map(digest);
    Ok(digests.map(|digest| Digest(digest.0)).collect())
}

/// SHA-256 of a plugin's bytes.
pub(crate) fn digest_of(bytes: &[u8]) -> Digest {
    Digest(Sha256::digest(bytes).into())
}

fn path(digest: &Digest) -> PathBuf {
    PathBuf::from(FOLDER).join(format!("{digest}.wasm"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_could_not_be_compiled_rests_and_nothing_else() {
        let backoff = CompileBackoff::default();
        let plugin = (Digest([1; 32]), 2);
        backoff.begin(plugin, "too dear");
        assert_eq!(backoff.reason(&plugin).as_deref(), Some("too dear"));
        assert_eq!(backoff.reason(&(plugin.0, 1)), None);
    }
}
