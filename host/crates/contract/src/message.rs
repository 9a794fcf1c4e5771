//! The messages that a machine sends on links, and their answers (docs/reference/contract-messages.md).
//!
//! A value that is *part of the semantics* affects replicated results, so it must be the same on all nodes and in all
//! releases. A *link* is a queue of messages from an fsm to another fsm or to a webhook (a *hook*).

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{MethodKind, Schema, method_of, well_formed};

/// The maximum size of a message's command or callback. This and the next two constants are part of the semantics.
pub const MAX_MESSAGE_BYTES: usize = 256 << 10;

/// The maximum size of an answer's result, reason or body.
pub const MAX_ANSWER_BYTES: usize = 64 << 10;

/// The maximum length of a link's name.
pub const MAX_LINK_NAME_BYTES: usize = 64;

/// The prefix of the topic on which commands wait for queue space. The link's name follows.
pub const LINK_TOPIC_PREFIX: &str = "coracle/links/";

/// The prefix of a message's caller. The sender's name follows.
pub const FSM_CALLER_PREFIX: &str = "fsm:";

/// Follows the method name in an answer's timer. It is unambiguous because no SDK writes a space after a brace.
const ANSWER_MARK: &str = r#" { "answer":{"link":""#;

/// A call that a command sends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    pub link: Bytes,
    pub command: Bytes,
    pub callback: Option<Callback>,
}

/// The call of a timer method that takes the answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Callback {
    /// The encoded call, without the argument `answer`.
    #[serde(with = "serde_bytes")]
    pub command: Vec<u8>,
    /// Whether the callback also receives `ok` answers.
    pub takes_success: bool,
}

/// Why a command cannot send a message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    #[error("the fsm has no link {0:?}: make one with `coracle fsm link`")]
    NoLink(String),
    #[error("{0:?} cannot take an answer: declare it as a timer's method")]
    NoTimerMethod(String),
    #[error("a message has {0} bytes, and may have {MAX_MESSAGE_BYTES}: send it in parts")]
    TooLarge(usize),
    #[error(
        "it sends {bytes} bytes on the link {link:?}, whose queue holds {limit}: raise that with `coracle fsm link --queue-bytes`"
    )]
    LargerThanQueue {
        link: String,
        bytes: u64,
        limit: u64,
    },
    #[error("only the host sets and cancels the timer of an answer")]
    ForgedAnswer,
}

/// The outcome of a message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MessageOutcome {
    #[default]
    Ok,
    /// The receiver refused the message, which was definitely not applied.
    Refused,
    /// The receiver could not process the message, which was definitely not applied.
    Failed,
    /// The message may have been applied.
    Unknown,
}

/// The answer that a message's sender receives.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageAnswer {
    pub outcome: MessageOutcome,
    /// The JSON result. It is private because only valid JSON may be spliced into the callback's arguments.
    result: Option<String>,
    pub reason: String,
    pub status: u16,
    pub body: String,
    pub truncated: bool,
}

/// Whether a link may have this name.
pub fn is_link_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
    (1..=MAX_LINK_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_allowed)
}

/// Returns the link's name if `timer` delivers an answer.
pub fn answered_link(timer: &[u8]) -> Option<&str> {
    let rest = timer[method_of(timer).len()..].strip_prefix(ANSWER_MARK.as_bytes())?;
    let name = str::from_utf8(rest.split(|byte| *byte == b'"').next()?).ok()?;
    is_link_name(name).then_some(name)
}

/// Returns true if `call` names a timer method. Other kinds cannot take answers, because clients could forge them.
pub fn takes_answers(schema: Option<&Schema>, call: &[u8]) -> bool {
    let method = schema.and_then(|schema| schema.method(method_of(call)));
    method.is_some_and(|method| method.kind == MethodKind::Timer)
}

impl Message {
    /// Returns the size of the command and the callback in bytes.
    pub fn size(&self) -> usize {
        self.command.len()
            + self
                .callback
                .as_ref()
                .map_or(0, |callback| callback.command.len())
    }

    /// Validates the message and returns its link's name. Does not check that the link exists.
    ///
    /// # Errors
    /// Fails if a machine with this schema cannot send the message.
    pub fn check(&self, schema: Option<&Schema>) -> Result<&str, SendError> {
        let shown = |name: &[u8]| truncated_text(name, 2 * MAX_LINK_NAME_BYTES);
        let callback = self.callback.as_ref().map(|callback| &callback.command[..]);
        let largest = self.command.len().max(callback.map_or(0, <[u8]>::len));
        if largest > MAX_MESSAGE_BYTES {
            return Err(SendError::TooLarge(largest));
        }
        if let Some(call) = callback.filter(|call| !takes_answers(schema, call)) {
            return Err(SendError::NoTimerMethod(shown(method_of(call))));
        }
        let name = str::from_utf8(&self.link).ok();
        name.filter(|name| is_link_name(name))
            .ok_or_else(|| SendError::NoLink(shown(&self.link)))
    }
}

impl Callback {
    /// Whether the callback is called for this outcome.
    pub fn takes(&self, outcome: MessageOutcome) -> bool {
        self.takes_success || outcome != MessageOutcome::Ok
    }

