//! The store: the writing side of a node's log.
//!
//! [`Log::commit`] has three steps, whose order is essential for safety. Any message that depends on the write (a vote,
//! an acknowledgement or a reply to a client) is sent only after `commit` returns.
//!
//! ```text
//! commit --- 1 rows ------- 2 anchor ------- 3 index ------- return --- vote, acknowledgement
//!         ^     written,  ^   names the    ^    readers   ^
//!         |     fsynced   |   commit       |    see it    |
//!         a               b                c              d        a crash may come here
//! ```
//!
//! The rows go to the [journal](crate::journal) if they fit. Otherwise they go to redb, together with the journal's
//! contents. The *anchor* is a separate small file that records the last durable commit. After a crash at each point:
//!
//! - **a**: The log still has the commit before. It is as if `commit` had not been called, and nobody
//!   was told otherwise.
//! - **b**: The rows are there and the anchor names an older commit. That is more than was
//!   promised: the next start replays the rows and moves the anchor to them.
//! - **c, d**: Nothing is missing. The index is in memory only, and built from the rows at every
//!   start.
//!
//! Any other order is unsafe. If the anchor named rows that never became durable, startup would reject an intact log as
//! [`LogError::Lost`]. If the index exposed them, a state machine could apply an entry that a power failure then loses.
//!
//! The anchor detects lost writes: if the log lacks the anchored commit, the node refuses to start. No step is retried
//! after an error ([`Store::guarded`]), because a failed write or sync leaves the file in an unknown state.

mod reclaim;
mod rewrite;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

use coracle_driver::{Disk, Floor, Log, LogError, Recovered, Write, WriteKind};
use coracle_proto::{GroupId, HardState, Index, NodeId};

use crate::anchor::{Anchor, DurableCommit};
use crate::batch::{Batch, Commit};
use crate::collector::{Collector, Plan};
use crate::errors::{io_error, lost, refused, stopped_error};
use crate::formats::{LOG_FORMAT, OtherFormat};
use crate::identity::Identity;
use crate::index::LogIndex;
use crate::journal::{Frame, Journal};
use crate::options::Options;
use crate::overlay::Overlay;
use crate::reader::{Reader, Shared, read, wanted};
use crate::recovered::recovered;
use crate::replay::replay;
use crate::row::{row_count, rows};
use crate::space::{Level, Space};
use crate::table::{Change, Table};

const FOLDER: &str = "log";
pub(crate) const LOG: &str = "log/log.redb";
const LOG_TEMPORARY: &str = "log/log.redb.tmp";
const JOURNAL: &str = "log/journal";
pub(crate) const ANCHOR: &str = "log/anchor";
const ANCHOR_TEMPORARY: &str = "log/anchor.tmp";
const BALLAST: &str = "log/ballast";

/// The durable log of all groups on a node. There is one writer, and any number of concurrent [`Reader`]s.
#[derive(Debug)]
pub struct Store {
    shared: Arc<Shared>,
    journal: Journal,
    anchor: Anchor,
    collector: Collector,
    /// Key of the next row.
    next: u64,
    /// The last commit, if the anchor has not been synced since.
    unanchored: Option<DurableCommit>,
    unanchored_commits: u64,
    anchor_commits: u64,
    /// Applied indexes that wait for the next commit, at most one per group. They are hints: losing
    /// one makes the next start apply a few entries again.
    hints: BTreeMap<GroupId, Index>,
    /// The first error, after which all writes are refused.
    stopped: Option<LogError>,
    loss: Option<String>,
}

/// A replica that replaces the stored one, and whose entries are appended afterwards. Used only by `coracle recover`,
/// because a running node never discards acknowledged data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replacement {
    /// The index of the configuration entry that added the replica.
    pub born: Index,
    /// The replica's term and vote.
    pub hard_state: HardState,
    /// The start of the replica's log. Its snapshot must already be stored locally.
    pub floor: Floor,
}

impl Store {
    /// Opens the log in the disk's folder, or creates it. Verifies every row.
    pub fn open(
        disk: Arc<dyn Disk>,
        options: Options,
    ) -> Result<(Self, Reader, Recovered), LogError> {
        Self::open_as(disk, options, None)
    }

    /// Opens a log of another format without modifying the disk.
    pub fn read_as(
        disk: Arc<dyn Disk>,
        options: Options,
        format: OtherFormat,
    ) -> Result<(Self, Reader, Recovered), LogError> {
        Self::open_as(Arc::new(Overlay::new(disk)), options, Some(format))
    }

