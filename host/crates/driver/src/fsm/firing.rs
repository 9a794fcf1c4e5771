//! Fires due timers, each in its own call, because one timer may cancel the next.
//!
//! The work per entry is limited, so that later commands do not wait long. A timer set within the entry fires in the
//! same entry only if it is overdue.
//!
//! A timer is *dormant* if its method has failed: it is kept, but does not fire until it is retried.

use bytes::Bytes;
use coracle_contract::{
    Effect, Ending, Environment, LINK_TOPIC_PREFIX, Limits, ON_MEMBERS, Returned, answered_link,
};
use coracle_proto::Configuration;

use super::effects::{Change, Effects};
use super::executor::{EntryExecutor, too_many_timers};
use super::guest::Guest;
use super::host_state::{HostState, members_call};
use super::lockstep::FiredTimers;
use super::options::{MAX_FIRED_BYTES, MAX_FIRED_TIMERS, MAX_UNDONE_TIMERS};
use super::overdue::OverdueTimers;
use super::stop::StopReason;
use super::timers::{FiringOrder, TimerDraft, Timers};
use super::verdict::{Call, Verdict};
use crate::task::Outcome;
use crate::version::ClusterVersion;

/// Which timers an entry fires.
#[derive(Debug, Clone, Copy)]
pub(super) enum TimerSelection<'a> {
    /// All due timers. If `least_step` is set, overdue timers that other timers set are ordered by due time.
    All { least_step: Option<u64> },
    /// Only the timers that deliver answers to sent messages. They fire in the entry that records the receipts, which
    /// saves an entry. Other timers wait for the regular schedule.
    Answers,
    /// The timers that wait for queue space on `link`, and then the answers.
    BlockedAndAnswers { link: &'a str },
}

impl<'a> TimerSelection<'a> {
    fn least_step(self) -> Option<u64> {
        match self {
            Self::All { least_step } => least_step,
            Self::Answers | Self::BlockedAndAnswers { .. } => None,
        }
    }

    fn awaited_link(self) -> Option<&'a str> {
        match self {
            Self::BlockedAndAnswers { link } => Some(link),
            Self::All { .. } | Self::Answers => None,
        }
    }

    fn due(self, timers: &Timers, time: u64) -> impl Iterator<Item = (&Bytes, FiringOrder)> {
        let takes_all = matches!(self, Self::All { .. });
        let scan_limit = if takes_all {
            usize::MAX
        } else {
            MAX_FIRED_TIMERS
        };
        let due = timers.due_at(time).take(scan_limit);
        let due = due.filter(move |(command, _)| takes_all || answered_link(command).is_some());
        let blocked = self
            .awaited_link()
            .into_iter()
            .flat_map(move |link| timers.blocked_on(link, time));
        blocked.chain(due)
    }
}

/// The progress of an entry that fires timers.
#[derive(Debug)]
struct TimerExecution<'a> {
    executor: EntryExecutor<'a>,
    limits: &'a Limits,
    draft: TimerDraft<'a>,
    overdue: OverdueTimers,
    effects: Effects,
    /// Bytes of the commands, their results and their effects.
    bytes: usize,
    has_links: bool,
    /// Whether a timer that refuses or waits is kept, and so still counts toward the limit.
    keeps_refused: bool,
}

/// Fires the earliest due timers, with one verdict for each. `members` is the current configuration. In a replay,
/// `originally_fired` holds the timers that the entry originally fired.
pub(super) fn fire(
    guest: &mut Guest,
    environment: &Environment,
    (host_state, limits): (&HostState, &Limits),
    version: ClusterVersion,
    members: &Configuration,
    selection: TimerSelection<'_>,
    mut originally_fired: Option<FiredTimers>,
) -> Result<Effects, StopReason> {
    let mut firing = TimerExecution {
        executor: EntryExecutor::new(guest, environment, host_state, version)
            .with_reserve(selection.awaited_link().is_some()),
        limits,
        draft: host_state.draft(limits),
        overdue: OverdueTimers::new(environment.time, selection.least_step()),
        effects: Effects::new(0),
        bytes: 0,
        has_links: host_state.links().is_some(),
        keeps_refused: version >= ClusterVersion::V0_5,
    };
    let mut table = selection
        .due(host_state.timers(), environment.time)
        .peekable();
    loop {
        // Skip the timers that earlier calls of this entry have cancelled or moved.
        while table
            .next_if(|(command, _)| firing.draft.has_changed(command))
            .is_some()
        {}
        let overdue = firing.overdue.pop_before(table.peek().map(|timer| timer.1));
        let next = || {
            table
                .next()
                .map(|(command, place)| (command.clone(), place))
        };
        let Some((command, place)) = overdue.or_else(next) else {
            break;
        };
        let stream = firing.effects.verdicts.len() as u32;
        let mut call = match command == ON_MEMBERS.as_bytes() {
            true => Call::of_timer(stream, place.due, &members_call(members)),
            false => Call::of_timer(stream, place.due, &command),
        };
        let mut can_continue = false;
        call.draws = originally_fired
            .as_mut()
            .and_then(|fired| fired.take(&command));
        if originally_fired.is_none() || call.draws.is_some() {
            can_continue = firing.fire(&command, place, call)? && !firing.has_reached_limit();
        }
        if !can_continue
            && !originally_fired
                .as_ref()
                .is_some_and(|fired| fired.has_more(stream))
        {
            break;
        }
    }
    firing.effects.spent = Some(firing.executor.finish()?);
    Ok(firing.effects)
}

