//! An HTTP proxy that consults a rule before forwarding each request and each response.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, RwLock};
use std::thread;

/// Decides whether to forward a step. The rule may block, and returning false closes the connection.
type Rule = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// The proxy. Its steps have the form `before PUT /path?query` and `after PUT /path?query`.
pub(super) struct Relay {
    address: String,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    rule: Mutex<Option<Rule>>,
    steps: Mutex<Vec<String>>,
    /// Read-locked by each request in progress.
    busy: RwLock<()>,
    has_ended: AtomicBool,
}

impl Relay {
    pub(super) fn to(url: &str) -> Self {
        let server = url.trim_start_matches("http://").to_owned();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, shared) = (
            listener.local_addr().unwrap().to_string(),
            Arc::<Shared>::default(),
        );
        let its = Arc::clone(&shared);
        thread::spawn(move || {
            let clients = listener.incoming().flatten();
            for client in clients.take_while(|_| !its.has_ended.load(Ordering::SeqCst)) {
                let (shared, server) = (Arc::clone(&its), server.clone());
                thread::spawn(move || shared.serve(&client, &server));
            }
        });
        Self { address, shared }
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(super) fn rule(&self, rule: impl Fn(&str) -> bool + Send + Sync + 'static) {
        *self.shared.rule.lock().unwrap() = Some(Arc::new(rule));
    }

    /// Waits for requests in progress and removes the rule. Returns the steps since the previous call.
    pub(super) fn settle(&self) -> Vec<String> {
        let _idle = self.shared.busy.write().unwrap();
        *self.shared.rule.lock().unwrap() = None;
        std::mem::take(&mut self.shared.steps.lock().unwrap())
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.shared.has_ended.store(true, Ordering::SeqCst);
        let _wakes_the_listener = TcpStream::connect(&self.address);
    }
}

impl Shared {
    /// One request for each connection, so that the end of the connection is the end of the answer.
    fn serve(&self, mut client: &TcpStream, server: &str) -> io::Result<()> {
        let (mut reader, mut head, mut length) = (BufReader::new(client), String::new(), 0);
        for line in reader.by_ref().lines() {
            let line = line?;
            match line.split_once(": ") {
                None if line.is_empty() => break,
                Some(("content-length", bytes)) => length = bytes.parse().unwrap(),
                Some(("transfer-encoding", _)) => panic!("a request without a length: {head}"),
                _ => {}
            }
            head.extend([&line, "\r\n"]);
        }
        let (request, _) = head
            .split_once(" HTTP/")
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        let mut body = vec![0; length];
        reader.read_exact(&mut body)?;
        let _busy = self.busy.read().unwrap();
        if !self.allows(&format!("before {request}")) {
            return Ok(());
        }
        let (mut server, mut answer) = (TcpStream::connect(server)?, Vec::new());
        server.write_all(&[head.as_bytes(), b"connection: close\r\n\r\n", &body].concat())?;
        server.read_to_end(&mut answer)?;
        if !self.allows(&format!("after {request}")) {
            answer.truncate(answer.len() / 2);
        }
        client.write_all(&answer)
    }

    fn allows(&self, step: &str) -> bool {
        self.steps.lock().unwrap().push(step.to_owned());
        let rule = self.rule.lock().unwrap().clone();
        rule.is_none_or(|rule| rule(step))
    }
}
