//! Tests that timers and messages without success are kept until an operator retries or drops them.

use coracle_contract::{Digest, Limits};

use super::super::methods::{LATER, limited, with_methods};
use super::super::rig::spec;
use super::*;
use crate::failed_work::{FailedItem, FailedWorkEntry, WorkAction, WorkCounts, WorkSelection};
use crate::fsm::options::TIMER_OVERHEAD;

const RETRY: WorkAction = WorkAction::Retry {
    resends_unknown: false,
};
const RESEND: WorkAction = WorkAction::Retry {
    resends_unknown: true,
};

/// A timer that refuses until the key `gate` exists.
const GATED: &str = "at 1 get gate,emit t open";

const NOTHING: [&str; 0] = [];

/// Like [`with_link`], after the switch to the cluster version 0.5.
fn after_switch(test: impl Fn(&mut Rig)) {
    with_link(|rig| {
        rig.monotonic = Some(0);
        test(rig);
    });
}

impl Rig {
    fn failed_items(&self) -> Vec<FailedItem> {
        let listed = self
            .worker
            .failed_work(&WorkSelection::default(), None, usize::MAX);
        listed.expect("it runs").items
    }

    /// Returns the outcome and the command of each item.
    fn failed(&self) -> Vec<String> {
        let shown =
            |item: FailedItem| format!("{} {}", item.outcome.name(), item.command.escape_ascii());
        self.failed_items().into_iter().map(shown).collect()
    }

    /// Returns the numbers of changed timers and messages, and of the unknown and blocked messages that stay.
    fn change_selected(&mut self, action: WorkAction, selection: WorkSelection) -> [u64; 4] {
        let entry = Body::FailedWork(FailedWorkEntry { action, selection });
        let Outcome::Ok(result) = outcome(self.host(entry)) else {
            panic!("the entry has failed");
        };
        let counts = WorkCounts::from_result(&result).unwrap();
        [
            counts.timers,
            counts.messages,
            counts.unknown,
            counts.blocked,
        ]
    }

    fn change_all(&mut self, action: WorkAction) -> [u64; 4] {
        self.change_selected(action, WorkSelection::default())
    }

    fn queued(&self) -> Vec<String> {
        let queue = self.queue();
        let shown = queue
            .messages(0)
            .map(|(_, message)| message.command.escape_ascii().to_string());
        shown.collect()
    }
}

#[test]
fn work_is_kept_only_from_the_switch_on() {
    with_link(|rig| {
        for (number, monotonic) in [(0, None), (1, Some(0))] {
            assert_eq!(rig.failed(), NOTHING);
            rig.monotonic = monotonic;
            rig.call(&["send out (a)", "at 1 refuse"]);
            rig.settle(&[number], MessageOutcome::Refused);
            rig.fire(LATER);
        }
        assert_eq!(rig.failed(), ["refused refuse", "refused a"]);
        rig.assert_repeatable();
    });
}

#[test]
fn work_that_is_discarded_before_the_switch_is_reported() {
    for (monotonic, is_timer) in [
        (None, false),
        (None, true),
        (Some(0), false),
        (Some(0), true),
    ] {
        with_link(|rig| {
            rig.monotonic = monotonic;
            rig.call(&["send out (a)", "at 1 refuse"]);
            assert_eq!(rig.worker.status().totals.discarded_at, None);
            if is_timer {
                rig.fire(LATER);
            } else {
                rig.settle(&[0], MessageOutcome::Refused);
            }
            let discarded_at = rig.worker.status().totals.discarded_at;
            assert_eq!(discarded_at.is_some(), monotonic.is_none());
        });
    }
}

#[test]
fn the_id_of_a_timer_does_not_depend_on_other_timers() {
    let ids = ["note a", "after 1 note a"].map(|other| {
        let mut rig = Rig::running(&with_methods(&[]), None);
        rig.monotonic = Some(0);
        rig.call(&[other, "also 1 refuse", "also 1 refuse"]);
        rig.fire(LATER);
        Vec::from_iter(rig.failed_items().into_iter().map(|item| item.id))
    });
    assert!(ids[0].len() == 2 && ids[0][0] != ids[0][1]);
    assert_eq!(ids[0], ids[1]);
}

