//! Performs one HTTP attempt: connects, optionally through a proxy, and reads the whole response.

use std::error::Error;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use std::{io, iter};

use futures_util::future::BoxFuture;
use http::header::{CONTENT_LENGTH, PROXY_AUTHORIZATION, TRANSFER_ENCODING};
use http::{HeaderValue, Request, StatusCode, Uri};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioIo};
use object_store::client::HttpRequest;
use rustls::{AlertDescription, ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tower_service::Service;

use super::answer::BufferedResponse;
use super::progress::{Progress, Upload};
use super::proxy::{BadProxy, Protocol, Proxies, Proxy};
use crate::manifest::MAX_MANIFEST_BYTES;

/// The connect timeout, which is divided among a host's addresses. AWS hosts have eight.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(16);

/// The prefix of every [`Fault`] message.
pub(super) const NO_RESPONSE: &str = "no response from ";

type Cause = Box<dyn Error + Send + Sync>;

/// The error of a tunnel, which `hyper_util` does not export by name.
type TunnelError = <Tunnel<HttpConnector> as Service<Uri>>::Error;

#[derive(Clone)]
pub(super) struct Transport {
    client: Client<HttpsConnector<Dialer>, Upload>,
    proxies: Proxies,
    /// The maximum time that an attempt may make no progress.
    timeout: Duration,
}

/// The error for an attempt that received no response.
#[derive(Debug, thiserror::Error)]
#[error("{NO_RESPONSE}{route} ({cause}): {remedy}")]
pub(super) struct Fault {
    route: String,
    cause: String,
    remedy: &'static str,
    pub(super) may_pass: bool,
}

impl Transport {
    pub(super) fn new(roots: Arc<RootCertStore>, proxies: Proxies, timeout: Duration) -> Self {
        #[expect(deprecated, reason = "the other provider is a large build in C")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let tls = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13, &rustls::version::TLS12])
            .expect("invariant: `ring` supports TLS 1.2 and 1.3")
            .with_root_certificates(roots)
            .with_no_client_auth();
        let tls = Arc::new(tls);
        let mut tcp = HttpConnector::new();
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        tcp.set_nodelay(true);
        tcp.enforce_http(false);
        let dialer = Dialer {
            to_proxy: HttpsConnector::from((tcp.clone(), Arc::clone(&tls))),
            tcp,
            proxies: proxies.clone(),
        };
        Self {
            client: Client::builder(TokioExecutor::new())
                .build(HttpsConnector::from((dialer, tls))),
            proxies,
            timeout,
        }
    }

    pub(super) async fn send(&self, request: HttpRequest) -> Result<BufferedResponse, Fault> {
        let target = request.uri().clone();
        let proxy = self.proxies.to(&target);
        let proxy = proxy.map_err(|error| Fault::new(&target, None, &error))?;
        let progress = Progress::default();
        let exchange = self.exchange(request, proxy.as_ref(), &progress);
        let answer = progress.watch(self.timeout, exchange).await;
        let answer = answer.unwrap_or_else(|| Err("timed out".into()));
        answer.map_err(|error| Fault::new(&target, proxy.as_ref(), &*error))
    }

    /// Sends the request and buffers the whole response, so that a truncated body is retried too.
    async fn exchange(
        &self,
        mut request: HttpRequest,
        proxy: Option<&Proxy>,
        progress: &Progress,
    ) -> Result<BufferedResponse, Cause> {
        let forwarder = proxy.filter(|proxy| proxy.forwards(request.uri()));
        if let Some(login) = forwarder.and_then(Proxy::authorization) {
            request.headers_mut().insert(PROXY_AUTHORIZATION, login);
        }
        let (head, body) = request.into_parts();
        let bytes = body.collect().await?.to_bytes();
        let request = Request::from_parts(head, progress.upload(bytes));
        let (mut parts, body) = self.client.request(request).await?.into_parts();
        if parts.status == StatusCode::PROXY_AUTHENTICATION_REQUIRED {
            return Err(Box::new(TunnelError::ProxyAuthRequired));
        }
        let body = Limited::new(body, MAX_MANIFEST_BYTES);
        let body = progress.download(body).await?;
        // `object_store` requires a length, which a proxy may remove. The final chunk also proves that the body is
        // complete.
        let encoding = parts.headers.get(TRANSFER_ENCODING);
        if encoding.is_some_and(|encoding| encoding.as_bytes().eq_ignore_ascii_case(b"chunked")) {
            let length = HeaderValue::from(body.len());
            parts.headers.insert(CONTENT_LENGTH, length);
        }
        Ok(BufferedResponse::from_parts(parts, body))
    }
}

impl Fault {
    fn new(target: &Uri, proxy: Option<&Proxy>, error: &(dyn Error + 'static)) -> Self {
        let chain = || iter::successors(Some(error), |error| next_source(*error));
        let permanent_remedy = chain().find_map(permanent_error_remedy);
        let port = target.port_u16().map(|port| format!(":{port}"));
        let host = target.host().unwrap_or_default().to_owned() + &port.unwrap_or_default();
        let (route, default_remedy) = match proxy {
            Some(proxy) => (
                format!("{host} through {proxy}"),
                "check that proxy, or add the host to NO_PROXY",
            ),
            None => (
                host,
                "check AWS_ENDPOINT_URL, or set HTTPS_PROXY if outbound traffic requires a proxy",
            ),
        };
        let cause = chain().last().unwrap_or(error).to_string();
        Self {
            route,
            cause: cause.trim_start_matches("tunnel error: ").to_owned(),
            remedy: permanent_remedy.unwrap_or(default_remedy),
            may_pass: permanent_remedy.is_none(),
        }
    }
}

/// Returns the next error in the chain, including a wrapped error that `io::Error::source` would skip.
fn next_source<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    match error
        .downcast_ref::<io::Error>()
        .and_then(|error| error.get_ref())
    {
        Some(wrapped) => Some(wrapped),
        None => error.source(),
    }
}

/// Returns the remedy for a permanent error, or `None` if a retry may succeed.
fn permanent_error_remedy(error: &(dyn Error + 'static)) -> Option<&'static str> {
    use rustls::{CertificateError, Error as Tls};
    if error.is::<BadProxy>() {
        return Some(
            "expected http://HOST:PORT, or a URL with the scheme https, socks5 or socks5h",
        );
    }
    if error.is::<LengthLimitError>() {
        return Some("the response exceeds the maximum size of a backup file");
    }
    if let Some(TunnelError::ProxyAuthRequired) = error.downcast_ref::<TunnelError>() {
        return Some("specify the proxy as http://USER:PASSWORD@HOST:PORT, with valid credentials");
    }
    match error.downcast_ref::<Tls>()? {
        Tls::InvalidCertificate(CertificateError::UnknownIssuer) => {
            Some("set AWS_CA_BUNDLE to a file that contains the server's CA certificate")
        }
        Tls::InvalidCertificate(_) => {
            Some("check the certificate, the host name and the system clock")
        }
        Tls::PeerIncompatible(_) | Tls::AlertReceived(AlertDescription::ProtocolVersion) => {
            Some("enable TLS 1.2 or 1.3 on the server")
        }
        Tls::InvalidMessage(_) => {
            Some("if the server does not use TLS, begin its address with http://")
        }
        _ => None,
    }
}

/// Connects to a host, directly or through a proxy. TLS to the host is layered on top.
#[derive(Clone)]
struct Dialer {
    tcp: HttpConnector,
    to_proxy: HttpsConnector<HttpConnector>,
    proxies: Proxies,
}

impl Dialer {
    async fn dial(mut self, target: Uri) -> Result<DialedConnection, Cause> {
        let proxy = self.proxies.to(&target)?;
        let is_forwarded = proxy.as_ref().is_some_and(|proxy| proxy.forwards(&target));
        let stream = match proxy {
            None => MaybeHttpsStream::Http(self.tcp.call(target).await?),
            Some(proxy) if is_forwarded => self.to_proxy.call(proxy.address).await?,
            Some(proxy) => self.tunnel(proxy, target).await?,
        };
        Ok(DialedConnection {
            stream,
            is_forwarded,
        })
    }

    async fn tunnel(self, proxy: Proxy, target: Uri) -> Result<Stream, Cause> {
        match proxy.protocol {
            Protocol::Http => {
                let login = proxy.authorization();
                let mut tunnel = Tunnel::new(proxy.address, self.to_proxy);
                if let Some(login) = login {
                    tunnel = tunnel.with_auth(login);
                }
                Ok(tunnel.call(target).await?)
            }
            Protocol::Socks { resolves_names } => {
                let mut socks = SocksV5::new(proxy.address, self.tcp).local_dns(!resolves_names);
                if let Some((user, password)) = proxy.login {
                    socks = socks.with_auth(user, password);
                }
                Ok(MaybeHttpsStream::Http(socks.call(target).await?))
            }
        }
    }
}

impl Service<Uri> for Dialer {
    type Response = DialedConnection;
    type Error = Cause;
    type Future = BoxFuture<'static, Result<DialedConnection, Cause>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Cause>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, target: Uri) -> Self::Future {
        Box::pin(self.clone().dial(target))
    }
}

type Stream = MaybeHttpsStream<TokioIo<TcpStream>>;

/// A connection that reports whether requests need absolute URIs, as a forwarding proxy requires.
struct DialedConnection {
    stream: Stream,
    is_forwarded: bool,
}

impl Connection for DialedConnection {
    fn connected(&self) -> Connected {
        self.stream.connected().proxy(self.is_forwarded)
    }
}

impl Read for DialedConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl Write for DialedConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    // Forwards vectored write support, which avoids copying each body.
    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
