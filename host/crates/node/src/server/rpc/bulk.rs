//! The headers of bulk transfers between nodes.

use bytes::Bytes;
use coracle_contract::Digest;
use coracle_contract::rows::TreeFile;
use coracle_driver::SendSnapshot;
use coracle_proto::{GroupId, LogId, NodeId, ReplicaId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Version of the encoding.
const VERSION: u8 = 1;

/// The tag of [`LinkedLengths`] behind a header or a description.
const LINKED_LENGTHS: u8 = 1;

/// The maximum number of lengths that is sure to fit in a header.
const MAX_LINKED_LENGTHS: usize = 6000;

/// The content that a bulk stream carries or requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Bulk {
    /// A snapshot file on its way to a follower.
    Snapshot(SnapshotOffer),
    /// The bytes of a plugin.
    Plugin {
        /// The plugin's SHA-256 digest.
        digest: Digest,
    },
    /// The newest snapshot that the asked node has of a group.
    Newest {
        /// The group.
        group: u64,
        /// The minimum acceptable snapshot index.
        at_least: u64,
    },
    /// An image: a snapshot file uploaded by a user.
    Image {
        /// Digest in its trailer.
        digest: Digest,
    },
    /// The snapshot taken at an upgrade. Request it only from nodes that advertise the feature `progress`.
    RollbackState { group: u64, upgrade: u64 },
    /// Some log entries since that upgrade. Request them only from nodes that advertise the feature `progress`.
    RollbackEntries {
        group: u64,
        upgrade: u64,
        first: u64,
    },
}

/// The lengths of the table files at the start of a snapshot, which let the receiver avoid a copy.
///
/// They follow an offer or a description, where earlier releases ignore them. Empty if none were announced.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LinkedLengths(pub(crate) Vec<u64>);

impl LinkedLengths {
    pub(crate) fn of(files: &[TreeFile]) -> Self {
        match files.len() <= MAX_LINKED_LENGTHS {
            true => Self(files.iter().map(|file| file.bytes).collect()),
            false => Self::default(),
        }
    }

    pub(crate) fn append_to(&self, encoded: Bytes) -> Bytes {
        if self.0.is_empty() {
            return encoded;
        }
        let bytes = postcard::to_extend(&(LINKED_LENGTHS, &self.0), encoded.to_vec());
        Bytes::from(bytes.expect("invariant: the value is serializable"))
    }

    /// Decodes the lengths that follow a `T`. They are optional, so unrecognised data yields an empty list.
    pub(crate) fn behind<T: DeserializeOwned>(encoded: &[u8]) -> Self {
        match decode::<(T, u8, Vec<u64>)>(encoded) {
            Ok((_, LINKED_LENGTHS, lengths)) if lengths.len() <= MAX_LINKED_LENGTHS => {
                Self(lengths)
            }
            _ => Self::default(),
        }
    }
}

/// Identifies a fetched snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FetchedSnapshot {
    last: (u64, u64),
    pub(crate) digest: Digest,
}

impl FetchedSnapshot {
    pub(crate) fn new(last: LogId, digest: Digest) -> Self {
        Self {
            last: (last.term, last.index),
            digest,
        }
    }

    pub(crate) fn last(&self) -> LogId {
        LogId {
            term: self.last.0,
            index: self.last.1,
        }
    }

    pub(crate) fn encode(&self) -> Bytes {
        encode(self)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        decode(bytes)
    }
}

/// The metadata sent ahead of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotOffer {
    group: u64,
    from: (u64, u64),
    to: (u64, u64),
    pub(crate) term: u64,
    last: (u64, u64),
    pub(crate) digest: Digest,
}

impl SnapshotOffer {
    pub(crate) fn new(send: &SendSnapshot) -> Self {
        Self {
            group: send.group.0,
            from: (send.from.node.0, send.from.born),
            to: (send.to.node.0, send.to.born),
            term: send.term,
            last: (send.snapshot.last.term, send.snapshot.last.index),
            digest: send.snapshot.digest,
        }
    }

    pub(crate) fn group(&self) -> GroupId {
        GroupId(self.group)
    }

