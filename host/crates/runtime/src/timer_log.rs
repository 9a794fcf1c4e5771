//! Traces timer activity to the node's log, when enabled, as it is by `coracle dev`.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use coracle_contract::migration::CONVERT;
use coracle_contract::{
    Effect, Ending, Environment, FILL_INDEXES, Fault, Origin, Returned, printable, read_commands,
};
use tracing::Level;

/// The maximum number of fsms per plugin whose last position is tracked.
const MAX_FSMS: usize = 1024;

/// The maximum length of a logged command or reason.
const MAX_LOGGED_LENGTH: usize = 400;

/// The last logged position of each group, so that calls repeated after an undo are not logged twice.
#[derive(Debug, Default)]
pub(crate) struct TimerLog(Mutex<BTreeMap<u64, (u64, usize)>>);

/// Returns true if timer tracing is enabled.
pub(crate) fn is_wanted() -> bool {
    tracing::enabled!(target: "coracle::timer", Level::TRACE)
}

impl TimerLog {
    /// Logs the timer activity of one call.
    pub(crate) fn log_call(
        &self,
        group: u64,
        (environment, origin, frame): (&Environment, &Origin, &[u8]),
        returned: &Result<Vec<Returned>, Fault>,
    ) {
        let say = |line: String| tracing::trace!(target: "coracle::timer", group, message = %line);
        let is_new = |at| self.is_new(group, (environment.index, origin.stream as usize + at));
        let timer = origin.due.and_then(|_| read_commands(frame).ok());
        let timer = timer.and_then(|mut all| frame.get(all.pop()?));
        // Do not log row conversions. They are called like timers, but their command contains a row's data.
        if timer.is_some_and(|command| command.starts_with(CONVERT.as_bytes())) {
            return;
        }
        // The host set this timer, so the author needs to see only its failures.
        let is_ok = |all: &Vec<Returned>| {
            all.iter()
                .all(|returned| matches!(returned.ending, Ending::Ok(_)))
        };
        if timer == Some(FILL_INDEXES.as_bytes()) && returned.as_ref().is_ok_and(is_ok) {
            return;
        }
        let timer = timer.map(shown);
        let returned = match (returned, &timer) {
            (Ok(returned), _) => returned,
            (Err(fault), Some(timer)) if is_new(0) => {
                return say(format!("{timer} fires: {}", printable(&fault.to_string())));
            }
            (Err(_), _) => return,
        };
        for (_, one) in returned.iter().enumerate().filter(|(at, _)| is_new(*at)) {
            if let Some(timer) = &timer {
                say(format!("{timer} fires{}", ending(&one.ending)));
            }
            let lines = one.effects.iter();
            let lines = lines.filter_map(|item| effect(item, environment.time));
            lines.for_each(say);
        }
    }

    fn is_new(&self, group: u64, place: (u64, usize)) -> bool {
        let mut logged = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if logged.get(&group).is_some_and(|last| place <= *last) {
            return false;
        }
        if logged.len() >= MAX_FSMS {
            logged.pop_first();
        }
        logged.insert(group, place);
        true
    }
}

fn ending(ending: &Ending) -> String {
    match ending {
        Ending::Ok(_) => String::new(),
        Ending::Refused(reason) => format!(": refused: {}", shown(reason)),
        Ending::NotYet(topic) => format!(": not yet: {}", shown(topic)),
        Ending::BadCall(reason) => format!(": bad call: {}", shown(reason)),
    }
}

fn effect(effect: &Effect, now: u64) -> Option<String> {
    match effect {
        Effect::Set { due, command } | Effect::Add { due, command } => {
            let seconds = due.saturating_sub(now) as f64 / 1e9;
            Some(format!("{} is set, due in {seconds} s", shown(command)))
        }
        Effect::Cancel { command } => Some(format!("{} is cancelled", shown(command))),
        Effect::Send(message) => Some(format!(
            "{} is sent on {}",
            shown(&message.command),
            shown(&message.link)
        )),
        Effect::Emit { .. } => None,
    }
}

fn shown(bytes: &[u8]) -> String {
    printable(&String::from_utf8_lossy(
        &bytes[..bytes.len().min(MAX_LOGGED_LENGTH)],
    ))
    .into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_that_is_repeated_is_told_once() {
        let log = TimerLog::default();
        let calls = [(1, 7, 0), (1, 7, 1), (1, 7, 0), (2, 7, 0), (1, 8, 0)];
        let logged = calls.map(|(group, index, at)| log.is_new(group, (index, at)));
        assert_eq!(logged, [true, true, false, true, true]);
    }
}
