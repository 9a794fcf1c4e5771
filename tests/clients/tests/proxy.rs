//! A fault-injecting proxy in front of one node. It handles one request per connection.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;

/// The pause between the letters of an answer that trickles.
const TRICKLE_INTERVAL: Duration = Duration::from_millis(100);

/// The fault applied to requests that contain the text `has`.
#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Rule {
    has: String,
    /// The maximum number of requests to affect.
    times: Option<u64>,
    /// Forwards the request to the node, but drops the response.
    passes: bool,
    /// The status of the proxy's own response. A body that is an object is sent as a problem document.
    status: u16,
    body: Value,
    /// Redirects the request to the same path at this endpoint.
    redirects_to: Option<String>,
    /// Forwards the node's response only up to this text.
    until: Option<String>,
    /// Afterwards keeps the connection open without sending anything.
    hangs: bool,
    /// Afterwards sends spaces endlessly.
    floods: bool,
    /// Afterwards sends one letter at a time, endlessly.
    trickles: bool,
}

#[derive(Default)]
struct Shared {
    rule: Option<Rule>,
    /// The number of requests that matched the rule, and how many of those are still open.
    met: u64,
    open: u64,
}

pub(crate) struct Proxy {
    pub(crate) url: String,
    shared: Arc<Mutex<Shared>>,
}

impl Proxy {
    /// Starts a proxy that runs until the process exits.
    pub(crate) fn start(node: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let proxy = Self {
            url: format!("http://{}", listener.local_addr().expect("an address")),
            shared: Arc::default(),
        };
        let (shared, node) = (Arc::clone(&proxy.shared), node.replace("http://", ""));
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (shared, node) = (Arc::clone(&shared), node.clone());
                thread::spawn(move || serve(&client, &node, &shared));
            }
        });
        proxy
    }

    /// Sets or clears the rule.
    pub(crate) fn follow(&self, rule: Option<Rule>) {
        let mut shared = self.shared.lock().expect("no panic");
        (shared.rule, shared.met) = (rule, 0);
    }

    /// How many requests the rule has `met`, and how many such are still `open`.
    pub(crate) fn counts(&self) -> Value {
        let shared = self.shared.lock().expect("no panic");
        serde_json::json!({"met": shared.met, "open": shared.open})
    }
}

fn serve(mut client: &TcpStream, node: &str, shared: &Mutex<Shared>) -> io::Result<()> {
    let request = request(client)?;
    if !request[0].is_ascii() {
        // The native protocol.
        return client.write_all(b"HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\n\r\n");
    }
    let text = String::from_utf8_lossy(&request);
    let mut state = shared.lock().expect("no panic");
    let holds =
        |rule: &Rule| text.contains(&rule.has) && rule.times.is_none_or(|times| state.met < times);
    let rule = state.rule.clone().filter(holds);
    let count = u64::from(rule.is_some());
    (state.met, state.open) = (state.met + count, state.open + count);
    drop(state);
    let served = respond(client, node, &request, &rule.unwrap_or_default());
    shared.lock().expect("no panic").open -= count;
    served
}

/// Reads a request and prepares it for forwarding to the node.
fn request(client: &TcpStream) -> io::Result<Vec<u8>> {
    let (mut client, mut request, mut length) = (BufReader::new(client), Vec::new(), 0);
    loop {
        let mut line = Vec::new();
        if client.read_until(b'\n', &mut line)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let text = String::from_utf8_lossy(&line).to_lowercase();
        match text.trim().split_once(": ") {
            Some(("connection", _)) => continue,
            Some(("content-length", it)) => length = it.parse().expect("a length"),
            None if text.trim().is_empty() => break,
            _ => {}
        }
        request.extend(line);
    }
    request.extend(b"connection: close\r\n\r\n");
    client.take(length).read_to_end(&mut request)?;
    Ok(request)
}

fn respond(mut client: &TcpStream, node: &str, request: &[u8], rule: &Rule) -> io::Result<()> {
    let ask = || {
        let mut node = TcpStream::connect(node)?;
        node.write_all(request).map(|()| node)
    };
    if rule.passes {
        io::copy(&mut ask()?, &mut io::sink())?;
    }
    if let Some(endpoint) = &rule.redirects_to {
        let request = String::from_utf8_lossy(request);
        let path = request.split(' ').nth(1).unwrap_or_default();
        let head = format!("location: {endpoint}{path}\r\ncontent-length: 0\r\nconnection: close");
        write!(client, "HTTP/1.1 307 x\r\n{head}\r\n\r\n")?;
    } else if rule.status == 0 {
        pass_on(ask()?, client, rule.until.as_deref())?;
    } else {
        let (kind, body) = match &rule.body {
            Value::Object(_) => ("application/problem+json", rule.body.to_string()),
            text => ("text/plain", text.as_str().unwrap_or_default().to_owned()),
        };
        let head = format!("server: proxy\r\nconnection: close\r\ncontent-type: {kind}");
        write!(client, "HTTP/1.1 {} x\r\n{head}\r\n\r\n{body}", rule.status)?;
    }
    if rule.floods {
        io::copy(&mut io::repeat(b' '), &mut client)?;
    }
    if rule.trickles {
        loop {
            client.write_all(b"x")?;
            thread::sleep(TRICKLE_INTERVAL);
        }
    }
    if rule.hangs {
        io::copy(&mut client, &mut io::sink())?;
    }
    Ok(())
}

fn pass_on(node: TcpStream, mut client: &TcpStream, until: Option<&str>) -> io::Result<()> {
    let Some(until) = until else {
        return io::copy(&mut &node, &mut client).map(drop);
    };
    let (mut node, mut response) = (BufReader::new(node).bytes(), Vec::new());
    while !response.ends_with(until.as_bytes())
        && let Some(byte) = node.next()
    {
        response.push(byte?);
    }
    client.write_all(&response)
}
