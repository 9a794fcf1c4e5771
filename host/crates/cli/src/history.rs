//! Saves and loads histories, which contain everything needed to replay an fsm's log.
//!
//! A history is a directory with the log entries and the plugin. It also contains the preceding snapshot, unless the
//! entries start at the fsm's creation.

use std::env::temp_dir;
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use coracle_client::{Client, DigestHex, SnapshotInfo};
use coracle_contract::{Digest, MachineSpec};
use coracle_driver::migration::MigrationEntry;
use coracle_driver::payload::{Attachment, Body, attachment_of, decode};
use coracle_driver::recording;
use coracle_proto::{Entry, EntryKind, Index};
use tempfile::TempDir;
use tokio::time::{Duration, timeout};

use super::progress::{Progress, Unit};
use super::{Failure, Global, console, plugin, snapshot};
use coracle_node::bundle::{ENTRIES, PLUGIN, SNAPSHOT};
use coracle_node::files::{private_temporary, write_private};

/// The maximum total size of a history's entries, which are kept in memory.
const MAX_BYTES: usize = 1 << 30;

/// The maximum time to wait for a node to catch up with the leader.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// A history that is available locally.
#[derive(Debug)]
pub(super) struct History {
    /// The initial snapshot, or `None` if the entries start at the fsm's creation.
    pub(super) snapshot: Option<PathBuf>,
    /// The plugin that applied the entries, or `None` if the source is only a snapshot.
    pub(super) plugin: Option<Bytes>,
    pub(super) entries: Vec<Entry>,
    /// The temporary directory of a downloaded history, which is deleted on drop.
    _folder: Option<TempDir>,
}

impl History {
    /// Opens a saved history or snapshot, or downloads the current history of the fsm named `source`.
    pub(super) async fn load(global: &Global, source: &Path) -> Result<Self, Failure> {
        if source.is_file() {
            return Ok(Self {
                snapshot: Some(source.to_owned()),
                plugin: None,
                entries: Vec::new(),
                _folder: None,
            });
        }
        if is_saved(source) {
            return Self::open(source);
        }
        let fsm = source.to_string_lossy();
        let folder = private_temporary(&temp_dir()).map_err(|e| failed(&temp_dir(), e))?;
        let copy = folder.path().join("history");
        save(&global.reading_client(&fsm).await?, &fsm, &copy).await?;
        Ok(Self {
            _folder: Some(folder),
            ..Self::open(&copy)?
        })
    }

    fn open(folder: &Path) -> Result<Self, Failure> {
        let path = folder.join(ENTRIES);
        let read = fs::read(&path).map_err(|e| failed(&path, e))?;
        let entries = recording::decode(&read.into()).map_err(|e| failed(&path, e))?;
        let snapshot = folder.join(SNAPSHOT);
        if !snapshot.exists() && !starts_at_creation(&entries) {
            return Err(failed(
                &snapshot,
                "the file is missing, and the log entries cannot be replayed without it",
            ));
        }
        Ok(Self {
            snapshot: snapshot.exists().then_some(snapshot),
            plugin: Some(plugin::read(&folder.join(PLUGIN))?),
            entries,
            _folder: None,
        })
    }
}

/// Returns whether `source` is a directory that `save` wrote.
pub(super) fn is_saved(source: &Path) -> bool {
    source.join(ENTRIES).is_file()
}

