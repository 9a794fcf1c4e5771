//! Checks that the values in `docs/reference/limits.md` match the code.

use std::fs;

use crate::files::{File, files, none};

/// The fixed limits, grouped by source path: the start of each table row, and the name of its constant or field. The
/// first definition under the path is used, so an ambiguous name needs the exact file.
#[rustfmt::skip]
const FIXED: &[(&str, &[(&str, &str)])] = &[
    ("host/crates/backup/src/", &[("manifest of a backup", "MAX_MANIFEST_BYTES")]),
    ("host/crates/driver/src/directory/replicas", &[("replicas that an fsm", "MAX_REPLICAS")]),
    ("host/crates/client/src/placement", &[("fsms that one request", "MAX_CREATED_FSMS")]),
    ("host/crates/backup/src/s3/", &[("attempts of a request", "MAX_SPURIOUS_RETRIES")]),
    ("host/crates/driver/src/directory/verification", &[("ancestors that a restored", "MAX_ANCESTORS")]),
    ("host/crates/contract/src/message", &[
        ("bytes of a message", "MAX_MESSAGE_BYTES"),
        ("bytes of an answer's", "MAX_ANSWER_BYTES"),
    ]),
    ("host/crates/driver/src/links/", &[
        ("links on which", "MAX_OUTGOING_LINKS"),
        ("links that lead", "MAX_INCOMING_LINKS"),
        ("largest queue", "MAX_QUEUE_BYTES"),
    ]),
    ("host/crates/contract/src/schema.rs", &[("bytes of a method's", "MAX_NAME_BYTES")]),
    ("host/crates/contract/src/schema/types.rs", &[("parts of an argument", "MAX_STEPS")]),
    ("host/crates/contract/src/schema/output.rs", &[("steps per byte", "STEPS_PER_BYTE")]),
    ("host/crates/driver/src/fsm/options.rs", &[("fuel between", "checkpoint_fuel")]),
    ("host/crates/runtime/src/collection.rs", &[("fuel for", "FUEL_PER_MIB")]),
    ("host/crates/runtime/src/stage.rs", &[("memories", "memories"), ("functions", "functions")]),
    ("host/crates/node/src/output/", &[("log output that a node", "MAX_WAITING_BYTES")]),
    ("host/crates/node/src/api/http/", &[("concurrent requests on an HTTP/2", "MAX_REQUESTS")]),
    ("host/crates/node/src/api/http/failed_work.rs", &[("ids in one request", "MAX_IDS")]),
    ("host/crates/node/src/api/native.rs", &[("concurrent requests on a native", "MAX_REQUESTS")]),
    ("host/crates/contract/src/", &[
        ("size of a schema", "MAX_SCHEMA_BYTES"),
        ("bytes of a topic", "MAX_TOPIC_BYTES"),
    ]),
    ("host/crates/driver/src/", &[
        ("commands in a batch", "MAX_GROUP_COMMANDS"),
        ("bytes in a batch", "MAX_GROUP_BYTES"),
        ("idempotency keys", "SESSION_COMMANDS"),
        ("bytes of their outcomes", "SESSION_BYTES"),
        ("outcome that is kept with a key", "MAX_ARCHIVED_OUTCOME_BYTES"),
        ("sessions", "MAX_SESSIONS"),
        ("failed commands", "MAX_FAILURES"),
        ("examples of each kind of difference", "MAX_EXAMPLES"),
        ("timers in a round", "MAX_FIRED_TIMERS"),
        ("bytes of their commands", "MAX_FIRED_BYTES"),
        ("undone timers", "MAX_UNDONE_TIMERS"),
        ("failed timers", "KEPT_TIMER_FAILURES"),
        ("bytes of each failed timer's reason", "TIMER_TEXT_BYTES"),
        ("events that a sleeping", "MAX_RESIDENT_EVENT_BYTES"),
        ("unused plugins", "MAX_UNUSED_PLUGIN_BYTES"),
        ("changes in an fsm", "MAX_REVISIONS"),
        ("fields that a rollback", "MAX_FIELDS"),
        ("layers", "MAX_LAYERS"),
        ("time for which an unused upload", "UNUSED_UPLOAD_TTL"),
        ("nesting of JSON", "MAX_DEPTH"),
        ("nodes", "MAX_CLUSTER_NODES"),
        ("voters", "MAX_CLUSTER_VOTERS"),
        ("tenants", "MAX_TENANTS"),
        ("access tokens", "MAX_ACCESS_TOKENS"),
        ("tokens made", "MAX_CHILD_TOKENS"),
        ("removals and replacements of an fsm", "MAX_TOKEN_ORIGINS"),
        ("audit records", "MAX_AUDIT_RECORDS"),
        ("entries that a leader keeps", "max_catch_up_entries"),
        ("bytes of those entries", "max_catch_up_bytes"),
    ]),
    ("host/crates/runtime/src/", &[
        ("guest stack", "stack_bytes"),
        ("output of a failed call", "KEPT_BYTES"),
        ("size of a plugin", "component_bytes"),
        ("core modules", "modules"),
        ("instances of core modules", "instances"),
        ("instances of components", "component_instances"),
        ("nesting of components", "nesting"),
        ("size of one function", "body_bytes"),
        ("data for globals", "instance_bytes"),
        ("memory to compile", "MEMORY_BYTES"),
        ("processor seconds", "PROCESSOR_SECONDS"),
        ("log output of a plugin", "MAX_BYTES"),
    ]),
    ("host/crates/transport/src/", &[
        ("concurrent requests from one node", "MAX_INBOUND_REQUESTS"),
        ("bytes of those requests", "MAX_INBOUND_REQUEST_BYTES"),
    ]),
    ("host/crates/node/src/", &[
        ("removed fsms", "MAX_REMOVED_FSMS"),
        ("concurrent compilations", "MAX_COMPILATIONS"),
        ("concurrent verifications", "MAX_CHECKS"),
        ("concurrent conversions", "MAX_CONVERSIONS"),
        ("links and sessions of the console", "MAX_CONSOLE_SESSIONS"),
        ("slow commands kept for an fsm", "FSM_SLOW_RECORDS"),
        ("slow commands kept on a node", "NODE_SLOW_RECORDS"),
        ("slow commands logged in ten seconds", "MAX_LOGGED"),
        ("output kept for an fsm", "FSM_OUTPUT_BYTES"),
        ("output kept on a node", "NODE_OUTPUT_BYTES"),
        ("replay for a plan", "PLAN_TIME"),
        ("dry run of a rollback option", "TRIAL_TIME"),
        ("bundles", "MAX_BUNDLES"),
        ("concurrent [inspections]", "MAX_INSPECTIONS"),
        ("rows or timers in", "MAX_PAGE_ITEMS"),
        ("stored bytes after", "INSPECTED_PAGE_BYTES"),
        ("views for table", "MAX_NODE_VIEWS"),
        ("views of one", "MAX_TENANT_VIEWS"),
        ("idle time of a view", "VIEW_IDLE_TIMEOUT"),
        ("lifetime of a view", "MAX_VIEW_AGE"),
        ("concurrent requests for events", "MAX_REMOTE_REQUESTS"),
    ]),
    ("host/crates/node/src/api/", &[
        ("time for the head", "HEAD_TIMEOUT"),
        ("silence", "BODY_IDLE_TIMEOUT"),
        ("topics of a watch", "MAX_TOPICS"),
        ("time for which an answer", "TRANSFER_IDLE_TIMEOUT"),
        ("buffered requests", "MAX_BUFFERED_BYTES"),
        ("unread answers", "MAX_UNREAD_BYTES"),
    ]),
];

