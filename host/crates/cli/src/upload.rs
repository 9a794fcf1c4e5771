//! Uploads a saved state to a single node, although each request may reach a different node.

use coracle_client::{Client, ClientError, Code, DigestHex};

use crate::Failure;

/// The maximum number of attempts. An upload restarts when a different node responds.
const MAX_ATTEMPTS: u32 = 4;

/// Calls `send` to upload the parts, and then completes the upload.
///
/// `send` must resume from what the node has received. It returns the upload's size, or `None` if the responding node
/// lacks earlier parts.
pub(crate) async fn upload_to_one_node(
    client: &Client,
    upload: DigestHex,
    mut send: impl AsyncFnMut() -> Result<Option<u64>, Failure>,
) -> Result<(), Failure> {
    for _ in 0..MAX_ATTEMPTS {
        let Some(bytes) = send().await? else {
            continue;
        };
        match client.finish_upload_sized(upload, bytes).await {
            // The node that received the parts has become unavailable, so start again.
            Err(ClientError::Problem(problem)) if problem.code == Code::NotFound => {}
            Err(ClientError::Problem(problem)) if problem.code == Code::DigestMismatch => {
                let text = "the uploaded state does not match its digest; try again";
                return Err(Failure::other(text).at(&problem.detail));
            }
            finished => return Ok(finished.map(drop)?),
        }
    }
    let text = "no single node received the whole state; select one node with --endpoint";
    Err(Failure::other(text))
}