#[test]
fn a_refused_timer_fires_again_only_on_request() {
    after_switch(|rig| {
        rig.call(&[GATED, "at 2 take none"]);
        rig.fire(LATER);
        let kept = rig.failed_items();
        assert_eq!(kept[1].reason, "not yet: it waits for none");
        let (timers, totals) = (rig.timers(), rig.status().totals);
        assert_eq!((timers.pending, timers.dormant, timers.refused), (0, 0, 2));
        assert_eq!(
            (
                totals.made_dormant,
                totals.dormant_due,
                totals.plugin_failures
            ),
            (0, 0, 0)
        );

        rig.call(&["put gate open"]);
        rig.change(LinkEntry::Retry { link: LINK.into() });
        rig.done(Body::Activate(sending()));
        let saved = rig.export();
        assert_eq!(rig.restore(&saved), Outcome::Done);
        rig.assert_repeatable();
        assert_eq!(rig.fire(LATER + 1), NOTHING);
        assert_eq!(rig.failed_items(), kept);

        assert_eq!(rig.change_all(RETRY), [2, 0, 0, 0]);
        assert_eq!(rig.fire(LATER + 2), ["t open"]);
        assert_eq!(rig.failed(), ["refused take none"]);
        rig.assert_repeatable();
    });
}

#[test]
fn a_refused_timer_survives_a_rewind() {
    after_switch(|rig| {
        rig.fire(LATER);
        rig.call(&[GATED]);
        rig.fire(LATER);
        let kept = rig.failed();
        rig.done(Body::RewindWithHooks);
        assert_eq!((rig.timers().refused, rig.failed()), (1, kept));
    });
}

#[test]
fn the_machine_can_still_cancel_or_move_a_refused_timer() {
    after_switch(|rig| {
        rig.call(&[GATED, "at 1 refuse"]);
        rig.fire(LATER);
        rig.call(&["cancel refuse", "put gate open", GATED]);
        assert_eq!(rig.failed(), NOTHING);
        assert_eq!(rig.fire(LATER + 1), ["t open"]);
    });
}

#[test]
fn refused_timers_count_toward_the_limit_at_which_dropping_and_upgrading_still_work() {
    let spec = limited(Limits {
        timer_bytes: 2 * (TIMER_OVERHEAD + 10),
        ..Limits::default()
    });
    in_each_mode(&spec, |rig| {
        rig.monotonic = Some(0);
        rig.call(&["at 1 take a", "at 1 take b"]);
        rig.fire(LATER);
        assert_eq!(rig.call(&["at 1 note"]), ["Memory"]);
        rig.done(Body::Activate(MachineSpec {
            plugin: Digest([2; 32]),
            ..spec.clone()
        }));
        let ids = [rig.failed_items()[0].id.clone()].into();
        let first = WorkSelection {
            ids,
            ..WorkSelection::default()
        };
        assert_eq!(rig.change_selected(WorkAction::Drop, first), [1, 0, 0, 0]);
        assert_eq!(rig.call(&["at 1 note"]), [""]);
        assert_eq!(rig.failed(), ["refused take b"]);
    });
}

#[test]
fn a_dormant_timer_can_be_dropped_but_one_that_waits_for_a_queue_is_not_failed() {
    after_switch(|rig| {
        rig.call(&[PAY, PAY, PAY, "at 1 send out (a)", "at 2 trap"]);
        rig.fire(LATER);
        assert_eq!(
            (rig.timers().dormant, rig.failed()),
            (2, vec!["failed trap".into()])
        );
        assert_eq!(rig.change_all(WorkAction::Drop), [1, 0, 0, 0]);
        assert_eq!(rig.timers().dormant, 1);
    });
}

