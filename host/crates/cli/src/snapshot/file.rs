//! Downloads, inspects and uploads snapshot files.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use coracle_client::{Client, DigestHex, PROXY_BODY_BYTES, SnapshotInfo};
use coracle_contract::rows::RowsSummary;
use coracle_contract::{Limits, is_first_epoch, printable};
use coracle_driver::fsm::SnapshotHeader;
use coracle_log::inspect_snapshot;
use serde::Serialize;

use super::super::progress::{self, Progress, Unit};
use super::super::times::format_timestamp;
use super::super::{Failure, console, display, upload};
use coracle_node::backup::saved::MAX_BASE;
use coracle_node::config::within_ceilings;
use coracle_node::files::{make_private, private_file};
use coracle_node::migration::saved;

/// The extension of a partially downloaded file.
const PARTIAL: &str = "partial";

/// How far this machine's clock may be behind that of the cluster.
const CLOCK_SLACK: Duration = Duration::from_secs(60);

const UNKNOWN: &str = "unknown: the file does not record this (earlier releases did not)";

/// The metadata of a snapshot file whose digest has been verified.
#[derive(Debug, Serialize)]
pub(in super::super) struct SnapshotMetadata {
    pub(in super::super) digest: DigestHex,
    /// The fsm's name. Files from earlier releases do not record the fsm, cluster and plugin names.
    fsm: Option<String>,
    cluster: Option<String>,
    pub(in super::super) bytes: u64,
    group: u64,
    pub(in super::super) index: u64,
    term: u64,
    /// Nanoseconds since the Unix epoch.
    time: u64,
    configuration: String,
    pub(in super::super) plugin: DigestHex,
    /// The plugin's name and version.
    plugin_name: Option<String>,
    pub(in super::super) config: BTreeMap<String, String>,
    contract: String,
    epoch: u32,
    sessions: u64,
    session_bytes: u64,
    state_bytes: u64,
    /// The compressed size of the memory image.
    image_bytes: u64,
    image_only: bool,
    /// The tables and indexes, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    tables: BTreeMap<String, Table>,
    #[serde(skip)]
    limits: Limits,
    #[serde(skip)]
    has_rows: bool,
}

#[derive(Debug, Serialize)]
struct Table {
    rows: u64,
    bytes: u64,
}

/// Verifies a file and reads its header.
pub(in super::super) fn inspect(path: &Path) -> Result<SnapshotMetadata, Failure> {
    let found = inspect_snapshot(path).map_err(|e| Failure::other(e.to_string()))?;
    let header = saved::header(&found.info.header)
        .map_err(|e| Failure::other(format!("{}: {e}", path.display())))?;
    let image_only = !header.has_state();
    let (spec, label) = (header.spec, found.label.as_ref());
    let plugin = label.and_then(|label| label.plugin.as_ref());
    let shown = |name: &str| name.escape_debug().to_string();
    let tables = header
        .rows
        .iter()
        .flat_map(RowsSummary::visible)
        .map(|table| {
            let rows = table
                .versions
                .values()
                .copied()
                .fold(0, u64::saturating_add);
            (
                shown(&table.name),
                Table {
                    rows,
                    bytes: table.bytes,
                },
            )
        });
    Ok(SnapshotMetadata {
        digest: DigestHex(found.info.digest.0),
        fsm: label.map(|label| shown(&label.fsm)),
        cluster: label.map(|label| shown(&label.cluster)),
        bytes: found.info.bytes,
        group: found.info.group.0,
        index: found.info.last.index,
        term: found.info.last.term,
        time: header.environment.time,
        configuration: header.configuration.to_string(),
        plugin: DigestHex(spec.plugin.0),
        plugin_name: plugin.map(|(name, version)| shown(format!("{name} {version}").trim())),
        config: spec.config.into_iter().collect(),
        contract: spec.contract,
        epoch: spec.epoch,
        sessions: header.sessions.commands,
        session_bytes: found.session_bytes,
        state_bytes: found.state_bytes,
        image_bytes: found.page_bytes,
        image_only,
        tables: tables.collect(),
        limits: spec.limits,
        has_rows: header.rows.is_some(),
    })
}

