//! Raw HTTP requests, as sent by programs that use no client library.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use coracle_it::TOKEN;
use serde_json::Value;

/// An HTTP response.
#[derive(Debug)]
pub struct Answer {
    /// The status of HTTP.
    pub status: u16,
    head: String,
    /// The bytes of the body.
    pub body: Vec<u8>,
}

impl Answer {
    /// The value of a header, whose name is given in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut lines = self.head.lines();
        lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Parses the body as JSON.
    ///
    /// # Panics
    /// If the body is not valid JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|_| panic!("no JSON: {}", self.text()))
    }
}

/// Sends a request with the admin token. `line` is the method and the path.
pub fn ask(node: &str, line: &str, headers: &[&str], body: &[u8]) -> Answer {
    let token = format!("Authorization: Bearer {TOKEN}");
    ask_bare(node, line, &[headers, &[&token]].concat(), body)
}

/// Sends a request with only the given headers.
///
/// # Panics
/// If no answer comes.
pub fn ask_bare(node: &str, line: &str, headers: &[&str], body: &[u8]) -> Answer {
    let host = node.strip_prefix("http://").expect("a plain HTTP endpoint");
    let length = body.len();
    // An HTTP/1.0 response is never chunked, and ends when the connection closes.
    let first = format!("{line} HTTP/1.0\r\nHost: {host}\r\nContent-Length: {length}");
    let lines = [
        &[first.as_str(), "Coracle-Timeout: 120s"],
        headers,
        &["\r\n"],
    ]
    .concat();
    let request = [lines.join("\r\n").as_bytes(), body].concat();
    let mut stream = TcpStream::connect(host).expect("the node listens");
    stream.write_all(&request).expect("the request is sent");
    let mut head = Vec::new();
    stream.read_to_end(&mut head).expect("the node responds");
    let end = head.windows(4).position(|window| window == b"\r\n\r\n");
    let body = head.split_off(end.expect("an answer") + 4);
    let head = String::from_utf8_lossy(&head).into_owned();
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    Answer {
        status: status.expect("a status"),
        head,
        body,
    }
}
