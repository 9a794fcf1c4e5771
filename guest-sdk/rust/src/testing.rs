//! Unit tests without WebAssembly: a [`Harness`] runs a machine natively, as a node would.
//!
//! ```
//! use coracle_guest::testing::{Failure, Harness, json};
//!
//! coracle_guest::methods! {
//!     pub struct Kettle { cups: u32 }
//!
//!     impl Kettle {
//!         #[command]
//!         fn brew(&mut self, cups: u32, context: &Context) {
//!             context.after(180, "ring", [cups]);
//!         }
//!
//!         #[timer]
//!         fn ring(&mut self, cups: u32, context: &Context) {
//!             self.cups += cups;
//!             context.emit("tea", self.cups);
//!         }
//!     }
//! }
//!
//! let mut kettle = Harness::<Kettle>::new();
//! kettle.call("brew", json!({"cups": 2}))?;
//! kettle.advance(180)?;
//! assert_eq!(kettle.take_events(), [("tea".into(), json!(2))]);
//! # Ok::<(), Failure>(())
//! ```

mod exact; // JSON without rounded integers
mod exports; // a common interface for all machines
pub(crate) mod network; // delivers messages between harnesses
pub(crate) mod queues; // queues sent messages until they are answered
mod row_types; // whether one row type reads what another wrote
pub(crate) mod tables; // checks and converts stored rows before a machine starts
pub(crate) mod timer_keys; // decides whether two timers are the same
mod timers; // the table of timers
mod upgrade; // simulates upgrades

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::Serialize;

pub use exports::{Exports, Machine};
pub use serde_json::{Value, json};
pub use timers::Timer;

use crate::methods::Kind;
use crate::methods::native::{Effect, Outcome, encode_call};
use crate::store::Store;
use crate::table::fields::Opening;
use crate::{Delay, Environment};
use exact::parsed;
use queues::Queues;
use timer_keys::equal_timers;
use timers::{Firing, Timers, method_of};

/// The default start time, in nanoseconds since the Unix epoch. `coracle test` uses the same time.
const START_TIME: u64 = 1_700_000_000_000_000_000;

/// The lifecycle calls that a single-node cluster makes when a machine starts.
const START_CALLS: [&str; 2] = [
    "on_start",
    r#"on_members {"index":0,"learners":[],"voters":[1],"witnesses":[]}"#,
];

/// The reason that a call failed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Failure {
    /// The machine refused the call for this reason.
    Refused(String),
    /// The call may succeed after an event on this topic.
    NotYet(String),
    /// The method does not exist, or the arguments are invalid. The method did not run.
    BadCall(String),
    /// The machine panicked with this message. The call was rolled back.
    Trap(String),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(words) | Self::BadCall(words) => f.write_str(words),
            Self::NotYet(topic) => write!(f, "not yet: waiting for {topic}"),
            Self::Trap(message) => write!(f, "the machine has a bug: {message}"),
        }
    }
}

impl std::error::Error for Failure {}

/// The initial settings and time of a harness.
#[derive(Debug, Clone)]
pub struct Options {
    config: BTreeMap<String, String>,
    now: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            config: BTreeMap::new(),
            now: START_TIME,
        }
    }
}

impl Options {
    /// Adds a setting.
    #[must_use]
    pub fn config(mut self, key: &str, value: &str) -> Self {
        self.config.insert(key.to_owned(), value.to_owned());
        self
    }

    /// Sets the start time, in nanoseconds since the Unix epoch.
    #[must_use]
    pub fn now(self, now: u64) -> Self {
        Self { now, ..self }
    }
}

/// Runs a machine in a unit test, with simulated settings, clock, tables, timers and events. Call
/// [`advance`](Self::advance) to move the clock and fire timers.
///
/// A failed call is rolled back by restoring a snapshot, which resets any fields that are not saved.
#[derive(Debug)]
pub struct Harness<M> {
    state: M,
    store: Store,
    retained: Option<tables::Retained>,
    world: World,
    caller: String,
    timers: Timers,
    queues: Queues,
    events: Vec<(String, Value)>,
    /// The first trap or invalid call in a timer that `advance` has not reported yet.
    timer_failure: Option<Failure>,
}

/// The simulated inputs that a node would provide to the machine.
#[derive(Debug, Clone)]
struct World {
    config: BTreeMap<String, String>,
    time: u64,
    index: u64,
    /// The time of the last call, if that was a command.
    batch_time: Cell<Option<u64>>,
}

impl World {
    /// Gives consecutive commands one index, as in a batch, so that a test fails if a machine takes it for an id.
    fn begin_change(&mut self, is_timer: bool) {
        let batch_time = (!is_timer).then_some(self.time);
        if self.batch_time.replace(batch_time) != batch_time || is_timer {
            self.index += 1;
        }
    }

