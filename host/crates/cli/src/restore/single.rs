//! Restores an upload into one fsm, unless the fsm's name has passed to another fsm, possibly of another tenant.

use coracle_client::{Client, ClientError, Code, Restore, Restored};

use crate::{Exit, Failure, progress};

/// How a node of an earlier release refuses a restore that names a group.
const UNKNOWN_FIELD: &str = "unknown field `group`";

/// Restores the fsm `name` if it still has the group id `group`. The inner result is the node's answer to the restore.
pub(crate) async fn restore(
    client: &Client,
    (name, group): (&str, u64),
    restore: Restore,
    bytes: u64,
) -> Result<Result<Restored, ClientError>, Failure> {
    let label = format!("restoring {name}");
    let result = progress::during(&label, client.restore_group(name, group, restore, bytes)).await;
    let Err(ClientError::Problem(problem)) = &result else {
        return Ok(result);
    };
    if problem.code == Code::BadRequest && problem.detail.contains(UNKNOWN_FIELD) {
        check_group(name, group, client.get_fsm(name).await?.group)?;
        return Ok(progress::during(&label, client.restore_sized(name, restore, bytes)).await);
    }
    // Callers clean up after a refusal, which they must not do to another fsm.
    if problem.code == Code::Conflict
        && let Ok(current) = client.get_fsm(name).await
    {
        check_group(name, group, current.group)?;
    }
    Ok(result)
}

fn check_group(name: &str, expected: u64, current: u64) -> Result<(), Failure> {
    if current == expected {
        return Ok(());
    }
    let message =
        format!("{name} was removed during the restore: the name now belongs to a different fsm");
    Err(Failure::new(Exit::Conflict, message).hint(&format!("see `coracle fsm show {name}`")))
}
