//! Pipelining clients. Each has a session and sends batches of commands without waiting for responses.
//!
//! Unlike the client library, they resend arbitrary ranges with different batch boundaries. The network also reorders
//! the batches.

use std::collections::BTreeMap;

use coracle_driver::task::{Answer, Command, NotApplied, WaiterId};
use coracle_driver::{Event, Proposal, Run, Sequence};
use coracle_history::{Action as Deed, Operation, Recorder, Session};
use coracle_proto::{GroupId, Index, NodeId};

use super::{Action, World};
use crate::client::{of_outcome, session_key};
use crate::invariants::{Check, violated};
use crate::plan::MS;
use crate::random::Random;

/// The first client id of a pipeline, which is above those of the ordinary clients.
const FIRST_ID: u64 = 10_000;
/// The maximum numbers of unanswered commands and of commands in one batch.
const WINDOW: u64 = 16;
const LONGEST_RUN: u64 = 5;
/// The number of consecutive commands that add to the same key, so that their replies reveal their order.
const PER_KEY: u64 = 4;
const DEED: Deed = Deed::Add(1);

#[derive(Debug)]
pub(super) struct Pipeline {
    id: u64,
    random: Random,
    group: Option<GroupId>,
    target: NodeId,
    recorder: Recorder,
    /// Each command, with its id in the history and the highest index acknowledged to any client when it began.
    commands: Vec<(Command, u64, Index)>,
    /// All commands below this sequence number have been answered.
    acknowledged: u64,
    /// The first sequence number of each batch that was sent.
    runs: BTreeMap<WaiterId, u64>,
}

impl Pipeline {
    pub(super) fn new(number: u64, random: Random) -> Self {
        let id = FIRST_ID + number;
        Self {
            id,
            random,
            group: None,
            target: NodeId(1),
            recorder: Recorder::new(id),
            commands: Vec::new(),
            acknowledged: 0,
            runs: BTreeMap::new(),
        }
    }

    pub(super) fn recorded(&self) -> &[Operation] {
        self.recorder.operations()
    }

    fn run(&mut self, now: u64, group: GroupId, floor: Index) -> (WaiterId, Run) {
        let sent = self.commands.len() as u64;
        let first = match sent < self.acknowledged + WINDOW && self.random.chance(700) {
            true => sent,
            false => self.acknowledged.saturating_sub(self.random.below(2)),
        };
        let end = first + self.random.between(1, LONGEST_RUN);
        for sequence in sent..end {
            let key = format!("p{}.{}", self.id, sequence / PER_KEY);
            // The key only identifies the command to the invariants, and is not sent.
            let command = Command {
                body: DEED.body(&key).into(),
                key: Some(session_key(self.id, sequence)),
                caller: None,
            };
            let session = Some(Session {
                client: self.id,
                sequence,
            });
            let record = self
                .recorder
                .invoke(now, group.0.to_string(), key, DEED, session);
            self.commands.push((command, record, floor));
        }
        let waiter = WaiterId(self.id << 40 | self.runs.len() as u64);
        self.runs.insert(waiter, first);
        let sequence = Sequence {
            session: session_key(self.id, 0),
            since: 0,
            first,
            acknowledged: self.acknowledged,
            strict: false,
        };
        let bodies = self.commands[first as usize..end as usize]
            .iter()
            .map(|command| command.0.body.clone())
            .collect();
        (
            waiter,
            Run {
                sequence,
                bodies,
                caller: None,
            },
        )
    }
}

impl World {
    pub(super) fn pipe(&mut self, pipeline: usize) {
        let (it, fsms) = (&mut self.pipelines[pipeline], self.invariants.fsms());
        if self.healed {
            return;
        }
        let pause = *it.random.pick(&[0, MS, 20 * MS, 150 * MS]);
        it.group = it
            .group
            .or_else(|| (!fsms.is_empty()).then(|| *it.random.pick(&fsms)));
        if let Some(group) = it.group {
            if it.random.chance(50) {
                it.target = *it.random.pick(&self.invariants.nodes());
            }
            let (waiter, run) = it.run(self.now, group, self.invariants.acknowledged_index(group));
            let (node, proposal) = (it.target, Proposal::Run(run));
            let latency = self.network.latency();
            self.after(
                latency,
                Action::Tell {
                    node,
                    event: Event::Propose {
                        group,
                        proposal,
                        waiter,
                    },
                },
            );
        }
        self.after(pause, Action::Pipe { pipeline });
    }

    /// Handles the response to a batch.
    pub(super) fn piped(&mut self, waiter: WaiterId, answer: &Answer) -> Check {
        let Some(pipeline) = self
            .pipelines
            .iter()
            .position(|pipeline| pipeline.runs.contains_key(&waiter))
        else {
            return Ok(());
        };
        self.trace.note(self.now, (1, waiter), || {
            format!("pipeline {pipeline} gets {answer:?}")
        });
        match answer {
            Answer::Run { answers, .. } => {
                for (number, answer) in (self.pipelines[pipeline].runs[&waiter]..).zip(answers) {
                    self.piped_one(pipeline, number, answer)?;
                }
            }
            Answer::NotApplied(NotApplied::OutOfOrder) => self.count("run out of order"),
            Answer::NotApplied(NotApplied::NotLeader {
                leader: Some(leader),
            }) => self.pipelines[pipeline].target = leader.node,
            _ => {}
        }
        Ok(())
    }

    fn piped_one(&mut self, pipeline: usize, number: u64, answer: &Answer) -> Check {
        let it = &mut self.pipelines[pipeline];
        match (answer, it.group) {
            (
                Answer::Applied {
                    position,
                    outcome,
                    replayed,
                    ..
                },
                Some(group),
            ) => {
                let (command, record, floor) = &it.commands[number as usize];
                self.invariants
                    .acknowledged(group, command, *floor, position.index, outcome)?;
                if let Some(heard) = of_outcome(&DEED, outcome) {
                    it.recorder
                        .answered(*record, self.now, position.index, heard);
                }
                it.acknowledged += u64::from(number == it.acknowledged);
                self.count(if *replayed {
                    "command of a run replayed"
                } else {
                    "command of a run applied"
                });
                Ok(())
            }
            (Answer::Forgotten { below }, _) if *below > it.acknowledged => violated(
                "exactly once",
                format!("the outcome of {number} is forgotten before it was acknowledged"),
            ),
            _ => Ok(()),
        }
    }
}
