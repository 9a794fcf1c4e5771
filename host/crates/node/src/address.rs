//! Derives listen sockets and client URLs from node addresses.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use coracle_driver::directory::Node;
use coracle_transport::Address;
use tokio::net::{TcpListener, TcpSocket};

/// The delay between attempts to resolve a listen address.
pub(crate) const LOOKUP_PAUSE: Duration = Duration::from_secs(1);

/// The hosts included in every client-facing certificate.
pub(crate) const LOCAL_HOSTS: [&str; 2] = ["localhost", "127.0.0.1"];

/// Returns the client URL for an address. Only loopback addresses use plain HTTP.
pub(crate) fn url(http: &Address) -> String {
    let scheme = if http.is_loopback() { "http" } else { "https" };
    format!("{scheme}://{http}")
}

/// Formats a client address for the directory. The scheme is always `http`, which every release can parse.
pub(crate) fn recorded(http: &Address) -> String {
    format!("http://{http}")
}

/// The `HOST:PORT` of a URL.
pub fn without_scheme(url: &str) -> &str {
    let rest = url.strip_prefix("http://");
    let rest = rest.or_else(|| url.strip_prefix("https://"));
    rest.unwrap_or(url).trim_end_matches('/')
}

/// Returns a node's client address, using the QUIC host if `http` is a wildcard.
pub(crate) fn for_clients(quic: &Address, http: &Address) -> Address {
    match http.is_wildcard() {
        true => quic.with_port(http.port()),
        false => http.clone(),
    }
}

/// Returns a member's client address.
pub(crate) fn of_member(node: &Node) -> Option<Address> {
    let http = without_scheme(&node.http).parse().ok()?;
    Some(match node.quic.parse() {
        Ok(quic) => for_clients(&quic, &http),
        Err(_) => http,
    })
}

/// Returns the hosts for the certificate of a node with this client address.
pub(crate) fn hosts(http: Option<&Address>) -> Vec<String> {
    let own = http.map(Address::host);
    let own = own.filter(|host| !LOCAL_HOSTS.contains(&host.as_str()));
    own.into_iter()
        .chain(LOCAL_HOSTS.map(str::to_owned))
        .collect()
}

/// Returns the listen address for an announced address, which may belong to a NAT router or change at run time.
pub(crate) fn listener_for(announced: &Address) -> Address {
    let any: IpAddr = match announced.socket() {
        _ if announced.is_loopback() => return announced.clone(),
        Some(SocketAddr::V4(_)) => Ipv4Addr::UNSPECIFIED.into(),
        _ => Ipv6Addr::UNSPECIFIED.into(),
    };
    SocketAddr::new(any, announced.port()).into()
}

/// Resolves a listen address to a local socket address. `[::]` falls back to `0.0.0.0` without IPv6.
pub(crate) async fn to_bind(listen: &Address) -> io::Result<SocketAddr> {
    let is_own = |at: &SocketAddr| UdpSocket::bind((at.ip(), 0)).is_ok();
    match listen.socket() {
        Some(at) if at.ip() == Ipv6Addr::UNSPECIFIED && !is_own(&at) => {
            Ok((Ipv4Addr::UNSPECIFIED, at.port()).into())
        }
        Some(at) => Ok(at),
        None => {
            let found = listen.resolve().await.map_err(io::Error::other)?;
            // All nodes must choose the same family.
            let own = found.into_iter().filter(is_own);
            let own = own.min_by_key(SocketAddr::is_ipv6);
            own.ok_or_else(|| {
                io::Error::other("the host name does not resolve to an address of this machine")
            })
        }
    }
}

/// Waits until both listen addresses resolve to this machine.
pub(crate) async fn wait_for(listen: [&Address; 2]) {
    for address in listen {
        let mut has_warned = false;
        while let Err(error) = to_bind(address).await {
            if !std::mem::replace(&mut has_warned, true) {
                tracing::warn!(%address, %error, "waiting for the listen address to resolve to this machine");
            }
            tokio::time::sleep(LOOKUP_PAUSE).await;
        }
    }
}

/// Binds the client listener with the given accept backlog.
pub(crate) async fn listen(http: &Address, backlog: u32) -> io::Result<TcpListener> {
    let address = to_bind(http).await?;
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => {
            let socket = TcpSocket::new_v6()?;
            // The default depends on the system's configuration.
            rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
            socket
        }
    };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(backlog)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_other_machines_reach_is_encrypted_and_bound_on_all_interfaces() {
        for (announced, scheme, bound) in [
            ("127.0.0.2:9", "http", "127.0.0.2:9"),
            ("[::1]:9", "http", "[::1]:9"),
            ("localhost:9", "http", "localhost:9"),
            ("10.0.0.4:9", "https", "0.0.0.0:9"),
            ("[fd00::4]:9", "https", "[::]:9"),
            ("db1:9", "https", "[::]:9"),
        ] {
            let address = announced.parse().expect(announced);
            assert_eq!(url(&address), format!("{scheme}://{announced}"));
            assert_eq!(without_scheme(&url(&address)), announced);
            assert_eq!(listener_for(&address).to_string(), bound);
        }
    }
}