impl SnapshotMetadata {
    /// Returns an index above any that the saved fsm can have reached by now, as the restore of a backup does. No log
    /// appends a million entries per second.
    pub(in super::super) fn unused_index(&self) -> Result<u64, Failure> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = (now.unwrap_or_default() + CLOCK_SLACK).as_micros() as u64;
        let lead = self.index.saturating_sub(self.time / 1000);
        match now.saturating_add(lead) {
            index if index <= MAX_BASE => Ok(index.max(self.index)),
            _ => Err(Failure::usage(format!(
                "the snapshot's index {} leaves no room for the indexes that its fsm may have used since: pass \
                 `--index-above 0` if fencing tokens may repeat",
                self.index
            ))),
        }
    }

    pub(super) fn text(&self) -> String {
        let config: Vec<String> = self
            .config
            .iter()
            .map(|(k, v)| format!("{k}={v}"))
            .collect();
        let state = match self.image_only {
            true => "none, so the cluster that restores this file needs its plugin".to_owned(),
            false => format!("{} bytes", self.state_bytes),
        };
        let image = match self.image_bytes {
            0 => "none".to_owned(),
            bytes => format!("{bytes} bytes"),
        };
        let tables = self.tables.iter().map(|(name, table)| {
            let rows = display::count(table.rows, "row");
            format!("\ntable          {name}: {rows}, {} bytes", table.bytes)
        });
        let tables = String::from_iter(tables);
        format!(
            "digest         {}, matches the file\nfsm            {}\ncluster        {}\n\
             bytes          {}\ngroup          g{}\n\
             last entry     {}/{}\ntime           {}\nconfiguration  {}\n\
             plugin         {}{}\nconfig         {}\ncontract       {}, engine epoch {}\n\
             remembered     {}; with sessions and names {} bytes\nstate          {state}\n\
                 image          {image}{tables}",
            self.digest,
            self.fsm.as_deref().unwrap_or(UNKNOWN),
            self.cluster.as_deref().unwrap_or(UNKNOWN),
            self.bytes,
            self.group,
            self.term,
            self.index,
            format_timestamp(self.time / 1_000_000_000),
            self.configuration,
            self.plugin,
            self.plugin_name
                .as_ref()
                .map(|name| format!(", {name}"))
                .unwrap_or_default(),
            printable(&config.join(" ")),
            printable(&self.contract),
            self.epoch,
            display::count(self.sessions, "key"),
            self.session_bytes,
        )
    }

    /// Prints a note if the snapshot was saved from an fsm other than `into`.
    pub(in super::super) fn note_other_name(&self, into: &str) {
        if let (Some(fsm), Some(cluster)) = (&self.fsm, &self.cluster)
            && fsm != into
        {
            console::message(&format!(
                "note: the snapshot was saved from another fsm, {fsm} of cluster {cluster}, and will be \
                 restored into {into}"
            ));
        }
    }

    /// Returns the saved limits, for creating a new fsm.
    pub(in super::super) fn limits(&self) -> BTreeMap<String, u64> {
        by_name(self.limits, self.has_rows)
    }

    /// Returns reduced limits if a cluster may reject the saved limits. The first engine epoch allowed much higher
    /// values.
    pub(in super::super) fn lower_limits(&self) -> Option<BTreeMap<String, u64>> {
        let lower = within_ceilings(self.limits);
        (is_first_epoch(self.epoch) && lower != self.limits).then(|| by_name(lower, self.has_rows))
    }
}

/// Returns a snapshot's limits for creating a new fsm. Limits from the first engine epoch are capped at today's
/// maximums.
pub(in super::super) fn limits_for_new(header: &SnapshotHeader) -> BTreeMap<String, u64> {
    let (spec, has_rows) = (&header.spec, header.rows.is_some());
    match is_first_epoch(spec.epoch) {
        true => by_name(within_ceilings(spec.limits), has_rows),
        false => by_name(spec.limits, has_rows),
    }
}

/// Returns the stored limits by name. Others are omitted, because older nodes reject unknown names. `store_bytes` is
/// always included for an fsm with rows, because the cluster's default may be lower.
fn by_name(limits: Limits, has_rows: bool) -> BTreeMap<String, u64> {
    let stored = limits.by_name().take(Vec::from(limits).len());
    stored
        .chain(has_rows.then_some(("store_bytes", limits.store_bytes)))
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
}

