//! Takes one backup: the plugins, each state or set of linked states in turn, and last the directory.
//!
//! The *inventory* is the cluster's metadata, and *pieces* are the chunks in which a node streams a state. A *cut* is a
//! set of states of fsms that exchange messages. It is *consistent* if restoring the states together neither loses nor
//! duplicates a message.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use coracle_backup::{
    Error, Hash, Inventory, LinkRecord, Manifest, Packing, ReadBack, Repository, State, Survey,
    Writer,
};
use coracle_driver::directory::{DEFAULT_TENANT, tenant_of};
use coracle_driver::fsm::SnapshotHeader;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;

use super::catalog::{catalog_of, id_of};
use super::pieces::{self, Kind};
use super::saved::plugin_file;
use super::sets::{Set, Sets};

/// The maximum attempts for an fsm, a cut, or a backup interrupted by pruning. Retries reuse the stored chunks.
const MAX_ATTEMPTS: u32 = 3;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The maximum number of rounds of cuts. New links and removed fsms require another round.
const MAX_ROUNDS: u32 = 3;

/// The chunk size for plugins.
const PLUGIN_CHUNK_BYTES: usize = 1 << 20;

/// The cluster to back up, accessed through a client or from a node.
pub trait Source: Sync {
    type Error: Display + Send;

    fn inventory(&self) -> impl Future<Output = Result<Inventory, Self::Error>> + Send;

    fn plugin(&self, digest: Hash) -> impl Future<Output = Result<Bytes, Self::Error>> + Send;

    /// Streams the pieces of a snapshot that includes all acknowledged commands.
    fn state(
        &self,
        fsm: &str,
    ) -> impl Future<Output = Result<BoxStream<'static, Bytes>, Self::Error>> + Send;

    /// The pieces of an fsm and of those that are `linked` with it, as one consistent cut.
    fn cut(
        &self,
        fsm: &str,
        linked: &[String],
    ) -> impl Future<Output = Result<BoxStream<'static, Bytes>, Self::Error>> + Send;

    /// Whether an error from [`plugin`](Self::plugin) means that no node has an intact file.
    fn is_lost(_error: &Self::Error) -> bool {
        false
    }

    /// Called when a plugin that the cluster could not provide is found in an earlier backup.
    fn found_plugin(&self, _digest: Hash, _file: Bytes) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Reports additional bytes of state that were read.
    fn progress(&self, _bytes: u64) {}
}

#[derive(Debug, thiserror::Error)]
pub enum TakeError<E> {
    #[error("{0}")]
    Source(E),
    #[error(transparent)]
    Repository(#[from] Error),
}

/// A committed backup. It may lack fsms, because one stalled fsm must not prevent saving the others.
#[derive(Debug)]
pub struct Taken {
    pub id: String,
    pub manifest: Manifest,
    pub written_bytes: u64,
    /// Plugins for which neither a node nor an earlier backup has an intact file.
    pub lost_plugins: BTreeSet<Hash>,
}

impl Taken {
    /// Describes what the backup lacks, if anything.
    pub fn lacks(&self) -> Option<String> {
        let (id, missing) = (&self.id, &self.manifest.missing);
        let Some((name, cause)) = missing.first_key_value() else {
            let (name, cause) = self.manifest.uncut.first_key_value()?;
            return Some(format!(
                "backup {id} lacks a consistent cut of {name} and the fsms linked with it: {cause}"
            ));
        };
        Some(match missing.len() {
            1 => format!("backup {id} lacks {name}: {cause}"),
            all => format!("backup {id} lacks {all} fsms, first {name}: {cause}"),
        })
    }
}

pub async fn take<S: Source>(
    source: &S,
    repository: &Repository,
    is_scheduled: bool,
) -> Result<Taken, TakeError<S::Error>> {
    let read_back = if is_scheduled {
        ReadBack::Turn
    } else {
        ReadBack::Little
    };
    take_after(source, repository, is_scheduled, read_back).await
}

/// Takes a backup, after verifying as much of the repository as `read_back` specifies.
pub async fn take_after<S: Source>(
    source: &S,
    repository: &Repository,
    is_scheduled: bool,
    read_back: ReadBack,
) -> Result<Taken, TakeError<S::Error>> {
    let mut attempts = 1;
    loop {
        let (writer, earlier_backups) = Writer::surveying(repository, read_back).await?;
        let job = BackupJob {
            source,
            repository,
            earlier_backups,
            writer,
            manifest: Manifest {
                release: crate::build::Build::current().release.to_owned(),
                is_scheduled,
                ..Manifest::default()
            },
            unavailable_plugins: BTreeSet::new(),
            sets: Sets::default(),
            open_links: Vec::new(),
        };
        match job.run().await {
            Err(TakeError::Repository(Error::Pruned { .. })) if attempts < MAX_ATTEMPTS => {
                attempts += 1
            }
            done => return done,
        }
    }
}

struct BackupJob<'a, S> {
    source: &'a S,
    repository: &'a Repository,
    earlier_backups: Survey,
    writer: Writer,
    manifest: Manifest,
    unavailable_plugins: BTreeSet<Hash>,
    sets: Sets,
    /// The links that were open (delivering messages) when their fsms were saved together.
    open_links: Vec<LinkRecord>,
}

