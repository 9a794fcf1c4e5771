//! A server on loopback that answers as S3 does, and can be a proxy in front of itself.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;

use data_encoding::BASE64;
use ring::digest::{SHA256, digest};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use tempfile::NamedTempFile;

#[derive(Debug, Clone)]
pub(super) struct Request {
    /// The method and the target.
    pub(super) line: String,
    pub(super) headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

impl Request {
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }
}

/// May answer in the server's place. It is told how many requests came before.
type Rule = Box<dyn Fn(&Request, usize) -> Option<String> + Send + Sync>;

pub(super) struct Server {
    pub(super) address: String,
    /// Has the certificate with which it serves TLS.
    pub(super) authority: NamedTempFile,
    shared: Arc<Shared>,
}

struct Shared {
    rule: Rule,
    tls: Arc<ServerConfig>,
    seen: Mutex<Vec<Request>>,
    has_ended: AtomicBool,
}

pub(super) fn answer(status: u16, headers: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "HTTP/1.1 {status} X\r\nconnection: close\r\netag: \"1\"\r\ncontent-length: {length}\r\n{headers}\r\n{body}"
    )
}

pub(super) fn refusal(status: u16, code: &str) -> String {
    answer(status, "", &error(code))
}

pub(super) fn error(code: &str) -> String {
    format!("<?xml version=\"1.0\"?>\n<Error><Code>{code}</Code><Message>no</Message></Error>")
}

pub(super) const LISTING: &str = "<ListBucketResult><Contents><Key>file</Key><Size>4</Size>\
    <LastModified>2026-01-01T00:00:00.000Z</LastModified></Contents></ListBucketResult>";

pub(super) const STORED: &str = "last-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n";

/// The first byte that a TLS client sends.
const TLS_HANDSHAKE: u8 = 22;

impl Server {
    pub(super) fn start(
        rule: impl Fn(&Request, usize) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        Self::with_tls_version(&rustls::version::TLS13, rule)
    }

    pub(super) fn with_tls_version(
        version: &'static rustls::SupportedProtocolVersion,
        rule: impl Fn(&Request, usize) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let mut authority = NamedTempFile::new().unwrap();
        authority.write_all(made.cert.pem().as_bytes()).unwrap();
        let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
        #[expect(deprecated, reason = "the other provider is a large build in C")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let tls = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[version])
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![made.cert.der().clone()], key.into());
        let shared = Arc::new(Shared {
            rule: Box::new(rule),
            tls: Arc::new(tls.unwrap()),
            seen: Mutex::default(),
            has_ended: AtomicBool::new(false),
        });
        let (listener, its) = (TcpListener::bind("127.0.0.1:0").unwrap(), shared.clone());
        let address = listener.local_addr().unwrap().to_string();
        thread::spawn(move || {
            let clients = listener.incoming().flatten();
            for client in clients.take_while(|_| !its.has_ended.load(Ordering::SeqCst)) {
                let _client_has_left = its.accept(client);
            }
        });
        Self {
            address,
            authority,
            shared,
        }
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(super) fn seen(&self) -> Vec<Request> {
        self.shared.seen.lock().unwrap().clone()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.shared.has_ended.store(true, Ordering::SeqCst);
        let _wakes_the_listener = TcpStream::connect(&self.address);
    }
}

impl Shared {
    fn accept(&self, mut client: TcpStream) -> io::Result<()> {
        let mut first = [0];
        client.peek(&mut first)?;
        if first == [5] {
            // SOCKS: the greeting with one method, and the request for an IPv4 address.
            client.read_exact(&mut [0; 3])?;
            client.write_all(&[5, 0])?;
            client.read_exact(&mut [0; 10])?;
            client.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0])?;
        }
        if first == [TLS_HANDSHAKE] || self.serve(&mut client)? {
            let tls = ServerConnection::new(Arc::clone(&self.tls)).unwrap();
            self.serve(&mut StreamOwned::new(tls, client))?;
        }
        Ok(())
    }

    /// Answers one request, and says whether that has opened a tunnel.
    fn serve(&self, client: &mut (impl Read + Write)) -> io::Result<bool> {
        let request = read(client)?;
        let mut seen = self.seen.lock().unwrap();
        let ruled = (self.rule)(&request, seen.len());
        seen.push(request.clone());
        let is_tunnel = ruled.is_none() && request.line.starts_with("CONNECT");
        client.write_all(ruled.unwrap_or_else(|| usual(&request)).as_bytes())?;
        client.flush().map(|()| is_tunnel)
    }
}

fn read(client: &mut impl Read) -> io::Result<Request> {
    let (mut reader, mut line, mut headers) =
        (BufReader::new(client), String::new(), BTreeMap::new());
    reader.read_line(&mut line)?;
    for header in reader.by_ref().lines() {
        match header?.split_once(": ") {
            Some((name, value)) => headers.insert(name.to_ascii_lowercase(), value.to_owned()),
            None => break,
        };
    }
    let length = headers.get("content-length");
    let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
    reader.read_exact(&mut body)?;
    let line = line.trim_end().trim_end_matches(" HTTP/1.1").to_owned();
    Ok(Request {
        line,
        headers,
        body,
    })
}

fn usual(request: &Request) -> String {
    if request.line.starts_with("CONNECT") {
        return "HTTP/1.1 200 OK\r\n\r\n".to_owned();
    }
    let signed = request.header("authorization");
    let mut own = request
        .headers
        .keys()
        .filter(|name| name.starts_with("x-amz-"));
    if !own.all(|name| signed.contains(name)) || signed.contains("proxy") {
        return refusal(403, "SignatureDoesNotMatch");
    }
    let checksum = request.headers.get("x-amz-checksum-sha256");
    if checksum
        .is_some_and(|checksum| *checksum != BASE64.encode(digest(&SHA256, &request.body).as_ref()))
    {
        return refusal(400, "BadDigest");
    }
    match request.line.split(' ').next() {
        Some("PUT") => answer(200, "", ""),
        Some("POST") => answer(
            200,
            "",
            "<DeleteResult><Deleted><Key>file</Key></Deleted></DeleteResult>",
        ),
        _ if request.line.contains("list-type") => answer(200, "", LISTING),
        _ => answer(200, STORED, "data"),
    }
}