/// Returns the effects of a timer entry that an operator has skipped. The due timers become dormant, so that the timer
/// that halted the replica does not fire again at once.
pub(super) fn skip(
    environment: &Environment,
    timers: &Timers,
    selection: TimerSelection<'_>,
) -> Effects {
    let due = selection
        .due(timers, environment.time)
        .take(MAX_FIRED_TIMERS);
    let changes = due.map(|(command, place)| Change::Fired {
        command: command.clone(),
        due: place.due,
        outcome: Outcome::Skipped,
    });
    let changes: Vec<_> = changes.collect();
    let skipped = Effects::skipped(changes.len());
    Effects { changes, ..skipped }
}

impl TimerExecution<'_> {
    /// Fires a timer, and returns false if the call failed. No more timers may fire then: the entry's work limit counts
    /// fuel, and a failed call's fuel differs between replicas.
    fn fire(
        &mut self,
        command: &Bytes,
        place: FiringOrder,
        call: Call,
    ) -> Result<bool, StopReason> {
        let ordinal = self.effects.verdicts.len();
        self.effects.verdicts.push(None);
        // Free the timer's space first, so that it can set itself again. An answer counts against its link instead.
        if !(self.has_links && call.is_answer()) {
            self.draft.put(command, false);
        }
        let first_change = self.effects.changes.len();
        let called = self.executor.call(&call)?.and_then(|returned| {
            let Some((_, bytes)) = self.draft.first_over_limit(&returned) else {
                return Ok(returned);
            };
            self.executor.undo();
            Err(too_many_timers(self.limits, bytes))
        });
        let can_continue = called.is_ok();
        match called {
            Ok(returned) => self.take(ordinal, (command, place), call, returned),
            Err(failure) => self.effects.add_failure(ordinal, failure),
        }
        if let Some(Verdict::Applied(outcome)) = &self.effects.verdicts[ordinal] {
            let is_blocked = matches!(outcome, Outcome::NotYet(topic)
                if topic.starts_with(LINK_TOPIC_PREFIX.as_bytes()));
            let is_refused = matches!(outcome, Outcome::Refused(_) | Outcome::NotYet(_));
            if matches!(outcome, Outcome::BadCall(_))
                || (self.has_links && is_blocked)
                || (self.keeps_refused && is_refused)
            {
                // The timer remains, as dormant or refused.
                self.draft.put(command, true);
            }
            let (command, outcome) = (command.clone(), outcome.clone());
            let fired = Change::Fired {
                command,
                due: place.due,
                outcome,
            };
            self.effects.changes.insert(first_change, fired);
        }
        Ok(can_continue)
    }

    /// Keeps or undoes a timer call that has returned, and records its effects.
    fn take(
        &mut self,
        ordinal: usize,
        timer: (&[u8], FiringOrder),
        call: Call,
        returned: Vec<Returned>,
    ) {
        if let Some(undone) = returned.iter().find(|result| result.needs_undo) {
            self.executor.undo();
            return self.effects.add_undone(ordinal, &undone.ending);
        }
        self.bytes += call.frame.len() + returned.iter().map(size).sum::<usize>();
        self.effects.fired.push(call.clone());
        self.executor.keep_timer(timer.0, call);
        self.draft.take(&returned);
        let effects = returned.first().map_or(&[][..], |result| &result.effects);
        let overdue = self.overdue.take(timer, effects);
        self.effects.add_returned(&[ordinal], returned);
        self.effects.changes.extend(overdue);
    }

    /// Returns true if the entry has reached a limit on its work.
    fn has_reached_limit(&self) -> bool {
        let spent = self.executor.spent();
        self.effects.verdicts.len() >= MAX_FIRED_TIMERS
            || self.bytes >= MAX_FIRED_BYTES
            || spent.undone >= MAX_UNDONE_TIMERS
            || spent.kept + spent.wasted >= self.limits.command_fuel
    }
}

fn size(returned: &Returned) -> usize {
    let (Ending::Ok(bytes)
    | Ending::Refused(bytes)
    | Ending::NotYet(bytes)
    | Ending::BadCall(bytes)) = &returned.ending;
    bytes.len() + returned.effects.iter().map(Effect::size).sum::<usize>()
}
