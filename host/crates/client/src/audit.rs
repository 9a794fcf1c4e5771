//! The audit trail.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An audit record, which describes a request for an administrative change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Deed {
    /// An increasing sequence number. The record gets a new number when its outcome becomes known.
    pub number: u64,
    /// The start time of the operation, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The principal of the caller's access token.
    pub principal: String,
    /// The id of the access token.
    pub token: String,
    /// The address that the request came from.
    pub from: String,
    /// The `operationId` of the request in the OpenAPI document.
    pub operation: String,
    /// The path of the request.
    pub target: String,
    /// `ok` or an error code. Absent while the operation is running, or if its node crashed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome: Option<String>,
}

/// Response to `GET /v1/audit`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditTrail {
    /// The most recent audit records, oldest first.
    pub deeds: Vec<Deed>,
}
