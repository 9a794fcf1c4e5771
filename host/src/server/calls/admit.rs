//! Lets new nodes in: the answering side of a join.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_client::{Code, node_id};
use coracle_driver::directory::{DirectoryCommand, DirectoryState, NewNode};
use coracle_driver::features::Feature;
use coracle_proto::{GroupId, NodeId, ReadMode};
use coracle_transport::STOP_ALL;
use coracle_transport::identity::request_key;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::address::{hosts, recorded};
use crate::join::wire::{Admission, Fields, Refused, Request, encode_answer, key_digest};
use crate::metrics::Joined;
use crate::server::Calls;
use crate::server::calls::addresses::{address, check_family, has_names};
use crate::server::calls::call::{Call, CallReply, Hidden};
use crate::server::calls::failure::{Failure, Why};

/// Time for a new node's request.
const JOIN_TIMEOUT: Duration = Duration::from_secs(8);

/// Time for a peer to hand over the authority's key.
const KEY_TIMEOUT: Duration = Duration::from_secs(5);

/// Answers a node that has nothing but a ticket.
pub(crate) async fn answer(
    calls: Arc<Calls>,
    request: Bytes,
    exporter: [u8; 32],
    outdated: bool,
) -> Bytes {
    let deadline = Instant::now() + JOIN_TIMEOUT;
    let answer = match Request::decode(&request) {
        Err(message) => Err(Refused {
            message,
            again: false,
        }),
        // What a node says of its release counts for more than how its connection looks.
        Ok(request) if outdated && request.fields().is_ok_and(|it| it.features.is_none()) => {
            Err(Refused {
                message: format!("the new node runs version 0.1.0 (461fb13); {STOP_ALL}"),
                again: false,
            })
        }
        Ok(Request { proof, fields }) => {
            let call = Call::Join {
                proof,
                fields,
                exporter: Hidden(exporter.to_vec()),
            };
            match calls.at_leader(call, deadline).await {
                Ok(CallReply::Admitted(admission)) => Ok(admission),
                Ok(reply) => Err(Refused {
                    message: format!("the leader answered {reply:?}"),
                    again: true,
                }),
                Err(failure) => Err(refused(failure)),
            }
        }
    };
    if let Err(refused) = &answer {
        warn!(
            reason = refused.message,
            "a node that wants to join is refused"
        );
    }
    calls.metrics.net.joined(match &answer {
        Ok(_) => Joined::Admitted,
        Err(refused) if refused.again => Joined::Failed,
        Err(_) => Joined::Refused,
    });
    encode_answer(&answer).into()
}

fn refused(failure: Failure) -> Refused {
    let again = matches!(
        failure.code(),
        Code::Unavailable | Code::Timeout | Code::OutcomeUnknown | Code::NotLeader | Code::Busy
    );
    Refused {
        message: failure.to_string(),
        again,
    }
}

