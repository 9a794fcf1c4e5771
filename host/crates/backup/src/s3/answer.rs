//! Classifies S3 responses for retry, following the AWS SDKs.

use bytes::Bytes;
use http::header::LAST_MODIFIED;
use http::{Method, StatusCode};
use object_store::client::HttpRequest;

pub(super) type BufferedResponse = http::Response<Bytes>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RetryClass {
    /// A success or a permanent error.
    Final,
    /// A transient server error, which is retried until the timeout.
    Transient,
    /// A possibly spurious failure, which is retried a few times.
    PossiblyTransient,
    /// The credentials expired, so the request is retried a few times with fresh ones.
    Expired,
}

/// The error codes that are transient regardless of the HTTP status.
const TRANSIENT_CODES: &[&str] = &[
    "BandwidthLimitExceeded",
    "ConditionalRequestConflict",
    "EC2ThrottledException",
    "IDPCommunicationError",
    "InternalError",
    "KMS.ThrottlingException",
    "LimitExceededException",
    "OperationAborted",
    "PriorRequestNotComplete",
    "ProvisionedThroughputExceededException",
    "RequestLimitExceeded",
    "RequestThrottled",
    "RequestThrottledException",
    "RequestTimeout",
    "RequestTimeoutException",
    "ServiceUnavailable",
    "SlowDown",
    "ThrottledException",
    "Throttling",
    "ThrottlingException",
    "TooManyRequestsException",
    "TransactionInProgressException",
];

const POSSIBLY_TRANSIENT_CODES: &[&str] = &[
    "BadDigest",
    "IncompleteBody",
    "InvalidIdentityToken",
    "RequestExpired",
    "RequestInTheFuture",
    "RequestTimeTooSkewed",
    "XAmzContentChecksumMismatch",
    "XAmzContentSHA256Mismatch",
];

pub(super) const EXPIRED: &[&str] = &[
    "ExpiredToken",
    "ExpiredTokenException",
    "TokenRefreshRequired",
];

/// The status assigned to a bulk delete that failed for some of its files.
const PARTIAL_DELETE: StatusCode = StatusCode::PRECONDITION_FAILED;

/// Classifies a response. Rewrites the status of an error sent with status 200, which `object_store` would treat as a
/// success.
pub(super) fn classify(request: &HttpRequest, response: &mut BufferedResponse) -> RetryClass {
    if !response.status().is_success() {
        let by_code = element(xml(response), "Code").and_then(by_code);
        return by_code.unwrap_or_else(|| classify_status(response.status()));
    }
    let expects_xml = request.uri().query() == Some("delete") || is_listing(request);
    // Do not search a downloaded file for errors: it may contain any text.
    if !expects_xml
        && request.method() == Method::GET
        && response.headers().contains_key(LAST_MODIFIED)
    {
        return RetryClass::Final;
    }
    let text = xml(response);
    let failure = match root(text) {
        Some("Error") => Some(element(text, "Code").unwrap_or_default()),
        Some("DeleteResult") => element(text, "Code"),
        _ => None,
    };
    let (status, retry_class) = match failure {
        Some("AccessDenied") => (StatusCode::FORBIDDEN, RetryClass::Final),
        // Do not retry: some servers reject already deleted files, each with a different code.
        Some(_) if root(text) == Some("DeleteResult") => (PARTIAL_DELETE, RetryClass::Final),
        Some(code) => (
            StatusCode::INTERNAL_SERVER_ERROR,
            by_code(code).unwrap_or(RetryClass::PossiblyTransient),
        ),
        None if expects_xml && !is_complete_xml(text) => return RetryClass::PossiblyTransient,
        None => return RetryClass::Final,
    };
    *response.status_mut() = status;
    retry_class
}

pub(super) fn is_listing(request: &HttpRequest) -> bool {
    let query = request.uri().query().unwrap_or_default();
    query.split('&').any(|pair| pair == "list-type=2")
}

fn by_code(code: &str) -> Option<RetryClass> {
    let lists = [
        (TRANSIENT_CODES, RetryClass::Transient),
        (POSSIBLY_TRANSIENT_CODES, RetryClass::PossiblyTransient),
        (EXPIRED, RetryClass::Expired),
    ];
    let list = lists.iter().find(|(codes, _)| codes.contains(&code));
    list.map(|(_, retry_class)| *retry_class)
}

fn classify_status(status: StatusCode) -> RetryClass {
    match status.as_u16() {
        // The operation is unsupported, or the storage is full.
        501 | 505 | 507 => RetryClass::Final,
        408 | 429 | 500..=599 => RetryClass::Transient,
        _ => RetryClass::Final,
    }
}

/// The body, if it looks like XML.
pub(super) fn xml(response: &BufferedResponse) -> &str {
    let body = response.body().trim_ascii();
    match body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body) {
        body @ [b'<', ..] => str::from_utf8(body).unwrap_or_default(),
        _ => "",
    }
}

pub(super) fn root(text: &str) -> Option<&str> {
    let mut tags = text.split('<').skip(1);
    let tag = tags.find(|tag| !tag.starts_with(['?', '!']))?;
    tag.split(['>', '/', ' ', '\t', '\r', '\n']).next()
}

/// Returns whether the XML root element is closed. Without a content length, this is the only way to detect truncation.
pub(super) fn is_complete_xml(text: &str) -> bool {
    let last = text.rsplit('<').next().unwrap_or_default();
    root(text).is_some_and(|root| {
        text.contains(&format!("</{root}>")) || (last.starts_with(root) && last.ends_with("/>"))
    })
}

/// The text of the first element of that name.
pub(super) fn element<'a>(text: &'a str, name: &'a str) -> Option<&'a str> {
    let mut tags = text.split('<').skip(1);
    tags.find_map(|tag| Some(tag.strip_prefix(name)?.strip_prefix('>')?.trim()))
}
