//! Machines with methods: undo, timers, events and waiting.

use coracle_driver::events::{FeedError, Start};
use coracle_driver::payload::Body;
use coracle_driver::task::{Outcome as Ended, Task, WaiterId};
use coracle_driver::wakeups::{WAVE, Wakeups};
use coracle_proto::{Configuration, Instant, NodeId};

use super::Outcome;
use super::apply::rule;
use super::worker::{Rig, list, with_methods};

/// A refusal between two commands, and a trap that has the instance rebuilt.
pub(super) fn undo() -> Outcome {
    let mut rig = Rig::with_methods(&[])?;
    rig.batch(&["add n 1", "add n 10;refuse", "add n 1"]);
    // The rebuild would hide what the instance has kept.
    let before = rig.outcome("get n", 0);
    rig.outcome("trap", 0);
    let sum = Some((list("2"), false));
    rule(
        before == sum && rig.outcome("get n", 0) == sum,
        "undo: a refusal has left something behind",
    )
}

/// Random numbers around a refusal and in a timer, and a rebuild.
pub(super) fn rebuild() -> Outcome {
    let mut rig = Rig::with_methods(&[])?;
    rig.batch(&["draw dice", "refuse", "draw dice", "at 1 draw dice"]);
    rig.fire(3000);
    let before = rig.outcome("get dice", 0);
    rig.outcome("trap", 0);
    let is_same = before.is_some() && rig.outcome("get dice", 0) == before;
    rule(is_same, "undo: a rebuild makes other calls")
}

/// Timers that are cancelled, saved, and fired before, at and after their time.
pub(super) fn timers() -> Outcome {
    let mut rig = Rig::with_methods(&[])?;
    rig.batch(&[
        "at 5000 cancel emit c 1",
        "at 5000 emit a 1",
        "at 5000 emit b 1",
    ]);
    rig.batch(&["at 5000 emit c 1", "cancel emit b 1"]);
    rule(
        rig.next_timer == Some(5000),
        "timers: the node is not told of one",
    )?;
    rig.checkpoint();
    rig.restart();
    rig.fire(4999);
    rule(
        rig.topics(0) == Ok(String::new()),
        "timers: one comes early",
    )?;
    rig.fire(5000);
    rig.fire(6000);
    rule(
        rig.topics(0) == Ok("a".into()),
        "timers: one is lost, or comes too often",
    )
}

/// A timer whose method traps, and an upgrade.
pub(super) fn dormant() -> Outcome {
    let mut rig = Rig::with_methods(&[("frail", "trap")])?;
    rig.batch(&["at 1 frail,emit a 1"]);
    rig.fire(3000);
    rig.host(&Body::Activate(with_methods(&[])));
    rig.fire(3000);
    rule(
        rig.topics(0) == Ok("a".into()),
        "timers: an upgrade revives none",
    )?;
    let page = rig.events(Start::Now);
    rule(
        page.is_ok_and(|page| page.stirred > 0),
        "waiting: an upgrade wakes nobody",
    )
}

/// Sets one timer more than the limit allows.
pub(super) fn room() -> Outcome {
    let mut rig = Rig::with_methods(&[])?;
    rig.batch(&["at 1 a;at 1 b;at 1 c;at 1 d;at 1 e;at 1 f;at 1 g"]);
    let failed = matches!(rig.outcome("at 1 h", 0), Some((Ended::Failed(_), _)));
    rule(failed, "timers: they grow beyond their limit")
}

/// A watch starts from a query's index, first in time and then too late.
pub(super) fn watch() -> Outcome {
    let mut rig = Rig::with_methods(&[])?;
    let first = rig.batch(&["emit a 1"]);
    let second = rig.batch(&["emit b 1"]);
    rule(
        rig.topics(first) == Ok("b".into()),
        "watch: an event is repeated",
    )?;
    let page = rig.events(Start::Now);
    rule(
        page.is_ok_and(|page| page.next.index() == second),
        "watch: a heartbeat is ahead",
    )?;
    rig.batch(&["emit c 1"; 1000]);
    rule(
        rig.topics(first) == Err(FeedError::Compacted),
        "watch: a gap is not told",
    )
}

/// An fsm emits many events after its last snapshot, sleeps, and is then watched.
pub(super) fn sleep() -> Outcome {
    let mut rig = Rig::with_methods(&[])?;
    rig.checkpoint();
    rig.batch(&["emit a 1"; 200]);
    rig.tell(Task::Sleep);
    rig.tell(Task::Wake);
    rule(
        rig.topics(0) == Ok("a".repeat(200)),
        "watch: a sleep loses events",
    )
}

/// A try that may be repeated, the last one, and one that was forgotten.
pub(super) fn tries() -> Outcome {
    let mut rig = Rig::with_methods(&[])?;
    let not_yet = |replayed| Some((Ended::NotYet("jobs".into()), replayed));
    rig.tentative("take jobs", 1);
    rule(
        rig.outcome("take jobs", 1) == not_yet(false),
        "waiting: a try uses its key up",
    )?;
    rig.batch(&["add jobs 1"]);
    let is_final = rig.outcome("take jobs", 1) == not_yet(true);
    rule(
        is_final,
        "exactly once: a try succeeds behind the final refusal",
    )
}

/// Three waiters, and an event in the entry that has told them to wait.
pub(super) fn wakeups() -> Outcome {
    let (mut wakeups, now) = (Wakeups::default(), Instant::default());
    (0..3).for_each(|id| wakeups.add(WaiterId(id), "jobs", 7));
    wakeups.event(now, "jobs", 7);
    rule(
        wakeups.poll(now + WAVE).len() == 3,
        "waiting: somebody is not woken",
    )
}

/// A change of members through a joint configuration.
pub(super) fn members() -> Outcome {
    let mut rig = Rig::with_methods(&[("hooks", "")])?;
    let index = rig.fire(3000);
    let last = Configuration::initial([NodeId(2)]);
    let mut joint = last.clone();
    joint.outgoing = Configuration::initial([NodeId(1)]).voters;
    rig.configure(&joint);
    rig.configure(&last);
    rig.fire(3000);
    rule(
        rig.topics(index) == Ok("on_members".into()),
        "members: a change is not told once",
    )
}
