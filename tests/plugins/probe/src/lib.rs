//! A plugin for tests and benchmarks. Each method exercises one feature, such as timers, events or waiting.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use coracle_guest::{Refusal, Value, Wait, methods};
use serde::{Deserialize, Serialize};

/// The maximum number of ids that `ring` records.
const MAX_RING_IDS: usize = 100;

/// The amount that `wait_for` adds before checking the total, so that tests can detect a wait that was not undone.
const UNDO_MARKER: i64 = 1000;

const MILLISECOND: u64 = 1_000_000;

#[derive(Serialize, Deserialize)]
struct State {
    fired: u64,
    rang: VecDeque<i64>,
    rolls: Vec<u32>,
    starts: u64,
    total: i64,
}

#[derive(Serialize, Deserialize)]
struct Rang {
    due_ms: u64,
    id: i64,
    late_ms: u64,
}

#[derive(Serialize, Deserialize)]
struct Members {
    index: u64,
    learners: Vec<u64>,
    voters: Vec<u64>,
    witnesses: Vec<u64>,
}

methods! {
    pub struct Probe {
        total: i64,
        values: BTreeMap<String, String>,
        fired: u64,
        rang: VecDeque<i64>,
        rolls: Vec<u32>,
        starts: u64,
        ballast: Vec<String>,
    }

    impl Probe {
        /// Adds `n` to the total, then emits and returns the new total.
        #[command]
        fn add(&mut self, n: i64, context: &Context) -> i64 {
            self.total = self.total.wrapping_add(n);
            context.emit("total", self.total);
            self.total
        }

        /// Sets a key and emits its value.
        #[command]
        fn put(&mut self, key: String, value: String, context: &Context) {
            context.emit(format_args!("key/{key}"), &value);
            self.values.insert(key, value);
        }

        /// Emits the same event `times` times.
        #[command]
        fn emit(&mut self, topic: String, data: Value, times: u64 = 1, context: &Context) {
            for _ in 0..times {
                context.emit(&topic, &data);
            }
        }

        /// Adds `n`, emits the total, sets the timer `ring` with no delay, and then refuses.
        #[command]
        fn refuse(&mut self, n: i64, context: &Context) -> Result<(), Refusal> {
            self.add(n, context);
            context.after(0, "ring", [n]);
            Err("no".into())
        }

        /// Refuses without changing the state.
        #[command]
        fn refuse_first(&mut self) -> Result<(), Refusal> {
            Err("no".into())
        }

        /// Waits until the total reaches `total`, and returns the total. Modifies the state before checking.
        #[command]
        fn wait_for(&mut self, total: i64) -> Result<i64, Refusal> {
            let earlier = self.total;
            self.total = earlier.wrapping_add(UNDO_MARKER);
            // Prevents the compiler from moving the write after the check.
            std::hint::black_box(&mut self.total);
            if earlier < total {
                return Err(Wait("total").into());
            }
            self.total = earlier;
            Ok(earlier)
        }

        /// Traps.
        #[command]
        fn trap(&mut self) {
            panic!("trap was called");
        }

        /// Records and returns a random number.
        #[command]
        fn roll(&mut self, context: &Context) -> u32 {
            let number = context.random_u64() as u32;
            self.rolls.push(number);
            number
        }

        /// Returns the caller of this command.
        #[command]
        fn whoami(&mut self, context: &Context) -> Option<String> {
            context.caller()
        }

        /// Grows the state by `mib` MiB.
        #[command]
        fn grow(&mut self, mib: u32) {
            self.ballast.extend((0..mib).map(|_| "x".repeat(1 << 20)));
        }

        /// Sets `count` timers for `method`, due in `ms` milliseconds, with consecutive ids starting at `id`.
        #[command]
        fn schedule(&mut self, method: String, id: i64, ms: u64, count: u32 = 1, context: &Context) {
            for id in id..id.saturating_add(count.into()) {
                context.after(Duration::from_millis(ms), &method, [id]);
            }
        }

        /// Cancels a timer.
        #[command]
        fn unschedule(&mut self, method: String, id: i64, context: &Context) {
            context.cancel(&method, [id]);
        }

        /// Increments `fired`, records the id and emits the timer's delay.
        #[timer]
        fn ring(&mut self, id: i64, context: &Context) {
            self.fired += 1;
            if self.rang.len() == MAX_RING_IDS {
                self.rang.pop_front();
            }
            self.rang.push_back(id);
            let due = context.due().expect("only timers call it");
            let late = context.time().checked_sub(due).expect("a timer never comes early");
            context.emit("rang", Rang { due_ms: due / MILLISECOND, id, late_ms: late / MILLISECOND });
        }

        /// Increments `fired`.
        #[timer]
        fn tick(&mut self, _id: i64) {
            self.fired += 1;
        }

        /// Increments `fired` and reschedules itself with no delay.
        #[timer]
        fn again(&mut self, id: i64, context: &Context) {
            self.fired += 1;
            context.after(0, "again", [id]);
        }

        /// Traps.
        #[timer]
        fn boom(&mut self, id: i64) {
            panic!("boom {id}");
        }

        /// Refuses.
        #[timer]
        fn nope(&mut self, _id: i64) -> Result<(), Refusal> {
            Err("no".into())
        }

        #[timer]
        fn on_start(&mut self, context: &Context) {
            self.starts += 1;
            context.emit("started", self.starts);
        }

        #[timer]
        fn on_members(&mut self, index: u64, voters: Vec<u64>, learners: Vec<u64>, witnesses: Vec<u64>, context: &Context) {
            context.emit("members", Members { index, learners, voters, witnesses });
        }

        /// Returns the state without `values` and `ballast`.
        #[query]
        fn state(&self) -> State {
            let Self { fired, starts, total, .. } = *self;
            State { fired, rang: self.rang.clone(), rolls: self.rolls.clone(), starts, total }
        }

        /// Waits until the total reaches `total`, and returns the total.
        #[query]
        fn reached(&self, total: i64) -> Result<i64, Refusal> {
            match self.total < total {
                true => Err(Wait("total").into()),
                false => Ok(self.total),
            }
        }

        /// Returns the value of a key.
        #[query]
        fn get(&self, key: String) -> Option<String> {
            self.values.get(&key).cloned()
        }
    }

    events { "total": i64, "key/": String, "rang": Rang, "started": u64, "members": Members }
}
