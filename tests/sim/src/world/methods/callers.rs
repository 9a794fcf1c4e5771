//! Simulated callers of methods. They send commands in bursts, so that rejections occur in the middle of batches.
//!
//! Waiting commands are retried as a node does for a plain HTTP client. Sometimes a command is sent to two nodes, and
//! one attempt is abandoned.

use std::collections::BTreeMap;

use coracle_driver::task::{Answer, Command, NotApplied, Outcome, WaiterId};
use coracle_driver::{Event, Proposal};
use coracle_proto::{GroupId, NodeId};

use super::{LONGEST_TIMER, Step};
use crate::client::session_key;
use crate::invariants::Check;
use crate::invariants::methods::PREFIX;
use crate::plan::MS;
use crate::random::Random;
use crate::world::{Action, World};

/// The callers' client id, which is above those of all clients and pipelines.
const ID: u64 = 20_000;

/// The time after which an unanswered attempt is retried, in nanoseconds.
const RETRY_TIMEOUT: u64 = 400 * MS;

/// The maximum number of attempts per command.
const MAX_TRIES: u64 = 8;

/// Nanoseconds between two bursts of commands. The longest lets an fsm fall asleep.
const PAUSES: [u64; 6] = [2 * MS, 10 * MS, 30 * MS, 60 * MS, 100 * MS, 400 * MS];

#[derive(Debug, Default)]
pub(super) struct Callers {
    /// The numbers of commands and attempts so far.
    calls: u64,
    tries: u64,
    leaders: BTreeMap<GroupId, NodeId>,
    /// The unanswered attempts, and whether each is tentative.
    open: BTreeMap<WaiterId, (Call, bool)>,
}

/// A command.
#[derive(Debug, Clone)]
pub(super) struct Call {
    pub(super) group: GroupId,
    body: String,
    key: Option<[u8; 16]>,
    /// The deadline until which the command may wait.
    pub(super) until: u64,
    tries: u64,
}

/// The steps of a command, and whether it waits. There are few timers, so that they are often moved and cancelled.
fn steps(random: &mut Random, number: u64) -> (String, bool) {
    let jobs = *random.pick(&["jobs", "jobs2"]);
    let delay = *random.pick(&[0, MS, 50 * MS, 300 * MS, LONGEST_TIMER]);
    let ring = format!("emit rang {}", random.below(5));
    let steps = match random.below(100) {
        0..20 => return (format!("take {jobs};emit taken {number}"), true),
        20..30 => format!("add {jobs} 1;emit {jobs} {number}"),
        // So large that an fsm which sleeps leaves its events on the disk.
        30..32 => format!("emit news/long {number:06000}"),
        32..42 => format!("emit news/a {number:090};emit news/b {number:090};emit other x"),
        42..52 => format!("after {delay} {ring}"),
        52..54 => format!("at 1 {ring}"),
        54..59 => format!("cancel {ring}"),
        59..62 => format!("after {delay} cancel {ring};after {delay} {ring}"),
        62..66 => format!("after {delay} draw dice,add {jobs} 1,emit {jobs} timer"),
        66..68 => "add laps 3;after 0 take laps,emit lap x,again 0".into(),
        68..71 => format!("after {delay} frail,{ring}"),
        71..74 => format!("after {delay} add {jobs} 9,emit never x,refuse"),
        74..81 => format!("add {jobs} 5;emit never {number};cancel {ring};refuse"),
        81..84 => format!("add {jobs} 5;after {delay} {ring};take none"),
        84..88 => "draw dice;refuse".into(),
        88 => format!("add {jobs} 5;emit never {number};trap"),
        89..92 => {
            let period = *random.pick(&[MS / 2, 3 * MS, 40 * MS]);
            format!("add charges 6;after {delay} take charges,emit charge x,every {period}")
        }
        _ => "draw dice".into(),
    };
    (steps, false)
}

/// Returns the steps of a command on rows. Keys are few, so that rows are often replaced, deleted and written again.
fn steps_on_rows(random: &mut Random) -> String {
    let table = *random.pick(&["left", "right", "queue"]);
    let row = format!("{table} {:03}", random.below(8));
    let delay = *random.pick(&[0, 50 * MS, LONGEST_TIMER]);
    match random.below(100) {
        0..30 => format!("count {row} 1"),
        30..40 => format!("erase {row}"),
        40..45 => format!("count {row} 1;erase {row};list {table}"),
        45..55 => format!("list {table}"),
        55..62 => format!("count {row} 1;back {table}"),
        62..66 => format!("clear {table}"),
        66 => "clear left;clear right;clear queue".into(),
        // So many deletions that a scan remembers their gap.
        67..70 => "fill queue 40".into(),
        70..75 => "pop queue 36;list queue".into(),
        75..80 => format!("after {delay} count {row} 1"),
        80..83 => format!("after {delay} clear {table},refuse"),
        83..90 => format!("count {row} 100;pop {table} 2;refuse"),
        90..94 => format!("clear {table};fill {table} 9;refuse"),
        94..98 => format!("erase {row};take none"),
        98 => format!("count {row} 100;trap"),
        // This exceeds the size limit of the store.
        _ => format!("fill {table} 120"),
    }
}

