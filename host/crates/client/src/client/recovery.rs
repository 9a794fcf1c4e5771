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

    /// Continues an fsm that has lost its majority from its best surviving replica, and returns when it serves.
    ///
    /// The removal of the lost nodes must have begun, and becomes final. Commands that only they had stored are lost.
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
