//! Tests the checker with a correct run, and with an injected violation of each guarantee.

mod story;

use self::story::Story;
use super::Promise::{
    self, Caller, Changes, DueOrder, Events, Fresh, Money, NoTrace, NotApplied, NotEarly, Once,
    TimerOnce, TrueError, Undone, Woken,
};
use super::calls::WOKEN_WITHIN;
use super::timers::PERIOD;
use super::{check, judge};
use crate::bank::notes::{Answer, Freshness, Heard, Note};

/// Asserts that the fault injected by `plant` violates exactly `promises`.
#[track_caller]
fn breaks(promises: &[Promise], plant: impl FnOnce(&mut Story)) {
    let mut story = Story::good();
    plant(&mut story);
    let findings = judge(&story.notes).1;
    let broken: Vec<Promise> = findings.0.keys().copied().collect();
    assert_eq!(broken, promises, "{:#?}", findings.lines());
}

fn not_applied<T>(code: &str) -> Answer<T> {
    let code = code.to_owned();
    Answer::NotApplied { code }
}

#[test]
fn a_good_run_has_something_of_every_kind_and_breaks_nothing() {
    let (report, violations) = check(&Story::good().notes);
    assert_eq!(violations, Vec::<String>::new());
    assert_eq!(report.lacks(), Vec::<String>::new());
    assert_eq!((report.timers, report.resets, report.changes), (6, 1, 2));
    assert_eq!(check(&[]).0.lacks().len(), 8);
}

#[test]
fn a_violation_names_the_promise_and_the_entry() {
    let mut story = Story::good();
    story.alter("first", |entry| entry.caller = None);
    let line = "the bank: broken 1 times that a call sees its caller (authors/determinism.md): \
                entry 1 (transfer first, index 1) has None for teller";
    assert_eq!(check(&story.notes).1, [line]);
}

#[test]
fn money_that_comes_from_nowhere_or_goes_astray() {
    breaks(&[Money], |story| {
        story.alter("first", |entry| entry.balances[0] += 1)
    });
    breaks(&[Money], |story| {
        story.alter("first", |entry| entry.balances.swap(2, 3))
    });
}

#[test]
fn an_acknowledged_command_that_is_lost() {
    // The watcher received the entry too.
    breaks(&[Once, Events], |story| {
        story.transfer("lost");
        story.journal.pop();
        story.read_books();
    });
}

#[test]
fn a_command_that_is_applied_twice() {
    breaks(&[Once], |story| _ = story.book("transfer", "first", None));
}

#[test]
fn a_command_that_nobody_gave_or_not_so() {
    breaks(&[Once], |story| _ = story.book("transfer", "ghost", None));
    breaks(&[Once], |story| {
        story.command("first").order.amount = Some(2)
    });
}

#[test]
fn a_command_or_a_restore_that_was_called_not_applied() {
    breaks(&[NotApplied], |story| {
        story.command("first").answer = not_applied("unavailable");
    });
    // The violation counts even if a restore has since removed the entry.
    breaks(&[NotApplied], |story| {
        story.command("taken-away").answer = not_applied("unavailable");
    });
    breaks(&[NotApplied], |story| {
        story.asked("restore").answer = not_applied("unavailable");
    });
}

#[test]
fn an_unknown_outcome_may_be_either() {
    for id in ["first", "refused"] {
        let code = "timeout".to_owned();
        breaks(&[], |story| {
            story.command(id).answer = Answer::Unknown { code }
        });
    }
}

#[test]
fn an_error_that_is_not_true() {
    breaks(&[TrueError], |story| {
        story.command("refused").order.amount = Some(1)
    });
    for code in ["trap", "unauthorized", "not-found"] {
        breaks(&[TrueError], |story| {
            story.command("refused").answer = not_applied(code)
        });
    }
}

#[test]
fn a_call_without_its_caller() {
    breaks(&[Caller], |story| {
        story.alter("first", |entry| entry.caller = None)
    });
    breaks(&[Caller], |story| {
        story.statement().caller = Some("other".into())
    });
    breaks(&[Caller], |story| {
        story.alter("subscription", |entry| entry.caller = Some("teller".into()));
    });
}

#[test]
fn a_refusal_or_a_trap_that_leaves_something() {
    breaks(&[Undone], |story| {
        let now = Some(story.time);
        story.book("stray", "refused", now);
    });
    breaks(&[NotApplied, Undone], |story| {
        _ = story.book("crash", "trapped", None)
    });
    breaks(&[Undone], |story| {
        let index = story.book("collect", "in-vain", None).index;
        story.tell("collect", "in-vain", Answer::NotYet { index: Some(index) });
    });
}