#[test]
fn a_retried_message_goes_to_the_end_of_its_queue_with_its_id_and_time() {
    after_switch(|rig| {
        rig.call(&["send out (a)", PAY, "send out (b)"]);
        let identity = |rig: &Rig, number| {
            let queue = rig.queue();
            let message = queue.messages(number).next();
            message.map(|(_, message)| (message.id, message.time))
        };
        let first = identity(rig, 0);
        rig.settle(&[0, 1], MessageOutcome::Failed);
        assert_eq!(rig.failed(), ["failed a"], "a callback has seen the other");
        rig.change(LinkEntry::Retry { link: LINK.into() });
        rig.checkpoint();
        rig.assert_repeatable();
        assert_eq!(rig.queued(), ["b"]);

        assert_eq!(rig.change_all(RETRY), [0, 1, 0, 0]);
        assert_eq!(
            (rig.queued(), identity(rig, 3)),
            (vec!["b".into(), "a".into()], first)
        );
        rig.settle(&[2, 3], MessageOutcome::Ok);
        assert_eq!(rig.view().links.bytes(), 0);
    });
}

#[test]
fn a_message_is_applied_once_after_its_receiver_is_fixed() {
    let mut pair = Pair::new();
    pair.from.monotonic = Some(0);
    pair.pay(&["send out (get gate;add got 1)", "send out (add got 10)"]);
    assert_eq!((pair.paid().0, pair.from.failed().len()), (10, 1));
    pair.to.call(&["put gate open"]);
    for _ in 0..2 {
        pair.from.change_all(RETRY);
        pair.carry();
        assert_eq!((pair.paid().0, pair.from.failed().len()), (11, 0));
    }
}

#[test]
fn messages_outlive_their_link_and_those_in_doubt_need_consent() {
    after_switch(|rig| {
        rig.call(&["send out (a)", "send out (b)"]);
        rig.settle(&[0], MessageOutcome::Refused);
        rig.change(LinkEntry::Close {
            link: LINK.into(),
            generation: 1,
        });
        assert_eq!(rig.change_all(RETRY), [0, 0, 1, 1]);
        assert!(
            rig.refusal_of(Body::Activate(spec(&[])))
                .contains("coracle failed drop")
        );

        rig.open(Route {
            generation: 2,
            ..first_route(HOOK, MIN_QUEUE_BYTES)
        });
        assert_eq!(rig.change_all(RETRY), [0, 1, 1, 0]);
        assert_eq!(rig.change_all(RESEND), [0, 1, 0, 0]);
        rig.settle(&[0, 1], MessageOutcome::Refused);
        assert_eq!(rig.failed(), ["refused a", "unknown b"]);
    });
}

#[test]
fn a_restored_message_may_have_been_retried_since_its_snapshot() {
    after_switch(|rig| {
        rig.call(&["send out (a)"]);
        rig.settle(&[0], MessageOutcome::Refused);
        let saved = rig.export();
        rig.change_all(RETRY);
        rig.settle(&[1], MessageOutcome::Ok);
        assert_eq!(rig.restore(&saved), Outcome::Done);
        assert_eq!(rig.change_all(RESEND), [0, 0, 0, 1], "the link is held");
        rig.open(Route {
            generation: 2,
            resumption: Resumption::Resend,
            seen: rig.view().index,
            ..first_route(HOOK, MIN_QUEUE_BYTES)
        });
        assert_eq!(rig.failed(), ["unknown a"]);
    });
}

#[test]
fn a_restored_message_stays_refused_only_if_its_receiver_confirms_the_history() {
    type EndHold = fn(&mut Pair);
    let close = |pair: &mut Pair| {
        pair.from.change(LinkEntry::Close {
            link: LINK.into(),
            generation: 0,
        });
    };
    let ways: [(EndHold, &str); 3] = [
        (|pair| pair.relink(Resumption::Exact), "refused refuse"),
        (|pair| pair.relink(Resumption::Resend), "unknown refuse"),
        (close, "unknown refuse"),
    ];
    for (end_hold, expected) in ways {
        let mut pair = Pair::new();
        pair.from.monotonic = Some(0);
        pair.pay(&["send out (refuse)"]);
        let saved = pair.from.export();
        assert_eq!(pair.from.restore(&saved), Outcome::Done);
        end_hold(&mut pair);
        assert_eq!(pair.from.failed(), [expected]);
    }
}

