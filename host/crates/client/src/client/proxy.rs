//! Handles error responses from reverse proxies, and uploads plugins in parts if a proxy limits the body size.

use std::sync::Arc;

use bytes::Bytes;
use http::{Method, StatusCode};

use super::Client;
use super::body::OnProgress;
use super::retry::Failed;
use super::send::Call;
use crate::{AttemptError, ClientError, Code, DigestHex, PluginInfo, Problem};

/// The default request body limit of nginx, in bytes.
pub const PROXY_BODY_BYTES: usize = 1 << 20;

const TOO_LARGE: &str = "the request body exceeds the size limit of a proxy in front of the node";

/// Classifies an error response that is not a problem document, and therefore did not come from a node.
pub(super) fn failed(status: StatusCode, attempt: AttemptError) -> Failed {
    match status {
        StatusCode::PAYLOAD_TOO_LARGE => Failed::Problem(Box::new(Problem {
            hint: Some("raise the proxy's limit (`client_max_body_size` in nginx)".into()),
            ..Problem::new(Code::TooLarge, TOO_LARGE)
        })),
        // The node may have received the request.
        StatusCode::BAD_GATEWAY | StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT => {
            Failed::Lost(attempt)
        }
        _ => Failed::Protocol(attempt),
    }
}

impl Client {
    /// Uploads a plugin in one request, or in parts if a proxy rejects the size.
    pub(super) async fn upload(
        &self,
        plugin: Bytes,
        (digest, tenant): (DigestHex, Option<&str>),
        on_progress: Arc<dyn Fn(u64) + Send + Sync>,
    ) -> Result<PluginInfo, ClientError> {
        let put = |rest: &str, body: Bytes| {
            let path = format!("/v1/plugins/{digest}{rest}");
            let mut call = Call::new(Method::PUT, path, self.inner.admin_timeout);
            (call.body, call.repeatable, call.long) = (body, true, true);
            call
        };
        let owner = |before| {
            tenant
                .map(|tenant| format!("{before}tenant={tenant}"))
                .unwrap_or_default()
        };
        let mut whole = put(&owner('?'), plugin.clone());
        whole.on_progress = Some(OnProgress(Arc::clone(&on_progress)));
        match self.send(&whole).await {
            Err(ClientError::Problem(it)) if it.detail == TOO_LARGE => {}
            sent => return sent?.json(),
        }
        let mut may_repeat = true;
        loop {
            for offset in (0..plugin.len()).step_by(PROXY_BODY_BYTES) {
                let end = plugin.len().min(offset + PROXY_BODY_BYTES);
                let part = put(&format!("/parts/{offset}"), plugin.slice(offset..end));
                self.send(&part).await?;
                on_progress(end as u64);
            }
            let end = put(
                &format!("?in_parts={}{}", plugin.len(), owner('&')),
                Bytes::new(),
            );
            match self.send(&end).await {
                // The proxy timed out during compilation, and the node has since discarded the parts.
                Err(error) if may_repeat && error.code() == Some(Code::Conflict) => {
                    may_repeat = false
                }
                sent => return sent?.json(),
            }
        }
    }
}
