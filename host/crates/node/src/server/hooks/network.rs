//! Abstracts the system calls of hooks, so that tests of the guard need no network.

use std::fmt::Debug;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::PathBuf;

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};

pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

pub(super) trait Network: Debug + Send + Sync {
    /// Looks a name up. The lookup may hold a thread until it ends, even if its future is dropped.
    fn resolve<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<Vec<IpAddr>>>;

    fn dial(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Stream>>>;

    /// Whether this machine has the address.
    fn is_local(&self, ip: IpAddr) -> bool;

    /// Returns the path of the CA bundle that verifies server certificates.
    fn roots_file(&self) -> PathBuf;
}

#[derive(Debug)]
pub(super) struct SystemNetwork;

impl Network for SystemNetwork {
    fn resolve<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<Vec<IpAddr>>> {
        Box::pin(async move {
            Ok(lookup_host((name, 0))
                .await?
                .map(|address| address.ip())
                .collect())
        })
    }

    fn dial(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as Box<dyn Stream>)
        })
    }

    fn is_local(&self, ip: IpAddr) -> bool {
        use io::ErrorKind::{HostUnreachable, InvalidInput, NetworkUnreachable};
        // With `ip_nonlocal_bind`, Linux binds any address, so check the route too. If in doubt, treat the address as
        // local.
        UdpSocket::bind((ip, 0)).is_ok_and(|bound| {
            is_source(&bound).unwrap_or_else(|error| {
                !matches!(
                    error.kind(),
                    HostUnreachable | InvalidInput | NetworkUnreachable
                )
            })
        })
    }

    fn roots_file(&self) -> PathBuf {
        let named = std::env::var_os("SSL_CERT_FILE").filter(|path| !path.is_empty());
        named.map_or_else(coracle_os::authorities_file, PathBuf::from)
    }
}

/// Whether packets to this socket would come from its own address. Nothing is sent.
fn is_source(bound: &UdpSocket) -> io::Result<bool> {
    let address = bound.local_addr()?;
    if address.is_ipv4() {
        // IPv4 has no route from a non-local address. An unbound socket would just pick the interface's first address.
        return bound.connect(address).map(|()| true);
    }
    let unbound = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?;
    unbound.connect(address)?;
    Ok(unbound.local_addr()?.ip() == address.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_of_the_loopback_is_local() {
        for ip in ["127.0.0.1", "127.0.0.2", "::1"] {
            let ip: IpAddr = ip.parse().unwrap();
            let exists = UdpSocket::bind((ip, 0)).is_ok();
            assert_eq!(SystemNetwork.is_local(ip), exists, "{ip}");
        }
    }
}