    fn open_as(
        disk: Arc<dyn Disk>,
        options: Options,
        other: Option<OtherFormat>,
    ) -> Result<(Self, Reader, Recovered), LogError> {
        let space = Space::new(disk.clone(), BALLAST.into(), &options);
        space.drop_ballast_to_start()?;
        prepare_directory(&*disk, &options)?;
        let table = Table::open(
            &*disk,
            Path::new(LOG),
            options.cache_bytes,
            options.two_phase,
        )?;
        let (found, wanted) = (
            table.identity()?.format,
            other.map_or(LOG_FORMAT, |format| format.number),
        );
        if found != wanted {
            let reason = format!("the log has format {found}, expected {wanted}");
            return Err(refused("opening the log", reason));
        }
        let (mut journal, gap) = open_journal(&*disk, &table, &options)?;
        let (mut anchor, anchor_loss) = open_anchor(&*disk, &table, &options)?;
        let index = LogIndex::new(options.recent_bytes);
        let collector = Collector::new(options.garbage_bytes).in_file(table.file_bytes()?);
        let accept = options.accept_loss;
        let claim = anchor.claim();
        let replayed = replay(&table.view()?, claim, index, collector, accept, other)?;
        table.merge()?;
        journal.wipe(options.journal_bytes)?;
        // After an I/O error in the previous run, the replayed data may exist only in the page cache. Anchoring it
        // makes a later loss detectable.
        anchor.renew(replayed.last)?;
        space.reserve_ballast()?;
        let recovered = recovered(&table.view()?, &replayed.index)?;
        let shared = Arc::new(Shared {
            table,
            index: RwLock::new(replayed.index),
            space,
        });
        let store = Self {
            shared: shared.clone(),
            journal,
            anchor,
            collector: replayed.collector,
            next: replayed.next,
            unanchored: None,
            unanchored_commits: 0,
            anchor_commits: options.anchor_commits.max(1),
            hints: BTreeMap::new(),
            stopped: None,
            loss: gap.or(anchor_loss).or(replayed.loss),
        };
        Ok((store, Reader(shared), recovered))
    }

    /// Returns whether any log file exists, even a corrupt one.
    pub fn has_state(disk: &dyn Disk) -> io::Result<bool> {
        let files = disk.list(Path::new(FOLDER))?;
        Ok([LOG, JOURNAL, ANCHOR]
            .into_iter()
            .any(|file| contains_file(&files, file)))
    }

    /// The node that the log in this folder belongs to.
    pub fn owner(disk: &dyn Disk) -> Result<NodeId, LogError> {
        let table = Table::open(disk, Path::new(LOG), 0, false)?;
        let owner = table.identity()?.node;
        table.close()?;
        Ok(owner)
    }

    /// Describes what the log has lost, if [`Options::accept_loss`] let it be opened nevertheless.
    pub fn loss(&self) -> Option<&str> {
        self.loss.as_deref()
    }

    /// Replaces a group's replica, durably.
    pub fn replace(&mut self, group: GroupId, replacement: &Replacement) -> Result<(), LogError> {
        self.guarded(|store| {
            let commit = {
                let index = store.shared.index();
                let mut batch = Batch::new(&index, store.next);
                batch.replace(group, replacement)?;
                batch.finish()
            };
            let synced = store.write_rows(&commit, &Plan::default())?;
            store.publish_commit(commit, synced)
        })
    }

    /// Returns whether free disk space is below the low-water mark. Proposals should then be refused, but votes should
    /// not.
    pub fn low_on_space(&self) -> bool {
        self.shared.space.low()
    }

    /// Returns the level of free disk space.
    pub fn room(&self) -> Level {
        self.shared.space.level()
    }

