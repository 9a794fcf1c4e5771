//! Messages to other fsms and to webhooks.
//!
//! [`Context::send`](crate::Context::send) sends a message, and a callback (a timer method) receives the [`Answer`].

use std::fmt;

use serde::de::{self, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

pub use serde_json::json;

use crate::Error;
use crate::json::{Arguments, Dialect, RAW_VALUE, Reader};
pub use crate::methods::context::Sent;
#[cfg(not(target_family = "wasm"))]
pub use crate::testing::network::Network;
#[cfg(not(target_family = "wasm"))]
pub use crate::testing::queues::Message;

/// The outcome of delivering a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Outcome {
    /// The receiver applied the message.
    Ok,
    /// The receiver refused the message.
    Refused,
    /// The receiver could not process the message, so the message was not applied.
    Failed,
    /// The message may or may not have been applied.
    #[serde(other)]
    Unknown,
}

/// The response to a message. The sender's callback receives it in the parameter `answer`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Answer {
    /// The name of the link.
    pub link: String,
    /// The message's id, which a webhook receives in the `webhook-id` header.
    pub id: String,
    /// Whether the message was applied.
    pub outcome: Outcome,
    /// The JSON result of the receiving fsm's method, or `null` if there is no result.
    pub result: String,
    /// A human-readable explanation, if the outcome is not `Ok`.
    pub reason: String,
    /// The HTTP status of a webhook's response, or 0 if there is no such response.
    pub status: u16,
    /// The body of a webhook's response.
    pub body: String,
    /// Whether the body or reason was truncated, or the result was omitted.
    pub truncated: bool,
}

impl Answer {
    pub(crate) fn new(outcome: Outcome, reason: &str) -> Self {
        Self {
            link: String::new(),
            id: String::new(),
            outcome,
            result: "null".to_owned(),
            reason: reason.to_owned(),
            status: 0,
            body: String::new(),
            truncated: false,
        }
    }

    /// Returns whether the message was applied.
    pub fn is_ok(&self) -> bool {
        self.outcome == Outcome::Ok
    }

    /// Returns whether the message was definitely not applied, because it was refused or failed.
    pub fn is_not_applied(&self) -> bool {
        matches!(self.outcome, Outcome::Refused | Outcome::Failed)
    }

    /// Returns `true` if the message may or may not have been applied.
    pub fn is_unknown(&self) -> bool {
        self.outcome == Outcome::Unknown
    }

    /// Deserializes the result of the receiver's method, ignoring fields that `T` lacks.
    ///
    /// # Errors
    /// Fails if the result does not match `T`.
    pub fn parse_result<'a, T: Deserialize<'a>>(&'a self) -> Result<T, Error> {
        parse("result", &self.result, Reader::of_result(&self.result))
    }

    /// Deserializes the JSON body of a webhook's response, ignoring fields that `T` lacks.
    ///
    /// # Errors
    /// Fails if the body does not match `T`.
    pub fn parse_body<'a, T: Deserialize<'a>>(&'a self) -> Result<T, Error> {
        parse(
            "body",
            &self.body,
            Reader::new(&self.body, Dialect::Command),
        )
    }

    /// Parses an answer. The result is left unparsed, so that an unexpected result cannot prevent the callback from
    /// running.
    fn read(text: &str) -> crate::json::Result<Self> {
        let mut answer = Self::new(Outcome::Unknown, "");
        let mut members = Arguments::new(text);
        while let Some(name) = members.name()? {
            match &*name {
                "link" => answer.link = members.value()?,
                "id" => answer.id = members.value()?,
                "outcome" => answer.outcome = members.value()?,
                "result" => members.pass()?.clone_into(&mut answer.result),
                "reason" => answer.reason = members.value()?,
                "status" => answer.status = members.value()?,
                "body" => answer.body = members.value()?,
                "truncated" => answer.truncated = members.value()?,
                _ => _ = members.pass()?,
            }
        }
        Ok(answer)
    }
}

/// Parses with the SDK's reader, which understands other languages' times and numbers. That reader may reject fields
/// that the receiver has added, so `serde_json` is the fallback.
fn parse<'a, T: Deserialize<'a>>(
    part: &str,
    text: &'a str,
    mut reader: Reader<'a, 'a>,
) -> Result<T, Error> {
    let read = reader.all();
    read.or_else(|error| {
        serde_json::from_str(text).map_err(|other| {
            match error.unknown_field_path(text).is_empty() {
                true => error.within(text).to_string(),
                false => other.to_string(),
            }
        })
    })
    .map_err(|why| Error::new(format!("the answer's {part} does not fit: {why}")))
}

impl<'de> Deserialize<'de> for Answer {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_newtype_struct(RAW_VALUE, RawAnswer)
    }
}

struct RawAnswer;

impl<'de> Visitor<'de> for RawAnswer {
    type Value = Answer;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the argument `answer` of a timer method")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut raw: A) -> Result<Answer, A::Error> {
        let (de::IgnoredAny, text): (_, String) = raw.next_entry()?.unwrap_or_default();
        Answer::read(&text).map_err(de::Error::custom)
    }
}
