//! A host for native unit tests of a machine with methods. It records timers and events, and rolls back refusals.

use super::native::{Effect, Outcome, signatures};
use super::{Context, Delay, Kind, Methods, ON_START, apply_frame, find, query};
use crate::store::Store;
use crate::table::fields::{Opening, opened};
use crate::test_host::frame;
use crate::testing::Failure;
use crate::testing::timer_keys::equal_timers;
use crate::{Environment, Error, state};

/// The maximum number of timers that one `wait` fires, in case a timer keeps rescheduling itself without a delay.
const MAX_FIRED: usize = 1_000_000;

/// The outcome of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ending {
    /// The command succeeded with this JSON result.
    Ok(String),
    /// The command was refused for this reason.
    Refused(String),
    /// The command may succeed after an event on this topic.
    NotYet(String),
    /// The method does not exist, or the arguments are invalid.
    BadCall(String),
}

/// Runs a [`methods!`](crate::methods!) machine in a unit test. Time starts at the Unix epoch and advances only in
/// [`wait`](Self::wait).
///
/// A refusal is rolled back by restoring a snapshot, which resets any fields that are not saved.
/// [`Harness`](crate::testing::Harness) additionally provides typed arguments and results, rolls back panics, and
/// records messages.
#[derive(Debug)]
pub struct MethodHost<M> {
    machine: M,
    store: Store,
    /// The context passed to commands.
    context: Context,
    /// The command and due time of each timer, in the order in which they were added.
    timers: Vec<(String, u64)>,
    events: Vec<(String, String)>,
}

impl<M: Methods> Default for MethodHost<M> {
    fn default() -> Self {
        Self::new()
    }
}

impl<M: Methods> MethodHost<M> {
    /// Creates the machine without settings, and calls its `on_start`.
    pub fn new() -> Self {
        Self::with(Environment::test())
    }

    /// Creates the machine in the given environment, and calls its `on_start`.
    ///
    /// # Panics
    /// Panics if a table declaration is invalid.
    pub fn with(environment: Environment) -> Self {
        Self::begin(M::default(), environment).expect("cannot create the machine")
    }

    /// Creates the machine from a snapshot, and calls its `on_start`. A snapshot contains no timers or table rows.
    ///
    /// # Errors
    /// Fails if the machine cannot read the snapshot.
    pub fn restore(mut snapshot: &[u8]) -> Result<Self, Error> {
        let machine = M::load(&mut snapshot)?;
        state::end(&mut snapshot)?;
        Self::begin(machine, Environment::test())
    }

    fn begin(machine: M, environment: Environment) -> Result<Self, Error> {
        let store = Store::default();
        store.begin();
        let machine = opened(machine, Opening::Start)?;
        store.keep();
        let mut host = Self {
            machine,
            store,
            context: Context::of_commands::<M>(environment, None),
            timers: Vec::new(),
            events: Vec::new(),
        };
        if find::<M>(ON_START.as_bytes(), &[Kind::Timer]).is_ok() {
            host.fire(ON_START);
        }
        Ok(host)
    }

    /// Applies a client's command, such as `push {"job":"a"}`.
    pub fn apply(&mut self, command: &str) -> Ending {
        self.run(command, self.context.time(), None)
    }

    /// Applies a command on behalf of `caller`.
    pub fn apply_as(&mut self, caller: &str, command: &str) -> Ending {
        self.context.environment_mut().set_caller(Some(caller));
        let ending = self.apply(command);
        self.context.environment_mut().set_caller(None);
        ending
    }

    /// Applies a command as a timer that is due now, such as `on_members {"voters":[1]}`.
    pub fn fire(&mut self, command: &str) -> Ending {
        let now = self.context.time();
        self.run(command, now, Some(now))
    }