/// Copies the history of an fsm into a new directory, as far back as the node has it.
pub(super) async fn save(client: &Client, fsm: &str, out: &Path) -> Result<(), Failure> {
    snapshot::must_not_exist(out)?;
    catch_up(client, fsm).await;
    let mut entries = Vec::new();
    let mut bytes = 0;
    let progress = Progress::new(format!("fetching the log of {fsm}"), Unit::Bytes, None);
    let mut from = 0;
    loop {
        let page = page(client, fsm, from).await?;
        let Some(last) = page.last() else { break };
        from = last.index + 1;
        bytes += page.iter().map(|entry| entry.payload.len()).sum::<usize>();
        if bytes > MAX_BYTES {
            let text =
                format!("the log of {fsm} exceeds the limit of {MAX_BYTES} bytes for a history");
            let hint =
                format!("run `coracle snapshot take {fsm}` so that the log can be compacted");
            return Err(Failure::other(text).hint(&hint));
        }
        entries.extend(page);
        progress.set(bytes as u64);
    }
    progress.finish();
    let snapshots = client.snapshots(fsm).await?.snapshots;
    let current_plugin = client.get_fsm(fsm).await?.plugin;
    let begin = find_start(&entries, &snapshots, current_plugin).ok_or_else(|| {
        let text = format!("{fsm} has no snapshot since its last restore or upgrade");
        Failure::other(text).hint(&format!("run `coracle snapshot take {fsm}`, and try again"))
    })?;
    entries.retain(|entry| begin.is_none_or(|begin| entry.index > begin.index));
    write(client, (fsm, out), &entries, begin).await
}

/// Writes a history to a temporary directory and then renames it, so that `out` is never incomplete.
async fn write(
    client: &Client,
    (fsm, out): (&str, &Path),
    entries: &[Entry],
    begin: Option<&SnapshotInfo>,
) -> Result<(), Failure> {
    let parent = out.parent().filter(|parent| !parent.as_os_str().is_empty());
    let folder = private_temporary(parent.unwrap_or(Path::new(".")));
    let folder = folder.map_err(|e| failed(out, e))?;
    let put = |name, bytes: &[u8]| {
        let path = folder.path().join(name);
        write_private(&path, bytes).map_err(|e| failed(&path, e))
    };
    if let Some(begin) = begin {
        snapshot::save(client, fsm, begin, &folder.path().join(SNAPSHOT)).await?;
    }
    let created = entries.iter().find_map(created_with);
    let plugin = begin.map(|begin| begin.plugin).or(created);
    let plugin = plugin.ok_or_else(|| Failure::other(format!("{fsm} has not been created yet")))?;
    put(PLUGIN, &client.plugin_file(plugin).await?)?;
    put(ENTRIES, &recording::encode(entries))?;
    fs::rename(folder.keep(), out).map_err(|e| failed(out, e))
}

/// Fetches a page of the log, starting at `from` or at the oldest retained entry. An empty page marks the end.
pub(super) async fn page(client: &Client, fsm: &str, from: Index) -> Result<Vec<Entry>, Failure> {
    let page = client.entries(fsm, from).await?;
    recording::decode(&page).map_err(|e| Failure::other(e.to_string()))
}

/// Waits until the node has all acknowledged entries. Warns and continues on timeout, as when there is no leader.
pub(super) async fn catch_up(client: &Client, fsm: &str) {
    if timeout(CATCH_UP_TIMEOUT, client.barrier(fsm))
        .await
        .is_err()
    {
        console::message(
            "the node has not caught up with a leader, so the newest entries may be missing",
        );
    }
}

/// Finds the oldest snapshot from which the entries can be replayed with only the current plugin, `current_plugin`.
///
/// Returns `Some(None)` if the replay can start at the fsm's creation, and `None` if there is no starting point.
fn find_start<'a>(
    entries: &[Entry],
    snapshots: &'a [SnapshotInfo],
    current_plugin: DigestHex,
) -> Option<Option<&'a SnapshotInfo>> {
    let Some(first) = entries.first() else {
        return snapshots.last().map(Some);
    };
    let mut after = if starts_at_creation(entries) {
        0
    } else {
        first.index - 1
    };
    // An upgrade to another plugin must have failed, unless a later upgrade returns to the current plugin.
    let mut has_left = false;
    for entry in entries {
        match body(entry) {
            Some(
                Body::Create(spec) | Body::Activate(spec) | Body::ActivateDroppingTimers(spec),
            ) if spec.plugin.0 != current_plugin.0 => has_left = true,
            Some(Body::Activate(_) | Body::ActivateDroppingTimers(_)) if has_left => {
                (after, has_left) = (entry.index, false)
            }
            Some(Body::Rollback(_)) => after = entry.index,
            Some(body) if body.restored_upload().is_some() => after = entry.index,
            _ => {}
        }
    }
    let fits =
        |snapshot: &&SnapshotInfo| snapshot.index >= after && snapshot.plugin == current_plugin;
    match after {
        0 => Some(None),
        _ => snapshots.iter().find(fits).map(Some),
    }
}