/// The files that define the defaults and the maximums of an fsm's limits.
const DEFAULTS: &str = "host/crates/contract/src/limits.rs";
const NEW_DEFAULTS: &str = "host/crates/node/src/config/defaults";
const CEILINGS: &str = "host/crates/node/src/config/ceilings.rs";

/// The files that define the two sizes from which the remaining maximums are computed.
const FRAME: &str = "host/crates/transport/src/limits.rs";
const FRAMING: &str = "host/crates/node/src/config/check.rs";

/// Parses a documented quantity, such as `1,024` or `16 MiB`, into bytes or seconds.
fn quantity(text: &str) -> Option<u64> {
    let (number, unit) = text.split_once(' ').unwrap_or((text, ""));
    let unit = match unit {
        "" | "seconds" => 1,
        "minutes" => 60,
        "KiB" => 1 << 10,
        "MiB" => 1 << 20,
        "GiB" => 1 << 30,
        _ => return None,
    };
    Some(number.replace(',', "").parse::<u64>().ok()? * unit)
}

/// Returns the value of an expression such as `16 << 20` or `Duration::from_secs(20 * 60)`.
fn evaluate(text: &str) -> Option<u64> {
    let text = text.trim_start_matches("Duration::from_secs(");
    let text = text.trim_end_matches([')', ',', ';']).replace('_', "");
    let (factors, shift) = text.split_once(" << ").unwrap_or((&text, "0"));
    let product: Option<u64> = factors
        .split(" * ")
        .map(|factor| factor.parse::<u64>().ok())
        .product();
    Some(product? << shift.parse::<u32>().ok()?)
}

