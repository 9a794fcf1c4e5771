//! Requests for links between fsms, and for hooks (webhooks). Each change returns the fsm's resulting links.

use http::Method;

use super::placement::tenant_path;
use super::send::Call;
use super::{Client, ClientError, fsm_path};
use crate::{FsmLinks, HookHosts, SetLink, check_fsm_name};

/// The maximum length of a link name, in bytes.
const MAX_LINK_NAME: usize = 64;

impl Client {
    /// Lists the incoming and outgoing links of an fsm, as seen by its leader.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn links(&self, fsm: &str) -> Result<FsmLinks, ClientError> {
        self.get(fsm_path(fsm, "/links")?).await
    }

    /// Creates or updates a link, or resumes a held (paused) link. Requires the role `deploy` on the sender and `write`
    /// on the receiver.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]. If the link stays held, the error explains which messages may be lost or duplicated.
    pub async fn link(
        &self,
        fsm: &str,
        link: &str,
        wanted: &SetLink,
    ) -> Result<FsmLinks, ClientError> {
        let (limit, path) = (self.inner.admin_timeout, link_path(fsm, "/links", link)?);
        self.send_json_within(limit, Method::PUT, path, wanted)
            .await
    }

    /// Removes a link. With `give_up`, pending messages are abandoned and get the outcome `unknown`.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]. Without `give_up`, fails if the link has pending messages.
    pub async fn unlink(
        &self,
        fsm: &str,
        link: &str,
        give_up: bool,
    ) -> Result<FsmLinks, ClientError> {
        let path = link_path(fsm, "/links", link)? + give_up_query(give_up);
        self.change_link(Method::DELETE, path).await
    }

    /// Removes an incoming link of `fsm`. Unlike [`unlink`](Self::unlink), requires no permission on the sender.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn unlink_sender(
        &self,
        fsm: &str,
        sender: &str,
        link: &str,
        give_up: bool,
    ) -> Result<FsmLinks, ClientError> {
        check_fsm_name(sender).map_err(|error| ClientError::Request(error.to_string()))?;
        let sender = format!("/senders/{}", sender.replace('/', "%2F"));
        let path = link_path(fsm, &sender, link)? + give_up_query(give_up);
        self.change_link(Method::DELETE, path).await
    }

    /// Immediately retries a link's pending messages and its dormant answers, whose callbacks have failed. Also
    /// sends its failed messages again, except those with the outcome `unknown`.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn retry_link(&self, fsm: &str, link: &str) -> Result<FsmLinks, ClientError> {
        let path = link_path(fsm, "/links", link)? + "/retry";
        self.change_link(Method::POST, path).await
    }

    /// Discards a link's dormant answers, whose callbacks have failed. The fsm will never receive them.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn drop_answers(&self, fsm: &str, link: &str) -> Result<FsmLinks, ClientError> {
        let path = link_path(fsm, "/links", link)? + "/answers";
        self.change_link(Method::DELETE, path).await
    }

    /// Lists the hosts that a tenant's webhooks may call.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn hook_hosts(&self, tenant: &str) -> Result<HookHosts, ClientError> {
        self.get(tenant_path(tenant)? + "/hook-hosts").await
    }

    /// Replaces the hosts that a tenant's webhooks may call. Requires a cluster admin.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn set_hook_hosts(
        &self,
        tenant: &str,
        hosts: &HookHosts,
    ) -> Result<HookHosts, ClientError> {
        self.send_json(Method::PUT, tenant_path(tenant)? + "/hook-hosts", hosts)
            .await
    }

    /// Sends a change that must not be applied twice, because a repeat could discard newer messages or answers.
    async fn change_link(&self, method: Method, path: String) -> Result<FsmLinks, ClientError> {
        let call = Call::new(method, path, self.inner.admin_timeout);
        self.send(&call).await?.json()
    }
}

fn give_up_query(give_up: bool) -> &'static str {
    if give_up { "?give_up=true" } else { "" }
}

fn link_path(fsm: &str, under: &str, link: &str) -> Result<String, ClientError> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
    // A proxy would normalise `/links/..`, which turns the removal of a link into the removal of its fsm.
    if link.len() > MAX_LINK_NAME || !link.bytes().all(is_plain) || matches!(link, "" | "." | "..")
    {
        return Err(ClientError::Request(format!(
            "{link:?} is not a valid link name: expected 1 to {MAX_LINK_NAME} characters from a-z, A-Z, 0-9, '_', \
             '-', '.', without a tenant"
        )));
    }
    fsm_path(fsm, &format!("{under}/{link}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_link_is_one_part_of_the_path() {
        let path = |link| link_path("shop/bank", "/links", link);
        assert_eq!(path("Pay.2").unwrap(), "/v1/fsms/shop%2Fbank/links/Pay.2");
        for bad in ["", "..", "a/answers", "a?give_up=true"] {
            assert!(path(bad).is_err(), "{bad}");
        }
    }
}
