//! The cluster version, which decides whether a cluster follows the replicated rules of 0.4 or of 0.5.
//!
//! The directory records the adoption as [`Feature::Version5`](crate::features::Feature::Version5). From then on,
//! leaders [stamp](crate::payload::stamp) their entries, and each fsm switches for good at its first stamped entry.
//! Until the adoption nothing is written that 0.4 cannot read, so every node can still be downgraded.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use coracle_proto::NodeId;
use serde::{Deserialize, Serialize};

/// How long all members must have run this release without a restart before the cluster adopts its version.
pub const ADOPT_AFTER: Duration = Duration::from_secs(10 * 60);

/// A set of replicated rules. Snapshots store it, so add new variants at the end.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ClusterVersion {
    /// The rules of 0.4 and of all releases before it.
    #[default]
    V0_4,
    V0_5,
}

impl ClusterVersion {
    /// The version that this release adopts.
    pub const NEWEST: Self = Self::V0_5;
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::V0_4 => "0.4",
            Self::V0_5 => "0.5",
        })
    }
}

/// What a member says about adopting the newest version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Readiness {
    /// The member runs an earlier release.
    Older,
    /// The member did not answer. It may return with an earlier release.
    Unreachable,
    /// An operator has delayed the adoption.
    Delayed,
    /// The member has run this release for so long.
    Running(Duration),
}

/// Returns the time until the cluster adopts the newest version by itself, or `None` while a member prevents that.
pub fn time_until_adoption(members: &BTreeMap<NodeId, Readiness>) -> Option<Duration> {
    let waits = members.values().map(|readiness| match readiness {
        Readiness::Running(uptime) => Some(ADOPT_AFTER.saturating_sub(*uptime)),
        Readiness::Older | Readiness::Unreachable | Readiness::Delayed => None,
    });
    waits.collect::<Option<Vec<_>>>()?.into_iter().max()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn time_until(members: &[Readiness]) -> Option<Duration> {
        time_until_adoption(&(1..).map(NodeId).zip(members.iter().copied()).collect())
    }

    #[test]
    fn the_member_that_started_last_decides_the_time() {
        let (old, minute) = (Readiness::Running(ADOPT_AFTER * 9), Duration::from_secs(60));
        assert_eq!(time_until(&[old, old]), Some(Duration::ZERO));
        assert_eq!(
            time_until(&[old, Readiness::Running(minute), old]),
            Some(ADOPT_AFTER - minute)
        );
    }

    #[test]
    fn one_member_can_prevent_the_adoption() {
        let old = Readiness::Running(ADOPT_AFTER);
        for other in [Readiness::Older, Readiness::Unreachable, Readiness::Delayed] {
            assert_eq!(time_until(&[old, other, old]), None, "{other:?}");
        }
        assert_eq!(time_until(&[]), None, "the cluster is not founded");
    }
}
