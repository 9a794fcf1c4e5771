//! The URL and signing secret of a hook, and each tenant's list of allowed hosts.
//!
//! The node that receives the request parses these values. The directory stores them unchecked, so a later release may
//! change the parsing rules.
//!
//! A *hook* is a webhook: an HTTP endpoint to which an fsm sends messages. The *directory* is the cluster's replicated
//! metadata, kept by Raft group 0.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use data_encoding::BASE64_NOPAD;
use ring::hmac;
use serde::{Deserialize, Serialize};

use crate::events::mix_digest;

/// The maximum number of allowed hosts per tenant.
pub const MAX_HOOK_HOSTS: usize = 256;

const MAX_URL_BYTES: usize = 2048;

/// The maximum length of a DNS name.
const MAX_HOST_BYTES: usize = 253;

/// The secret lengths that Standard Webhooks allows.
const SECRET_BYTES: RangeInclusive<usize> = 24..=64;

/// How long a replaced secret still signs alongside the new one, in nanoseconds.
pub(super) const SECRET_OVERLAP: u64 = 24 * 3600 * 1_000_000_000;

const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;

/// An error from parsing a URL, secret or host. It never includes the input, which may be a misplaced secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum HookError {
    #[error("a webhook URL must begin with https:// or http://")]
    Scheme,
    #[error(
        "a webhook URL must contain no user or password: authenticate requests by their signature instead"
    )]
    UserInfo,
    #[error(
        "a webhook URL must have at most {MAX_URL_BYTES} bytes and no fragment: percent-encode spaces and other \
         special characters"
    )]
    Characters,
    #[error(
        "invalid host: expected an ASCII name or an IP address with an optional port, such as pay.example, \
         10.0.0.5:8080 or [fd00::5]:8080; a tenant's list of allowed hosts also accepts *.pay.example"
    )]
    Host,
    #[error(
        "invalid webhook secret: expected whsec_ followed by 24 to 64 bytes in Base64; generate one with `echo \
         whsec_$(openssl rand -base64 32)`"
    )]
    Secret,
}

/// The receiver of a link that leads out of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hook {
    pub url: HookUrl,
    secret: HookSecret,
    /// The previous secret, and the time at which it stops signing.
    replaced: Option<(HookSecret, u64)>,
}

impl Hook {
    pub fn new(url: HookUrl, secret: HookSecret) -> Self {
        Self {
            url,
            secret,
            replaced: None,
        }
    }

    /// Returns a digest that changes with the URL or the secret, and reveals neither.
    pub(super) fn digest(&self) -> u64 {
        let origin = self.url.to_string();
        let parts = [origin.as_bytes(), self.url.path.as_bytes()];
        mix_digest(0, &[self.secret.sign(&parts).as_ref()])
    }

    /// Replaces the secret. A repeated request changes nothing, or it would end the overlap.
    pub(super) fn rotate(&mut self, secret: HookSecret, time: u64) {
        if secret != self.secret {
            let old = std::mem::replace(&mut self.secret, secret);
            self.replaced = Some((old, time.saturating_add(SECRET_OVERLAP)));
        }
    }

    /// The time at which the replaced secret ceases to sign, if there is one.
    pub(super) fn overlap_end(&self) -> Option<u64> {
        self.replaced.as_ref().map(|(_, end)| *end)
    }

    /// Drops the replaced secret if its overlap has ended at `time`. Otherwise limits the overlap to one more day.
    pub(super) fn bound_overlap(&mut self, time: u64) {
        self.replaced.take_if(|(_, end)| *end <= time);
        if let Some((_, end)) = &mut self.replaced {
            *end = time.saturating_add(SECRET_OVERLAP).min(*end);
        }
    }

    /// The secrets that sign at this time, in nanoseconds since the Unix epoch. The newest comes first.
    pub fn secrets(&self, time: u64) -> impl Iterator<Item = &HookSecret> {
        let replaced = self.replaced.iter().filter(move |(_, end)| time < *end);
        std::iter::once(&self.secret).chain(replaced.map(|(secret, _)| secret))
    }
}

/// The key of a hook's signatures. It cannot be printed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookSecret(Vec<u8>);

impl HookSecret {
    /// Returns the HMAC-SHA256 of the concatenated `parts`.
    pub fn sign(&self, parts: &[&[u8]]) -> hmac::Tag {
        let mut context = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, &self.0));
        parts.iter().for_each(|part| context.update(part));
        context.sign()
    }
}

impl FromStr for HookSecret {
    type Err = HookError;

