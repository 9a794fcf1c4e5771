//! Releases the plugins and limits that an interrupted change has left reserved in the directory.

use std::sync::{Arc, Weak};

use coracle_driver::directory::{DirectoryState, Fsm};
use coracle_driver::payload::Attachment;
use coracle_proto::GroupId;
use tokio::time::{Duration, Instant, sleep};
use tracing::debug;

use crate::server::deploy::revisions::{NOTE_TIMEOUT, Revisions};
use crate::server::known::Known;
use crate::server::library::Library;
use crate::server::parts::Parts;
use crate::server::rpc::Failure;

const INTERVAL: Duration = Duration::from_secs(5);

/// Compares the directory with the fsms that this node leads.
#[derive(Debug)]
pub(crate) struct Reservations {
    known: Arc<Known>,
    library: Arc<Library>,
    revisions: Arc<Revisions>,
}

impl Reservations {
    pub(crate) fn new(parts: &Parts, revisions: &Arc<Revisions>) -> Self {
        Self {
            known: Arc::clone(&parts.known),
            library: Arc::clone(&parts.library),
            revisions: Arc::clone(revisions),
        }
    }

    /// Periodically releases stale reservations, until the node stops.
    pub(crate) async fn run(self) {
        let (mut scanned, mut groups) = (Weak::new(), Vec::new());
        loop {
            sleep(INTERVAL).await;
            let directory = self.known.directory();
            if !scanned.ptr_eq(&Arc::downgrade(&directory)) {
                let fsms = directory
                    .fsms
                    .values()
                    .filter(|fsm| has_reservation(&directory, fsm));
                groups = fsms.map(|fsm| fsm.group).collect();
                scanned = Arc::downgrade(&directory);
            }
            for &group in &groups {
                if self.known.leaders.is_local(group)
                    && let Err(failure) = self.release(group).await
                {
                    debug!(%group, %failure, "cannot release a reservation; will retry");
                }
            }
        }
    }

    async fn release(&self, group: GroupId) -> Result<(), Failure> {
        let (directory, deadline) = (self.known.directory(), Instant::now() + NOTE_TIMEOUT);
        let Some(((name, fsm), runs)) = directory.fsm_of(group).zip(self.revisions.spec_of(group))
        else {
            return Ok(());
        };
        self.revisions.check_unlocked(group)?;
        // A request that is still staging its plugin holds the file.
        if let Some(plugin) = fsm.planned.filter(|plugin| *plugin != runs.plugin)
            && !self.library.uses.is_held(Attachment::Plugin(plugin))
            && directory.check_upgrade(name, runs.plugin).is_ok()
        {
            self.revisions
                .withdraw_plan(group, plugin, deadline)
                .await?;
        }
        let applied = self.known.workers.get(group).map_or(0, |status| status.applied);
        if let Some((limits, seen)) = directory.limits.get(&group)
            && *limits != runs.limits
            && *seen <= applied
        {
            self.revisions.settle_limits(group, deadline).await?;
        }
        Ok(())
    }
}

fn has_reservation(directory: &DirectoryState, fsm: &Fsm) -> bool {
    fsm.planned.is_some_and(|plugin| plugin != fsm.plugin)
        || directory.limits.contains_key(&fsm.group)
}
