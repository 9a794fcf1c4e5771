//! Messages to other fsms and to hooks. [`Context::send`](crate::Context::send) sends one, and a timer method takes its
//! [`Answer`].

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

/// What became of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Outcome {
    /// The message is applied.
    Ok,
    /// The receiver has said no.
    Refused,
    /// The receiver could not take it.
    Failed,
    /// The message may be applied, or not.
    #[serde(other)]
    Unknown,
}

/// What the sender is told of a message, in the parameter `answer` of a timer method.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Answer {
    /// The name of the link.
    pub link: String,
    /// The message's id, which a hook sends as `webhook-id`.
    pub id: String,
    /// Whether the message is applied.
    pub outcome: Outcome,
    /// The JSON that an fsm's method has returned, or else `null`.
    pub result: String,
    /// Why the outcome is not ok, in words for people.
    pub reason: String,
    /// A hook's HTTP status, or else 0.
    pub status: u16,
    /// The body of a hook's response.
    pub body: String,
    /// The body or reason is cut, or the result is left out.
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

    /// The message is applied.
    pub fn is_ok(&self) -> bool {
        self.outcome == Outcome::Ok
    }

    /// The message is certainly not applied: it was refused, or has failed.
    pub fn is_not_applied(&self) -> bool {
        matches!(self.outcome, Outcome::Refused | Outcome::Failed)
    }

    /// The message may be applied, or not.
    pub fn is_unknown(&self) -> bool {
        self.outcome == Outcome::Unknown
    }

    /// What the receiver's method has returned.
    ///
    /// # Errors
    /// It is of another type. Fields that the type lacks are passed over.
    pub fn parse_result<'a, T: Deserialize<'a>>(&'a self) -> Result<T, Error> {
        parse("result", &self.result, Reader::of_result(&self.result))
    }

    /// The JSON in a hook's body.
    ///
    /// # Errors
    /// As [`parse_result`](Self::parse_result).
    pub fn parse_body<'a, T: Deserialize<'a>>(&'a self) -> Result<T, Error> {
        parse(
            "body",
            &self.body,
            Reader::new(&self.body, Dialect::Command),
        )
    }

    /// The result stays a text, so that nothing that a receiver returns keeps the method from running.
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

/// The SDK's reader knows how other languages write times and numbers, but refuses a field that the receiver has added.
fn parse<'a, T: Deserialize<'a>>(
    part: &str,
    text: &'a str,
    mut reader: Reader<'a, 'a>,
) -> Result<T, Error> {
    let read = reader.all();
    read.or_else(|error| {
        serde_json::from_str(text).map_err(|other| match error.way_to_unknown(text).is_empty() {
            true => error.within(text).to_string(),
            false => other.to_string(),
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