/// Returns the first value of the constant or field `name` below `place`. Later values belong to tests or older
/// versions.
fn value(sources: &[File], place: &str, name: &str) -> Option<u64> {
    let sources = sources.iter().filter(|file| file.path.starts_with(place));
    let mut lines = sources.flat_map(|file| file.text.lines());
    lines.find_map(|line| {
        let line = line
            .split_once("const ")
            .map_or(line.trim(), |parts| parts.1);
        let rest = line.strip_prefix(name)?;
        let rest = rest.strip_prefix(": ").or(rest.strip_prefix(" = "))?;
        evaluate(rest.rsplit(" = ").next()?)
    })
}

#[test]
fn each_row_of_the_table_of_limits_has_the_value_of_the_code() {
    let page =
        fs::read_to_string(crate::root().join("docs/reference/limits.md")).expect("the page");
    let sources = files(&[".rs"]);
    let set = |place: &str, name: &str| value(&sources, place, name);
    let agree = |value: Option<u64>, shown: &str| value.is_some() && value == quantity(shown);
    let frame = set(FRAME, "MAX_FRAME_BYTES").expect("the size of a frame");
    let message = frame - set(FRAMING, "FRAMING_BYTES").expect("the size of its framing");
    let is_right = |what: &str, shown: &str| {
        if let Some((default, ceiling)) = shown.split_once(", up to ") {
            let name = what.split('`').nth(1).unwrap_or(what);
            // The field has the name under which the limit is stored.
            let name = &name.replace("batch_", "group_");
            return agree(set(NEW_DEFAULTS, name).or(set(DEFAULTS, name)), default)
                && agree(set(CEILINGS, name).or(Some(message)), ceiling);
        }
        FIXED.iter().any(|(place, rows)| {
            let mut rows = rows.iter().filter(|(row, _)| what.starts_with(row));
            rows.any(|(_, name)| agree(set(place, name), shown))
        })
    };
    let rows = page.lines().filter_map(|line| {
        let cells = line.strip_prefix("| ")?.strip_suffix(" |")?;
        cells.split_once(" | ")
    });
    let rows: Vec<_> = rows.skip(1).collect();
    assert!(!rows.is_empty(), "the page has a table");
    let wrong = rows.iter().filter(|(what, shown)| !is_right(what, shown));
    let wrong = wrong
        .map(|(what, shown)| format!("docs/reference/limits.md: {what}: not {shown} in the code"));
    none(wrong.collect());
}
