//! Deliberate bugs, injected around the Raft core, which show that the model checker can find violations.

/// A way to break a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Bug {
    /// A replica forgets its vote before the next vote request.
    VoteForgotten,
    /// A write is reported as durable too early.
    WriteAcknowledgedEarly,
    /// A leader's heartbeats count as acknowledged before they are sent.
    EchoInvented,
    /// A candidate's log is always considered up to date.
    CandidateBelieved,
    /// An acknowledgement is taken as if it came from another replica as well.
    AcknowledgementCountedTwice,
    /// A snapshot claims to cover one entry more than it does.
    SnapshotClaimsMore,
    /// A leader's lease never expires.
    LeaseNeverEnds,
    /// Every node is considered to be in a separate zone.
    ZonesMistaken,
}

impl Bug {
    /// All bugs.
    pub const ALL: [Self; 8] = [
        Self::VoteForgotten,
        Self::WriteAcknowledgedEarly,
        Self::EchoInvented,
        Self::CandidateBelieved,
        Self::AcknowledgementCountedTwice,
        Self::SnapshotClaimsMore,
        Self::LeaseNeverEnds,
        Self::ZonesMistaken,
    ];

    /// Returns the bug's name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::VoteForgotten => "vote-forgotten",
            Self::WriteAcknowledgedEarly => "write-acknowledged-early",
            Self::EchoInvented => "echo-invented",
            Self::CandidateBelieved => "candidate-believed",
            Self::AcknowledgementCountedTwice => "acknowledgement-counted-twice",
            Self::SnapshotClaimsMore => "snapshot-claims-more",
            Self::LeaseNeverEnds => "lease-never-ends",
            Self::ZonesMistaken => "zones-mistaken",
        }
    }
}
