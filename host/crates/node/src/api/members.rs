//! What the HTTP layer asks of a node about the members of the cluster.

use std::sync::Arc;

use coracle_client::{
    ChangeMember, CreateTicket, MemberChanged, MemberList, PlaceFsm, Placed, TicketCreated,
    TicketRevoked, TokenList,
};
use tokio::time::Instant;

use super::Future;
use super::service::not_served;

/// The members of the cluster, and the tokens that let more of them in.
#[expect(unused_variables, reason = "what is not served needs no arguments")]
pub trait MemberService: Send + Sync {
    /// How this node sees the members; must not need a leader.
    fn members(self: Arc<Self>) -> Future<MemberList> {
        not_served()
    }

    /// Changes a node; answers when that is recorded.
    fn change_member(
        self: Arc<Self>,
        node: u64,
        change: ChangeMember,
        deadline: Instant,
    ) -> Future<MemberChanged> {
        not_served()
    }

    /// Says where an fsm is to run; answers when that is recorded.
    fn place_fsm(
        self: Arc<Self>,
        name: String,
        place: PlaceFsm,
        deadline: Instant,
    ) -> Future<Placed> {
        not_served()
    }

    /// Makes a join token.
    fn create_token(
        self: Arc<Self>,
        token: CreateTicket,
        deadline: Instant,
    ) -> Future<TicketCreated> {
        not_served()
    }

    /// The join tokens, by id.
    fn tokens(self: Arc<Self>, deadline: Instant) -> Future<TokenList> {
        not_served()
    }

    /// Lets nobody join with this token any more.
    fn revoke_token(self: Arc<Self>, id: u64, deadline: Instant) -> Future<TicketRevoked> {
        not_served()
    }
}
