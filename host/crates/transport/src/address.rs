//! Node addresses: a host name or IP address, and a port.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::limits::{LOOKUP_TIMEOUT, MAX_HOST_BYTES, MAX_RESOLVED_ADDRESSES};

/// The maximum length of a DNS label (RFC 1035).
const MAX_LABEL_BYTES: usize = 63;

/// `HOST:PORT`, with an IPv6 address in brackets.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Address(Kind);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Ip(SocketAddr),
    /// A lowercase host name and a port.
    Name(String, u16),
}

/// The error for a string that is not a valid address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{text:?} is not a valid address: expected HOST:PORT, such as db1:7400, 10.0.0.4:7400 or [fd00::4]:7400"
)]
pub struct InvalidAddress {
    text: String,
}

/// A failed DNS lookup, which may succeed on retry.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the name {name} does not resolve: {reason}")]
pub struct Unresolved {
    name: String,
    reason: String,
}

impl Address {
    /// Parses `HOST:PORT`, or a bare host with `port` as the default.
    pub fn parse_or(text: &str, port: u16) -> Result<Self, InvalidAddress> {
        if let Ok(ip) = text.parse() {
            return Ok(SocketAddr::new(ip, port).into());
        }
        let with_default_port = |error| format!("{text}:{port}").parse().map_err(|_| error);
        text.parse().or_else(with_default_port)
    }

    /// Returns the host name, or the IP address without brackets, as used in certificates.
    pub fn host(&self) -> String {
        match &self.0 {
            Kind::Ip(address) => address.ip().to_string(),
            Kind::Name(name, _) => name.trim_end_matches('.').to_owned(),
        }
    }

    pub fn port(&self) -> u16 {
        match &self.0 {
            Kind::Ip(address) => address.port(),
            Kind::Name(_, port) => *port,
        }
    }

    /// Returns a copy with a different port.
    #[must_use]
    pub fn with_port(&self, port: u16) -> Self {
        let mut other = self.clone();
        match &mut other.0 {
            Kind::Ip(address) => address.set_port(port),
            Kind::Name(_, old_port) => *old_port = port,
        }
        other
    }

    /// Returns the socket address, or `None` if the host is a name.
    pub fn socket(&self) -> Option<SocketAddr> {
        match self.0 {
            Kind::Ip(address) => Some(address),
            Kind::Name(..) => None,
        }
    }

    pub fn is_name(&self) -> bool {
        self.socket().is_none()
    }

    /// Returns whether the host is `0.0.0.0` or `::`, which can be bound but not dialled.
    pub fn is_wildcard(&self) -> bool {
        self.ip().is_some_and(|ip| ip.is_unspecified())
    }

    /// Returns whether the host is a loopback address or `localhost`.
    pub fn is_loopback(&self) -> bool {
        match &self.0 {
            Kind::Ip(_) => self.ip().is_some_and(|ip| ip.is_loopback()),
            Kind::Name(name, _) => name == "localhost",
        }
    }

    /// Returns whether the port is nonzero and the host is not a wildcard.
    pub fn can_be_dialled(&self) -> bool {
        self.port() != 0 && !self.is_wildcard()
    }

    /// Resolves to at least one socket address. Lookups are not cached.
    pub async fn resolve(&self) -> Result<Vec<SocketAddr>, Unresolved> {
        let (name, port) = match &self.0 {
            Kind::Ip(address) => return Ok(vec![*address]),
            Kind::Name(name, port) => (name.as_str(), *port),
        };
        let unresolved = |reason| Unresolved {
            name: name.to_owned(),
            reason,
        };
        let found = tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host((name, port)))
            .await
            .map_err(|_| unresolved(format!("the lookup timed out after {LOOKUP_TIMEOUT:?}")))?
            .map_err(|error| unresolved(error.to_string()))?;
        let found: Vec<_> = found.take(MAX_RESOLVED_ADDRESSES).collect();
        match found.is_empty() {
            true => Err(unresolved("the lookup returned no addresses".to_owned())),
            false => Ok(found),
        }
    }

    fn ip(&self) -> Option<IpAddr> {
        Some(self.socket()?.ip().to_canonical())
    }
}

fn is_host_name(name: &str) -> bool {
    let mut labels = name.strip_suffix('.').unwrap_or(name).split('.');
    let is_label = |label: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        (1..=MAX_LABEL_BYTES).contains(&label.len())
            && label.bytes().all(is_allowed)
            && label.trim_matches('-') == label
    };
    // A numeric last label indicates a mistyped IP address.
    let is_number = |label: &str| label.bytes().all(|byte| byte.is_ascii_digit());
    name.len() <= MAX_HOST_BYTES
        && labels.clone().all(is_label)
        && !labels.next_back().is_some_and(is_number)
}

impl FromStr for Address {
    type Err = InvalidAddress;

    fn from_str(text: &str) -> Result<Self, InvalidAddress> {
        if let Ok(address) = text.parse() {
            return Ok(Self(Kind::Ip(address)));
        }
        let named = text.split_once(':').filter(|(name, _)| is_host_name(name));
        let named = named.and_then(|(name, port)| {
            Some(Kind::Name(name.to_ascii_lowercase(), port.parse().ok()?))
        });
        named.map(Self).ok_or_else(|| InvalidAddress {
            text: text.chars().take(MAX_HOST_BYTES).collect(),
        })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Kind::Ip(address) => address.fmt(f),
            Kind::Name(name, port) => write!(f, "{name}:{port}"),
        }
    }
}

impl From<SocketAddr> for Address {
    fn from(address: SocketAddr) -> Self {
        Self(Kind::Ip(address))
    }
}

impl TryFrom<String> for Address {
    type Error = InvalidAddress;

    fn try_from(text: String) -> Result<Self, InvalidAddress> {
        text.parse()
    }
}

impl From<Address> for String {
    fn from(address: Address) -> Self {
        address.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_both_families_are_read_with_a_port_or_without() {
        for (text, read) in [
            ("DB-1.example.:9", "db-1.example.:9"),
            ("my_db", "my_db:7"),
            ("10.0.0.4", "10.0.0.4:7"),
            ("10.0.0.4:9", "10.0.0.4:9"),
            ("fd00::4", "[fd00::4]:7"),
            ("[fd00::4]", "[fd00::4]:7"),
            ("[fd00::4]:9", "[fd00::4]:9"),
        ] {
            let address = Address::parse_or(text, 7).expect(text);
            assert_eq!(address.to_string(), read);
            assert_eq!(read.parse(), Ok(address));
        }
    }

    #[test]
    fn what_is_no_host_is_not_taken_for_a_name() {
        let long = format!("{}a", "a.".repeat(MAX_HOST_BYTES / 2));
        for text in [
            "",
            ":7",
            "db:",
            "db:65536",
            "10.0.0.256",
            "10.0.0",
            "a..b",
            "-a",
            "a b",
            "a\"b",
            "http://db:7",
            &long,
        ] {
            assert!(Address::parse_or(text, 7).is_err(), "{text}");
        }
    }
}
