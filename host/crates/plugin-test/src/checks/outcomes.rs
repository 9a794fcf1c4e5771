//! Checks that each callback handles every message outcome.
//!
//! Each outcome is delivered immediately after the send, and at the last point where the message is still unanswered.

use std::collections::BTreeSet;

use coracle_contract::{Environment, Fault, MessageAnswer, MessageOutcome, method_of};

use super::play::plugin_error;
use super::{Finding, MAX_FLAWS};
use crate::flaw::{Flaw, Rule};
use crate::history::{History, excerpt};
use crate::outbox::Sent;
use crate::script::response;
use crate::subject::Lab;

/// The maximum number of message kinds to test.
const MAX_CASES: usize = 32;

/// The first message of its kind.
struct Case {
    sent: Sent,
    /// The first and last positions in the history at which the message is unanswered.
    positions: [usize; 2],
    /// For each outcome, the script's first answer to this kind of message, and whether the callback succeeded.
    scripted: [Option<(MessageAnswer, bool)>; MessageOutcome::ALL.len()],
}

pub(super) fn is_needed(history: &History) -> bool {
    let mut messages = history.answers.iter().flat_map(|answer| answer.messages());
    messages.any(|message| message.callback.is_some())
}

pub(super) fn check(lab: &Lab, history: &History) -> Result<Finding, Fault> {
    let (cases, mut flaws) = (cases(lab, history)?, Vec::new());
    for case in &cases {
        match case.first_flaw(lab, history) {
            Ok(flaw) => flaws.extend(flaw),
            // The restore check already reports plugin failures of this kind.
            Err(fault) => {
                let skipped = Finding::Skipped("the machine cannot be restored from its snapshot");
                return plugin_error(fault).map(|_| skipped);
            }
        }
    }
    flaws.truncate(MAX_FLAWS);
    Ok(Finding::of(flaws, || {
        let methods = cases.iter().filter_map(|case| case.sent.callback());
        let methods =
            BTreeSet::from_iter(methods.map(|callback| excerpt(method_of(&callback.command))));
        format!(
            "the outcomes ok, refused, failed and unknown are handled by {}",
            Vec::from_iter(methods).join(", ")
        )
    }))
}

/// Identifies a kind of message by its link, method, callback and callback mode. Returns `None` without a callback.
fn kind(sent: &Sent) -> Option<(&str, [&[u8]; 2], bool)> {
    let callback = sent.callback()?;
    let methods = [
        method_of(&sent.message.command),
        method_of(&callback.command),
    ];
    Some((&sent.link, methods, callback.takes_success))
}

fn cases(lab: &Lab, history: &History) -> Result<Vec<Case>, Fault> {
    let (mut subject, mut cases) = (lab.begin()?, Vec::<Case>::new());
    for (position, (event, answer)) in history.events.iter().zip(&history.answers).enumerate() {
        let outbox = &subject.pending().outbox;
        if let Some(receipt) = &event.receipt
            && let Some(sent) = outbox.oldest(&receipt.link)
            && let Some(case) = cases
                .iter_mut()
                .find(|case| kind(&case.sent) == kind(&sent))
        {
            let callback_succeeded = answer.is_ok() && answer.timer_flaw.is_none();
            case.scripted[receipt.answer.outcome as usize]
                .get_or_insert_with(|| (receipt.answer.clone(), callback_succeeded));
            if sent.number == case.sent.number {
                case.positions[1] = position;
            }
        }
        let before = outbox.sent();
        event.run(&mut subject, 0)?;
        for sent in subject.pending().outbox.since(before) {
            let is_new = cases.iter().all(|case| kind(&case.sent) != kind(&sent));
            if is_new && sent.callback().is_some() && cases.len() < MAX_CASES {
                cases.push(Case {
                    sent,
                    positions: [position + 1, history.events.len()],
                    scripted: Default::default(),
                });
            }
        }
    }
    Ok(cases)
}

impl Case {
    fn first_flaw(&self, lab: &Lab, history: &History) -> Result<Option<Flaw>, Fault> {
        for position in BTreeSet::from(self.positions) {
            let (mut subject, at) = (history.replay(lab, position, 0)?, history.after(position));
            let state = subject.snapshot(&at)?;
            let next = Environment {
                index: at.index + 1,
                ..at
            };
            for answer in MessageOutcome::ALL
                .into_iter()
                .filter_map(|outcome| self.answer(outcome))
            {
                let mut restored = lab.restore(&state, subject.pending(), &at)?;
                let why = match restored.answer(&next, self.sent.clone(), &answer) {
                    Ok(result) => match result.timer_flaw {
                        Some(flaw) => flaw.detail.unwrap_or_default(),
                        None if result.is_ok() => continue,
                        None => format!("{} {}", result.reply().0, excerpt(result.reply().1)),
                    },
                    Err(fault) => plugin_error(fault)?,
                };
                let (outcome, after) = (answer.outcome, &history.events[position - 1].call);
                let mut detail = format!(
                    "The call's message was answered `{}` after {after}.\n{}",
                    outcome.name(),
                    why.trim_end()
                );
                if outcome == MessageOutcome::Ok && self.scripted[outcome as usize].is_none() {
                    detail += "\nThat answer was empty. To test with a realistic result or body, answer such a \
                         message in the script.";
                }
                let call = Some(history.events[self.positions[0] - 1].call.clone());
                return Ok(Some(Flaw {
                    call,
                    ..Flaw::of(Rule::Callback, detail)
                }));
            }
        }
        Ok(None)
    }

    /// Returns an answer with the given outcome, preferring the script's own because its content is realistic. Returns
    /// `None` if the callback has already failed on the script's answer.
    fn answer(&self, outcome: MessageOutcome) -> Option<MessageAnswer> {
        if let Some((answer, callback_succeeded)) = &self.scripted[outcome as usize] {
            return callback_succeeded.then(|| answer.clone());
        }
        let is_hook = self
            .scripted
            .iter()
            .flatten()
            .any(|scripted| scripted.0.status != 0);
        Some(match outcome {
            MessageOutcome::Ok if is_hook => response(200, Vec::new()),
            MessageOutcome::Refused if is_hook => response(400, Vec::new()),
            MessageOutcome::Ok => MessageAnswer::ok(b"null"),
            _ => MessageAnswer::because(outcome, "simulated by the test"),
        })
    }
}