    fn environment(&self, caller: Option<&str>) -> Environment {
        let mut environment = Environment::at(self.time, self.index);
        environment.set_caller(caller);
        let settings = self.config.iter();
        settings.fold(environment, |environment, (key, value)| {
            environment.with_config(key, value)
        })
    }
}

impl<M: Machine> Default for Harness<M> {
    #[track_caller]
    fn default() -> Self {
        Self::new()
    }
}

impl<M: Machine> Harness<M> {
    /// Creates the machine without settings, and calls its `on_start` and `on_members`.
    ///
    /// # Panics
    /// Panics if `init`, `on_start` or `on_members` fails.
    #[track_caller]
    pub fn new() -> Self {
        Self::with(Options::default())
    }

    /// Creates the machine with the given options, and calls its `on_start` and `on_members`.
    ///
    /// # Panics
    /// Panics if `init`, `on_start` or `on_members` fails.
    #[track_caller]
    pub fn with(Options { config, now }: Options) -> Self {
        let world = World {
            config,
            time: now,
            index: 0,
            batch_time: Cell::default(),
        };
        let store = Store::default();
        store.begin();
        let mut harness = Self {
            state: (M::EXPORTS.init)(&world.environment(None)).expect("cannot create the machine"),
            store,
            retained: None,
            world,
            caller: "test".to_owned(),
            timers: Timers::default(),
            queues: Queues::default(),
            events: Vec::new(),
            timer_failure: None,
        };
        harness.store.keep();
        harness.start().expect("`on_start` or `on_members` failed");
        harness
    }

    fn has_method(name: &str) -> bool {
        (M::EXPORTS.signatures)()
            .iter()
            .any(|method| method.name == name)
    }

    fn start(&mut self) -> Result<(), Failure> {
        for command in START_CALLS {
            if Self::has_method(method_of(command)) {
                self.run(command.as_bytes(), Some(Firing::at(self.now())))?;
            }
        }
        Ok(())
    }

    /// Calls a command or query as a client would. Pass the arguments by name in `json!({..})` or a struct, by position
    /// in a tuple or an array, or as `()`.
    ///
    /// An integer that a [`Value`] would round is returned as a string of digits. The same applies to events and
    /// timers.
    ///
    /// # Errors
    /// Returns the failure that a client would receive.
    pub fn call(&mut self, method: &str, arguments: impl Serialize) -> Result<Value, Failure> {
        let kinds = [Kind::Command, Kind::Query];
        let (kind, call) = encode_call(&(M::EXPORTS.signatures)(), kinds, method, &arguments)?;
        let result = match kind {
            Kind::Query => self.query(call)?,
            _ => self.apply(call)?,
        };
        Ok(parsed(&result))
    }

    /// Calls a method as if a timer were due now, without consuming any pending timer.
    ///
    /// # Errors
    /// Fails if the call is invalid, is refused or panics.
    pub fn fire(&mut self, method: &str, arguments: impl Serialize) -> Result<(), Failure> {
        // Tests for release 0.3.0 may fire this timer to fill indexes, which are now always complete.
        if M::EXPORTS.has_tables && method == "coracle_fill_indexes" {
            return Ok(());
        }
        let kinds = [Kind::Command, Kind::Timer];
        let (_, call) = encode_call(&(M::EXPORTS.signatures)(), kinds, method, &arguments)?;
        let timer = Firing::at(self.world.time);
        self.run(call.as_bytes(), Some(timer)).map(drop)
    }

    /// Applies a raw command, as `coracle apply` does. Use this for a machine without named methods.
    ///
    /// # Errors
    /// Returns the failure that a client would receive.
    ///
    /// # Panics
    /// Panics if the result is not UTF-8. Use [`TestHost`](crate::TestHost) for binary results.
    pub fn apply(&mut self, command: impl AsRef<[u8]>) -> Result<String, Failure> {
        self.run(command.as_ref(), None)
    }

    /// Runs a raw query. Use this for a machine without named methods.
    ///
    /// # Errors
    /// Returns the failure that a client would receive.
    ///
    /// # Panics
    /// Panics if the result is not UTF-8.
    pub fn query(&self, request: impl AsRef<[u8]>) -> Result<String, Failure> {
        let environment = self.world.environment(Some(&self.caller));
        self.world.batch_time.set(None);
        self.store.enter();
        let answer = catch_panic(|| (M::EXPORTS.query)(&self.state, environment, request.as_ref()));
        answer?.result()
    }

    /// Advances the clock by a `Duration` or a number of seconds, and fires each timer at its due time.
    ///
    /// # Errors
    /// Returns the first [`Failure::Trap`] in a timer. The clock still advances by the full delay.
    pub fn advance(&mut self, delay: impl Delay) -> Result<(), Failure> {
        let end = self.world.time.saturating_add(delay.nanoseconds());
        while let Some((command, timer)) = self.timers.pop(end) {
            // `ready` is the due time, or the time at which the timer was set if that is later.
            self.world.time = self.world.time.max(timer.ready);
            self.fire_timer(command, timer);
        }
        self.world.time = end;
        self.timer_failure.take().map_or(Ok(()), Err)
    }

