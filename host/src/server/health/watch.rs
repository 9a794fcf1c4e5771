//! The task that asks leaders how far they are, for [`lag`](super::lag). It asks only where something has happened: a question
//! wakes a group that has fallen silent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coracle_driver::directory::{DEFAULT_TENANT, tenant_of};
use coracle_proto::{GroupId, Index, NodeId};
use futures_util::{StreamExt as _, stream};
use tokio::time::{Instant, sleep};

use super::lag::loads;
use crate::server::Calls;
use crate::server::calls::call::{Call, CallReply};

/// Between two looks, and the same while a replica waits for its first answer.
const PAUSE: Duration = Duration::from_secs(1);
const FIRST_PAUSE: Duration = Duration::from_millis(50);

/// For a leader to answer.
const PATIENCE: Duration = Duration::from_secs(1);

/// Questions at a time, and in one look once all have had their first answer.
const AT_ONCE: usize = 32;
const IN_ONE_LOOK: usize = 64;

/// Election timeouts after the start for which a group's leader is waited for. Without one no other node is better off, so
/// the replica's own log counts then.
const LEADERLESS_TIMEOUTS: u32 = 5;

/// How far a replica was when its leader last answered, and who that was in which term.
type Seen = (Index, NodeId, Option<u64>);

/// Watches until the node stops.
pub(in crate::server) async fn run(calls: Arc<Calls>) {
    while !calls.known.is_in_touch() {
        sleep(FIRST_PAUSE).await;
    }
    let watches = [false, true].map(|of_tenants| Watch {
        calls: &calls,
        of_tenants,
        seen: BTreeMap::new(),
        next: GroupId::SYSTEM,
    });
    let groups = watches.iter().flat_map(Watch::groups);
    calls.known.lag.begin(groups);
    // Apart, so that the slow fsms of a tenant hold up nothing that `/readyz` waits for.
    let [own, tenants] = watches;
    tokio::join!(own.run(), tenants.run());
}

struct Watch<'a> {
    calls: &'a Arc<Calls>,
    of_tenants: bool,
    seen: BTreeMap<GroupId, Seen>,
    /// Whose turn it is, if there are more questions than one look has.
    next: GroupId,
}

impl Watch<'_> {
    /// Those that are to run here, in ascending order.
    fn groups(&self) -> Vec<GroupId> {
        let known = &self.calls.known;
        let directory = known.directory();
        let fsms = directory.fsms.iter().filter(|(name, fsm)| {
            (tenant_of(name) != DEFAULT_TENANT) == self.of_tenants
                && !known.is_elsewhere(&directory, fsm)
        });
        let system = (!self.of_tenants).then_some(GroupId::SYSTEM);
        let mut groups: Vec<_> = fsms.map(|(_, fsm)| fsm.group).chain(system).collect();
        groups.sort_unstable();
        groups
    }

    async fn run(mut self) {
        let (calls, lag) = (self.calls, &self.calls.known.lag);
        let give_up =
            Instant::now() + calls.settings.get().raft.election_timeout() * LEADERLESS_TIMEOUTS;
        loop {
            let groups = self.groups();
            self.seen
                .retain(|group, _| groups.binary_search(group).is_ok());
            let asked = stream::iter(self.questions(&groups));
            let asked = asked.map(|(group, seen)| ask(calls, group, seen));
            let answered: Vec<_> = asked.buffer_unordered(AT_ONCE).collect().await;
            self.seen.extend(answered.into_iter().flatten());
            let mut pause = PAUSE;
            for group in groups.into_iter().filter(|it| lag.is_unconfirmed(*it)) {
                match Instant::now() < give_up {
                    true => pause = FIRST_PAUSE,
                    false => go_by_own_log(calls, group).await,
                }
            }
            sleep(pause).await;
        }
    }

    fn questions(&mut self, groups: &[GroupId]) -> Vec<(GroupId, Seen)> {
        let known = &self.calls.known;
        let (earlier, later) = groups.split_at(groups.partition_point(|it| *it < self.next));
        let (mut first, mut again) = (Vec::new(), Vec::new());
        for &group in later.iter().chain(earlier) {
            let Some(status) = known.worker(group) else {
                continue;
            };
            if !loads(&status) {
                known.lag.has_loaded(group);
            }
            let Some(leader) = known.leader(group) else {
                continue;
            };
            let seen = (status.applied, leader, known.term(group));
            if known.lag.is_unconfirmed(group) {
                first.push((group, seen));
            } else if leader != known.node
                && (loads(&status) || self.seen.get(&group) != Some(&seen))
            {
                again.push((group, seen));
            }
        }
        if let Some((group, _)) = again.get(IN_ONE_LOOK) {
            self.next = *group;
        }
        first.extend(again.into_iter().take(IN_ONE_LOOK));
        first
    }
}

/// A leader answers for a read point once it has applied that itself.
async fn ask(calls: &Arc<Calls>, group: GroupId, seen: Seen) -> Option<(GroupId, Seen)> {
    let (leader, deadline) = (seen.1, Instant::now() + PATIENCE);
    let call = Call::ReadPoint {
        group: group.0,
        lease: false,
    };
    let answer = match leader == calls.node {
        true => calls.execute(call, deadline).await,
        false => calls.peers.ask(leader, &call, deadline).await,
    };
    let Ok(CallReply::At { index }) = answer else {
        return None;
    };
    let applied = calls.known.worker(group)?.applied;
    calls
        .known
        .lag
        .confirm(group, (index, applied), Instant::now());
    Some((group, seen))
}

async fn go_by_own_log(calls: &Calls, group: GroupId) {
    let Some(status) = calls.inbox.look(move |node| node.status(group)).await else {
        return;
    };
    let (commit, applied) = status.map_or((0, 0), |it| (it.raft.commit, it.applied));
    if commit == 0 {
        calls.known.lag.has_loaded(group);
    }
    calls
        .known
        .lag
        .confirm(group, (commit, applied), Instant::now());
}
