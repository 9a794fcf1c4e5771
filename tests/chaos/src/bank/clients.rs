//! The bank's clients: tellers, waiters and watchers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use super::desk::{Desk, Way};
use super::library::{Library, Request, UNREACHABLE};
use super::notes::{Answer, Freshness, Heard, Order};
use crate::failure::Failure;
use crate::rng::Rng;

/// The time between two calls, in milliseconds: a light load.
const PAUSE_MS: (u64, u64) = (30, 150);

/// The delay from the start of a wait to its cheque, in milliseconds. The two requests may race.
const CHEQUE_MS: (u64, u64) = (0, 400);

/// How long a waiter waits. The libraries ask again after 20 seconds, which would hide a lost wake-up.
const WAIT_SECONDS: u64 = 15;

/// The time between two checks whether a wait has ended, in milliseconds.
const LOOK_MS: (u64, u64) = (10, 20);

/// The maximum number of cheques sent to one waiter while none is known to be applied.
const MAX_CHEQUES: u32 = 100;

/// An amount that no account has.
const FORTUNE: i64 = 1_000_000;

#[derive(Debug, Clone, Copy)]
enum Task {
    Transfer,
    /// Transfers with an idempotency key, and repeats the request after the acknowledgement.
    TransferTwice,
    Overdraw,
    Crash,
    Subscribe,
    Scribble,
    Read,
    ReadAtLeader,
    ReadStale,
}

/// The tasks that a teller cycles through. All tasks that must be rolled back precede the first that succeeds.
const TASKS: &[Task] = &[
    Task::Overdraw,
    Task::Crash,
    Task::Scribble,
    Task::Subscribe,
    Task::Read,
    Task::Transfer,
    Task::Scribble,
    Task::TransferTwice,
    Task::ReadStale,
    Task::Transfer,
    Task::ReadAtLeader,
    Task::Transfer,
    Task::Scribble,
    Task::Transfer,
    Task::Read,
    Task::Transfer,
    Task::ReadStale,
];

/// Flags with which the harness controls the clients.
#[derive(Debug, Default)]
pub(super) struct Signals {
    /// Pauses commands.
    pub(super) rest: AtomicBool,
    /// Restores that were tried so far.
    pub(super) restores: AtomicU64,
    /// Stops tellers and waiters.
    pub(super) closing: AtomicBool,
    /// Stops watchers.
    pub(super) closed: AtomicBool,
}

#[derive(Debug)]
pub(super) struct Client {
    pub(super) desk: Desk,
    pub(super) rng: Rng,
    pub(super) signals: Arc<Signals>,
}

impl Client {
    /// Sends commands and queries through each client library in turn.
    pub(super) fn teller(mut self, mut libraries: Vec<Box<dyn Library>>) -> Result<(), Failure> {
        let mut tasks = TASKS.iter().copied().cycle().peekable();
        while !self.signals.closing.load(Ordering::Relaxed) {
            let mut reached_any = false;
            for library in &mut libraries {
                let task = match tasks.peek() {
                    _ if self.signals.closing.load(Ordering::Relaxed) => break,
                    Some(task) if !self.signals.rest.load(Ordering::Relaxed) => *task,
                    _ => Task::Scribble,
                };
                // Advance to the next task only if a node was reached.
                if self.perform(library.as_mut(), task)? {
                    reached_any = true;
                    tasks.next();
                    self.pause(PAUSE_MS);
                }
            }
            if !reached_any {
                self.pause(PAUSE_MS);
            }
        }
        Ok(())
    }

    /// Does one task, and returns true if a node was reached.
    fn perform(&mut self, library: &mut dyn Library, task: Task) -> Result<bool, Failure> {
        let mut read = |freshness, scribble| {
            let answer = self.desk.statement(library, freshness, scribble)?;
            Ok(answer.code() != Some(UNREACHABLE))
        };
        let amount = i64::try_from(self.rng.between(1, 60)).unwrap_or(1);
        let (method, amount) = match task {
            Task::Scribble => return read(Freshness::Linearizable, true),
            Task::Read => return read(Freshness::Linearizable, false),
            Task::ReadAtLeader => return read(Freshness::Leader, false),
            Task::ReadStale => return read(Freshness::Stale(self.desk.reached()), true),
            Task::Transfer | Task::TransferTwice => ("transfer", Some(amount)),
            Task::Overdraw => ("transfer", Some(FORTUNE)),
            Task::Crash => ("crash", Some(amount)),
            Task::Subscribe => ("subscribe", None),
        };
        let from = self.account();
        let order = Order {
            from: Some(from),
            to: amount.map(|_| from % 3 + 1),
            amount,
            ..self.desk.order()
        };
        let twice = matches!(task, Task::TransferTwice) && library.takes_keys();
        let mut way = Way {
            keyed: twice || self.rng.chance(20),
            ..Way::default()
        };
        let answer = self.desk.command(library, method, &order, way)?;
        if let Some((index, _)) = answer.done() {
            self.desk.reach(index);
            if twice {
                way.again = true;
                self.desk.command(library, method, &order, way)?;
            }
        }
        Ok(answer.code() != Some(UNREACHABLE))
    }