impl Calls {
    /// Checks a ticket's proof, registers the node and signs its certificate. This node must lead
    /// group 0.
    pub(crate) async fn admit_here(
        self: &Arc<Self>,
        request: Request,
        exporter: &[u8],
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        // A token that was made a moment ago may be known to the log only.
        self.check_leads(GroupId::SYSTEM)?;
        self.read_point(GroupId::SYSTEM, ReadMode::Index, deadline)
            .await?;
        let bad = |reason: String| Failure::not_applied(Code::BadRequest, reason);
        let fields = request.fields().map_err(bad)?;
        let exporter = exporter
            .try_into()
            .map_err(|_| bad("malformed call".into()))?;
        let state = self.known.directory();
        if let Some(token) = state.members.tokens.get(&fields.token)
            && !request.is_proven(&token.verifier, exporter)
        {
            return Err(Why::BadProof.into());
        }
        if let Some(name) = fields
            .name
            .as_deref()
            .filter(|name| node_id(name).is_some())
        {
            let name = name.to_owned();
            return Err(Why::NameLikeId { name }.into());
        }
        check_features(&state, &fields)?;
        let authority = self.signing_authority()?;
        let key = request_key(&fields.csr).map_err(|error| bad(error.to_string()))?;
        let (quic, http) = (address(&fields.quic)?, address(&fields.http)?);
        // Without a ticket nobody has names looked up or a feature used; the directory refuses it next.
        if state.members.tokens.contains_key(&fields.token) {
            check_family(&state, &quic).await?;
            self.allow_names([&fields.quic, &fields.http], deadline)
                .await?;
        }
        let new = NewNode {
            token: fields.token,
            key: key_digest(&key),
            name: fields.name,
            quic: quic.to_string(),
            http: recorded(&http),
        };
        let command = DirectoryCommand::AddNode(new);
        let node = match self.directory_here(&command, deadline).await {
            Ok(CallReply::Applied { reply, .. }) => node_of(&reply)?,
            Ok(_) => return Err(Why::Nonsense.into()),
            Err(failure) => return Err(failure),
        };
        #[cfg(feature = "failpoints")]
        crate::server::failpoints::pass(crate::server::failpoints::Place::BeforeAdmission);
        let certificate = authority
            .sign_csr_for(node, &fields.csr, &hosts(Some(&http)))
            .map_err(|error| bad(error.to_string()))?;
        info!(%node, quic = fields.quic, version = fields.version, "a new node joins");
        Ok(CallReply::Admitted(Admission {
            node: node.0,
            certificate,
            authority: self.trusted()?.concat(),
            cluster: self.settings.file.cluster.clone(),
            members: members(&self.known.directory()),
        }))
    }

    /// Hands the authority's key to a peer that votes and may therefore have to let nodes in.
    pub(crate) fn share_authority(&self, from: NodeId) -> Result<CallReply, Failure> {
        let state = self.known.directory();
        let voter = state
            .members
            .nodes
            .get(&from)
            .is_some_and(|node| node.role.votes() && !node.leaving);
        if !voter {
            return Err(Why::NoVoter { node: from.0 }.into());
        }
        let keys = crate::text::read(&self.settings.file.authority_key()).map_err(internal)?;
        info!(peer = %from, "it gets the key of the cluster's authority");
        Ok(CallReply::AuthorityKey(Hidden(keys.into_bytes())))
    }

    /// Gets the authority's key from a peer and keeps it.
    pub(crate) async fn fetch_authority(&self, peer: NodeId) -> Result<(), Failure> {
        let deadline = Instant::now() + KEY_TIMEOUT;
        let CallReply::AuthorityKey(Hidden(key)) =
            self.peers.ask(peer, &Call::AuthorityKey, deadline).await?
        else {
            return Err(Why::Nonsense.into());
        };
        self.keep_authority_keys(&self.trusted()?, &String::from_utf8_lossy(&key))?;
        info!("this node votes: it keeps the key of the cluster's authority");
        Ok(())
    }
}

/// Refuses a node that nobody would speak with, before it is a member.
fn check_features(state: &DirectoryState, fields: &Fields) -> Result<(), Failure> {
    let named = fields.features.clone().unwrap_or_default();
    let mut needed = state.features.clone();
    needed.extend(has_names(state).then(|| Feature::HostNames.name().to_owned()));
    let Some(feature) = needed.difference(&named).next() else {
        return Ok(());
    };
    let words = format!(
        "the version that the new node runs lacks the feature {feature}, which the cluster uses: start it \
         with the release that the other nodes run"
    );
    Err(Failure::not_applied(Code::Conflict, words))
}

fn node_of(reply: &[u8]) -> Result<NodeId, Failure> {
    let id = reply.try_into().map(u64::from_le_bytes);
    Ok(NodeId(id.map_err(|_| Why::Nonsense)?))
}

fn members(state: &DirectoryState) -> Vec<(u64, String, String)> {
    let nodes = state.members.nodes.iter();
    nodes
        .filter(|(_, node)| address(&node.quic).is_ok())
        .map(|(id, node)| (id.0, node.quic.clone(), node.http.clone()))
        .collect()
}

fn internal(error: impl std::fmt::Display) -> Failure {
    Failure::not_applied(Code::Internal, error.to_string())
}
