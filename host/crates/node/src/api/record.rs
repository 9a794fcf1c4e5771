//! The API representation of an audit record.
//!
//! The directory stores a request's target as one string: the path, optionally followed by a space and a subject from
//! the body. Paths contain no spaces.

use coracle_client::{AuditTrail, Deed};
use schemars::JsonSchema;
use serde::Serialize;

/// An audit record, which describes a request for an administrative change.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "Deed")]
pub(crate) struct Record {
    #[serde(flatten)]
    pub(crate) deed: Deed,
    /// The affected object, such as a token or settings, if the path does not identify it.
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
}

/// Joins a path and a subject into the stored target.
pub(crate) fn stored_target(path: &str, subject: Option<&str>) -> String {
    subject.map_or_else(|| path.to_owned(), |subject| format!("{path} {subject}"))
}

impl From<Deed> for Record {
    fn from(mut deed: Deed) -> Self {
        let subject = deed.target.find(' ').map(|blank| {
            let subject = deed.target[blank + 1..].to_owned();
            deed.target.truncate(blank);
            subject
        });
        Self { deed, subject }
    }
}

/// Response to `GET /v1/audit`.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "AuditTrail")]
pub(crate) struct Records {
    /// The most recent audit records, oldest first.
    deeds: Vec<Record>,
}

impl From<AuditTrail> for Records {
    fn from(trail: AuditTrail) -> Self {
        let deeds = trail.deeds.into_iter().map(Record::from).collect();
        Self { deeds }
    }
}
