//! Has another plugin apply the commands of an fsm, beside it: the latest for a plan, and all since an upgrade for a rollback.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Context as _, anyhow};
use coracle_client::{Code, Replayed};
use coracle_contract::Digest;
use coracle_driver::fsm::{Allowance, Other, Rerun, SnapshotHeader, SoloError};
use coracle_driver::payload::{self, Attachment, Body};
use coracle_driver::{LogReader, SnapshotRef, SnapshotStore};
use coracle_log::SnapshotFiles;
use coracle_proto::{Entry, EntryKind, GroupId, Index};
use tempfile::TempDir;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tokio::time::{Duration, Instant};
use tracing::warn;

use crate::backup::whole::{Whole, unlinked_bytes};
use crate::server::consensus::Inbox;
use crate::server::deploy::differences;
use crate::server::deploy::write_pauses::{WritePause, WritePauses};
use crate::server::features::Features;
use crate::server::fsms::checks::{Beside, Checks};
use crate::server::known::Known;
use crate::server::library::Library;
use crate::server::parts::Parts;
use crate::server::replicas::halfway;
use crate::server::rpc::Failure;

/// Bytes of the log that are read at once.
const PIECE_BYTES: usize = 1 << 20;

/// The replay of a plan ends after so long, and shows how far it has come.
const PLAN_TIME: Duration = Duration::from_secs(20);

/// How often the replay of a rollback goes on with entries that have come meanwhile, before it pauses the writes.
const MAX_ROUNDS: usize = 4;

/// The replay of a rollback.
#[derive(Debug)]
pub(super) struct Backward {
    /// The snapshot that the upgrade has left.
    pub(super) snapshot: SnapshotRef,
    pub(super) old: Digest,
    /// The last entry to replay. Without one, the replay goes as far as the log.
    pub(super) through: Option<Index>,
    /// Whether the result becomes an upload of this node.
    pub(super) is_wanted: bool,
}

/// The entry after which a replay begins, its snapshot unless the fsm begins there, and the store of that.
type Start<'a> = (Index, Option<SnapshotRef>, &'a SnapshotFiles);

/// A replay under way.
struct Run<'a> {
    rerun: Rerun,
    log: &'a dyn LogReader,
    group: GroupId,
    allowance: Allowance<'a>,
    /// The replay has applied the entries above the first index, through the second.
    range: (Index, Index),
    /// The snapshot stores of the two plugins. The other plugin has the second.
    scratch: [(SnapshotFiles, TempDir); 2],
}

/// Replays logs of this node.
#[derive(Debug)]
pub(crate) struct Replays {
    known: Arc<Known>,
    library: Arc<Library>,
    checks: Arc<Checks>,
    inbox: Inbox,
    pauses: WritePauses,
}

impl Replays {
    pub(crate) fn new(parts: &Parts, features: &Arc<Features>) -> Arc<Self> {
        Arc::new(Self {
            known: Arc::clone(&parts.known),
            library: Arc::clone(&parts.library),
            checks: Arc::clone(&parts.checks),
            inbox: parts.inbox.clone(),
            pauses: WritePauses::new(parts, features),
        })
    }

    /// What a new plugin makes of the commands that the log still has for the one that `runs`.
    pub(super) async fn forward(
        self: &Arc<Self>,
        group: GroupId,
        (runs, new): (Digest, Digest),
        deadline: Instant,
    ) -> Result<Replayed, Failure> {
        self.apart(group, deadline, move |this, beside| {
            let through = this.applied(group);
            let from = this.beginning(group, runs, through)?;
            let mut run = this.begin(group, from, Other::Successor(new), beside)?;
            run.advance(
                through,
                Some(halfway(deadline).min(Instant::now() + PLAN_TIME)),
            )?;
            let mut shown = run.shown();
            shown.log_end = (shown.through < through).then_some(through);
            Ok(shown)
        })
        .await
    }

