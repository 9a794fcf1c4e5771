//! A webhook server on loopback that records requests and sends the responses that a test chooses.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

/// The signing secret of the webhooks in tests.
pub const HOOK_SECRET: &str = "whsec_UXg3WmsyV3Y5SnE0WHpCNW5SOHRMbTNZ";

/// A webhook server that stops when dropped.
#[derive(Debug)]
pub struct HookServer {
    address: SocketAddr,
    requests: Arc<Mutex<Vec<HookRequest>>>,
}

/// A completely received request.
#[derive(Debug, Clone, Default)]
pub struct HookRequest {
    /// The first line, such as `POST /charge HTTP/1.1`.
    pub line: String,
    /// The headers, by their names in lower case.
    pub headers: BTreeMap<String, String>,
    pub body: String,
    /// How many requests with the same id have come before.
    pub earlier_tries: usize,
}

/// What the server does with a request.
#[derive(Debug)]
pub enum HookResponse {
    /// Responds with a status and a body.
    With(u16, String),
    /// Redirects to another URL.
    Redirect(String),
    /// Closes the connection without a response.
    Lost,
}

impl HookServer {
    /// Listens on a free port.
    pub fn start(respond: impl Fn(&HookRequest) -> HookResponse + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let requests = Arc::<Mutex<Vec<HookRequest>>>::default();
        let shared = Arc::downgrade(&requests);
        let respond = Arc::new(respond);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                if shared.strong_count() == 0 {
                    return;
                }
                let (shared, respond) = (shared.clone(), Arc::clone(&respond));
                // A suspended node must not block the next leader's request.
                thread::spawn(move || {
                    let mut request = HookRequest::read(&stream).ok()?;
                    let requests = shared.upgrade()?;
                    let mut requests = requests.lock().ok()?;
                    request.earlier_tries = requests
                        .iter()
                        .filter(|earlier| earlier.id() == request.id())
                        .count();
                    let response = respond(&request);
                    requests.push(request);
                    drop(requests);
                    response.write(&stream).ok()
                });
            }
        });
        Self { address, requests }
    }

    /// Returns the listen address, for `coracle tenant hooks --allow` and for URLs.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the requests so far, in their order.
    pub fn requests(&self) -> Vec<HookRequest> {
        self.requests
            .lock()
            .expect("no response has panicked")
            .clone()
    }
}

impl Drop for HookServer {
    fn drop(&mut self) {
        self.requests = Arc::default();
        // Wake the listener, which exits when it finds the request list dropped.
        let _closed = TcpStream::connect(self.address);
    }
}

impl HookRequest {
    /// Returns the id of the message that the request carries.
    pub fn id(&self) -> &str {
        self.headers.get("webhook-id").map_or("", String::as_str)
    }

    fn read(stream: &TcpStream) -> io::Result<Self> {
        let (mut reader, mut request) = (BufReader::new(stream), Self::default());
        let mut lines = reader.by_ref().lines();
        let mut next_line = || lines.next().ok_or(io::ErrorKind::UnexpectedEof)?;
        request.line = next_line()?;
        while let Some((name, value)) = next_line()?.split_once(':') {
            request
                .headers
                .insert(name.to_lowercase(), value.trim().to_owned());
        }
        let length = request
            .headers
            .get("content-length")
            .and_then(|value| value.parse().ok());
        let mut body = vec![0; length.unwrap_or(0)];
        reader.read_exact(&mut body)?;
        request.body = String::from_utf8(body).map_err(io::Error::other)?;
        Ok(request)
    }
}

impl HookResponse {
    /// Makes a response without a body.
    pub fn status(status: u16) -> Self {
        Self::With(status, String::new())
    }

    fn write(self, mut stream: &TcpStream) -> io::Result<()> {
        let (status, header, body) = match self {
            Self::With(status, body) => (status, String::new(), body),
            Self::Redirect(url) => (307, format!("Location: {url}\r\n"), String::new()),
            Self::Lost => return Ok(()),
        };
        let length = body.len();
        let text = format!(
            "HTTP/1.1 {status} \r\n{header}Connection: close\r\nContent-Length: {length}\r\n\r\n{body}"
        );
        stream.write_all(text.as_bytes())
    }
}
