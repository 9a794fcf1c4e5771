//! The context through which a method emits events, sets timers and sends messages.

use std::cell::{RefCell, RefMut};
use std::fmt::Display;
use std::io::Write;
use std::ops::Deref;
use std::time::Duration;

use serde::Serialize;

use super::{Methods, sized, timer};
use crate::Environment;
use crate::json::Writer;

/// The maximum length of a topic.
const MAX_TOPIC_BYTES: usize = 256;

/// The maximum length of a link name.
const MAX_LINK_NAME_BYTES: usize = 64;
/// The maximum size of a message's call, and of its callback.
const MAX_MESSAGE_BYTES: usize = 256 << 10;

pub(super) const EMIT: u8 = 0;
pub(super) const CANCEL: u8 = 2;
pub(super) const SEND: u8 = 3;
pub(super) const ADD: u8 = 4;

/// The callback modes, which select the answers that the sender of a message receives.
pub(super) const NO_ANSWER: u8 = 0;
const IF_BOUNCED: u8 = 1;
pub(super) const EVERY_ANSWER: u8 = 2;

/// Encodes a call from a method name and JSON arguments.
type CallEncoder = fn(&str, &[u8]) -> Result<Vec<u8>, String>;

/// Lets a method emit events, set timers, send messages and use the [`Environment`]. Declare it as the last parameter.
///
/// Pass the arguments of a timer as a tuple or array in parameter order, such as `[ticket]` or `(&lock, token)`, or by
/// name in a struct or map. Pass `()` if there are no arguments.
#[derive(Debug)]
pub struct Context {
    environment: Environment,
    /// The effects of the current command, or `None` in a query.
    pub(super) effects: Option<RefCell<Effects>>,
    /// The position of the command in its frame.
    pub(super) position: u32,
    pub(super) due: Option<u64>,
    timer: fn(&str, &[u8], bool) -> Result<timer::Names, String>,
    callback: CallEncoder,
}

/// The events, timer changes and messages of one command, encoded for the host.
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
            timer: timer::names::<M>,
            callback: timer::callback::<M>,
        }
    }

    #[cfg(not(target_family = "wasm"))]
    pub(super) fn environment_mut(&mut self) -> &mut Environment {
        &mut self.environment
    }

    /// Returns the name of the caller's access token, `fsm:NAME` for a message from another fsm, or `None` for a timer.
    pub fn caller(&self) -> Option<String> {
        #[cfg(target_family = "wasm")]
        {
            use crate::guest::bindings::coracle::fsm::methods::client;
            String::from_utf8(client(self.position)?).ok()
        }
        #[cfg(not(target_family = "wasm"))]
        self.environment.caller()
    }

    /// Returns the scheduled time of the calling timer in nanoseconds since the Unix epoch, or `None` for other
    /// callers.
    pub fn due(&self) -> Option<u64> {
        self.due
    }

    /// Emits an event if the command succeeds. The event reaches the topic's watchers and wakes calls that wait for it.
    ///
    /// # Panics
    /// Panics in a query, or if the topic is empty, exceeds 256 bytes or contains control characters.
    #[track_caller]
    pub fn emit(&self, topic: impl Display, data: impl Serialize) {
        let out = &mut *self.effect(EMIT);
        let start = out.len() + 4;
        sized(out, |out| write!(out, "{topic}")).expect("cannot format the topic");
        check_topic(&out[start..]);
        sized(out, |out| Writer::answer(&data, out)).expect("cannot serialize the event");
    }

    /// Adds a timer that calls `method` after `delay`, even if an equal timer is pending. To reschedule a timer,
    /// [`cancel`](Self::cancel) it first.
    ///
    /// # Panics
    /// Panics in a query, or if no command or timer method has this name and accepts these arguments.
    #[track_caller]
    pub fn after(&self, delay: impl Delay, method: &str, arguments: impl Serialize) {
        let time = self.time().saturating_add(delay.nanoseconds());
        self.schedule(time, method, &arguments);
    }

    /// Adds a timer that calls `method` at `time`, in nanoseconds since the Unix epoch.
    ///
    /// # Panics
    /// Panics in the same cases as [`after`](Self::after), or if `time` appears to be in a larger unit, such as
    /// seconds.
    #[track_caller]
    pub fn at(&self, time: u64, method: &str, arguments: impl Serialize) {
        check_unit(time, self.time());
        self.schedule(time, method, &arguments);
    }

    #[track_caller]
    fn schedule(&self, time: u64, method: &str, arguments: &impl Serialize) {
        let names = self.names(method, arguments, false);
        let out = &mut *self.effect(ADD);
        // The host uses a due time of 0 to mean that the caller is not a timer.
        out.extend_from_slice(&time.max(1).to_le_bytes());
        sized(out, |out| out.extend(names.command));
    }

    /// Cancels all timers with this method and these arguments.
    ///
    /// # Panics
    /// Panics in the same cases as [`after`](Self::after).
    #[track_caller]
    pub fn cancel(&self, method: &str, arguments: impl Serialize) {
        let names = self.names(method, &arguments, true);
        for command in [names.command].into_iter().chain(names.others) {
            sized(&mut self.effect(CANCEL), |out| out.extend(command));
        }
    }

    /// Sends a message over `link` to another fsm or a webhook, if the command succeeds. Pass the arguments by name in
    /// a struct, a map or `json!({..})`, or pass `()`.
    ///
    /// # Panics
    /// Panics in a query, if the link or method name is invalid, if the arguments are positional, or if the message
    /// exceeds 256 KiB.
    #[track_caller]
    pub fn send(&self, link: &str, method: &str, arguments: impl Serialize) -> Sent<'_> {
        check_link(link);
        let command = encode_call(timer::message, "a message", method, &arguments);
        let out = &mut *self.effect(SEND);
        sized(out, |out| out.extend_from_slice(link.as_bytes()));
        append_call(out, &command);
        out.push(NO_ANSWER);
        Sent {
            context: self,
            end: out.len(),
        }
    }

    #[track_caller]
    fn names(&self, method: &str, arguments: &impl Serialize, to_cancel: bool) -> timer::Names {
        let names = |method: &str, json: &[u8]| (self.timer)(method, json, to_cancel);
        encode_call(names, "a timer", method, arguments)
    }

    #[track_caller]
    fn effects(&self) -> RefMut<'_, Effects> {
        let Some(effects) = &self.effects else {
            panic!("a query cannot use events, timers or messages: make the method a command");
        };
        effects.borrow_mut()
    }

    #[track_caller]
    fn effect(&self, kind: u8) -> RefMut<'_, Vec<u8>> {
        RefMut::map(self.effects(), |effects| {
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

/// A message that was just queued. Its answer is discarded unless `then` or `bounced` registers a callback.
#[derive(Debug)]
pub struct Sent<'a> {
    context: &'a Context,
    /// The offset at which the message ends in the encoded effects.
    end: usize,
}

impl Sent<'_> {
    /// Registers a timer method as the callback for every outcome. The callback receives the answer in its parameter
    /// `answer`. Pass its other arguments as for a timer.
    ///
    /// # Panics
    /// Panics if no timer method has this name and accepts an [`Answer`](crate::messages::Answer) and these arguments,
    /// or if another event, timer or message was added after the call to `send`.
    #[track_caller]
    pub fn then(self, method: &str, arguments: impl Serialize) {
        self.call_back(EVERY_ANSWER, method, &arguments);
    }

    /// Registers a timer method as the callback for outcomes other than `Ok`.
    ///
    /// # Panics
    /// Panics in the same cases as [`then`](Self::then).
    #[track_caller]
    pub fn bounced(self, method: &str, arguments: impl Serialize) {
        self.call_back(IF_BOUNCED, method, &arguments);
    }

    #[track_caller]
    fn call_back(self, when: u8, method: &str, arguments: &impl Serialize) {
        let command = encode_call(self.context.callback, "an answer", method, arguments);
        let out = &mut self.context.effects().bytes;
        assert!(
            out.len() == self.end,
            "the callback `{method}` must be set immediately after its `send`"
        );
        out[self.end - 1] = when;
        append_call(out, &command);
    }
}

