//! Fsm limits that are set to harmful values, deliberately or by mistake.

use crate::Expected::{Answered, Fails, Works};
use crate::{BAD_RESULT, Case, FUEL, INIT, MEMORY, at, counter, with};

/// Returns the cases with harmful limits.
pub fn limits() -> Vec<Case> {
    const NONSENSE: &str = "invalid value";
    let limited = |tries, limit: &str, expected| {
        Case::new(tries, counter()).step(&format!("fsm create h $plugin --limit {limit}"), expected)
    };
    let above = |tries, limit: &str, name| {
        limited(
            tries,
            &format!("{limit}=100000000000000"),
            Fails("bad-request", name),
        )
    };
    vec![
        above("endless fuel for a command", "command_fuel", "command_fuel"),
        above("endless fuel for a query", "query_fuel", "query_fuel"),
        above("endless fuel for the start", "start_fuel", "start_fuel"),
        above(
            "endless fuel for a snapshot",
            "state_fuel_per_mib",
            "state_fuel_per_mib",
        ),
        above(
            "more memory than there are addresses",
            "memory_bytes",
            "memory_bytes",
        ),
        above("a table without end", "table_elements", "table_elements"),
        above("commands without end", "command_bytes", "command_bytes"),
        above("replies without end", "reply_bytes", "reply_bytes"),
        above(
            "replies of a batch without end",
            "batch_reply_bytes",
            "batch_reply_bytes",
        ),
        above("snapshots without end", "snapshot_bytes", "snapshot_bytes"),
        above("log lines without end", "log_bytes", "log_bytes"),
        limited(
            "the largest number there is",
            "command_fuel=18446744073709551615",
            Fails("bad-request", "command_fuel"),
        ),
        limited(
            "a number that is too large for any",
            "command_fuel=18446744073709551616",
            Fails("usage", NONSENSE),
        ),
        limited(
            "less than nothing",
            "command_fuel=-1",
            Fails("usage", NONSENSE),
        ),
        limited(
            "a limit that nobody knows",
            "processors=2",
            Fails("bad-request", "there is no limit processors"),
        ),
        limited("no fuel for a command", "command_fuel=0", Works)
            .step("apply h a", FUEL)
            .step(
                "apply h a",
                Fails("fuel", "fsm limits mallory/h command_fuel=20000000000`"),
            )
            .step("query h g", Works)
            .step("fsm limits mallory/h command_fuel=20000000000", Works)
            .step("apply h a", Works),
        limited("no fuel for a query", "query_fuel=0", Works)
            .step("query h g", FUEL)
            .step("apply h a", Works),
        limited(
            "no fuel to start",
            "start_fuel=0",
            Fails("init-failed", "fuel"),
        ),
        limited(
            "no memory",
            "memory_bytes=0",
            Fails("init-failed", "memory"),
        ),
        limited("no tables", "table_elements=0", Answered),
        limited("no fuel for a snapshot", "state_fuel_per_mib=0", Works)
            .logical()
            .step("snapshot h", Fails("checkpoint-failed", "fuel"))
            .step("apply h a", Works)
            .step(
                "fsm limits h state_fuel_per_mib=1",
                Fails("checkpoint-failed", "fuel"),
            )
            .step(
                "fsm limits h state_fuel_per_mib=100000000000",
                Fails("bad-request", "ceilings.state_fuel_per_mib"),
            )
            .step("snapshot h", Fails("checkpoint-failed", "fuel"))
            .step("fsm limits h state_fuel_per_mib=100000000", Works)
            .step("snapshot h", Works)
            .step("apply h a", Works),
        limited("no command", "command_bytes=0", Works)
            .step("apply h a", Fails("too-large", "the limit is 0"))
            .step("apply h a", Fails("too-large", " command_bytes=1100000`")),
        limited("no reply", "reply_bytes=0", Fails("init-failed", "trap")),
        limited("no reply of a batch", "batch_reply_bytes=0", Works)
            .step("apply h a", BAD_RESULT)
            .step(
                "apply h a",
                Fails(
                    "bad-result",
                    " batch_reply_bytes=50135040 reply_bytes=16711680`",
                ),
            ),
        limited("a snapshot of a byte", "snapshot_bytes=1", Works)
            .step(
                "snapshot save h $image",
                Fails("checkpoint-failed", "too large"),
            )
            .step(
                "snapshot save h $image",
                Fails("checkpoint-failed", " snapshot_bytes="),
            )
            .step("apply h a", Works),
        limited("no log lines", "log_bytes=0", Works)
            .step("apply h l", FUEL)
            .step("apply h a", Works),
        Case::new(
            "all the fuel that can be had",
            with("", "(loop $spin (br $spin))"),
        )
        .step(
            "fsm create h $plugin --limit command_fuel=20000000000",
            Works,
        )
        .step("apply h r --timeout 5m", FUEL)
        .step("apply h a --timeout 2m", Works),
        Case::new(
            "64 commands in a group that each use nearly all of their fuel",
            nearly_all(),
        )
        .step("fsm create h $plugin", Works)
        .step("apply h --lines 64*r --concurrency 64", Works)
        .step("apply h a", Works),
        Case::new(
            "commands that fail among others that use much fuel",
            nearly_all(),
        )
        .step("fsm create h $plugin", Works)
        .step("apply h --lines 12*r --concurrency 16 &", Answered)
        .step("16 times apply h p", Answered)
        .step("apply h a", Works),
        Case::new(
            "an upgrade to a plugin that needs more memory than there is",
            counter(),
        )
        .next(counter().replacen(
            "(memory (export \"memory\") 2)",
            "(memory (export \"memory\") 64)",
            1,
        ))
        .step("fsm create h $plugin --limit memory_bytes=1000000", Works)
        .step("upgrade h $next", Fails("restore-failed", "memory"))
        .step("upgrade h $next --force", Fails("restore-failed", "memory"))
        .step("apply h a", Works),
        Case::new(
            "a setting of a hundred kilobytes",
            at(INIT, "(drop (call $mode))"),
        )
        .step("fsm create h $plugin --config mode=100000*x", Answered),
        Case::created("memory without end", counter())
            .step("apply h m", MEMORY)
            .step("apply h a", Works),
    ]
}

/// Returns a plugin whose command `r` uses nearly 40 million of the 50 million fuel units that test nodes allow.
fn nearly_all() -> String {
    with(
        "",
        "(local.set $i (i32.const 3000000))
         (loop $work (local.set $i (i32.sub (local.get $i) (i32.const 1))) (br_if $work (local.get $i)))
         (local.set $i (i32.const 0))",
    )
}
