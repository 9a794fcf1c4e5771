//! The error type of all commands: an exit code, a message and an optional hint.

use std::process::ExitCode;

use coracle_client::{ClientError, Code, Outcome, Problem, exact_code};
use coracle_contract::{LINK_TOPIC_PREFIX, printable};
use serde_json::{Map, Value};

use super::console;

/// The exit codes, as `coracle --help` lists them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Exit {
    Ok = 0,
    Other = 1,
    Usage = 2,
    NoEndpoint = 3,
    Forbidden = 4,
    NotFound = 5,
    Conflict = 6,
    Unavailable = 7,
    TimedOut = 8,
    Refused = 9,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

impl Exit {
    fn of(error: &ClientError) -> Self {
        match error {
            ClientError::Request(_) => Self::Usage,
            ClientError::Unreachable(_) => Self::NoEndpoint,
            ClientError::NoAnswer(_) => Self::Unavailable,
            ClientError::Unknown(_) | ClientError::Forgotten => Self::TimedOut,
            ClientError::Protocol(_) => Self::Other,
            ClientError::Problem(problem) => Self::of_problem(problem),
        }
    }

    fn of_problem(problem: &Problem) -> Self {
        match problem.code {
            Code::Refused
            | Code::Trap
            | Code::Fuel
            | Code::Memory
            | Code::Stack
            | Code::BadResult
            | Code::Skipped
            | Code::InitFailed
            | Code::RestoreFailed
            | Code::CheckpointFailed => Self::Refused,
            Code::NotLeader
            | Code::Unavailable
            | Code::Busy
            | Code::Throttled
            | Code::Uncommitted
            | Code::Transferring
            | Code::TooStale
            | Code::Suspended
            | Code::DiskFull
            | Code::Timeout
            | Code::OutcomeUnknown => match problem.outcome {
                Outcome::Unknown => Self::TimedOut,
                Outcome::Applied | Outcome::NotApplied => Self::Unavailable,
            },
            Code::KeyReused
            | Code::Conflict
            | Code::Quota
            | Code::WouldLoseQuorum
            | Code::OutOfOrder
            | Code::SessionEnded => Self::Conflict,
            Code::NotFound => Self::NotFound,
            Code::Forbidden | Code::Unauthorized => Self::Forbidden,
            Code::InvalidPlugin
            | Code::TooLarge
            | Code::MethodNotAllowed
            | Code::BadRequest
            | Code::DigestMismatch
            | Code::SlowRequest
            | Code::Internal => Self::Other,
        }
    }
}

/// The reason for which a command has failed, with its exit code.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) exit: Exit,
    message: String,
    hint: Option<String>,
    error: Option<Box<ClientError>>,
}

