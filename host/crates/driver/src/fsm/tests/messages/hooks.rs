//! Tests webhook requests: retries, ordering, unknown outcomes and expiry.

use super::*;
use crate::links::{
    ActionId, Attempt, DEFAULT_RETRY_NOT_FOUND, HOOK_CONCURRENCY, HOOK_EXPIRY, HOOK_WINDOW,
    MAX_RETRY_DELAY, MessageId,
};

pub(super) fn status(status: u16) -> Attempt {
    Attempt::Response {
        status,
        body: Vec::new(),
        retry_after: None,
    }
}

fn hook(messages: usize) -> Pair {
    let mut pair = Pair::of(HOOK, DEFAULT_QUEUE_BYTES);
    pair.from.call(&vec![PAY; messages]);
    pair
}

/// A hook that was created with the feature `progress`.
pub(super) fn new_hook(messages: usize) -> Pair {
    let mut pair = Pair::with_feature(HOOK, DEFAULT_QUEUE_BYTES, true);
    for batch in vec![PAY; messages].chunks(256) {
        pair.from.call(batch);
    }
    pair
}

impl Pair {
    /// Responds until no request is due. Returns the number of requests.
    pub(super) fn respond_to_all(&mut self, code: u16) -> usize {
        let rounds = std::iter::repeat_with(|| self.respond(&status(code)).len());
        rounds.take_while(|count| *count > 0).sum()
    }

    pub(super) fn requests(&mut self) -> Vec<(ActionId, MessageId)> {
        let requests = self.carry().into_iter().filter_map(|action| match action {
            Action::Request { ticket, message } => Some((ticket, message.id)),
            _ => None,
        });
        requests.collect()
    }

    /// Completes all due requests with the given result, and returns their ids.
    pub(super) fn respond(&mut self, attempt: &Attempt) -> Vec<MessageId> {
        let (tickets, ids): (Vec<_>, _) = self.requests().into_iter().unzip();
        tickets
            .iter()
            .for_each(|id| self.relay.tried(self.now, id, attempt.clone()));
        ids
    }

    /// Advances the time to the next attempt, and returns the delay.
    fn wait_for_retry(&mut self) -> Duration {
        assert!(self.requests().is_empty());
        let then = std::mem::replace(&mut self.now, self.relay.deadline().unwrap());
        self.now.since(then)
    }
}

#[test]
fn a_refusal_is_unknown_behind_a_try_that_may_have_arrived() {
    let tries = [
        ("ok", [200, 204].map(status).to_vec()),
        ("failed", vec![Attempt::Malformed("no JSON".into())]),
        (
            "refused",
            [400, 404, 401, 403, 425, 429].map(status).to_vec(),
        ),
        ("refused", vec![Attempt::NotSent("no route".into())]),
        (
            "unknown",
            [302, 408, 409, 499, 500, 503].map(status).to_vec(),
        ),
        ("unknown", vec![Attempt::Lost("reset".into())]),
    ];
    for (outcome, firsts) in tries {
        for first in firsts {
            let mut pair = hook(1);
            for attempt in [&first, &status(429), &status(402)] {
                pair.respond(attempt);
                pair.wait(10);
            }
            pair.carry();
            assert_eq!(pair.from.counts([outcome]), [1], "{first:?}");
        }
    }
}

#[test]
fn tries_keep_their_id_and_their_delays_grow_to_a_limit() {
    let mut pair = hook(1);
    let (ids, mut last) = (pair.respond(&status(429)), Duration::ZERO);
    while last < MAX_RETRY_DELAY {
        let delay = pair.wait_for_retry();
        assert!(last < delay && delay <= MAX_RETRY_DELAY);
        assert_eq!(pair.respond(&status(503)), ids);
        last = delay;
    }
    assert_eq!(
        pair.relay.last_error(LINK),
        Some("the server has answered 503")
    );
    pair.from.change(LinkEntry::Retry { link: LINK.into() });
    assert_eq!(pair.respond(&status(200)), ids);
    pair.carry();
    assert_eq!(
        (pair.from.counts(["ok"]), pair.relay.last_error(LINK)),
        ([1], None)
    );
}

