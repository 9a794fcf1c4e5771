//! Headers of the HTTP interface, in lower case as HTTP libraries want them.

/// Request: makes an apply exactly-once within the fsm's session window.
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";
/// Reply: `true` if the outcome is that of an earlier request with the same key.
pub const IDEMPOTENCY_REPLAYED: &str = "idempotency-replayed";
/// Reply: the log index at which the command was applied, or which a query has seen.
pub const INDEX: &str = "coracle-index";
/// Reply: the term of the entry, where known.
pub const TERM: &str = "coracle-term";
/// Reply: the node that has answered.
pub const NODE: &str = "coracle-node";
/// Reply: the node that leads the fsm, where known.
pub const LEADER: &str = "coracle-leader";
/// Reply to a query: how old its state may be, in milliseconds, where that is known.
pub const STALENESS_MS: &str = "coracle-staleness-ms";
/// Request: a stale query is refused if the state is older than this, e.g. `500ms`.
pub const MAX_STALENESS: &str = "coracle-max-staleness";
/// Request: `linearizable` (default), `leader`, `lease` or `stale`; reply: which was given.
pub const CONSISTENCY: &str = "coracle-consistency";
/// Request: answer a query only once this index is applied.
pub const MIN_INDEX: &str = "coracle-min-index";
/// Request: how long the server may take, e.g. `500ms`, `5s`, `1m`.
pub const TIMEOUT: &str = "coracle-timeout";

/// Request: if the method says "not yet", the node tries the command again for so long, e.g. `30s`.
pub const WAIT: &str = "coracle-wait";

/// Reply to a batch: its session. Request: go on with that session.
pub const SESSION: &str = "coracle-session";
/// Request that goes on with a session: so many of its first commands are not in the body.
pub const OMITTED: &str = "coracle-omitted";
/// Request that goes on with a session: `true` if no earlier request can have applied a command of the body.
pub const FIRST_ATTEMPT: &str = "coracle-first-attempt";
/// Request: follow the events after this one.
pub const LAST_EVENT_ID: &str = "last-event-id";
/// Reply to following events: the id after which the stream begins.
pub const EVENTS_AFTER: &str = "coracle-events-after";

/// Longest `Idempotency-Key`, in bytes of visible ASCII.
pub const MAX_KEY_BYTES: usize = 128;

/// Media type of a [`Problem`](crate::Problem).
pub const PROBLEM_MEDIA_TYPE: &str = "application/problem+json";
/// Media type of a batch with one command in each line, and of its answers.
pub const LINES_MEDIA_TYPE: &str = "application/x-ndjson";
/// Media type of a batch of packed commands, and of its answers.
pub const PACKED_MEDIA_TYPE: &str = "application/x-coracle-packed";
