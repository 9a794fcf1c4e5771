//! The service interface for cluster membership.

use std::sync::Arc;

use coracle_client::{
    ChangeMember, CreateTicket, MemberChanged, MemberList, PlaceFsm, Placed, TicketCreated,
    TicketRevoked, TokenList,
};
use tokio::time::Instant;

use super::Future;
use super::service::not_served;

/// Manages the cluster's members and join tokens.
#[expect(unused_variables, reason = "default methods ignore arguments")]
pub trait MemberService: Send + Sync {
    /// Returns this node's view of the members. Must work without a leader.
    fn members(self: Arc<Self>) -> Future<MemberList> {
        not_served()
    }

    /// Changes a member. Returns once the change is recorded.
    fn change_member(
        self: Arc<Self>,
        node: u64,
        change: ChangeMember,
        deadline: Instant,
    ) -> Future<MemberChanged> {
        not_served()
    }

    /// Sets an fsm's nodes. Returns once the change is recorded.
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

    /// Revokes a join token.
    fn revoke_token(self: Arc<Self>, id: u64, deadline: Instant) -> Future<TicketRevoked> {
        not_served()
    }
}