    /// Runs a query and returns its JSON result.
    ///
    /// # Errors
    /// Fails if the query is refused or invalid.
    pub fn query(&mut self, request: &str) -> Result<String, String> {
        self.store.enter();
        let effects = self.context.effects.take();
        let answer = query(&self.machine, &self.context, request.as_bytes());
        self.context.effects = effects;
        answer.map(|result| text(&result)).map_err(|error| {
            if let Some(topic) = error.strip_prefix(super::dispatch::QUERY_WAITS) {
                return Failure::NotYet(topic.to_owned()).to_string();
            }
            let words = error.strip_prefix(super::dispatch::BAD_QUERY);
            words.unwrap_or(&error).to_owned()
        })
    }

    /// Advances the clock, fires the due timers in order, and returns their outcomes.
    ///
    /// # Panics
    /// Panics if more than a million timers fire.
    pub fn wait(&mut self, delay: impl Delay) -> Vec<Ending> {
        let end = self.context.time().saturating_add(delay.nanoseconds());
        let mut endings = Vec::new();
        while let Some(first) = (0..self.timers.len()).min_by_key(|at| self.timers[*at].1)
            && self.timers[first].1 <= end
        {
            let (command, due) = self.timers.remove(first);
            assert!(
                endings.len() < MAX_FIRED,
                "`{command}` keeps firing: use a shorter wait or a longer timer delay"
            );
            endings.push(self.run(&command, due.max(self.context.time()), Some(due)));
        }
        self.enter(end);
        endings
    }

    /// Removes and returns the recorded events, as pairs of topic and JSON data.
    pub fn take_events(&mut self) -> Vec<(String, String)> {
        std::mem::take(&mut self.events)
    }

    /// Returns the command and due time of each pending timer.
    pub fn timers(&self) -> Vec<(&str, u64)> {
        let all = self.timers.iter();
        let mut all: Vec<_> = all.map(|(command, due)| (&**command, *due)).collect();
        all.sort_unstable();
        all
    }

    /// Takes a snapshot.
    ///
    /// # Errors
    /// Fails if the state cannot be saved.
    pub fn snapshot(&self) -> Result<Vec<u8>, Error> {
        let mut sink = Vec::new();
        self.machine.save(&mut sink)?;
        Ok(state::without_string_kinds(sink))
    }

    /// Returns the state machine.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    fn enter(&mut self, time: u64) {
        let seed = self.context.index() + 1;
        self.context.environment_mut().enter(time, seed);
    }

    fn run(&mut self, command: &str, time: u64, due: Option<u64>) -> Ending {
        self.enter(time);
        self.context.due = due;
        let before = self.snapshot().expect("cannot save the state");
        self.store.begin();
        let outcomes = apply_frame(&mut self.machine, &mut self.context, &frame(&[command]))
            .expect("the frame was just built");
        self.context.due = None;
        let mut outcome = Outcome::read(&outcomes);
        if outcome.is_undone() {
            self.store.undo();
            let loaded =
                M::load(&mut &before[..]).and_then(|machine| opened(machine, Opening::Undo));
            self.machine = loaded.expect("cannot restore the state");
        }
        self.store.keep();
        let existing = self.timers.iter().map(|(command, _)| command);
        outcome.skip_existing_timers(command.as_bytes(), &signatures::<M>(), existing);
        for effect in outcome.effects.drain(..) {
            self.keep(effect);
        }
        match outcome.result() {
            Ok(result) => Ending::Ok(result),
            Err(Failure::Refused(reason)) => Ending::Refused(reason),
            Err(Failure::NotYet(topic)) => Ending::NotYet(topic),
            Err(Failure::BadCall(why)) => Ending::BadCall(why),
            Err(Failure::Trap(_)) => unreachable!("a panic has no outcome"),
        }
    }

    fn keep(&mut self, effect: Effect) {
        let pending = self.timers.iter().map(|(command, _)| command);
        let equal = equal_timers(&signatures::<M>(), &effect, pending);
        match effect {
            Effect::Emit { topic, data } => self.events.push((topic, data)),
            Effect::Add { due, command } => self.timers.push((command, due)),
            Effect::Cancel { command } => self
                .timers
                .retain(|(other, _)| *other != command && !equal.contains(other)),
            Effect::Send { .. } => {}
        }
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
