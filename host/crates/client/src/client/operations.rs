//! Starts, monitors and cancels replicated operations, such as atomic restores.

use std::time::Duration;

use http::Method;
use tokio::time::{Instant, sleep};

use super::send::Call;
use super::{Client, ClientError};
use crate::{
    Code, OperationInfo, OperationList, Problem, RestoreFsms, header, random_key, time_for_bytes,
};

const PATH: &str = "/v1/operations";

const FIRST_POLL_DELAY: Duration = Duration::from_millis(5);
const MAX_POLL_DELAY: Duration = Duration::from_millis(200);

impl Client {
    /// Begins an atomic restore of several fsms from completed uploads. The cluster finishes it without this client.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]. The exact code is [`NO_OPERATIONS`](crate::exact_code::NO_OPERATIONS) if the cluster cannot
    /// enable the feature `operations`. A node of an earlier release answers `NotFound`.
    pub async fn begin_restore(&self, restore: &RestoreFsms) -> Result<OperationInfo, ClientError> {
        let key = random_key().map_err(|error| ClientError::Request(error.to_string()))?;
        let mut call = Call::new(Method::POST, PATH.into(), self.inner.admin_timeout);
        (call.repeatable, call.long) = (true, true);
        call.set_header(header::IDEMPOTENCY_KEY, &key)?;
        call.set_json(restore)?;
        self.send(&call).await?.json()
    }

    /// Lists the operations whose fsms the token may read.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn operations(&self) -> Result<OperationList, ClientError> {
        self.get(PATH.into()).await
    }

    /// Looks up one operation.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]; `NotFound` if the cluster no longer remembers the operation.
    pub async fn operation(&self, id: u64) -> Result<OperationInfo, ClientError> {
        self.get(format!("{PATH}/{id}")).await
    }

    /// Waits until an operation ends. `bytes` is the size of the restored data, which [extends the
    /// timeout](time_for_bytes). Check [`error`](OperationInfo::error) for the result.
    ///
    /// # Errors
    ///
    /// `OutcomeUnknown` if the wait times out or the cluster does not respond. The operation continues.
    pub async fn wait_for_operation(
        &self,
        id: u64,
        bytes: u64,
    ) -> Result<OperationInfo, ClientError> {
        let deadline = Instant::now() + self.inner.admin_timeout + time_for_bytes(bytes);
        let mut delay = FIRST_POLL_DELAY;
        let detail = loop {
            match self.operation(id).await {
                Ok(operation) if !operation.active => return Ok(operation),
                Ok(operation) if Instant::now() >= deadline => break operation.to_string(),
                Ok(_) => sleep(delay).await,
                Err(error) => break format!("the outcome of operation {id} is unknown: {error}"),
            }
            delay = MAX_POLL_DELAY.min(2 * delay);
        };
        let mut problem = Problem::new(Code::OutcomeUnknown, detail);
        problem.hint = Some(
            "the cluster will complete or abort the operation automatically: see `coracle status`"
                .into(),
        );
        Err(ClientError::Problem(Box::new(problem)))
    }

    /// Aborts an operation that is not committed yet, so that nothing changes.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]; `Conflict` if the operation is committed.
    pub async fn cancel_operation(&self, id: u64) -> Result<OperationInfo, ClientError> {
        let mut call = Call::new(Method::DELETE, format!("{PATH}/{id}"), self.inner.timeout);
        call.repeatable = true;
        self.send(&call).await?.json()
    }
}
