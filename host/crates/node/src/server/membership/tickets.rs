//! Tickets (join tokens) for new nodes.

use std::sync::Arc;
use std::time::Duration;

use coracle_client::{Code, CreateTicket, TicketCreated, TicketInfo, TicketRevoked, TokenList};
use coracle_driver::directory::{DirectoryCommand, JoinToken};
use coracle_proto::{GroupId, NodeId};
use coracle_transport::Address;
use coracle_transport::identity::spki_pin;
use tokio::time::Instant;

use crate::api::ApiError;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::membership::roster::{node_role, role};
use crate::server::router::Router;
use crate::server::rpc::{Failure, FailureKind};
use crate::server::security::certificates::Certificates;
use crate::server::settings::Settings;
use crate::server::storage::fill_random;
use crate::ticket::{MAX_ADDRESSES, Secret, Ticket};

/// The maximum lifetime of a ticket.
pub const MAX_TOKEN_TTL: Duration = Duration::from_secs(30 * 24 * 3600);

/// Nanoseconds in a second.
const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// Makes, lists and revokes tickets.
#[derive(Debug)]
pub(crate) struct Tickets {
    node: NodeId,
    cluster: Arc<ClusterView>,
    router: Arc<Router>,
    settings: Arc<Settings>,
    certificates: Arc<Certificates>,
}

impl Tickets {
    pub(crate) fn new(parts: &Components, certificates: &Arc<Certificates>) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            router: Arc::clone(&parts.router),
            settings: Arc::clone(&parts.settings),
            certificates: Arc::clone(certificates),
        })
    }

    pub(crate) async fn create(
        &self,
        wanted: &CreateTicket,
        deadline: Instant,
    ) -> Result<TicketCreated, Failure> {
        let ttl = Duration::from_secs(wanted.ttl_seconds);
        if ttl.is_zero() || ttl > MAX_TOKEN_TTL {
            let most = MAX_TOKEN_TTL.as_secs();
            return Err(FailureKind::BadTtl { most }.into());
        }
        let mut random = [0; 24];
        fill_random(&mut random).map_err(internal)?;
        let (secret, id) = random.split_at(16);
        let secret = Secret(secret.try_into().expect("invariant: 16 of 24 bytes"));
        let id = u64::from_le_bytes(id.try_into().expect("invariant: 8 of 24 bytes"));
        let expires = Duration::from_nanos(self.cluster.time.now()) + ttl;
        let directory = self.cluster.workers.get(GroupId::SYSTEM);
        if directory.is_some_and(|status| Duration::from_nanos(status.totals.time) >= expires) {
            let message = "the ticket would already be expired, because the cluster directory's time is ahead of \
                 the system clocks: see `coracle time rewind`";
            return Err(Failure::not_applied(Code::Conflict, message));
        }
        let command = DirectoryCommand::CreateToken {
            id,
            token: JoinToken {
                verifier: secret.verifier(),
                role: node_role(wanted.role),
                expires: u64::try_from(expires.as_nanos()).unwrap_or(u64::MAX),
                uses_left: wanted.uses,
            },
        };
        let pin = spki_pin(&self.certificates.signer()?).map_err(internal)?;
        self.router.submit(&command, deadline).await?.reply();
        let ticket = Ticket {
            cluster: self.settings.file.cluster.clone(),
            pin,
            addresses: self.addresses(),
            token: id,
            secret,
            role: wanted.role,
            expires: expires.as_secs(),
        };
        Ok(TicketCreated {
            id: ticket.token_id(),
            ticket: ticket.to_string(),
            role: wanted.role,
            expires: ticket.expires,
            uses: wanted.uses,
        })
    }

    /// Returns the addresses to put in a ticket: this node's and those of some other voters.
    fn addresses(&self) -> Vec<Address> {
        let state = self.cluster.directory();
        let nodes = state.members.nodes.iter();
        let stay =
            nodes.filter(|(id, node)| !node.leaving && node.role.votes() && **id != self.node);
        let others = stay.filter_map(|(_, node)| node.quic.parse().ok());
        let own = self.settings.file.own_peer().map(|peer| peer.quic.clone());
        own.into_iter().chain(others).take(MAX_ADDRESSES).collect()
    }

    pub(crate) async fn list(&self, deadline: Instant) -> Result<TokenList, ApiError> {
        self.router.catch_up(deadline).await?;
        let state = self.cluster.directory();
        let tokens = state.members.tokens.iter().map(|(id, token)| TicketInfo {
            id: format!("{id:016x}"),
            role: role(token.role),
            expires: token.expires / NANOS_PER_SECOND,
            uses_left: token.uses_left,
        });
        Ok(TokenList {
            tokens: tokens.collect(),
        })
    }

    pub(crate) async fn revoke(
        &self,
        id: u64,
        deadline: Instant,
    ) -> Result<TicketRevoked, ApiError> {
        self.router.catch_up(deadline).await?;
        let token = format!("{id:016x}");
        if !self.cluster.directory().members.tokens.contains_key(&id) {
            let detail = format!("ticket {token} does not exist; see `coracle ticket list`");
            return Err(ApiError::new(Code::NotFound, detail));
        }
        let command = DirectoryCommand::RevokeToken { id };
        self.router.submit(&command, deadline).await?.reply();
        Ok(TicketRevoked { id: token })
    }
}

fn internal(error: impl std::fmt::Display) -> Failure {
    Failure::not_applied(Code::Internal, error.to_string())
}
