//! Shares each peer's request capacity among tenants and their fsms.
//!
//! A peer handles a limited number of this node's calls, and a command for a slow fsm holds its permit for a long time.
//! A tenant may therefore hold at most the number of free permits times its weight, and an fsm at most as many as its
//! tenant may still take. With weight 1, an fsm gets at most a third and a tenant half, which leaves permits for
//! others. Further calls queue per fsm. Each fsm of the default tenant counts as a separate tenant.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle_driver::directory::{DEFAULT_TENANT, DirectoryState, tenant_of};
use coracle_driver::shares::weight;
use coracle_proto::{GroupId, NodeId};
use coracle_transport::{MAX_INBOUND_REQUEST_BYTES, MAX_INBOUND_REQUESTS};
use tokio::sync::Notify;

use crate::server::rpc::{Call, request};

const PERMITS: usize = MAX_INBOUND_REQUESTS;

/// The request bytes that cost one additional permit. This ensures that the peer can buffer all permitted calls.
const BYTES_PER_PERMIT: usize = MAX_INBOUND_REQUEST_BYTES / PERMITS;

/// Permits reserved for the node's internal calls, on which tenants' calls may depend.
const OWN: usize = 64;

/// Permits reserved for fsms that hold at most `FEW`.
const KEPT: usize = 128;
const FEW: usize = 4;

/// The tenant and fsm to which a call is charged. The default is the node itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Party {
    owner: String,
    fsm: String,
    weight: usize,
}

impl Party {
    pub(super) fn of(call: &Call, directory: &DirectoryState) -> Self {
        let named = |fsm: &str| Self::named(fsm, weight(directory, tenant_of(fsm)));
        match call {
            Call::CreateFsm(fsm) | Call::CreateFsmAbove(request::CreateFsmAbove { fsm, .. }) => {
                named(&fsm.name)
            }
            Call::CreateFsmForRestore(request) => named(&request.fsm.name),
            Call::RemoveFsm(fsm) => named(&fsm.name),
            // No fsm has these names.
            Call::Stage(stage) => named(&format!("{}/", directory.first_owner(&stage.plugin))),
            Call::SlowRecords(_) | Call::Counters(_) => named("(surveys)"),
            Call::StageImage(_) => named("(images)"),
            _ => match call.group().filter(|group| *group != GroupId::SYSTEM) {
                Some(group) => named(directory.fsm_of(group).map_or("(gone)", |(name, _)| name)),
                None => Self::default(),
            },
        }
    }

    fn named(fsm: &str, weight: u64) -> Self {
        let owner = match tenant_of(fsm) {
            DEFAULT_TENANT => fsm.to_owned(),
            tenant => format!("{tenant}/"),
        };
        Self {
            owner,
            fsm: fsm.to_owned(),
            weight: usize::try_from(weight).unwrap_or(usize::MAX),
        }
    }
}

/// The request limiters of all peers contacted so far.
#[derive(Debug, Default)]
pub(crate) struct Ways(Mutex<BTreeMap<NodeId, Arc<Way>>>);

#[derive(Debug, Default)]
struct Way {
    taken: Mutex<Taken>,
    freed: Notify,
}

#[derive(Debug, Default)]
struct Taken {
    all: usize,
    by_owner: BTreeMap<String, usize>,
    by_fsm: BTreeMap<String, Line>,
}

/// The calls of one fsm.
#[derive(Debug, Default)]
struct Line {
    /// The number of queued and in-flight calls.
    calls: usize,
    permits: usize,
    /// Held by the call at the head of the queue.
    head: Arc<tokio::sync::Mutex<()>>,
}

/// The permits of one call, released on drop. The count is zero while the call is queued.
#[derive(Debug)]
pub(super) struct Permit {
    way: Arc<Way>,
    party: Party,
    count: usize,
}

impl Ways {
    /// Acquires the permits to send `bytes` to `peer`.
    pub(super) async fn enter(&self, peer: NodeId, party: Party, bytes: usize) -> Permit {
        let way = Arc::clone(lock(&self.0).entry(peer).or_default());
        let head = lock(&way.taken).join(&party);
        let mut permit = Permit {
            way: Arc::clone(&way),
            party,
            count: 0,
        };
        let count = 1 + bytes / BYTES_PER_PERMIT;
        let _next = head.lock().await;
        loop {
            let freed = way.freed.notified();
            if lock(&way.taken).take(&permit.party, count) {
                permit.count = count;
                return permit;
            }
            freed.await;
        }
    }
}

