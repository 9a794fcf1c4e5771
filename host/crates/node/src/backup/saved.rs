//! Reads a stored backup, which is treated as untrusted input.
//!
//! A *cut* is a set of states of fsms that exchange messages. It is *consistent* if restoring the states together
//! neither loses nor duplicates a message.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::io;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use coracle_backup::{Error, Hash, Inventory, LinkRecord, Repository, RuleRecord, Scope, State};
use coracle_client::{HookOptions, MAX_INDEX_ABOVE, check_fsm_name};
use coracle_contract::{is_link_name, printable};
use coracle_driver::directory::{Parting, ReplicaRule};
use coracle_driver::features::Feature;
use coracle_driver::fsm::SnapshotHeader;
use coracle_driver::links::DEFAULT_QUEUE_BYTES;
use coracle_driver::{Section, SnapshotError, SnapshotReader};
use coracle_proto::Index;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use tokio::runtime::Handle;

use super::BackupError;
use super::catalog::{Contents, Wanted, has_fsm};
use super::links::Ends;

/// How far this machine's clock may be behind that of the cluster, in microseconds.
const CLOCK_SLACK: u64 = 60_000_000;

/// The maximum `index_above`. It exceeds the user-facing limit, so that backups of an fsm created at that limit can be
/// restored. All indexes stay below 2^53, which JSON and JavaScript represent exactly.
pub const MAX_BASE: u64 = MAX_INDEX_ABOVE + MAX_INDEX_ABOVE / 2;

/// The maximum size of a reassembled plugin. No node accepts a larger one.
const MAX_PLUGIN_BYTES: usize = 1 << 30;

/// The maximum total size of the snapshot headers, which are held in memory. Each takes a few kilobytes.
const MAX_HEADERS_BYTES: usize = 256 << 20;

/// A backup with a validated manifest and headers.
#[derive(Debug)]
pub struct Saved {
    pub id: String,
    pub inventory: Inventory,
    /// The requested part of the backup.
    pub scope: Scope,
    /// The requested fsms, by name.
    pub fsms: BTreeMap<String, SavedFsm>,
    /// The requested fsms that the backup lacks, with the reasons.
    pub missing: BTreeMap<String, String>,
    /// The requested linked fsms that lack a consistent cut, with the reasons.
    pub uncut: BTreeMap<String, String>,
    /// The ancestors of a cluster that is made from this backup now.
    pub(super) ancestors: Vec<Parting>,
    pub(super) is_scheduled: bool,
    plugins: BTreeMap<Hash, Vec<Hash>>,
    repository: Repository,
}

#[derive(Debug)]
pub struct SavedFsm {
    pub header: SnapshotHeader,
    pub chunks: State,
}

impl SavedFsm {
    pub fn plugin(&self) -> Hash {
        Hash(self.header.spec.plugin.0)
    }
}

impl Saved {
    /// Opens a backup by id, or else the newest that contains `wanted`. Without either, prefers whole-cluster backups.
    #[deprecated(note = "use `among`")]
    pub async fn open(
        repository: Repository,
        id: Option<&str>,
        wanted: Option<Scope>,
    ) -> Result<Self, BackupError> {
        let (id, cluster) = (id.map(str::to_owned), None);
        let wanted = Wanted {
            id,
            cluster,
            scope: wanted,
        };
        Self::among(&Contents::of(&repository).await?, &wanted).await
    }

