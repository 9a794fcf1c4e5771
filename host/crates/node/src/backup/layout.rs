//! Populates the data directories of a newly initialised cluster from a backup.
//!
//! Every group gets one snapshot, and every fsm also gets the entry that triggers `on_start`. This happens offline, so
//! no client can interfere and no token passes through a running cluster.
//!
//! The *cluster directory* is the cluster's metadata (nodes, fsms, tenants and tokens), replicated by Raft group 0.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use coracle_backup::Hash;
use coracle_contract::Environment;
use coracle_driver::directory::{AccessToken, DirectoryState, Founder};
use coracle_driver::features::Feature;
use coracle_driver::fsm::{Label, Seed};
use coracle_driver::payload::{Body, encode_host};
use coracle_driver::{Floor, Log as _, SnapshotRef, Write, WriteKind};
use coracle_log::{Options, RealDisk, Replacement, SnapshotFiles, Store};
use coracle_proto::{Configuration, Entry, EntryKind, GroupId, HardState, Index, LogId, NodeId};
use tokio::runtime::Handle;

use super::founding::Founding;
use super::saved::Saved;
use super::{BackupError, is_carried};
use crate::config::Config;
use crate::files::{create_private_folder, write_private};
use crate::init::LaidOut;
use crate::server::{FIRST_START, SNAPSHOTS, fill_random};

const PLUGINS: &str = "plugins";

/// The staging directory in which each file is written once, next to the node directories.
const STAGING_DIR: &str = "workbench";

/// The settings of a backup, as lines of a configuration file.
pub fn settings(saved: &Saved) -> Result<String, BackupError> {
    let mut sections = BTreeMap::<&str, BTreeMap<&str, toml::Value>>::new();
    for (key, value) in &saved.inventory.settings {
        if let Some((section, name)) = key.split_once('.').filter(|_| is_carried(key)) {
            let value = toml::Value::try_from(value)
                .map_err(|error| saved.unusable(format!("{key}: {error}")))?;
            sections.entry(section).or_default().insert(name, value);
        }
    }
    let lines = toml::to_string(&sections).map_err(|error| saved.unusable(error))?;
    Ok(match lines.is_empty() {
        true => lines,
        false => format!("\n# Settings restored from the backup.\n{lines}"),
    })
}

/// Populates the node directories in `dir`, and returns the cluster directory. Blocks, so call it outside `runtime`.
pub fn fill(
    (dir, cluster): (&Path, &LaidOut),
    saved: &Saved,
    runtime: &Handle,
    progress: &(dyn Fn(u64) + Sync),
) -> Result<DirectoryState, BackupError> {
    let configs = cluster.nodes.iter().map(|node| Config::load(&node.config));
    let configs: Vec<_> = configs
        .collect::<Result<_, _>>()
        .map_err(|error| saved.unusable(error))?;
    let mut folders = DataDirs::begin(dir.join(STAGING_DIR), &configs)?;
    let all = Vec::from_iter(folders.nodes.keys().copied());
    let mut sizes = BTreeMap::new();
    for digest in saved.inventory.plugins.keys() {
        if let Some(file) = runtime.block_on(saved.plugin(*digest))? {
            folders.add_plugin(*digest, &file, &all)?;
            sizes.insert(*digest, file.len() as u64);
        }
    }
    let founders = configs
        .iter()
        .filter_map(Config::own_peer)
        .map(|peer| Founder {
            node: NodeId(peer.id),
            quic: peer.quic.to_string(),
            http: peer.http.to_string(),
        });
    let Founding {
        mut state, index, ..
    } = Founding::of(saved, &sizes, cluster.cluster.clone(), founders.collect())?;
    state
        .access
        .insert(crate::access::digest(&cluster.token), AccessToken::first());
    for name in saved.possibly_linked() {
        if !state.uses(Feature::Messages) && saved.ends(name, runtime)?.is_some() {
            state.features.insert(Feature::Messages.name().to_owned());
        }
    }
    let seed = |group, index: Index, nodes: &[NodeId]| {
        let (time, mut seed) = (saved.inventory.time.saturating_mul(1000), [0; 32]);
        fill_random(&mut seed).map_err(failed(dir))?;
        Ok::<_, BackupError>(Seed {
            group,
            configuration: Configuration::initial(nodes.iter().copied()),
            environment: Environment { index, time, seed },
        })
    };
    for ((name, fsm), saved_fsm) in state.fsms.iter().zip(saved.fsms.values()) {
        let seed = seed(fsm.group, state.base_of(fsm.group) + 1, &fsm.nodes)?;
        let plugin = state.plugins.get(&fsm.plugin);
        let label = Label {
            fsm: name.clone(),
            cluster: cluster.cluster.clone(),
            plugin: plugin.map(|plugin| (plugin.name.clone(), plugin.version.clone())),
        };
        let snapshot = saved.read((name, saved_fsm), runtime, progress, |reader| {
            seed.of_fsm(reader, label, &folders.files)
        })?;
        let last = snapshot.last;
        folders.add_group(fsm.group, snapshot, &fsm.nodes)?;
        folders.add_start(&seed, last, &fsm.nodes)?;
    }
    let snapshot = seed(GroupId::SYSTEM, index + 1, &all)?.of_directory(&state, &folders.files);
    folders.add_group(GroupId::SYSTEM, snapshot.map_err(failed(dir))?, &all)?;
    folders.finish()?;
    Ok(state)
}

