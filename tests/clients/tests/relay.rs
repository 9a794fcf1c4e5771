//! Simulates a firewall in front of one node that silently drops established connections.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

pub(crate) struct Relay {
    pub(crate) url: String,
    /// Counts the calls of `forget`. A connection of an earlier generation passes nothing.
    generation: Arc<AtomicU64>,
}

impl Relay {
    /// Starts a relay that runs until the process exits.
    pub(crate) fn start(node: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let relay = Self {
            url: format!("http://{}", listener.local_addr().expect("an address")),
            generation: Arc::default(),
        };
        let (generation, node) = (Arc::clone(&relay.generation), node.replace("http://", ""));
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Ok(node) = TcpStream::connect(&node) else {
                    continue;
                };
                let (client, node) = (Arc::new(client), Arc::new(node));
                let born = generation.load(Ordering::SeqCst);
                for (from, to) in [(Arc::clone(&client), Arc::clone(&node)), (node, client)] {
                    let generation = Arc::clone(&generation);
                    thread::spawn(move || {
                        pass(&from, &to, || generation.load(Ordering::SeqCst) == born)
                    });
                }
            }
        });
        relay
    }

    /// Forgets the open connections. New ones still work.
    pub(crate) fn forget(&self) {
        self.generation.fetch_add(1, Ordering::SeqCst);
    }
}

fn pass(mut from: &TcpStream, mut to: &TcpStream, is_known: impl Fn() -> bool) -> io::Result<()> {
    let mut piece = [0; 4096];
    loop {
        match (from.read(&mut piece).unwrap_or(0), is_known()) {
            (0, true) => return to.shutdown(Shutdown::Both),
            (0, false) => return Ok(()),
            (length, true) => to.write_all(&piece[..length])?,
            (_, false) => {}
        }
    }
}
