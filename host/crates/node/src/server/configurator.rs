//! Shows and changes the settings of this node and its peers.

mod zones;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coracle_client::{
    Code, ConfigChange, ConfigChanged, ConfigView, Happening, NodeChanged, Setting,
};
use coracle_driver::Event;
use coracle_proto::NodeId;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::Instant;
use toml::Value;
use tracing::{error, info, warn};

use self::zones::{COMMIT_ZONES, check_groups};
use crate::config::{Config, SettingError, is_hot};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::peers::Peers;
use crate::server::router::Router;
use crate::server::rpc::{Failure, FailureKind, request};
use crate::server::settings::{ChangeError, Reloaded, Settings, node_config};

/// How long to wait for a disconnected node.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The delay between attempts to reach a disconnected node.
const CONNECT_PAUSE: Duration = Duration::from_millis(100);

/// How long this node may take to bring its copy of the directory up to date.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// Applies configuration changes.
#[derive(Debug)]
pub(crate) struct Configurator {
    node: NodeId,
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    peers: Arc<Peers>,
    router: Arc<Router>,
    settings: Arc<Settings>,
    /// Serializes changes. The lock is async so that a waiting change is cancelled with its request.
    writing: Arc<tokio::sync::Mutex<()>>,
}

impl Configurator {
    pub(crate) fn new(parts: &Components) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            peers: Arc::clone(&parts.peers),
            router: Arc::clone(&parts.router),
            settings: Arc::clone(&parts.settings),
            writing: Arc::default(),
        })
    }

    /// Returns the effective settings and their origins.
    pub(crate) fn config_view(&self) -> ConfigView {
        let current = self.settings.get();
        let changed = self.settings.changed();
        let settings = current.settings().into_iter().map(|(key, value)| {
            let named = |name: &str| current.named.contains(name);
            let origin = if changed.contains_key(&key) {
                "runtime"
            } else if named(&key) {
                "file"
            } else {
                "default"
            };
            Setting {
                hot: is_hot(&key),
                value: serde_json::to_value(value).unwrap_or_default(),
                origin: origin.to_owned(),
                key,
            }
        });
        ConfigView {
            node: self.node.0,
            settings: settings.collect(),
        }
    }

    /// Changes settings on this node or on all nodes. A change that fails locally is not sent to the other nodes.
    pub(crate) async fn configure(
        self: &Arc<Self>,
        change: ConfigChange,
        deadline: Instant,
    ) -> Result<ConfigChanged, Failure> {
        let set: BTreeMap<String, String> = change
            .set
            .iter()
            .map(|(key, value)| (key.clone(), value.to_string()))
            .collect();
        self.configure_here(&set).await?;
        let mut nodes = vec![NodeChanged {
            node: self.node.0,
            ok: true,
            error: None,
        }];
        if change.all_nodes {
            let mut others = JoinSet::new();
            for node in self.cluster.nodes.serving() {
                if node != self.node {
                    let (this, set) = (Arc::clone(self), set.clone());

                    let asked = async move {
                        this.request_with_retry(node, request::Configure { set }, deadline)
                            .await
                    };
                    others.spawn(async move { (node, asked.await) });
                }
            }
            while let Some(Ok((node, result))) = others.join_next().await {
                let error = result.err().map(|failure| failure.to_string());
                nodes.push(NodeChanged {
                    node: node.0,
                    ok: error.is_none(),
                    error,
                });
            }
        }
        nodes.sort_by_key(|changed| changed.node);
        Ok(ConfigChanged { nodes })
    }

    /// Sends a change to `node`, retrying briefly in case the node is still reconnecting.
    async fn request_with_retry(
        &self,
        node: NodeId,
        change: request::Configure,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let connected = deadline.min(Instant::now() + CONNECT_TIMEOUT);
        loop {
            let answer = self.peers.request(node, change.clone(), deadline).await;
            let away = matches!(&answer, Err(failure) if failure.code() == Code::Unavailable);
            if !away || Instant::now() + CONNECT_PAUSE > connected {
                return answer;
            }
            tokio::time::sleep(CONNECT_PAUSE).await;
        }
    }

    /// Changes settings of this node. Values are JSON.
    pub(crate) async fn configure_here(
        self: &Arc<Self>,
        set: &BTreeMap<String, String>,
    ) -> Result<(), Failure> {
        let wanted = parse_changes(set)?;
        let this = Arc::clone(self);
        let turn = Arc::clone(&self.writing).lock_owned().await;
        if let Some(next) = self.settings.preview(&wanted) {
            self.check_zones(&next).await?;
        }
        // Save and apply on the blocking thread, so that both steps finish even if the request is dropped.
        let changed = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            let config = this.settings.change(&wanted);
            config.map(|config| this.apply_settings(&config, wanted.into_keys()))
        });
        changed
            .await
            .map_err(|error| Failure::unknown(error.to_string()))?
            .map_err(refused)
    }

    /// Refuses a stricter zone rule that would stop a group. Relaxing the rule must work without a quorum.
    async fn check_zones(&self, next: &Config) -> Result<(), Failure> {
        if next.raft.commit_zones <= self.settings.get().raft.commit_zones.max(1) {
            return Ok(());
        }
        self.router
            .catch_up(Instant::now() + CATCH_UP_TIMEOUT)
            .await?;
        let needed = node_config(next).commit_zones;
        let zones = self
            .inbox
            .inspect(move |node| node.zones().needing(needed))
            .await;
        check_groups(
            &self.cluster.directory(),
            &zones.ok_or(FailureKind::Stopping)?,
        )
    }

    fn read_file(&self) -> Result<Reloaded, String> {
        let new = Config::load(&self.settings.file.path).map_err(|error| error.to_string())?;
        if !self.settings.changed().contains_key(COMMIT_ZONES) {
            let checked = Handle::current().block_on(self.check_zones(&new));
            checked.map_err(|failure| failure.to_string())?;
        }
        self.settings
            .reload(&new)
            .map_err(|error| error.to_string())
    }

    /// Reloads the configuration file and logs the result. This function blocks.
    pub(crate) fn reload(&self) {
        let Reloaded {
            config,
            changed,
            ignored,
        } = match self.read_file() {
            Ok(reloaded) => reloaded,
            Err(error) => {
                return error!(%error, "cannot reload the configuration; keeping the current settings");
            }
        };
        info!(?changed, "the configuration was reloaded");
        for key in ignored {
            match is_hot(&key) {
                true => warn!(
                    "ignoring {key} in the configuration file: `coracle config set` or an environment variable \
                     overrides it"
                ),
                false => warn!(
                    "ignoring the new value of {key} in the configuration file: the change requires a \
                     restart"
                ),
            }
        }
        self.apply_settings(&config, changed);
    }

    fn apply_settings(&self, config: &Config, changed: impl IntoIterator<Item = String>) {
        self.inbox.push(Event::Tune(Box::new(node_config(config))));
        let transport = &self.peers.transport;
        transport.set_bulk_rate(config.snapshot.rate_bytes);
        for key in changed {
            let value = config.settings().remove(&key);
            let value = value.map_or_else(String::new, |value| value.to_string());
            self.cluster
                .events
                .publish_node_event(Happening::ConfigChanged { key, value });
        }
    }
}

/// Parses the JSON values of a change request.
pub(crate) fn parse_changes(
    set: &BTreeMap<String, String>,
) -> Result<BTreeMap<String, Option<Value>>, Failure> {
    let bad = |detail: String| Failure::not_applied(Code::BadRequest, detail);
    let pairs = set.iter().map(|(key, json)| {
        let value: serde_json::Value =
            serde_json::from_str(json).map_err(|e| bad(format!("{key}: {e}")))?;
        let value = match value {
            serde_json::Value::Null => None,
            value => Some(Value::try_from(value).map_err(|e| bad(format!("{key}: {e}")))?),
        };
        Ok((key.clone(), value))
    });
    pairs.collect()
}

fn refused(error: ChangeError) -> Failure {
    let code = match &error {
        ChangeError::Setting(SettingError::Unknown { .. }) => Code::NotFound,
        ChangeError::Setting(SettingError::Invalid { .. }) => Code::BadRequest,
        ChangeError::Refused { .. } => Code::BadRequest,
        ChangeError::Setting(SettingError::NeedsRestart { .. }) => Code::Conflict,
        ChangeError::Persist(_) => Code::Internal,
    };
    Failure::not_applied(code, error.to_string())
}