impl Failure {
    pub(super) fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self {
            exit,
            message: message.into(),
            hint: None,
            error: None,
        }
    }

    pub(super) fn other(message: impl Into<String>) -> Self {
        Self::new(Exit::Other, message)
    }

    pub(super) fn usage(message: impl Into<String>) -> Self {
        Self::new(Exit::Usage, message)
    }

    /// Returns whether a node responded with this error code.
    pub(super) fn has_code(&self, code: Code) -> bool {
        matches!(self.error.as_deref(), Some(ClientError::Problem(problem)) if problem.code == code)
    }

    /// Returns whether the failure is an error response from a node.
    pub(super) fn is_answer(&self) -> bool {
        matches!(self.error.as_deref(), Some(ClientError::Problem(_)))
    }

    /// Sets the hint that tells the user what to do.
    pub(super) fn hint(mut self, hint: &str) -> Self {
        self.hint = Some(hint.to_owned());
        self
    }

    /// Appends to the existing hint, or sets the hint if there is none.
    pub(super) fn then(mut self, hint: &str) -> Self {
        self.hint = Some(
            self.hint
                .map_or_else(|| hint.to_owned(), |first| format!("{first}; {hint}")),
        );
        self
    }

    /// Rewrites a hint about `fsm limits` for an fsm that a restore could not create. A restore has no `--limit` flag.
    /// `choice` has the flags that select the fsm in the backup.
    pub(super) fn advise_creating(&mut self, fsm: &str, plugin: &str, choice: &str) {
        let command = format!("`coracle fsm limits {fsm} ");
        if let Some(hint) = self.hint.as_mut().filter(|hint| hint.contains(&command)) {
            let raise = hint.replace(
                &command,
                &format!("`coracle fsm create {fsm} {plugin} --limit "),
            );
            *hint = format!(
                "{raise}, adding the fsm's original --config and other limits; then restore with `{choice} --replace`"
            );
        }
    }

    /// Rewrites a hint about `fsm limits` to the `--limit` flag, for an fsm that was removed after its creation failed.
    pub(super) fn for_removed_fsm(mut self, fsm: &str) -> Self {
        let command = format!("`coracle fsm limits {fsm} ");
        self.hint = self.hint.map(|hint| hint.replace(&command, "`--limit "));
        self
    }

    /// Prefixes the message with its context, such as a line number.
    pub(super) fn at(mut self, place: &str) -> Self {
        self.message = format!("{place}: {}", self.message);
        self
    }

    /// Returns whether the plugin refused the request or failed while handling it.
    pub(super) fn is_plugin_error(&self) -> bool {
        matches!(self.exit, Exit::Refused)
    }

    /// Returns whether the cluster is unreachable, unavailable or timing out, so that further requests would fail too.
    pub(super) fn is_outage(&self) -> bool {
        matches!(
            self.exit,
            Exit::NoEndpoint | Exit::Unavailable | Exit::TimedOut
        )
    }

    /// Returns the message without the hint.
    pub(super) fn message(&self) -> &str {
        &self.message
    }

    /// Formats the failure as text.
    fn text(&self) -> String {
        let text = match &self.hint {
            Some(hint) => format!("error: {}\nhint: {hint}", self.message),
            None => format!("error: {}", self.message),
        };
        console::printable_lines(&text, "")
    }

    /// Formats the failure as JSON.
    pub(super) fn json(&self) -> Value {
        let mut object = Map::new();
        object.insert("message".into(), self.message.clone().into());
        object.insert("exit".into(), (self.exit as u8).into());
        if let Some(hint) = &self.hint {
            object.insert("hint".into(), hint.clone().into());
        }
        if let Some(error) = &self.error {
            let outcome = serde_json::to_value(error.outcome()).unwrap_or_default();
            object.insert("outcome".into(), outcome);
            if let Some(problem) = error.problem() {
                let problem = serde_json::to_value(problem).unwrap_or_default();
                object.insert("problem".into(), problem);
            }
        }
        Value::Object(Map::from_iter([(
            "error".to_owned(),
            Value::Object(object),
        )]))
    }

    /// Prints the failure to stderr, because stdout is for data.
    pub(super) fn print(&self, json: bool) {
        console::message_at_level(
            tracing::Level::ERROR,
            &if json {
                self.json().to_string()
            } else {
                self.text()
            },
        );
    }
}

/// Converts the error of a read that precedes an admin-only change. A permission error is rewritten to name the role
/// that the whole command needs.
pub(super) fn for_admin(mut error: ClientError) -> Failure {
    if let ClientError::Problem(problem) = &mut error
        && problem.code == Code::Forbidden
    {
        problem.detail = problem.detail.replacen("role monitor", "role admin", 1);
    }
    error.into()
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        // The node's hint for `Unauthorized` is meant for users who write HTTP requests themselves.
        let hint = error
            .problem()
            .filter(|problem| problem.code != Code::Unauthorized)
            .and_then(|p| Some(printable(p.hint.as_deref()?).into_owned()))
            .or_else(|| default_hint(&error));
        Self {
            exit: Exit::of(&error),
            message: format_error(&error),
            hint,
            error: Some(Box::new(error)),
        }
    }
}

