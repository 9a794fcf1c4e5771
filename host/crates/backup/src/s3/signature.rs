//! Signs each attempt with AWS Signature Version 4, using current credentials and the server's reported time and
//! region.
//!
//! `object_store` signs a request only once, and only with the local clock.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use data_encoding::HEXLOWER;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, DATE, HOST};
use http::{HeaderMap, HeaderValue, Method, Uri};
use object_store::CredentialProvider;
use object_store::aws::{AmazonS3Builder, AwsCredential, AwsCredentialProvider};
use object_store::client::HttpRequest;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use ring::{digest, hmac};

use super::answer::{BufferedResponse, element, xml};
use super::proxy::is_plain;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const CHECKSUM: &str = "x-amz-checksum-sha256";
const TOKEN: &str = "x-amz-security-token";

/// The header of requests to directory buckets, whose session credentials only `object_store` has.
const SESSION: &str = "x-amz-s3session-token";

/// The clock skew above which a rejection triggers a correction. AWS allows 15 minutes, and other servers allow 5.
const MAX_SKEW: Duration = Duration::from_secs(4 * 60);

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// A credential provider whose cache can be invalidated.
pub(super) struct Credentials {
    settings: AmazonS3Builder,
    source: Mutex<Option<AwsCredentialProvider>>,
}

impl Credentials {
    pub(super) fn new(settings: AmazonS3Builder) -> Self {
        let source = Mutex::default();
        Self { settings, source }
    }

    pub(super) fn forget(&self) {
        *self.cached_provider() = None;
    }

    fn cached_provider(&self) -> MutexGuard<'_, Option<AwsCredentialProvider>> {
        self.source.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn source(&self) -> object_store::Result<AwsCredentialProvider> {
        let mut cached = self.cached_provider();
        let source = match cached.take() {
            Some(source) => source,
            None => Arc::clone(self.settings.clone().build()?.credentials()),
        };
        Ok(Arc::clone(cached.insert(source)))
    }
}

#[async_trait::async_trait]
impl CredentialProvider for Credentials {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        self.source()?.get_credential().await
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

/// Server properties learned from rejections, which apply to all later requests.
#[derive(Debug, Clone, Default)]
pub(super) struct Corrections {
    /// The server's reported time, and the instant at which it was received.
    clock: Option<(SystemTime, Instant)>,
    region: Option<String>,
    refuses_checksums: bool,
}

impl Corrections {
    fn now(&self) -> SystemTime {
        let server_time = self.clock.map(|(time, since)| time + since.elapsed());
        server_time.unwrap_or_else(SystemTime::now)
    }

    /// Returns updated corrections if the response reveals a wrong region, clock skew or unsupported checksums.
    pub(super) fn after(&self, sent: &HttpRequest, answer: &BufferedResponse) -> Option<Self> {
        let status = answer.status().as_u16();
        if !matches!(status, 301 | 302 | 307 | 400 | 403 | 501) {
            return None;
        }
        let (signed_for, body) = (signed_region(sent)?, xml(answer));
        let region = text(answer.headers(), "x-amz-bucket-region");
        let region = region.or_else(|| element(body, "Region"));
        let is_name = |name: &str| {
            name.chars()
                .all(|character| character.is_ascii_alphanumeric() || character == '-')
        };
        let region =
            region.filter(|region| !region.is_empty() && *region != signed_for && is_name(region));

        let time = text(answer.headers(), DATE.as_str());
        let time = time.and_then(|date| httpdate::parse_http_date(date).ok());
        let skew = |time: &SystemTime| time.duration_since(self.now());
        let time =
            time.filter(|time| skew(time).unwrap_or_else(|behind| behind.duration()) > MAX_SKEW);

        let has_checksum = sent.method() == Method::PUT && sent.headers().contains_key(CHECKSUM);
        let is_invalid_request = matches!(
            element(body, "Code"),
            Some("InvalidArgument" | "InvalidRequest")
        );
        let refuses =
            has_checksum && (status == 501 || (is_invalid_request && body.contains(CHECKSUM)));

        (region.is_some() || time.is_some() || refuses).then(|| Self {
            clock: time.map(|time| (time, Instant::now())).or(self.clock),
            region: region.map(str::to_owned).or_else(|| self.region.clone()),
            refuses_checksums: self.refuses_checksums || refuses,
        })
    }

    /// Re-signs a request. Leaves it unchanged if it was unsigned or cannot be signed here.
    pub(super) fn sign_again(&self, request: &mut HttpRequest, credential: &AwsCredential) {
        if let Some(signed) = self.signed(request.clone(), credential) {
            *request = signed;
        }
    }

