//! The audit trail. Records are written to the cluster directory, published as events, and appended to files, because
//! the directory keeps only the latest.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File, OpenOptions, rename};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use coracle_client::{AuditTrail, Code, Deed, Happening};
use coracle_driver::directory::{
    self, AuditRecord, DEFAULT_TENANT, DirectoryCommand, DirectoryState, MAX_AUDIT_RECORDS, Role,
    Scope,
};
use tokio::time::Instant;
use tracing::warn;

use crate::api::record::Record;
use crate::api::{ApiError, Caller};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::router::Router;
use crate::server::security::tenants::is_known;
use crate::server::security::tokenless::Tokenless;
use crate::server::settings::Settings;
use crate::server::storage::fill_random;

/// The audit file in the data directory. Each line is a JSON [`Record`]; a second line adds an operation's outcome.
const FILE: &str = "audit.jsonl";

/// The directory of per-tenant audit files. Separate files keep one tenant from evicting another's records.
const TENANTS_DIR: &str = "audit";

/// The extension of a rotated file, as in `audit.old.jsonl`.
const ROTATED_EXTENSION: &str = "old.jsonl";

/// The sizes at which files are rotated. The tenant limit is small because there may be many tenants.
const MAX_BYTES: u64 = 32 << 20;
const MAX_TENANT_BYTES: u64 = 256 << 10;

/// The number of bytes read from the end of a file. Must exceed the longest line.
const LAST_BYTES: u64 = 64 << 10;

/// How long to wait for a new cluster's first token. Nothing is audited before then.
const FIRST_TOKEN_TIMEOUT: Duration = Duration::from_millis(500);

/// The outcomes of an operation that may have taken effect.
const MAY_BE_DONE: [&str; 3] = ["", "timeout", "outcome-unknown"];

/// Keeps the audit trail.
#[derive(Debug)]
pub(crate) struct Audit {
    cluster: Arc<ClusterView>,
    router: Arc<Router>,
    settings: Arc<Settings>,
    tokenless: Arc<Tokenless>,
}

