//! The reference model of the bank, which checks what each fsm reports about each transfer.
//!
//! The model does not use sequence numbers, digests or generations. A transfer is identified by its unique amount. The
//! state machines report its progress in the events `timed`, `sent` and `got`, and in an event named after its outcome.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::MessageOutcome;

use super::hook::Server;
use super::{FSMS, Kind, LINKS};
use crate::invariants::{Check, violated};

/// The keys whose sum is an fsm's balance. A callback adds its amount to the key that is its outcome.
pub(super) const ACCOUNTS: [&str; 3] = ["money", "refused", "failed"];

/// The transfers that one fsm has reported.
#[derive(Debug, Clone, Default)]
pub(super) struct Book {
    timed: BTreeSet<u64>,
    /// The transfers that were sent, each with its place in the order of sending.
    pub(super) sent: BTreeMap<u64, usize>,
    got: BTreeSet<u64>,
    /// For each link, the position in the sender's order of the last transfer received.
    last_got: BTreeMap<usize, usize>,
    answers: BTreeMap<u64, MessageOutcome>,
    /// The transfers that were sent without a callback.
    pub(super) unanswered: BTreeSet<u64>,
    /// The failed transfers that an operator has dropped.
    pub(super) dropped: BTreeSet<u64>,
    /// The topics on which a client was told to wait, until their next event.
    pub(super) awaited: BTreeSet<String>,
}

#[derive(Debug, Default)]
pub(super) struct Bank {
    /// The link and kind of each transfer, by its amount.
    transfers: BTreeMap<u64, (usize, Kind)>,
    pub(super) books: [Book; FSMS],
    pub(super) server: Server,
    /// The links for which an operator has accepted answers that are `unknown`.
    pub(super) forced: BTreeSet<usize>,
}

impl Book {
    pub(super) fn awaits_answers(&self) -> bool {
        self.answers.len() + self.unanswered.len() < self.sent.len()
    }

    /// Checks that a transfer which arrives somewhere was sent there by this fsm, and was not refunded.
    fn check_arrival(&self, amount: u64, is_at_receiver: bool) -> Check {
        let was_sent = self.sent.contains_key(&amount) && is_at_receiver;
        rule(was_sent, "only what was sent arrives", amount)?;
        let is_owed = !self.has_refunded(amount);
        rule(is_owed, "what is refused is not applied", amount)
    }

    fn has_refunded(&self, amount: u64) -> bool {
        matches!(
            self.answers.get(&amount),
            Some(MessageOutcome::Refused | MessageOutcome::Failed)
        )
    }
}

impl Bank {
    pub(super) fn transfers(&self) -> u64 {
        self.transfers.len() as u64
    }

    /// Registers a new transfer and returns its command.
    pub(super) fn command(&mut self, link: usize, kind: Kind) -> String {
        let amount = self.transfers() + 1;
        self.transfers.insert(amount, (link, kind));
        let (there, back) = match (kind, LINKS[link].to) {
            (Kind::Gated, _) => ("get gate".into(), "get gate".into()),
            (Kind::Refused, _) => ("refuse".into(), "note".into()),
            (Kind::Trapped, _) => ("trap".into(), "note".into()),
            (Kind::Relayed, Some(to)) => {
                // A full queue in the ring refuses the incoming message, whereas a webhook's queue makes it wait.
                let hook = LINKS
                    .iter()
                    .position(|link| link.from == to && link.to.is_none());
                let onward = hook.filter(|_| amount.is_multiple_of(2)).unwrap_or(to);
                (self.command(onward, Kind::Plain), "note".into())
            }
            (Kind::Followed, _) => ("note".into(), self.command(link, Kind::Plain)),
            _ => ("note".into(), "note".into()),
        };
        let send = format!(
            "add money -{amount};emit sent {amount};ask {} (emit got {amount};add money {amount};{there})(emit $ {amount};add $ {amount};{back})",
            LINKS[link].name
        );
        match kind {
            Kind::Unanswered => {
                let there = if amount.is_multiple_of(4) {
                    "trap"
                } else {
                    "get gate"
                };
                format!(
                    "add money -{amount};emit sent {amount};send {} (emit got {amount};add money {amount};{there})",
                    LINKS[link].name
                )
            }
            Kind::GatedTimer => format!(
                "emit timed {amount};after 1 get gate,{}",
                send.replace(';', ",")
            ),
            Kind::Undone => format!("{send};refuse"),
            Kind::Timed => format!("emit timed {amount};after 1 {}", send.replace(';', ",")),
            _ => send,
        }
    }

    /// Returns true if the receiver of a transfer has applied it.
    pub(super) fn has_arrived(&self, amount: u64) -> bool {
        match LINKS[self.transfers[&amount].0].to {
            Some(receiver) => self.books[receiver].got.contains(&amount),
            None => self.server.has_taken(amount),
        }
    }