    fn signed(&self, mut request: HttpRequest, credential: &AwsCredential) -> Option<HttpRequest> {
        if request.headers().contains_key(SESSION) {
            return None;
        }
        let configured = signed_region(&request)?.to_owned();
        let region = self.region.as_deref().unwrap_or(&configured);
        if region != configured {
            let [from, to] = [&*configured, region].map(|name| format!(".{name}.amazonaws.com/"));
            *request.uri_mut() = request
                .uri()
                .to_string()
                .replacen(&from, &to, 1)
                .parse()
                .ok()?;
        }
        if self.refuses_checksums && request.method() == Method::PUT {
            request.headers_mut().remove(CHECKSUM);
        }
        let mut time = String::new();
        write!(time, "{}", humantime::format_rfc3339_seconds(self.now())).ok()?;
        sign(
            &mut request,
            credential,
            region,
            &time.replace(['-', ':'], ""),
        )?;
        Some(request)
    }
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

fn signed_region(request: &HttpRequest) -> Option<&str> {
    let signature = text(request.headers(), AUTHORIZATION.as_str())?;
    signature
        .rsplit_once("/s3/aws4_request")?
        .0
        .rsplit('/')
        .next()
}

/// Signs a request, using the body digest already in its headers. `time` has the form `20260131T235959Z`.
pub(super) fn sign(
    request: &mut HttpRequest,
    credential: &AwsCredential,
    region: &str,
    time: &str,
) -> Option<()> {
    let host = HeaderValue::try_from(host(request.uri())?).ok()?;
    let headers = request.headers_mut();
    headers.remove(AUTHORIZATION);
    headers.remove(TOKEN);
    headers.insert(HOST, host);
    headers.insert("x-amz-date", time.parse().ok()?);
    if let Some(token) = &credential.token {
        headers.insert(TOKEN, token.parse().ok()?);
    }
    let (names, canonical) = canonical(request)?;
    let scope = format!("{}/{region}/s3/aws4_request", time.get(..8)?);
    let hash = digest::digest(&digest::SHA256, canonical.as_bytes());
    let hash = HEXLOWER.encode(hash.as_ref());
    let string_to_sign = format!("{ALGORITHM}\n{time}\n{scope}\n{hash}");
    let secret = format!("AWS4{}", credential.secret_key).into_bytes();
    let steps = scope.split('/').chain([string_to_sign.as_str()]);
    let signature = steps.fold(secret, |key, step| {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &key);
        hmac::sign(&key, step.as_bytes()).as_ref().to_vec()
    });
    let value = format!(
        "{ALGORITHM} Credential={}/{scope}, SignedHeaders={names}, Signature={}",
        credential.key_id,
        HEXLOWER.encode(&signature)
    );
    let value = value.parse().ok()?;
    request.headers_mut().insert(AUTHORIZATION, value);
    Some(())
}

fn host(target: &Uri) -> Option<String> {
    let default_port = if is_plain(target) { 80 } else { 443 };
    Some(
        match target.port_u16().filter(|port| *port != default_port) {
            Some(port) => format!("{}:{port}", target.host()?),
            None => target.host()?.to_owned(),
        },
    )
}

/// Returns the signed header names and the canonical request.
fn canonical(request: &HttpRequest) -> Option<(String, String)> {
    let encode = |part: &str| {
        let part = part.replace('+', " ");
        let part = percent_decode_str(&part).decode_utf8_lossy();
        utf8_percent_encode(&part, RESERVED).to_string()
    };
    let pairs = request.uri().query().into_iter();
    let pairs = pairs.flat_map(|query| query.split('&'));
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let mut query: Vec<_> = pairs
        .map(|(key, value)| [encode(key), encode(value)])
        .collect();
    query.sort_unstable();
    let query = Vec::from_iter(query.iter().map(|pair| pair.join("="))).join("&");

    let mut headers = BTreeMap::new();
    for (name, value) in request.headers() {
        let words = Vec::from_iter(value.to_str().ok()?.split_whitespace());
        headers.insert(name.as_str(), format!("{name}:{}\n", words.join(" ")));
    }
    headers.remove(CONTENT_LENGTH.as_str());
    let names = Vec::from_iter(headers.keys().copied()).join(";");
    let lines = String::from_iter(headers.into_values());
    let body = text(request.headers(), "x-amz-content-sha256")?;
    let (method, path) = (request.method(), request.uri().path());
    let canonical = format!("{method}\n{path}\n{query}\n{lines}\n{names}\n{body}");
    Some((names, canonical))
}
