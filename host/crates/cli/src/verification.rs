//! Requests and describes the verification of a saved state.

use coracle_client::{Client, ClientError, Code, Verification};
use coracle_contract::printable;

use super::{Failure, progress};

/// Returns `verified`, or `not verified` with the reason. `None` means that the node reported no result.
pub(super) fn describe(verification: Option<&Verification>) -> String {
    match verification {
        Some(result) if result.verified => "verified".to_owned(),
        Some(result) => format!(
            "not verified: {}",
            printable(result.reason.as_deref().unwrap_or_default())
        ),
        None => "not verified: the node's release does not support verification".to_owned(),
    }
}

/// Requests verification of a node's snapshot. Only a failed restore is an error, so that other problems do not prevent
/// saving the snapshot.
pub(super) async fn of_snapshot(
    client: &Client,
    fsm: &str,
    index: u64,
    force: bool,
) -> Result<Verification, Failure> {
    if force {
        return Ok(Verification::not_verified("it was forced"));
    }
    let label = format!("verifying the snapshot of {fsm}");
    let unchecked = |error: ClientError| match error.code() {
        Some(Code::RestoreFailed) => Err(error.into()),
        _ => Ok(Verification::not_verified(format!(
            "the node has not checked it: {error}"
        ))),
    };
    let checked = progress::during(&label, client.verify_snapshot(fsm, index)).await;
    checked.or_else(unchecked)
}
