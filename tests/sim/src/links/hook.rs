//! Models the webhook server. Its state is external, so restores do not rewind it.

use std::collections::BTreeMap;

use coracle_contract::MessageOutcome;
use coracle_driver::links::{Attempt, MessageId, Queued};

use super::Response;
use super::bank::rule;
use crate::invariants::Check;

#[derive(Debug, Default)]
pub(super) struct Server {
    pub(super) response: Response,
    /// The charges, by the amount of their transfer.
    charges: BTreeMap<u64, Charge>,
    ids: BTreeMap<MessageId, u64>,
}

#[derive(Debug, Default)]
struct Charge {
    id: Option<MessageId>,
    is_taken: bool,
    is_declined: bool,
    /// Whether an attempt was sent for which the relay received no response.
    is_in_doubt: bool,
}

/// Returns the first amount in a message.
pub(super) fn amount_of(message: &Queued) -> u64 {
    amount_in(&message.command)
}

/// Returns the first amount in the command of a message.
pub(super) fn amount_in(command: &[u8]) -> u64 {
    let command = String::from_utf8_lossy(command);
    let amount = command.split([' ', ';']).find_map(|word| word.parse().ok());
    amount.expect("invariant: each message is a transfer")
}

impl Server {
    pub(super) fn check_id(&mut self, message: &Queued) -> Check {
        let amount = amount_of(message);
        let first = *self
            .charges
            .entry(amount)
            .or_default()
            .id
            .get_or_insert(message.id);
        let owner = *self.ids.entry(message.id).or_insert(amount);
        rule(
            (first, owner) == (message.id, amount),
            "a message has one id of its own",
            amount,
        )
    }

    pub(super) fn respond(&mut self, amount: u64) -> Attempt {
        let charge = self.charges.entry(amount).or_default();
        charge.is_taken |= matches!(
            self.response,
            Response::Ok | Response::Broken | Response::TimedOut
        );
        charge.is_declined |= self.response == Response::Declined;
        Attempt::Response {
            status: match self.response {
                Response::Ok => 200,
                Response::Declined => 402,
                Response::Busy => 429,
                Response::Broken => 500,
                Response::TimedOut => 408,
                Response::NotFound => 404,
            },
            body: Vec::new(),
            retry_after: None,
        }
    }

    /// Records an attempt that timed out, and returns the result for the relay.
    pub(super) fn time_out(&mut self, amount: u64) -> Attempt {
        self.charges.entry(amount).or_default().is_in_doubt = true;
        Attempt::Lost("timed out".into())
    }

    pub(super) fn has_taken(&self, amount: u64) -> bool {
        self.charges
            .get(&amount)
            .is_some_and(|charge| charge.is_taken)
    }

    pub(super) fn has_decided(&self, amount: u64) -> bool {
        self.charges
            .get(&amount)
            .is_some_and(|charge| charge.is_taken || charge.is_declined)
    }

    /// Checks the outcome of a webhook message. `is_forced` is true if an operator has abandoned messages of the link.
    pub(super) fn check_answer(
        &mut self,
        amount: u64,
        outcome: MessageOutcome,
        is_forced: bool,
    ) -> Check {
        let charge = self.charges.entry(amount).or_default();
        match outcome {
            MessageOutcome::Ok => rule(charge.is_taken, "an answer is true", amount),
            MessageOutcome::Refused | MessageOutcome::Failed => {
                let is_sure = charge.is_declined && !charge.is_taken && !charge.is_in_doubt;
                rule(
                    is_sure,
                    "a try that may have arrived is never refused",
                    amount,
                )
            }
            // No run lasts until a message expires, so only a refusal can be in doubt.
            MessageOutcome::Unknown => {
                rule(is_forced || charge.is_declined, "an answer is true", amount)
            }
        }
    }

    /// Forgets the transfers that a restore has undone. If one is sent again, it is a new message.
    pub(super) fn retain(&mut self, is_sent: impl Fn(u64) -> bool) {
        self.charges.retain(|amount, _| is_sent(*amount));
    }
}
