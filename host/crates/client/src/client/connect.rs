//! Configures a client from the command line's settings, and discovers the cluster's members.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{env, io};

use data_encoding::HEXLOWER;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::destinations::TokenSource;
use super::saved::{read, trimmed, variable};
use super::{Client, ClientBuilder, Inner, Token};
use crate::{ClientError, Endpoint, InvalidEndpoint, MemberList};

const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:7401";

/// The timeout for fetching the member list from a node. The client also works without the list.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(1);

/// The interval at which an idle client refreshes the member list.
const IDLE_REFRESH_INTERVAL: Duration = Duration::from_secs(30);

/// The refresh interval while the client has calls, waits or watches. The interval is short because the client must
/// learn of a new node before all the nodes that it knows are removed.
const BUSY_REFRESH_INTERVAL: Duration = Duration::from_secs(3);

/// The maximum number of members used from a member list.
const MAX_MEMBERS: usize = 256;

/// The result of fetching the member list.
enum Members {
    /// The configured endpoints, followed by the members' endpoints.
    Found(Vec<Endpoint>),
    /// The token may not list the members.
    Denied,
    Unknown,
}

/// The contents of the file that `coracle context` manages.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Contexts {
    selected: Option<String>,
    contexts: BTreeMap<String, Context>,
}

#[derive(Default, Deserialize)]
struct Context {
    #[serde(skip)]
    name: String,
    endpoints: Vec<String>,
    token: Option<String>,
    authority: Option<String>,
}

impl Client {
    /// Connects to the cluster that the command line would use.
    ///
    /// # Errors
    /// As for [`ClientBuilder::from_context`] and [`ClientBuilder::build`].
    pub async fn connect() -> Result<Self, ClientError> {
        ClientBuilder::from_context(None)?.connect().await
    }
}

impl ClientBuilder {
    /// Creates a builder from the variables `CORACLE_ENDPOINTS`, `CORACLE_TOKEN` and `CORACLE_CA`.
    ///
    /// Unset values come from a saved context: `name` if given, otherwise `CORACLE_CONTEXT`, otherwise the selected
    /// context. The token of a context is sent only to the addresses of that context and of its cluster's members.
    ///
    /// # Errors
    ///
    /// Fails if the context does not exist, a file cannot be read, or an endpoint is invalid. Also fails if `name` is
    /// given and `CORACLE_ENDPOINTS` has an address outside that context's cluster.
    pub fn from_context(name: Option<&str>) -> Result<Self, ClientError> {
        let is_named = name.is_some();
        let name = name
            .map(str::to_owned)
            .or_else(|| variable("CORACLE_CONTEXT"));
        let context = Context::find(name)?;
        let urls = match variable("CORACLE_ENDPOINTS") {
            Some(given) => given,
            None if context.endpoints.is_empty() => DEFAULT_ENDPOINT.to_owned(),
            None => context.endpoints.join(","),
        };
        let endpoints: Result<Vec<Endpoint>, InvalidEndpoint> =
            urls.split(',').map(|url| url.trim().parse()).collect();
        let endpoints = endpoints.map_err(|error| config_error(error.to_string()))?;
        let known: Vec<Endpoint> =
            Vec::from_iter(context.endpoints.iter().flat_map(|url| url.trim().parse()));
        let foreign = endpoints
            .iter()
            .find(|endpoint| !known.iter().any(|own| own.has_same_address(endpoint)));
        if is_named && let Some(endpoint) = foreign {
            return Err(config_error(format!(
                "CORACLE_ENDPOINTS names {endpoint}, which is not a known address of the context {}: unset \
                 CORACLE_ENDPOINTS to use that context",
                context.name
            )));
        }
        let mut builder = Client::builder(endpoints);
        let token = variable("CORACLE_TOKEN");
        // A variable that is empty by mistake must not fall back to the context, whose token may be that of an admin.
        if token.is_none() && env::var_os("CORACLE_TOKEN").is_some() {
            let remedy = "CORACLE_TOKEN is empty: set it to a token, or unset it";
            return Err(config_error(remedy.into()));
        }
        builder.token_source = token.is_none().then_some(TokenSource {
            context: context.name,
            endpoints: known,
        });
        let token = token.or(context.token);
        builder.token = token.map(|token| Token(trimmed(&token).to_owned()));
        builder.authority = match variable("CORACLE_CA").map(PathBuf::from) {
            Some(file) => Some(read(&file).map_err(|error| unreadable(&file, &error))?),
            None => context.authority,
        };
        Ok(builder)
    }

