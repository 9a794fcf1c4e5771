//! The server side of the join protocol.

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
use crate::metrics::{Joined, Metrics};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::features::Features;
use crate::server::membership::addresses::{address, allow_names, check_family, has_names};
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::{Done, Failure, FailureKind, Redacted, request};
use crate::server::security::certificates::Certificates;
use crate::server::settings::Settings;

/// The timeout for a join request.
const JOIN_TIMEOUT: Duration = Duration::from_secs(8);

/// Admits new nodes to the cluster.
#[derive(Debug)]
pub(crate) struct Joins {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    settings: Arc<Settings>,
    metrics: Arc<Metrics>,
    features: Arc<Features>,
    certificates: Arc<Certificates>,
}

impl Joins {
    pub(crate) fn new(
        parts: &Components,
        features: &Arc<Features>,
        certificates: &Arc<Certificates>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            settings: Arc::clone(&parts.settings),
            metrics: Arc::clone(&parts.metrics),
            features: Arc::clone(features),
            certificates: Arc::clone(certificates),
        })
    }

    /// Answers a join request, which is authenticated only by a ticket.
    pub(crate) async fn answer(&self, request: Bytes, exporter: [u8; 32], outdated: bool) -> Bytes {
        let deadline = Instant::now() + JOIN_TIMEOUT;
        let answer = match Request::decode(&request) {
            Err(message) => Err(Refused {
                message,
                again: false,
            }),
            // The features in the request take precedence over the release inferred from the connection.
            Ok(request)
                if outdated
                    && request
                        .fields()
                        .is_ok_and(|fields| fields.features.is_none()) =>
            {
                Err(Refused {
                    message: format!("the new node runs version 0.1.0 (461fb13); {STOP_ALL}"),
                    again: false,
                })
            }
            Ok(Request { proof, fields }) => {
                let exporter = Redacted(exporter.to_vec());
                let join = request::Join {
                    proof,
                    fields,
                    exporter,
                };
                let admitted = self
                    .router
                    .change(join, deadline, |request| self.admit_here(request, deadline));
                admitted.await.map(Done::reply).map_err(refused)
            }
        };
        if let Err(refused) = &answer {
            warn!(
                reason = refused.message,
                "rejected a node that wants to join"
            );
        }
        self.metrics.net.joined(match &answer {
            Ok(_) => Joined::Admitted,
            Err(refused) if refused.again => Joined::Failed,
            Err(_) => Joined::Refused,
        });
        encode_answer(&answer).into()
    }

    /// Checks a ticket's proof, registers the node and signs its certificate. This node must lead
    /// group 0.
    pub(crate) async fn admit_here(
        &self,
        join: request::Join,
        deadline: Instant,
    ) -> Result<Admission, Failure> {
        let (proof, fields, exporter) = (join.proof, join.fields, &join.exporter.0[..]);
        let request = Request { proof, fields };
        // A newly created token may be committed but not yet applied.
        self.replicas.check_leads(GroupId::SYSTEM)?;
        self.replicas
            .read_point(GroupId::SYSTEM, ReadMode::Index, deadline)
            .await?;
        let bad = |reason: String| Failure::not_applied(Code::BadRequest, reason);
        let fields = request.fields().map_err(bad)?;
        let exporter = exporter
            .try_into()
            .map_err(|_| bad("malformed join request".into()))?;
        let state = self.cluster.directory();
        if let Some(token) = state.members.tokens.get(&fields.token)
            && !request.is_proven(&token.verifier, exporter)
        {
            return Err(FailureKind::BadProof.into());
        }
        if let Some(name) = fields
            .name
            .as_deref()
            .filter(|name| node_id(name).is_some())
        {
            let name = name.to_owned();
            return Err(FailureKind::NameLikeId { name }.into());
        }
        check_features(&state, &fields)?;
        let authority = self.certificates.signing_authority()?;
        let key = request_key(&fields.csr).map_err(|error| bad(error.to_string()))?;
        let (quic, http) = (address(&fields.quic)?, address(&fields.http)?);
        // Only a valid ticket may trigger DNS lookups or enable a feature. The directory rejects others below.
        if state.members.tokens.contains_key(&fields.token) {
            check_family(&state, &quic).await?;
            let (directory, named) = (self.cluster.directory(), [&*fields.quic, &*fields.http]);
            allow_names(&self.features, &directory, named, deadline).await?;
        }
        let new = NewNode {
            token: fields.token,
            key: key_digest(&key),
            name: fields.name,
            quic: quic.to_string(),
            http: recorded(&http),
        };
        let command = DirectoryCommand::AddNode(new);
        let added = self.replicas.directory_here(&command, deadline).await?;
        let node = node_of(&added.reply)?;
        #[cfg(feature = "failpoints")]
        crate::server::failpoints::pass(crate::server::failpoints::Place::BeforeAdmission);
        let certificate = authority
            .sign_csr_for(node, &fields.csr, &hosts(Some(&http)))
            .map_err(|error| bad(error.to_string()))?;
        info!(%node, quic = fields.quic, version = fields.version, "a new node is joining");
        Ok(Admission {
            node: node.0,
            certificate,
            authority: self.certificates.trusted()?.concat(),
            cluster: self.settings.file.cluster.clone(),
            members: members(&self.cluster.directory()),
        })
    }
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

/// Rejects a new node that lacks a feature in use, because its peers would refuse its connections.
fn check_features(state: &DirectoryState, fields: &Fields) -> Result<(), Failure> {
    let named = fields.features.clone().unwrap_or_default();
    let mut needed = state.features.clone();
    needed.extend(has_names(state).then(|| Feature::HostNames.name().to_owned()));
    let Some(feature) = needed.difference(&named).next() else {
        return Ok(());
    };
    let words = format!(
        "the new node's release lacks the feature {feature}, which the cluster uses: start it with the release \
         that the other nodes run"
    );
    Err(Failure::not_applied(Code::Conflict, words))
}

fn node_of(reply: &[u8]) -> Result<NodeId, Failure> {
    let id = reply.try_into().map(u64::from_le_bytes);
    Ok(NodeId(id.map_err(|_| FailureKind::Nonsense)?))
}

fn members(state: &DirectoryState) -> Vec<(u64, String, String)> {
    let nodes = state.members.nodes.iter();
    nodes
        .filter(|(_, node)| address(&node.quic).is_ok())
        .map(|(id, node)| (id.0, node.quic.clone(), node.http.clone()))
        .collect()
}
