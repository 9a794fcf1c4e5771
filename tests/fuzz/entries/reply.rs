//! Fuzzing entry points for the client's response parsing.

use super::{
    Client, ClientError, Endpoint, Failed, Incoming, Instant, Reply, Response, RetryState,
};

/// Parses a response as a client call does.
pub(crate) async fn receive(
    client: &Client,
    endpoint: &Endpoint,
    response: Response<Incoming>,
) -> Result<Reply, ClientError> {
    let failed: Failed = match super::receive(endpoint, response).await {
        Ok(reply) => return Ok(reply),
        Err(failed) => failed,
    };
    let mut retry = RetryState::new(&client.inner, Instant::now());
    let (_, problem) = retry.record_failure(0, failed)?;
    Err(retry.give_up(problem))
}