    /// Opens and validates the backup that [`Contents::choose`] selects.
    pub async fn among(contents: &Contents, wanted: &Wanted) -> Result<Self, BackupError> {
        let (chosen, is_named) = (contents.choose(wanted)?, wanted.id.is_some());
        let (id, repository) = (chosen.listing.id.clone(), contents.repository.clone());
        let mut manifest = repository.manifest(&id).await?;
        let scope = wanted
            .scope
            .as_ref()
            .unwrap_or(&manifest.inventory.scope)
            .clone();
        manifest.states.retain(|name, _| has_fsm(&scope, name));
        manifest.missing.retain(|name, _| has_fsm(&scope, name));
        manifest
            .uncut
            .retain(|name, _| has_fsm(&scope, name) && !matches!(scope, Scope::Fsm(_)));
        if !is_named && !manifest.is_complete() {
            let uncut = manifest
                .uncut
                .keys()
                .take(1)
                .map(|name| format!("a consistent cut of {name}"));
            let names = Vec::from_iter(manifest.missing.into_keys().chain(uncut)).join(", ");
            let names = printable(&names).into_owned();
            let instead = contents.instead(wanted);
            return Err(BackupError::Lacks { id, names, instead });
        }
        let mut headers =
            repository.chunks(manifest.states.values().map(|state| state.header).collect());
        let mut saved = Self {
            id,
            inventory: manifest.inventory,
            scope,
            fsms: BTreeMap::new(),
            missing: manifest.missing,
            uncut: manifest.uncut,
            ancestors: contents.catalog.ancestors_after(chosen),
            is_scheduled: manifest.is_scheduled,
            plugins: manifest.plugins,
            repository,
        };
        let mut held = 0;
        for (name, chunks) in manifest.states {
            let header = headers.try_next().await?.unwrap_or_default();
            held += header.len();
            if held > MAX_HEADERS_BYTES {
                return Err(saved.unusable(format!(
                    "its headers have more than {MAX_HEADERS_BYTES} bytes"
                )));
            }
            let header = SnapshotHeader::decode(&header);
            let header = header.map_err(|error| saved.unusable(format!("{name}: {error}")))?;
            if header.rows.is_some() == chunks.rows.is_empty() {
                return Err(saved.unusable(format!("{name}: its rows are not those of its header")));
            }
            saved.fsms.insert(name, SavedFsm { header, chunks });
        }
        saved.check()?;
        saved.check_replicas()?;
        Ok(saved)
    }

    /// Validates names, which end up in request paths and terminals, and checks for unknown features and missing
    /// plugins.
    fn check(&self) -> Result<(), BackupError> {
        let inventory = &self.inventory;
        let owners = inventory.plugins.values().flat_map(|plugin| &plugin.owners);
        let ruled = inventory
            .placement
            .iter()
            .flat_map(|placement| placement.tenants.keys());
        let tenants = inventory.tenants.keys().chain(owners).chain(ruled);
        let others = tenants
            .clone()
            .chain(self.missing.keys())
            .chain(self.uncut.keys());
        for name in self.fsms.keys().chain(others) {
            check_fsm_name(name).map_err(|error| self.unusable(error))?;
        }
        if let Some(name) = tenants.clone().find(|name| name.contains('/')) {
            return Err(self.unusable(format!("{name} is no name of a tenant")));
        }
        if let Some(link) = inventory
            .links
            .iter()
            .find(|link| !is_link_name(&link.name))
        {
            return Err(self.unusable(format!("{link} has no valid name")));
        }
        if let Some(name) = inventory.features.difference(&Feature::names()).next() {
            let words = format!("its cluster used the feature {name}, so use a newer release");
            return Err(self.unusable(words));
        }
        let mut fsms = self.fsms.iter();
        match fsms.find(|(_, fsm)| !inventory.plugins.contains_key(&fsm.plugin())) {
            Some((name, _)) => Err(self.unusable(format!("it lacks the plugin of {name}"))),
            None => Ok(()),
        }
    }

    /// Rejects invalid replica counts before a restore changes anything.
    fn check_replicas(&self) -> Result<(), BackupError> {
        let rules = self.inventory.placement.iter();
        for rule in
            rules.flat_map(|placement| placement.tenants.values().chain([&placement.cluster]))
        {
            rule_of(*rule)
                .check()
                .map_err(|error| self.unusable(error))?;
        }
        for name in self.fsms.keys() {
            if let Some(count) = self.replicas(name) {
                let checked = ReplicaRule::default().check_count(count);
                checked.map_err(|error| self.unusable(format!("{name}: {error}")))?;
            }
        }
        Ok(())
    }

    pub fn unusable(&self, reason: impl Display) -> BackupError {
        BackupError::Unusable {
            id: self.id.clone(),
            reason: printable(&reason.to_string()).into_owned(),
        }
    }

