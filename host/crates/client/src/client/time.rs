//! The ways back from clocks that were wrong.

use http::Method;

use super::send::Call;
use super::{Client, ClientError};
use crate::time::{ClocksAccepted, Rewound};

impl Client {
    /// Has every node that holds a jump of its clock back go by that clock.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn accept_clocks(&self) -> Result<ClocksAccepted, ClientError> {
        let path = "/v1/time/accept".to_owned();
        let call = Call::new(Method::POST, path, self.inner.admin_timeout);
        self.send(&call).await?.json()
    }

    /// Brings back the time of every group that is ahead of the clocks. Their machines see time run backwards, and tokens
    /// that had ended by the later time are gone.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn rewind_time(&self) -> Result<Rewound, ClientError> {
        let path = "/v1/time/rewind".to_owned();
        let call = Call::new(Method::POST, path, self.inner.admin_timeout);
        self.send(&call).await?.json()
    }
}