    /// Waits for one cheque after the other, which `payer` sends meanwhile.
    pub(super) fn waiter(
        mut self,
        mut library: Box<dyn Library>,
        mut payer: Box<dyn Library>,
    ) -> Result<(), Failure> {
        while !self.signals.closing.load(Ordering::Relaxed) {
            if !self.signals.rest.load(Ordering::Relaxed) {
                self.collect(library.as_mut(), payer.as_mut())?;
            }
            self.pause(PAUSE_MS);
        }
        Ok(())
    }

    fn collect(
        &mut self,
        library: &mut dyn Library,
        payer: &mut dyn Library,
    ) -> Result<(), Failure> {
        let order = Order {
            to: Some(self.account()),
            ..self.desk.order()
        };
        // With an idempotency key the node retries. Without one, the library does.
        let way = Way {
            keyed: self.rng.chance(50),
            again: false,
            wait_seconds: WAIT_SECONDS,
        };
        let desk = self.desk.clone();
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| desk.command(library, "collect", &order, way));
            for _ in 0..MAX_CHEQUES {
                if !waiting.is_finished() {
                    self.pause(CHEQUE_MS);
                }
                if waiting.is_finished() {
                    break;
                }
                let cheque = Order {
                    from: order.to,
                    amount: Some(1),
                    cheque: Some(order.id.clone()),
                    ..desk.order()
                };
                let restores = self.signals.restores.load(Ordering::Relaxed);
                let sent = desk.command(payer, "send", &cheque, Way::default())?;
                // A second cheque would hide a lost wake-up, but a restore may take the first away.
                while sent.done().is_some()
                    && !waiting.is_finished()
                    && restores == self.signals.restores.load(Ordering::Relaxed)
                {
                    self.pause(LOOK_MS);
                }
            }
            let answer = waiting.join();
            let answer =
                answer.map_err(|_| Failure::harness("wait", "a thread has panicked"))??;
            if let Some((index, _)) = answer.done() {
                desk.reach(index);
            }
            Ok(())
        })
    }

    /// Queries, watches from that index, and begins again after a gap, as the manual advises.
    pub(super) fn watcher(mut self, mut library: Box<dyn Library>) -> Result<(), Failure> {
        let library = library.as_mut();
        while !self.signals.closed.load(Ordering::Relaxed) {
            let answer = self
                .desk
                .statement(library, Freshness::Linearizable, false)?;
            if let Some((index, statement)) = answer.done() {
                let entries = statement.entries;
                self.desk.heard(Heard::From { index, entries });
                match library.ask(Request::Watch { index })?.code() {
                    Some(code) => self.desk.heard(Heard::Failed { code: code.into() }),
                    None => self.listen(library, index)?,
                }
            }
            self.pause(PAUSE_MS);
        }
        Ok(())
    }

    fn listen(&self, library: &mut dyn Library, from: u64) -> Result<(), Failure> {
        self.desk.reach(from);
        while !self.signals.closed.load(Ordering::Relaxed) {
            match library.ask(Request::Next)?.typed()? {
                Answer::Done { index, value } => {
                    self.desk.heard(Heard::Event {
                        index,
                        entry: value,
                    });
                    self.desk.reach(index);
                }
                Answer::NotYet { .. } => {}
                other => {
                    let code = other.code().unwrap_or("refused").to_owned();
                    self.desk.heard(Heard::Ended { code });
                    break;
                }
            }
        }
        Ok(())
    }

    /// Draws one of the three accounts that are not the bank's own.
    fn account(&mut self) -> usize {
        usize::try_from(self.rng.between(1, 4)).unwrap_or(1)
    }

    fn pause(&mut self, (least, below): (u64, u64)) {
        std::thread::sleep(Duration::from_millis(self.rng.between(least, below)));
    }
}
