//! Spreads the leaders of fsms over the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coracle_client::{Moved, NotMoved, Spread};
use coracle_driver::directory::DirectoryState;
use coracle_driver::steward::{self, Led, Move};
use coracle_proto::NodeId;
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant};

use crate::server::Calls;
use crate::server::calls::call::{Call, CallReply};

/// Transfers under way at once: while one is, its group takes no writes.
const TRANSFERS_AT_ONCE: usize = 4;

/// For a node to say whether it is drained; one that says nothing is taken for not drained.
const DRAINED_PATIENCE: Duration = Duration::from_secs(1);

impl Calls {
    /// Moves leaderships until no node leads two more groups than another that could lead one of
    /// them.
    pub(crate) async fn spread_leaders(self: &Arc<Self>, deadline: Instant) -> Spread {
        let directory = self.known.directory();
        let drained = self.drained(deadline).await;
        // They are counted from this list at the end, for this node may not know a group's new leader by then.
        let led = self.led_fsms(&directory);
        let moves = steward::spread(&directory, &drained, &led);
        let mut spread = Spread {
            leaders: BTreeMap::new(),
            moved: Vec::new(),
            failed: Vec::new(),
        };
        for few in moves.chunks(TRANSFERS_AT_ONCE) {
            let mut transfers = JoinSet::new();
            for step in few.iter().cloned() {
                let calls = Arc::clone(self);
                transfers.spawn(async move {
                    let call = Call::Transfer {
                        group: step.group.0,
                        to: Some(step.to.0),
                    };
                    (step, calls.at_leader(call, deadline).await)
                });
            }
            while let Some(Ok((Move { fsm, from, to, .. }, result))) = transfers.join_next().await {
                let (from, to) = (from.0, to.0);
                match result {
                    Ok(_) => spread.moved.push(Moved { fsm, from, to }),
                    Err(failure) => spread.failed.push(NotMoved {
                        fsm,
                        reason: failure.to_string(),
                    }),
                }
            }
        }
        for led in led {
            let moved = spread.moved.iter().find(|moved| moved.fsm == led.fsm);
            let leader = moved.map_or(led.leader.0, |moved| moved.to);
            *spread.leaders.entry(leader).or_default() += 1;
        }
        spread
    }

    /// The nodes that say of themselves that they are drained or unfit.
    async fn drained(self: &Arc<Self>, deadline: Instant) -> BTreeSet<NodeId> {
        let deadline = deadline.min(Instant::now() + DRAINED_PATIENCE);
        let mut asked = JoinSet::new();
        for node in self.known.all_nodes() {
            let calls = Arc::clone(self);
            asked.spawn(async move {
                let drained = if node == calls.node {
                    calls.is_unwilling()
                } else {
                    let answer = calls.peers.ask(node, &Call::Draining, deadline).await;
                    matches!(answer, Ok(CallReply::Draining { on: true }))
                };
                (node, drained)
            });
        }
        let mut drained = BTreeSet::new();
        while let Some(answer) = asked.join_next().await {
            if let Ok((node, true)) = answer {
                drained.insert(node);
            }
        }
        drained
    }

    /// The groups of fsms whose leader this node knows.
    fn led_fsms(&self, directory: &DirectoryState) -> Vec<Led> {
        let fsms = directory.fsms.iter().filter(|(_, fsm)| !fsm.retiring);
        let led = fsms.filter_map(|(name, fsm)| {
            Some(Led {
                fsm: name.clone(),
                group: fsm.group,
                leader: self.known.leader(fsm.group)?,
                configuration: self.known.worker(fsm.group)?.configuration.clone(),
            })
        });
        led.collect()
    }
}
