//! Requests for cluster members and tickets (join tokens). Ticket requests use the old path `/v1/tokens`, which every
//! release serves.

use http::Method;

use super::send::Call;
use super::{Client, ClientError, fsm_path};
use crate::members::{
    ChangeMember, CreateTicket, MemberChange, MemberChanged, MemberList, PlaceFsm, Placed,
    TicketCreated, TicketList, TicketRevoked,
};

impl Client {
    /// Lists the cluster's members, as seen by the first node that responds.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn members(&self) -> Result<MemberList, ClientError> {
        self.get("/v1/members".into()).await
    }

    /// Changes a member, and returns once the change is recorded. [`MemberList::pending`] lists the groups that have
    /// not applied the change yet.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn change_member(
        &self,
        node: u64,
        change: &ChangeMember,
    ) -> Result<MemberChanged, ClientError> {
        if change.change == MemberChange::Remove {
            let mut path = format!("/v1/members/{node}?force={}", change.force);
            if let Some(index) = change.if_index {
                path.push_str(&format!("&if_index={index}"));
            }
            let call = Call::new(Method::DELETE, path, self.inner.timeout);
            return self.send(&call).await?.json();
        }
        let path = format!("/v1/members/{node}/{}", change.change.operation());
        self.send_json(Method::POST, path, &change.parameters())
            .await
    }

    /// Creates a ticket (join token) with which new nodes can join the cluster.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn create_ticket(&self, ticket: &CreateTicket) -> Result<TicketCreated, ClientError> {
        self.send_json(Method::POST, "/v1/tokens".into(), ticket)
            .await
    }

    /// Sets the nodes on which an fsm runs, and returns once the placement is recorded. [`MemberList::pending`] lists
    /// the fsm until its replicas have moved.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn place_fsm(&self, name: &str, place: &PlaceFsm) -> Result<Placed, ClientError> {
        let path = fsm_path(name, "/placement")?;
        self.send_json(Method::PUT, path, place).await
    }

    /// Lists the tickets that have not expired.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn tickets(&self) -> Result<TicketList, ClientError> {
        Ok(self.exact().tickets().await?.into_known())
    }

    /// Revokes a ticket, so that no node can join with it any more.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn revoke_ticket(&self, id: &str) -> Result<TicketRevoked, ClientError> {
        let path = format!("/v1/tokens/{id}");
        let call = Call::new(Method::DELETE, path, self.inner.timeout);
        self.send(&call).await?.json()
    }
}
