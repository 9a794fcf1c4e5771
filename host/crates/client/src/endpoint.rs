//! Addresses of nodes.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use http::Uri;
use http::uri::{Authority, PathAndQuery, Scheme};

/// Base URL of a node's HTTP interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    scheme: Scheme,
    authority: Authority,
}

/// The error from parsing an invalid endpoint URL.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not an endpoint: {reason}; expected http://HOST:PORT or https://HOST:PORT")]
pub struct InvalidEndpoint {
    text: String,
    reason: &'static str,
}

impl Endpoint {
    /// Returns whether connections to the endpoint use TLS.
    pub fn is_https(&self) -> bool {
        self.scheme == Scheme::HTTPS
    }

    /// Returns whether a token may be sent to the endpoint: it uses TLS, or is on this machine.
    pub fn is_confidential(&self) -> bool {
        self.is_https() || self.is_loopback()
    }

    /// Returns whether both endpoints name the same host and port. The scheme does not matter, because a node serves
    /// HTTP and HTTPS on one port. `localhost` counts as 127.0.0.1.
    pub fn has_same_address(&self, other: &Self) -> bool {
        let normalized = |endpoint: &Self| {
            let (host, port) = endpoint.address();
            match host.to_ascii_lowercase() {
                host if host == "localhost" => ("127.0.0.1".to_owned(), port),
                host => (host, port),
            }
        };
        normalized(self) == normalized(other)
    }

    /// Returns whether the host is `localhost` or a loopback address. Other names are not resolved, because the answer
    /// could change before the connection is made.
    pub(crate) fn is_loopback(&self) -> bool {
        let (host, _) = self.address();
        host.eq_ignore_ascii_case("localhost")
            || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }

    /// Returns the host and port.
    pub(crate) fn address(&self) -> (&str, u16) {
        let usual = if self.is_https() { 443 } else { 80 };
        let host = self.authority.host().trim_matches(['[', ']']);
        (host, self.authority.port_u16().unwrap_or(usual))
    }

    /// Returns the URL of `path` on this endpoint.
    pub(crate) fn uri(&self, path: &PathAndQuery) -> Uri {
        let mut parts = http::uri::Parts::default();
        parts.scheme = Some(self.scheme.clone());
        parts.authority = Some(self.authority.clone());
        parts.path_and_query = Some(path.clone());
        Uri::from_parts(parts)
            .expect("invariant: a URI with a scheme, an authority and a path is valid")
    }
}

impl FromStr for Endpoint {
    type Err = InvalidEndpoint;

    fn from_str(text: &str) -> Result<Self, InvalidEndpoint> {
        let invalid = |reason| InvalidEndpoint {
            // The text before an `@` may contain a password.
            text: text
                .rsplit_once('@')
                .map_or_else(|| text.to_owned(), |(_, rest)| format!("...@{rest}")),
            reason,
        };
        let uri: Uri = text.parse().map_err(|_| invalid("it is not a URL"))?;
        let scheme = uri
            .scheme()
            .filter(|scheme| [Scheme::HTTP, Scheme::HTTPS].contains(scheme));
        let scheme = scheme.ok_or_else(|| invalid("its scheme is not http or https"))?;
        if uri.query().is_some() || !matches!(uri.path(), "" | "/") {
            return Err(invalid("it has a path"));
        }
        let authority = uri.authority().filter(|a| !a.host().is_empty());
        let authority = authority.ok_or_else(|| invalid("it has no host"))?;
        if authority.as_str().contains('@') {
            return Err(invalid("it has a user name"));
        }
        Ok(Self {
            scheme: scheme.clone(),
            authority: authority.clone(),
        })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.scheme, self.authority)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoint(text: &str) -> Endpoint {
        text.parse().expect(text)
    }

    #[test]
    fn plain_http_is_confidential_only_on_this_machine() {
        for (url, is_confidential) in [
            ("http://LocalHost:1", true),
            ("http://127.8.0.1:1", true),
            ("http://[::1]:1", true),
            ("https://db.invalid:1", true),
            ("http://db.invalid:1", false),
            ("http://localhost.invalid:1", false),
            ("http://127.0.0.1.invalid:1", false),
            ("http://192.0.2.1:1", false),
        ] {
            assert_eq!(endpoint(url).is_confidential(), is_confidential, "{url}");
        }
    }

    #[test]
    fn an_address_consists_of_the_host_and_the_port() {
        for (one, other, is_same) in [
            ("http://localhost:1", "https://127.0.0.1:1", true),
            ("https://DB1", "https://db1:443", true),
            ("http://db1", "https://db1", false),
            ("https://db1:1", "https://db1:2", false),
            ("http://127.0.0.1:1", "http://127.0.0.2:1", false),
        ] {
            let found = endpoint(one).has_same_address(&endpoint(other));
            assert_eq!(found, is_same, "{one} and {other}");
        }
    }

    #[test]
    fn only_plain_base_urls_are_endpoints() {
        for (text, shown) in [
            ("http://127.0.0.1:7401", "http://127.0.0.1:7401"),
            ("http://localhost:7401/", "http://localhost:7401"),
            ("http://[::1]:7401", "http://[::1]:7401"),
            ("https://db.example:7401/", "https://db.example:7401"),
        ] {
            assert_eq!(
                text.parse::<Endpoint>().map(|e| e.to_string()).as_deref(),
                Ok(shown)
            );
        }
        for bad in [
            "",
            "127.0.0.1:7401",
            "ftp://a",
            "http://a/b",
            "http://a?b",
            "http://u@a",
        ] {
            let error = bad.parse::<Endpoint>().expect_err(bad);
            assert!(
                error.to_string().contains("expected http://HOST:PORT"),
                "{error}"
            );
        }
    }
}
