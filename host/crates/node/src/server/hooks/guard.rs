//! Restricts the addresses that a hook may reach, so that tenants cannot access the operator's network through a node
//! (SSRF).

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use coracle_driver::directory::{DirectoryState, HookHosts, HookUrl};
use coracle_transport::Address;

use super::error::DeliveryError;
use super::network::Network;
use super::resolver::Resolver;
use crate::address;
use crate::bootstrap::PORT_DISTANCE;

/// The maximum number of resolved addresses considered per name.
const MAX_ADDRESSES: usize = 32;

/// The IPv4 networks that are not global unicast, with their prefix lengths.
const SPECIAL_V4: [([u8; 4], u32); 15] = [
    ([0, 0, 0, 0], 8),
    ([10, 0, 0, 0], 8),
    ([100, 64, 0, 0], 10),
    ([127, 0, 0, 0], 8),
    ([168, 63, 129, 16], 32), // On Azure, a service of the machine's own host.
    ([169, 254, 0, 0], 16),
    ([172, 16, 0, 0], 12),
    ([192, 0, 0, 0], 24),
    ([192, 0, 2, 0], 24),
    ([192, 88, 99, 0], 24),
    ([192, 168, 0, 0], 16),
    ([198, 18, 0, 0], 15),
    ([198, 51, 100, 0], 24),
    ([203, 0, 113, 0], 24),
    ([224, 0, 0, 0], 3),
];

/// The IPv6 global unicast range, as its first 32 bits and prefix length.
const GLOBAL_V6: (u32, u32) = (0x2000_0000, 3);

/// The exceptions within `GLOBAL_V6`: protocol assignments such as Teredo, 6to4, and two documentation ranges.
const SPECIAL_V6: [(u32, u32); 4] = [
    (0x2001_0000, 23),
    (0x2002_0000, 16),
    (0x2001_0db8, 32),
    (0x3fff_0000, 20),
];

/// The NAT64 prefix, through which an IPv6-only network reaches IPv4 servers.
const NAT64: [u16; 6] = [0x64, 0xff9b, 0, 0, 0, 0];

/// The pseudo-tenant that is charged for lookups of node names. No real tenant has this name.
const CLUSTER: &str = "";

#[derive(Debug)]
pub(super) struct AddressGuard {
    network: Arc<dyn Network>,
    pub(super) resolver: Arc<Resolver>,
    own_listeners: Vec<SocketAddr>,
}

impl AddressGuard {
    pub(super) fn new(network: Arc<dyn Network>, own_listeners: Vec<SocketAddr>) -> Self {
        Self {
            resolver: Resolver::new(Arc::clone(&network)),
            network,
            own_listeners,
        }
    }

    /// Returns the permitted addresses of `url`, at least one. The caller must not resolve the name again.
    pub(super) async fn addresses(
        &self,
        directory: &DirectoryState,
        tenant: &str,
        url: &HookUrl,
    ) -> Result<Vec<SocketAddr>, DeliveryError> {
        let hosts = directory.hook_hosts(tenant);
        // Check before resolving, because a DNS lookup alone can exfiltrate data.
        if !hosts.iter().any(|host| host.covers(url)) {
            let (tenant, host) = (tenant.to_owned(), format!("{}:{}", url.host(), url.port()));
            return Err(DeliveryError::Unlisted { tenant, host });
        }
        let found = match url.ip() {
            Some(ip) => vec![ip],
            None => self.resolver.resolve(tenant, url.host()).await?,
        };
        let nodes = self.nodes_on(directory, url.port()).await?;
        let (mut allowed, mut refusal) = (Vec::new(), None);
        for ip in found.into_iter().take(MAX_ADDRESSES) {
            let address = SocketAddr::new(ip.to_canonical(), url.port());
            match self.check(address, url, hosts, nodes.as_deref()) {
                Ok(()) => allowed.push(address),
                Err(error) => refusal = refusal.or(Some(error)),
            }
        }
        if allowed.is_empty() {
            let (name, reason) = (url.host().to_owned(), "it has no address".to_owned());
            return Err(refusal.unwrap_or(DeliveryError::Unresolved { name, reason }));
        }
        Ok(allowed)
    }

    fn check(
        &self,
        address: SocketAddr,
        url: &HookUrl,
        hosts: &HookHosts,
        nodes: Option<&[IpAddr]>,
    ) -> Result<(), DeliveryError> {
        let ip = destination(address.ip());
        // Nodes listen on all their interfaces and announce only one, so any private address with such a port may be
        // theirs.
        if nodes.is_some_and(|ips| !is_global(ip) || ips.contains(&ip) || self.network.is_local(ip))
        {
            Err(DeliveryError::Node(address))
        } else if hosts.iter().any(|host| host.address() == Some(address)) {
            Ok(())
        } else if !is_global(ip) {
            Err(DeliveryError::NotGlobal(address))
        } else if !url.is_https() {
            Err(DeliveryError::PlainHttp(address))
        } else {
            Ok(())
        }
    }

    /// The known addresses of the nodes that listen on this port, if any does.
    async fn nodes_on(
        &self,
        directory: &DirectoryState,
        port: u16,
    ) -> Result<Option<Vec<IpAddr>>, DeliveryError> {
        let mut listeners = Vec::from_iter(self.own_listeners.iter().copied().map(Address::from));
        for node in directory.members.nodes.values() {
            let http = address::of_member(node);
            if let Ok(quic) = node.quic.parse::<Address>() {
                listeners.extend(http.as_ref().map(|http| quic.with_port(http.port())));
                let bootstrap = quic.with_port(quic.port().saturating_add(PORT_DISTANCE));
                listeners.extend([bootstrap, quic]);
            }
            listeners.extend(http);
        }
        listeners.retain(|listener| listener.port() == port);
        listeners.dedup();
        let mut ips = Vec::new();
        for listener in &listeners {
            let found = match listener.socket() {
                Some(address) => Ok(vec![address.ip()]),
                None => self.resolver.resolve(CLUSTER, &listener.host()).await,
            };
            match found {
                // A node that is down may lose its name, and that must not stop every hook.
                Err(DeliveryError::Unresolved { .. }) => {}
                found => ips.extend(found?.into_iter().map(destination)),
            }
        }
        Ok((!listeners.is_empty()).then_some(ips))
    }
}

/// Returns the effective destination of `ip`, unwrapping NAT64 and IPv4-mapped addresses.
fn destination(ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V6(ip) if ip.segments().starts_with(&NAT64) => {
            Ipv4Addr::from_bits(ip.to_bits() as u32).into()
        }
        _ => ip.to_canonical(),
    }
}

fn is_global(ip: IpAddr) -> bool {
    let is_in = |first: u32, (network, bits): (u32, u32)| (first ^ network).leading_zeros() >= bits;
    match ip {
        IpAddr::V4(ip) => !SPECIAL_V4
            .iter()
            .any(|&(network, bits)| is_in(ip.to_bits(), (u32::from_be_bytes(network), bits))),
        IpAddr::V6(ip) => {
            let first = (ip.to_bits() >> 96) as u32;
            is_in(first, GLOBAL_V6) && !SPECIAL_V6.iter().any(|network| is_in(first, *network))
        }
    }
}