/// Fails if `out` already exists.
pub(in super::super) fn must_not_exist(out: &Path) -> Result<(), Failure> {
    match out.exists() {
        true => Err(Failure::other(format!("{} already exists", out.display()))),
        false => Ok(()),
    }
}

/// Downloads a snapshot to a temporary file, and renames it to `out` once it is complete, verified and durable. Resumes
/// an interrupted download. Returns the file's metadata.
pub(in super::super) async fn save(
    client: &Client,
    fsm: &str,
    listed: &SnapshotInfo,
    out: &Path,
) -> Result<SnapshotInfo, Failure> {
    must_not_exist(out)?;
    let label = format!("preparing the snapshot file of {fsm}");
    let wanted = &progress::during(&label, client.snapshot_file(fsm, listed)).await?;
    let partial = partial(out, wanted);
    let failed = |e| Failure::other(format!("cannot write {}: {e}", partial.display()));
    let mut file = private_file().append(true).open(&partial).map_err(failed)?;
    // An earlier release may have created the file with wider permissions. Only warn, because some file systems do not
    // support permissions.
    if let Err(error) = make_private(&file) {
        console::message(&format!(
            "warning: other users may be able to read {}: {error}",
            out.display()
        ));
    }
    let mut done = file.metadata().map_err(failed)?.len();
    let label = format!("saving {fsm}");
    let progress = Progress::new(label, Unit::Bytes, Some(wanted.bytes));
    while done < wanted.bytes {
        let part = client.snapshot_part(fsm, wanted, done).await?;
        if part.is_empty() {
            return Err(Failure::other(
                "the node stopped sending before the end of the snapshot",
            ));
        }
        file.write_all(&part).map_err(failed)?;
        done += part.len() as u64;
        progress.set(done);
    }
    file.sync_all().map_err(failed)?;
    progress.finish();
    let checked = inspect(&partial);
    if !checked.as_ref().is_ok_and(|file| {
        (file.digest, file.group, file.image_only)
            == (wanted.digest, listed.group, listed.image_only)
    }) {
        fs::remove_file(&partial).map_err(failed)?;
        let text =
            "the downloaded file does not match the requested snapshot and was removed; try again";
        return Err(Failure::other(text));
    }
    let folder = out.parent().filter(|parent| !parent.as_os_str().is_empty());
    fs::rename(&partial, out)
        .and_then(|()| File::open(folder.unwrap_or(Path::new(".")))?.sync_all())
        .map_err(failed)?;
    Ok(wanted.clone())
}

/// Returns the path for an incomplete download. It contains the digest, so that two snapshots are never mixed.
fn partial(out: &Path, wanted: &SnapshotInfo) -> PathBuf {
    let name = out.file_name().unwrap_or_default().to_string_lossy();
    let digest = wanted.digest.to_string();
    let digest = digest.get(..16).unwrap_or_default();
    out.with_file_name(format!("{name}.{digest}.{PARTIAL}"))
}

/// Uploads a saved snapshot to the cluster; continues where an interrupted upload stopped.
pub(in super::super) async fn upload_file(
    client: &Client,
    path: &Path,
    image: &SnapshotMetadata,
) -> Result<(), Failure> {
    let failed = |e| Failure::other(format!("cannot read {}: {e}", path.display()));
    let mut file = File::open(path).map_err(failed)?;
    let send = async || {
        let label = format!("uploading {}", path.display());
        let progress = Progress::new(label, Unit::Bytes, Some(image.bytes));
        let mut done = 0;
        while done < image.bytes {
            let count = (image.bytes - done).min(PROXY_BODY_BYTES as u64);
            let mut part = vec![0; count as usize];
            file.seek(SeekFrom::Start(done)).map_err(failed)?;
            file.read_exact(&mut part).map_err(failed)?;
            let put = client.put_upload_part(image.digest, done, Bytes::from(part));
            let received = put.await?.received;
            if received < done + count {
                return Ok(None);
            }
            done = received.min(image.bytes);
            progress.set(done);
        }
        progress.finish();
        Ok(Some(done))
    };
    upload::upload_to_one_node(client, image.digest, send).await
}
