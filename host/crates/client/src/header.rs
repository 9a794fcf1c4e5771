//! The header names and media types of the HTTP API. Names are in lower case, as HTTP libraries expect.

/// Request: commands with the same key are applied only once, as long as the fsm remembers the key.
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";
/// Response: `true` if the outcome is that of an earlier request with the same key.
pub const IDEMPOTENCY_REPLAYED: &str = "idempotency-replayed";
/// Response: the log index of the command, or the last index that the query reflects.
pub const INDEX: &str = "coracle-index";
/// Response: the term of the entry, where known.
pub const TERM: &str = "coracle-term";
/// Response: the id of the responding node.
pub const NODE: &str = "coracle-node";
/// Response: the node that leads the fsm, where known.
pub const LEADER: &str = "coracle-leader";
/// Response to a query: an upper bound on the age of the state in milliseconds, if known.
pub const STALENESS_MS: &str = "coracle-staleness-ms";
/// Request: a stale query is refused if the state is older than this, e.g. `500ms`.
pub const MAX_STALENESS: &str = "coracle-max-staleness";
/// Request: `linearizable` (default), `leader`, `lease` or `stale`. Response: the level that was provided.
pub const CONSISTENCY: &str = "coracle-consistency";
/// Request: delays a query until this log index is applied.
pub const MIN_INDEX: &str = "coracle-min-index";
/// Request: how long the server may take, e.g. `500ms`, `5s`, `1m`.
pub const TIMEOUT: &str = "coracle-timeout";

/// Request: how long the node retries a call whose method returns "not yet", e.g. `30s`.
pub const WAIT: &str = "coracle-wait";

/// Request that replaces a setting: the [`Expected`](crate::Expected) current value.
pub const EXPECTED: &str = "coracle-expected";

/// Request: `true` if the node must stop working on the request as soon as the client closes the connection.
pub const ABORT_ON_CLOSE: &str = "coracle-abort-on-close";

/// Response to a batch: the session id. Request: the session to resume.
pub const SESSION: &str = "coracle-session";
/// Request that resumes a session: the number of leading commands omitted from the body.
pub const OMITTED: &str = "coracle-omitted";
/// Request that resumes a session: `true` if no earlier request can have applied any command in the body.
pub const FIRST_ATTEMPT: &str = "coracle-first-attempt";
/// Request: resumes an event stream after the event with this id.
pub const LAST_EVENT_ID: &str = "last-event-id";
/// Response to an event subscription: the id after which the stream starts.
pub const EVENTS_AFTER: &str = "coracle-events-after";

/// The maximum length of an `Idempotency-Key`, in visible ASCII characters.
pub const MAX_KEY_BYTES: usize = 128;

/// Media type of a [`Problem`](crate::Problem).
pub const PROBLEM_MEDIA_TYPE: &str = "application/problem+json";
/// Media type of a batch with one command in each line, and of its answers.
pub const LINES_MEDIA_TYPE: &str = "application/x-ndjson";
/// Media type of a batch of packed commands, and of its answers.
pub const PACKED_MEDIA_TYPE: &str = "application/x-coracle-packed";
