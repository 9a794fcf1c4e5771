//! Long-running calls, and nodes that exit during them. The neighbouring fsm must be unaffected.

use crate::Expected::{Answered, Fails, Works};
use crate::{Case, DESCRIBE, FUEL, INIT, QUERY, RESTORE, SNAPSHOT, at, counter, replaced, with};

const SPIN: &str = "(loop $spin (br $spin))";

/// The cases for nodes with the default limits, where each of these calls takes seconds.
pub fn longest_calls() -> Vec<Case> {
    vec![
        Case::new(
            "three fsms that use all of the default fuel at the same time",
            with("", SPIN),
        )
        .step("fsm create h1 $plugin", Works)
        .step("fsm create h2 $plugin", Works)
        .step("fsm create h3 $plugin", Works)
        .step("apply h1 r --timeout 5m &", FUEL)
        .step("apply h2 r --timeout 5m &", FUEL)
        .step("apply h3 r --timeout 5m", FUEL)
        .step("apply h3 a --timeout 2m", Works),
        Case::created("queries that use all of the default fuel", at(QUERY, SPIN))
            .step("2 times query h g --timeout 5m", FUEL)
            .step("apply h a", Works),
        Case::created(
            "a snapshot that uses all of the default fuel",
            at(SNAPSHOT, SPIN),
        )
        .step(
            "snapshot save h $image --timeout 10m",
            Fails("checkpoint-failed", "fuel"),
        )
        .step("apply h a", Works),
    ]
}

/// The cases for nodes that give little fuel.
pub fn slow_calls() -> Vec<Case> {
    const DEAR: &str = "fsm create h $plugin --limit command_fuel=1000000000";
    // With 240 MiB of memory the default would be minutes.
    const LITTLE_FUEL: &str = "fsm create h $plugin --limit state_fuel_per_mib=200000000";
    let spinning = || with("", SPIN);
    vec![
        // A baseline: starting this many processes at once also takes CPU time from the neighbour.
        Case::created("a hundred clients that mean no harm", counter())
            .step("100 times apply h a", Works),
        Case::new("eight commands that take as long as they may", spinning())
            .step(DEAR, Works)
            .step("8 times apply h r --timeout 3m", FUEL)
            .step("apply h a", Works),
        Case::new("six fsms that compute at the same time", spinning())
            .step("fsm create h1 $plugin", Works)
            .step("fsm create h2 $plugin", Works)
            .step("fsm create h3 $plugin", Works)
            .step("fsm create h4 $plugin", Works)
            .step("fsm create h5 $plugin", Works)
            .step("fsm create h6 $plugin", Works)
            .step("4 times apply h1 r --timeout 2m &", FUEL)
            .step("4 times apply h2 r --timeout 2m &", FUEL)
            .step("4 times apply h3 r --timeout 2m &", FUEL)
            .step("4 times apply h4 r --timeout 2m &", FUEL)
            .step("4 times apply h5 r --timeout 2m &", FUEL)
            .step("4 times apply h6 r --timeout 2m", FUEL),
        Case::created("queries that take as long as they may", at(QUERY, SPIN))
            .step("8 times query h g --timeout 2m", FUEL)
            .step("apply h a", Works),
        Case::created("queries that trap, from many clients", counter())
            .step("24 times query h p --timeout 2m", Answered)
            .step("apply h a", Works),
        Case::created("a snapshot that computes", at(SNAPSHOT, SPIN))
            .step("snapshot save h $image", Fails("checkpoint-failed", "fuel"))
            .step("apply h a", Works),
        Case::new("a snapshot of nothing, again and again", empty_writes())
            .logical()
            .step(LITTLE_FUEL, Works)
            .step("snapshot h", Fails("checkpoint-failed", "fuel"))
            .step("apply h a", Works),
        Case::new("a restore that reads nothing, again and again", counter())
            .step(LITTLE_FUEL, Works)
            .next(empty_reads())
            .step("upgrade h $next --force", Fails("restore-failed", "fuel"))
            .step("apply h a", Works),
        Case::created("an upgrade whose restore computes", counter())
            .next(at(RESTORE, SPIN))
            .step("upgrade h $next", Fails("restore-failed", "fuel"))
            .step("apply h a", Works),
        Case::new("an init that computes", at(INIT, SPIN))
            .step("fsm create h $plugin", Fails("init-failed", "fuel")),
        Case::new(
            "a describe that computes, for three clients at once",
            at(DESCRIBE, SPIN),
        )
        .step(
            "3 times plugin add $plugin",
            Fails("invalid-plugin", "fuel"),
        ),
        Case::new(
            "a node that ends in the middle of a long command",
            spinning(),
        )
        .step(DEAR, Works)
        .step("3 times apply h r --timeout 60s &", Answered)
        .step("kill 2", Works)
        .step("start 2", Works)
        .step("apply h a --timeout 60s", Works),
        Case::new(
            "a node that is stopped in the middle of a long command",
            spinning(),
        )
        .step(DEAR, Works)
        .step("3 times apply h r --timeout 60s &", Answered)
        .step("stop 3", Works)
        .step("start 3", Works)
        .step("apply h a --timeout 60s", Works),
        Case::new("all nodes end in the middle of a long command", spinning())
            .step(DEAR, Works)
            .step("3 times apply h r --timeout 60s &", Answered)
            .step("kill 1", Works)
            .step("kill 2", Works)
            .step("kill 3", Works)
            .step("start 1", Works)
            .step("start 2", Works)
            .step("start 3", Works)
            .step("apply h a --timeout 60s", Works),
        Case::new("an fsm that is removed while it computes", spinning())
            .step(DEAR, Works)
            .step("3 times apply h r --timeout 60s &", Answered)
            .step("fsm remove h", Works),
        Case::new("a hundred commands that fail", counter())
            .step("fsm create h $plugin", Works)
            .step("100 times apply h p --timeout 2m", Answered)
            .step("apply h a", Works),
        Case::new(
            "a plugin that traps in its snapshot, and fails until it is suspended",
            at(SNAPSHOT, "unreachable"),
        )
        .logical()
        .step("fsm create h $plugin", Works)
        .step("100 times apply h p --timeout 2m", Answered)
        .step("apply h a", Fails("suspended", "too many commands failed")),
    ]
}

/// Returns a plugin that makes empty writes. Its 64 MiB of memory entitle it to a large fuel budget.
fn empty_writes() -> String {
    let text = at(
        SNAPSHOT,
        "(loop $more (call $write (local.get $sink) (i32.const 0) (i32.const 0)) (br $more))",
    );
    large(&text)
}

fn empty_reads() -> String {
    let text = at(
        RESTORE,
        "(loop $more (call $read (local.get $source) (i32.const 0) (i32.const 64)) (br $more))",
    );
    large(&text)
}

fn large(text: &str) -> String {
    const SMALL: &str = "(memory (export \"memory\") 2)";
    replaced(text, SMALL, "(memory (export \"memory\") 1024)")
}
