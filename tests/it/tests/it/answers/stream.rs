//! Reads a streaming HTTP response with an arbitrary body.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Instant;

use coracle_it::Cluster;
use serde_json::Value;

use crate::probe::ANSWER_TIMEOUT;

pub(super) struct Stream {
    socket: TcpStream,
    text: String,
    pub(super) status: u16,
}

impl Stream {
    /// Sends a request without a body, and reads the head of its answer. `line`: the method and the path.
    pub(super) fn open(cluster: &Cluster, node: u64, token: &str, line: &str) -> Self {
        let address = cluster.http(node).trim_start_matches("http://");
        let mut socket = TcpStream::connect(address).unwrap();
        socket.set_read_timeout(Some(ANSWER_TIMEOUT)).unwrap();
        // In HTTP/1.0 the body has no chunks, and ends with the connection.
        let request =
            format!("{line} HTTP/1.0\r\nHost: {address}\r\nAuthorization: Bearer {token}\r\n\r\n");
        socket.write_all(request.as_bytes()).unwrap();
        let (text, status) = (String::new(), 0);
        let mut stream = Self {
            socket,
            text,
            status,
        };
        stream.status = stream.through("\r\n\r\n")[9..12].parse().unwrap();
        stream
    }

    /// Reads up to and including `mark`.
    pub(super) fn through(&mut self, mark: &str) -> String {
        // Heartbeats would keep a read from ever timing out.
        let began = Instant::now();
        loop {
            if let Some(at) = self.text.find(mark) {
                return self.text.drain(..at + mark.len()).collect();
            }
            let goes_on = began.elapsed() < ANSWER_TIMEOUT && self.read();
            assert!(goes_on, "{mark:?} has not come: {}", self.text);
        }
    }

    /// The data of the next server-sent event.
    pub(super) fn data(&mut self) -> Value {
        self.through("data: ");
        serde_json::from_str(&self.through("\n")).unwrap()
    }

    /// Reads the rest of the body.
    pub(super) fn rest(mut self) -> String {
        while self.read() {}
        self.text
    }

    pub(super) fn json(self) -> Value {
        serde_json::from_str(&self.rest()).unwrap()
    }

    fn read(&mut self) -> bool {
        let mut bytes = [0; 4096];
        let count = self.socket.read(&mut bytes).unwrap();
        self.text += &String::from_utf8_lossy(&bytes[..count]);
        count > 0
    }
}
