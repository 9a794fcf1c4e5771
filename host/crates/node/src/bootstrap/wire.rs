//! The bootstrap protocol: one request and one response over TCP, encrypted with the cluster secret.
//!
//! ```text
//! both at once:   u8 version | 32 random bytes
//! then in turn:   u16 length, big-endian | postcard, sealed with ChaCha20-Poly1305
//! ```
//!
//! The key is derived from the secret and both greetings, which prevents replay on another connection.

use std::io;

use ring::aead::{Aad, LessSafeKey, NONCE_LEN, Nonce};
use ring::rand::{SecureRandom as _, SystemRandom};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::ClusterSecret;

const VERSION: u8 = 1;

type Greeting = [u8; 33];

/// The request of a node with an empty directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Question {
    /// The sender's announced peer address.
    pub(crate) quic: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Answer {
    /// The responder is also empty. Contains the first address in its peer list.
    Empty(String),
    /// The responder belongs to a cluster, but is not serving yet.
    Starting,
    /// This member has the address, and still answers.
    Taken(u64),
    /// This member had the address, and is being removed.
    Removing(u64),
    /// The cluster is unavailable. The reason is for display only.
    Unavailable(String),
    Ticket(String),
}

#[derive(Debug, thiserror::Error)]
pub(super) enum WireError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(
        "the peer is not a Coracle node, or uses bootstrap protocol version {0} instead of {VERSION}"
    )]
    Version(u8),
    #[error("the peer has a different cluster secret")]
    OtherSecret,
    #[error("a bootstrap message is malformed or too long")]
    Malformed,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Side {
    Client,
    Server,
}

impl Side {
    /// Returns the side's fixed nonce. This is safe because each side sends only one message per key.
    fn nonce(self) -> Nonce {
        Nonce::assume_unique_for_key([self as u8; NONCE_LEN])
    }
}

/// A connection that has completed the handshake.
pub(super) struct Channel<S> {
    stream: S,
    key: LessSafeKey,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Channel<S> {
    pub(super) async fn open(
        mut stream: S,
        secret: &ClusterSecret,
        side: Side,
    ) -> Result<Self, WireError> {
        let (mut own, mut other): (Greeting, Greeting) = ([VERSION; _], [0; _]);
        let drawn = SystemRandom::new().fill(&mut own[1..]);
        drawn
            .map_err(|_| io::Error::other("the system's random number generator is unavailable"))?;
        stream.write_all(&own).await?;
        stream.read_exact(&mut other).await?;
        if other[0] != VERSION {
            return Err(WireError::Version(other[0]));
        }
        let greetings = match side {
            Side::Client => [own, other],
            Side::Server => [other, own],
        };
        let key = secret.key(greetings.as_flattened());
        Ok(Self { stream, key })
    }

    pub(super) async fn ask(mut self, question: &Question) -> Result<Answer, WireError> {
        self.write(&seal(&self.key, Side::Client, question)).await?;
        self.read(Side::Server).await
    }

    pub(super) async fn question(&mut self) -> Result<Question, WireError> {
        let question = self.read(Side::Client).await;
        if matches!(question, Err(WireError::OtherSecret)) {
            // An empty message never decrypts, so the peer also detects the mismatch.
            self.write(&[]).await?;
        }
        question
    }

    pub(super) async fn answer(mut self, answer: &Answer) -> Result<(), WireError> {
        self.write(&seal(&self.key, Side::Server, answer)).await
    }

    async fn write(&mut self, sealed: &[u8]) -> Result<(), WireError> {
        let length = u16::try_from(sealed.len()).map_err(|_| WireError::Malformed)?;
        let frame = [&length.to_be_bytes(), sealed].concat();
        Ok(self.stream.write_all(&frame).await?)
    }

    async fn read<T: DeserializeOwned>(&mut self, from: Side) -> Result<T, WireError> {
        let mut sealed = vec![0; self.stream.read_u16().await?.into()];
        self.stream.read_exact(&mut sealed).await?;
        unseal(&self.key, from, sealed)
    }
}

fn seal(key: &LessSafeKey, from: Side, message: &impl Serialize) -> Vec<u8> {
    let mut bytes = postcard::to_stdvec(message).expect("invariant: the value is serializable");
    let sealed = key.seal_in_place_append_tag(from.nonce(), Aad::empty(), &mut bytes);
    sealed.expect("invariant: a message is smaller than 256 GiB");
    bytes
}

fn unseal<T: DeserializeOwned>(
    key: &LessSafeKey,
    from: Side,
    mut sealed: Vec<u8>,
) -> Result<T, WireError> {
    let opened = key.open_in_place(from.nonce(), Aad::empty(), &mut sealed);
    decode(opened.map_err(|_| WireError::OtherSecret)?).ok_or(WireError::Malformed)
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    postcard::from_bytes(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(secret: u8, greetings: u8) -> LessSafeKey {
        let secret = ClusterSecret::new(&format!("0123456789abcdef0123456789abcdef{secret}"));
        secret.unwrap().key(&[greetings; 66])
    }

    #[test]
    fn messages_have_their_golden_bytes() {
        let quic = "db1:7400".to_owned();
        coracle_golden::check(
            "../../golden/bootstrap-question.v1.hex",
            &[("question", Question { quic })],
            |question| seal(&key(0, 0), Side::Client, question),
            |bytes| unseal(&key(0, 0), Side::Client, bytes.to_vec()).unwrap(),
        );
        coracle_golden::check(
            "../../golden/bootstrap-answer.v1.hex",
            &[
                ("empty", Answer::Empty("db1:7400".into())),
                ("starting", Answer::Starting),
                ("taken", Answer::Taken(2)),
                ("removing", Answer::Removing(2)),
                ("unavailable", Answer::Unavailable("no leader".into())),
                ("ticket", Answer::Ticket("crc1".into())),
            ],
            |answer| seal(&key(0, 0), Side::Server, answer),
            |bytes| unseal(&key(0, 0), Side::Server, bytes.to_vec()).unwrap(),
        );
    }

    #[test]
    fn a_message_counts_for_its_secret_its_connection_and_its_direction_only() {
        let sealed = seal(&key(0, 0), Side::Server, &Answer::Starting);
        let opens = |key, from| unseal::<Answer>(&key, from, sealed.clone()).is_ok();
        assert!(opens(key(0, 0), Side::Server));
        assert!(!opens(key(1, 0), Side::Server));
        assert!(!opens(key(0, 1), Side::Server));
        assert!(!opens(key(0, 0), Side::Client));
    }
}
