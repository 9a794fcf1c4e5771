//! Feature gates by engine epoch (docs/internals/determinism.md).
//!
//! A gated feature is one that older nodes could not read or would compute differently. Use these gates instead of
//! comparing epoch numbers.
//!
//! An engine *epoch* is a numbered, immutable set of rules for running plugins, under which old logs replay
//! identically.

/// A feature that is available from a certain engine epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Gate {
    /// Each instruction's fuel is weighted by its cost.
    FairFuel,
    /// Log entries and requests between nodes include a command's caller.
    Callers,
    /// The directory has access tokens, tenants and the audit trail.
    Access,
    /// Logs have sessions.
    Sessions,
    /// Checkpoints save images, and an export is an entry of its own kind.
    Images,
}

impl Gate {
    /// Returns true if the feature is available in `epoch`.
    pub const fn is_open_in(self, epoch: u32) -> bool {
        let first = match self {
            Self::FairFuel | Self::Callers | Self::Access => 2,
            Self::Sessions => 3,
            Self::Images => 4,
        };
        epoch >= first
    }
}

/// Returns true for epoch 1, the only epoch of the first release (commit 461fb13). Logs in this epoch may still use
/// that release's formats. The cluster directory has no epoch, and uses the number 0.
pub const fn is_first_epoch(epoch: u32) -> bool {
    epoch == 1
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of all releases go by these numbers.
    #[test]
    fn each_gate_opens_in_its_epoch() {
        use Gate::{Access, Callers, FairFuel, Images, Sessions};
        let first = |gate: Gate| (0..9).find(|epoch| gate.is_open_in(*epoch));
        let gates = [FairFuel, Callers, Access, Sessions, Images];
        assert_eq!(gates.map(first), [2, 2, 2, 3, 4].map(Some));
    }
}