impl World {
    pub(super) fn begin_calls(&mut self) {
        if self.healed {
            return;
        }
        let pause = *self.methods.random.pick(&PAUSES);
        self.after(pause, Action::Methods(Step::Call));
        let Some(group) = self.pick_fsm() else { return };
        for _ in 0..self.methods.random.between(1, 5) {
            let (random, callers) = (&mut self.methods.random, &mut self.methods.callers);
            callers.calls += 1;
            let (steps, waits) = match self.plan.settings.rows && random.chance(600) {
                true => (steps_on_rows(random), false),
                false => steps(random, callers.calls),
            };
            // The model does not count the numbers in the names of equal timers, so their limit must not be tight.
            let steps = match self.plan.seed % 5 == 4 {
                true => steps.replacen("after ", "also ", 1),
                false => steps,
            };
            let patience = *random.pick(&[0, 100 * MS, 1500 * MS, 1500 * MS]);
            let call = Call {
                group,
                body: format!("{PREFIX}{};{steps}", callers.calls),
                key: (waits || random.chance(600)).then(|| session_key(ID, callers.calls)),
                until: if waits { self.now + patience } else { 0 },
                tries: 0,
            };
            if call.key.is_some() && random.chance(150) {
                self.try_call(call.clone());
            }
            self.try_call(call);
        }
    }

    /// Sends a command, unless it has no key and was sent before.
    pub(super) fn try_call(&mut self, mut call: Call) {
        call.tries += 1;
        if call.tries > call.key.map_or(1, |_| MAX_TRIES) || self.resting {
            return;
        }
        let (group, any) = (call.group, self.pick_node());
        let callers = &mut self.methods.callers;
        let node = *callers.leaders.entry(group).or_insert(any);
        callers.tries += 1;
        let waiter = WaiterId(ID << 40 | callers.tries);
        let command = Command {
            body: call.body.clone().into(),
            key: call.key,
            caller: None,
        };
        let is_tentative = self.now < call.until;
        let proposal = match is_tentative {
            true => Proposal::Tentative(command),
            false => Proposal::Command(command),
        };
        let text = || format!("a caller asks {node} {group} {proposal:?}");
        self.trace.note(self.now, (17, node, waiter), text);
        callers.open.insert(waiter, (call, is_tentative));
        let event = Event::Propose {
            group,
            proposal,
            waiter,
        };
        // Use a fixed delay so that the commands of a burst arrive together.
        self.after(MS, Action::Tell { node, event });
        self.after(RETRY_TIMEOUT, Action::Methods(Step::Remind(waiter)));
    }

    pub(super) fn remind(&mut self, waiter: WaiterId) {
        // The attempt stays open, because its response may still arrive.
        if let Some((call, _)) = self.methods.callers.open.get_mut(&waiter) {
            let again = call.clone();
            call.tries = MAX_TRIES;
            self.methods.callers.leaders.remove(&again.group);
            self.try_call(again);
        }
    }

    pub(in crate::world) fn is_caller(waiter: WaiterId) -> bool {
        waiter.0 >> 40 == ID
    }

    /// Handles the response to an attempt.
    pub(in crate::world) fn called(&mut self, waiter: WaiterId, answer: &Answer) -> Check {
        let text = || format!("a caller gets {answer:?}");
        self.trace.note(self.now, (1, waiter), text);
        let callers = &mut self.methods.callers;
        match answer {
            Answer::Applied {
                position,
                outcome,
                replayed,
                ..
            } => {
                if let Some((call, is_tentative)) = callers.open.remove(&waiter) {
                    self.ended(call, position.index, outcome, *replayed || !is_tentative)?;
                }
            }
            Answer::NotApplied(NotApplied::NotLeader {
                leader: Some(leader),
            }) => {
                if let Some((call, _)) = callers.open.remove(&waiter) {
                    callers.leaders.insert(call.group, leader.node);
                    self.try_call(call);
                }
            }
            // The command is retried after its timeout.
            _ => {}
        }
        Ok(())
    }

    /// Handles the outcome of a call. `is_final` is true if a host would return the outcome to its client, even if the
    /// outcome is "not yet".
    fn ended(&mut self, call: Call, index: u64, outcome: &Outcome, is_final: bool) -> Check {
        let meaning = self.methods.meanings.of(&self.invariants, call.group);
        meaning.answered(&call.body, index, outcome)?;
        match (outcome, call.key) {
            (Outcome::NotYet(_), Some(key)) if is_final => {
                meaning.is_final(&call.body, key, index)?;
                self.count("final refusals");
            }
            (Outcome::NotYet(topic), Some(_)) => {
                self.seat(call, String::from_utf8_lossy(topic).into(), index);
            }
            (Outcome::Refused(_), _) => self.count("commands undone"),
            (Outcome::Failed(coracle_contract::FailureClass::Memory), _) => {
                self.count(match call.body.contains(";fill ") {
                    true => "rows without room",
                    false => "timers without room",
                });
            }
            _ => {}
        }
        Ok(())
    }
}
