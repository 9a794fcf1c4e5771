//! Derives a new node's listen and announced addresses from the operator's options.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};

use coracle_transport::{Address, InvalidAddress};

use crate::address::{listener_for, to_bind};
use crate::config::Listen;

/// The ports that are tried if none was given.
const FIRST_PORT: u16 = 7400;
const LAST_PORT: u16 = 7498;

/// An error in a new node's addresses.
#[derive(Debug, thiserror::Error)]
pub enum PlaceError {
    #[error("cannot listen on {address}: {reason}: choose another address with {option}")]
    Listen {
        address: Address,
        reason: std::io::Error,
        option: &'static str,
    },
    #[error(
        "no pair of free ports between {FIRST_PORT} and {LAST_PORT}: choose them with --quic and \
         --http"
    )]
    Ports,
    #[error(transparent)]
    Invalid(#[from] InvalidAddress),
    #[error(
        "other nodes cannot connect to {0}: specify this machine's address and a fixed port with --announce"
    )]
    Open(Address),
    #[error(
        "the cluster at {cluster} is on another machine, and could never reach this node at {own}: specify a \
         non-loopback address with --quic or --announce"
    )]
    Loopback { own: Address, cluster: SocketAddr },
    #[error(
        "a node that listens on {listen} could never be reached at {announced}, which has another address \
         family: listen on [::] to accept both IPv4 and IPv6"
    )]
    Family { listen: Address, announced: Address },
}

/// The operator's address options.
#[derive(Debug, Clone, Default)]
pub struct Wanted {
    /// The listen address for peers. Defaults to the local address that routes to the cluster, with a free port.
    pub quic: Option<Address>,
    /// The listen address for clients. Defaults to the port after the peer port.
    pub http: Option<Address>,
    /// The `HOST` or `HOST:PORT` to announce to peers.
    pub announce: Option<String>,
    /// The address to announce to clients.
    pub announce_http: Option<String>,
}

/// The addresses of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) listen: Listen,
    /// The address announced to peers.
    pub(crate) quic: Address,
    /// The address announced to clients.
    pub(crate) http: Address,
}

impl Wanted {
    /// Chooses free addresses at which the nodes in `cluster` can reach this node.
    pub(super) async fn place(&self, cluster: &[SocketAddr]) -> Result<Place, PlaceError> {
        let way = cluster.iter().find_map(|at| Some((*at, route_to(*at)?)));
        let own = way.map_or(Ipv4Addr::LOCALHOST.into(), |(_, own)| own);
        let first = self.with(own, FIRST_PORT)?;
        if let Some((cluster, own)) = way
            && first.quic.is_loopback()
            && !own.is_loopback()
            && own != cluster.ip()
        {
            let own = first.quic;
            return Err(PlaceError::Loopback { own, cluster });
        }
        if first == self.with(own, LAST_PORT)? {
            return first.check_free().await.map(|()| first);
        }
        for port in (FIRST_PORT..=LAST_PORT).step_by(2) {
            let place = self.with(own, port)?;
            if place.check_free().await.is_ok() {
                return Ok(place);
            }
        }
        Err(PlaceError::Ports)
    }

    /// Fills in the missing options from the local address `own` and the default `port`.
    fn with(&self, own: IpAddr, port: u16) -> Result<Place, PlaceError> {
        let read = |text: &Option<String>, port| {
            let read = text.as_deref().map(|text| Address::parse_or(text, port));
            read.transpose()
        };
        let own = Address::from(SocketAddr::new(own, port));
        let announce = read(
            &self.announce,
            self.quic.as_ref().map_or(port, Address::port),
        )?;
        let given = self.quic.clone();
        let given = given.or_else(|| announce.as_ref().map(listener_for));
        let given = given.unwrap_or_else(|| own.clone());
        let quic = match announce {
            Some(announce) => announce,
            None if given.is_wildcard() => own.with_port(given.port()),
            None => given.clone(),
        };
        let next = given.port().saturating_add(1);
        let given_http = self.http.clone().unwrap_or_else(|| {
            let announced = read(&self.announce_http, next).ok().flatten();
            match announced.unwrap_or_else(|| quic.clone()) {
                host if host.is_loopback() => SocketAddr::from((Ipv4Addr::LOCALHOST, next)).into(),
                // The wildcard includes loopback, where local clients expect the node.
                host => listener_for(&host.with_port(next)),
            }
        });
        let is_translated =
            self.announce.is_some() && !given_http.is_loopback() && !given_http.is_name();
        let http = match read(&self.announce_http, given_http.port())? {
            Some(announce) => announce,
            None if given_http.is_wildcard() || is_translated => quic.with_port(given_http.port()),
            None => given_http.clone(),
        };
        let bound = |given: Address| match given.is_name() {
            true => listener_for(&given),
            false => given,
        };
        let listen = Listen {
            quic: bound(given),
            http: bound(given_http),
        };
        check(&listen.quic, &quic)?;
        check(&listen.http, &http)?;
        Ok(Place { listen, quic, http })
    }
}

