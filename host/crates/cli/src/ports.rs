//! Ports on loopback for a cluster in this process.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;

use coracle_node::init::{self, Addresses};

use super::Failure;

/// The ports to choose from. They are below those that the kernel gives to outgoing connections, so
/// that a port is still free when its node comes back, and above those of the tests.
const RANGE: Range<u16> = 30_000..32_700;
/// Number of places in [`RANGE`] that are tried.
const MAX_DRAWS: usize = 64;

/// The addresses of some nodes, which no other local cluster chooses while this lives.
///
/// A node does not listen before it starts or while it is down, so a free port may yet be spoken for.
#[derive(Debug)]
pub(super) struct Ports {
    addresses: Vec<Addresses>,
    /// For each node, the UDP port with the number of its HTTP port, which the node has no use for.
    _guards: Vec<UdpSocket>,
}

impl Ports {
    /// Reserves ports for so many nodes: from `base_port` on, or else any.
    pub(super) fn reserve(nodes: u64, base_port: Option<u16>) -> Result<Self, Failure> {
        let Some(base) = base_port else {
            return Self::draw(nodes);
        };
        Self::guard(init::local_addresses(nodes, base)?).map_err(|Addresses { quic, http }| {
            let text = format!("{quic} or {http} is in use, or you lack permission to listen there");
            Failure::usage(text).hint("choose another --base-port, or omit the option")
        })
    }

    pub(super) fn addresses(&self) -> &[Addresses] {
        &self.addresses
    }

    fn draw(nodes: u64) -> Result<Self, Failure> {
        // Processes begin in different places. All take even ports, so that they compete for the same guards.
        let pair = std::process::id() % u32::from((RANGE.end - RANGE.start) / 2);
        let mut base = RANGE.start + 2 * pair as u16;
        for _ in 0..MAX_DRAWS {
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

    /// Takes the guard of each node, or returns the first addresses that are not to be had.
    fn guard(addresses: Vec<Addresses>) -> Result<Self, Addresses> {
        // The guard comes first: to probe another cluster's port could keep its node from starting.
        let guard = |its: &Addresses| match UdpSocket::bind((Ipv4Addr::LOCALHOST, its.http.port()))
        {
            Ok(guard) if is_free(its) => Ok(guard),
            _ => Err(its.clone()),
        };
        Ok(Self {
            _guards: addresses.iter().map(guard).collect::<Result<_, _>>()?,
            addresses,
        })
    }
}

/// Returns true if a node could listen there now.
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
        let ports = addresses.flat_map(|it| [it.quic.port(), it.http.port()]);
        assert_eq!(ports.collect::<BTreeSet<_>>().len(), 18);
        let taken = clusters[0].addresses()[2].quic.port();
        assert!(Ports::reserve(1, Some(taken)).is_err());
    }
}