impl Audit {
    pub(crate) fn new(parts: &Components, tokenless: &Arc<Tokenless>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            router: Arc::clone(&parts.router),
            settings: Arc::clone(&parts.settings),
            tokenless: Arc::clone(tokenless),
        })
    }

    pub(crate) async fn begin(
        &self,
        deed: directory::AuditedOperation,
        deadline: Instant,
    ) -> Result<Option<u64>, ApiError> {
        let soon = deadline.min(Instant::now() + FIRST_TOKEN_TIMEOUT);
        if self.tokenless.founded(soon).await.is_err() {
            return Ok(None);
        }
        let mut id = [0; 8];
        let drawn = fill_random(&mut id);
        drawn.map_err(|error| ApiError::new(Code::Internal, error.to_string()))?;
        let id = u64::from_le_bytes(id);
        self.router
            .submit(&DirectoryCommand::BeginDeed { id, deed }, deadline)
            .await?
            .reply();
        Ok(Some(id))
    }

    pub(crate) async fn end(
        &self,
        id: u64,
        outcome: String,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        let command = DirectoryCommand::EndDeed { id, outcome };
        self.router.submit(&command, deadline).await?.reply();
        Ok(())
    }

    pub(crate) async fn trail(
        &self,
        caller: Caller,
        deadline: Instant,
    ) -> Result<AuditTrail, ApiError> {
        self.router.catch_up(deadline).await?;
        let directory = self.cluster.directory();
        let deeds = Vec::from_iter(directory.trail.deeds.iter());
        let deeds = deeds[first_visible_record(&deeds, &caller.access.scope)..]
            .iter()
            .copied();
        let deeds = deeds.filter(|record| caller.access.allows(Role::Admin, &record.deed.place));
        Ok(AuditTrail {
            deeds: deeds.map(to_api_record).collect(),
        })
    }

    /// Follows the trail until the node stops.
    pub(crate) async fn follow(self: Arc<Self>) {
        let (cluster, folder) = (&self.cluster, &self.settings.file.data_dir);
        let mut changes = cluster.changes.subscribe();
        let mut last = last_number(folder);
        loop {
            let news = after(&cluster.directory(), last);
            if let Some((_, newest)) = news.last() {
                last = newest.number;
                for (_, deed) in &news {
                    cluster.events.publish_node_event(Happening::Administered(
                        Record::from(deed.clone()).deed,
                    ));
                }
                let folder = folder.clone();
                let written = tokio::task::spawn_blocking(move || append(&folder, &news)).await;
                if let Ok(Err(error)) = written {
                    warn!(%error, file = FILE, "cannot write audit records to the file");
                }
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }
}

/// Returns the position of the first record that cannot concern a removed tenant or fsm with the same name.
fn first_visible_record(deeds: &[&AuditRecord], scope: &Scope) -> usize {
    let Some(tenant) = scope.tenant() else {
        return 0;
    };
    let removes = |record: &&AuditRecord| {
        let may_be_done = record
            .deed
            .outcome
            .as_deref()
            .is_none_or(|outcome| MAY_BE_DONE.contains(&outcome));
        may_be_done
            && match record.deed.operation.as_str() {
                "removeFsm" | "cancelRestore" => record.deed.place == *scope,
                _ => record.deed.is_removal_of_tenant(tenant),
            }
    };
    // An evicted removal is older than all cluster-scoped records that remain.
    let may_lack_one = deeds.len() >= MAX_AUDIT_RECORDS && tenant != DEFAULT_TENANT;
    let oldest = deeds
        .iter()
        .position(|record| record.deed.place == Scope::Cluster);
    let removal = deeds.iter().rposition(removes).map(|at| at + 1);
    removal.max(oldest.filter(|_| may_lack_one)).unwrap_or(0)
}

/// Returns the records after number `last`, each with its tenant if that tenant exists.
fn after(directory: &DirectoryState, last: u64) -> Vec<(Option<String>, Deed)> {
    let trail = &directory.trail;
    if trail.last <= last {
        return Vec::new();
    }
    let news = trail.deeds.iter().filter(|written| written.number > last);
    let owned = |written: &AuditRecord| {
        let tenant = written.deed.place.tenant();
        let tenant = tenant.filter(|tenant| is_known(directory, tenant));
        (tenant.map(str::to_owned), to_api_record(written))
    };
    let mut news: Vec<_> = news.map(owned).collect();
    news.sort_by_key(|(_, deed)| deed.number);
    news
}

/// Converts a stored record to its API form. [`Record`] later splits its target.
fn to_api_record(written: &AuditRecord) -> Deed {
    let deed = &written.deed;
    Deed {
        number: written.number,
        time_ms: written.time / 1_000_000,
        principal: deed.principal.clone(),
        token: format!("{:016x}", deed.token),
        from: deed.from.clone(),
        operation: deed.operation.clone(),
        target: deed.target.clone(),
        outcome: deed.outcome.clone().map(|code| match code.is_empty() {
            true => "ok".to_owned(),
            false => code,
        }),
    }
}

fn append(folder: &Path, deeds: &[(Option<String>, Deed)]) -> io::Result<()> {
    let mut texts: BTreeMap<_, Vec<u8>> = BTreeMap::new();
    for (tenant, deed) in deeds {
        let text = texts.entry(tenant).or_default();
        serde_json::to_writer(&mut *text, &Record::from(deed.clone()))?;
        text.push(b'\n');
    }
    // A failure on one file must not prevent writes to the others.
    let written = texts
        .into_iter()
        .map(|(tenant, text)| add(folder, tenant.as_deref(), &text));
    written.fold(Ok(()), Result::and)
}

/// Adds lines to the file of a tenant, or of the cluster.
fn add(folder: &Path, tenant: Option<&str>, text: &[u8]) -> io::Result<()> {
    let (path, max_bytes) = match tenant {
        None => (folder.join(FILE), MAX_BYTES),
        Some(tenant) => {
            let folder = folder.join(TENANTS_DIR);
            let mut private = DirBuilder::new();
            private.recursive(true).mode(0o700).create(&folder)?;
            let max_bytes = match tenant {
                DEFAULT_TENANT => MAX_BYTES,
                _ => MAX_TENANT_BYTES,
            };
            (folder.join(format!("{tenant}.jsonl")), max_bytes)
        }
    };
    let mut file = open(&path)?;
    if file.metadata()?.len() + text.len() as u64 > max_bytes {
        rename(&path, path.with_extension(ROTATED_EXTENSION))?;
        file = open(&path)?;
    }
    file.write_all(text)
}

fn open(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.create(true).append(true).mode(0o600).open(path)
}

/// The highest number that is in a file; 0 if there is none.
fn last_number(folder: &Path) -> u64 {
    let tenants = std::fs::read_dir(folder.join(TENANTS_DIR));
    let tenants = tenants.into_iter().flatten().flatten();
    let files = tenants.map(|entry| entry.path()).chain([folder.join(FILE)]);
    let numbers = files.filter_map(|path| last_number_in(&path));
    numbers.max().unwrap_or_default()
}

fn last_number_in(path: &Path) -> Option<u64> {
    let mut file = File::open(path).ok()?;
    let length = file.metadata().ok()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(LAST_BYTES)))
        .ok()?;
    let mut end = Vec::new();
    file.take(LAST_BYTES).read_to_end(&mut end).ok()?;
    number_at(&end)
}

