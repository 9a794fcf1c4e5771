//! Requests for recovering from incorrect clocks.

use http::Method;

use super::send::Call;
use super::{Client, ClientError};
use crate::time::{ClocksAccepted, Rewound};

impl Client {
    /// Confirms that a clock jump was correct, so that nodes which were ignoring the jump use the new time.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn accept_clocks(&self) -> Result<ClocksAccepted, ClientError> {
        let path = "/v1/time/accept".to_owned();
        let call = Call::new(Method::POST, path, self.inner.admin_timeout);
        self.send(&call).await?.json()
    }

    /// Sets back the time of every group that is ahead of the nodes' clocks. The affected fsms see time move backwards.
    /// Tokens that had expired by the later time do not become valid again.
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
