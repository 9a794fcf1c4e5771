//! The *hello*: the handshake message that starts every connection between nodes. Each side sends its identity and its
//! supported wire versions, and both use the newest common version.

use std::collections::BTreeSet;

use bytes::Bytes;
use coracle_proto::NodeId;
use quinn::{Connection, SendStream};
use serde::{Deserialize, Serialize};

use crate::config::Config;
use crate::frame::{self, FrameError};
use crate::limits::MAX_HELLO_BYTES;
use crate::release::{Introduction, ReleaseMismatch};
use crate::versions::{VersionMismatch, Versions};

/// The identity and capabilities that a node advertises.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Hello {
    pub(crate) versions: Versions,
    pub(crate) cluster: String,
    pub(crate) node: NodeId,
    /// A random number chosen at process start, used to detect restarts.
    pub(crate) incarnation: u64,
    /// The engine epochs that the node runs.
    pub(crate) epochs: Vec<u32>,
    /// The release information, which version 0.1.0 does not send.
    pub(crate) introduction: Option<Introduction>,
    /// The time of a node that answers a dialer, in seconds since the Unix epoch, unless that time is in doubt.
    pub(crate) time: Option<u64>,
}

/// The postcard wire form of a hello, which is followed by the [`Introduction`]. It is read before version negotiation,
/// so new fields may only be appended to the message. Older nodes ignore them.
#[derive(Serialize, Deserialize)]
struct WireHello {
    min_version: u16,
    max_version: u16,
    cluster: String,
    node: u64,
    incarnation: u64,
    epochs: Vec<u32>,
}

/// A peer's hello and the negotiated wire version.
#[derive(Debug, Clone)]
pub(crate) struct PeerHello {
    pub(crate) hello: Hello,
    pub(crate) version: u16,
}