impl<S: Source> BackupJob<'_, S> {
    async fn run(mut self) -> Result<Taken, TakeError<S::Error>> {
        self.refresh().await?;
        let (cluster, began) = (
            &self.manifest.inventory.cluster,
            self.manifest.inventory.time,
        );
        self.manifest.sequence = catalog_of(&self.earlier_backups).next_sequence(cluster, began);
        let names = Vec::from_iter(self.manifest.inventory.fsms.keys().cloned());
        let linked = BTreeSet::from_iter(self.sets.unsaved().into_iter().flat_map(Set::into_keys));
        for name in names.iter().filter(|name| !linked.contains(*name)) {
            self.save_fsm(name).await?;
        }
        self.save_sets().await?;
        let Manifest {
            inventory,
            states,
            missing,
            uncut,
            ..
        } = &mut self.manifest;
        // Drop the fsms that were removed during the backup, and list only the fsms that have a saved state.
        states.retain(|name, _| inventory.fsms.contains_key(name));
        missing.retain(|name, _| inventory.fsms.contains_key(name));
        inventory.fsms.retain(|name, _| states.contains_key(name));
        uncut.retain(|name, _| states.contains_key(name));
        let open_links = BTreeSet::from_iter(
            self.open_links
                .iter()
                .map(|link| (&link.from, &link.name, &link.to)),
        );
        for link in &mut inventory.links {
            let is_consistent = link
                .from
                .as_ref()
                .is_some_and(|sender| !uncut.contains_key(sender));
            link.is_open =
                is_consistent && open_links.contains(&(&link.from, &link.name, &link.to));
        }
        // The backup is only guaranteed to include what was acknowledged before it began.
        inventory.time = began;
        let id = id_of(inventory);
        let written_bytes = self.writer.commit(&id, &self.manifest).await?;
        Ok(Taken {
            id,
            manifest: self.manifest,
            written_bytes,
            lost_plugins: self.unavailable_plugins,
        })
    }

    /// Refreshes the inventory and saves new plugins. Earlier plugins are kept, because a saved state may need them.
    async fn refresh(&mut self) -> Result<(), TakeError<S::Error>> {
        let mut inventory = self.source.inventory().await.map_err(TakeError::Source)?;
        self.forget_removed_tenants(&inventory);
        for (digest, plugin) in &inventory.plugins {
            if plugin.is_readable && !self.manifest.plugins.contains_key(digest) {
                let Some(mut file) = self.fetch_plugin(*digest).await? else {
                    self.unavailable_plugins.insert(*digest);
                    continue;
                };
                let mut chunks = Vec::new();
                while !file.is_empty() {
                    let chunk = file.split_to(file.len().min(PLUGIN_CHUNK_BYTES));
                    chunks.push(self.writer.add(chunk, Packing::Compress).await?);
                }
                self.manifest.plugins.insert(*digest, chunks);
                self.unavailable_plugins.remove(digest);
            }
        }
        self.unavailable_plugins
            .retain(|digest| inventory.plugins.remove(digest).is_some());
        for (digest, plugin) in std::mem::take(&mut self.manifest.inventory.plugins) {
            inventory.plugins.entry(digest).or_insert(plugin);
        }
        self.sets.refresh(&inventory);
        // The link generations only serve to detect new links during the backup, so they are not saved.
        inventory.last_joined.clear();
        self.manifest.inventory = inventory;
        Ok(())
    }

    /// Drops the data of tenants that were removed during the backup, which would pass to a new tenant of that name.
    fn forget_removed_tenants(&mut self, present: &Inventory) {
        let Manifest {
            inventory,
            states,
            plugins,
            ..
        } = &mut self.manifest;
        let removed = inventory.tenants.keys().filter(|name| {
            *name != DEFAULT_TENANT
                && (!present.tenants.contains_key(*name)
                    || inventory.is_other_tenant(name, present))
        });
        let removed = BTreeSet::from_iter(removed.cloned());
        inventory.remove_tenants(&removed);
        states.retain(|fsm, _| !removed.contains(tenant_of(fsm)));
        plugins.retain(|digest, _| inventory.plugins.contains_key(digest));
    }

    /// The file of a plugin, checked against its digest: from the cluster, or else from an earlier backup.
    async fn fetch_plugin(&self, digest: Hash) -> Result<Option<Bytes>, TakeError<S::Error>> {
        let transient_error = match self.source.plugin(digest).await {
            Ok(file) if Hash::of(&file) == digest => return Ok(Some(file)),
            // Release 0.2.0 serves the file without verifying it.
            fetched => fetched.err().filter(|error| !S::is_lost(error)),
        };
        let earlier_backups = self.earlier_backups.backups.iter();
        let chunk_lists = BTreeSet::from_iter(
            earlier_backups.filter_map(|backup| backup.manifest.plugins.get(&digest).cloned()),
        );
        for chunks in chunk_lists {
            if let Ok(Some(file)) = plugin_file(self.repository, digest, chunks).await {
                self.source.found_plugin(digest, file.clone()).await;
                return Ok(Some(file));
            }
        }
        transient_error.map_or(Ok(None), |error| Err(TakeError::Source(error)))
    }

    /// Saves the linked fsms, including those saved separately before they were linked. Finally refreshes the
    /// inventory.
    async fn save_sets(&mut self) -> Result<(), TakeError<S::Error>> {
        for _ in 0..MAX_ROUNDS {
            for set in self.sets.unsaved() {
                self.save_set(&set).await?;
                self.sets.mark_saved(set);
            }
            // Refresh, to exclude tokens revoked and fsms removed in the meantime.
            self.refresh().await?;
            if self.sets.unsaved().is_empty() {
                break;
            }
        }
        for name in self.sets.unsaved().into_iter().flat_map(Set::into_keys) {
            self.manifest
                .uncut
                .insert(name, "links were made or fsms removed all the while".into());
        }
        Ok(())
    }

    async fn save_set(&mut self, set: &Set) -> Result<(), TakeError<S::Error>> {
        self.open_links.retain(|link| {
            link.from
                .as_ref()
                .is_none_or(|sender| !set.contains_key(sender))
        });
        let mut cause = String::new();
        for _ in 0..MAX_ATTEMPTS {
            match self.save_cut(set).await {
                Ok(()) => return Ok(()),
                Err(TakeError::Source(reason)) => cause = reason,
                Err(TakeError::Repository(error)) => return Err(error.into()),
            }
            tokio::time::sleep(RETRY_PAUSE).await;
            self.refresh().await?;
        }
        // Fall back to separate states, so that one stalled fsm does not leave its linked fsms without a backup.
        for name in set.keys() {
            self.manifest.states.remove(name);
            self.manifest.uncut.insert(name.clone(), cause.clone());
            self.save_fsm(name).await?;
        }
        Ok(())
    }

    /// Makes one attempt to save the fsms of `set` together. The node sends the open links, and then each state.
    async fn save_cut(&mut self, set: &Set) -> Result<(), TakeError<String>> {
        let exists = |name: &&String| self.manifest.inventory.fsms.contains_key(*name);
        let names = Vec::from_iter(set.keys().filter(exists).cloned());
        let Some((first, linked)) = names.split_first() else {
            return Ok(());
        };
        let mut stream = self.source.cut(first, linked).await.map_err(source_error)?;
        let (mut buffer, mut open_links) = (BytesMut::new(), Vec::new());
        while let (Kind::Links, json) = next_piece(&mut stream, &mut buffer).await? {
            open_links.push(serde_json::from_slice::<LinkRecord>(&json).map_err(source_error)?);
        }
        for name in names {
            let state = self.read_state(&mut stream, &mut buffer).await?;
            self.manifest.missing.remove(&name);
            self.manifest.uncut.remove(&name);
            self.manifest.states.insert(name, state);
        }
        self.open_links.extend(open_links);
        Ok(())
    }

    async fn save_fsm(&mut self, name: &str) -> Result<(), TakeError<S::Error>> {
        for _ in 0..MAX_ATTEMPTS {
            if !self.manifest.inventory.fsms.contains_key(name) {
                break;
            }
            match self.save_state(name).await {
                Ok(state) => {
                    self.manifest.missing.remove(name);
                    self.manifest.states.insert(name.to_owned(), state);
                    break;
                }
                Err(TakeError::Source(cause)) => {
                    self.manifest.missing.insert(name.to_owned(), cause)
                }
                Err(TakeError::Repository(error)) => return Err(error.into()),
            };
            tokio::time::sleep(RETRY_PAUSE).await;
            // This also aborts the backup if the whole cluster is unreachable.
            self.refresh().await?;
        }
        Ok(())
    }

    async fn save_state(&mut self, name: &str) -> Result<State, TakeError<String>> {
        let mut stream = self.source.state(name).await.map_err(source_error)?;
        self.read_state(&mut stream, &mut BytesMut::new()).await
    }

    async fn read_state(
        &mut self,
        stream: &mut BoxStream<'static, Bytes>,
        buffer: &mut BytesMut,
    ) -> Result<State, TakeError<String>> {
        let (_, header) = next_piece(stream, buffer).await?;
        let plugin = SnapshotHeader::decode(&header)
            .map_err(source_error)?
            .spec
            .plugin;
        if self.unavailable_plugins.contains(&Hash(plugin.0)) {
            return Err(source_error(format!(
                "no node has a sound file of its plugin {plugin}: upload that again with `coracle plugin add`"
            )));
        }
        if !self
            .manifest
            .inventory
            .plugins
            .contains_key(&Hash(plugin.0))
        {
            return Err(source_error(format!(
                "the directory does not list its plugin {plugin}"
            )));
        }
        let mut state = State {
            bytes: header.len() as u64,
            header: self.writer.add(header, Packing::Compress).await?,
            sessions: Vec::new(),
            state: Vec::new(),
            pages: Vec::new(),
            rows: Vec::new(),
        };
        loop {
            let (kind, bytes) = next_piece(stream, buffer).await?;
            let (section, packing) = match kind {
                Kind::Sessions => (&mut state.sessions, Packing::Compress),
                Kind::Rows => (&mut state.rows, Packing::Compress),
                Kind::State => (&mut state.state, Packing::Compress),
                Kind::Pages => (&mut state.pages, Packing::AsIs),
                Kind::End => return Ok(state),
                Kind::Header | Kind::Failed | Kind::Links | Kind::Waiting => {
                    return Err(source_error("the node sends pieces out of order"));
                }
            };
            state.bytes += bytes.len() as u64;
            self.source.progress(bytes.len() as u64);
            section.push(self.writer.add(bytes, packing).await?);
        }
    }
}

async fn next_piece(
    stream: &mut BoxStream<'static, Bytes>,
    buffer: &mut BytesMut,
) -> Result<(Kind, Bytes), TakeError<String>> {
    loop {
        match pieces::decode(buffer).map_err(source_error)? {
            Some((Kind::Failed, cause)) => {
                return Err(source_error(String::from_utf8_lossy(&cause)));
            }
            Some((Kind::Waiting, _)) => continue,
            Some(piece) => return Ok(piece),
            None => {}
        }
        let more = stream.next().await;
        buffer.extend_from_slice(&more.ok_or_else(|| source_error("the transfer broke off"))?);
    }
}

fn source_error(cause: impl Display) -> TakeError<String> {
    TakeError::Source(cause.to_string())
}
