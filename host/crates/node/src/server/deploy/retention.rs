//! Holds what is kept for rollbacks within its limits of time and bytes, and removes what the directory no longer wants.

use std::collections::BTreeMap;
use std::sync::Arc;

use coracle_client::Code;
use coracle_driver::SnapshotStore as _;
use coracle_driver::directory::{History, HistoryStep, Release};
use coracle_proto::{GroupId, Index};
use tokio::time::{Duration, Instant, sleep};
use tracing::{debug, warn};

use crate::server::consensus::Inbox;
use crate::server::deploy::histories::MILLISECOND;
use crate::server::deploy::replays::read_log;
use crate::server::deploy::revisions::{NOTE_TIMEOUT, Revisions};
use crate::server::known::Known;
use crate::server::library::Library;
use crate::server::library::transfers::blocking;
use crate::server::parts::Parts;
use crate::server::router::Router;
use crate::server::rpc::Failure;
use crate::server::settings::Settings;

const INTERVAL: Duration = Duration::from_secs(1);

/// What an entry counts beside its payload, for its record on the disk and its place in the index.
const ENTRY_OVERHEAD: u64 = 128;

/// The directory hears of a size when it has grown by one of so many parts.
const REPORTED_PARTS: u64 = 8;

/// For each kept state: through which entry the log was measured, and the bytes of both.
type Sizes = BTreeMap<(GroupId, Index), (Index, u64)>;

/// Looks after what this node keeps for rollbacks.
#[derive(Debug)]
pub(crate) struct Retention {
    known: Arc<Known>,
    router: Arc<Router>,
    library: Arc<Library>,
    settings: Arc<Settings>,
    revisions: Arc<Revisions>,
    inbox: Inbox,
}

impl Retention {
    pub(crate) fn new(parts: &Parts, revisions: &Arc<Revisions>) -> Arc<Self> {
        Arc::new(Self {
            known: Arc::clone(&parts.known),
            router: Arc::clone(&parts.router),
            library: Arc::clone(&parts.library),
            settings: Arc::clone(&parts.settings),
            revisions: Arc::clone(revisions),
            inbox: parts.inbox.clone(),
        })
    }

    /// For as long as the node runs. What fails is tried again in the next round.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut sizes = Sizes::new();
        loop {
            sleep(INTERVAL).await;
            let directory = self.known.directory();
            let histories: Vec<_> = directory.histories.iter().collect();
            for (group, history) in histories {
                if let Err(failure) = self.look_after(*group, history, &mut sizes).await {
                    debug!(%group, %failure, "the history of an fsm has to wait");
                }
            }
            if let Err(failure) = self.sweep(&mut sizes).await {
                debug!(%failure, "states that were kept for rollbacks stay for now");
            }
        }
    }

    async fn look_after(
        &self,
        group: GroupId,
        history: &History,
        sizes: &mut Sizes,
    ) -> Result<(), Failure> {
        let leads = || self.known.leader(group) == Some(self.known.node);
        if history.pending.is_some() && leads() {
            return self.revisions.settle_left(group).await;
        }
        let Some((upgrade, kept)) = history.upgrade().zip(history.kept) else {
            return Ok(());
        };
        let (index, limits) = (upgrade.index, &self.settings.file.snapshot);
        let age_ms = self.known.time.now().saturating_sub(upgrade.time) / MILLISECOND;
        if age_ms >= limits.rollback_ms && history.probation().is_none() && leads() {
            return self.revisions.note(group, HistoryStep::Expire(index)).await;
        }
        // Every replica measures, for the leader may be one that keeps nothing.
        let step = match self.measure(group, index, sizes).await? {
            _ if kept.released.is_some() => return Ok(()),
            bytes if bytes > limits.rollback_bytes => {
                HistoryStep::Release(index, Release::TooLarge)
            }
            bytes if bytes > kept.bytes + kept.bytes / REPORTED_PARTS => {
                HistoryStep::Measure(index, bytes)
            }
            _ => return Ok(()),
        };
        self.revisions.note(group, step).await
    }

    /// The bytes that this node keeps for an upgrade.
    async fn measure(
        &self,
        group: GroupId,
        upgrade: Index,
        sizes: &mut Sizes,
    ) -> Result<u64, Failure> {
        let Some((file, status)) = self
            .library
            .kept
            .get(group, upgrade)
            .zip(self.known.worker(group))
        else {
            return Ok(0);
        };
        let (known, applied) = (
            sizes.get(&(group, upgrade)).copied(),
            status.applied.max(upgrade),
        );
        if let Some((_, bytes)) = known.filter(|it| it.0 >= applied) {
            return Ok(bytes);
        }
        let library = Arc::clone(&self.library);
        let measured = blocking(move || {
            let (after, mut bytes) = match known {
                Some(known) => known,
                None => (
                    upgrade,
                    library
                        .kept
                        .files
                        .open(group, file.last, &file.digest)
                        .map_or(0, |it| it.file_len()),
                ),
            };
            read_log(&library.log, group, (after, applied), |entry| {
                bytes += entry.payload.len() as u64 + ENTRY_OVERHEAD;
                Ok(true)
            })
            .map(|()| bytes)
        });
        let bytes = measured
            .await
            .map_err(|it| Failure::not_applied(Code::Internal, it))?;
        sizes.insert((group, upgrade), (applied, bytes));
        Ok(bytes)
    }

    async fn sweep(&self, sizes: &mut Sizes) -> Result<(), Failure> {
        let kept = &self.library.kept;
        let is_useless = |&(group, index): &(GroupId, Index)| {
            let directory = self.known.directory();
            !directory
                .histories
                .get(group)
                .is_some_and(|it| it.wants(index))
                || kept.get(group, index).is_none()
        };
        let mut useless = kept.list();
        useless.retain(is_useless);
        if !useless.is_empty() {
            // A revision is in the directory before its entry is in a log, but this node may not have applied that yet.
            self.router.catch_up(Instant::now() + NOTE_TIMEOUT).await?;
            useless.retain(is_useless);
        }
        for (group, index) in useless {
            sizes.remove(&(group, index));
            let (kept, inbox) = (Arc::clone(kept), self.inbox.clone());
            if let Err(reason) = blocking(move || kept.remove(group, index, &inbox)).await {
                warn!(%group, reason, "a state that was kept for a rollback stays until the next start");
            }
        }
        Ok(())
    }
}
