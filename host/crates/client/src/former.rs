//! Deprecated names from earlier releases, which called tickets "tokens" and uploads "images".

use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    Client, ClientError, CreateTicket, DigestHex, TicketCreated, TicketInfo, TicketList,
    TicketRevoked, UploadReceived,
};

#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "use `CreateTicket`")]
pub type CreateToken = CreateTicket;

#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "use `TicketCreated`")]
pub type TokenCreated = TicketCreated;

#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "use `TicketInfo`")]
pub type TokenInfo = TicketInfo;

#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "use `TicketRevoked`")]
pub type TokenRevoked = TicketRevoked;

#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "use `UploadReceived`")]
pub type ImageReceived = UploadReceived;

/// Response to `GET /v1/tokens`.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(extend("deprecated" = true))]
pub struct TokenList {
    /// The tickets, sorted by id.
    pub tokens: Vec<TicketInfo>,
}

impl From<TokenList> for TicketList {
    fn from(TokenList { tokens }: TokenList) -> Self {
        Self { tickets: tokens }
    }
}

impl Client {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `create_ticket`")]
    pub async fn create_token(&self, ticket: &CreateTicket) -> Result<TicketCreated, ClientError> {
        self.create_ticket(ticket).await
    }

    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `tickets`")]
    pub async fn tokens(&self) -> Result<TokenList, ClientError> {
        let tokens = self.tickets().await?.tickets;
        Ok(TokenList { tokens })
    }

    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `revoke_ticket`")]
    pub async fn revoke_token(&self, id: &str) -> Result<TicketRevoked, ClientError> {
        self.revoke_ticket(id).await
    }

    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `put_upload_part`")]
    pub async fn put_image_part(
        &self,
        upload: DigestHex,
        offset: u64,
        part: Bytes,
    ) -> Result<UploadReceived, ClientError> {
        self.put_upload_part(upload, offset, part).await
    }

    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `finish_upload`")]
    pub async fn finish_image(&self, upload: DigestHex) -> Result<UploadReceived, ClientError> {
        self.finish_upload(upload).await
    }
}
