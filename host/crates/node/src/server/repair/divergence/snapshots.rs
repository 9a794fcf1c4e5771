//! Compares a snapshot with the other replicas before it is backed up.
//!
//! Each replica keeps an *outcome chain*, a running hash of its commands' results. Replicas have *diverged* if their
//! hashes (*heads*) differ at the same log index.

use std::time::Duration;

use coracle_driver::divergence::{Confirmation, compared_nodes, confirm};
use coracle_driver::fsm::{CHAIN_INTERVAL, SnapshotHeader};
use coracle_proto::{Index, NodeId};
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::Divergence;

/// The pause between two comparisons doubles from the first value to the second.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_millis(500);

impl Divergence {
    /// Returns whether a snapshot from `source` may be saved, after waiting for the other replicas to compare.
    ///
    /// Replicas that cannot compare by the deadline count as unavailable. Refusing would stop the backups of an fsm
    /// just when only one of its replicas works.
    pub(crate) async fn approves(
        &self,
        source: NodeId,
        header: &SnapshotHeader,
        deadline: Instant,
    ) -> bool {
        let (index, mut pause) = (header.last.index, FIRST_PAUSE);
        loop {
            let mut found = self.confirm_at(index, source, header).await;
            // A busy fsm remembers only the heads at multiples of `CHAIN_INTERVAL`, so try the next such index. That is
            // valid only for a snapshot without a memory image, whose state is hashed into the chain itself.
            if header.image.is_none() && found == (Confirmation::Pending { is_disputed: false }) {
                found = self
                    .confirm_at(index.next_multiple_of(CHAIN_INTERVAL), source, header)
                    .await;
            }
            let Confirmation::Pending { is_disputed } = found else {
                return found == Confirmation::Confirmed;
            };
            if Instant::now() >= deadline {
                warn!(
                    group = %header.group, index, is_disputed,
                    "too few replicas could compare a snapshot for a backup with their own state"
                );
                return !is_disputed;
            }
            sleep(pause).await;
            pause = MAX_PAUSE.min(pause * 2);
        }
    }

    async fn confirm_at(
        &self,
        index: Index,
        source: NodeId,
        header: &SnapshotHeader,
    ) -> Confirmation {
        let nodes = compared_nodes(&header.configuration)
            .into_iter()
            .chain([source]);
        let requests = nodes
            .map(|node| (node, vec![(header.group, index)]))
            .collect();
        let reports = self
            .collect_reports(requests)
            .await
            .remove(&header.group)
            .unwrap_or_default();
        let in_file = header.head_with_image().map(|point| point.head);
        let head = in_file.or_else(|| reports.get(&source)?.head);
        confirm(source, head, &header.configuration, &reports)
    }
}
