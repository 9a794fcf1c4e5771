//! The gates of engine epochs: what waits for an epoch, because an older node could not read it or would compute
//! something else (docs/determinism.md). Whoever needs to know asks here, and compares no numbers.

/// Something that exists from one engine epoch on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Gate {
    /// An instruction costs what it takes.
    FairFuel,
    /// Logs and requests between nodes say who gave a command.
    Callers,
    /// The directory has access tokens, tenants and the audit trail.
    Access,
    /// Logs have sessions.
    Sessions,
    /// Checkpoints save images, and an export is an entry of its own kind.
    Images,
}

impl Gate {
    /// Whether an fsm or a node in this epoch has what is behind the gate.
    pub const fn is_open_in(self, epoch: u32) -> bool {
        let first = match self {
            Self::FairFuel | Self::Callers | Self::Access => 2,
            Self::Sessions => 3,
            Self::Images => 4,
        };
        epoch >= first
    }
}

/// Whether this is the only epoch of release 461fb13, whose forms a log in it may still have. The directory runs in no
/// epoch, and has the number 0.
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
