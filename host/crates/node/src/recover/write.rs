//! Carries out a plan: first files, then replicas that are replaced, and at last the forced entries
//! of all groups in one commit for each data directory. So a data directory is either as before or recovered.
//!
//! The *survivors* are the nodes that remain in the cluster after `coracle recover`. *Forced entries* are appended to
//! their logs offline, without consensus, to make them the only members. A group's *source* is the node whose log is
//! kept.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use coracle_driver::{Log as _, LogReader as _, SnapshotRef, SnapshotStore as _, Write, WriteKind};
use coracle_log::Replacement;
use coracle_proto::{GroupId, HardState, Index, NodeId};

use super::copy::sync_folder;
use super::error::{RecoverError, io_error, log_error, snapshot_error};
use super::folder::{DataDir, LockedDir};
use super::plan::{GroupPlan, Plan};
use super::report::{MARKER, Marker, MemberReport, Report};
use crate::files::{create_private_folder, write_private};

/// The chunk size for copying.
const CHUNK_BYTES: usize = 4 << 20;

/// Name of the plugin subdirectory.
const PLUGINS: &str = "plugins";

type DataDirs = BTreeMap<NodeId, DataDir>;

pub(super) fn write(
    locked: &[LockedDir],
    plan: &Plan,
    report: &Report,
    progress: &dyn Fn(&str),
) -> Result<(), RecoverError> {
    let mut folders = DataDirs::new();
    for folder in locked {
        let opened = match plan.survivors.contains(&folder.node()?) {
            true => folder.write()?,
            false => folder.inspect()?,
        };
        folders.insert(opened.node, opened);
    }
    for node in &plan.survivors {
        progress(&format!("writing the data directory of {node}"));
        copy_plugins(&folders, *node)?;
        for (group, group_plan) in &plan.groups {
            if let Some((born, true)) = group_plan.replicas.get(node) {
                let plan = (group_plan, plan.hard_state());
                replace_replica(&mut folders, *node, *group, *born, plan)?;
            }
        }
    }
    for node in &plan.survivors {
        if let Some(folder) = folders.get_mut(node) {
            commit_forced_entries(folder, plan)?;
            write_marker(&folder.path, plan, report)?;
        }
    }
    Ok(())
}

/// Copies plugins that a survivor may lack for replicas that are replaced.
fn copy_plugins(folders: &DataDirs, node: NodeId) -> Result<(), RecoverError> {
    let Some(target) = folders.get(&node).map(|folder| folder.path.join(PLUGINS)) else {
        return Ok(());
    };
    create_private_folder(&target).map_err(io_error("cannot create", &target))?;
    for other in folders.values().filter(|folder| folder.node != node) {
        let source = other.path.join(PLUGINS);
        let Ok(files) = fs::read_dir(&source) else {
            continue;
        };
        for file in files {
            let file = file.map_err(io_error("cannot read", &source))?;
            let name = file.file_name();
            let to = target.join(&name);
            let is_complete_plugin = Path::new(&name)
                .extension()
                .is_some_and(|extension| extension == "wasm");
            if is_complete_plugin && !to.exists() {
                // The node verifies the plugin's digest before using it.
                let failed = || io_error("cannot copy to", &to);
                fs::copy(file.path(), &to).map_err(failed())?;
                let copied = fs::File::open(&to).map_err(failed())?;
                copied.sync_all().map_err(failed())?;
            }
        }
    }
    sync_folder(&target)
}

/// Replaces a survivor's replica by that of another data directory.
fn replace_replica(
    folders: &mut DataDirs,
    node: NodeId,
    group: GroupId,
    born: Index,
    plan: (&GroupPlan, HardState),
) -> Result<(), RecoverError> {
    let Some(mut target) = folders.remove(&node) else {
        return Ok(());
    };
    let done = replace_from(folders, &mut target, group, born, plan);
    folders.insert(node, target);
    done
}

