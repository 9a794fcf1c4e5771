//! What a method may know and do beside its state.

use std::cell::{RefCell, RefMut};
use std::fmt::Display;
use std::io::Write;
use std::ops::Deref;
use std::time::Duration;

use serde::Serialize;

use super::{Methods, sized, timer};
use crate::Environment;
use crate::json::Writer;

/// The most bytes that a topic may have.
const MAX_TOPIC_BYTES: usize = 256;

pub(super) const EMIT: u8 = 0;
pub(super) const SET: u8 = 1;
pub(super) const CANCEL: u8 = 2;

/// The last parameter of a method that emits events, sets timers, or needs something of the [`Environment`].
///
/// A timer is named by its method and its arguments. These are a tuple or an array in the order of the parameters, such as
/// `[ticket]` or `(&lock, token)`; `()` for none; or a struct or map with their names.
#[derive(Debug)]
pub struct Context {
    environment: Environment,
    /// None in a query.
    pub(super) effects: Option<RefCell<Effects>>,
    /// That of the command in its frame.
    pub(super) position: u32,
    pub(super) due: Option<u64>,
    timer: fn(&str, &[u8]) -> Result<Vec<u8>, String>,
}

/// Those of one command, as the host reads them.
#[derive(Debug, Default)]
pub(super) struct Effects {
    pub(super) count: u32,
    pub(super) bytes: Vec<u8>,
}

impl Context {
    pub(crate) fn of_commands<M: Methods>(environment: Environment, due: Option<u64>) -> Self {
        Self {
            effects: Some(RefCell::default()),
            due,
            ..Self::of_query::<M>(environment)
        }
    }

    pub(crate) fn of_query<M: Methods>(environment: Environment) -> Self {
        Self {
            environment,
            effects: None,
            position: 0,
            due: None,
            timer: timer::command::<M>,
        }
    }

    #[cfg(not(target_family = "wasm"))]
    pub(super) fn environment_mut(&mut self) -> &mut Environment {
        &mut self.environment
    }

    /// Who gives the command or query: the name of its access token. None for a timer.
    pub fn caller(&self) -> Option<String> {
        #[cfg(target_family = "wasm")]
        {
            use crate::guest::bindings::coracle::fsm::methods::client;
            String::from_utf8(client(self.position)?).ok()
        }
        #[cfg(not(target_family = "wasm"))]
        self.environment.caller()
    }

    /// If a timer calls: the time that it was set for, in nanoseconds since the Unix epoch.
    pub fn due(&self) -> Option<u64> {
        self.due
    }

    /// Tells those who watch the topic, and wakes those who wait for it, if the command succeeds.
    ///
    /// # Panics
    /// In a query, or if the topic is not 1 to 256 bytes without control characters.
    #[track_caller]
    pub fn emit(&self, topic: impl Display, data: impl Serialize) {
        let out = &mut *self.effect(EMIT);
        let start = out.len() + 4;
        sized(out, |out| write!(out, "{topic}")).expect("a topic's Display does not fail");
        check_topic(&out[start..]);
        sized(out, |out| Writer::answer(&data, out)).expect("an event's Serialize does not fail");
    }

    /// Sets or moves a timer, which calls the method after the delay.
    ///
    /// # Panics
    /// In a query, or if no command or timer method has this name and takes these arguments.
    #[track_caller]
    pub fn after(&self, delay: impl Delay, method: &str, arguments: impl Serialize) {
        let time = self.time().saturating_add(delay.nanoseconds());
        self.at(time, method, arguments);
    }

    /// As [`after`](Self::after), at a time in nanoseconds since the Unix epoch.
    ///
    /// # Panics
    /// As `after`.
    #[track_caller]
    pub fn at(&self, time: u64, method: &str, arguments: impl Serialize) {
        self.set_timer(time, &self.command(method, &arguments));
    }

    #[track_caller]
    pub(crate) fn set_timer(&self, time: u64, command: &[u8]) {
        let out = &mut *self.effect(SET);
        // To the host, a due time of 0 means that no timer calls.
        out.extend_from_slice(&time.max(1).to_le_bytes());
        sized(out, |out| out.extend_from_slice(command));
    }

    /// Removes the timer with this method and these arguments, if there is one.
    ///
    /// # Panics
    /// As [`after`](Self::after).
    #[track_caller]
    pub fn cancel(&self, method: &str, arguments: impl Serialize) {
        let command = self.command(method, &arguments);
        sized(&mut self.effect(CANCEL), |out| out.extend(command));
    }

    #[track_caller]
    fn command(&self, method: &str, arguments: &impl Serialize) -> Vec<u8> {
        let mut json = Vec::new();
        Writer::answer(arguments, &mut json).expect("an argument's Serialize does not fail");
        match (self.timer)(method, &json) {
            Ok(command) => command,
            Err(why) => panic!("a timer cannot make this call: {why}"),
        }
    }

    #[track_caller]
    fn effect(&self, kind: u8) -> RefMut<'_, Vec<u8>> {
        let Some(effects) = &self.effects else {
            panic!("a query has no events or timers: make the method a command");
        };
        RefMut::map(effects.borrow_mut(), |effects| {
            effects.count += 1;
            effects.bytes.push(kind);
            &mut effects.bytes
        })
    }
}

impl Deref for Context {
    type Target = Environment;

    fn deref(&self) -> &Environment {
        &self.environment
    }
}

#[track_caller]
pub(super) fn check_topic(topic: &[u8]) {
    assert!(
        (1..=MAX_TOPIC_BYTES).contains(&topic.len()) && !topic.iter().any(u8::is_ascii_control),
        "{:?} is no topic: want printable text of 1 to {MAX_TOPIC_BYTES} bytes",
        super::shortened(&String::from_utf8_lossy(topic)),
    );
}

/// A [`Duration`], or a number of seconds. Less than none is none.
pub trait Delay {
    /// Its length, or as much of it as fits.
    fn nanoseconds(self) -> u64;
}

impl Delay for Duration {
    fn nanoseconds(self) -> u64 {
        self.as_nanos().try_into().unwrap_or(u64::MAX)
    }
}

impl Delay for u64 {
    fn nanoseconds(self) -> u64 {
        Duration::from_secs(self).nanoseconds()
    }
}

impl Delay for f64 {
    fn nanoseconds(self) -> u64 {
        (self * 1e9).round() as u64
    }
}