impl Taken {
    fn join(&mut self, party: &Party) -> Arc<tokio::sync::Mutex<()>> {
        let line = self.by_fsm.entry(party.fsm.clone()).or_default();
        line.calls += 1;
        Arc::clone(&line.head)
    }

    fn take(&mut self, party: &Party, count: usize) -> bool {
        let Some(line) = self.by_fsm.get_mut(&party.fsm) else {
            return false;
        };
        let owned = self.by_owner.get(&party.owner).copied().unwrap_or(0);
        let free_of = |permits: usize| permits.saturating_sub(self.all);
        let free = free_of(PERMITS - OWN - KEPT);
        let is_within =
            count <= free && line.permits + owned < free.saturating_mul(party.weight.max(1));
        let has_few = match party.fsm.is_empty() {
            true => line.permits + count <= OWN && count <= free_of(PERMITS),
            false => line.permits + count <= FEW && owned + count <= free_of(PERMITS - OWN),
        };
        if !is_within && !has_few {
            return false;
        }
        line.permits += count;
        self.all += count;
        self.by_owner.insert(party.owner.clone(), owned + count);
        true
    }

    fn leave(&mut self, party: &Party, count: usize) {
        self.all -= count;
        if let Some(owned) = self.by_owner.get_mut(&party.owner) {
            *owned -= count;
            if *owned == 0 {
                self.by_owner.remove(&party.owner);
            }
        }
        if let Some(line) = self.by_fsm.get_mut(&party.fsm) {
            line.permits -= count;
            line.calls -= 1;
            if line.calls == 0 {
                self.by_fsm.remove(&party.fsm);
            }
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        lock(&self.way.taken).leave(&self.party, self.count);
        if self.count > 0 {
            self.way.freed.notify_waiters();
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use coracle_transport::MAX_REQUEST_BYTES;
    use futures_util::FutureExt as _;

    use super::*;

    const PEER: NodeId = NodeId(2);

    /// All that an fsm gets without waiting.
    fn fill(ways: &Ways, fsm: &str, bytes: usize) -> Vec<Permit> {
        let enter = || ways.enter(PEER, Party::named(fsm, 1), bytes).now_or_never();
        std::iter::from_fn(enter).collect()
    }

    #[test]
    fn slow_fsms_leave_room_for_another_of_any_tenant() {
        for tenant in ["", "mallory/"] {
            let ways = Ways::default();
            let _slow = [1, 2, 3, 4].map(|number| fill(&ways, &format!("{tenant}slow{number}"), 0));
            assert!(fill(&ways, &format!("{tenant}healthy"), 0).len() >= FEW);
            assert!(fill(&ways, "alice/kv", 0).len() >= 30);
        }
    }

    #[test]
    fn a_tenant_gets_no_more_by_many_fsms_or_large_commands() {
        for bytes in [0, 1 << 20] {
            let ways = Ways::default();
            let many = (0..1000).flat_map(|number| fill(&ways, &format!("mallory/f{number}"), bytes));
            let many: Vec<_> = many.collect();
            assert!(many.len() <= PERMITS / 2, "{}", many.len());
            assert!(many.len() * bytes <= MAX_INBOUND_REQUEST_BYTES / 2);
            assert_eq!(fill(&ways, "alice/kv", MAX_REQUEST_BYTES).len(), 1);
        }
    }

    #[test]
    fn the_node_itself_and_other_peers_find_room_on_a_full_way() {
        let ways = Ways::default();
        let _all: Vec<_> = (0..1000)
            .map(|number| fill(&ways, &format!("f{number}"), 0))
            .collect();
        let enters = |peer, party| ways.enter(peer, party, 0).now_or_never().is_some();
        assert!(!enters(PEER, Party::named("late", 1)));
        assert!(enters(PEER, Party::default()));
        assert!(enters(NodeId(3), Party::named("late", 1)));
    }

    #[test]
    fn calls_of_an_fsm_go_in_order_and_leave_nothing_behind() {
        let ways = Ways::default();
        {
            let mut taken = fill(&ways, "kv", 0);
            let mut first = pin!(ways.enter(PEER, Party::named("kv", 1), 0));
            let mut second = pin!(ways.enter(PEER, Party::named("kv", 1), 0));
            assert!(first.as_mut().now_or_never().is_none());
            taken.pop();
            assert!(second.as_mut().now_or_never().is_none());
            assert!(first.now_or_never().is_some());
        }
        let way = Arc::clone(&lock(&ways.0)[&PEER]);
        let taken = lock(&way.taken);
        assert!(taken.all == 0 && taken.by_fsm.is_empty() && taken.by_owner.is_empty());
    }
}
