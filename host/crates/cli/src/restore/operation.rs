//! Runs a restore as a replicated operation, and watches it.

use std::time::Duration;

use coracle_client::{Client, ClientError, Code, OperationInfo, RestoreFsms, exact_code};
use coracle_contract::printable;

use crate::{console, progress};

/// How long a restore with `--replace` waits for an earlier operation that is committed.
const COMMIT_WAIT: Duration = Duration::from_secs(10);

/// The result of asking for an operation.
#[derive(Debug)]
pub(crate) enum Attempt {
    /// The operation has ended, possibly with an error.
    Ended(Box<OperationInfo>),
    /// The cluster cannot run operations, for this reason. Nothing has changed.
    Unsupported(String),
}

/// Restores fsms whose uploads are complete. `bytes` is the total size of the uploads.
pub(crate) async fn restore(
    client: &Client,
    request: &RestoreFsms,
    bytes: u64,
) -> Result<Attempt, ClientError> {
    let label = match &request.fsms[..] {
        [only] => format!("restoring {}", only.fsm),
        all => format!("restoring {} linked fsms", all.len()),
    };
    let attempt = async {
        match client.begin_restore(request).await {
            Ok(begun) => Ok(Attempt::Ended(Box::new(
                client.wait_for_operation(begun.id, bytes).await?,
            ))),
            Err(ClientError::Problem(problem))
                if problem.exact_code() == exact_code::NO_OPERATIONS =>
            {
                Ok(Attempt::Unsupported(problem.detail))
            }
            Err(error) if error.code() == Some(Code::NotFound) && list(client).await?.is_none() => {
                Ok(Attempt::Unsupported(
                    "the node runs an earlier release".into(),
                ))
            }
            Err(error) => Err(error),
        }
    };
    progress::during(&label, attempt).await
}

/// Returns an operation's error as if a request had returned it.
pub(crate) fn error_of(operation: &OperationInfo) -> Option<ClientError> {
    Some(ClientError::Problem(Box::new(operation.error.clone()?)))
}

/// Waits for the operations in progress on the chosen fsms, since their outcome decides what is left to restore.
pub(super) async fn wait_for_earlier(
    client: &Client,
    is_chosen: impl Fn(&String) -> bool,
    replace: bool,
) -> Result<(), ClientError> {
    for operation in list(client).await?.unwrap_or_default() {
        if operation.active && operation.fsms.iter().any(&is_chosen) {
            console::message(&printable(&format!("waiting, because {operation}")));
            let ended = client.wait_for_operation(operation.id, 0);
            if replace && operation.phase == "committed" {
                // Limit the wait, because the earlier operation may be blocked by a halted fsm that this restore
                // replaces. Continuing is safe, because the operation's locks still apply in all other cases.
                tokio::time::timeout(COMMIT_WAIT, ended)
                    .await
                    .ok()
                    .transpose()?;
            } else {
                ended.await?;
            }
        }
    }
    Ok(())
}

/// Lists the cluster's operations. Returns `None` if the node's release does not support them.
async fn list(client: &Client) -> Result<Option<Vec<OperationInfo>>, ClientError> {
    match client.operations().await {
        Err(error) if error.code() == Some(Code::NotFound) => Ok(None),
        listed => Ok(Some(listed?.operations)),
    }
}