    /// Replaces the endpoints.
    #[must_use]
    pub fn endpoints(self, endpoints: Vec<Endpoint>) -> Self {
        Self { endpoints, ..self }
    }

    /// Builds a client that also uses the cluster's other members, and refreshes the member list in the background.
    ///
    /// # Errors
    ///
    /// As for [`build`](Self::build). Unreachable nodes do not cause an error.
    pub async fn connect(mut self) -> Result<Client, ClientError> {
        self.check_destinations()?;
        // The members that these endpoints report belong to the same cluster.
        self.token_source = None;
        let found = self.members(&self.endpoints).await;
        let endpoints = match &found {
            Members::Found(endpoints) => endpoints,
            Members::Denied | Members::Unknown => &self.endpoints,
        };
        let client = self.clone().endpoints(endpoints.clone()).build()?;
        client.inner.member_refresher.get_or_init(|| {
            let mut task = JoinSet::new();
            task.spawn(self.refresh_members(Arc::downgrade(&client.inner), found));
            task
        });
        Ok(client)
    }

    /// Refreshes the member list until the client is dropped. Must not hold a strong reference to the client across an
    /// `await`.
    async fn refresh_members(self, client: Weak<Inner>, mut last: Members) -> Option<()> {
        let mut asked = Instant::now();
        loop {
            sleep(MEMBERS_TIMEOUT).await;
            let is_followed = Arc::strong_count(&client.upgrade()?.open_waits) > 1
                || client.upgrade()?.is_busy.load(Ordering::Relaxed);
            let interval = match last {
                Members::Unknown => Duration::ZERO,
                Members::Found(_) if is_followed => BUSY_REFRESH_INTERVAL,
                Members::Found(_) | Members::Denied => IDLE_REFRESH_INTERVAL,
            };
            if asked.elapsed() < interval {
                continue;
            }
            client.upgrade()?.is_busy.store(false, Ordering::Relaxed);
            let known = client.upgrade()?.endpoints_from_current();
            (last, asked) = (self.members(&known).await, Instant::now());
            if let Members::Found(found) = &last {
                client.upgrade()?.connections.replace(found);
            }
        }
    }

    /// Fetches the member list from the first endpoint in `known` that can provide it.
    async fn members(&self, known: &[Endpoint]) -> Members {
        for asked in known {
            let one = self.clone().endpoints(vec![asked.clone()]);
            let list = match one.retries(false).timeout(MEMBERS_TIMEOUT).build() {
                Ok(one) => one.members().await,
                Err(error) => Err(error),
            };
            let found = match list {
                // A node that has just started or joined may not know any members yet.
                Ok(list) => usable_endpoints(&list, asked, self.authority.is_some()),
                Err(ClientError::Problem(it)) if !it.retryable => return Members::Denied,
                Err(_) => None,
            };
            if let Some(mut found) = found {
                found.retain(|endpoint| !self.endpoints.contains(endpoint));
                return Members::Found([&self.endpoints[..], &found].concat());
            }
        }
        Members::Unknown
    }
}

impl Inner {
    /// Returns all endpoints, starting with the current one, because the configured nodes may have been removed.
    fn endpoints_from_current(&self) -> Vec<Endpoint> {
        let (first, connections) = (self.current(), &self.connections);
        (0..connections.count())
            .map(|at| connections.endpoint(first + at))
            .collect()
    }
}

