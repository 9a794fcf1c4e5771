//! The cluster health report.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Response to `GET /v1/health`. The responding node collects the report from all nodes, and needs no leader.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Health {
    /// The responding node.
    pub node: u64,
    /// The most severe condition among the findings.
    pub condition: Condition,
    /// The number of additional node failures that the cluster directory and all fsms can tolerate in the worst case.
    pub survives: u64,
    /// The number of nodes in the cluster.
    pub nodes: u64,
    /// The number of nodes that responded.
    pub answering: u64,
    /// The numbers of fsms by availability. Nodes before 0.4.0 do not report them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fsms: Option<crate::FsmCounts>,
    /// The detected problems, most severe first.
    pub findings: Vec<Finding>,
    /// The age of the newest scheduled backup that passed a test restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_verified_age_seconds: Option<u64>,
}

/// A health level, ordered from best to worst.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Condition {
    /// No problems were found.
    #[default]
    Healthy,
    /// The cluster serves all requests, but has a problem.
    Degraded,
    /// The cluster directory or an fsm cannot accept commands.
    #[serde(other)]
    Unavailable,
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unavailable => "unavailable",
        })
    }
}

/// A problem detected by the health check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Finding {
    /// The problem's severity.
    pub condition: Condition,
    /// A human-readable description of the problem.
    pub problem: String,
    /// The recommended action.
    pub remedy: String,
    /// Whether the problem concerns an application or a backup, and so does not affect whether a node can be stopped
    /// safely.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lasting: bool,
}

impl Finding {
    /// Creates a finding with `lasting` set to `false`.
    pub fn new(
        condition: Condition,
        problem: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self {
            condition,
            problem: problem.into(),
            remedy: remedy.into(),
            lasting: false,
        }
    }

    /// Sets [`lasting`](Self::lasting).
    #[must_use]
    pub fn with_lasting(self, lasting: bool) -> Self {
        Self { lasting, ..self }
    }
}
