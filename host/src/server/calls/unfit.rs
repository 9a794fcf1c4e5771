//! What follows between nodes when one must not lead: it finds out who would, and is given no leadership.

use std::collections::BTreeSet;
use std::sync::Arc;

use coracle_client::Code;
use coracle_driver::Event;
use coracle_proto::{GroupId, NodeId};
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant, sleep};

use crate::server::Calls;
use crate::server::calls::call::{Call, CallReply};
use crate::server::calls::failure::Failure;

/// For another node to say whether it would lead, and between two such questions.
const PATIENCE: Duration = Duration::from_secs(1);

impl Calls {
    /// Whether this node wants no leadership: it is drained or unfit. This is what it answers to [`Call::Draining`].
    pub(crate) fn is_unwilling(&self) -> bool {
        self.is_draining() || self.fitness.is_unfit()
    }

    /// While this node is unfit, tells consensus to whom it is no use to hand over.
    pub(crate) async fn look_for_successors(self: Arc<Self>) {
        loop {
            self.fitness.until_unfit().await;
            let mut asked = JoinSet::new();
            let others = self.known.all_nodes().into_iter();
            for node in others.filter(|node| *node != self.node) {
                let peers = Arc::clone(&self.peers);
                asked.spawn(async move {
                    let deadline = Instant::now() + PATIENCE;
                    let answer = peers.ask(node, &Call::Draining, deadline).await;
                    (!matches!(answer, Ok(CallReply::Draining { on: false }))).then_some(node)
                });
            }
            let unwilling: BTreeSet<_> = asked.join_all().await.into_iter().flatten().collect();
            self.inbox.push(Event::Unwilling(unwilling));
            sleep(PATIENCE).await;
        }
    }

    /// Refuses if this node is unfit.
    pub(super) fn check_fit(&self) -> Result<(), Failure> {
        match self.fitness.reasons().first() {
            None => Ok(()),
            Some(reason) => {
                let words = format!("{} must not lead: {}", self.node, reason.detail);
                Err(Failure::not_applied(Code::Conflict, words))
            }
        }
    }

    /// Refuses if another node says that it is unfit. It is asked to hand the group over to itself: one that is fit, and
    /// any of 944e5cb, only answers that it does not lead.
    pub(super) async fn check_fit_at(
        &self,
        node: NodeId,
        group: GroupId,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let (group, to) = (group.0, Some(node.0));
        let deadline = deadline.min(Instant::now() + PATIENCE);
        let call = Call::Transfer { group, to };
        match self.peers.ask(node, &call, deadline).await {
            Err(failure) if failure.code() == Code::Conflict => Err(failure),
            _ => Ok(()),
        }
    }
}