#[test]
fn another_url_or_secret_ends_the_delay_and_keeps_the_doubt() {
    let mut pair = hook(1);
    let ids = pair.respond(&status(503));
    assert!(pair.requests().is_empty());
    pair.routes.hooks.insert(LINK.into(), 7);
    assert_eq!(pair.respond(&status(429)), ids);
    // The hook's pause ends before the message's own delay.
    let waits = [pair.wait_for_retry(), pair.wait_for_retry()];
    assert_eq!(waits, [Duration::from_millis(500); 2]);
    assert_eq!(pair.respond(&status(400)), ids);
    pair.carry();
    assert_eq!(pair.from.counts(["unknown"]), [1]);
}

#[test]
fn a_server_may_ask_for_a_longer_delay_within_the_limit() {
    let mut pair = hook(1);
    for asked in [Duration::from_secs(60), Duration::MAX] {
        pair.respond(&Attempt::Response {
            status: 429,
            body: Vec::new(),
            retry_after: Some(asked),
        });
        assert_eq!(pair.wait_for_retry(), asked.min(MAX_RETRY_DELAY));
    }
}

#[test]
fn an_old_message_gets_twelve_tries_and_is_then_unknown() {
    for (last, outcome) in [
        (Attempt::NotSent("no route".into()), "unknown"),
        (status(200), "ok"),
    ] {
        let mut pair = hook(1);
        pair.wait(HOOK_EXPIRY.as_secs() + 1);
        for _ in 1..12 {
            assert_eq!(pair.respond(&status(503)).len(), 1);
            pair.wait_for_retry();
        }
        assert_eq!(pair.respond(&last).len(), 1);
        pair.carry();
        assert_eq!(pair.from.counts([outcome]), [1]);
    }
}

#[test]
fn in_a_long_outage_an_old_message_gets_one_try_until_one_succeeds() {
    let mut pair = Pair::of(Receiver::Hook { is_ordered: true }, DEFAULT_QUEUE_BYTES);
    pair.from.call(&[PAY; 4]);
    for seconds in [HOOK_EXPIRY.as_secs() - 1, 2] {
        pair.respond(&status(503));
        pair.wait(seconds);
    }
    for code in [503, 503, 200, 503] {
        assert_eq!(pair.respond(&status(code)).len(), 1);
    }
    pair.carry();
    assert_eq!(pair.from.counts(["unknown", "ok"]), [2, 1]);
}

#[test]
fn a_silent_server_gets_two_requests_at_a_time_and_the_messages_take_turns() {
    for silence in [
        Attempt::Lost("slow".into()),
        Attempt::NotSent("busy".into()),
    ] {
        let mut pair = hook(40);
        let failed = pair.respond(&silence);
        pair.wait(10);
        let next = pair.respond(&status(503));
        assert!(next.len() == 2 && next.iter().all(|number| !failed.contains(number)));
        assert_eq!(pair.requests().len(), HOOK_CONCURRENCY);
    }
}

#[test]
fn the_last_error_says_when_failing_messages_stop_the_rest() {
    let mut pair = hook(HOOK_WINDOW);
    while !pair.respond(&status(500)).is_empty() {}
    assert!(pair.relay.last_error(LINK).unwrap().contains("no later"));
}

#[test]
fn requests_run_side_by_side_and_are_settled_in_any_order() {
    let mut pair = hook(40);
    let running = pair.requests();
    assert_eq!(running.len(), HOOK_CONCURRENCY);
    pair.relay.tried(pair.now, &running[5].0, status(200));
    assert_eq!(pair.requests().len(), 1);
    assert_eq!(
        (pair.from.queue().settled(), pair.from.counts(["ok"])),
        (0, [1])
    );
}

#[test]
fn an_ordered_hook_waits_for_the_receipt_of_each_message() {
    let mut pair = Pair::of(Receiver::Hook { is_ordered: true }, DEFAULT_QUEUE_BYTES);
    pair.from.call(&[PAY; 3]);
    for (_, message) in pair.from.queue().messages(0) {
        assert_eq!(pair.respond(&status(500)), [message.id]);
        pair.wait_for_retry();
        assert_eq!(pair.respond(&status(200)), [message.id]);
        assert!(matches!(pair.step()[..], [Action::Propose { .. }]));
    }
}

#[test]
fn a_new_term_or_generation_doubts_just_the_messages_that_could_be_tried() {
    let changes: [fn(&mut Pair); 2] = [Pair::elect, |pair| _ = pair.reroute(Resumption::Exact)];
    for change in changes {
        let mut pair = hook(HOOK_WINDOW);
        pair.from.call(&[PAY; 4]);
        let rounds = std::iter::repeat_with(|| pair.respond(&status(500)).len());
        assert_eq!(
            rounds.take_while(|count| *count > 0).sum::<usize>(),
            HOOK_WINDOW
        );
        change(&mut pair);
        while !pair.respond(&status(402)).is_empty() {}
        assert_eq!(
            pair.from.counts(["unknown", "refused"]),
            [HOOK_WINDOW as u64, 4]
        );
    }
}

