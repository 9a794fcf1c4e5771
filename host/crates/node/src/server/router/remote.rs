//! Finds the leader of an fsm that runs on other nodes, and remembers it.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use coracle_client::{Code, Outcome};
use coracle_proto::{GroupId, NodeId};

use crate::server::rpc::Failure;

/// The maximum number of cached leaders. A full cache is cleared, which costs one extra hop per group.
const MAX_REMEMBERED: usize = 1 << 18;

/// Caches each group's last known leader. A stale entry only costs a hop, because followers reject requests.
#[derive(Debug, Default)]
pub(super) struct RemoteLeaders(Mutex<BTreeMap<GroupId, NodeId>>);

impl RemoteLeaders {
    pub(super) fn get(&self, group: GroupId) -> Option<NodeId> {
        self.all().get(&group).copied()
    }

    pub(super) fn set(&self, group: GroupId, leader: Option<NodeId>) {
        let mut all = self.all();
        all.remove(&group);
        if all.len() >= MAX_REMEMBERED {
            all.clear();
        }
        all.extend(leader.map(|node| (group, node)));
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<GroupId, NodeId>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether the request was not applied, and another node might accept it.
pub(super) fn is_rejected(failure: &Failure) -> bool {
    matches!(failure.code(), Code::Unavailable | Code::NotLeader)
        && failure.outcome() == Outcome::NotApplied
        && failure.index.is_none()
}

/// Tries `nodes` and the leaders that they name, each at most once, until one accepts the request.
///
/// Returns the presumed leader and the result, or `None` if no node is reachable.
pub(super) async fn search<T, F: Future<Output = Result<T, Failure>>>(
    mut nodes: impl Iterator<Item = NodeId>,
    reaches: impl Fn(NodeId) -> bool,
    ask: impl Fn(NodeId) -> F,
) -> Option<(Option<NodeId>, Result<T, Failure>)> {
    let mut refusals: BTreeMap<NodeId, Failure> = BTreeMap::new();
    let mut named = None;
    while let Some(node) = named.take().or_else(|| nodes.next()) {
        if refusals.contains_key(&node) || !reaches(node) {
            continue;
        }
        match ask(node).await {
            Err(failure) if is_rejected(&failure) => {
                named = failure.leader();
                refusals.insert(node, failure);
            }
            Err(failure) if failure.outcome() == Outcome::Unknown => {
                return Some((None, Err(failure)));
            }
            result => return Some((Some(node), result)),
        }
    }
    // A stalled follower also returns a permanent error. While an election is possible, only the leader's error may end
    // the retries.
    let leaders: Vec<_> = refusals.values().filter_map(Failure::leader).collect();
    let leads = |node: &NodeId, failure: &Failure| {
        leaders.contains(node) && failure.code() != Code::NotLeader
    };
    let (node, failure) = refusals.into_iter().max_by_key(|(node, failure)| {
        (
            leads(node, failure),
            failure.code() == Code::NotLeader,
            failure.is_final(),
        )
    })?;
    Some((leads(&node, &failure).then_some(node), Err(failure)))
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;
    use crate::server::rpc::FailureKind;

    type Answer = Result<(), Failure>;

    fn follows(leader: Option<u64>) -> Answer {
        Err(Failure {
            leader,
            ..FailureKind::NotLeader.into()
        })
    }

    fn halted() -> Answer {
        let cause = "it is halted".into();
        Err(FailureKind::Ended { cause }.into())
    }

    /// The directory names the nodes 0 to 2.
    async fn among(answers: &[Answer]) -> (Option<u64>, Answer) {
        let ask = |node: NodeId| ready(answers[node.0 as usize].clone());
        let (leader, answer) = search((0..3).map(NodeId), |_| true, ask).await.unwrap();
        (leader.map(|node| node.0), answer)
    }

    #[tokio::test]
    async fn a_leader_is_found_that_only_the_last_member_knows() {
        let gone = Err(FailureKind::NotHosted.into());
        let answers = [gone, follows(None), follows(Some(3)), Ok(())];
        assert_eq!(among(&answers).await, (Some(3), Ok(())));
    }

    #[tokio::test]
    async fn what_may_have_happened_goes_to_nobody_else() {
        let lost: Answer = Err(FailureKind::Stopped.into());
        assert_eq!(among(&[lost.clone(), Ok(())]).await, (None, lost));
    }

    #[tokio::test]
    async fn a_halted_replica_has_the_last_word_only_if_it_leads() {
        let electing = [halted(), follows(Some(2)), follows(Some(1))];
        assert_eq!(among(&electing).await, (None, follows(Some(1))));
        let led = [halted(), follows(Some(0)), follows(None)];
        assert_eq!(among(&led).await, (Some(0), halted()));
    }

    #[test]
    fn only_so_many_leaders_are_remembered() {
        let (leaders, last) = (RemoteLeaders::default(), MAX_REMEMBERED as u64);
        (0..=last).for_each(|id| leaders.set(GroupId(id), Some(NodeId(1))));
        assert_eq!(leaders.get(GroupId(0)), None);
        assert_eq!(leaders.get(GroupId(last)), Some(NodeId(1)));
    }
}
