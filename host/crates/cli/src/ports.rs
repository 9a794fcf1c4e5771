//! Reserves loopback ports for a cluster in this process.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;

use coracle_node::init::{self, Addresses};

use super::Failure;

/// The candidate ports. They are below the kernel's ephemeral range, so that a port is still free when its node
/// restarts, and above the ports that the tests use.
const RANGE: Range<u16> = 30_000..32_700;
/// The maximum number of base ports to try in [`RANGE`].
const MAX_ATTEMPTS: usize = 64;

/// A reservation of node addresses, which other local clusters avoid until it is dropped.
///
/// Probing alone is not enough, because a node does not listen before it starts or while it is down.
#[derive(Debug)]
pub(super) struct Ports {
    addresses: Vec<Addresses>,
    /// One socket per node that acts as a lock. It binds the node's HTTP port number on UDP, which is otherwise unused.
    _guards: Vec<UdpSocket>,
}

impl Ports {
    /// Reserves ports for `nodes` nodes, starting at `base_port` or at any free port.
    pub(super) fn reserve(nodes: u64, base_port: Option<u16>) -> Result<Self, Failure> {
        let Some(base) = base_port else {
            return Self::reserve_any(nodes);
        };
        Self::guard(init::local_addresses(nodes, base)?).map_err(|Addresses { quic, http }| {
            let text =
                format!("{quic} or {http} is in use, or you lack permission to listen there");
            Failure::usage(text).hint("choose another --base-port, or omit the option")
        })
    }

    pub(super) fn addresses(&self) -> &[Addresses] {
        &self.addresses
    }

    fn reserve_any(nodes: u64) -> Result<Self, Failure> {
        // Each process starts at a different offset. Base ports are always even, so that overlapping reservations
        // compete for the same guard sockets.
        let pair = std::process::id() % u32::from((RANGE.end - RANGE.start) / 2);
        let mut base = RANGE.start + 2 * pair as u16;
        for _ in 0..MAX_ATTEMPTS {
            if let Ok(ports) = Self::guard(init::local_addresses(nodes, base)?) {
                return Ok(ports);
            }
            base += 2 * nodes as u16;
            if base >= RANGE.end {
                base = RANGE.start;
            }
        }
        let count = 2 * nodes;
        Err(Failure::other(format!(
            "cannot find {count} free ports in {RANGE:?}"
        )))
    }

    /// Binds each node's guard socket. Fails with the first addresses that are unavailable.
    fn guard(addresses: Vec<Addresses>) -> Result<Self, Addresses> {
        // Bind the guard first, because probing another cluster's port could prevent its node from starting.
        let guard = |node_addresses: &Addresses| match UdpSocket::bind((
            Ipv4Addr::LOCALHOST,
            node_addresses.http.port(),
        )) {
            Ok(guard) if is_free(node_addresses) => Ok(guard),
            _ => Err(node_addresses.clone()),
        };
        Ok(Self {
            _guards: addresses.iter().map(guard).collect::<Result<_, _>>()?,
            addresses,
        })
    }
}

/// Returns whether a node could listen on these addresses now.
pub(super) fn is_free(addresses: &Addresses) -> bool {
    UdpSocket::bind((Ipv4Addr::LOCALHOST, addresses.quic.port())).is_ok()
        && TcpListener::bind((Ipv4Addr::LOCALHOST, addresses.http.port())).is_ok()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn ports_on_which_no_node_listens_yet_are_not_chosen_again() {
        let clusters = [3, 1, 5].map(|nodes| Ports::reserve(nodes, None).unwrap());

        let addresses = clusters.iter().flat_map(Ports::addresses);
        let ports = addresses.flat_map(|node| [node.quic.port(), node.http.port()]);
        assert_eq!(ports.collect::<BTreeSet<_>>().len(), 18);
        let taken = clusters[0].addresses()[2].quic.port();
        assert!(Ports::reserve(1, Some(taken)).is_err());
    }
}
