//! Reserves blocks of free ports, so that concurrent tests do not collide.

use std::net::{TcpListener, UdpSocket};
use std::sync::atomic::{AtomicU16, Ordering};

/// The lowest port used. The blocks lie below the kernel's ephemeral port range.
const FIRST: u16 = 12_000;

/// The number of ports in a block. The last port is bound as a lock on the block.
const BLOCK: u16 = 32;

/// The number of ports in a block that nodes can use.
pub(crate) const MAX_PORTS: u16 = BLOCK - 2;

const BLOCKS: u16 = 500;

static NEXT: AtomicU16 = AtomicU16::new(0);

/// A block of consecutive ports for one cluster. Other test processes skip a block whose last port is bound.
#[derive(Debug)]
pub struct Ports {
    pub base: u16,
    _guard: TcpListener,
}

impl Ports {
    /// At least `count` ports that are free for UDP and TCP on loopback.
    pub fn take(count: u16) -> Self {
        assert!(count <= MAX_PORTS, "a block has {BLOCK} ports");
        let start = u16::try_from(std::process::id() % u32::from(BLOCKS)).unwrap_or(0);
        for _ in 0..BLOCKS {
            let block = start.wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed)) % BLOCKS;
            let base = FIRST + block * BLOCK;
            let Ok(guard) = TcpListener::bind(("127.0.0.1", base + BLOCK - 1)) else {
                continue;
            };
            if (base..base + count).all(is_free) {
                return Self {
                    base,
                    _guard: guard,
                };
            }
        }
        panic!("no {count} consecutive free ports from {FIRST} on");
    }
}

fn is_free(port: u16) -> bool {
    TcpListener::bind(("127.0.0.1", port)).is_ok() && UdpSocket::bind(("127.0.0.1", port)).is_ok()
}
