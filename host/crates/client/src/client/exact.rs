//! Requests that also return the node's original JSON, to preserve states and roles from newer releases.

use super::{Client, fsm_path};
use crate::{
    AccessList, AuditTrail, ClientError, DigestHex, Exact, FsmInfo, FsmList, MemberList, Staging,
    Status, TicketList, TokenList,
};

/// A view of a [`Client`] whose methods wrap their responses in [`Exact`]. Requests and errors are the same as for the
/// client's methods.
///
/// ```no_run
/// # async fn example(client: coracle_client::Client) -> Result<(), coracle_client::ClientError> {
/// let fsm = client.exact().get_fsm("kv").await?;
/// println!("{:?}, which is nearest to {}", fsm.word("/state"), fsm.state);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct ExactClient<'a>(&'a Client);

impl Client {
    /// Returns a view of the client whose responses preserve states, roles and fields that are newer than this crate.
    pub fn exact(&self) -> ExactClient<'_> {
        ExactClient(self)
    }
}

impl ExactClient<'_> {
    /// See [`Client::status`].
    pub async fn status(self) -> Result<Exact<Status>, ClientError> {
        self.0.get("/v1/status".into()).await
    }

    /// See [`Client::get_fsm`].
    pub async fn get_fsm(self, name: &str) -> Result<Exact<FsmInfo>, ClientError> {
        self.0.get(fsm_path(name, "")?).await
    }

    /// See [`Client::list_fsms`].
    pub async fn list_fsms(self) -> Result<Exact<FsmList>, ClientError> {
        self.0.get("/v1/fsms".into()).await
    }

    /// See [`Client::staging`].
    pub async fn staging(self, plugin: DigestHex) -> Result<Exact<Staging>, ClientError> {
        self.0.get(format!("/v1/plugins/{plugin}/staging")).await
    }

    /// See [`Client::members`].
    pub async fn members(self) -> Result<Exact<MemberList>, ClientError> {
        self.0.get("/v1/members".into()).await
    }

    /// See [`Client::tickets`].
    pub async fn tickets(self) -> Result<Exact<TicketList>, ClientError> {
        let Exact::<TokenList> { known, mut json } = self.0.get("/v1/tokens".into()).await?;
        if let Some(fields) = json.as_object_mut()
            && let Some(tickets) = fields.remove("tokens")
        {
            fields.insert("tickets".into(), tickets);
        }
        let known = known.into();
        Ok(Exact { known, json })
    }

    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `tickets`")]
    pub async fn tokens(self) -> Result<Exact<TokenList>, ClientError> {
        self.0.get("/v1/tokens".into()).await
    }

    /// See [`Client::audit_trail`]. A record's JSON may have a `subject`, such as the affected token or settings.
    pub async fn audit_trail(self) -> Result<Exact<AuditTrail>, ClientError> {
        self.0.get("/v1/audit".into()).await
    }

    /// See [`Client::access`].
    pub async fn access(self) -> Result<Exact<AccessList>, ClientError> {
        self.0.get("/v1/access".into()).await
    }
}