/// Returns the record number of the last complete line in `end`.
pub(crate) fn number_at(end: &[u8]) -> Option<u64> {
    let mut lines = end.split(|byte| *byte == b'\n').rev();
    let deed = lines.find_map(|line| serde_json::from_slice::<Deed>(line).ok())?;
    Some(deed.number)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deed(number: u64) -> Deed {
        Deed {
            number,
            time_ms: 1,
            principal: "alice".into(),
            token: "00".into(),
            from: "127.0.0.1:1".into(),
            operation: "removeFsm".into(),
            target: "/v1/fsms/kv".into(),
            outcome: None,
        }
    }

    #[test]
    fn a_file_goes_on_where_it_ended_also_after_half_a_line() {
        let folder = tempfile::tempdir().expect("a folder");
        let folder = folder.path();
        assert_eq!(last_number(folder), 0);
        append(folder, &[(None, deed(1)), (None, deed(2))]).expect("is written");
        assert_eq!(last_number(folder), 2);
        let mut file = open(&folder.join(FILE)).expect("opens");
        file.write_all(br#"{"number":3,"#).expect("half a line");
        assert_eq!(last_number(folder), 2);
        append(folder, &[(Some("shop".into()), deed(3))]).expect("is written");
        assert_eq!(last_number(folder), 3);
    }

    #[test]
    fn a_file_that_is_full_makes_room() {
        let folder = tempfile::tempdir().expect("a folder");
        let full = open(&folder.path().join(FILE)).expect("opens");
        full.set_len(MAX_BYTES).expect("is long");
        append(folder.path(), &[(None, deed(1))]).expect("is written");
        let length = |name| folder.path().join(name).metadata().expect("is there").len();
        assert_eq!(length("audit.old.jsonl"), MAX_BYTES);
        assert!(length(FILE) < 1000);
    }

    #[test]
    fn what_a_tenant_does_pushes_only_his_own_deeds_out() {
        let folder = tempfile::tempdir().expect("a folder");
        let mallory = Some("mallory".to_owned());
        append(
            folder.path(),
            &[(None, deed(1)), (Some("alice".into()), deed(2))],
        )
        .expect("is written");
        let many: Vec<_> = (3..2000)
            .map(|number| (mallory.clone(), deed(number)))
            .collect();
        for _ in 0..3 {
            append(folder.path(), &many).expect("is written");
        }
        let last = |name| last_number_in(&folder.path().join(name));
        assert_eq!((last(FILE), last("audit/alice.jsonl")), (Some(1), Some(2)));
        let kept = std::fs::read_dir(folder.path().join(TENANTS_DIR)).expect("is there");
        let bytes = kept.map(|file| file.expect("is there").metadata().expect("is there").len());
        assert!(bytes.sum::<u64>() < 3 * MAX_TENANT_BYTES);
    }
}