#[test]
fn a_query_that_leaves_a_trace() {
    breaks(&[NoTrace], |story| story.statement().scribbled_at = Some(1));
    breaks(&[NoTrace], |story| {
        story.alter("first", |entry| entry.scribbled = true)
    });
    breaks(&[], |story| {
        story.statement().scribbled_at = Some(story.statement().entries);
    });
}

#[test]
fn a_timer_that_fires_twice_or_never() {
    breaks(&[TimerOnce], |story| {
        let begin = story.subscribe("again");
        story.charges("again", begin, &[1, 1]);
    });
    breaks(&[TimerOnce], |story| {
        story.subscribe("forgotten");
        story.time += 2 * PERIOD;
        story.close();
    });
}

#[test]
fn a_timer_that_is_early() {
    breaks(&[NotEarly], |story| {
        let begin = story.subscribe("early");
        story.book("charge", "early", Some(begin + PERIOD));
    });
}

#[test]
fn a_close_before_the_charges_that_are_set_on_the_way() {
    breaks(&[DueOrder], |story| {
        let begin = story.subscribe("overdue");
        story.charges("overdue", begin, &[1]);
        story.end_subscription("overdue", begin);
    });
}

#[test]
fn an_event_that_is_lost_repeated_late_or_made_up() {
    breaks(&[Events], |story| _ = story.notes.remove(story.event(2)));
    breaks(&[Events], |story| {
        let at = story.event(2);
        story.notes.insert(at, story.notes[at].clone());
    });
    breaks(&[Events], |story| {
        let late = story.notes.remove(story.event(2));
        story.notes.insert(story.event(4), late);
    });
    breaks(&[Events], |story| {
        let at = story.event(2);
        if let Note::Watched(watched) = &mut story.notes[at]
            && let Heard::Event { entry, .. } = &mut watched.heard
        {
            entry.time += 1;
        }
    });
}

#[test]
fn a_watcher_that_is_not_reset_or_without_a_cause_or_falls_silent() {
    breaks(&[Events], |story| {
        let began =
            |heard: &Heard| matches!(heard, Heard::From { index: 1.., .. } | Heard::Ended { .. });
        story
            .notes
            .retain(|note| !matches!(note, Note::Watched(note) if began(&note.heard)));
    });
    for code in ["reset", "compacted"] {
        breaks(&[Events], |story| {
            story.hear(Heard::Ended { code: code.into() })
        });
    }
    breaks(&[Events], |story| {
        _ = story.notes.remove(story.event(story.journal.len()));
    });
}

#[test]
fn a_waiter_that_is_not_woken() {
    let sleeps = |story: &mut Story, time: u64| {
        story.send("for-sleeper", "sleeper");
        story.now += time;
        story.tell("collect", "sleeper", Answer::NotYet { index: None });
    };
    breaks(&[Woken], |story| sleeps(story, WOKEN_WITHIN));
    breaks(&[], |story| sleeps(story, WOKEN_WITHIN / 2));
    breaks(&[], |story| {
        sleeps(story, WOKEN_WITHIN);
        story.notes.push(Note::Resumed(story.now - 10));
    });
}

#[test]
fn a_read_that_is_stale() {
    let reads_late = |story: &mut Story, freshness: fn(u64) -> Freshness| {
        let (index, journal) = (story.index, story.journal.clone());
        story.transfer("newer");
        (story.index, story.journal) = (index, journal);
        story.query(freshness(index));
    };
    breaks(&[Fresh], |story| {
        reads_late(story, |_| Freshness::Linearizable)
    });
    breaks(&[Fresh], |story| reads_late(story, |_| Freshness::Leader));
    breaks(&[Fresh], |story| {
        reads_late(story, |at| Freshness::Stale(at + 1))
    });
    breaks(&[], |story| reads_late(story, Freshness::Stale));
    // The statement differs from the state at its index.
    breaks(&[Fresh], |story| story.statement().balances.swap(1, 2));
}

#[test]
fn a_change_that_does_not_take_effect_or_is_not_listed() {
    breaks(&[Changes], |story| {
        story
            .notes
            .retain(|note| !matches!(note, Note::Change(note) if note.kind == "restore"));
    });
    breaks(&[Changes], |story| story.statement().plugin = "bank".into());
    for by in [-1, 1] {
        breaks(&[Changes], |story| {
            let saved = &mut story.asked("restore").saved;
            *saved = saved.and_then(|index| index.checked_add_signed(by));
        });
    }
    breaks(&[Changes], |story| {
        story.journal.pop();
        story.change("rollback_replay", None);
    });
    breaks(&[], |story| story.change("rollback_replay", None));
}