    /// Returns the total size of the requested states.
    pub fn bytes(&self) -> u64 {
        let each = self.fsms.values().map(|fsm| fsm.chunks.bytes);
        each.fold(0, u64::saturating_add)
    }

    /// Returns a plugin's file, or `None` if the backup's creator could run the plugin but not read it.
    pub async fn plugin(&self, digest: Hash) -> Result<Option<Bytes>, BackupError> {
        let Some(chunks) = self.plugins.get(&digest) else {
            return Ok(None);
        };
        let file = plugin_file(&self.repository, digest, chunks.clone()).await?;
        let other = || self.unusable(format!("the file of plugin {digest} is another one"));
        file.map(Some).ok_or_else(other)
    }

    /// The sections of a state, in their order.
    pub fn sections(&self, fsm: &SavedFsm) -> Sections {
        let State {
            sessions,
            rows,
            state,
            pages,
            ..
        } = &fsm.chunks;
        let all = [
            (Section::Sessions, sessions),
            (Section::Rows, rows),
            (Section::State, state),
            (Section::Pages, pages),
        ];
        let streams = all.map(|(section, ids)| {
            self.repository
                .chunks(ids.clone())
                .map_ok(move |chunk| (section, chunk))
        });
        futures_util::stream::iter(streams).flatten().boxed()
    }

    /// Passes `work` a snapshot reader for a state. Blocks, so call it outside `runtime`.
    pub fn read<T, E: Display>(
        &self,
        (name, fsm): (&str, &SavedFsm),
        runtime: &Handle,
        progress: &(dyn Fn(u64) + Sync),
        work: impl FnOnce(&mut dyn SnapshotReader) -> Result<T, E>,
    ) -> Result<T, BackupError> {
        let mut reader = Reader {
            header: fsm.header.encode(),
            sections: self.sections(fsm),
            held: (Section::Sessions, Bytes::new()),
            failed: None,
            runtime,
            progress,
        };
        let done = work(&mut reader);
        match reader.failed {
            Some(error) => Err(error.into()),
            None => done.map_err(|error| self.unusable(format!("{name}: {error}"))),
        }
    }

    /// The links that were open, and have both ends among the fsms that are wanted.
    pub fn open_links(&self) -> impl Iterator<Item = &LinkRecord> {
        let is_wanted = |ends: [&str; 2]| ends.iter().all(|name| self.fsms.contains_key(*name));
        self.inventory
            .links
            .iter()
            .filter(move |link| link.is_open && link.ends().is_some_and(is_wanted))
    }

    /// The hooks of an fsm whose options differ from the defaults.
    pub fn hooks(&self, fsm: &str) -> BTreeMap<String, HookOptions> {
        let links = self.inventory.links.iter();
        let hooks = links.filter(|link| link.is_hook() && link.from.as_deref() == Some(fsm));
        let chosen = hooks.filter_map(|hook| {
            let mut options = HookOptions::default();
            (options.ordered, options.queue_bytes) =
                (hook.is_ordered == Some(true), hook.queue_bytes);
            (options.ordered || options.queue_bytes != DEFAULT_QUEUE_BYTES)
                .then(|| (hook.name.clone(), options))
        });
        chosen.collect()
    }

    /// Reads an fsm's link endpoints, if it has ever had a link. Blocks, so call it outside `runtime`.
    pub fn ends(&self, name: &str, runtime: &Handle) -> Result<Option<Ends>, BackupError> {
        match self.fsms.get(name) {
            Some(fsm) => self.read((name, fsm), runtime, &drop, Ends::read),
            None => Ok(None),
        }
    }

    /// Returns the fsms whose states may have links. A copied fsm can have links that the directory does not list.
    pub fn possibly_linked(&self) -> impl Iterator<Item = &String> {
        let Inventory {
            scope, features, ..
        } = &self.inventory;
        let may = *scope != Scope::Cluster || features.contains(Feature::Messages.name());
        self.fsms.keys().filter(move |_| may)
    }