/// An error in the hello exchange.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HelloError {
    #[error("peer belongs to cluster {found:?}, but this node belongs to cluster {own:?}")]
    ForeignCluster { found: String, own: String },
    #[error("peer claims to be {claimed}, but its certificate was issued to {certified}")]
    OtherNode { claimed: NodeId, certified: NodeId },
    #[error(transparent)]
    Versions(#[from] VersionMismatch),
    #[error(transparent)]
    Release(#[from] ReleaseMismatch),
    #[error("malformed handshake message: {0}")]
    Malformed(#[from] postcard::Error),
    #[error("hello: {0}")]
    Frame(#[from] FrameError),
    #[error("hello: {0}")]
    Write(#[from] quinn::WriteError),
    #[error("hello: {0}")]
    Connection(#[from] quinn::ConnectionError),
}

impl HelloError {
    /// Whether the peer is at fault, and not the network.
    pub(crate) fn is_refusal(&self) -> bool {
        !matches!(
            self,
            Self::Connection(_) | Self::Write(_) | Self::Frame(FrameError::Lost(_))
        )
    }
}

impl Hello {
    pub(crate) fn new(config: &Config, incarnation: u64) -> Self {
        Self {
            versions: Versions::SUPPORTED,
            cluster: config.cluster.clone(),
            node: config.node,
            incarnation,
            epochs: config.epochs.clone(),
            introduction: Some(config.introduction.clone()),
            time: None,
        }
    }

    /// Returns this hello with a time.
    pub(crate) fn at(&self, time: Option<u64>) -> Self {
        Self {
            time,
            ..self.clone()
        }
    }

    /// Says hello to the node that was dialled, and checks its answer.
    pub(crate) async fn greet(
        &self,
        connection: &Connection,
        certified: NodeId,
    ) -> Result<PeerHello, HelloError> {
        let (mut send, mut recv) = connection.open_bi().await?;
        frame::write(&mut send, self.encode()?).await?;
        let answer = Self::decode(&frame::read(&mut recv, MAX_HELLO_BYTES).await?)?;
        let version = self.check(&answer, certified)?;
        Ok(PeerHello {
            hello: answer,
            version,
        })
    }

    /// Receives the dialer's hello, validates it and replies. The dialer must advertise all `required` features.
    pub(crate) async fn answer(
        &self,
        connection: &Connection,
        certified: NodeId,
        required: &BTreeSet<String>,
    ) -> Result<PeerHello, HelloError> {
        let (mut send, mut recv) = connection.accept_bi().await?;
        let greeting = Self::decode(&frame::read(&mut recv, MAX_HELLO_BYTES).await?)?;
        let version = match self.check(&greeting, certified) {
            Ok(version) => version,
            Err(error @ HelloError::Versions(_)) => {
                self.reply_incompatible(send).await?;
                return Err(error);
            }
            Err(error) => return Err(error),
        };
        greeting.check_features(required)?;
        frame::write(&mut send, self.encode()?).await?;
        Ok(PeerHello {
            hello: greeting,
            version,
        })
    }

    /// Replies to a dialer that shares no wire version with this node, so that both ends can report both version
    /// ranges.
    async fn reply_incompatible(&self, mut send: SendStream) -> Result<(), HelloError> {
        frame::write(&mut send, self.encode()?).await?;
        let _ = send.finish();
        // Completes when the peer acknowledges the hello or disconnects.
        let _ = send.stopped().await;
        Ok(())
    }

    fn check(&self, peer: &Self, certified: NodeId) -> Result<u16, HelloError> {
        if peer.cluster != self.cluster {
            return Err(HelloError::ForeignCluster {
                found: peer.cluster.clone(),
                own: self.cluster.clone(),
            });
        }
        if peer.node != certified {
            let claimed = peer.node;
            return Err(HelloError::OtherNode { claimed, certified });
        }
        if peer.is_outdated() {
            return Err(ReleaseMismatch::Outdated(certified).into());
        }
        let mismatch = VersionMismatch {
            own: self.versions,
            peer: peer.versions,
            peer_node: certified,
        };
        let common = self.versions.common(peer.versions);
        Ok(common.ok_or(mismatch)?)
    }

    /// Returns whether the hello is from the first release (461fb13), whose wire format is incompatible.
    ///
    /// That release advertises wire versions 1 to 2 and sends no release information. No other release does both: the
    /// second release (944e5cb) advertises only version 1, and later releases send their release information.
    fn is_outdated(&self) -> bool {
        self.introduction.is_none() && (self.versions.oldest, self.versions.newest) == (1, 2)
    }

    /// Refuses a node that does not advertise all of these features.
    pub(crate) fn check_features(
        &self,
        required: &BTreeSet<String>,
    ) -> Result<(), ReleaseMismatch> {
        let advertised = self
            .introduction
            .as_ref()
            .map(|introduction| &introduction.features);
        let lacks =
            |feature: &&String| !advertised.is_some_and(|advertised| advertised.contains(*feature));
        match required.iter().find(lacks) {
            Some(feature) => Err(ReleaseMismatch::Lacks {
                node: self.node,
                feature: feature.clone(),
            }),
            None => Ok(()),
        }
    }

    pub(crate) fn encode(&self) -> Result<Bytes, HelloError> {
        let sent = WireHello {
            min_version: self.versions.oldest,
            max_version: self.versions.newest,
            cluster: self.cluster.clone(),
            node: self.node.0,
            incarnation: self.incarnation,
            epochs: self.epochs.clone(),
        };
        let bytes = postcard::to_stdvec(&sent)?;
        let Some(introduction) = &self.introduction else {
            return Ok(bytes.into());
        };
        let bytes = postcard::to_extend(introduction, bytes)?;
        let zone = introduction.zone.as_deref();
        Ok(match (zone, self.time) {
            (_, Some(time)) => {
                postcard::to_extend(&(zone.unwrap_or_default(), time), bytes)?.into()
            }
            (Some(zone), None) => postcard::to_extend(zone, bytes)?.into(),
            (None, None) => bytes.into(),
        })
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, HelloError> {
        let (sent, rest) = postcard::take_from_bytes::<WireHello>(bytes)?;
        let (introduction, time) = match rest {
            [] => (None, None),
            rest => {
                read_introduction(rest).map(|(introduction, time)| (Some(introduction), time))?
            }
        };
        Ok(Self {
            versions: Versions {
                oldest: sent.min_version,
                newest: sent.max_version,
            },
            cluster: sent.cluster,
            node: NodeId(sent.node),
            incarnation: sent.incarnation,
            epochs: sent.epochs,
            introduction,
            time,
        })
    }
}

/// Decodes the introduction, and the optional zone and time. Ignores later fields, which a newer node always precedes
/// with a zone and a time, even if they are empty and 0.
fn read_introduction(bytes: &[u8]) -> Result<(Introduction, Option<u64>), postcard::Error> {
    let (mut introduction, rest) = postcard::take_from_bytes::<Introduction>(bytes)?;
    if rest.is_empty() {
        return Ok((introduction, None));
    }
    let (zone, rest) = postcard::take_from_bytes::<String>(rest)?;
    introduction.zone = (!zone.is_empty()).then_some(zone);
    let time = match rest {
        [] => 0,
        rest => postcard::from_bytes(rest)?,
    };
    Ok((introduction, (time != 0).then_some(time)))
}

#[cfg(test)]
impl Hello {
    /// Creates the hello of a test peer.
    pub(crate) fn of(cluster: &str, node: NodeId, incarnation: u64) -> Self {
        Self {
            versions: Versions::SUPPORTED,
            cluster: cluster.to_owned(),
            node,
            incarnation,
            epochs: vec![1],
            introduction: None,
            time: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn introduced(features: &[&str]) -> Hello {
        let introduction = Introduction {
            release: "0.2.0 (0123abc)".into(),
            features: names(features),
            migrated: true,
            zone: None,
        };
        Hello {
            introduction: Some(introduction),
            ..Hello::of("prod", NodeId(3), 900)
        }
    }

    fn names(features: &[&str]) -> BTreeSet<String> {
        features.iter().map(|&feature| feature.to_owned()).collect()
    }

    #[test]
    fn an_introduction_follows_what_older_nodes_read() {
        let hello = introduced(&["timers", "tokenless"]);
        let before = Hello::of("prod", NodeId(3), 900).encode().expect("encodes");
        assert!(hello.encode().expect("encodes").starts_with(&before));
        coracle_golden::check(
            "golden/hello.v2.hex",
            &[("prod-3", hello)],
            |hello| hello.encode().expect("encodes").into(),
            |bytes| Hello::decode(bytes).expect("decodes"),
        );
    }

    #[test]
    fn a_zone_follows_the_introduction() {
        let mut hello = introduced(&["timers", "tokenless"]);
        let before = hello.encode().expect("encodes");
        hello.introduction.as_mut().expect("has one").zone = Some("eu-1a".into());
        assert!(hello.encode().expect("encodes").starts_with(&before));
        coracle_golden::check(
            "golden/hello.v3.hex",
            &[("prod-3", hello)],
            |hello| hello.encode().expect("encodes").into(),
            |bytes| Hello::decode(bytes).expect("decodes"),
        );
    }

    #[test]
    fn a_time_follows_the_zone() {
        let hello = introduced(&["timers", "tokenless"]);
        let (before, hello) = (hello.encode(), hello.at(Some(1_800_000_000)));
        let bytes = hello.encode().expect("encodes");
        assert!(bytes.starts_with(&before.expect("encodes")));
        coracle_golden::check(
            "golden/hello.v4.hex",
            &[("prod-3", hello)],
            |hello| hello.encode().expect("encodes").into(),
            |bytes| Hello::decode(bytes).expect("decodes"),
        );
    }

    #[test]
    fn of_the_two_releases_that_claim_version_1_the_first_is_refused() {
        let own = Hello::of("prod", NodeId(1), 0);
        let check = |bytes| own.check(&Hello::decode(bytes).expect("decodes"), NodeId(3));
        let refused = check(b"\x01\x02\x04prod\x03\x09\x01\x01").expect_err("461fb13");
        let words = refused.to_string();
        assert!(
            words.starts_with("n3 runs version 0.1.0 (461fb13)"),
            "{words}"
        );
        assert!(words.contains("stop all, then start all"), "{words}");
        let agreed = check(b"\x01\x01\x04prod\x03\x09\x04\x01\x02\x03\x04");
        assert_eq!(agreed.ok(), Some(1), "944e5cb");
        let mut later = introduced(&[]);
        later.versions.newest = 2;
        assert_eq!(own.check(&later, NodeId(3)).ok(), Some(1));
    }

    #[test]
    fn a_node_must_name_what_is_required_and_may_name_more() {
        let silent = Hello::of("prod", NodeId(3), 9);
        assert_eq!(silent.check_features(&names(&[])), Ok(()));
        let timers = names(&["timers"]);
        assert_eq!(
            introduced(&["timers", "unheard-of"]).check_features(&timers),
            Ok(())
        );
        for hello in [silent, introduced(&["events"])] {
            let (node, feature) = (NodeId(3), "timers".to_owned());
            assert_eq!(
                hello.check_features(&timers),
                Err(ReleaseMismatch::Lacks { node, feature })
            );
        }
    }

    #[test]
    fn fields_added_by_a_newer_version_are_ignored() {
        let hello = introduced(&["timers"]);
        let mut bytes = hello.encode().expect("encodes").to_vec();
        bytes.extend_from_slice(b"\0\0something new");
        assert_eq!(Hello::decode(&bytes).expect("decodes"), hello);
    }

    #[test]
    fn a_hello_has_its_golden_bytes() {
        let hello = Hello::of("prod", NodeId(3), 900);
        coracle_golden::check(
            "golden/hello.v1.hex",
            &[("prod-3", hello)],
            |hello| hello.encode().expect("encodes").into(),
            |bytes| Hello::decode(bytes).expect("decodes"),
        );
    }

    #[test]
    fn the_newest_common_version_is_agreed_on_with_a_newer_node() {
        let own = Hello::of("prod", NodeId(1), 0);
        let newer = |oldest| Hello {
            versions: Versions { oldest, newest: 7 },
            ..Hello::of("prod", NodeId(2), 0)
        };
        assert_eq!(own.check(&newer(1), NodeId(2)).ok(), Some(1));
        let refused = own.check(&newer(2), NodeId(2)).expect_err("none in common");
        assert_eq!(
            refused.to_string(),
            "n2 speaks wire version 2 to 7, this node 1: upgrade this node to a release that speaks version 2"
        );
    }

    #[test]
    fn false_names_are_refused_with_both_values() {
        let own = Hello::of("prod", NodeId(1), 0);
        let other = Hello::of("test", NodeId(2), 0);
        let error = own.check(&other, NodeId(2)).expect_err("cluster");
        assert!(error.to_string().contains("\"test\"") && error.to_string().contains("\"prod\""));
        let liar = Hello::of("prod", NodeId(2), 0);
        let error = own.check(&liar, NodeId(3)).expect_err("node");
        assert_eq!(
            error.to_string(),
            "peer claims to be n2, but its certificate was issued to n3"
        );
    }
}
