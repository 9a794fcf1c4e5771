//! Whether fsms accept commands, and whether they have all their replicas.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Client, ClientError, check_fsm_name};

impl Client {
    /// Returns the availability of one fsm, or of all fsms that the token covers. The request needs no leader.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]. Nodes before 0.4.0 answer `not-found`.
    pub async fn availability(&self, fsm: Option<&str>) -> Result<AvailabilityList, ClientError> {
        let Some(name) = fsm else {
            return self.get("/v1/availability".into()).await;
        };
        check_fsm_name(name).map_err(|error| ClientError::Request(error.to_string()))?;
        self.get(format!("/v1/availability?fsm={name}")).await
    }
}

/// Response to `GET /v1/availability`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct AvailabilityList {
    /// The fsms, sorted by name. Fsms that are being removed are not listed.
    pub fsms: Vec<FsmAvailability>,
}

impl AvailabilityList {
    /// Looks up an fsm by name.
    pub fn get(&self, name: &str) -> Option<&FsmAvailability> {
        let position = self
            .fsms
            .binary_search_by(|fsm| fsm.name.as_str().cmp(name));
        self.fsms.get(position.ok()?)
    }

    /// Counts the fsms by availability.
    pub fn counts(&self) -> FsmCounts {
        self.fsms.iter().map(|fsm| fsm.availability).collect()
    }
}

/// The condition of an fsm across all its replicas.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FsmAvailability {
    /// The name of the fsm.
    pub name: String,
    /// Whether the fsm's replicas are able to accept commands. A pause does not affect this.
    pub availability: Availability,
    /// Whether an operator has paused the fsm, so that it refuses new commands.
    #[serde(default)]
    pub paused: bool,
    /// A human-readable explanation. Absent if the fsm is `available`.
    pub reason: Option<String>,
    /// The nodes with voting replicas, including unreachable nodes but excluding witnesses.
    pub nodes: Vec<u64>,
    /// The number of voting replicas that are reachable, up to date and able to store commands.
    pub replicas: u64,
    /// How many voting replicas the fsm should have.
    pub wanted_replicas: u64,
    /// How many more nodes may fail before the fsm becomes unavailable.
    pub survives: u64,
}

/// Whether an fsm accepts commands.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Availability {
    /// The fsm accepts commands, and all its replicas work.
    Available,
    /// The fsm accepts commands, but has fewer working replicas than it should.
    UnderReplicated,
    /// The fsm accepts no commands.
    Unavailable,
    /// The state of the replicas could not be determined.
    #[default]
    #[serde(other)]
    Unknown,
}

impl fmt::Display for Availability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Available => "available",
            Self::UnderReplicated => "under_replicated",
            Self::Unavailable => "unavailable",
            Self::Unknown => "unknown",
        })
    }
}

/// Numbers of fsms by availability.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FsmCounts {
    /// The sum of the other fields.
    pub total: u64,
    /// Fsms that accept commands and have all their replicas.
    pub available: u64,
    /// Fsms that accept commands, but lack a working replica.
    pub under_replicated: u64,
    /// Fsms that accept no commands.
    pub unavailable: u64,
    /// Fsms whose state could not be determined.
    pub unknown: u64,
}

impl FromIterator<Availability> for FsmCounts {
    fn from_iter<I: IntoIterator<Item = Availability>>(fsms: I) -> Self {
        let mut counts = Self::default();
        for availability in fsms {
            counts.total += 1;
            match availability {
                Availability::Available => counts.available += 1,
                Availability::UnderReplicated => counts.under_replicated += 1,
                Availability::Unavailable => counts.unavailable += 1,
                Availability::Unknown => counts.unknown += 1,
            }
        }
        counts
    }
}

impl fmt::Display for FsmCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} available, {} under-replicated, {} unavailable",
            self.available, self.under_replicated, self.unavailable
        )?;
        match self.unknown {
            0 => Ok(()),
            unknown => write!(f, ", {unknown} unknown"),
        }
    }
}
