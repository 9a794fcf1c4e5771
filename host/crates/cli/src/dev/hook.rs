//! The webhook targets of `coracle dev`: the user's local server, or a built-in server that prints requests.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use coracle_contract::MAX_MESSAGE_BYTES;
use data_encoding::BASE64;
use serde_json::json;
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, BufReader,
};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::super::{Failure, console, display};

/// The maximum size of a request, including its headers.
const MAX_REQUEST_BYTES: u64 = 2 * MAX_MESSAGE_BYTES as u64;

/// The maximum number of concurrent connections.
const MAX_CONNECTIONS: usize = 64;

/// The maximum lifetime of a connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// The delay after a failure to accept a connection.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

const RESPONSE: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-type: application/json\r\n\
    content-length: 2\r\nconnection: close\r\n\r\n{}";

/// Returns the signing secret of all webhooks. It is constant, so the user's server needs configuring only once.
pub(super) fn secret() -> String {
    format!("whsec_{}", BASE64.encode(b"only for coracle dev use"))
}

/// The address of a webhook's server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Server {
    pub(super) address: SocketAddr,
    pub(super) url: String,
}

impl Server {
    /// Parses a URL. Only loopback addresses are accepted, because the signing secret is public.
    pub(super) fn parse(url: &str) -> Result<Self, String> {
        let wrong = || {
            format!(
                "invalid URL {url:?}: expected a server on this machine with a port, such as \
                 http://127.0.0.1:8000/charge"
            )
        };
        let rest = url.strip_prefix("http://").ok_or_else(wrong)?;
        let (host, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        // A node connects to loopback only if the URL has an IP address.
        let address = host
            .replacen("localhost:", "127.0.0.1:", 1)
            .parse::<SocketAddr>();
        let address = address
            .ok()
            .filter(|address| address.ip().is_loopback())
            .ok_or_else(wrong)?;
        let url = format!("http://{address}{path}");
        Ok(Self { address, url })
    }
}

/// The built-in server that prints each request. Dropping it stops the server.
#[derive(Debug)]
pub(super) struct Printer {
    address: SocketAddr,
    _task: JoinSet<()>,
}

impl Printer {
    pub(super) async fn start(json: bool) -> Result<Self, Failure> {
        let failed =
            |error| Failure::other(format!("cannot start the built-in webhook server: {error}"));
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
            .await
            .map_err(failed)?;
        let (address, mut task) = (listener.local_addr().map_err(failed)?, JoinSet::new());
        task.spawn(serve(listener, json));
        Ok(Self {
            address,
            _task: task,
        })
    }

    /// Returns this server's address for `link`. The URL path identifies the link.
    pub(super) fn server(&self, link: &str) -> Server {
        Server {
            address: self.address,
            url: format!("http://{}/{link}", self.address),
        }
    }
}

async fn serve(listener: TcpListener, json: bool) {
    let mut connections = JoinSet::new();
    loop {
        if connections.len() == MAX_CONNECTIONS {
            connections.join_next().await;
        }
        match listener.accept().await {
            // Errors are ignored here, because the node reports and retries a failed request.
            Ok((stream, _)) => {
                drop(connections.spawn(timeout(CONNECTION_TIMEOUT, answer(stream, json))))
            }
            Err(_) => sleep(ACCEPT_RETRY_DELAY).await,
        }
    }
}

async fn answer(mut stream: TcpStream, json: bool) -> io::Result<()> {
    let Request { link, id, body } = read(&mut stream).await?;
    let shown = match json {
        true => console::json(&json!({ "hook": { "link": link, "id": id, "body": body } })),
        false => console::data(&display::text(
            format!("hook {link} {id} {body}").as_bytes(),
        )),
    };
    shown.unwrap_or_else(|failure| failure.print(json));
    stream.write_all(RESPONSE).await
}

#[derive(Debug, Default)]
struct Request {
    link: String,
    id: String,
    body: String,
}

/// Reads an HTTP request. Requires `Content-Length`, which nodes always send.
async fn read(stream: impl AsyncRead + Unpin) -> io::Result<Request> {
    let mut lines = BufReader::new(stream.take(MAX_REQUEST_BYTES)).lines();
    let (mut request, mut length) = (Request::default(), None);
    let first = lines.next_line().await?.unwrap_or_default();
    let path = first.split(' ').nth(1).unwrap_or_default();
    path.trim_start_matches('/').clone_into(&mut request.link);
    while let Some(line) = lines.next_line().await?
        && let Some((name, value)) = line.split_once(':')
    {
        match &*name.to_ascii_lowercase() {
            "content-length" => length = value.trim().parse::<u64>().ok(),
            "webhook-id" => value.trim().clone_into(&mut request.id),
            _ => {}
        }
    }
    let mut body = lines
        .into_inner()
        .take(length.ok_or(io::ErrorKind::InvalidData)?);
    body.read_to_string(&mut request.body).await?;
    match body.limit() {
        0 => Ok(request),
        _ => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_server_on_this_machine_is_taken() {
        let url = |text| Server::parse(text).map(|server| server.url);
        assert_eq!(
            url("http://localhost:80/a?b").unwrap(),
            "http://127.0.0.1:80/a?b"
        );
        assert_eq!(url("http://[::1]:80").unwrap(), "http://[::1]:80");
        for wrong in [
            "http://192.0.2.1:80/",
            "http://localhost:80@a.invalid/",
            "http://localhost/",
            "80",
        ] {
            assert!(url(wrong).is_err(), "{wrong}");
        }
    }

    #[tokio::test]
    async fn a_request_counts_only_when_it_is_whole() {
        let bytes = b"POST /billing HTTP/1.1\r\nWebhook-Id: msg_1\r\ncontent-length: 2\r\n\r\n{}";
        let Request { link, id, body } = read(&bytes[..]).await.unwrap();
        assert_eq!([link, id, body], ["billing", "msg_1", "{}"]);
        for end in 0..bytes.len() {
            assert!(read(&bytes[..end]).await.is_err(), "{end}");
        }
    }
}