#[test]
fn at_their_limit_failed_messages_refuse_only_messages_without_a_callback() {
    after_switch(|rig| {
        for (number, name) in (0..).zip(["a", "b", "c", "d"]) {
            assert_eq!(rig.call(&[&format!("send out ({name})")]), [""]);
            rig.settle(&[number], MessageOutcome::Refused);
        }
        assert_eq!(rig.call(&["add n 1;send out (e)", PAY]), ["no", ""]);
        assert_eq!(rig.counts(["n"]), [0]);
        rig.done(Body::Activate(sending()));

        assert_eq!(rig.change_all(RETRY), [0, 2, 0, 2], "the queue holds three");
        assert_eq!(rig.failed(), ["refused c", "refused d"]);
        rig.settle(&[4, 5, 6], MessageOutcome::Ok);
        let of_method = WorkSelection {
            method: Some("c".into()),
            ..WorkSelection::default()
        };
        assert_eq!(
            rig.change_selected(WorkAction::Drop, of_method),
            [0, 1, 0, 0]
        );
        assert_eq!(rig.call(&["send out (e)"]), [""]);
        rig.assert_repeatable();
    });
}

#[test]
fn pages_list_each_item_once() {
    after_switch(|rig| {
        rig.call(&["send out (a)", "send out (b)", "at 1 refuse", "at 2 trap"]);
        rig.settle(&[0, 1], MessageOutcome::Refused);
        rig.fire(LATER);
        let (mut items, all) = (Vec::<FailedItem>::new(), WorkSelection::default());
        for _ in 0..3 {
            let after = items.last().map(|item| item.position);
            let page = rig.worker.failed_work(&all, after, 3).unwrap();
            assert_eq!(page.total, 4);
            items.extend(page.items);
        }
        assert_eq!(items, rig.failed_items());
    });
}

#[test]
fn a_replay_keeps_failed_work() {
    let mut rig = Rig::running(&sending(), Some(3));
    rig.monotonic = Some(0);
    rig.open(first_route(HOOK, MIN_QUEUE_BYTES));
    rig.call(&["send out (a)", "at 1 refuse", "at 2 take none"]);
    rig.settle(&[0], MessageOutcome::Refused);
    rig.fire(LATER);
    let waiting = WorkSelection {
        method: Some("take".into()),
        ..WorkSelection::default()
    };
    rig.change_selected(WorkAction::Drop, waiting);
    rollbacks::replay(&mut rig);
    assert_eq!(rig.failed(), ["refused refuse", "refused a"]);
}

#[test]
fn an_upgrade_removes_the_method_of_a_timer_only_if_it_may_drop_the_timer() {
    let with_timers = |names: &[&str]| {
        let methods = names
            .iter()
            .map(|name| format!(r#"{{"name":"{name}","kind":"timer"}}"#));
        let schema = format!(r#"{{"methods":[{}]}}"#, Vec::from_iter(methods).join(","));
        with_methods(&[("schema", &schema)])
    };
    let (old, new) = (with_timers(&["emit", "note"]), with_timers(&["note"]));
    in_each_mode(&old, |rig| {
        rig.call(&["at 1 emit t a", "at 1 note"]);
        // Before the switch the upgrade succeeds, and a later one does not remove the method again.
        rig.done(Body::Activate(new.clone()));
        rig.monotonic = Some(0);
        rig.done(Body::Activate(new.clone()));
        rig.done(Body::Activate(old.clone()));

        let reason = rig.refusal_of(Body::Activate(new.clone()));
        assert!(
            reason.contains("`emit`") && reason.contains("--drop-timers"),
            "{reason}"
        );
        let mut broken = new.clone();
        broken.config.push(("restore".into(), "refuse".into()));
        let failed = outcome(rig.host(Body::ActivateDroppingTimers(broken)));
        assert!(
            matches!(failed, Outcome::HostEntryFailed { .. }),
            "{failed:?}"
        );
        assert_eq!(rig.timers().pending, 2);

        rig.done(Body::ActivateDroppingTimers(new.clone()));
        rig.assert_repeatable();
        assert_eq!(rig.timers().pending, 1);
        assert_eq!(rig.fire(LATER), NOTHING);
    });
}