    /// What the old plugin makes of the commands since an upgrade, and the digest of its state then.
    /// The caller keeps the pause until the entry of the rollback is decided.
    pub(super) async fn backward(
        self: &Arc<Self>,
        group: GroupId,
        asked: Backward,
        deadline: Instant,
    ) -> Result<(Replayed, Digest, Option<WritePause>), Failure> {
        let runtime = Handle::current();
        self.apart(group, deadline, move |this, beside| {
            let library = &this.library;
            let from = (
                asked.snapshot.last.index,
                Some(asked.snapshot),
                &library.kept.files,
            );
            let mut run = this.begin(group, from, Other::Predecessor(asked.old), beside)?;
            for _ in 0..MAX_ROUNDS {
                run.advance(
                    this.applied(group).min(asked.through.unwrap_or(Index::MAX)),
                    None,
                )?;
            }
            let mut pause = None;
            if asked.is_wanted && asked.through.is_none() {
                // Without a pause, the rollback still succeeds if the fsm is idle.
                match runtime.block_on(this.pauses.begin(group, deadline)) {
                    Ok(begun) => pause = Some(begun),
                    Err(failure) => warn!(%group, %failure, "a rollback cannot pause the writes"),
                }
                run.advance(this.applied(group), None)?;
            }
            let (shown, saved) = (run.shown(), run.rerun.save()?);
            if !asked.is_wanted {
                return Ok((shown, saved.digest, pause));
            }
            let layers = run.scratch[1].0.layers(group, saved.last, &saved.digest)?;
            let whole = Whole::of(layers, library.plugins.engine.store())?;
            library.room.check(whole.bytes, 0)?;
            let mut file = library
                .files
                .create_image(group, saved.last, &whole.header.encode())?;
            whole.sections(&mut |section, bytes| Ok(file.write(section, bytes)?))?;
            let image = file.finish()?;
            library.uses.note(Attachment::Image(image));
            Ok((shown, image, pause))
        })
        .await
    }

    /// Gives up what this node keeps of a group in damaged files, and answers whether there was any.
    pub(super) async fn finds_damage(self: &Arc<Self>, group: GroupId) -> bool {
        let this = Arc::clone(self);
        let found = spawn_blocking(move || this.library.kept.remove_damaged(group, &this.inbox));
        found.await.unwrap_or(false)
    }

    async fn apart<T: Send + 'static>(
        self: &Arc<Self>,
        group: GroupId,
        deadline: Instant,
        work: impl FnOnce(&Self, Beside<'_>) -> anyhow::Result<T> + Send + 'static,
    ) -> Result<T, Failure> {
        let this = Arc::clone(self);
        let done = self
            .checks
            .beside(group, deadline, move |it| work(&this, it))
            .await;
        if matches!(done, Ok(Err(_))) {
            // Or each further try would begin with the same file.
            self.finds_damage(group).await;
        }
        done.unwrap_or_else(|why| Err(why.into())).map_err(|error| {
            let code = match error.downcast_ref() {
                Some(SoloError::Guest(_)) => Code::Conflict,
                // Another node may have more memory, or a sound file.
                _ => Code::Unavailable,
            };
            Failure::not_applied(
                code,
                format!("the replay on {} has failed: {error}", self.known.node),
            )
        })
    }

    fn applied(&self, group: GroupId) -> Index {
        self.known.worker(group).map_or(0, |it| it.applied)
    }