    /// Returns an index above any that the original log, or an earlier restore of it, can have reached. The result
    /// grows by one per microsecond, and no log appends a million entries per second.
    pub fn index_above(&self, index: Index) -> Result<Index, BackupError> {
        let (now, then) = (now_in_micros(), self.inventory.time);
        let since = (now + CLOCK_SLACK).checked_sub(then);
        let since = since.ok_or_else(|| BackupError::Clock {
            id: self.id.clone(),
        })?;
        match index.max(then).saturating_add(since) {
            above if above <= MAX_BASE => Ok(above),
            _ => Err(self.unusable(format!("no log can begin above index {index}"))),
        }
    }

    /// Maps an fsm's placement onto `nodes`, by id if possible and otherwise by rank. `None` means all nodes.
    pub fn placement(&self, fsm: &str, nodes: &[u64]) -> Option<Vec<u64>> {
        let before = self.placed(fsm)?;
        if before.iter().all(|node| nodes.contains(node)) {
            return Some(before.clone());
        }
        let rank = |node| {
            self.inventory
                .nodes
                .iter()
                .position(|member| member == node)
        };
        let ranked = before
            .iter()
            .filter_map(rank)
            .map(|at| nodes.get(at).copied());
        ranked
            .collect::<Option<Vec<_>>>()
            .filter(|nodes| !nodes.is_empty())
    }

    /// The nodes that were named for an fsm.
    pub fn placed(&self, fsm: &str) -> Option<&Vec<u64>> {
        self.inventory.fsms.get(fsm)?.placement.as_ref()
    }

    /// An fsm's number of replicas, if it had one.
    pub fn replicas(&self, fsm: &str) -> Option<u8> {
        self.inventory.fsms.get(fsm)?.replicas
    }
}

pub(super) fn rule_of(RuleRecord { replicas, min, max }: RuleRecord) -> ReplicaRule {
    ReplicaRule { replicas, min, max }
}

pub(crate) type Sections = BoxStream<'static, Result<(Section, Bytes), Error>>;

pub(super) fn now_in_micros() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap_or_default().as_micros() as u64
}

/// Reassembles a plugin from its chunks. Returns `None` on a digest mismatch.
pub(super) async fn plugin_file(
    repository: &Repository,
    digest: Hash,
    chunks: Vec<Hash>,
) -> Result<Option<Bytes>, Error> {
    let (mut chunks, mut file) = (repository.chunks(chunks), Vec::new());
    while file.len() <= MAX_PLUGIN_BYTES
        && let Some(chunk) = chunks.try_next().await?
    {
        file.extend_from_slice(&chunk);
    }
    Ok((Hash::of(&file) == digest).then(|| file.into()))
}

struct Reader<'a> {
    header: Vec<u8>,
    sections: Sections,
    /// What is left of the last chunk.
    held: (Section, Bytes),
    /// The repository's original error, which is more specific than the consumer's.
    failed: Option<Error>,
    runtime: &'a Handle,
    progress: &'a (dyn Fn(u64) + Sync),
}

impl SnapshotReader for Reader<'_> {
    fn header(&self) -> &[u8] {
        &self.header
    }

    fn read(&mut self, section: Section, max: usize) -> Result<Vec<u8>, SnapshotError> {
        while self.held.1.is_empty() || self.held.0.is_before(section) {
            match self.runtime.block_on(self.sections.try_next()) {
                Ok(Some(next)) => self.held = next,
                Ok(None) => return Ok(Vec::new()),
                Err(error) => {
                    self.failed = Some(error);
                    return Err(unreadable(io::ErrorKind::InvalidData));
                }
            }
            (self.progress)(self.held.1.len() as u64);
        }
        let (buffered_section, bytes) = &mut self.held;
        let length = if *buffered_section == section {
            max.min(bytes.len())
        } else {
            0
        };
        Ok(bytes.split_to(length).to_vec())
    }

    /// Returns zero, because a backed-up state has no raw file.
    fn file_len(&self) -> u64 {
        0
    }

    fn read_raw(&mut self, _: u64, _: &mut [u8]) -> Result<(), SnapshotError> {
        Err(unreadable(io::ErrorKind::Unsupported))
    }
}

fn unreadable(kind: io::ErrorKind) -> SnapshotError {
    SnapshotError::Io {
        context: "reading a backup".into(),
        source: kind.into(),
    }
}

impl fmt::Debug for Reader<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").finish_non_exhaustive()
    }
}