#[test]
fn a_restored_hook_repeats_its_ids_only_when_told_to_and_gives_none_twice() {
    let mut pair = hook(1);
    let saved = pair.from.export();
    pair.from.call(&[PAY]);
    let first = pair.respond(&status(200));
    pair.from.restore(&saved);
    pair.from.call(&[PAY]);
    pair.reroute(Resumption::Exact);
    assert!(pair.requests().is_empty());

    pair.reroute(Resumption::Resend);
    let again = pair.respond(&status(402));
    pair.carry();
    assert!(first[0] == again[0] && first[1] != again[1]);
    assert_eq!(pair.from.counts(["unknown", "refused"]), [1, 1]);
}

#[test]
fn a_missing_route_is_retried_for_the_period_and_then_refused() {
    for code in [404, 405, 407, 421] {
        let mut pair = new_hook(1);
        pair.from.checkpoint();
        pair.from.restart();
        // The period also applies to a message that is about to expire.
        pair.wait(HOOK_EXPIRY.as_secs() + 1);
        let mut waited = Duration::ZERO;
        while waited < DEFAULT_RETRY_NOT_FOUND {
            assert_eq!(pair.respond_to_all(code), 1);
            waited += pair.wait_for_retry();
        }
        assert_eq!(
            (waited, pair.respond_to_all(code)),
            (DEFAULT_RETRY_NOT_FOUND, 1)
        );
        assert_eq!(pair.from.counts(["refused"]), [1]);
    }
}

#[test]
fn a_hook_from_before_the_feature_keeps_refusing_a_404_at_once() {
    let mut pair = Pair::of(HOOK, DEFAULT_QUEUE_BYTES);
    pair.routes.has_progress = true;
    pair.relink(Resumption::Exact);
    pair.from.call(&[PAY]);
    assert_eq!(
        (pair.respond_to_all(404), pair.from.counts(["refused"])),
        (1, [1])
    );
}

#[test]
fn a_hook_that_is_recreated_before_its_removal_is_applied_retries_a_404() {
    let mut pair = new_hook(0);
    // The relay decides while the old queue still exists, and a delayed entry then removes that queue.
    pair.reroute(Resumption::Exact);
    let Some(Action::Propose { ticket, entry }) = pair.poll().pop() else {
        panic!("no step is proposed");
    };
    pair.from.change(LinkEntry::Close {
        link: LINK.into(),
        generation: 1,
    });
    pair.from.change(entry);
    pair.relay.proposed(pair.now, &ticket, Ok(()));
    pair.from.call(&[PAY]);
    assert_eq!(
        (pair.respond_to_all(404), pair.from.counts(["refused"])),
        (1, [0])
    );
}

#[test]
fn a_429_pauses_the_whole_hook_which_then_speeds_up_gradually() {
    let mut pair = hook(100);
    let asked = Duration::from_secs(60);
    pair.respond(&Attempt::Response {
        status: 429,
        body: Vec::new(),
        retry_after: Some(asked),
    });
    assert_eq!(pair.wait_for_retry(), asked);
    let rounds = [200; 6].map(|code| pair.respond(&status(code)).len());
    assert_eq!(rounds, [1, 2, 4, 8, 16, 16]);
}

#[test]
fn failing_messages_do_not_block_later_messages_and_stay_in_doubt_after_a_crash() {
    let mut pair = new_hook(700);
    let queue = pair.from.queue();
    let good = Vec::from_iter(queue.messages(690).map(|(_, message)| message.id));
    for _ in 0..3 {
        while let requests = pair.requests()
            && !requests.is_empty()
        {
            for (ticket, id) in requests {
                let code = if good.contains(&id) { 200 } else { 500 };
                pair.relay.tried(pair.now, &ticket, status(code));
            }
        }
        pair.wait(1);
    }
    assert_eq!(pair.from.counts(["ok"]), [10]);
    pair.from.checkpoint();
    pair.from.restart();
    pair.elect();
    pair.respond_to_all(402);
    assert_eq!(pair.from.counts(["unknown", "refused"]), [690, 0]);
}
