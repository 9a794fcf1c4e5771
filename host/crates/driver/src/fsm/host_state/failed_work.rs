//! Lists, retries and drops the [failed work](crate::failed_work) of an fsm.

use std::collections::BTreeSet;

use bytes::Bytes;
use coracle_contract::{
    Environment, Limits, MessageOutcome, ON_MEMBERS, answered_link, method_of, timer_call,
};

use crate::Hasher;
use crate::failed_work::{
    FailedItem, FailedItems, FailedWorkEntry, WorkAction, WorkCounts, WorkPosition, WorkSelection,
};
use crate::fsm::host_state::HostState;
use crate::fsm::timers::FiringOrder;
use crate::links::FailedMessage;

/// The first number of a [`WorkPosition`]. Timers are listed before messages.
const TIMERS: u64 = 0;
const MESSAGES: u64 = 1;

/// Returns the id of a timer. It depends only on the timer's name, so that a replay with another plugin selects the
/// same timer. Part of the semantics.
fn timer_id(command: &[u8]) -> String {
    let hash = Hasher::digest(&[command]);
    let number = u128::from_be_bytes(std::array::from_fn(|at| hash.0[at]));
    format!("tmr_{number:032x}")
}

impl HostState {
    /// Returns the selected timers in firing order, each with the reason if it has refused.
    fn failed_timers(&self, selection: &WorkSelection) -> Vec<(FiringOrder, &Bytes, Option<&str>)> {
        let refused = self.timers.refused();
        let refused = refused.map(|(place, command, reason)| (place, command, Some(reason)));
        let dormant = self.timers.by_place(true).iter();
        let broken = dormant.filter(|(_, command)| self.timers.is_broken(command));
        let all = refused.chain(broken.map(|(place, command)| (*place, command, None)));
        let mut selected = Vec::from_iter(
            all.filter(|(_, command, _)| selection.includes(None, command, || timer_id(command))),
        );
        selected.sort_unstable_by_key(|(place, ..)| *place);
        selected
    }

    fn failed_messages(
        &self,
        selection: &WorkSelection,
    ) -> impl Iterator<Item = (u64, &FailedMessage)> {
        let all = self.links.iter().flat_map(|links| links.failed().all());
        all.filter(move |(_, message)| {
            selection.includes(Some(&message.link), &message.command, || {
                message.id.to_string()
            })
        })
    }

    /// Returns at most `limit` of the selected items that follow `after`.
    pub(in crate::fsm) fn list_failed(
        &self,
        selection: &WorkSelection,
        after: Option<WorkPosition>,
        limit: usize,
    ) -> FailedItems {
        let mut page = FailedItems::default();
        let mut add = |position: WorkPosition, item: &dyn Fn() -> FailedItem| {
            page.total += 1;
            if Some(position) > after && page.items.len() < limit {
                page.items.push(item());
            }
        };
        for (place, command, reason) in self.failed_timers(selection) {
            let position = [TIMERS, place.ready, place.due, place.number];
            add(position, &|| FailedItem {
                position,
                id: timer_id(command),
                link: None,
                command: command.slice_ref(timer_call(command)),
                time: place.due,
                outcome: reason.map_or(MessageOutcome::Failed, |_| MessageOutcome::Refused),
                reason: reason.unwrap_or_default().to_owned(),
            });
        }
        for (number, message) in self.failed_messages(selection) {
            let position = [MESSAGES, number, 0, 0];
            add(position, &|| FailedItem {
                position,
                id: message.id.to_string(),
                link: Some(message.link.clone()),
                command: Bytes::copy_from_slice(&message.command),
                time: message.time,
                outcome: message.outcome,
                reason: message.reason.clone(),
            });
        }
        page
    }

    /// Applies an operator's entry. It calls no plugin, so it works whatever the plugin and the limits are.
    pub(in crate::fsm) fn change_failed(
        &mut self,
        environment: &Environment,
        FailedWorkEntry { action, selection }: &FailedWorkEntry,
        limits: &Limits,
    ) -> WorkCounts {
        let timers = self.failed_timers(selection).into_iter();
        let timers = Vec::from_iter(timers.map(|(_, command, _)| command.clone()));
        let mut counts = WorkCounts {
            timers: timers.len() as u64,
            ..WorkCounts::default()
        };
        match *action {
            WorkAction::Retry { resends_unknown } => {
                for command in &timers {
                    self.retry_timer(command, environment);
                }
                self.retry_messages(selection, resends_unknown, &mut counts);
            }
            WorkAction::Drop => {
                self.drop_timers(&timers, environment, limits);
                let numbers = self.failed_messages(selection).map(|(number, _)| number);
                let numbers = Vec::from_iter(numbers);
                counts.messages = numbers.len() as u64;
                if let Some(links) = &mut self.links {
                    for number in numbers {
                        links.failed_mut().remove(number);
                    }
                }
            }
        }
        counts
    }

    fn retry_timer(&mut self, command: &[u8], environment: &Environment) {
        if method_of(command) == ON_MEMBERS.as_bytes() {
            // The call may be outdated, so report the current members instead.
            self.timers.cancel(command);
            self.schedule_host_call(ON_MEMBERS, environment);
        } else {
            self.timers.retry(command);
        }
    }

    fn drop_timers(&mut self, commands: &[Bytes], environment: &Environment, limits: &Limits) {
        for command in commands {
            self.timers.cancel(command);
        }
        // Answers occupy space in the queues of their links.
        let links = commands.iter().filter_map(|command| answered_link(command));
        for link in BTreeSet::from_iter(links) {
            self.release(environment, link, limits);
        }
    }

    fn retry_messages(
        &mut self,
        selection: &WorkSelection,
        resends_unknown: bool,
        counts: &mut WorkCounts,
    ) {
        let selected = self.failed_messages(selection);
        let selected = Vec::from_iter(
            selected.map(|(number, message)| (number, message.link.clone(), message.outcome)),
        );
        let Some(links) = &mut self.links else {
            return;
        };
        // A later message must not overtake one that has found no space.
        let mut blocked_links = self.sealed.clone();
        for (number, link, outcome) in selected {
            if outcome == MessageOutcome::Unknown && !resends_unknown {
                counts.unknown += 1;
            } else if !blocked_links.contains(&link) && links.send_again(number) {
                counts.messages += 1;
            } else {
                blocked_links.insert(link);
                counts.blocked += 1;
            }
        }
    }
}
