//! HTTP/1.1 to one checked address. hyper's bare connection has no resolver, proxy, redirect or retry.

use std::error::Error as _;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use coracle_contract::MAX_ANSWER_BYTES;
use coracle_driver::directory::HookUrl;
use coracle_driver::links::Attempt;
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::{HeaderMap, Request, header};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::sync::OnceCell;
use tokio::task::{AbortHandle, spawn_blocking};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::early_response::EarlyResponseStream;
use super::error::DeliveryError;
use super::network::{Network, Stream};
use crate::server::storage::fill_random;

/// The timeout for a TCP connection to one address. The TLS handshake has the same timeout.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum number of addresses dialled per attempt and IP family. Either family may be entirely unreachable.
const MAX_DIALS: usize = 2;

/// The timeout from the first byte of a request to the last byte of its response.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a connection may take to become free after a response. A server that left the request unread never frees
/// it.
const READY_TIMEOUT: Duration = Duration::from_millis(100);

/// The buffer into which the head of a response must fit.
const MAX_HEAD_BYTES: usize = 64 << 10;

const MAX_HEADERS: usize = 100;

/// Opens connections.
#[derive(Debug)]
pub(super) struct Connector {
    network: Arc<dyn Network>,
    /// Loaded on first use, since most nodes have no hook.
    tls: OnceCell<Arc<ClientConfig>>,
}

impl Connector {
    pub(super) fn new(network: Arc<dyn Network>) -> Self {
        let tls = OnceCell::new();
        Self { network, tls }
    }

    /// Connects to one of `addresses`, starting at a random one so that a broken address does not get every attempt.
    pub(super) async fn connect(
        &self,
        url: &HookUrl,
        addresses: &[SocketAddr],
    ) -> Result<Connection, DeliveryError> {
        let (address, stream) = self.dial(addresses).await?;
        let mut stream: Box<dyn Stream> = Box::new(EarlyResponseStream(stream));
        if url.is_https() {
            stream = self.secure(url, stream).await?;
        }
        let mut builder = Builder::new();
        // Some servers send these obsolete forms of headers. Rejecting the response would resend an accepted message.
        builder
            .allow_obsolete_multiline_headers_in_responses(true)
            .allow_spaces_after_header_name_in_responses(true)
            .max_buf_size(MAX_HEAD_BYTES)
            .max_headers(MAX_HEADERS);
        let opened = builder.handshake(TokioIo::new(stream)).await;
        let (sender, driver) = opened.map_err(|_| DeliveryError::Closed)?;
        Ok(Connection {
            address,
            sender,
            driver: tokio::spawn(driver).abort_handle(),
            is_reusable: true,
        })
    }

    async fn dial(
        &self,
        addresses: &[SocketAddr],
    ) -> Result<(SocketAddr, Box<dyn Stream>), DeliveryError> {
        let (mut dials, mut first_error) = ([0; 2], None);
        // Choose randomly. With a shared round-robin counter, one webhook could get the same address on every attempt.
        let mut random = [0];
        let start = fill_random(&mut random).map_or(0, |()| usize::from(random[0]));
        let (before, rest) = addresses.split_at(start % addresses.len().max(1));
        for address in [rest, before].concat() {
            let of_family = &mut dials[usize::from(address.is_ipv6())];
            *of_family += 1;
            if *of_family > MAX_DIALS {
                continue;
            }
            match in_time(self.network.dial(address)).await {
                Ok(stream) => return Ok((address, stream)),
                Err(error) => {
                    first_error = first_error.or(Some(DeliveryError::Connect(address, error)))
                }
            }
        }
        Err(first_error.unwrap_or(DeliveryError::BadUrl))
    }