#[track_caller]
fn encode_call<T>(
    how: impl Fn(&str, &[u8]) -> Result<T, String>,
    who: &str,
    method: &str,
    arguments: &impl Serialize,
) -> T {
    let mut json = Vec::new();
    Writer::answer(arguments, &mut json).expect("cannot serialize the arguments");
    match how(method, &json) {
        Ok(command) => command,
        Err(why) => panic!("{who} cannot make this call: {why}"),
    }
}

/// Panics if `time` is in 1970, but recent or in the future if read in a larger unit. Such a timer would fire at once.
#[track_caller]
fn check_unit(time: u64, now: u64) {
    for (unit, length) in [
        ("microseconds", 1_000),
        ("milliseconds", 1_000_000),
        ("seconds", 1_000_000_000),
    ] {
        assert!(
            time.saturating_mul(length) < now / 2 || time >= now / 100,
            "`at` takes nanoseconds since the Unix epoch, but {time} looks like {unit}"
        );
    }
}

#[track_caller]
fn append_call(out: &mut Vec<u8>, call: &[u8]) {
    let bytes = call.len();
    assert!(
        bytes <= MAX_MESSAGE_BYTES,
        "a message of {bytes} bytes exceeds the limit of {MAX_MESSAGE_BYTES}: send it in parts"
    );
    sized(out, |out| out.extend_from_slice(call));
}

#[track_caller]
fn check_link(link: &str) {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
    assert!(
        (1..=MAX_LINK_NAME_BYTES).contains(&link.len()) && link.bytes().all(is_allowed),
        "{:?} is not a valid link name: expected 1 to {MAX_LINK_NAME_BYTES} characters from a-z A-Z 0-9 _ - .",
        super::truncate_name(link),
    );
}

#[track_caller]
pub(super) fn check_topic(topic: &[u8]) {
    assert!(
        (1..=MAX_TOPIC_BYTES).contains(&topic.len()) && !topic.iter().any(u8::is_ascii_control),
        "{:?} is not a valid topic: expected printable text of 1 to {MAX_TOPIC_BYTES} bytes",
        super::truncate_name(&String::from_utf8_lossy(topic)),
    );
}

/// A [`Duration`] or a number of seconds. A negative delay is treated as zero.
pub trait Delay {
    /// Returns the delay in nanoseconds, saturating at `u64::MAX`.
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
        assert!(
            !self.is_nan(),
            "a delay is NaN: expected a number of seconds"
        );
        (self * 1e9).round() as u64
    }
}