    pub(crate) fn from(&self) -> ReplicaId {
        ReplicaId {
            node: NodeId(self.from.0),
            born: self.from.1,
        }
    }

    pub(crate) fn to(&self) -> ReplicaId {
        ReplicaId {
            node: NodeId(self.to.0),
            born: self.to.1,
        }
    }

    pub(crate) fn last(&self) -> LogId {
        LogId {
            term: self.last.0,
            index: self.last.1,
        }
    }
}

impl Bulk {
    pub(crate) fn encode(&self) -> Bytes {
        encode(self)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        decode(bytes)
    }
}

fn encode<T: Serialize>(value: &T) -> Bytes {
    let bytes = postcard::to_extend(value, vec![VERSION]);
    Bytes::from(bytes.expect("invariant: the value is serializable"))
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    match bytes.split_first() {
        Some((&VERSION, rest)) => {
            postcard::from_bytes(rest).map_err(|error| format!("malformed header: {error}"))
        }
        Some((version, _)) => Err(format!(
            "unsupported bulk header version {version}: this node supports version {VERSION}"
        )),
        None => Err("empty header".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_and_descriptions_have_their_golden_bytes() {
        let digest = Digest([7; 32]);
        let offer = SnapshotOffer {
            group: 9,
            from: (1, 0),
            to: (300, 17),
            term: 3,
            last: (2, 70_000),
            digest,
        };
        let headers = vec![
            Bulk::Snapshot(offer),
            Bulk::Plugin { digest },
            Bulk::Newest {
                group: 9,
                at_least: 70_000,
            },
            Bulk::Image { digest },
            Bulk::RollbackState {
                group: 9,
                upgrade: 300,
            },
            Bulk::RollbackEntries {
                group: 9,
                upgrade: 300,
                first: 70_000,
            },
        ];
        let header = |bulk: &Bulk| bulk.encode().into();
        coracle_golden::check_variants("../../golden/bulk.v2.hex", headers, header, Bulk::decode);
        let golden = |name| std::fs::read_to_string(format!("../../golden/{name}")).unwrap();
        assert!(golden("bulk.v2.hex").starts_with(&golden("bulk.v1.hex")));
        let last = LogId {
            term: 2,
            index: 70_000,
        };
        coracle_golden::check(
            "../../golden/bulk-description.v1.hex",
            &[("snapshot", FetchedSnapshot::new(last, digest))],
            |given| given.encode().into(),
            |bytes| FetchedSnapshot::decode(bytes).expect("decodes"),
        );
    }

    #[test]
    fn lengths_follow_a_description_without_changing_how_it_is_read() {
        let given = FetchedSnapshot::new(LogId { term: 2, index: 9 }, Digest([7; 32]));
        let (plain, lengths) = (given.encode(), LinkedLengths(vec![5, 300]));
        let longer = lengths.append_to(plain.clone());
        assert_eq!(longer, [&plain[..], &[1, 2, 5, 0xac, 2]].concat());
        assert_eq!(FetchedSnapshot::decode(&longer), Ok(given));
        assert_eq!(LinkedLengths::behind::<FetchedSnapshot>(&longer), lengths);
        for tail in [&[][..], &[1, 2, 5], &[2, 1, 5]] {
            let read = LinkedLengths::behind::<FetchedSnapshot>(&[&plain[..], tail].concat());
            assert_eq!(read, LinkedLengths::default());
        }
        let most = LinkedLengths(vec![u64::MAX; MAX_LINKED_LENGTHS]).append_to(plain);
        assert!(most.len() < coracle_transport::MAX_BULK_HEADER_BYTES);
    }

    #[test]
    fn a_header_survives_the_way_and_garbage_is_refused() {
        let bulk = Bulk::Plugin {
            digest: Digest([7; 32]),
        };
        assert_eq!(Bulk::decode(&bulk.encode()), Ok(bulk));
        assert!(Bulk::decode(b"").is_err());
        assert!(Bulk::decode(b"\x01\xff").is_err());
        assert!(Bulk::decode(b"\x09\x00").is_err());
    }
}
