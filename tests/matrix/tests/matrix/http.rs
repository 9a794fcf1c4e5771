//! A minimal HTTP/1.1 client. A client library would retry or fail over, and hide the target node's response.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::Value;

#[derive(Debug, Clone)]
pub(crate) struct Request {
    method: String,
    path: String,
    headers: BTreeMap<&'static str, String>,
    body: Vec<u8>,
}

#[derive(Debug, Default)]
pub(crate) struct Response {
    pub(crate) status: u16,
    /// The headers, by their names in lower case.
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: Vec<u8>,
}

/// A request that was sent, and whose answer is still to be read.
#[derive(Debug)]
pub(crate) struct Pending(io::Result<TcpStream>);

impl Request {
    /// `line` is a method and a path, such as `GET /v1/fsms`.
    pub(crate) fn new(line: &str) -> Self {
        let (method, path) = line.split_once(' ').unwrap();
        Self {
            method: method.to_owned(),
            path: path.to_owned(),
            headers: BTreeMap::new(),
            body: Vec::new(),
        }
    }

    /// Gives a parameter of the path its value.
    pub(crate) fn fill(mut self, parameter: &str, value: &str) -> Self {
        self.path = self.path.replace(&format!("{{{parameter}}}"), value);
        self
    }

    pub(crate) fn query(mut self, query: &str) -> Self {
        self.path = format!("{}?{query}", self.path);
        self
    }

    pub(crate) fn header(mut self, name: &'static str, value: impl ToString) -> Self {
        self.headers.insert(name, value.to_string());
        self
    }

    pub(crate) fn header_unless_set(mut self, name: &'static str, value: &str) -> Self {
        self.headers.entry(name).or_insert_with(|| value.to_owned());
        self
    }

    pub(crate) fn bytes(mut self, body: impl Into<Vec<u8>>) -> Self {
        self.body = body.into();
        self.header("Content-Type", "application/octet-stream")
    }

    pub(crate) fn json(self, body: &Value) -> Self {
        let request = self.bytes(body.to_string());
        request.header("Content-Type", "application/json")
    }

    pub(crate) fn lines(self, lines: &[String]) -> Self {
        let request = self.bytes(lines.join("\n"));
        request.header("Content-Type", "application/x-ndjson")
    }

    pub(crate) fn send(&self, address: &str, token: &str) -> Pending {
        let (method, path, length) = (&self.method, &self.path, self.body.len());
        let mut head = format!(
            "{method} {path} HTTP/1.1\r\nHost: {address}\r\nAuthorization: Bearer {token}\r\nContent-Length: {length}\r\n"
        );
        for (name, value) in &self.headers {
            head += &format!("{name}: {value}\r\n");
        }
        let bytes = [head.as_bytes(), b"\r\n", &self.body].concat();
        Pending(TcpStream::connect(address).inspect(|mut stream| {
            // A node may respond before reading the body. Any other write error also makes the read fail.
            let _ = stream.write_all(&bytes);
        }))
    }
}

impl Pending {
    /// Reads the head of the answer, and returns it with a reader of the body. `timeout` bounds each read.
    pub(crate) fn open(self, timeout: Duration) -> io::Result<(Response, Box<dyn Read>)> {
        let stream = self.0?;
        stream.set_read_timeout(Some(timeout))?;
        let mut stream = BufReader::new(stream);
        let first = line(&mut stream)?;
        let status = first.split(' ').nth(1).and_then(|code| code.parse().ok());
        let mut response = Response {
            status: status.ok_or_else(|| io::Error::other(first.clone()))?,
            ..Response::default()
        };
        while let Some((name, value)) = line(&mut stream)?.split_once(": ") {
            response.headers.insert(name.to_lowercase(), value.into());
        }
        let body: Box<dyn Read> = match response.number("content-length") {
            Some(length) => Box::new(stream.take(length)),
            None => Box::new(Chunks {
                stream,
                left: 0,
                has_ended: false,
            }),
        };
        Ok((response, body))
    }

    pub(crate) fn finish(self, timeout: Duration) -> io::Result<Response> {
        let (mut response, mut body) = self.open(timeout)?;
        body.read_to_end(&mut response.body)?;
        Ok(response)
    }
}

impl Response {
    /// Returns the body as JSON, or `null` if it is not valid JSON.
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub(crate) fn number(&self, header: &str) -> Option<u64> {
        self.headers.get(header)?.parse().ok()
    }
}

/// A body in the transfer encoding `chunked`.
struct Chunks {
    stream: BufReader<TcpStream>,
    /// The unread bytes of the current chunk.
    left: u64,
    has_ended: bool,
}

impl Read for Chunks {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.left == 0 && !self.has_ended {
            let size = line(&mut self.stream)?;
            if !size.is_empty() {
                self.left = u64::from_str_radix(&size, 16).map_err(io::Error::other)?;
                self.has_ended = self.left == 0;
            }
        }
        let count = (&mut self.stream).take(self.left).read(buffer)?;
        self.left -= count as u64;
        match count == 0 && !self.has_ended {
            true => Err(io::ErrorKind::UnexpectedEof.into()),
            false => Ok(count),
        }
    }
}

fn line(stream: &mut impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    match stream.read_line(&mut line)? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(line.trim_end().to_owned()),
    }
}
