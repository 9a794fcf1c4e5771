//! Selects a proxy from the environment variables that curl and the AWS SDKs use.

use std::fmt;
use std::net::IpAddr;

use data_encoding::BASE64;
use http::{HeaderValue, Uri};
use percent_encoding::percent_decode_str;

use super::variables::Variables;

/// The proxy variables for plain HTTP, in order of precedence.
#[rustfmt::skip]
const FOR_HTTP: [&str; 5] = ["AWS_PROXY_URL", "http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"];
#[rustfmt::skip]
const FOR_HTTPS: [&str; 5] = ["AWS_PROXY_URL", "https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"];

/// The variables that list hosts to reach directly. Their lists are combined.
const NO_PROXY_VARIABLES: [&str; 3] = ["AWS_PROXY_EXCLUDES", "no_proxy", "NO_PROXY"];

const SOCKS_PORT: u16 = 1080;

#[derive(Clone)]
pub(super) struct Proxies {
    variables: Variables,
    /// Whether plain HTTP goes through a proxy too.
    proxies_plain_http: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    Http,
    Socks { resolves_names: bool },
}

/// A configured proxy. To protect its login, `Display` omits it and `Debug` is not implemented.
pub(super) struct Proxy {
    pub(super) variable: &'static str,
    pub(super) protocol: Protocol,
    pub(super) address: Uri,
    pub(super) login: Option<(String, String)>,
}

/// An invalid proxy variable. The message omits the value, which may contain a password.
#[derive(Debug, thiserror::Error)]
#[error("{0} is not a valid proxy URL")]
pub(super) struct BadProxy(&'static str);

impl Proxies {
    pub(super) fn for_bucket(variables: &Variables) -> Self {
        Self {
            variables: variables.clone(),
            proxies_plain_http: true,
        }
    }

    /// Returns the proxies for credential requests. Plain HTTP bypasses them, because such a source is local and a
    /// proxy could read the credentials.
    pub(super) fn for_credentials(variables: &Variables) -> Self {
        Self {
            variables: variables.clone(),
            proxies_plain_http: false,
        }
    }

    pub(super) fn to(&self, target: &Uri) -> Result<Option<Proxy>, BadProxy> {
        let (names, default_port) = match is_plain(target) {
            true if !self.proxies_plain_http => return Ok(None),
            true => (&FOR_HTTP, 80),
            false => (&FOR_HTTPS, 443),
        };
        let host = target.host().unwrap_or_default().to_ascii_lowercase();
        let port = target.port_u16().unwrap_or(default_port);
        let lists = NO_PROXY_VARIABLES
            .iter()
            .filter_map(|name| self.variables.get(name));
        let mut exceptions = lists.flat_map(|list| list.split([',', ' ']));
        if exceptions.any(|entry| matches_no_proxy(&entry.to_ascii_lowercase(), &host, port)) {
            return Ok(None);
        }
        let named = self.variables.first(names);
        let parsed = named.map(|(name, url)| Proxy::parse(name, url).ok_or(BadProxy(name)));
        parsed.transpose()
    }
}

impl Proxy {
    fn parse(variable: &'static str, url: &str) -> Option<Self> {
        let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
        let (login, host_and_port) = match rest.rsplit_once('@') {
            Some((login, host_and_port)) => (Some(login), host_and_port),
            None => (None, rest),
        };
        let socks = |resolves_names| Protocol::Socks { resolves_names };
        let (protocol, scheme, default_port) = match scheme.to_ascii_lowercase().as_str() {
            "http" => (Protocol::Http, "http", 80),
            "https" => (Protocol::Http, "https", 443),
            "socks5" => (socks(false), "http", SOCKS_PORT),
            "socks5h" => (socks(true), "http", SOCKS_PORT),
            _ => return None,
        };
        let (host, port) = split_port(host_and_port.split('/').next()?);
        let port: u16 = port.map_or(Ok(default_port), str::parse).ok()?;
        let address: Uri = format!("{scheme}://{host}:{port}").parse().ok()?;
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let login = login.map(|login| login.split_once(':').unwrap_or((login, "")));
        (!host.is_empty()).then(|| Self {
            variable,
            protocol,
            address,
            login: login.map(|(user, password)| (decode(user), decode(password))),
        })
    }

    /// Returns whether requests to `target` are forwarded by the proxy instead of tunnelled.
    pub(super) fn forwards(&self, target: &Uri) -> bool {
        self.protocol == Protocol::Http && is_plain(target)
    }

    pub(super) fn authorization(&self) -> Option<HeaderValue> {
        let (user, password) = self.login.as_ref()?;
        let login = BASE64.encode(format!("{user}:{password}").as_bytes());
        let mut value = HeaderValue::try_from(format!("Basic {login}")).ok()?;
        value.set_sensitive(true);
        Some(value)
    }
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host_and_port = self
            .address
            .authority()
            .map_or("", |authority| authority.as_str());
        write!(f, "the proxy {host_and_port} from {}", self.variable)
    }
}

pub(super) fn is_plain(target: &Uri) -> bool {
    target.scheme_str() == Some("http")
}

/// Splits off the port, ignoring the colons within an IPv6 address.
fn split_port(host_and_port: &str) -> (&str, Option<&str>) {
    match host_and_port.rsplit_once(':') {
        Some((host, port)) if host.ends_with(']') || !host.contains(':') => (host, Some(port)),
        _ => (host_and_port, None),
    }
}

/// Returns whether a `NO_PROXY` entry matches. An entry is `*`, a domain, an address or a network, with an optional
/// port.
fn matches_no_proxy(entry: &str, host: &str, port: u16) -> bool {
    let (entry, only_port) = split_port(entry);
    if only_port.is_some_and(|text| text.parse() != Ok(port)) {
        return false;
    }
    if entry == "*" {
        return true;
    }
    if let Some(address) = ip_address(host) {
        return is_in_network(address, entry).unwrap_or(false);
    }
    let domain = entry.trim_start_matches(['*', '.']);
    let subdomain = host.strip_suffix(domain).filter(|_| !domain.is_empty());
    subdomain.is_some_and(|prefix| prefix.is_empty() || prefix.ends_with('.'))
}

fn ip_address(text: &str) -> Option<IpAddr> {
    text.trim_matches(['[', ']']).parse().ok()
}

fn is_in_network(address: IpAddr, network: &str) -> Option<bool> {
    let Some((first, length)) = network.split_once('/') else {
        return Some(ip_address(network)? == address);
    };
    let common_prefix_bits = match (ip_address(first)?, address) {
        (IpAddr::V4(one), IpAddr::V4(other)) => (one.to_bits() ^ other.to_bits()).leading_zeros(),
        (IpAddr::V6(one), IpAddr::V6(other)) => (one.to_bits() ^ other.to_bits()).leading_zeros(),
        _ => return None,
    };
    Some(common_prefix_bits >= length.parse::<u32>().ok()?)
}
