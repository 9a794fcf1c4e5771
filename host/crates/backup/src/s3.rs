//! S3, set up by the usual variables, over the HTTP client that the program has anyway.

use std::env;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt as _, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{Client, connect};
use hyper_util::rt::TokioExecutor;
use object_store::aws::AmazonS3Builder;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpService,
};
use object_store::{BackoffConfig, ClientOptions, RetryConfig};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};

use crate::Error;
use crate::manifest::MAX_MANIFEST_BYTES;

/// For the first answer. Whoever has mistyped the endpoint should hear of it soon.
pub(crate) const FIRST_PATIENCE: Duration = Duration::from_secs(10);

/// For a server that has answered before to come back. A signature is good for 15 minutes.
pub(crate) const PATIENCE: Duration = Duration::from_secs(600);

/// Tries of one request, and the longest pause between two.
const MAX_RETRIES: usize = 1000;
const MAX_PAUSE: Duration = Duration::from_secs(5);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// For one try, with its whole answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);

/// Each names a source of credentials. Without any, the library would try the address of EC2's metadata unasked.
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

/// Where systems keep the authorities that they trust.
const BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// A bucket whose requests are tried again for so long.
pub(crate) fn bucket(name: &str, patience: Duration) -> Result<AmazonS3Builder, Error> {
    let is_set = |name: &&str| env::var(name).is_ok_and(|it| !it.trim().is_empty());
    if !CREDENTIALS.iter().any(|names| names.iter().all(is_set)) {
        return Err(Error::NoCredentials);
    }
    let (mut builder, mut is_plain) = (AmazonS3Builder::new(), false);
    for (name, value) in env::vars_os() {
        // A file of variables that was saved on Windows leaves a carriage return in each.
        let (name, value) = (name.to_string_lossy(), value.to_string_lossy());
        if let Ok(key) = name.to_ascii_lowercase().parse()
            && name.starts_with("AWS_")
            && !value.trim().is_empty()
        {
            is_plain |= name.starts_with("AWS_ENDPOINT") && value.trim().starts_with("http://");
            builder = builder.with_config(key, value.trim());
        }
    }
    let retry = RetryConfig {
        backoff: BackoffConfig {
            max_backoff: MAX_PAUSE,
            ..BackoffConfig::default()
        },
        max_retries: MAX_RETRIES,
        retry_timeout: patience,
    };
    let roots = match roots() {
        Err(_) if is_plain => RootCertStore::empty(),
        roots => roots?,
    };
    Ok(builder
        .with_bucket_name(name)
        .with_allow_http(is_plain)
        .with_retry(retry)
        .with_http_connector(Http::new(roots, patience.min(REQUEST_TIMEOUT))))
}

/// The library has the server's answer only as text.
fn element<'a>(said: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = said.split_once(&format!("<{name}>"))?;
    Some(rest.split_once('<')?.0)
}

pub(crate) fn lacks_bucket(said: &str) -> bool {
    element(said, "Code") == Some("NoSuchBucket")
}

/// The cause in an error of the library, and its remedy. The rest stays out: S3 repeats a request that it refuses, with
/// the session's token in it.
pub(crate) fn explain(said: &str) -> String {
    let Some(code) = element(said, "Code") else {
        let cause = said.rsplit("HTTP error: ").next().unwrap_or(said);
        return format!("{cause}: check AWS_ENDPOINT_URL, AWS_REGION and AWS_CA_BUNDLE");
    };
    let remedy = match code {
        "NoSuchBucket" => "check the name, or create the bucket",
        "InvalidAccessKeyId" => "check AWS_ACCESS_KEY_ID",
        "SignatureDoesNotMatch" => "check AWS_SECRET_ACCESS_KEY",
        "AccessDenied" => "check the bucket's name, and the rights to list, get, put and delete",
        _ => element(said, "Message").unwrap_or("see the server's log"),
    };
    format!("the server answers {code}: {remedy}")
}

fn roots() -> Result<RootCertStore, Error> {
    let named = ["AWS_CA_BUNDLE", "SSL_CERT_FILE"]
        .iter()
        .find_map(env::var_os);
    let usual = || BUNDLES.iter().map(PathBuf::from).find(|it| it.exists());
    let file = named.map(PathBuf::from).or_else(usual);
    let file = file.unwrap_or_else(|| BUNDLES[0].into());
    let mut roots = RootCertStore::empty();
    let certificates = CertificateDer::pem_file_iter(&file).into_iter().flatten();
    roots.add_parsable_certificates(certificates.map_while(Result::ok));
    match roots.is_empty() {
        true => Err(Error::NoRoots(file.display().to_string())),
        false => Ok(roots),
    }
}

#[derive(Debug, Clone)]
struct Http {
    client: Client<HttpsConnector<connect::HttpConnector>, HttpRequestBody>,
    timeout: Duration,
}

impl Http {
    fn new(roots: RootCertStore, timeout: Duration) -> Self {
        #[expect(deprecated, reason = "the other provider is a large build in C")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let tls = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect("invariant: ring has TLS 1.3")
            .with_root_certificates(roots)
            .with_no_client_auth();
        let mut tcp = connect::HttpConnector::new();
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        tcp.set_nodelay(true);
        tcp.enforce_http(false);
        let https = HttpsConnectorBuilder::new().with_tls_config(tls);
        let https = https.https_or_http().enable_http1().wrap_connector(tcp);
        let client = Client::builder(TokioExecutor::new()).build(https);
        Self { client, timeout }
    }

    /// With the whole body, so that an answer that breaks off is asked for again too.
    async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, Cause> {
        let (parts, body) = self.client.request(request).await?.into_parts();
        let body = Limited::new(body, MAX_MANIFEST_BYTES).collect().await?;
        Ok(HttpResponse::from_parts(parts, body.to_bytes().into()))
    }
}

type Cause = Box<dyn std::error::Error + Send + Sync>;

impl HttpConnector for Http {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Http {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let answer = tokio::time::timeout(self.timeout, self.exchange(request)).await;
        let answer = answer.unwrap_or_else(|_| Err("no answer in time".into()));
        answer.map_err(|error| {
            let mut cause: &dyn std::error::Error = &*error;
            while let Some(deeper) = cause.source() {
                cause = deeper;
            }
            // The library repeats this kind, and every request of a repository may be repeated.
            HttpError::new_boxed(HttpErrorKind::Request, cause.to_string().into())
        })
    }
}
