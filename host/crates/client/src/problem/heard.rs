//! Deserializes problems, tolerating codes and outcomes from newer releases.

use serde::Deserialize;

use super::{Code, Outcome, Problem, URN};
use crate::nearest;

/// A [`Problem`] whose code has not been parsed.
#[derive(Deserialize)]
struct Heard {
    #[serde(rename = "type")]
    kind: String,
    title: String,
    status: u16,
    detail: String,
    code: String,
    #[serde(deserialize_with = "nearest::word")]
    outcome: Outcome,
    retryable: bool,
    retry_after: Option<u64>,
    hint: Option<String>,
    leader: Option<u64>,
    index: Option<u64>,
    #[serde(default)]
    details: Vec<String>,
    reply: Option<String>,
    reply_base64: Option<String>,
}

impl Heard {
    /// Returns the most specific known code that matches the outcome and status. Never returns `OutOfOrder` or
    /// `SessionEnded`, which trigger special handling in sessions.
    fn nearest_code(&self) -> Code {
        match (self.outcome, self.retryable, self.status) {
            (Outcome::Applied, ..) => Code::Refused,
            (Outcome::Unknown, true, _) => Code::OutcomeUnknown,
            (Outcome::Unknown, false, _) => Code::Internal,
            (_, true, 429) => Code::Throttled,
            (_, true, _) => Code::Unavailable,
            (.., 401) => Code::Unauthorized,
            (.., 403) => Code::Forbidden,
            (.., 404 | 410) => Code::NotFound,
            (.., 409 | 412) => Code::Conflict,
            (.., 413) => Code::TooLarge,
            (.., 429) => Code::Quota,
            (.., 507) => Code::DiskFull,
            (.., 400..500) => Code::BadRequest,
            _ => Code::Internal,
        }
    }
}

impl<'de> Deserialize<'de> for Problem {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let heard = Heard::deserialize(from)?;
        let (code, kind) = match nearest::known(&heard.code) {
            Some(code) => (code, heard.kind),
            None => (heard.nearest_code(), format!("{URN}{}", heard.code)),
        };
        Ok(Self {
            kind,
            title: heard.title,
            status: heard.status,
            detail: heard.detail,
            code,
            outcome: heard.outcome,
            retryable: heard.retryable,
            retry_after: heard.retry_after,
            hint: heard.hint,
            leader: heard.leader,
            index: heard.index,
            details: heard.details,
            reply: heard.reply,
            reply_base64: heard.reply_base64,
        })
    }
}