impl Context {
    /// Loads a context, including the members that the command line has cached for it. Returns an empty context if none
    /// is named or selected.
    fn find(name: Option<String>) -> Result<Self, ClientError> {
        let file = contexts_file().unwrap_or_default();
        let mut known: Contexts = match read(&file) {
            // The parser's error would quote the line, which may contain a token.
            Ok(text) => toml::from_str(&text).map_err(|_| {
                unreadable(&file, &"invalid contexts file; see `coracle context list`")
            })?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Contexts::default(),
            Err(error) => return Err(unreadable(&file, &error)),
        };
        let Some(name) = name.or(known.selected) else {
            return Ok(Self::default());
        };
        let context = known.contexts.remove(&name);
        let mut context = context
            .filter(|context| !context.endpoints.is_empty())
            .ok_or_else(|| {
                config_error(format!(
                    "there is no context {name} with endpoints; see `coracle context list`"
                ))
            })?;
        let token = context.token.as_deref().unwrap_or_default();
        let digest = Sha256::digest(format!("{} {token}", context.endpoints.join(",")));
        let members = read(
            &file
                .with_extension("members")
                .join(HEXLOWER.encode(&digest)),
        );
        let members = members.iter().flat_map(|text| text.lines());
        let members = members.filter(|line| line.parse::<Endpoint>().is_ok());
        context.endpoints.extend(members.map(str::to_owned));
        context.name = name;
        Ok(context)
    }
}

fn contexts_file() -> Option<PathBuf> {
    let path = |name| {
        env::var_os(name)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    let folder = path("XDG_CONFIG_HOME").or_else(|| Some(path("HOME")?.join(".config")));
    let named = variable("CORACLE_CONTEXTS").map(PathBuf::from);
    let named = named.or_else(|| path("CORACLE_CONTEXTS"));
    named.or_else(|| Some(folder?.join("coracle/contexts.toml")))
}

fn config_error(reason: String) -> ClientError {
    ClientError::Request(reason)
}

fn unreadable(file: &Path, why: &dyn std::fmt::Display) -> ClientError {
    config_error(format!("cannot read {}: {why}", file.display()))
}

/// Returns the member endpoints that are safe to use from this machine. `asked` is the endpoint that returned `list`.
/// Returns `None` if that node is missing from its own list.
fn usable_endpoints(
    list: &MemberList,
    asked: &Endpoint,
    has_authority: bool,
) -> Option<Vec<Endpoint>> {
    let parsed = |url: &str| url.parse::<Endpoint>().ok();
    let own = parsed(
        &list
            .members
            .iter()
            .find(|member| member.node == list.view)?
            .http,
    )?;
    // A remote cluster's loopback addresses must not be used, or the token would go to whichever local process listens
    // on those ports.
    let is_local = asked.is_loopback() && asked.address().1 == own.address().1;
    let members = list.members.iter().take(MAX_MEMBERS).filter_map(|member| {
        let endpoint = parsed(&member.http)?;
        if endpoint.is_https() {
            return has_authority.then_some(endpoint);
        }
        let quic = parsed(&format!("http://{}", member.quic))?;
        (is_local && endpoint.is_loopback() && quic.is_loopback()).then_some(())?;
        match asked.is_https() {
            // The port serves both HTTP and HTTPS, so keep TLS if the caller chose it.
            true => parsed(&member.http.replacen("http:", "https:", 1)),
            false => Some(endpoint),
        }
    });
    Some(members.collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn loopback_is_taken_only_from_a_cluster_on_this_machine_and_tls_is_never_given_up() {
        let members = [
            (1, "127.0.0.1:10", "http://127.0.0.1:11"),
            (2, "db2:20", "http://127.0.0.1:21"),
            (3, "db3:30", "https://db3:31"),
        ];
        let members = members.map(|(node, quic, http)| {
            json!({"node": node, "role": "voter", "quic": quic, "http": http, "priority": 4,
                "leads": false, "reachable": true, "fsms": 0})
        });
        let list = json!({"view": 1, "cluster": "c", "term": 1, "index": 1, "pending": [], "members": members});
        let list = serde_json::from_value(list).expect("a list");
        let found = |asked: &str, has_authority| {
            let found = usable_endpoints(&list, &asked.parse().expect(asked), has_authority);
            let found = found
                .into_iter()
                .flatten()
                .map(|endpoint| endpoint.to_string());
            found.collect::<Vec<_>>().join(" ")
        };
        assert_eq!(found("http://localhost:11", false), "http://127.0.0.1:11");
        assert_eq!(
            found("https://localhost:11", true),
            "https://127.0.0.1:11 https://db3:31"
        );
        assert_eq!(found("https://proxy:11", true), "https://db3:31");
        assert_eq!(found("http://127.0.0.1:8000", false), "", "a tunnel");
    }
}
