//! Retries a request until it gets a final response or times out.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http::header::LOCATION;
use http::{StatusCode, Uri};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientOptions, CredentialProvider as _};
use tokio::time::{Instant, sleep};

use super::answer::{BufferedResponse, RetryClass, classify, is_listing};
use super::listing;
use super::proxy::is_plain;
use super::signature::{Corrections, Credentials};
use super::transport::Transport;
use crate::key::random;

/// The initial backoff, which doubles up to `MAX_BACKOFF`.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(5);

/// The maximum number of attempts per request that end in a possibly transient error, expired credentials or a
/// redirect. The response to the last attempt is returned.
pub(super) const MAX_SPURIOUS_RETRIES: usize = 6;

#[derive(Clone)]
pub(super) struct RetryClient {
    transport: Transport,
    /// The signing credentials, or `None` for the unsigned requests that fetch credentials.
    credentials: Option<Arc<Credentials>>,
    corrections: Arc<Mutex<Corrections>>,
    timeout: Duration,
}

impl RetryClient {
    pub(super) fn new(
        transport: Transport,
        credentials: Option<Arc<Credentials>>,
        timeout: Duration,
    ) -> Self {
        Self {
            transport,
            credentials,
            corrections: Arc::default(),
            timeout,
        }
    }

    fn corrections(&self) -> MutexGuard<'_, Corrections> {
        let locked = self.corrections.lock();
        locked.unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes one attempt. Updates `request` if the server redirects it.
    async fn attempt(
        &self,
        request: &mut HttpRequest,
    ) -> (Result<BufferedResponse, HttpError>, RetryClass) {
        let (mut sent, used_corrections) = (request.clone(), self.corrections().clone());
        if let Some(credentials) = &self.credentials {
            match credentials.get_credential().await {
                Ok(credential) => used_corrections.sign_again(&mut sent, &credential),
                Err(error) => return (Err(failed(error)), RetryClass::Final),
            }
        }
        let mut answer = match self.transport.send(sent.clone()).await {
            Ok(answer) => answer,
            Err(fault) if fault.may_pass => return (Err(failed(fault)), RetryClass::Transient),
            Err(fault) => return (Err(failed(fault)), RetryClass::Final),
        };
        let mut retry_class = classify(&sent, &mut answer);
        if answer.status().is_success()
            && is_listing(&sent)
            && let Err(listing_error) = listing::prepare(&mut answer)
        {
            return (Err(failed(listing_error)), RetryClass::PossiblyTransient);
        }
        if let Some(credentials) = &self.credentials {
            if retry_class == RetryClass::Expired {
                credentials.forget();
            }
            if let Some(updated) = used_corrections.after(&sent, &answer) {
                *self.corrections() = updated;
                retry_class = RetryClass::PossiblyTransient;
            } else if let Some(target) = redirection(sent.uri(), &answer) {
                *request.uri_mut() = target;
                retry_class = RetryClass::PossiblyTransient;
            }
        }
        (Ok(answer), retry_class)
    }
}

/// Returns the target of a redirect, as AWS sends for a new bucket. Never downgrades from TLS to plain HTTP.
pub(super) fn redirection(from: &Uri, answer: &BufferedResponse) -> Option<Uri> {
    let keeps_method = matches!(
        answer.status(),
        StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT
    );
    let target = Uri::try_from(answer.headers().get(LOCATION)?.as_bytes()).ok()?;
    let is_safe = target.scheme_str() == Some("https") || (is_plain(&target) && is_plain(from));
    (keeps_method && is_safe).then_some(target)
}

fn failed(error: impl std::error::Error + Send + Sync + 'static) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, error)
}

#[async_trait::async_trait]
impl HttpService for RetryClient {
    /// Sends a request with retries, which is safe because all repository requests are idempotent.
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let deadline = Instant::now() + self.timeout;
        let (mut backoff, mut spurious_failures) = (INITIAL_BACKOFF, 0);
        loop {
            let (result, retry_class) = self.attempt(&mut request).await;
            spurious_failures += usize::from(matches!(
                retry_class,
                RetryClass::PossiblyTransient | RetryClass::Expired
            ));
            if retry_class == RetryClass::Final
                || spurious_failures == MAX_SPURIOUS_RETRIES
                || Instant::now() >= deadline
            {
                return result.map(|answer| answer.map(Into::into));
            }
            // Add jitter, so that requests rejected together do not retry together.
            let [jitter] = random().unwrap_or([u8::MAX]);
            sleep(backoff / 2 + backoff * u32::from(jitter) / 512).await;
            backoff = MAX_BACKOFF.min(backoff * 2);
        }
    }
}

impl HttpConnector for RetryClient {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

// Omits the fields, which hold credentials.
impl fmt::Debug for RetryClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Retrying").finish_non_exhaustive()
    }
}