    /// Fires the due timers in order, up to the last whose command matches.
    fn fire_through(&mut self, matches: impl Fn(&Self, &str) -> bool) {
        while self.timers.pending().any(|command| matches(self, command))
            && let Some((command, timer)) = self.timers.pop(self.now())
        {
            self.fire_timer(command, timer);
        }
    }

    /// Runs a timer's command. A message callback that failed is also stored as a timer, so that it can be retried.
    ///
    /// The timer is kept as dormant (suspended) if it hit a bug, is such a callback, or found a message queue full.
    /// After any other refusal, it is dropped.
    fn fire_timer(&mut self, command: String, timer: Firing) {
        match self.run(command.as_bytes(), Some(timer)) {
            Ok(_) => self.queues.remove_failed_callback(&command),
            Err(timer_failure @ (Failure::Trap(_) | Failure::BadCall(_))) => {
                self.timers.keep_dormant(command, timer);
                self.timer_failure.get_or_insert(timer_failure);
            }
            Err(_)
                if self.queues.is_failed_callback(&command)
                    || self.queues.blocked.contains_key(command.as_bytes()) =>
            {
                self.timers.keep_dormant(command, timer);
            }
            Err(_) => {}
        }
    }

    /// Sets the access token name that later calls see as their caller. The default is `test`.
    pub fn set_caller(&mut self, name: &str) {
        name.clone_into(&mut self.caller);
    }

    /// Removes and returns the recorded events in order, as pairs of topic and data.
    pub fn take_events(&mut self) -> Vec<(String, Value)> {
        std::mem::take(&mut self.events)
    }

    /// Returns the timers in the order in which they will fire.
    pub fn timers(&self) -> Vec<Timer> {
        self.timers.listed()
    }

    /// Returns the simulated time, in nanoseconds since the Unix epoch.
    pub fn now(&self) -> u64 {
        self.world.time
    }

    /// Returns the machine, for inspecting its state.
    pub fn state(&self) -> &M {
        self.store.enter();
        &self.state
    }

    /// Applies a command and records its effects, or rolls it back in the cases where a node would.
    fn run(&mut self, command: &[u8], timer: Option<Firing>) -> Result<String, Failure> {
        self.world.begin_change(timer.is_some());
        if timer.is_some() {
            self.queues.blocked.remove(command);
        }
        let snapshot_env = self.world.environment(None);
        let before = (M::EXPORTS.save)(&self.state, &snapshot_env);
        let caller = timer.is_none().then_some(&*self.caller);
        let (environment, due) = (self.world.environment(caller), timer.map(|timer| timer.due));
        self.store.begin();
        let outcome =
            catch_panic(|| (M::EXPORTS.apply)(&mut self.state, environment, due, command));
        let outcome = outcome.and_then(|outcome| {
            self.queues
                .check_space(&outcome.effects, timer.map(|_| command))?;
            Ok(outcome)
        });
        if outcome.as_ref().map_or(true, Outcome::is_undone) {
            self.store.undo();
            let loaded =
                before.and_then(|saved| (M::EXPORTS.load)(&snapshot_env, &saved, Opening::Undo));
            self.state =
                loaded.expect("cannot roll back the call: the state cannot be saved and restored");
        }
        // End the transaction. After a rollback, none of the command's changes are left to commit.
        self.store.keep();
        let mut outcome = outcome?;
        let signatures = (M::EXPORTS.signatures)();
        outcome.skip_existing_timers(command, &signatures, self.timers.commands());
        for effect in outcome.effects.drain(..) {
            for equal in equal_timers(&signatures, &effect, self.timers.commands()) {
                self.timers.cancel(&equal);
            }
            match effect {
                Effect::Emit { topic, data } => self.events.push((topic, parsed(&data))),
                Effect::Add { due, command } => {
                    self.timers.add(command, due, self.world.time, timer);
                }
                Effect::Cancel { command } => self.timers.cancel(&command),
                Effect::Send {
                    link,
                    command,
                    callback,
                } => self.queues.push(link, command, callback),
            }
        }
        outcome.result()
    }
}

fn catch_panic<T>(call: impl FnOnce() -> T) -> Result<T, Failure> {
    catch_unwind(AssertUnwindSafe(call)).map_err(|panic| {
        let formatted = panic.downcast_ref::<String>().map(String::as_str);
        let message = formatted.or_else(|| panic.downcast_ref::<&str>().copied());
        Failure::Trap(message.unwrap_or("a panic").to_owned())
    })
}