    /// Runs `work` unless the store has stopped. Any error stops the store permanently.
    fn guarded<T>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        if let Some(error) = &self.stopped {
            return Err(stopped_error(error));
        }
        let result = work(self);
        if let Err(error) = &result {
            self.stopped = Some(stopped_error(error));
        }
        result
    }

    fn write(&mut self, writes: &[Write]) -> Result<(), LogError> {
        if self.buffer_hints(writes) {
            return Ok(());
        }
        let plan = self.plan();
        self.commit_as(writes, &plan)
    }

    fn commit_as(&mut self, writes: &[Write], plan: &Plan) -> Result<(), LogError> {
        let commit = self.stage(writes, plan)?;
        if commit.stream.is_empty() {
            return Ok(());
        }
        self.shared.space.drop_ballast()?;
        let synced = self.write_rows(&commit, plan)?;
        self.publish_commit(commit, synced)
    }

    fn plan(&mut self) -> Plan {
        let (anchored, space) = (self.anchor.synced().commit, &self.shared.space);
        self.collector
            .plan(&self.shared.index(), anchored, || space.low())
    }

    /// Buffers the applied index hints for the next commit. Returns whether `writes` contains only hints.
    fn buffer_hints(&mut self, writes: &[Write]) -> bool {
        let mut has_only_hints = true;
        for write in writes {
            match write.kind {
                WriteKind::Applied { index } => {
                    self.hints.insert(write.group, index);
                }
                _ => has_only_hints = false,
            }
        }
        has_only_hints
    }

    /// Encodes the planned group rewrites, the buffered hints and `writes` as one commit.
    fn stage(&self, writes: &[Write], plan: &Plan) -> Result<Commit, LogError> {
        let index = self.shared.index();
        let mut batch = Batch::new(&index, self.next);
        for group in &plan.rebase {
            let entries = match index.replicas.get(group) {
                Some(replica) => {
                    let all = wanted(replica, *group, replica.first(), Index::MAX, usize::MAX);
                    read(Some(&self.shared.table.view()?), all)?
                }
                None => Vec::new(),
            };
            batch.rebase(*group, entries)?;
        }
        for (group, index) in &self.hints {
            batch.applied(*group, *index)?;
        }
        writes.iter().try_for_each(|write| batch.push(write))?;
        Ok(batch.finish())
    }

    /// Step 1: makes the commit's rows durable, and deletes old ones in the same transaction.
    fn write_rows(&mut self, commit: &Commit, plan: &Plan) -> Result<DurableCommit, LogError> {
        let first = match plan.delete_below {
            Some(cut) => cut,
            None => self.collector.first().unwrap_or(self.next),
        };
        let (synced, stream) = (DurableCommit::of(self.next, &commit.stream), &commit.stream);
        let (frame, rows) = (
            Frame {
                synced,
                first,
                stream,
            },
            rows(self.next, first, stream),
        );
        if plan.delete_below.is_none() && self.journal.has_room_for(frame) {
            self.journal.append(frame)?;
            self.shared.table.hold(rows);
        } else {
            self.shared.table.write(Change {
                rows,
                delete_below: plan.delete_below,
                quick_repair: plan.delete_below.is_some(),
            })?;
            self.journal.rewind();
        }
        if let Some(cut) = plan.delete_below {
            self.collector.deleted_below(cut);
        }
        self.collector.stored(self.next, commit.stream.len());
        Ok(synced)
    }

    /// Steps 2 and 3: records a durable commit in the anchor, then makes it visible to readers.
    fn publish_commit(&mut self, commit: Commit, synced: DurableCommit) -> Result<(), LogError> {
        self.hints.clear();
        self.unanchored_commits += 1;
        let rows = row_count(commit.stream.len()) as u64;
        self.unanchored = Some(synced);
        self.next += rows;
        if commit.vital || self.unanchored_commits >= self.anchor_commits {
            self.write_anchor()?;
        } else {
            self.anchor.write_unsynced(synced)?;
        }
        let mut index = self
            .shared
            .index
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        for (record, at) in commit.records {
            index
                .apply(record, at, true)
                .map_err(|found| refused("writing the log", found.reason))?;
        }
        Ok(())
    }

    fn write_anchor(&mut self) -> Result<(), LogError> {
        if let Some(synced) = self.unanchored.take() {
            self.anchor.write(synced)?;
        }
        self.unanchored_commits = 0;
        Ok(())
    }

    /// Flushes the buffered hints and closes the file cleanly, so that it reopens quickly.
    fn finish(&mut self) -> Result<(), LogError> {
        if !self.hints.is_empty() {
            let plan = self.plan();
            self.commit_as(&[], &plan)?;
        }
        self.shared.table.write(Change {
            rows: std::iter::empty(),
            delete_below: None,
            quick_repair: true,
        })?;
        self.write_anchor()?;
        self.shared.table.close()?;
        self.stopped = Some(refused("using the log", "the log is closed"));
        Ok(())
    }
}

