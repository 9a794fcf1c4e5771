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
const INTERNAL_PERMITS: usize = 64;

/// Permits reserved for fsms that hold at most `LIGHT_USER_LIMIT`.
const LIGHT_USER_PERMITS: usize = 128;
const LIGHT_USER_LIMIT: usize = 4;

/// The tenant and fsm to which a call is charged. The default is the node itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Account {
    owner: String,
    fsm: String,
    weight: usize,
}

impl Account {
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
pub(crate) struct PeerLimiters(Mutex<BTreeMap<NodeId, Arc<PeerLimiter>>>);

#[derive(Debug, Default)]
struct PeerLimiter {
    taken: Mutex<PermitUsage>,
    freed: Notify,
}

#[derive(Debug, Default)]
struct PermitUsage {
    all: usize,
    by_owner: BTreeMap<String, usize>,
    by_fsm: BTreeMap<String, FsmQueue>,
}

/// The calls of one fsm.
#[derive(Debug, Default)]
struct FsmQueue {
    /// The number of queued and in-flight calls.
    calls: usize,
    permits: usize,
    /// Held by the call at the head of the queue.
    head: Arc<tokio::sync::Mutex<()>>,
}

/// The permits of one call, released on drop. The count is zero while the call is queued.
#[derive(Debug)]
pub(super) struct Permit {
    limiter: Arc<PeerLimiter>,
    account: Account,
    count: usize,
}

impl PeerLimiters {
    /// Acquires the permits to send `bytes` to `peer`.
    pub(super) async fn acquire(&self, peer: NodeId, account: Account, bytes: usize) -> Permit {
        let limiter = Arc::clone(lock(&self.0).entry(peer).or_default());
        let head = lock(&limiter.taken).join(&account);
        let mut permit = Permit {
            limiter: Arc::clone(&limiter),
            account,
            count: 0,
        };
        let count = 1 + bytes / BYTES_PER_PERMIT;
        let _next = head.lock().await;
        loop {
            let freed = limiter.freed.notified();
            if lock(&limiter.taken).take(&permit.account, count) {
                permit.count = count;
                return permit;
            }
            freed.await;
        }
    }
}

impl PermitUsage {
    fn join(&mut self, account: &Account) -> Arc<tokio::sync::Mutex<()>> {
        let queue = self.by_fsm.entry(account.fsm.clone()).or_default();
        queue.calls += 1;
        Arc::clone(&queue.head)
    }

    fn take(&mut self, account: &Account, count: usize) -> bool {
        let Some(queue) = self.by_fsm.get_mut(&account.fsm) else {
            return false;
        };
        let owned = self.by_owner.get(&account.owner).copied().unwrap_or(0);
        let free_of = |permits: usize| permits.saturating_sub(self.all);
        let free = free_of(PERMITS - INTERNAL_PERMITS - LIGHT_USER_PERMITS);
        let is_within =
            count <= free && queue.permits + owned < free.saturating_mul(account.weight.max(1));
        let has_few = match account.fsm.is_empty() {
            true => queue.permits + count <= INTERNAL_PERMITS && count <= free_of(PERMITS),
            false => {
                queue.permits + count <= LIGHT_USER_LIMIT
                    && owned + count <= free_of(PERMITS - INTERNAL_PERMITS)
            }
        };
        if !is_within && !has_few {
            return false;
        }
        queue.permits += count;
        self.all += count;
        self.by_owner.insert(account.owner.clone(), owned + count);
        true
    }

    fn release(&mut self, account: &Account, count: usize) {
        self.all -= count;
        if let Some(owned) = self.by_owner.get_mut(&account.owner) {
            *owned -= count;
            if *owned == 0 {
                self.by_owner.remove(&account.owner);
            }
        }
        if let Some(queue) = self.by_fsm.get_mut(&account.fsm) {
            queue.permits -= count;
            queue.calls -= 1;
            if queue.calls == 0 {
                self.by_fsm.remove(&account.fsm);
            }
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        lock(&self.limiter.taken).release(&self.account, self.count);
        if self.count > 0 {
            self.limiter.freed.notify_waiters();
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

    /// Acquires all permits that an fsm can get without waiting.
    fn fill(limiters: &PeerLimiters, fsm: &str, bytes: usize) -> Vec<Permit> {
        let acquire = || {
            limiters
                .acquire(PEER, Account::named(fsm, 1), bytes)
                .now_or_never()
        };
        std::iter::from_fn(acquire).collect()
    }

    #[test]
    fn slow_fsms_leave_room_for_another_of_any_tenant() {
        for tenant in ["", "mallory/"] {
            let limiters = PeerLimiters::default();
            let _slow =
                [1, 2, 3, 4].map(|number| fill(&limiters, &format!("{tenant}slow{number}"), 0));
            assert!(fill(&limiters, &format!("{tenant}healthy"), 0).len() >= LIGHT_USER_LIMIT);
            assert!(fill(&limiters, "alice/kv", 0).len() >= 30);
        }
    }

    #[test]
    fn a_tenant_gets_no_more_by_many_fsms_or_large_commands() {
        for bytes in [0, 1 << 20] {
            let limiters = PeerLimiters::default();
            let many =
                (0..1000).flat_map(|number| fill(&limiters, &format!("mallory/f{number}"), bytes));
            let many: Vec<_> = many.collect();
            assert!(many.len() <= PERMITS / 2, "{}", many.len());
            assert!(many.len() * bytes <= MAX_INBOUND_REQUEST_BYTES / 2);
            assert_eq!(fill(&limiters, "alice/kv", MAX_REQUEST_BYTES).len(), 1);
        }
    }

    #[test]
    fn the_node_itself_and_other_peers_find_room_on_a_full_way() {
        let limiters = PeerLimiters::default();
        let _all: Vec<_> = (0..1000)
            .map(|number| fill(&limiters, &format!("f{number}"), 0))
            .collect();
        let enters = |peer, account| limiters.acquire(peer, account, 0).now_or_never().is_some();
        assert!(!enters(PEER, Account::named("late", 1)));
        assert!(enters(PEER, Account::default()));
        assert!(enters(NodeId(3), Account::named("late", 1)));
    }

    #[test]
    fn calls_of_an_fsm_go_in_order_and_leave_nothing_behind() {
        let limiters = PeerLimiters::default();
        {
            let mut taken = fill(&limiters, "kv", 0);
            let mut first = pin!(limiters.acquire(PEER, Account::named("kv", 1), 0));
            let mut second = pin!(limiters.acquire(PEER, Account::named("kv", 1), 0));
            assert!(first.as_mut().now_or_never().is_none());
            taken.pop();
            assert!(second.as_mut().now_or_never().is_none());
            assert!(first.now_or_never().is_some());
        }
        let limiter = Arc::clone(&lock(&limiters.0)[&PEER]);
        let taken = lock(&limiter.taken);
        assert!(taken.all == 0 && taken.by_fsm.is_empty() && taken.by_owner.is_empty());
    }
}
