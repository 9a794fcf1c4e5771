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

/// The most bytes in the name of a link, and in the call of a message or of its callback.
const MAX_LINK_NAME_BYTES: usize = 64;
const MAX_MESSAGE_BYTES: usize = 256 << 10;

pub(super) const EMIT: u8 = 0;
pub(super) const SET: u8 = 1;
pub(super) const CANCEL: u8 = 2;
pub(super) const SEND: u8 = 3;

/// Which answers the sender of a message takes.
pub(super) const NO_ANSWER: u8 = 0;
const IF_BOUNCED: u8 = 1;
pub(super) const EVERY_ANSWER: u8 = 2;

/// Makes a call of a method's name and its arguments in JSON.
type Spell = fn(&str, &[u8]) -> Result<Vec<u8>, String>;

/// The last parameter of a method that emits events, sets timers, sends, or needs something of the [`Environment`].
///
/// A timer is named by its method and its arguments. These are a tuple or an array in the order of the parameters, such as
/// `[ticket]` or `(&lock, token)`; `()` for none; or a struct or map with their names.
#[derive(Debug)]
pub struct Context {
    environment: Environment,
    /// None in a query.
    pub(super) effects: Option<RefCell<Effects>>,
    /// The position of the command in its frame.
    pub(super) position: u32,
    pub(super) due: Option<u64>,
    timer: fn(&str, &[u8], bool) -> Result<timer::Names, String>,
    callback: Spell,
}

/// The effects of one command, as the host reads them.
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

    /// Who gives the command or query: the name of its access token, or `fsm:` and that of a sender. None for a timer.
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
        self.schedule(time, method, &arguments);
    }

    /// As [`after`](Self::after), at a time in nanoseconds since the Unix epoch.
    ///
    /// # Panics
    /// As `after`, or if the time is evidently in a larger unit, such as seconds.
    #[track_caller]
    pub fn at(&self, time: u64, method: &str, arguments: impl Serialize) {
        check_unit(time, self.time());
        self.schedule(time, method, &arguments);
    }

    #[track_caller]
    fn schedule(&self, time: u64, method: &str, arguments: &impl Serialize) {
        let names = self.names(method, arguments, false);
        // The other names come first, because a host that compares values would cancel the new timer too.
        self.cancel_timers(names.others);
        self.set_timer(time, &names.command);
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
        let names = self.names(method, &arguments, true);
        self.cancel_timers([names.command].into_iter().chain(names.others));
    }

    #[track_caller]
    fn cancel_timers(&self, commands: impl IntoIterator<Item = Vec<u8>>) {
        for command in commands {
            sized(&mut self.effect(CANCEL), |out| out.extend(command));
        }
    }

    /// Calls a method of the fsm or hook that a link leads to, if the command succeeds. The arguments are a struct, a map or
    /// `json!({..})` with their names, or `()`.
    ///
    /// # Panics
    /// In a query, or if a name is malformed, the arguments have no names, or the call has more than 256 KiB.
    #[track_caller]
    pub fn send(&self, link: &str, method: &str, arguments: impl Serialize) -> Sent<'_> {
        check_link(link);
        let command = spell(timer::message, "a message", method, &arguments);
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
        spell(names, "a timer", method, arguments)
    }

    #[track_caller]
    fn effects(&self) -> RefMut<'_, Effects> {
        let Some(effects) = &self.effects else {
            panic!(
                "a query has no events or timers, and sends no messages: make the method a command"
            );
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

/// A message that was just sent. Its answer is dropped, unless a method is named here to take it.
#[derive(Debug)]
pub struct Sent<'a> {
    context: &'a Context,
    /// Where its effect ends.
    end: usize,
}

impl Sent<'_> {
    /// Has a timer method take the answer, in its parameter `answer`. The other arguments are given as for a timer.
    ///
    /// # Panics
    /// No timer method has this name, and takes an [`Answer`](crate::messages::Answer) and these arguments. Or an event,
    /// timer or message has come since the send.
    #[track_caller]
    pub fn then(self, method: &str, arguments: impl Serialize) {
        self.call_back(EVERY_ANSWER, method, &arguments);
    }

    /// Has a timer method take an answer that is not ok. The arguments are as for [`then`](Self::then).
    ///
    /// # Panics
    /// As `then`.
    #[track_caller]
    pub fn bounced(self, method: &str, arguments: impl Serialize) {
        self.call_back(IF_BOUNCED, method, &arguments);
    }

    #[track_caller]
    fn call_back(self, when: u8, method: &str, arguments: &impl Serialize) {
        let command = spell(self.context.callback, "an answer", method, arguments);
        let out = &mut self.context.effects().bytes;
        assert!(
            out.len() == self.end,
            "name `{method}` straight after its `send`"
        );
        out[self.end - 1] = when;
        append_call(out, &command);
    }
}

#[track_caller]
fn spell<T>(
    how: impl Fn(&str, &[u8]) -> Result<T, String>,
    who: &str,
    method: &str,
    arguments: &impl Serialize,
) -> T {
    let mut json = Vec::new();
    Writer::answer(arguments, &mut json).expect("an argument's Serialize does not fail");
    match how(method, &json) {
        Ok(command) => command,
        Err(why) => panic!("{who} cannot make this call: {why}"),
    }
}

/// Rejects a number that is within a tenth of the current time in a larger unit. Its timer would fire at once.
#[track_caller]
fn check_unit(time: u64, now: u64) {
    for (unit, length) in [
        ("seconds", 1_000_000_000),
        ("milliseconds", 1_000_000),
        ("microseconds", 1_000),
    ] {
        assert!(
            time.saturating_mul(length).abs_diff(now) >= now / 10 || time >= now / 2,
            "`at` takes nanoseconds since the Unix epoch, but {time} looks like {unit}"
        );
    }
}

#[track_caller]
fn append_call(out: &mut Vec<u8>, call: &[u8]) {
    let bytes = call.len();
    assert!(
        bytes <= MAX_MESSAGE_BYTES,
        "a message has {bytes} bytes, and may have {MAX_MESSAGE_BYTES}: send it in parts"
    );
    sized(out, |out| out.extend_from_slice(call));
}

#[track_caller]
fn check_link(link: &str) {
    let is_allowed = |it: u8| it.is_ascii_alphanumeric() || b"_-.".contains(&it);
    assert!(
        (1..=MAX_LINK_NAME_BYTES).contains(&link.len()) && link.bytes().all(is_allowed),
        "{:?} is no name of a link: want 1 to {MAX_LINK_NAME_BYTES} of a-z A-Z 0-9 _ - .",
        super::shortened(link),
    );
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
        assert!(!self.is_nan(), "a delay is NaN: want a number of seconds");
        (self * 1e9).round() as u64
    }
}
