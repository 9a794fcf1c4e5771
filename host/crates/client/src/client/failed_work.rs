//! Lists, retries and drops the failed work of an fsm. Every request needs the role `deploy`.

use http::Method;

use super::inspection::parameter;
use super::{Client, ClientError, fsm_path};
use crate::{FailedWorkChanged, FailedWorkOptions, FailedWorkPage, FailedWorkSelection};

impl Client {
    /// Reads a page of the timers and messages that an fsm keeps because they have not succeeded.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn failed_work(
        &self,
        fsm: &str,
        options: &FailedWorkOptions,
    ) -> Result<FailedWorkPage, ClientError> {
        let query = [
            parameter("link", options.link.as_ref()),
            parameter("method", options.method.as_ref()),
            parameter("after", options.after.as_ref()),
            parameter("limit", options.limit),
        ];
        let query = query.concat().replacen('&', "?", 1);
        self.get(fsm_path(fsm, "/failed")? + &query).await
    }

    /// Fires the selected timers again, and appends the selected messages to their queues. A message with the outcome
    /// `unknown` may already have been applied, so it is included only with `resend`.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn retry_failed_work(
        &self,
        fsm: &str,
        selection: &FailedWorkSelection,
        resend: bool,
    ) -> Result<FailedWorkChanged, ClientError> {
        let path = fsm_path(fsm, &format!("/failed/retry?resend={resend}"))?;
        self.send_json(Method::POST, path, selection).await
    }

    /// Discards the selected timers and messages for good.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn drop_failed_work(
        &self,
        fsm: &str,
        selection: &FailedWorkSelection,
    ) -> Result<FailedWorkChanged, ClientError> {
        let path = fsm_path(fsm, "/failed/drop")?;
        self.send_json(Method::POST, path, selection).await
    }
}