    /// Encodes the timer that delivers an answer. The id keeps two equal callbacks from merging into one timer.
    pub fn timer(&self, link: &str, id: &str, answer: &MessageAnswer) -> Vec<u8> {
        debug_assert!(
            is_link_name(link),
            "a link name must not need JSON escaping"
        );
        let method = method_of(&self.command);
        let arguments = self.command[method.len()..].trim_ascii();
        let rest = arguments.strip_prefix(b"{").unwrap_or(arguments);
        let (comma, rest): (_, &[u8]) = match rest.trim_ascii() {
            b"" | b"}" => ("", b"}"),
            rest => (",", rest),
        };
        let [id, reason, body] = [id, &answer.reason, &answer.body].map(Value::from);
        let answer = format!(
            r#"{ANSWER_MARK}{link}","id":{id},"outcome":"{}","result":{},"reason":{reason},"status":{},"body":{body},"truncated":{}}}{comma}"#,
            answer.outcome.name(),
            answer.result().unwrap_or("null"),
            answer.status,
            answer.truncated,
        );
        [method, answer.as_bytes(), rest].concat()
    }
}

impl MessageOutcome {
    pub const ALL: [Self; 4] = [Self::Ok, Self::Refused, Self::Failed, Self::Unknown];

    /// Returns the outcome's name, as used in the manual.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Refused => "refused",
            Self::Failed => "failed",
            Self::Unknown => "unknown",
        }
    }
}

impl MessageAnswer {
    /// Creates the answer for a method that returned `result`.
    pub fn ok(result: &[u8]) -> Self {
        let result = (result.len() <= MAX_ANSWER_BYTES).then(|| well_formed(result));
        // Two enclosing lists match the result's depth in the arguments, where a parser may limit nesting.
        let is_json = |bytes: &[u8]| {
            let nested = [b"[[", bytes, b"]]"].concat();
            serde_json::from_slice::<serde::de::IgnoredAny>(bytes).is_ok()
                && serde_json::from_slice::<Value>(&nested).is_ok()
        };
        let result = result.filter(|json| is_json(json));
        Self {
            truncated: result.is_none(),
            result: result.map(|json| String::from_utf8_lossy(&json).into_owned()),
            ..Self::default()
        }
    }

    /// Creates an answer with only an outcome and a reason.
    pub fn because(outcome: MessageOutcome, reason: impl AsRef<[u8]>) -> Self {
        let reason = reason.as_ref();
        Self {
            outcome,
            reason: truncated_text(reason, MAX_ANSWER_BYTES),
            truncated: reason.len() > MAX_ANSWER_BYTES,
            ..Self::default()
        }
    }

    /// Creates the answer for a hook's HTTP response.
    pub fn of_response(outcome: MessageOutcome, status: u16, body: &[u8]) -> Self {
        Self {
            outcome,
            result: None,
            reason: match outcome {
                MessageOutcome::Ok => String::new(),
                _ => format!("the server has answered {status}"),
            },
            status,
            body: truncated_text(body, MAX_ANSWER_BYTES),
            truncated: body.len() > MAX_ANSWER_BYTES,
        }
    }

    /// The JSON that the receiver's method has returned.
    pub fn result(&self) -> Option<&str> {
        self.result.as_deref()
    }

    /// Turns a refusal or failure into `unknown`, because an earlier attempt may have been delivered.
    pub fn in_doubt(mut self) -> Self {
        if matches!(
            self.outcome,
            MessageOutcome::Refused | MessageOutcome::Failed
        ) {
            self.outcome = MessageOutcome::Unknown;
            self.reason
                .push_str(", but an earlier try may have arrived");
        }
        self
    }

    /// Returns the total size of the result, reason and body.
    pub fn size(&self) -> usize {
        self.result().map_or(0, str::len) + self.reason.len() + self.body.len()
    }
}

fn truncated_text(bytes: &[u8], max_bytes: usize) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(max_bytes)]).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(callback: &str, answer: &MessageAnswer) -> Value {
        let callback = Callback {
            command: callback.into(),
            takes_success: true,
        };
        let timer = callback.timer("savings", "msg_1", answer);
        assert_eq!(answered_link(&timer), Some("savings"));
        serde_json::from_slice(timer.strip_prefix(b"refund ").expect("its method")).expect("JSON")
    }

    #[test]
    fn an_answer_joins_the_arguments_of_its_callback() {
        for callback in ["refund", "refund {}", "refund { }", r#"refund {"n":5}"#] {
            let all = arguments(callback, &MessageAnswer::ok(b"[7]"));
            assert_eq!(all["answer"]["result"][0], 7);
            assert_eq!(all["n"] == 5, callback.contains('5'));
        }
    }

    #[test]
    fn no_receiver_can_add_an_argument() {
        let forged = br#"1},"n":9,"x":{"y":"""#;
        let deep = ["[".repeat(127), "]".repeat(127)].concat();
        for result in [
            forged,
            &b"1],[2"[..],
            b"1,2",
            b"",
            b"\"\xff\"",
            deep.as_bytes(),
        ] {
            let all = arguments("refund", &MessageAnswer::ok(result));
            assert_eq!(all["answer"]["truncated"], true);
            assert_eq!(all["n"], Value::Null);
        }
        let response = MessageAnswer::of_response(MessageOutcome::Ok, 200, forged);
        let body = &arguments("refund", &response)["answer"]["body"];
        assert_eq!(body.as_str().map(str::as_bytes), Some(&forged[..]));
    }

    #[test]
    fn a_timer_of_an_sdk_is_no_answer() {
        assert_eq!(answered_link(br#"refund {"answer":{"link":"a"}}"#), None);
    }
}
