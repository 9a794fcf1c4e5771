//! The wire encoding of requests and replies. Only this module omits data that earlier releases cannot decode.

use bytes::Bytes;
use coracle_contract::{Gate, read_commands, write_commands};
use coracle_driver::payload::MAX_GROUP_COMMANDS;
use serde::{Deserialize, Serialize};

use crate::server::rpc::reply::CallReply;
use crate::server::rpc::request::{Apply, Query, Run, Try};
use crate::server::rpc::{Call, Failure};

/// Version of the encoding; a peer of another version is refused by name.
const VERSION: u8 = 1;

/// The wire tag of [`Named`](super::request::Named).
const NAMED: u8 = 20;

impl Call {
    /// Encodes the call for a peer. Omits the caller's name if none of the peer's epochs supports callers.
    pub(crate) fn encode_for(&self, epochs: impl FnOnce() -> Vec<u32>) -> Bytes {
        let is_read = |_: &&String| {
            epochs()
                .into_iter()
                .any(|epoch| Gate::Callers.is_open_in(epoch))
        };
        self.encode_with(self.caller().filter(is_read))
    }

    /// Encodes the call for a peer of this release.
    #[cfg(any(test, feature = "fuzzing"))]
    pub(crate) fn encode(&self) -> Bytes {
        self.encode_with(self.caller())
    }

    fn caller(&self) -> Option<&String> {
        match self {
            Self::Apply(Apply { caller, .. })
            | Self::Try(Try(Apply { caller, .. }))
            | Self::Query(Query { caller, .. }) => caller.as_ref(),
            _ => None,
        }
    }

    /// Encodes the call with the client's payload last, so that the decoder need not copy it.
    fn encode_with(&self, caller: Option<&String>) -> Bytes {
        let mut bytes = caller.map_or_else(Vec::new, |caller| encode(&(NAMED, caller)));
        bytes.extend(encode(self));
        match self {
            Self::Apply(Apply { body, .. })
            | Self::Try(Try(Apply { body, .. }))
            | Self::Query(Query { body, .. }) => bytes.extend_from_slice(body),
            Self::Run(run) => write_commands(&mut bytes, run.bodies.iter().map(AsRef::as_ref)),
            _ => {}
        }
        bytes.into()
    }

    pub(crate) fn decode(bytes: &Bytes) -> Result<Self, String> {
        let (name, rest) = match bytes.get(1) {
            Some(&NAMED) => {
                decode(bytes).map(|((_, name), rest): ((u8, String), _)| (Some(name), rest))?
            }
            _ => (None, &bytes[..]),
        };
        let (mut call, rest) = decode(rest)?;
        match &mut call {
            Self::Apply(Apply { body, caller, .. })
            | Self::Try(Try(Apply { body, caller, .. }))
            | Self::Query(Query { body, caller, .. }) => {
                *body = bytes.slice_ref(rest);
                *caller = name;
            }
            _ if name.is_some() => {
                return Err("unexpected caller name for this kind of request".to_owned());
            }
            Self::Run(Run { bodies, .. }) => {
                let places = read_commands(rest).map_err(|error| error.to_string())?;
                if !(1..=MAX_GROUP_COMMANDS).contains(&places.len()) {
                    return Err(format!("invalid batch of {} commands", places.len()));
                }
                *bodies = places
                    .into_iter()
                    .map(|at| bytes.slice_ref(&rest[at]))
                    .collect();
            }
            _ if rest.is_empty() => {}
            _ => return Err(format!("{} unexpected bytes after the request", rest.len())),
        }
        Ok(call)
    }
}

/// Encodes a response to a peer.
pub(crate) fn encode_result(result: &Result<CallReply, Failure>) -> Bytes {
    let mut bytes = encode(result);
    // The detail follows the failure, where older nodes ignore it.
    if let Err(Failure {
        detail: detail @ Some(_),
        ..
    }) = result
    {
        bytes = postcard::to_extend(detail, bytes).expect("invariant: the value is serializable");
    }
    bytes.into()
}

/// Decodes a peer's response. A malformed response yields an unknown outcome.
pub(crate) fn decode_result(bytes: &[u8]) -> Result<CallReply, Failure> {
    match decode(bytes) {
        Ok((Err(failure), detail)) => Err(Failure {
            detail: postcard::from_bytes(detail).unwrap_or_default(),
            ..failure
        }),
        Ok((result, _)) => result,
        Err(error) => Err(Failure::unknown(format!(
            "the answer could not be read: {error}"
        ))),
    }
}

fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    let bytes = postcard::to_extend(value, vec![VERSION]);
    bytes.expect("invariant: the value is serializable")
}

/// Decodes a value and returns it with the remaining bytes.
fn decode<T: for<'a> Deserialize<'a>>(bytes: &[u8]) -> Result<(T, &[u8]), String> {
    match bytes.split_first() {
        Some((&VERSION, rest)) => {
            postcard::take_from_bytes(rest).map_err(|error| format!("malformed call: {error}"))
        }
        Some((version, _)) => Err(format!(
            "calls of version {version} are not known here (this is {VERSION})"
        )),
        None => Err("empty call".to_owned()),
    }
}

#[cfg(test)]
mod golden;

#[cfg(test)]
mod tests {
    use coracle_client::Outcome as Happened;
    use coracle_proto::GroupId;

    use super::*;
    use crate::server::rpc::request;

    #[test]
    fn a_call_survives_the_way_to_a_peer() {
        for caller in [None, Some("shop/till".to_owned())] {
            let call = Call::Apply(Apply {
                group: GroupId(7),
                key: Some([3; 16]),
                caller,
                body: Bytes::from_static(b"put a 1"),
            });
            let decoded = Call::decode(&call.encode()).unwrap();
            assert_eq!(format!("{decoded:?}"), format!("{call:?}"));
        }
    }

    #[test]
    fn only_one_name_stands_before_a_call_that_can_have_one() {
        let named = Bytes::from(encode(&(NAMED, "admin")));
        for rest in [
            Bytes::new(),
            named.clone(),
            Call::Draining(request::Draining).encode(),
        ] {
            let bytes = [&named[..], &rest].concat();
            assert!(Call::decode(&bytes.into()).is_err(), "{rest:?}");
        }
    }

    #[test]
    fn a_node_that_knows_no_callers_gets_no_name() {
        let query = |caller| {
            Call::from(Query {
                group: GroupId(7),
                min_index: 0,
                caller,
                body: Bytes::new(),
            })
        };
        let named = query(Some("shop".to_owned()));
        assert_eq!(named.encode_for(|| vec![1]), query(None).encode());
        assert_eq!(named.encode_for(|| vec![1, 2]), named.encode());
    }

    #[test]
    fn a_call_of_another_version_is_refused_by_name() {
        let mut bytes = Call::ReadPoint(request::ReadPoint {
            group: GroupId(1),
            lease: false,
        })
        .encode()
        .to_vec();
        bytes[0] = 9;
        let error = Call::decode(&bytes.into()).unwrap_err();
        assert!(error.contains("version 9"), "{error}");
    }

    #[test]
    fn an_unreadable_answer_leaves_the_outcome_unknown() {
        let failure = decode_result(b"\x01\xff\xff").unwrap_err();
        assert_eq!(failure.outcome(), Happened::Unknown);
    }
}
