//! A network in memory: it opens no socket and asks no name server, whatever address it is given.

use std::collections::HashMap;
use std::future::pending;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

use futures_util::future::BoxFuture;
use rcgen::{CertificateParams, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;
use tempfile::NamedTempFile;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio_rustls::TlsAcceptor;

use crate::server::hooks::network::{Network, Stream};

/// The only port with plain HTTP.
const PLAIN_PORT: u16 = 80;

/// A global address of the machine that the node runs on.
pub(super) const LOCAL: &str = "11.0.0.7";

#[derive(Debug, Default)]
pub(super) struct World {
    /// The lookup of any other name never ends.
    pub(super) names: HashMap<String, Vec<IpAddr>>,
    pub(super) unreachable: Vec<IpAddr>,
    /// What every server writes for a request, unless its path is `/silent`.
    pub(super) response: String,
    pub(super) closes: bool,
    /// Servers stop reading at the first byte, and then respond in plain HTTP.
    pub(super) responds_early: bool,
    pub(super) lookups: usize,
    pub(super) dialled: Vec<SocketAddr>,
    pub(super) requests: Vec<String>,
    pub(super) closed: usize,
}

#[derive(Debug)]
pub(super) struct FakeNetwork {
    world: Arc<Mutex<World>>,
    tls: Arc<ServerConfig>,
    roots: NamedTempFile,
}

impl FakeNetwork {
    /// The simulated servers have a certificate for `pay.test`.
    pub(super) fn new(is_ca: IsCa) -> Arc<Self> {
        let mut params = CertificateParams::new(["pay.test".to_owned()]).unwrap();
        params.is_ca = is_ca;
        let key = KeyPair::generate().unwrap();
        let certificate = params.self_signed(&key).unwrap();
        let roots = NamedTempFile::new().unwrap();
        std::fs::write(&roots, certificate.pem()).unwrap();
        let key = PrivatePkcs8KeyDer::from(key.serialize_der());
        #[expect(
            deprecated,
            reason = "ring is used for TLS because the alternative, aws-lc-rs, needs a large C build"
        )]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let tls = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate.der().clone()], key.into());
        let (world, tls) = (Arc::default(), Arc::new(tls.unwrap()));
        Arc::new(Self { world, tls, roots })
    }

    pub(super) fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap()
    }
}

impl Network for FakeNetwork {
    fn resolve<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<Vec<IpAddr>>> {
        self.world().lookups += 1;
        match self.world().names.get(name).cloned() {
            Some(found) if found.is_empty() => {
                Box::pin(async { Err(io::ErrorKind::NotFound.into()) })
            }
            Some(found) => Box::pin(async { Ok(found) }),
            None => Box::pin(pending()),
        }
    }

    fn dial(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Stream>>> {
        self.world().dialled.push(address);
        if self.world().unreachable.contains(&address.ip()) {
            return Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) });
        }
        if self.world().responds_early {
            let stream = respond_early(self.world().response.clone());
            return Box::pin(async { Ok(stream) });
        }
        let (near, far) = tokio::io::duplex(4096);
        let (world, tls) = (Arc::clone(&self.world), Arc::clone(&self.tls));
        tokio::spawn(async move {
            let served = match address.port() {
                PLAIN_PORT => serve(far, &world).await,
                _ => serve(TlsAcceptor::from(tls).accept(far).await?, &world).await,
            };
            world.lock().unwrap().closed += 1;
            served
        });
        Box::pin(async { Ok(Box::new(near) as Box<dyn Stream>) })
    }

    fn is_local(&self, ip: IpAddr) -> bool {
        ip.to_string() == LOCAL
    }

    fn roots_file(&self) -> PathBuf {
        self.roots.path().to_owned()
    }
}

/// The client's write fails before there is anything to read.
fn respond_early(response: String) -> Box<dyn Stream> {
    let (writer, mut requests) = tokio::io::duplex(1);
    let (reader, mut responses) = tokio::io::duplex(4096);
    tokio::spawn(async move {
        requests.read_u8().await?;
        drop(requests);
        tokio::task::yield_now().await;
        responses.write_all(response.as_bytes()).await
    });
    Box::new(tokio::io::join(reader, writer))
}

async fn serve(stream: impl Stream, world: &Mutex<World>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let mut request = String::new();
        while !request.ends_with("\r\n\r\n") {
            if stream.read_line(&mut request).await? == 0 {
                return Ok(());
            }
        }
        let length = request
            .lines()
            .find_map(|line| line.strip_prefix("content-length: "));
        let mut body = (&mut stream).take(length.unwrap().parse().unwrap());
        body.read_to_string(&mut request).await?;
        let is_silent = request.starts_with("POST /silent");
        let (response, closes) = {
            let mut world = world.lock().unwrap();
            world.requests.push(request);
            (world.response.clone(), world.closes)
        };
        if !is_silent {
            stream.write_all(response.as_bytes()).await?;
            stream.flush().await?;
        }
        if closes {
            return Ok(());
        }
    }
}