    fn from_str(text: &str) -> Result<Self, HookError> {
        let digits = text.trim().strip_prefix("whsec_");
        let digits = digits.ok_or(HookError::Secret)?.trim_end_matches('=');
        match BASE64_NOPAD.decode(digits.as_bytes()) {
            Ok(key) if SECRET_BYTES.contains(&key.len()) => Ok(Self(key)),
            _ => Err(HookError::Secret),
        }
    }
}

impl fmt::Debug for HookSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HookSecret(..)")
    }
}

/// The address of a hook. It prints as scheme, host and port, because many services put a secret into the path.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookUrl {
    is_https: bool,
    host: String,
    port: u16,
    path: String,
}

impl HookUrl {
    pub fn is_https(&self) -> bool {
        self.is_https
    }

    /// Returns the host in lower case. An IPv6 address is in brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the host's IP address, or `None` if the host is a name.
    pub fn ip(&self) -> Option<IpAddr> {
        ip_of(&self.host)
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the value of the `Host` header. The default port is omitted, because some servers reject it.
    pub fn authority(&self) -> String {
        match self.port == default_port(self.is_https) {
            true => self.host.clone(),
            false => format!("{}:{}", self.host, self.port),
        }
    }

    pub(super) fn origin(&self) -> (bool, &str, u16) {
        (self.is_https, &self.host, self.port)
    }

    /// Returns the path and query. They may contain a secret, so use them only for the request.
    pub fn secret_path(&self) -> &str {
        &self.path
    }
}

impl FromStr for HookUrl {
    type Err = HookError;

    fn from_str(text: &str) -> Result<Self, HookError> {
        let (scheme, rest) = text.split_once("://").ok_or(HookError::Scheme)?;
        let is_https = scheme.eq_ignore_ascii_case("https");
        if !is_https && !scheme.eq_ignore_ascii_case("http") {
            return Err(HookError::Scheme);
        }
        let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        if authority.contains('@') {
            return Err(HookError::UserInfo);
        }
        let (host, port) = host_and_port(authority)?;
        let is_allowed =
            |byte: u8| byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@/?%[]".contains(&byte);
        if text.len() > MAX_URL_BYTES || !path.bytes().all(is_allowed) {
            return Err(HookError::Characters);
        }
        Ok(Self {
            is_https,
            host,
            port: port.unwrap_or(default_port(is_https)),
            path: format!("/{}", path.strip_prefix('/').unwrap_or(path)),
        })
    }
}

impl fmt::Display for HookUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_https { "https" } else { "http" };
        write!(f, "{scheme}://{}:{}", self.host, self.port)
    }
}

impl fmt::Debug for HookUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The hosts that the cluster's admin has allowed for one tenant.
pub type HookHosts = BTreeSet<HookHost>;

/// A host that hooks may reach. A `*.` prefix matches all subdomains. The default port is 443.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HookHost {
    host: String,
    port: Option<u16>,
}

impl HookHost {
    /// Returns true if this entry lists the host and port of this URL.
    pub fn covers(&self, url: &HookUrl) -> bool {
        let is_host = match self.host.strip_prefix('*') {
            Some(suffix) => url.host.ends_with(suffix),
            None => url.host == self.host,
        };
        is_host && self.port.unwrap_or(HTTPS_PORT) == url.port
    }

    /// Returns the address of an `IP:PORT` entry, which need not be global or use TLS.
    pub fn address(&self) -> Option<SocketAddr> {
        Some(SocketAddr::new(ip_of(&self.host)?, self.port?))
    }

    /// Returns true if this entry is an `IP:PORT`. Such entries depend on the network, so backups do not restore them.
    pub fn is_address(&self) -> bool {
        self.address().is_some()
    }
}

impl FromStr for HookHost {
    type Err = HookError;

    fn from_str(text: &str) -> Result<Self, HookError> {
        let below = text.strip_prefix("*.");
        let (host, port) = host_and_port(below.unwrap_or(text))?;
        let host = match (below, ip_of(&host)) {
            (Some(_), Some(_)) => return Err(HookError::Host),
            (Some(_), None) => format!("*.{host}"),
            (None, _) => host,
        };
        Ok(Self { host, port })
    }
}

impl fmt::Display for HookHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.host)?;
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

fn default_port(is_https: bool) -> u16 {
    if is_https { HTTPS_PORT } else { HTTP_PORT }
}