/// Returns whether the entries start at the fsm's creation. If the fsm was created from a snapshot, that is not index
/// 1.
fn starts_at_creation(entries: &[Entry]) -> bool {
    entries.first().is_none_or(|first| first.index == 1)
        || entries
            .iter()
            .find_map(body)
            .is_some_and(|first| matches!(first, Body::Create(_)) || first.creates_from_upload())
}

/// Prepares an entry for replay with `plugin`. An upgrade to another plugin must have failed, so it becomes a no-op.
pub(super) fn prepare_for_replay(entry: &Entry, plugin: Option<Digest>) -> Entry {
    match body(entry) {
        Some(
            Body::Activate(MachineSpec { plugin: target, .. })
            | Body::ActivateDroppingTimers(MachineSpec { plugin: target, .. })
            | Body::Migration(MigrationEntry::Step { plugin: target, .. }),
        ) if Some(target) != plugin => Entry {
            kind: EntryKind::Noop,
            payload: Bytes::new(),
            ..*entry
        },
        _ => entry.clone(),
    }
}

pub(super) fn body(entry: &Entry) -> Option<Body> {
    let payload = (entry.kind == EntryKind::Normal).then(|| decode(&entry.payload));
    Some(payload?.ok()?.body)
}

fn created_with(entry: &Entry) -> Option<DigestHex> {
    match attachment_of(&entry.payload)? {
        Attachment::Plugin(plugin) => Some(DigestHex(plugin.0)),
        Attachment::Image(_) => None,
    }
}

fn failed(path: &Path, error: impl std::fmt::Display) -> Failure {
    Failure::other(format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use coracle_driver::payload::encode_host;

    use super::*;

    fn entries(indexes: std::ops::RangeInclusive<Index>, restored: Index) -> Vec<Entry> {
        let entry = |index| Entry {
            term: 1,
            index,
            kind: EntryKind::Normal,
            payload: match index == restored {
                true => {
                    let (image, fresh) = (Digest([1; 32]), false);
                    encode_host(
                        0,
                        [0; 32],
                        &Body::Restore {
                            image,
                            fresh,
                            fills_indexes: false,
                        },
                    )
                }
                false => encode_host(0, [0; 32], &Body::Checkpoint),
            },
        };
        indexes.map(entry).collect()
    }

    #[test]
    fn a_history_begins_where_one_plugin_is_enough() {
        let snapshots = [5, 8, 12].map(|index| SnapshotInfo {
            index,
            term: 1,
            time: 0,
            group: 3,
            plugin: DigestHex([2; 32]),
            bytes: 1,
            image_only: false,
            digest: DigestHex([3; 32]),
        });
        let begin = |entries: &[Entry]| {
            let begin = find_start(entries, &snapshots, DigestHex([2; 32]));
            begin.map(|begin| begin.map_or(0, |snapshot| snapshot.index))
        };
        assert_eq!(begin(&entries(1..=20, 0)), Some(0), "with the fsm");
        assert_eq!(begin(&entries(6..=20, 0)), Some(5), "all that is left");
        assert_eq!(begin(&entries(7..=20, 0)), Some(8), "the log is shorter");
        assert_eq!(begin(&entries(1..=20, 8)), Some(8), "after a restore");
        assert_eq!(begin(&entries(1..=20, 13)), None, "no snapshot since");
        assert_eq!(begin(&[]), Some(12), "nothing but snapshots");
        let mut high = entries(100..=120, 0);
        let spec = MachineSpec {
            plugin: Digest([2; 32]),
            config: Vec::new(),
            limits: Default::default(),
            contract: String::new(),
            epoch: 1,
        };
        high[0].payload = encode_host(0, [0; 32], &Body::Create(spec));
        assert_eq!(begin(&high), Some(0), "with an fsm whose log begins high");
    }
}
