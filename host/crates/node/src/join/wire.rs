//! Messages of the protocol `coracle-join/1`, and the proof that a new node has the ticket.
//!
//! A request is `u8` version, 32 bytes of proof, the fields and the node's features (postcard). The proof is an
//! HMAC-SHA256 (RFC 2104) under the token's verifier over the secret of the connection and the
//! fields, so it is worthless on another connection, and the ticket's secret is never sent.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// Version of request and answer.
pub(crate) const VERSION: u8 = 1;

/// Label at the beginning of the bytes that a proof covers.
const LABEL: &[u8] = b"coracle join proof 1";

/// Block size of SHA-256 in bytes.
const BLOCK: usize = 64;

/// The fields of a join request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fields {
    /// The id of the ticket's token.
    pub(crate) token: u64,
    /// The node's optional name.
    pub(crate) name: Option<String>,
    /// The address announced to peers.
    pub(crate) quic: String,
    /// The address announced to clients.
    pub(crate) http: String,
    /// The certificate request, as PKCS#10 in DER.
    pub(crate) csr: Vec<u8>,
    /// The node's release.
    pub(crate) version: String,
    /// The supported features, or `None` from version 0.1.0. Encoded last, where older nodes ignore them.
    #[serde(skip)]
    pub(crate) features: Option<BTreeSet<String>>,
}

/// A request to join, whose proof may still have to be checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) proof: [u8; 32],
    pub(crate) fields: Vec<u8>,
}

/// The response to an admitted node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Admission {
    pub(crate) node: u64,
    /// The new node's certificate, in PEM.
    pub(crate) certificate: String,
    /// The authority's certificate, in PEM.
    pub(crate) authority: String,
    /// The cluster's name.
    pub(crate) cluster: String,
    /// The nodes of the cluster: id, QUIC address, HTTP address.
    pub(crate) members: Vec<(u64, String, String)>,
}

/// The answer to a node that is refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Refused {
    /// A human-readable reason and remedy.
    pub(crate) message: String,
    /// Whether another node, or the same one later, may accept the request.
    pub(crate) again: bool,
}

impl Request {
    /// Makes a request with a proof for one connection.
    pub(crate) fn prove(fields: &Fields, verifier: &[u8; 32], exporter: &[u8; 32]) -> Self {
        let bytes = match &fields.features {
            Some(features) => postcard::to_stdvec(&(fields, features)),
            None => postcard::to_stdvec(fields),
        };
        let fields = bytes.expect("invariant: the value is serializable");
        Self {
            proof: proof(verifier, exporter, &fields),
            fields,
        }
    }

    /// Whether the new node has the ticket with this verifier.
    pub(crate) fn is_proven(&self, verifier: &[u8; 32], exporter: &[u8; 32]) -> bool {
        let own = proof(verifier, exporter, &self.fields);
        // Compare hashes, so that the timing reveals nothing about the proof.
        Sha256::digest(own) == Sha256::digest(self.proof)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        [&[VERSION][..], &self.proof, &self.fields].concat()
    }

    /// Decodes a request.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let (version, rest) = bytes.split_first().ok_or("the request is empty")?;
        if *version != VERSION {
            return Err(format!(
                "the node uses join protocol version {version}, but the cluster supports version {VERSION}: use \
                 the same release of coracle as the cluster"
            ));
        }
        let (proof, fields) = rest.split_first_chunk().ok_or("the request is truncated")?;
        Ok(Self {
            proof: *proof,
            fields: fields.to_vec(),
        })
    }

    /// The fields. They can be trusted only if the proof was checked.
    pub(crate) fn fields(&self) -> Result<Fields, String> {
        let malformed = |error| format!("malformed request: {error}");
        let (fields, rest) = postcard::take_from_bytes(&self.fields).map_err(malformed)?;
        let features = match rest {
            [] => None,
            rest => Some(postcard::from_bytes(rest).map_err(malformed)?),
        };
        Ok(Fields { features, ..fields })
    }
}

/// Encodes an answer.
pub(crate) fn encode_answer(answer: &Result<Admission, Refused>) -> Vec<u8> {
    postcard::to_extend(answer, vec![VERSION]).expect("invariant: the value is serializable")
}

/// Decodes an answer.
pub(crate) fn decode_answer(bytes: &[u8]) -> Result<Result<Admission, Refused>, String> {
    match bytes.split_first() {
        Some((&VERSION, rest)) => {
            postcard::from_bytes(rest).map_err(|error| format!("malformed response: {error}"))
        }
        Some((version, _)) => Err(format!("the response has version {version}, not {VERSION}")),
        None => Err("the response is empty".to_owned()),
    }
}

