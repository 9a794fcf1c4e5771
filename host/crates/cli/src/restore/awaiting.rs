//! Handles fsms that have been created but are still waiting for their restore.

use coracle_client::{
    AWAITING_RESTORE, Client, ClientError, Code, CreateFsm, CreateOptions, Exact, FsmInfo, FsmState,
};
use coracle_driver::payload::Body;

use crate::{Failure, history};

/// Returns whether an fsm has no state yet, so that removing it loses nothing.
pub(crate) fn is_awaiting(fsm: &Exact<FsmInfo>) -> bool {
    fsm.word("/state") == Some(AWAITING_RESTORE)
}

/// Creates an fsm that serves nothing until it is restored.
///
/// If the cluster cannot do that, for example because a node is down or runs an earlier release, the inner error is a
/// warning to print when falling back to an ordinary fsm.
pub(crate) async fn create(
    client: &Client,
    name: &str,
    spec: &CreateFsm,
    index: u64,
    replicas: Option<u8>,
) -> Result<Result<FsmInfo, String>, ClientError> {
    let mut options = CreateOptions::default();
    (options.replicas, options.index_above) = (replicas, Some(index));
    options.for_restore = true;
    match client.create_fsm_with(name, spec, options).await {
        // If the error has another cause, the caller's fallback fails too.
        Err(ClientError::Problem(problem))
            if matches!(problem.code, Code::Conflict | Code::BadRequest) =>
        {
            Ok(Err(format!(
                "warning: {name} serves an empty state until it is restored, and any command before then makes \
                 the restore fail: {}",
                problem.detail
            )))
        }
        created => created.map(Ok),
    }
}

/// Removes an fsm whose restore has failed, if it still waits for one. Returns whether it is gone.
pub(crate) async fn remove_if_awaiting(client: &Client, name: &str) -> Result<bool, ClientError> {
    // Check first, because without a leader the cancellation would only time out. A retired fsm may be the result of an
    // interrupted cancellation.
    let fsm = client.exact().get_fsm(name).await?;
    if !is_awaiting(&fsm) && fsm.state != FsmState::Retired {
        return Ok(false);
    }
    let Err(error) = client.cancel_restore(name).await else {
        return Ok(true);
    };
    match error.code() {
        Some(Code::NotFound) => Ok(true),
        // `MethodNotAllowed` comes from a node without this route. An ordinary removal is not a safe fallback, because
        // it could delete a state that another restore has just installed.
        Some(Code::Conflict | Code::MethodNotAllowed) => Ok(false),
        _ => Err(error),
    }
}

pub(super) fn is_restore(body: &Body) -> bool {
    body.restored_upload().is_some()
}

/// Returns an fsm's complete log, if the node still has all of it and it contains no commands.
pub(super) async fn unused_log(client: &Client, fsm: &str) -> Result<Option<Vec<Body>>, Failure> {
    let barrier = client.barrier(fsm).await?;
    let entries = history::page(client, fsm, 0).await?;
    let log = Vec::from_iter(entries.iter().filter_map(history::body));
    // The page is the complete log if it reaches the committed index and starts with the fsm's creation.
    let is_complete = entries
        .last()
        .is_some_and(|entry| entry.index >= barrier.index)
        && matches!(
            log.first(),
            None | Some(Body::Create(_) | Body::CreateFrom { .. } | Body::Operation(_))
        );
    Ok((is_complete && !log.iter().any(|body| matches!(body, Body::Commands(_)))).then_some(log))
}
