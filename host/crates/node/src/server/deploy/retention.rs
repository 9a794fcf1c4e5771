//! Carries out what the driver decides about the states that are kept for rollbacks.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;

use coracle_client::Code;
use coracle_driver::SnapshotStore as _;
use coracle_driver::rollback::retention::{self, Chore, Stretch};
use coracle_proto::{GroupId, Index};
use tokio::time::{Duration, Instant, sleep};
use tracing::{debug, warn};

use crate::backup::whole::unlinked_bytes;
use crate::server::consensus::Inbox;
use crate::server::deploy::replays::read_log;
use crate::server::deploy::revisions::{NOTE_TIMEOUT, Revisions};
use crate::server::known::Known;
use crate::server::library::Library;
use crate::server::library::transfers::blocking;
use crate::server::parts::Parts;
use crate::server::router::Router;
use crate::server::rpc::Failure;

const INTERVAL: Duration = Duration::from_secs(1);

/// What an entry counts beside its payload, for its record on the disk and its place in the index.
const ENTRY_OVERHEAD: u64 = 128;

/// Looks after what this node keeps for rollbacks.
#[derive(Debug)]
pub(crate) struct Retention {
    known: Arc<Known>,
    router: Arc<Router>,
    library: Arc<Library>,
    revisions: Arc<Revisions>,
    inbox: Inbox,
    keeper: retention::Retention,
    /// The bytes of each kept snapshot that the keeper was told. They grow as the fsm replaces the files of its tables.
    counted: BTreeMap<(GroupId, Index), u64>,
}

impl Retention {
    pub(crate) fn new(parts: &Parts, revisions: &Arc<Revisions>) -> Self {
        let limits = &parts.settings.file.snapshot;
        Self {
            known: Arc::clone(&parts.known),
            router: Arc::clone(&parts.router),
            library: Arc::clone(&parts.library),
            revisions: Arc::clone(revisions),
            inbox: parts.inbox.clone(),
            keeper: retention::Retention::new(limits.rollback_ms, limits.rollback_bytes),
            counted: BTreeMap::new(),
        }
    }

    /// For as long as the node runs.
    pub(crate) async fn run(mut self) {
        // A directory in which nothing is kept or pending, if the last poll found nothing here either.
        let mut calm = None;
        loop {
            sleep(INTERVAL).await;
            let (known, here) = (&self.known, self.library.kept.list());
            self.counted
                .retain(|place, _| here.get(place) == Some(&true));
            let (time, directory) = (known.time.now(), known.directory());
            if here.is_empty() && calm.as_ref().is_some_and(|it| Arc::ptr_eq(it, &directory)) {
                continue;
            }
            let is_calm = here.is_empty() && {
                let mut histories = directory.histories.iter();
                histories.all(|(_, it)| it.pending.is_none() && it.kept.is_none())
            };
            calm = is_calm.then(|| Arc::clone(&directory));
            let chores = self
                .keeper
                .poll(time, &directory, |it| known.replica(it), &here);
            for chore in chores {
                if let Err(failure) = self.carry_out(chore).await {
                    debug!(%failure, "what is kept for a rollback has to wait");
                }
            }
        }
    }

    async fn carry_out(&mut self, chore: Chore) -> Result<(), Failure> {
        match chore {
            Chore::Settle(group) => self.revisions.settle_left(group).await?,
            Chore::Note(group, step) => self.revisions.note(group, step).await?,
            Chore::Measure(stretch) => {
                let library = Arc::clone(&self.library);
                let bytes = blocking(move || measure(&library, stretch)).await;
                let (state, log) = bytes.map_err(|it| Failure::not_applied(Code::Internal, it))?;
                let counted = self
                    .counted
                    .entry((stretch.group, stretch.upgrade))
                    .or_default();
                let more = state.saturating_sub(*counted);
                *counted += more;
                self.keeper.measured(stretch, log + more);
            }
            Chore::CatchUp => {
                self.router.catch_up(Instant::now() + NOTE_TIMEOUT).await?;
                self.keeper.caught_up();
            }
            Chore::Remove(group, index) => {
                let (kept, inbox) = (Arc::clone(&self.library.kept), self.inbox.clone());
                if let Err(reason) = blocking(move || kept.remove(group, index, &inbox)).await {
                    warn!(%group, reason, "a state that was kept for a rollback stays until the next start");
                }
            }
        }
        Ok(())
    }
}

/// The bytes that only the kept snapshot takes by now, and those of the entries.
fn measure(library: &Library, stretch: Stretch) -> anyhow::Result<(u64, u64)> {
    let (kept, group) = (&library.kept, stretch.group);
    let file = kept.get(group, stretch.upgrade);
    let file = file.and_then(|it| kept.files.open(group, it.last, &it.digest).ok());
    let state = file.map_or(0, |file| {
        let linked = file.files().iter();
        let unshared = linked.filter(|it| it.path.metadata().is_ok_and(|it| it.nlink() == 1));
        unlinked_bytes(file.as_ref()) + unshared.map(|it| it.bytes).sum::<u64>()
    });
    let mut bytes = 0;
    let entries = (stretch.after.unwrap_or(stretch.upgrade), stretch.through);
    read_log(&library.log, group, entries, |entry| {
        bytes += entry.payload.len() as u64 + ENTRY_OVERHEAD;
        Ok(true)
    })?;
    Ok((state, bytes))
}
