//! Requests as a program without our client writes them.

use std::io::Write as _;
use std::process::{Command, Stdio};

use coracle_it::TOKEN;
use serde_json::Value;

/// What a node has answered.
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

    /// The body as JSON.
    ///
    /// # Panics
    /// If it is none.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|_| panic!("no JSON: {}", self.text()))
    }
}

/// Asks with the admin's token. `line` is the method and the path.
pub fn ask(node: &str, line: &str, headers: &[&str], body: &[u8]) -> Answer {
    let token = format!("Authorization: Bearer {TOKEN}");
    ask_bare(node, line, &[headers, &[&token]].concat(), body)
}

/// Asks with these headers only.
///
/// # Panics
/// If no answer comes.
pub fn ask_bare(node: &str, line: &str, headers: &[&str], body: &[u8]) -> Answer {
    let (method, path) = line.split_once(' ').expect("a method and a path");
    let mut curl = Command::new("curl")
        .args(["-si", "--noproxy", "*", "--data-binary", "@-", "-X", method])
        .args(["-H", "Expect:", "-H", "Coracle-Timeout: 120s"])
        .args(headers.iter().flat_map(|header| ["-H", header]))
        .arg(format!("{node}{path}"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("curl runs");
    let mut input = curl.stdin.take().expect("it is piped");
    input.write_all(body).expect("curl reads the body");
    drop(input);
    let mut head = curl.wait_with_output().expect("curl ends").stdout;
    let end = head.windows(4).position(|it| it == b"\r\n\r\n");
    let body = head.split_off(end.expect("an answer") + 4);
    let head = String::from_utf8_lossy(&head).into_owned();
    let status = head.split(' ').nth(1).and_then(|it| it.parse().ok());
    Answer {
        status: status.expect("a status"),
        head,
        body,
    }
}
