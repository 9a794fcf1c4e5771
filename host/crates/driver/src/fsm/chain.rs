//! The *outcome chain*: a running hash over the results of all applied entries.
//!
//! Its value after an entry is the *head*. Two replicas that have different heads at the same index have diverged.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. A *verdict* is the replicated result of a
//! command: its outcome, or the reason why it did not run. An engine *epoch* is a numbered, immutable set of rules for
//! running plugins, under which old logs replay identically.

use std::collections::VecDeque;

use coracle_contract::Digest;
use coracle_proto::Index;
use serde::{Deserialize, Serialize};

use super::verdict::Verdict;
use crate::Hasher;
use crate::task::{Outcome, Step};

/// Heads at multiples of this index are kept.
pub const CHAIN_INTERVAL: Index = 256;

/// The maximum number of recent heads to retain.
pub const CHAIN_KEPT: usize = 64;

/// The head of the chain at one index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainHead {
    /// The log index.
    pub index: Index,
    /// The head after the entry at `index`.
    pub head: Digest,
}

impl ChainHead {
    /// Combines a head with an image's digest, for comparison between replicas. The chain itself continues without that
    /// digest, which is computed later.
    pub(super) fn with_image(index: Index, head: &Digest, image: &Digest) -> Self {
        let head = Hasher::digest(&[&head.0, &image.0]);
        Self { index, head }
    }
}

/// An entry's contribution to the chain, in addition to its verdicts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ChainLink {
    Plain,
    /// The digest of the portable snapshot that the entry saved.
    State(Digest),
    /// The entry saved an image, whose digest is computed later.
    Image,
    /// No contribution. Failures are hashed in the encoding of engine epoch 1.
    FirstEpoch,
    /// The digest of the entry's changes to timers and events, and of the resulting rows.
    Effects(u64),
}

impl ChainLink {
    /// Mixes in the checksum of the rows after the entry.
    pub(super) fn with_rows(self, sum: u64) -> Self {
        match self {
            Self::Plain if sum != 0 => Self::Effects(sum),
            Self::Effects(digest) => Self::Effects(digest ^ sum),
            other => other,
        }
    }

    pub(super) fn is_checkpoint(self) -> bool {
        matches!(self, Self::State(_) | Self::Image)
    }
}

/// `head = sha256(head before, index, verdicts, digest of the state if it is a checkpoint)`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Chain {
    head: Digest,
    recent: VecDeque<ChainHead>,
}

impl Chain {
    pub(super) fn new() -> Self {
        Self {
            head: Digest([0; 32]),
            recent: VecDeque::new(),
        }
    }

    pub(super) fn head(&self) -> Digest {
        self.head
    }

    pub(super) fn recent(&self) -> impl Iterator<Item = ChainHead> {
        self.recent.iter().copied()
    }

    /// Appends an entry. Returns the new head, unless it must be combined [with an image](ChainHead::with_image).
    pub(super) fn append(
        &mut self,
        index: Index,
        verdicts: &[Verdict],
        link: ChainLink,
    ) -> Option<ChainHead> {
        match link {
            ChainLink::Plain => self.push(index, verdicts, None),
            ChainLink::State(digest) => self.push(index, verdicts, Some(&digest)),
            ChainLink::Effects(digest) => {
                let digest = Hasher::digest(&[&digest.to_le_bytes()]);
                self.push(index, verdicts, Some(&digest));
            }
            ChainLink::Image => self.push_history_point(index),
            ChainLink::FirstEpoch => self.push_in_first_epoch(index, verdicts),
        }
        let head = self.head;
        (link != ChainLink::Image).then_some(ChainHead { index, head })
    }

    pub(super) fn push(&mut self, index: Index, verdicts: &[Verdict], state: Option<&Digest>) {
        self.link(index, verdicts, state, hash_verdict);
        self.retain_head(index);
    }

    /// Appends a checkpoint, upgrade or restore that saved nothing in engine epoch 1. The failed step is hashed by
    /// name, to match snapshots from the release that had only that epoch.
    fn push_in_first_epoch(&mut self, index: Index, verdicts: &[Verdict]) {
        self.link(index, verdicts, None, hash_verdict_by_name);
        self.retain_head(index);
    }

    /// Appends an entry that saved an image. The head is not retained, because a replica that loads it from a later
    /// snapshot would report it without the image's digest.
    pub(super) fn push_history_point(&mut self, index: Index) {
        self.link(index, &[Verdict::DONE], None, hash_verdict);
    }

    fn link(
        &mut self,
        index: Index,
        verdicts: &[Verdict],
        state: Option<&Digest>,
        hash: fn(&mut Hasher, &Verdict),
    ) {
        let mut hasher = Hasher::default();
        hasher.update(self.head.0);
        hasher.update(index.to_le_bytes());
        hasher.update((verdicts.len() as u32).to_le_bytes());
        for verdict in verdicts {
            hash(&mut hasher, verdict);
        }
        match state {
            Some(digest) => {
                hasher.update([1]);
                hasher.update(digest.0);
            }
            None => hasher.update([0]),
        }
        self.head = hasher.finish();
    }

    fn retain_head(&mut self, index: Index) {
        if !index.is_multiple_of(CHAIN_INTERVAL) {
            return;
        }
        while self.recent.len() >= CHAIN_KEPT {
            self.recent.pop_front();
        }
        self.recent.push_back(ChainHead {
            index,
            head: self.head,
        });
    }
}