    /// Checks an event that an fsm has emitted. Also returns the event's name in the statistics.
    pub(super) fn hear(&mut self, fsm: usize, topic: &str, data: &str) -> (&'static str, Check) {
        let book = &mut self.books[fsm];
        let Ok(amount) = data.parse() else {
            book.awaited.remove(topic);
            return ("queues with room again", Ok(()));
        };
        match topic {
            "timed" => {
                book.timed.insert(amount);
                ("transfers by timers", Ok(()))
            }
            "sent" => ("transfers sent", self.send(fsm, amount)),
            "got" => ("transfers applied", self.receive(fsm, amount)),
            "ok" => ("answers ok", self.answer(fsm, amount, MessageOutcome::Ok)),
            "refused" => (
                "answers refused",
                self.answer(fsm, amount, MessageOutcome::Refused),
            ),
            "failed" => (
                "answers failed",
                self.answer(fsm, amount, MessageOutcome::Failed),
            ),
            _ => (
                "answers unknown",
                self.answer(fsm, amount, MessageOutcome::Unknown),
            ),
        }
    }

    fn send(&mut self, fsm: usize, amount: u64) -> Check {
        if self.transfers[&amount].1 == Kind::Unanswered {
            self.books[fsm].unanswered.insert(amount);
        }
        let sent = &mut self.books[fsm].sent;
        let is_new = sent.insert(amount, sent.len()).is_none();
        let may_leave = is_new && self.transfers[&amount].1 != Kind::Undone;
        rule(may_leave, "only a command that succeeds sends", amount)
    }

    fn receive(&mut self, fsm: usize, amount: u64) -> Check {
        let link = self.transfers[&amount].0;
        let sender = &self.books[LINKS[link].from];
        let place = sender.sent.get(&amount).copied();
        sender.check_arrival(amount, LINKS[link].to == Some(fsm))?;
        let book = &mut self.books[fsm];
        rule(
            book.got.insert(amount),
            "a message is applied at most once",
            amount,
        )?;
        // A retry moves a message to the end of its queue.
        if self.transfers[&amount].1 == Kind::Unanswered {
            return Ok(());
        }
        let last = book.last_got.insert(link, place.unwrap_or_default());
        rule(last < place, "messages keep their order", amount)
    }

    fn answer(&mut self, fsm: usize, amount: u64, outcome: MessageOutcome) -> Check {
        let (link, kind) = self.transfers[&amount];
        let book = &mut self.books[fsm];
        let is_first = book.answers.insert(amount, outcome).is_none();
        rule(
            is_first && book.sent.contains_key(&amount),
            "a message is answered once",
            amount,
        )?;
        let is_forced = self.forced.contains(&link);
        let Some(to) = LINKS[link].to else {
            return self.server.check_answer(amount, outcome, is_forced);
        };
        let is_applied = self.books[to].got.contains(&amount);
        let is_true = match outcome {
            MessageOutcome::Ok => is_applied,
            MessageOutcome::Unknown => is_forced,
            MessageOutcome::Refused | MessageOutcome::Failed => {
                !is_applied
                    && !matches!(
                        kind,
                        Kind::Plain | Kind::Timed | Kind::GatedTimer | Kind::Followed
                    )
            }
        };
        rule(is_true, "an answer is true", amount)
    }

    /// Checks a request that is about to be sent to a webhook.
    pub(super) fn check_request(&self, amount: u64) -> Check {
        let link = self.transfers[&amount].0;
        let sender = &self.books[LINKS[link].from];
        sender.check_arrival(amount, true)?;
        let is_overtaken = |(other, place): (&u64, &usize)| {
            *place < sender.sent[&amount]
                && self.transfers[other].0 == link
                && !self.server.has_decided(*other)
        };
        let has_order = link == super::ORDERED_HOOK && !self.forced.contains(&link);
        rule(
            !has_order || !sender.sent.iter().any(is_overtaken),
            "messages keep their order",
            amount,
        )
    }

    /// Checks that the balances and the transfers that were neither applied nor refunded sum to zero, and that every
    /// transfer answered `ok` has arrived.
    pub(super) fn check_sum(&self, books: [&Book; FSMS], balances: i64) -> Check {
        let mut sum = balances;
        for (&amount, (link, _)) in &self.transfers {
            let (sender, to) = (books[LINKS[*link].from], LINKS[*link].to);
            let is_applied = to.is_some_and(|receiver| books[receiver].got.contains(&amount));
            let is_ok = sender.answers.get(&amount) == Some(&MessageOutcome::Ok);
            rule(
                is_applied || !is_ok || to.is_none(),
                "no money vanishes",
                amount,
            )?;
            if sender.sent.contains_key(&amount) && !is_applied && !sender.has_refunded(amount) {
                sum += amount as i64;
            }
        }
        match sum {
            0 => Ok(()),
            _ => violated("money keeps its sum", format!("it is off by {sum}")),
        }
    }

    pub(super) fn check_rest(&self) -> Check {
        for book in &self.books {
            for amount in book.timed.iter().chain(book.sent.keys()) {
                rule(
                    book.answers.contains_key(amount) || book.unanswered.contains(amount),
                    "each message is sent and answered",
                    *amount,
                )?;
            }
            if let Some(topic) = book.awaited.first() {
                return violated("who waits for room is woken", topic);
            }
        }
        Ok(())
    }
}

/// Reports a violation of the rule `name` for a transfer unless `holds` is true.
pub(super) fn rule(holds: bool, name: &'static str, amount: u64) -> Check {
    match holds {
        true => Ok(()),
        false => violated(name, format!("transfer {amount}")),
    }
}
