//! Throttles commands and queries to their tenant's share, as decided by the driver's `Shares`.

use std::sync::Arc;

use bytes::Bytes;
use coracle_driver::directory::tenant_of;
use coracle_driver::shares::{Load, Shares, Verdict, Work, batch_limit};
use tokio::time::{Instant, sleep, timeout_at};

use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::log_writer::Backlog;
use crate::server::data::write_queue::{WritePermit, WriteQueue};
use crate::server::fsms::Fsms;
use crate::server::rpc::{Failure, FailureKind};
use crate::server::settings::Settings;

/// Admission control for all commands and queries that run on this node.
#[derive(Debug)]
pub(crate) struct Throttle {
    cluster: Arc<ClusterView>,
    fsms: Arc<Fsms>,
    backlog: Arc<Backlog>,
    settings: Arc<Settings>,
    writes: WriteQueue,
}

impl Throttle {
    pub(crate) fn new(parts: &Components) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            fsms: Arc::clone(&parts.fsms),
            backlog: Arc::clone(&parts.backlog),
            settings: Arc::clone(&parts.settings),
            writes: WriteQueue::new(Arc::clone(&parts.cluster)),
        })
    }

    /// Waits until the work may begin. For a large write, keep the returned permit until the outcome is known.
    pub(crate) async fn wait(
        &self,
        work: Work,
        deadline: Instant,
    ) -> Result<Option<WritePermit<'_>>, Failure> {
        if !Shares::apply_to(&self.cluster.directory(), work.group) {
            return Ok(None);
        }
        let (usage, patience) = (
            &self.cluster.usage,
            deadline.saturating_duration_since(Instant::now()),
        );
        let claim =
            usage.with(|shares, now, directory| shares.claim(now, directory, work, patience))?;
        let permit = match work.log_bytes {
            Some(bytes) => {
                let admitted = Box::pin(timeout_at(deadline, self.writes.admit(work.group, bytes)));
                admitted.await.map_err(|_| FailureKind::Busy)?
            }
            None => None,
        };
        loop {
            let load = Load {
                processors_busy: self.fsms.are_busy(),
                log_backlog: self.backlog.bytes(),
            };
            match usage.with(|shares, now, directory| shares.poll(now, directory, &claim, load)) {
                Verdict::Begin => return Ok(permit),
                Verdict::Wait(pause) => sleep(pause).await,
                Verdict::Busy => return Err(FailureKind::Busy.into()),
            }
        }
    }

    /// Returns the prefix of a batch that fits the tenant's batch limit and the command size limit.
    pub(crate) fn at_once(&self, fsm: &str, bodies: Arc<[Bytes]>) -> Result<Arc<[Bytes]>, Failure> {
        let max_commands = batch_limit(&self.cluster.directory(), tenant_of(fsm));
        let limit = self.settings.get().limits.command_bytes;
        let sizes = || bodies.iter().map(|body| body.len() as u64);
        match sizes()
            .take_while(|size| *size <= limit)
            .zip(0..max_commands)
            .count()
        {
            0 => Err(FailureKind::TooLarge {
                bytes: sizes().next().unwrap_or(0),
                limit,
            }
            .into()),
            count if count == bodies.len() => Ok(bodies),
            count => Ok(bodies[..count].into()),
        }
    }
}