/// The data directories, while they are written.
struct DataDirs {
    staging_dir: PathBuf,
    files: SnapshotFiles,
    nodes: BTreeMap<NodeId, (PathBuf, Store)>,
}

impl DataDirs {
    fn begin(staging_dir: PathBuf, configs: &[Config]) -> Result<Self, BackupError> {
        let mut nodes = BTreeMap::new();
        for config in configs {
            let (node, data, mut name) = (NodeId(config.node), &config.data_dir, [0; 16]);
            fill_random(&mut name).map_err(failed(data))?;
            let options = Options {
                node,
                store: name,
                ballast_bytes: 0,
                low_water_bytes: 0,
                ..Options::default()
            };
            let (store, ..) = Store::open(disk(data)?, options).map_err(failed(data))?;
            nodes.insert(node, (data.clone(), store));
            // A node directory that is copied without its data must not start an empty cluster.
            let first_start = config.path.with_file_name(FIRST_START);
            fs::remove_file(&first_start).map_err(failed(&first_start))?;
        }
        let files = SnapshotFiles::open(disk(&staging_dir)?, Path::new(SNAPSHOTS));
        let files = files.map_err(failed(&staging_dir))?;
        Ok(Self {
            staging_dir,
            files,
            nodes,
        })
    }

    fn add_plugin(&self, digest: Hash, file: &[u8], nodes: &[NodeId]) -> Result<(), BackupError> {
        let path = self
            .staging_dir
            .join(PLUGINS)
            .join(format!("{digest}.wasm"));
        write_private(&path, file).map_err(failed(&path))?;
        self.distribute(PLUGINS, nodes)
    }

    fn add_group(
        &mut self,
        group: GroupId,
        snapshot: SnapshotRef,
        nodes: &[NodeId],
    ) -> Result<(), BackupError> {
        self.distribute(SNAPSHOTS, nodes)?;
        let replica = Replacement {
            born: 0,
            hard_state: HardState {
                term: snapshot.last.term,
                vote: None,
            },
            floor: Floor {
                last: snapshot.last,
                configuration: snapshot.configuration.clone(),
                snapshot: Some(snapshot),
            },
        };
        for (_, (data, store)) in self
            .nodes
            .iter_mut()
            .filter(|entry| nodes.contains(entry.0))
        {
            store.replace(group, &replica).map_err(failed(data))?;
        }
        Ok(())
    }

    /// Appends the entry that sets the timer of `on_start`. Only a node that runs the plugin knows whether it has that.
    fn add_start(&mut self, seed: &Seed, last: LogId, nodes: &[NodeId]) -> Result<(), BackupError> {
        let entry = Entry {
            term: last.term,
            index: last.index + 1,
            kind: EntryKind::Normal,
            payload: encode_host(seed.environment.time, seed.environment.seed, &Body::Start),
        };
        let writes = [Write {
            group: seed.group,
            id: None,
            kind: WriteKind::Append {
                hard_state: None,
                entries: vec![entry],
            },
        }];
        for (_, (data, store)) in self
            .nodes
            .iter_mut()
            .filter(|entry| nodes.contains(entry.0))
        {
            store.commit(&writes).map_err(failed(data))?;
        }
        Ok(())
    }

    /// Moves the staged files in `folder` to `nodes`. The files are immutable, so the nodes can share hard links.
    fn distribute(&self, folder: &str, nodes: &[NodeId]) -> Result<(), BackupError> {
        let made = self.staging_dir.join(folder);
        for file in fs::read_dir(&made).map_err(failed(&made))? {
            let file = file.map_err(failed(&made))?;
            for (data, _) in nodes.iter().filter_map(|node| self.nodes.get(node)) {
                let (from, to) = (file.path(), data.join(folder).join(file.file_name()));
                let linked = fs::hard_link(&from, &to).or_else(|_| fs::copy(&from, &to).map(drop));
                linked.map_err(failed(&to))?;
                sync(&to)?;
            }
            fs::remove_file(file.path()).map_err(failed(&made))?;
        }
        Ok(())
    }

    fn finish(self) -> Result<(), BackupError> {
        for (data, mut store) in self.nodes.into_values() {
            store.close().map_err(failed(&data))?;
            for folder in [PLUGINS, SNAPSHOTS, ".", "..", "../.."] {
                sync(&data.join(folder))?;
            }
        }
        fs::remove_dir_all(&self.staging_dir).map_err(failed(&self.staging_dir))
    }
}

fn disk(folder: &Path) -> Result<Arc<RealDisk>, BackupError> {
    for name in [PLUGINS, SNAPSHOTS] {
        create_private_folder(&folder.join(name)).map_err(failed(folder))?;
    }
    RealDisk::open(folder).map(Arc::new).map_err(failed(folder))
}

pub fn sync(path: &Path) -> Result<(), BackupError> {
    File::open(path)
        .and_then(|file| file.sync_all())
        .map_err(failed(path))
}

pub fn failed<E: Display>(path: &Path) -> impl Fn(E) -> BackupError {
    move |error| BackupError::Write {
        path: path.to_owned(),
        reason: error.to_string(),
    }
}