fn check(listen: &Address, announced: &Address) -> Result<(), PlaceError> {
    if listen.port() == 0 {
        return Err(PlaceError::Open(listen.clone()));
    }
    if !announced.can_be_dialled() {
        return Err(PlaceError::Open(announced.clone()));
    }
    let is_dual = |bound: SocketAddr| bound.is_ipv6() && listen.is_wildcard();
    match listen.socket().zip(announced.socket()) {
        Some((bound, at)) if bound.is_ipv4() != at.is_ipv4() && !is_dual(bound) => {
            let (listen, announced) = (listen.clone(), announced.clone());
            Err(PlaceError::Family { listen, announced })
        }
        _ => Ok(()),
    }
}

impl Place {
    /// Checks that both addresses can be bound. A node that joins but cannot serve would still be a member.
    async fn check_free(&self) -> Result<(), PlaceError> {
        let failure = |address: &Address, option, reason| PlaceError::Listen {
            address: address.clone(),
            reason,
            option,
        };
        let Listen { quic, http } = &self.listen;
        let bound = to_bind(quic).await.and_then(UdpSocket::bind);
        bound.map_err(|reason| failure(quic, "--quic", reason))?;
        let bound = to_bind(http).await.and_then(TcpListener::bind);
        bound.map_err(|reason| failure(http, "--http", reason))?;
        Ok(())
    }
}

/// Returns the local IP address that routes to `address`, without sending anything.
fn route_to(address: SocketAddr) -> Option<IpAddr> {
    let any = match address {
        SocketAddr::V4(_) => "0.0.0.0:0",
        SocketAddr::V6(_) => "[::]:0",
    };
    let socket = UdpSocket::bind(any).ok()?;
    socket.connect(address).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What `--quic`, `--http`, `--announce` and `--announce-http` give on the machine 10.0.0.4; a dash leaves one out.
    fn placed(options: &str) -> Result<String, PlaceError> {
        let mut words = options.split(' ');
        let mut next = || words.next().filter(|word| *word != "-").map(str::to_owned);
        let wanted = Wanted {
            quic: next().map(|text| text.parse().expect("an address")),
            http: next().map(|text| text.parse().expect("an address")),
            announce: next(),
            announce_http: next(),
        };
        let Place { listen, quic, http } = wanted.with([10, 0, 0, 4].into(), 70)?;
        Ok(format!("{} {} {quic} {http}", listen.quic, listen.http))
    }

    #[test]
    fn what_is_bound_and_what_is_announced_follow_from_what_was_said() {
        for (options, place) in [
            ("-", "10.0.0.4:70 0.0.0.0:71 10.0.0.4:70 10.0.0.4:71"),
            (
                "127.0.0.1:8",
                "127.0.0.1:8 127.0.0.1:9 127.0.0.1:8 127.0.0.1:9",
            ),
            ("0.0.0.0:8 [::]:5", "0.0.0.0:8 [::]:5 10.0.0.4:8 10.0.0.4:5"),
            ("db:8", "[::]:8 [::]:9 db:8 db:9"),
            ("- - db", "[::]:70 [::]:71 db:70 db:71"),
            ("- - db:8", "[::]:8 [::]:9 db:8 db:9"),
            ("- 127.0.0.1:5 db", "[::]:70 127.0.0.1:5 db:70 127.0.0.1:5"),
            (
                "10.0.0.4:8 10.0.0.4:5 db",
                "10.0.0.4:8 10.0.0.4:5 db:8 db:5",
            ),
            (
                "0.0.0.0:8 - 192.0.2.1:80 lb:443",
                "0.0.0.0:8 [::]:9 192.0.2.1:80 lb:443",
            ),
        ] {
            assert_eq!(placed(options).expect(options), place, "{options}");
        }
    }

    #[test]
    fn what_nobody_could_dial_is_refused() {
        for options in ["- - 0.0.0.0", "10.0.0.4:0", "- - - db:0"] {
            assert!(
                matches!(placed(options), Err(PlaceError::Open(_))),
                "{options}"
            );
        }
        let refused = placed("0.0.0.0:8 - fd00::4");
        assert!(matches!(refused, Err(PlaceError::Family { .. })));
    }
}
