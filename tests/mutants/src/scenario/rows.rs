//! Scenarios for tables, using a store in which each write flushes the previous write.

use coracle_driver::payload::Body;
use coracle_driver::rollback::{Rollback, StateAfter};
use coracle_driver::task::Outcome as Ended;

use super::Outcome;
use super::apply::rule;
use super::worker::{Rig, list, with_rows};

/// Commands that each begin without rows, and their results.
const SCANS: [(&str, &str); 7] = [
    ("fill t 3;erase t 000;list t", "001=0 002=0"),
    ("fill t 2;erase t 001;list t", "000=0"),
    ("fill t 1;fill u 3;clear u;count u a 1;list u", "a=1"),
    (
        "fill t 40;pop t 39;list t;count t 005 1;list t",
        "005=1 039=0",
    ),
    ("fill t 1;fill u 1;fill t 3;list t", "000=0 001=0 002=0"),
    ("count t a 1;count t a 1;list t", "a=2"),
    ("fill t 2;back t", "001=0 000=0"),
];

/// Rows of which some are recent and some in the tree.
pub(super) fn scans() -> Outcome {
    SCANS.into_iter().try_for_each(|(command, result)| {
        let is_right = Rig::with_rows()?.outcome(command, 0) == Some((list(result), false));
        rule(is_right, "rows: a scan does not give what was written")
    })?;
    // Only the first write after an image flush triggers no flush, so the deletion then flushes the row that it
    // deletes.
    let mut rig = Rig::with_rows()?;
    rig.batch(&["count t a 1"]);
    rig.checkpoint();
    rig.batch(&["count t b 1;erase t b"]);
    rule(has_first_row(&mut rig), "rows: a deleted one returns")
}

/// Writes more rows than the limit allows.
pub(super) fn room() -> Outcome {
    let outcome = Rig::with_rows()?.outcome("fill t 100", 0);
    let has_failed = matches!(outcome, Some((Ended::Failed(_), _)));
    rule(has_failed, "rows: they grow beyond their limit")
}

/// Two replicas that differ in nothing but a row.
pub(super) fn chain() -> Outcome {
    let head = |commands: [&'static str; 2]| {
        Rig::with_rows().map(|mut rig| {
            rig.batch(&commands);
            rig.chain()
        })
    };
    ["note", "emit a 1"].into_iter().try_for_each(|last| {
        let differs = head(["count t a 1;note", last])? != head(["count t a 2;note", last])?;
        rule(differs, "rows: the chain leaves them out")
    })
}

/// A restart from an image, and an upgrade.
pub(super) fn snapshots() -> Outcome {
    let mut rig = Rig::with_rows()?;
    rig.batch(&["count t a 1"]);
    rig.checkpoint();
    rig.restart();
    rule(has_first_row(&mut rig), "rows: a restart loses them")?;
    rig.host(&Body::Activate(with_rows()));
    rule(has_first_row(&mut rig), "rows: an upgrade loses them")
}

/// A restore and a rollback by replay, each after writing another row.
pub(super) fn uploads() -> Outcome {
    let mut rig = Rig::with_rows()?;
    rig.batch(&["count t a 1"]);
    let image = rig.export().map_err(|error| format!("harness: {error}"))?;
    rig.batch(&["count t b 1"]);
    let (fresh, plugin) = (false, with_rows().plugin);
    rig.host(&Body::Restore {
        image,
        fresh,
        fills_indexes: false,
    });
    rule(has_first_row(&mut rig), "rows: a restore leaves later ones")?;
    let after = rig.batch(&["count t b 1"]);
    let state = StateAfter::Replayed { image, after };
    rig.host(&Body::Rollback(Rollback { plugin, state }));
    rule(has_first_row(&mut rig), "rows: a replay leaves later ones")
}

fn has_first_row(rig: &mut Rig) -> bool {
    rig.outcome("list t", 0) == Some((list("a=1"), false))
}