fn replace_from(
    folders: &DataDirs,
    target: &mut DataDir,
    group: GroupId,
    born: Index,
    (plan, hard_state): (&GroupPlan, HardState),
) -> Result<(), RecoverError> {
    let is_own_source = target.node == plan.source;
    let source = folders.get(&plan.source).filter(|_| !is_own_source);
    let recovered = source.map_or(&target.recovered, |source| &source.recovered);
    let Some(found) = recovered.groups.get(&group).cloned() else {
        return Ok(());
    };
    if let Some(snapshot) = &found.floor.snapshot {
        copy_snapshot(folders, target, group, snapshot)?;
    }
    // The log is already correct, and only the snapshot needed repair.
    if is_own_source && found.born == born {
        return Ok(());
    }
    let path = target.path.clone();
    let replacement = Replacement {
        born,
        hard_state,
        floor: found.floor.clone(),
    };
    // Replacing a replica deletes its entries, so read them all first if it is its own source.
    let max_read_bytes = if is_own_source {
        usize::MAX
    } else {
        CHUNK_BYTES
    };
    let reader = source
        .map_or(&target.reader, |source| &source.reader)
        .clone();
    let mut chunk = Vec::new();
    let mut next = found.initial.floor.index + 1;
    let mut replaced = false;
    loop {
        if next <= plan.last.index {
            let entries = reader.entries(group, next, plan.last.index, max_read_bytes);
            chunk = entries.map_err(log_error(&path))?;
            next += chunk.len() as Index;
        }
        if !replaced {
            let done = target.store.replace(group, &replacement);
            done.map_err(log_error(&path))?;
            replaced = true;
        }
        if chunk.is_empty() {
            return Ok(());
        }
        let append = Write {
            group,
            id: None,
            kind: WriteKind::Append {
                hard_state: None,
                entries: std::mem::take(&mut chunk),
            },
        };
        target.store.commit(&[append]).map_err(log_error(&path))?;
    }
}

/// Copies the file of a snapshot to the target, unless it is there undamaged.
fn copy_snapshot(
    folders: &DataDirs,
    target: &DataDir,
    group: GroupId,
    snapshot: &SnapshotRef,
) -> Result<(), RecoverError> {
    if target.check(group, snapshot).is_ok() {
        return Ok(());
    }
    let mut candidates = folders.values();
    let Some(source) = candidates.find(|folder| folder.check(group, snapshot).is_ok()) else {
        let reason = "the snapshot file became unreadable during the recovery".to_owned();
        return Err(RecoverError::NoSource { group, reason });
    };
    let failed = || snapshot_error(&target.path);
    let opened = source
        .snapshots
        .open(group, snapshot.last, &snapshot.digest);
    let mut reader = opened.map_err(failed())?;
    let mut receiver = target.snapshots.receive(group).map_err(failed())?;
    let (mut offset, len) = (0, reader.file_len());
    while offset < len {
        let count = (len - offset).min(CHUNK_BYTES as u64);
        let mut bytes = vec![0; count as usize];
        reader.read_raw(offset, &mut bytes).map_err(failed())?;
        receiver.write(&bytes).map_err(failed())?;
        offset += count;
    }
    let offered = Some((snapshot.last, snapshot.digest));
    receiver.finish(offered).map(drop).map_err(failed())
}

/// Commits the forced entries of all groups.
fn commit_forced_entries(folder: &mut DataDir, plan: &Plan) -> Result<(), RecoverError> {
    let writes: Vec<Write> = plan
        .groups
        .iter()
        .map(|(group, group_plan)| Write {
            group: *group,
            id: None,
            kind: WriteKind::Append {
                hard_state: Some(plan.hard_state()),
                entries: group_plan.forced.clone(),
            },
        })
        .collect();
    let failed = || log_error(&folder.path);
    folder.store.commit(&writes).map_err(failed())?;
    folder.store.close().map_err(failed())
}

fn write_marker(path: &Path, plan: &Plan, report: &Report) -> Result<(), RecoverError> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let groups = plan.groups.iter().map(|(group, plan)| MemberReport {
        group: group.0,
        last: (plan.last.term, plan.last.index),
        source: plan.source.0,
    });
    let system = plan.groups.get(&GroupId::SYSTEM);
    let marker = Marker {
        at: now.map_or(0, |now| now.as_secs()),
        survivors: report.survivors.clone(),
        removed: report.removed.clone(),
        groups: groups.collect(),
        release: Some(crate::build::Build::current().release.to_owned()),
        forced_until: system
            .and_then(|group| group.forced.last())
            .map(|entry| entry.index),
    };
    let file = path.join(MARKER);
    let text = serde_json::to_vec(&marker).expect("invariant: the value is serializable");
    let failed = || io_error("cannot write", &file);
    write_private(&file, text).map_err(failed())?;
    let written = fs::File::open(&file).map_err(failed())?;
    written.sync_all().map_err(failed())?;
    sync_folder(path)
}
