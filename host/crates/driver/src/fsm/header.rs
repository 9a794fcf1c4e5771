//! The header of a snapshot file, which holds the group's metadata.
//!
//! The *outcome chain* is a running hash of the results of applied entries; replicas compare its latest value, the
//! *head*, to detect divergence. An *image* is a memory snapshot of a plugin instance between two calls. A *portable
//! snapshot* is the state as serialized by the plugin itself. A *layer* is a snapshot file that may hold only the
//! changes since the file below it.

use coracle_contract::rows::RowsSummary;
use coracle_contract::{Digest, Environment, MachineSpec};
use coracle_proto::{Configuration, GroupId, Index, LogId};
use serde::{Deserialize, Serialize};

use super::chain::{Chain, ChainHead};
use super::key_archive::ArchiveSummary;
use crate::SnapshotRef;
use crate::version::ClusterVersion;

/// The newest format: that of an fsm that has switched to cluster version 0.5.
pub const SNAPSHOT_FORMAT: u32 = 4;

/// The format of a snapshot with rows.
const ROWS_FORMAT: u32 = 3;

/// The format of a snapshot with an image and no rows.
const IMAGE_FORMAT: u32 = 2;

/// The format of a snapshot with neither image nor rows, which nodes of older releases can read too.
const LOGICAL_FORMAT: u32 = 1;

/// The metadata of a snapshot file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotHeader {
    /// The group.
    pub group: GroupId,
    /// The last entry it includes.
    pub last: LogId,
    /// The configuration as of that entry.
    #[serde(with = "configuration")]
    pub configuration: Configuration,
    /// The last entry's environment, which is passed to `restore`. Its time is the group's latest time.
    pub environment: Environment,
    /// The plugin, config, limits, contract and epoch with which to restore the state.
    pub spec: MachineSpec,
    /// A summary of the session section.
    pub sessions: SessionSummary,
    /// The outcome chain *before* the last entry, because that entry's link needs the digest of the state.
    pub(super) chain: Chain,
    /// The last entry that was skipped, or 0.
    pub(super) skipped: Index,
    /// The summary of the image, if any. It is encoded after the fields above.
    #[serde(skip)]
    pub image: Option<ImageSummary>,
    /// The summary of the rows, if there are any. It is encoded after the image.
    #[serde(skip)]
    pub rows: Option<RowsSummary>,
    /// The cluster version whose rules the fsm follows. It is encoded after the rows.
    #[serde(skip)]
    pub version: ClusterVersion,
    /// The ages of the idempotency keys, and the totals of those on disk. It is encoded after the version.
    #[serde(skip)]
    pub keys: ArchiveSummary,
}

/// The metadata of an image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageSummary {
    /// The digest of the image, which is the same on every replica, however its file is made up.
    pub digest: Digest,
    /// See [`Image::outline`](coracle_contract::Image::outline).
    pub outline: Vec<u8>,
    /// Whether the file also contains a portable snapshot, which other plugins can restore.
    pub has_state: bool,
    /// The number of layers, including lower ones.
    pub layers: u32,
    /// The total number of pages in all layers.
    pub pages: u64,
}

/// A summary of a snapshot's session section.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionSummary {
    /// Remembered commands.
    pub commands: u64,
}

/// A header that does not decode.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HeaderError {
    /// This build does not know its format.
    #[error(
        "unsupported snapshot header: format {format}, but this build reads up to {SNAPSHOT_FORMAT}"
    )]
    Format {
        /// The format number in the header.
        format: u32,
    },
    /// Its bytes are not a header.
    #[error("invalid snapshot header: {reason}")]
    Malformed {
        /// The decoder's error message.
        reason: String,
    },
}

impl SnapshotHeader {
    /// Encodes the header: the format, then the rest in postcard.
    pub fn encode(&self) -> Vec<u8> {
        let begin = |format: u32| format.to_le_bytes().to_vec();
        let encoded = match (&self.image, &self.rows) {
            (image, rows) if self.version > ClusterVersion::V0_4 => postcard::to_extend(
                &(self, image, rows, self.version, &self.keys),
                begin(SNAPSHOT_FORMAT),
            ),
            (image, Some(rows)) => postcard::to_extend(&(self, image, rows), begin(ROWS_FORMAT)),
            (Some(image), None) => postcard::to_extend(&(self, image), begin(IMAGE_FORMAT)),
            (None, None) => postcard::to_extend(self, begin(LOGICAL_FORMAT)),
        };
        encoded.expect("invariant: serializing to memory cannot fail")
    }

    /// Returns true if the file contains a portable snapshot.
    pub fn has_state(&self) -> bool {
        self.image.as_ref().is_none_or(|image| image.has_state)
    }

    /// Returns the last entry that the snapshot's replica has skipped, or 0.
    pub fn last_skipped(&self) -> Index {
        self.skipped
    }

    /// Returns a reference to the file with this header and `digest`.
    pub fn reference(&self, digest: Digest) -> SnapshotRef {
        SnapshotRef {
            last: self.last,
            configuration: self.configuration.clone(),
            digest,
            plugin: self.spec.plugin,
        }
    }

    /// Returns the chain head that replicas compare after the last entry, if the file has an image.
    pub fn head_with_image(&self) -> Option<ChainHead> {
        let (image, index) = (self.image.as_ref()?, self.last.index);
        let mut chain = self.chain.clone();
        chain.push_history_point(index);
        Some(ChainHead::with_image(index, &chain.head(), &image.digest))
    }

    /// Reads what `encode` wrote.
    pub fn decode(bytes: &[u8]) -> Result<Self, HeaderError> {
        let (format, rest) = bytes
            .split_first_chunk()
            .ok_or_else(|| malformed(&format!("truncated to {} bytes", bytes.len())))?;
        let format = u32::from_le_bytes(*format);
        let taken = match format {
            LOGICAL_FORMAT => postcard::take_from_bytes(rest),
            SNAPSHOT_FORMAT => postcard::take_from_bytes(rest).map(
                |((header, image, rows, version, keys), extra)| {
                    (
                        Self {
                            image,
                            rows,
                            version,
                            keys,
                            ..header
                        },
                        extra,
                    )
                },
            ),
            ROWS_FORMAT => postcard::take_from_bytes(rest).map(|((header, image, rows), extra)| {
                let rows = Some(rows);
                (
                    Self {
                        image,
                        rows,
                        ..header
                    },
                    extra,
                )
            }),
            IMAGE_FORMAT => postcard::take_from_bytes(rest).map(|((header, image), extra)| {
                let image = Some(image);
                (Self { image, ..header }, extra)
            }),
            _ => return Err(HeaderError::Format { format }),
        };
        let (header, extra) = taken.map_err(|error| malformed(&error.to_string()))?;
        if !extra.is_empty() {
            return Err(malformed(&format!("{} trailing bytes", extra.len())));
        }
        Ok(header)
    }
}

fn malformed(reason: &str) -> HeaderError {
    HeaderError::Malformed {
        reason: reason.into(),
    }
}

/// Serializes a configuration in the Raft core's own log encoding.
mod configuration {
    use coracle_proto::Configuration;
    use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

    pub(super) fn serialize<S: Serializer>(
        value: &Configuration,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        value.encode().to_vec().serialize(to)
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<Configuration, D::Error> {
        let bytes = Vec::<u8>::deserialize(from)?;
        Configuration::decode(&bytes).map_err(D::Error::custom)
    }
}
