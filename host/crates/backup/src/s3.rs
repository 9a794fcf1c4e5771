//! The S3 client, configured by the standard environment variables and using the program's existing HTTP stack.
//!
//! `object_store` builds the requests and parses the responses. Its retries are disabled, because they recognise few
//! transient errors and reuse stale signatures. Instead, `retry` signs each attempt (`signature`), sends it
//! (`transport`, `proxy`, `progress`) and classifies the response (`answer`, `listing`).

mod answer;
mod listing;
mod progress;
mod proxy;
mod remedy;
mod retry;
mod signature;
#[cfg(test)]
mod tests;
mod transport;
mod variables;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use object_store::RetryConfig;
use object_store::aws::{AmazonS3Builder, Checksum};
use rustls::RootCertStore;

use self::proxy::Proxies;
pub(crate) use self::remedy::{Refusal, explain, is_already_deleted, is_partial_delete};
use self::retry::RetryClient;
use self::signature::Credentials;
use self::transport::Transport;
use self::variables::Variables;
use crate::Error;

/// The timeout while opening a repository. It is short, so that a mistyped endpoint fails quickly.
pub(crate) const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest outage tolerated once the server has responded.
pub(crate) const OUTAGE_TIMEOUT: Duration = Duration::from_secs(600);

/// The maximum time that an attempt may make no progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// The sets of variables that select a credential source. One is required, or `object_store` would implicitly query the
/// EC2 metadata service.
const CREDENTIALS: [&[&str]; 5] = [
    &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
    &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
    &["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"],
    &[
        "AWS_CONTAINER_CREDENTIALS_FULL_URI",
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    ],
    &["AWS_METADATA_ENDPOINT"],
];

/// The endpoint variables, in the order of precedence used by `object_store`.
const ENDPOINTS: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];

/// Configures a bucket client that retries requests for up to `timeout`.
pub(crate) fn bucket(name: &str, timeout: Duration) -> Result<AmazonS3Builder, Error> {
    bucket_from_variables(&Variables::from_env(), name, timeout)
}

fn bucket_from_variables(
    variables: &Variables,
    name: &str,
    timeout: Duration,
) -> Result<AmazonS3Builder, Error> {
    let is_set = |name: &&str| variables.get(name).is_some();
    if !CREDENTIALS.iter().any(|names| names.iter().all(is_set)) {
        return Err(Error::NoCredentials);
    }
    let is_plain = is_plain(variables)?;
    let roots = match roots(variables) {
        Err(_) if is_plain => RootCertStore::empty(),
        roots => roots?,
    };
    let roots = Arc::new(roots);
    let transport =
        |proxies| Transport::new(Arc::clone(&roots), proxies, timeout.min(STALL_TIMEOUT));
    let builder = configured(variables)
        .with_bucket_name(name)
        .with_allow_http(is_plain);

    let credentials_client = transport(Proxies::for_credentials(variables));
    let credentials_client = RetryClient::new(credentials_client, None, timeout);
    let credentials = Credentials::new(builder.clone().with_http_connector(credentials_client));
    let credentials = Arc::new(credentials);
    let bucket_client = transport(Proxies::for_bucket(variables));
    let bucket_client = RetryClient::new(bucket_client, Some(Arc::clone(&credentials)), timeout);
    Ok(builder
        .with_credentials(credentials)
        .with_http_connector(bucket_client))
}

fn configured(variables: &Variables) -> AmazonS3Builder {
    let mut builder = AmazonS3Builder::new().with_retry(RetryConfig {
        max_retries: 0,
        ..RetryConfig::default()
    });
    // Object Lock requires a checksum. SHA-256 is free, because the signature needs it too.
    let checksum_mode = variables.get("AWS_REQUEST_CHECKSUM_CALCULATION");
    if !checksum_mode.is_some_and(|value| value.eq_ignore_ascii_case("when_required")) {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    for (name, value) in variables.aws_variables() {
        if let Ok(key) = name.to_ascii_lowercase().parse() {
            builder = builder.with_config(key, value);
        }
    }
    builder
}

/// Returns whether the endpoint uses plain HTTP.
fn is_plain(variables: &Variables) -> Result<bool, Error> {
    let Some((name, url)) = variables.first(&ENDPOINTS) else {
        return Ok(false);
    };
    match url.to_ascii_lowercase().split_once("://") {
        Some(("http", _)) => Ok(true),
        Some(("https", _)) => Ok(false),
        _ => Err(Error::Endpoint(name)),
    }
}

fn roots(variables: &Variables) -> Result<RootCertStore, Error> {
    let named = variables.first(&["AWS_CA_BUNDLE", "SSL_CERT_FILE"]);
    let file = named.map_or_else(coracle_os::authorities_file, |(_, path)| {
        PathBuf::from(path)
    });
    let roots = crate::read_roots(&file);
    match roots.is_empty() {
        true => Err(Error::NoRoots(file.display().to_string())),
        false => Ok(roots),
    }
}