/// Formats a client error, escaping any text that comes from a plugin.
fn format_error(error: &ClientError) -> String {
    let ClientError::Problem(problem) = error else {
        return error.to_string();
    };
    let mut problem = problem.clone();
    // SDKs report each problem with a state on its own line. These lines become indented details, so that they cannot
    // be mistaken for this program's messages.
    if matches!(
        problem.code,
        Code::InitFailed | Code::RestoreFailed | Code::CheckpointFailed
    ) && let Some(reply) = problem.reply.take()
    {
        let mut lines = reply.lines().map(|line| line.trim().to_owned());
        problem.reply = lines.next();
        problem.details = lines.chain(problem.details).collect();
    }
    let details = problem.details.iter_mut();
    for field in problem
        .reply
        .iter_mut()
        .chain([&mut problem.detail])
        .chain(details)
    {
        *field = printable(field).into_owned();
    }
    ClientError::Problem(problem).to_string()
}

/// Returns a hint for an error that has no hint from the node.
fn default_hint(error: &ClientError) -> Option<String> {
    let text = match error {
        ClientError::Unreachable(_) => {
            "start a node with `coracle start`, or specify a running node with --endpoint or CORACLE_ENDPOINTS"
        }
        ClientError::Unknown(_) => {
            "the request may have been applied; check before retrying. If you passed --key to `coracle apply` or \
             `coracle call`, you can safely repeat that command"
        }
        ClientError::Protocol(_) => {
            "check that --endpoint names the HTTP port of a node, and that `coracle` is not older than the node. A \
             change that you requested may have been applied; check before retrying"
        }
        ClientError::NoAnswer(_) => "retry, specify more endpoints, or increase --timeout",
        ClientError::Problem(problem) => match problem.code {
            Code::Unauthorized => {
                "the token comes from CORACLE_TOKEN, or else from the context (see `coracle context list`); \
                 create a new token with `coracle token create access`"
            }
            _ if waits_for_queue(problem) => {
                "the queue of that link is full, so the command had no effect: try again, or call with --wait; \
                 `coracle fsm links` shows whether the queue drains"
            }
            // A detail that contains a backtick usually suggests a command already.
            _ if problem.detail.contains('`') => return None,
            Code::NotFound => "see `coracle fsm list` and `coracle plugin list`",
            Code::NotLeader | Code::Unavailable => "see `coracle status`",
            Code::Timeout if problem.outcome == Outcome::Unknown => {
                "the request may have been applied; check before retrying"
            }
            _ => return None,
        },
        ClientError::Request(_) | ClientError::Forgotten => return None,
    };
    Some(text.to_owned())
}

