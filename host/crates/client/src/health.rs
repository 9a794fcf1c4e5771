//! How a cluster is.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Reply of `GET /v1/health`: what the asked node finds when it asks all the others. Needs no leader.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Health {
    /// The node that was asked.
    pub node: u64,
    /// The worst of the findings.
    pub condition: Condition,
    /// How many more nodes may fail, whichever they are, before the directory or any fsm stands still.
    pub survives: u64,
    /// The nodes of the cluster.
    pub nodes: u64,
    /// Those of them that have answered.
    pub answering: u64,
    /// The numbers of fsms by availability. Nodes before 0.4.0 do not report them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fsms: Option<crate::FsmCounts>,
    /// What is wrong, the worst first.
    pub findings: Vec<Finding>,
    /// The age of the newest scheduled backup that was restored on trial.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_verified_age_seconds: Option<u64>,
}

/// How bad something is, from the best to the worst.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Condition {
    /// Nothing is wrong.
    #[default]
    Healthy,
    /// Everything serves, and something is wrong.
    Degraded,
    /// The directory or an fsm takes no commands.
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

/// Something that is wrong with a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Finding {
    /// What it makes of the cluster.
    pub condition: Condition,
    /// What it is, for people.
    pub problem: String,
    /// What to do about it.
    pub remedy: String,
    /// The finding is about an application or a backup, and says nothing of whether a node may be stopped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lasting: bool,
}

impl Finding {
    /// A problem and its remedy.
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