fn hash_verdict(hasher: &mut Hasher, verdict: &Verdict) {
    match verdict {
        Verdict::Applied(outcome) => {
            hasher.update([0]);
            hash_outcome(hasher, outcome);
        }
        Verdict::Replayed { position, outcome } => {
            hasher.update([1]);
            hasher.update(position.index.to_le_bytes());
            hash_outcome(hasher, outcome);
        }
        Verdict::KeyReused => hasher.update([2]),
        Verdict::Suspended => hasher.update([3]),
        Verdict::TooLarge { bytes, limit } => {
            hasher.update([4]);
            hasher.update(bytes.to_le_bytes());
            hasher.update(limit.to_le_bytes());
        }
        Verdict::NotRunning => hasher.update([5]),
        Verdict::Retired => hasher.update([6]),
        Verdict::OutOfOrder => hasher.update([7]),
        Verdict::SessionEnded => hasher.update([8]),
        Verdict::Forgotten { .. } => hasher.update([9]),
        Verdict::Frozen => hasher.update([10]),
        Verdict::KeysFull { .. } => hasher.update([20]),
        Verdict::Paused => hasher.update([23]),
    }
}

fn hash_verdict_by_name(hasher: &mut Hasher, verdict: &Verdict) {
    let Verdict::Applied(Outcome::HostEntryFailed {
        step,
        class,
        message,
    }) = verdict
    else {
        return hash_verdict(hasher, verdict);
    };
    let (name, message): (&[u8], &[u8]) = match step {
        Step::Init => (b"init", message),
        Step::Apply => (b"apply", message),
        Step::Snapshot => (b"snapshot", message),
        Step::Restore => (b"restore", message),
        Step::Begin => (
            b"restore",
            b"commands were applied before it could begin from the snapshot",
        ),
    };
    hasher.update([0, 4, class.map_or(u8::MAX, |class| class as u8)]);
    hash_bytes(hasher, 0, name);
    hash_bytes(hasher, 0, message);
}

fn hash_outcome(hasher: &mut Hasher, outcome: &Outcome) {
    match outcome {
        Outcome::Ok(bytes) => hash_bytes(hasher, 0, bytes),
        Outcome::Refused(bytes) => hash_bytes(hasher, 1, bytes),
        Outcome::Failed(class) => hasher.update([2, *class as u8]),
        Outcome::Done => hasher.update([3]),
        Outcome::HostEntryFailed {
            step,
            class,
            message,
        } => {
            let class = class.map_or(u8::MAX, |class| class as u8);
            hasher.update([4, *step as u8, class]);
            hash_bytes(hasher, 0, message);
        }
        Outcome::Skipped => hasher.update([5]),
        Outcome::NotYet(topic) => hash_bytes(hasher, 6, topic),
        Outcome::BadCall(bytes) => hash_bytes(hasher, 7, bytes),
    }
}

fn hash_bytes(hasher: &mut Hasher, tag: u8, bytes: &[u8]) {
    hasher.update([tag]);
    hasher.update((bytes.len() as u64).to_le_bytes());
    hasher.update(bytes);
}

#[cfg(test)]
mod tests {
    use coracle_proto::LogId;

    use super::*;
    use coracle_contract::FailureClass;

    /// The expected head was computed by release 461fb13 for the same links.
    #[test]
    fn in_the_first_epoch_a_failed_step_is_hashed_by_its_name() {
        let mut chain = Chain::new();
        let verdicts = [
            Verdict::Applied(Outcome::Ok(b"a".to_vec())),
            Verdict::Applied(Outcome::Refused(b"b".to_vec())),
            Verdict::Applied(Outcome::Failed(FailureClass::Fuel)),
            Verdict::Applied(Outcome::HostEntryFailed {
                step: Step::Restore,
                class: None,
                message: b"no".to_vec(),
            }),
            Verdict::Replayed {
                position: LogId { term: 0, index: 7 },
                outcome: Outcome::Done,
            },
            Verdict::KeyReused,
            Verdict::Suspended,
            Verdict::TooLarge { bytes: 2, limit: 1 },
            Verdict::NotRunning,
            Verdict::Retired,
        ];

        chain.push_in_first_epoch(1, &verdicts);
        chain.push(2, &[], Some(&Digest([9; 32])));

        assert_eq!(
            chain.head().to_string(),
            "b06f51655105aa69f05a9f9ea01f1c216b1c1d72710c4202b41c15ab578c4684"
        );
    }

    /// Pins the hash of every kind of link, because replicas of different builds compare their heads.
    #[test]
    fn the_chain_has_this_golden_head() {
        let mut chain = Chain::new();
        let failed = Outcome::HostEntryFailed {
            step: Step::Restore,
            class: None,
            message: b"no".to_vec(),
        };
        let verdicts = [
            Verdict::Applied(Outcome::Ok(b"a".to_vec())),
            Verdict::Applied(Outcome::Refused(b"b".to_vec())),
            Verdict::Applied(Outcome::Failed(FailureClass::Fuel)),
            Verdict::Applied(failed),
            Verdict::Applied(Outcome::Skipped),
            Verdict::Replayed {
                position: LogId { term: 1, index: 7 },
                outcome: Outcome::Done,
            },
            Verdict::KeyReused,
            Verdict::Suspended,
            Verdict::TooLarge { bytes: 2, limit: 1 },
            Verdict::NotRunning,
            Verdict::Retired,
        ];

        chain.push(1, &verdicts, None);
        chain.push(2, &[], Some(&Digest([9; 32])));

        assert_eq!(chain.head().to_string(), GOLDEN);
    }

    const GOLDEN: &str = "27a3beae52a31da68ea0e1727a198cc5d6ef52654ab526c4db70df9c311dbf6e";
}