    async fn secure(
        &self,
        url: &HookUrl,
        stream: Box<dyn Stream>,
    ) -> Result<Box<dyn Stream>, DeliveryError> {
        let name = match url.ip() {
            Some(ip) => ServerName::from(ip),
            None => {
                ServerName::try_from(url.host().to_owned()).map_err(|_| DeliveryError::BadUrl)?
            }
        };
        let network = Arc::clone(&self.network);
        let load = || async move {
            let loaded = spawn_blocking(move || tls_config(&*network)).await;
            loaded.map_err(|error| DeliveryError::Tls(error.into()))?
        };
        let tls = TlsConnector::from(Arc::clone(self.tls.get_or_try_init(load).await?));
        let stream = in_time(tls.connect(name, stream)).await;
        Ok(Box::new(
            stream.map_err(DeliveryError::from_handshake_error)?,
        ))
    }
}

async fn in_time<T>(step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(CONNECT_TIMEOUT, step).await?
}

fn tls_config(network: &dyn Network) -> Result<Arc<ClientConfig>, DeliveryError> {
    let file = network.roots_file();
    let roots = coracle_backup::read_roots(&file);
    if roots.is_empty() {
        return Err(DeliveryError::NoRoots(file));
    }
    #[expect(
        deprecated,
        reason = "ring is used for TLS because the alternative, aws-lc-rs, needs a large C build"
    )]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| DeliveryError::Tls(io::Error::other(error)))?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(Arc::new(config))
}

/// An HTTP connection that closes when it is dropped, whatever the server does.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) address: SocketAddr,
    sender: SendRequest<Full<Bytes>>,
    driver: AbortHandle,
    /// False once a response has been truncated.
    is_reusable: bool,
}

impl Connection {
    /// Sends one request and returns its [`Attempt::Response`].
    pub(super) async fn exchange(
        &mut self,
        request: Request<Full<Bytes>>,
    ) -> Result<Attempt, DeliveryError> {
        let response = timeout(RESPONSE_TIMEOUT, self.send(request)).await;
        response.unwrap_or(Err(DeliveryError::SlowResponse(RESPONSE_TIMEOUT)))
    }

    async fn send(&mut self, request: Request<Full<Bytes>>) -> Result<Attempt, DeliveryError> {
        let response = self.sender.try_send_request(request).await;
        // hyper gives a request back only if it has not begun to write it.
        let response = response.map_err(|mut error| match error.take_message() {
            Some(_) => DeliveryError::Closed,
            None => DeliveryError::Broken(error.into_error()),
        });
        let ((head, mut rest), mut body) = (response?.into_parts(), Vec::new());
        while self.is_reusable
            && let Some(frame) = rest.frame().await
        {
            let data = match frame {
                Ok(frame) => frame.into_data().unwrap_or_default(),
                Err(error) if is_end_of_body(&head.headers, &error) => break,
                Err(error) => return Err(DeliveryError::Broken(error)),
            };
            let room = MAX_ANSWER_BYTES + 1 - body.len();
            body.extend_from_slice(&data[..data.len().min(room)]);
            self.is_reusable = body.len() <= MAX_ANSWER_BYTES;
        }
        Ok(Attempt::Response {
            status: head.status.as_u16(),
            body,
            retry_after: retry_after(&head.headers),
        })
    }

    /// Whether the connection can take another request, now or in a moment.
    pub(super) async fn becomes_ready(&mut self) -> bool {
        self.is_reusable
            && matches!(
                timeout(READY_TIMEOUT, self.sender.ready()).await,
                Ok(Ok(()))
            )
    }

    pub(super) fn is_ready(&self) -> bool {
        self.sender.is_ready()
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

/// Returns true if `error` is the normal end of a body without a length. Many servers close without a TLS
/// `close_notify`.
fn is_end_of_body(headers: &HeaderMap, error: &hyper::Error) -> bool {
    let cause = error
        .source()
        .and_then(|source| source.downcast_ref::<io::Error>());
    cause.is_some_and(|cause| cause.kind() == io::ErrorKind::UnexpectedEof)
        && !headers.contains_key(header::CONTENT_LENGTH)
        && !headers.contains_key(header::TRANSFER_ENCODING)
}

fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?;
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = httpdate::parse_http_date(text).ok()?;
    date.duration_since(SystemTime::now()).ok()
}
