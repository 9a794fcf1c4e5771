//! Drains the webhooks of the groups that consensus is about to transfer, because this node is unfit to lead.
//!
//! To *drain* webhooks is to finish the requests in flight and log their results. Without that record, the next leader
//! has to answer a rejected message with `unknown`.

use std::collections::BTreeSet;
use std::sync::Arc;

use coracle_driver::Event;
use coracle_proto::GroupId;
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant, sleep};

use super::LeadershipManager;
use crate::server::relays::FULL_DRAIN;

/// The interval between checks for groups that wait for a drain.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// How long drained webhooks stay paused for the transfer, in election timeouts. This allows for several attempts.
const TRANSFER_TIMEOUTS: u32 = 10;

impl LeadershipManager {
    /// Performs the drains that consensus waits for, until the node stops.
    pub(crate) async fn drain_hooks_while_unfit(self: Arc<Self>) {
        let (mut running, mut drains) = (BTreeSet::<GroupId>::new(), JoinSet::new());
        loop {
            self.eligibility.wait_until_ineligible().await;
            sleep(CHECK_INTERVAL).await;
            while let Some(Ok(group)) = drains.try_join_next() {
                running.remove(&group);
            }
            let waiting = self
                .inbox
                .inspect(|node| node.groups_awaiting_drain())
                .await;
            for group in waiting.unwrap_or_default() {
                if running.insert(group) {
                    drains.spawn(Arc::clone(&self).drain_hooks(group));
                }
            }
        }
    }

    async fn drain_hooks(self: Arc<Self>, group: GroupId) -> GroupId {
        let _guard = self.relays.drain(group, Instant::now() + FULL_DRAIN).await;
        self.inbox.push(Event::HooksDrained(group));
        sleep(self.settings.get().raft.election_timeout() * TRANSFER_TIMEOUTS).await;
        group
    }
}
