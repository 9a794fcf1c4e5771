//! Brings a saved state to one node, although any node may answer a request.

use coracle_client::{Client, ClientError, Code, DigestHex};

use crate::Failure;

/// Times that an upload begins, because another node answers than before.
const MAX_BEGINNINGS: u32 = 4;

/// Has `send` bring the parts of an upload, and completes it. `send` goes on from what the node has, and returns the size
/// of the upload, or none if a node has answered that lacks earlier parts.
pub(crate) async fn to_one_node(
    client: &Client,
    upload: DigestHex,
    mut send: impl AsyncFnMut() -> Result<Option<u64>, Failure>,
) -> Result<(), Failure> {
    for _ in 0..MAX_BEGINNINGS {
        let Some(bytes) = send().await? else {
            continue;
        };
        match client.finish_upload_sized(upload, bytes).await {
            // The node with the parts has gone since the last one.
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
