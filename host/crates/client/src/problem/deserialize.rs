//! Deserializes problems, tolerating codes and outcomes from newer releases.

use serde::Deserialize;

use super::{Code, Outcome, Problem, URN};
use crate::nearest;

/// A [`Problem`] whose code has not been parsed.
#[derive(Deserialize)]
struct RawProblem {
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

impl RawProblem {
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
        let raw = RawProblem::deserialize(from)?;
        let (code, kind) = match nearest::known(&raw.code) {
            Some(code) => (code, raw.kind),
            None => (raw.nearest_code(), format!("{URN}{}", raw.code)),
        };
        Ok(Self {
            kind,
            title: raw.title,
            status: raw.status,
            detail: raw.detail,
            code,
            outcome: raw.outcome,
            retryable: raw.retryable,
            retry_after: raw.retry_after,
            hint: raw.hint,
            leader: raw.leader,
            index: raw.index,
            details: raw.details,
            reply: raw.reply,
            reply_base64: raw.reply_base64,
        })
    }
}