/// Digest of a node's key, which the directory remembers so that a repeated request gets the same
/// id.
pub(crate) fn key_digest(public_key: &[u8]) -> [u8; 32] {
    Sha256::digest(public_key).into()
}

fn proof(verifier: &[u8; 32], exporter: &[u8; 32], fields: &[u8]) -> [u8; 32] {
    hmac(verifier, &[LABEL, exporter, fields])
}

/// HMAC-SHA256 with a key that is no longer than a block.
fn hmac(key: &[u8], message: &[&[u8]]) -> [u8; 32] {
    let pad = |with: u8| {
        let mut block = [with; BLOCK];
        for (byte, key) in block.iter_mut().zip(key) {
            *byte ^= key;
        }
        block
    };
    let mut inner = Sha256::new();
    inner.update(pad(0x36));
    for part in message {
        inner.update(part);
    }
    let mut outer = Sha256::new();
    outer.update(pad(0x5c));
    outer.update(inner.finalize());
    outer.finalize().into()
}

#[cfg(test)]
mod tests {
    use data_encoding::HEXLOWER;

    use super::*;

    fn fields() -> Fields {
        Fields {
            token: 7,
            name: None,
            quic: "127.0.0.1:1".into(),
            http: "127.0.0.1:2".into(),
            csr: vec![1, 2, 3],
            version: "0".into(),
            features: None,
        }
    }

    #[test]
    fn the_code_is_that_of_rfc_4231() {
        let first = hmac(&[0x0b; 20], &[b"Hi ", b"There"]);
        assert_eq!(
            HEXLOWER.encode(&first),
            "b0344c61d8db38535ca8afceaf0bf12b881dc200c9833da726e9376c2e32cff7"
        );
        let second = hmac(b"Jefe", &[b"what do ya want for nothing?"]);
        assert_eq!(
            HEXLOWER.encode(&second),
            "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"
        );
    }

    #[test]
    fn request_and_answers_have_their_golden_bytes() {
        let request = Request::prove(&fields(), &[1; 32], &[2; 32]);
        coracle_golden::check(
            "../../golden/join-request.v1.hex",
            &[("request", request)],
            Request::encode,
            |bytes| Request::decode(bytes).expect("decodes"),
        );
        let admission = Admission {
            node: 4,
            certificate: "PEM".into(),
            authority: "PEM".into(),
            cluster: "blue".into(),
            members: vec![(1, "127.0.0.1:1".into(), "127.0.0.1:2".into())],
        };
        let refused = Refused {
            message: "token expired".into(),
            again: true,
        };
        coracle_golden::check(
            "../../golden/join-answer.v1.hex",
            &[("admitted", Ok(admission)), ("refused", Err(refused))],
            encode_answer,
            |bytes| decode_answer(bytes).expect("decodes"),
        );
    }

    #[test]
    fn features_follow_what_older_nodes_read() {
        let named = Fields {
            features: Some(["tokenless".to_owned()].into()),
            ..fields()
        };
        let request = Request::prove(&named, &[1; 32], &[2; 32]);
        assert_eq!(request.fields(), Ok(named));
        assert_eq!(postcard::from_bytes(&request.fields), Ok(fields()));
        coracle_golden::check(
            "../../golden/join-request.v2.hex",
            &[("request", request)],
            Request::encode,
            |bytes| Request::decode(bytes).expect("decodes"),
        );
    }

    #[test]
    fn a_proof_holds_for_its_ticket_its_connection_and_its_fields_only() {
        let request = Request::prove(&fields(), &[1; 32], &[2; 32]);
        let request = Request::decode(&request.encode()).expect("decodes");
        assert_eq!(request.fields(), Ok(fields()));
        assert!(request.is_proven(&[1; 32], &[2; 32]));
        assert!(!request.is_proven(&[9; 32], &[2; 32]));
        assert!(!request.is_proven(&[1; 32], &[9; 32]));
        let mut changed = request;
        changed.fields[0] ^= 1;
        assert!(!changed.is_proven(&[1; 32], &[2; 32]));
    }

    #[test]
    fn a_request_of_another_version_is_refused_by_name() {
        let mut bytes = Request::prove(&fields(), &[1; 32], &[2; 32]).encode();
        bytes[0] = 9;
        let error = Request::decode(&bytes).expect_err("is refused");
        assert!(error.contains("version 9"), "{error}");
    }
}