impl Drop for Store {
    /// Closes the file even if readers remain, so that another store can open it.
    fn drop(&mut self) {
        let _ = self.shared.table.close();
    }
}

impl Log for Store {
    fn commit(&mut self, writes: &[Write]) -> Result<(), LogError> {
        self.guarded(|store| store.write(writes))
    }

    fn close(&mut self) -> Result<(), LogError> {
        self.guarded(Self::finish)
    }
}

/// Removes leftover temporary files, and creates the log if it does not exist.
fn prepare_directory(disk: &dyn Disk, options: &Options) -> Result<(), LogError> {
    let context = "preparing the log directory";
    if options.node.0 == 0 {
        return Err(refused(context, "0 is not a valid node id"));
    }
    let folder = Path::new(FOLDER);
    disk.create_dir(folder).map_err(io_error(context))?;
    disk.sync_dir(Path::new("")).map_err(io_error(context))?;
    let files = disk.list(folder).map_err(io_error(context))?;
    for stray in [LOG_TEMPORARY, ANCHOR_TEMPORARY] {
        if contains_file(&files, stray) {
            disk.remove(Path::new(stray)).map_err(io_error(context))?;
        }
    }
    let other = [ANCHOR, JOURNAL]
        .into_iter()
        .find(|file| contains_file(&files, file));
    match (contains_file(&files, LOG), other) {
        (true, _) => Ok(()),
        (false, Some(other)) => Err(lost(format!("{other} exists, but {LOG} is missing"))),
        (false, None) => {
            let identity = Identity {
                format: LOG_FORMAT,
                store: options.store,
                node: options.node,
            };
            Table::create(disk, Path::new(LOG), Path::new(LOG_TEMPORARY), &identity)?;
            disk.sync_dir(folder).map_err(io_error(context))
        }
    }
}

/// Opens the journal and adds its unmerged rows to the table. With [`Options::accept_loss`], describes a gap instead of
/// failing.
fn open_journal(
    disk: &dyn Disk,
    table: &Table,
    options: &Options,
) -> Result<(Journal, Option<String>), LogError> {
    let journal = Journal::open(disk, Path::new(JOURNAL), table.identity()?.store)?;
    let next = table.view()?.last_key()?.saturating_add(1);
    match journal.replay(next, |frame| {
        table.hold(rows(frame.synced.commit, frame.first, frame.stream))
    })? {
        Some(gap) if !options.accept_loss => Err(lost(gap)),
        gap => Ok((journal, gap)),
    }
}

/// Opens the anchor, or creates it if the log is still empty. With [`Options::accept_loss`], replaces a missing or
/// invalid anchor and describes the problem instead of failing.
fn open_anchor(
    disk: &dyn Disk,
    table: &Table,
    options: &Options,
) -> Result<(Anchor, Option<String>), LogError> {
    let context = "opening the anchor";
    let identity = table.identity()?;
    if identity.node != options.node {
        let (owner, node) = (identity.node, options.node);
        let reason = format!("the log belongs to {owner}, but this node is {node}");
        return Err(refused("opening the log", reason));
    }
    let folder = Path::new(FOLDER);
    let files = disk.list(folder).map_err(io_error(context))?;
    let mut loss = None;
    if !contains_file(&files, ANCHOR) {
        if table.view()?.last_key()? > 0 {
            loss = Some(format!("{LOG} exists, but {ANCHOR} is missing"));
        }
    } else {
        match Anchor::open(disk, Path::new(ANCHOR)) {
            Ok(anchor) if anchor.identity() == identity => return Ok((anchor, None)),
            Ok(_) => loss = Some("the anchor file belongs to another store".to_owned()),
            Err(LogError::Damaged { reason, .. }) if options.accept_loss => loss = Some(reason),
            Err(error) => return Err(error),
        }
    }
    if let Some(reason) = loss.as_ref().filter(|_| !options.accept_loss) {
        return Err(lost(reason.clone()));
    }
    let (path, temporary) = (Path::new(ANCHOR), Path::new(ANCHOR_TEMPORARY));
    Anchor::create(disk, path, temporary, identity)?;
    disk.sync_dir(folder).map_err(io_error(context))?;
    Ok((Anchor::open(disk, path)?, loss))
}

fn contains_file(files: &[PathBuf], path: &str) -> bool {
    let name = Path::new(path).file_name();
    files.iter().any(|file| file.file_name() == name)
}
