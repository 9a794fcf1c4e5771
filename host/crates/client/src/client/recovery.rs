//! The recovery of one fsm from a surviving replica.

use http::Method;

use super::send::Call;
use super::{Client, ClientError, fsm_path};
use crate::recovery::FsmRecovery;

impl Client {
    /// Returns what [`recover_fsm`](Self::recover_fsm) would do, and changes nothing.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn plan_fsm_recovery(&self, name: &str) -> Result<FsmRecovery, ClientError> {
        let call = Call::new(
            Method::GET,
            fsm_path(name, "/recovery")?,
            self.inner.admin_timeout,
        );
        self.send(&call).await?.json()
    }

    /// Recovers an fsm that has lost its majority from its best surviving replica, and waits until the fsm is ready.
    ///
    /// Start the removal of the lost nodes first. The recovery makes that removal permanent, and loses any commands
    /// that only those nodes had stored.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn recover_fsm(&self, name: &str) -> Result<FsmRecovery, ClientError> {
        let call = Call::new(
            Method::POST,
            fsm_path(name, "/recovery")?,
            self.inner.admin_timeout,
        );
        self.send(&call).await?.json()
    }
}