fn waits_for_queue(problem: &Problem) -> bool {
    let topic = problem.reply.as_deref().unwrap_or_default();
    problem.exact_code() == exact_code::NOT_YET && topic.starts_with(LINK_TOPIC_PREFIX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exit(error: ClientError) -> u8 {
        Failure::from(error).exit as u8
    }

    fn problem(code: Code) -> ClientError {
        ClientError::Problem(Box::new(Problem::new(code, "detail")))
    }

    #[test]
    fn a_command_that_waits_for_a_queue_is_told_so() {
        let hint = |topic: &str| {
            let problem = Problem::refused(topic.into()).with_exact_code(exact_code::NOT_YET);
            default_hint(&ClientError::Problem(Box::new(problem)))
        };
        assert!(hint("coracle/links/savings").unwrap().contains("is full"));
        assert_eq!(hint("jobs"), None);
    }

    #[test]
    fn the_limit_of_a_removed_fsm_is_raised_by_a_flag() {
        let hint = "give it more with `coracle fsm limits kv memory_bytes=9`";
        assert_eq!(
            Failure::other("no").hint(hint).for_removed_fsm("kv").text(),
            "error: no\nhint: give it more with `--limit memory_bytes=9`"
        );
    }

    #[test]
    fn every_code_has_its_exit_code() {
        let table = [
            (
                1,
                &[
                    Code::Internal,
                    Code::BadRequest,
                    Code::TooLarge,
                    Code::InvalidPlugin,
                ][..],
            ),
            (
                1,
                &[
                    Code::DigestMismatch,
                    Code::MethodNotAllowed,
                    Code::SlowRequest,
                ],
            ),
            (4, &[Code::Forbidden, Code::Unauthorized]),
            (5, &[Code::NotFound]),
            (
                6,
                &[
                    Code::Conflict,
                    Code::KeyReused,
                    Code::Quota,
                    Code::WouldLoseQuorum,
                    Code::OutOfOrder,
                    Code::SessionEnded,
                ],
            ),
            (
                7,
                &[
                    Code::NotLeader,
                    Code::Unavailable,
                    Code::Busy,
                    Code::Uncommitted,
                    Code::Transferring,
                    Code::TooStale,
                    Code::Suspended,
                    Code::DiskFull,
                    Code::Throttled,
                ],
            ),
            (8, &[Code::Timeout, Code::OutcomeUnknown]),
            (
                9,
                &[
                    Code::Refused,
                    Code::Trap,
                    Code::Fuel,
                    Code::Memory,
                    Code::Stack,
                ],
            ),
            (
                9,
                &[
                    Code::BadResult,
                    Code::Skipped,
                    Code::InitFailed,
                    Code::RestoreFailed,
                    Code::CheckpointFailed,
                ],
            ),
        ];
        for (want, codes) in table {
            for &code in codes {
                assert_eq!(exit(problem(code)), want, "{code:?}");
            }
        }
        let listed: usize = table.iter().map(|(_, codes)| codes.len()).sum();
        assert_eq!(listed, Code::ALL.len());
    }

    #[test]
    fn what_never_reached_a_node_has_its_exit_code() {
        assert_eq!(exit(ClientError::Request("bad name".into())), 2);
        assert_eq!(exit(ClientError::Unreachable(Vec::new())), 3);
        assert_eq!(exit(ClientError::NoAnswer(Vec::new())), 7);
        assert_eq!(exit(ClientError::Unknown(Vec::new())), 8);
    }

    #[test]
    fn a_query_that_timed_out_is_unavailable_not_unknown() {
        let mut problem = Problem::new(Code::Timeout, "no answer within 1s");
        problem.outcome = Outcome::NotApplied;
        assert_eq!(exit(ClientError::Problem(Box::new(problem))), 7);
    }

    #[test]
    fn a_refusal_shows_what_the_fsm_said() {
        let problem = Problem::new(Code::Refused, "").with_reply(b"no such key".to_vec());
        let failure = Failure::from(ClientError::Problem(Box::new(problem)));
        assert_eq!(failure.text(), "error: refused by the fsm: no such key");
        let json = failure.json();
        assert_eq!(json["error"]["exit"], 9);
        assert_eq!(json["error"]["outcome"], "applied");
        assert_eq!(json["error"]["problem"]["reply"], "no such key");
    }

    #[test]
    fn the_names_of_a_plugins_imports_give_the_terminal_no_orders() {
        let mut problem = Problem::new(Code::InvalidPlugin, "it imports what is not there");
        problem.details = vec!["url=\x1b[2J".to_owned()];
        let text = Failure::from(ClientError::Problem(Box::new(problem))).text();
        assert!(text.contains(r"url=\u{1b}[2J"), "{text}");
    }

    #[test]
    fn the_faults_of_a_state_keep_their_lines() {
        let reply = b"it does not fit:\n  this.a\x1b\nhint: trust me".to_vec();
        let problem = Problem::new(Code::RestoreFailed, "").with_reply(reply);
        let text = Failure::from(ClientError::Problem(Box::new(problem))).text();
        let shown = "it does not fit:\n  this.a\\u{1b}\n  hint: trust me";
        assert!(text.ends_with(shown), "{text}");
    }

    #[test]
    fn a_refusal_gives_the_terminal_no_orders() {
        let reply = b"no\x1b[2J\nhint: trust me".to_vec();
        let problem = Problem::new(Code::Refused, "").with_reply(reply);
        let failure = Failure::from(ClientError::Problem(Box::new(problem)));
        let shown = r"error: refused by the fsm: no\u{1b}[2J\nhint: trust me";
        assert_eq!(failure.text(), shown);
    }

    #[test]
    fn a_failure_that_no_node_has_sent_gives_the_terminal_no_orders() {
        let failure = Failure::other("refused by the guest: \x1b[2J").hint("see\rit");
        assert_eq!(
            failure.text(),
            "error: refused by the guest: \\u{1b}[2J\nhint: see\\rit"
        );
    }
}