    /// The earliest place after which no upgrade or restore has succeeded: a snapshot, or the beginning of the fsm.
    fn beginning(&self, group: GroupId, runs: Digest, through: Index) -> anyhow::Result<Start<'_>> {
        let (files, kept) = (&self.library.files, &self.library.kept);
        let floor = self.library.log.floor(group).context("the fsm is gone")?;
        let (mut after, mut base) = (floor.last.index, floor.base());
        read_log(&self.library.log, group, (after, through), |entry| {
            match body(entry) {
                Some(Body::Create(spec)) if spec.plugin != runs => base = None,
                Some(body) if body.creates_from_upload() => base = None,
                Some(body) if body.restored_upload().is_some() => after = entry.index,
                // New limits, or the upgrade itself: all places before that are of another plugin.
                Some(Body::Activate(spec)) if spec.plugin == runs => {}
                Some(Body::Activate(_) | Body::Rollback(_)) => {
                    after = entry.index;
                }
                _ => {}
            }
            Ok(true)
        })?;
        let mut snapshots = Vec::new();
        // The snapshot of the last upgrade outlasts the later ones.
        for store in [files, &kept.files] {
            for file in store.list(group)? {
                snapshots.push((SnapshotHeader::decode(&file.header)?, file.digest, store));
            }
        }
        snapshots.sort_by_key(|(header, ..)| header.last.index);
        let mut places = Vec::from_iter(base.map(|base| (base, None, files)));
        for (header, digest, store) in snapshots {
            let index = header.last.index;
            if header.spec.plugin != runs {
                places.clear();
            } else if index >= floor.last.index {
                places.push((index, Some(header.reference(digest)), store));
            }
        }
        // What no snapshot follows has failed.
        let place = places.iter().find(|it| it.0 >= after).or(places.last());
        place
            .cloned()
            .context("it has no snapshot of the plugin that runs")
    }

    fn begin<'a, 'b: 'a>(
        &'a self,
        group: GroupId,
        (after, snapshot, files): Start<'_>,
        other: Other,
        beside: Beside<'b>,
    ) -> anyhow::Result<Run<'a>> {
        let library = &self.library;
        let scratch = [library.kept.scratch()?, library.kept.scratch()?];
        if let Some(SnapshotRef { last, digest, .. }) = &snapshot {
            let file = files.open(group, *last, digest)?;
            for (store, _) in &scratch {
                library.room.check(unlinked_bytes(file.as_ref()), 0)?;
                store.copy_from(files, group, *last, digest)?;
            }
        }
        let stores = scratch
            .each_ref()
            .map(|it| Arc::new(it.0.clone()) as Arc<dyn SnapshotStore>);
        Ok(Run {
            rerun: Rerun::begin(group, &beside.context.machines, stores, snapshot, other)?,
            log: &*library.kept,
            group,
            allowance: beside.allowance,
            range: (after, after),
            scratch,
        })
    }
}

impl Run<'_> {
    fn advance(&mut self, through: Index, until: Option<Instant>) -> anyhow::Result<()> {
        let (range, mut skipped) = ((self.range.1, through), BTreeSet::new());
        read_log(self.log, self.group, range, |entry| {
            skipped
                .extend(payload::skips(&entry.payload).filter(|_| entry.kind == EntryKind::Normal));
            Ok(true)
        })?;
        read_log(self.log, self.group, range, |entry| {
            (self.allowance)(0).map_err(|why| anyhow!(why))?;
            self.rerun.step(entry, skipped.contains(&entry.index))?;
            self.range.1 = entry.index;
            Ok(until.is_none_or(|it| Instant::now() < it))
        })
    }

    fn shown(&mut self) -> Replayed {
        let ends = self.rerun.ends(&mut *self.allowance);
        differences::replayed(self.range, self.rerun.comparison(), ends)
    }
}

/// Gives the entries above one index and through another to `take`, for as long as that answers true.
pub(super) fn read_log(
    log: &dyn LogReader,
    group: GroupId,
    (mut after, through): (Index, Index),
    mut take: impl FnMut(&Entry) -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    while after < through {
        let entries = log.entries(group, after + 1, through, PIECE_BYTES)?;
        after = entries.last().context("the log has lost entries")?.index;
        for entry in &entries {
            if !take(entry)? {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// The decoded body of an entry, unless the entry is Raft's own.
pub(super) fn body(entry: &Entry) -> Option<Body> {
    let payload = (entry.kind == EntryKind::Normal).then(|| payload::decode(&entry.payload));
    Some(payload?.ok()?.body)
}