/// Parses a host and an optional port. The host is normalised, so that hosts can be compared as strings.
fn host_and_port(text: &str) -> Result<(String, Option<u16>), HookError> {
    let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
        Some((host, port)) => {
            let port = port.parse().ok().filter(|port: &u16| *port > 0);
            (host, Some(port.ok_or(HookError::Host)?))
        }
        None => (text, None),
    };
    let host = match ip_of(host) {
        Some(IpAddr::V4(ip)) => ip.to_string(),
        Some(IpAddr::V6(ip)) => format!("[{ip}]"),
        None if is_host_name(host) => host.to_ascii_lowercase(),
        None => return Err(HookError::Host),
    };
    Ok((host, port))
}

fn ip_of(host: &str) -> Option<IpAddr> {
    match host
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
    {
        Some(inner) => Ipv6Addr::from_str(inner).ok().map(|ip| ip.to_canonical()),
        None => Ipv4Addr::from_str(host).ok().map(IpAddr::V4),
    }
}

/// Validates a host name. The last label must start with a letter, because resolvers treat `127.1` and `0x7f000001` as
/// addresses.
fn is_host_name(host: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(is_allowed);
    let last = host.rsplit('.').next().unwrap_or_default();
    host.len() <= MAX_HOST_BYTES
        && host.split('.').all(is_label)
        && last.starts_with(|first: char| first.is_ascii_alphabetic())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_has_one_spelling_and_shows_no_path() {
        for (text, shown, authority, path) in [
            ("HTTPS://A.test", "https://a.test:443", "a.test", "/"),
            ("http://a:81?k=@", "http://a:81", "a:81", "/?k=@"),
            ("http://[0::1]//K", "http://[::1]:80", "[::1]", "//K"),
            (
                "http://[::ffff:a00:1]/",
                "http://10.0.0.1:80",
                "10.0.0.1",
                "/",
            ),
        ] {
            let url: HookUrl = text.parse().expect(text);
            assert_eq!([url.to_string(), format!("{url:?}")], [shown; 2]);
            assert_eq!((&*url.authority(), url.secret_path()), (authority, path));
        }
    }

    #[test]
    fn a_url_that_parsers_disagree_on_is_refused() {
        let long = format!("https://a/{}", "x".repeat(MAX_URL_BYTES));
        for (text, error) in [
            ("a.test/x", HookError::Scheme),
            ("ftp://a.test", HookError::Scheme),
            ("https://me:word@a.test/", HookError::UserInfo),
            ("https://a.test\\@b.test/", HookError::UserInfo),
            ("https://b.test#.a.test/", HookError::Host),
            ("https://127.1/", HookError::Host),
            ("https://0x7f000001/", HookError::Host),
            ("https://010.0.0.1/", HookError::Host),
            ("https://[fe80::1%25eth0]/", HookError::Host),
            ("https://*.a.test/", HookError::Host),
            ("https://a:0/", HookError::Host),
            ("https://a:65536/", HookError::Host),
            ("https:///x", HookError::Host),
            ("https://a/x\r\nHost: b", HookError::Characters),
            (&long, HookError::Characters),
        ] {
            assert_eq!(text.parse::<HookUrl>(), Err(error), "{text}");
        }
    }

    #[test]
    fn a_host_covers_whole_labels_and_one_port() {
        for (text, url, is_covered) in [
            ("a.test", "https://A.test/x", true),
            ("a.test", "https://a.test:8443", false),
            ("a.test", "https://b.a.test", false),
            ("*.a.test:8443", "https://c.b.a.test:8443", true),
            ("*.a.test", "https://a.test", false),
            ("*.a.test", "https://ba.test", false),
            ("[fd00::5]:80", "http://[fd00:0::5]", true),
        ] {
            let host: HookHost = text.parse().expect(text);
            assert_eq!(host.to_string(), text);
            assert_eq!(host.covers(&url.parse().expect(url)), is_covered, "{url}");
        }
        for text in ["", "*", "*.", "*a.test", "*.10.0.0.1", "::1", "https://a"] {
            assert_eq!(text.parse::<HookHost>(), Err(HookError::Host), "{text}");
        }
    }

    #[test]
    fn a_secret_is_as_long_as_the_standard_says() {
        for (bytes, is_good) in [(23, false), (24, true), (64, true), (65, false)] {
            let digits = data_encoding::BASE64.encode(&vec![7; bytes]);
            let secret = format!("whsec_{digits}\n").parse::<HookSecret>();
            assert_eq!(secret.is_ok(), is_good, "{bytes}");
            assert_eq!(digits.parse::<HookSecret>(), Err(HookError::Secret));
        }
    }
}
