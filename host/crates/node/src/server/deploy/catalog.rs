//! The cluster's plugins: uploads, signatures and compilation progress.
//!
//! To *stage* a plugin is to validate, compile and store it on a node.

use std::sync::Arc;

use bytes::Bytes;
use coracle_client::{
    Code, DigestHex, NodeStaging, Outcome, PluginInfo, SignPlugin, Stage, Staging,
};
use coracle_contract::Digest;
use coracle_driver::directory::{DirectoryCommand, DirectoryState, Plugin, Signer};
use coracle_driver::features::Feature;
use coracle_driver::payload::Attachment;
use coracle_proto::{GroupId, NodeId};
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant};

use crate::api::{ApiError, Caller};
use crate::server::artifacts::ArtifactStore;
use crate::server::cluster::ClusterView;
use crate::server::cluster::lag::Behind;
use crate::server::components::Components;
use crate::server::features::Features;
use crate::server::peers::Peers;
use crate::server::router::Router;
use crate::server::rpc::reply::Staged;
use crate::server::rpc::{Failure, FailureKind, request};
use crate::server::security::tokenless::Tokenless;
use crate::signature::{Signature, SignatureError};

/// The timeout for a node's staging status. It is short because the status feeds a progress display.
const STAGING_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause between two checks for a stalled log while a plugin is staged.
const STALL_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Serves client requests for plugins.
#[derive(Debug)]
pub(crate) struct Catalog {
    node: NodeId,
    cluster: Arc<ClusterView>,
    peers: Arc<Peers>,
    router: Arc<Router>,
    artifacts: Arc<ArtifactStore>,
    features: Arc<Features>,
    tokenless: Arc<Tokenless>,
}

impl Catalog {
    pub(crate) fn new(
        parts: &Components,
        features: &Arc<Features>,
        tokenless: &Arc<Tokenless>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            peers: Arc::clone(&parts.peers),
            router: Arc::clone(&parts.router),
            artifacts: Arc::clone(&parts.artifacts),
            features: Arc::clone(features),
            tokenless: Arc::clone(tokenless),
        })
    }

    pub(crate) async fn put(
        &self,
        caller: Caller,
        digest: DigestHex,
        bytes: Bytes,
        deadline: Instant,
    ) -> Result<PluginInfo, ApiError> {
        let (size, id) = (bytes.len() as u64, Digest(digest.0));
        if let Some(tenant) = caller.access.scope.tenant() {
            // Check the quota before spending time on compilation.
            let room = self.cluster.directory().room_for_plugin(tenant, &id);
            room.map_err(|full| Failure::from(FailureKind::Directory(full)))?;
        }
        self.artifacts.check_capacity(&id, size)?;
        let _plugin_guard = self.artifacts.uses.hold(Attachment::Plugin(id)).await;
        let tenant = caller.access.scope.tenant();
        // Plugins uploaded with a cluster-wide token are available to all tenants.
        let owner = tenant.or(Some(""));
        let added = self.artifacts.add_plugin(id, bytes, owner).await?;
        if added.imports_version5() {
            // Older nodes refuse to stage such a plugin, so no fsm can bypass this check.
            self.features
                .require_version("a plugin that was built with an SDK from 0.5 on", deadline)
                .await?;
        }
        if added.imports_methods() {
            // Older nodes refuse to stage such a plugin, so no fsm can bypass this check.
            self.features
                .use_feature_soon(Feature::Methods, deadline)
                .await?;
        }
        if added.imports_store() {
            self.features
                .use_feature_soon(Feature::Store, deadline)
                .await?;
        }
        if added
            .schema()
            .is_some_and(|schema| coracle_contract::timer_values::is_needed(schema))
        {
            self.features
                .use_feature_soon(Feature::TimerValues, deadline)
                .await?;
        }
        if added.schema().is_some_and(|schema| schema.tables.is_some()) {
            self.features
                .use_feature_soon(Feature::SchemaChanges, deadline)
                .await?;
        }
        if added.imports_rows() {
            self.features
                .use_feature_soon(Feature::Rows, deadline)
                .await?;
        }
        let plugin = Plugin {
            name: added.name().to_owned(),
            version: added.version().to_owned(),
            bytes: size,
        };
        let command = match tenant {
            None => DirectoryCommand::RegisterPlugin { digest: id, plugin },
            Some(tenant) => DirectoryCommand::UploadPlugin {
                digest: id,
                plugin,
                tenant: tenant.to_owned(),
            },
        };
        // Register first, because nodes delete plugins that the directory does not list.
        self.router.record(command, deadline).await?;
        // Read this now, because other uploads may evict the plugin before all nodes have compiled it.
        let info = self.known_plugin(&caller, &id)?;
        self.artifacts
            .stage_everywhere(id, Some(GroupId::SYSTEM), deadline)
            .await?;
        Ok(info)
    }

    pub(crate) async fn sign(
        &self,
        caller: Caller,
        digest: DigestHex,
        signature: SignPlugin,
        deadline: Instant,
    ) -> Result<PluginInfo, ApiError> {
        let plugin = Digest(digest.0);
        let bad_request = |e: SignatureError| ApiError::new(Code::BadRequest, e.to_string());
        let signature: Signature = signature.signature.parse().map_err(bad_request)?;
        signature.verify(&plugin).map_err(bad_request)?;
        self.record_signer(caller, digest, signature.signer, deadline)
            .await
    }

    /// Records a signature that was verified, or that the cluster's admin vouches for.
    pub(crate) async fn record_signer(
        &self,
        caller: Caller,
        digest: DigestHex,
        signer: [u8; 32],
        deadline: Instant,
    ) -> Result<PluginInfo, ApiError> {
        let plugin = Digest(digest.0);
        self.router.catch_up(deadline).await?;
        self.known_plugin(&caller, &plugin)?;
        let signer = Signer(signer);
        let command = DirectoryCommand::SignPlugin { plugin, signer };
        self.tokenless.founded(deadline).await?;
        self.router.record(command, deadline).await?;
        // The signature is already recorded. If the plugin has been deleted meanwhile, the error must not claim that
        // nothing happened.
        let mark_outcome_unknown = |error: ApiError| error.with_outcome(Outcome::Unknown);
        self.known_plugin(&caller, &plugin)
            .map_err(mark_outcome_unknown)
    }

    pub(crate) async fn list(
        &self,
        caller: Caller,
        deadline: Instant,
    ) -> Result<Vec<PluginInfo>, ApiError> {
        self.router.catch_up(deadline).await?;
        let directory = self.cluster.directory();
        let plugins = directory.plugins.iter();
        let plugins = plugins.filter(|(id, _)| may_use(&caller, &directory, id));
        Ok(plugins
            .map(|(id, plugin)| plugin_info(&directory, id, plugin))
            .collect())
    }

    pub(crate) async fn file(
        &self,
        caller: Caller,
        digest: DigestHex,
        deadline: Instant,
    ) -> Result<Bytes, ApiError> {
        let id = Digest(digest.0);
        self.router.catch_up(deadline).await?;
        self.known_plugin(&caller, &id)?;
        let tenant = caller.access.scope.tenant();
        if tenant.is_some_and(|tenant| !self.cluster.directory().owns(tenant, &id)) {
            let text =
                format!("plugin {id} is shared by all tenants, who may run it but not download it");
            let hint = "use a token with the role `deploy` on the whole cluster";
            return Err(ApiError::new(Code::Forbidden, text).with_hint(hint));
        }
        let _plugin_guard = self.artifacts.uses.hold(Attachment::Plugin(id)).await;
        Ok(self.artifacts.plugin_file(id).await?)
    }

    fn known_plugin(&self, caller: &Caller, id: &Digest) -> Result<PluginInfo, ApiError> {
        let directory = self.cluster.directory();
        let found = directory.plugins.get(id);
        let found = found.filter(|_| may_use(caller, &directory, id));
        let found = found.map(|plugin| plugin_info(&directory, id, plugin));
        found.ok_or_else(|| Failure::from(FailureKind::NoPlugin { plugin: *id }).into())
    }

    pub(crate) async fn staging(
        self: &Arc<Self>,
        caller: Caller,
        digest: DigestHex,
    ) -> Result<Staging, ApiError> {
        let plugin = Digest(digest.0);
        let mut staging = self.staging_everywhere(plugin).await;
        let directory = self.cluster.directory();
        // Report another tenant's plugin as missing, to hide its existence.
        if directory.plugins.contains_key(&plugin) && !may_use(&caller, &directory, &plugin) {
            for node in staging
                .nodes
                .iter_mut()
                .filter(|node| node.stage != Stage::Unknown)
            {
                (node.stage, node.seconds) = (Stage::Missing, 0);
            }
        }
        Ok(staging)
    }

    async fn staging_everywhere(self: &Arc<Self>, plugin: Digest) -> Staging {
        let deadline = Instant::now() + STAGING_TIMEOUT;
        let mut requests = JoinSet::new();
        for node in self.cluster.nodes.fsm_hosts() {
            let this = Arc::clone(self);
            requests.spawn(async move {
                let staged = match node == this.node {
                    true => Ok(this.staged_here(&plugin)),
                    false => {
                        this.peers
                            .request(node, request::Staging { plugin }, deadline)
                            .await
                    }
                };
                let (stage, seconds) =
                    staged.map_or((Stage::Unknown, 0), |staged| (staged.stage, staged.seconds));
                NodeStaging {
                    node: node.0,
                    stage,
                    seconds,
                }
            });
        }
        let mut nodes: Vec<_> = requests.join_all().await;
        nodes.sort_by_key(|entry| entry.node);
        Staging { nodes }
    }

    pub(crate) fn staged_here(&self, plugin: &Digest) -> Staged {
        let (stage, seconds) = self.artifacts.plugins.stage(plugin);
        Staged { stage, seconds }
    }

    /// Stages a plugin on this node at the request of a peer that is about to use it.
    pub(crate) async fn stage_here(
        &self,
        request::Stage { plugin, from }: request::Stage,
        deadline: Instant,
    ) -> Result<(), Failure> {
        // Catch up first, or the plugin would be deleted as unknown to the local directory.
        self.router.catch_up(deadline).await?;
        let directory = self.cluster.directory();
        let bytes = directory
            .plugins
            .get(&plugin)
            .map_or(0, |plugin| plugin.bytes);
        self.artifacts.check_capacity(&plugin, bytes)?;
        // The requester waits for all nodes, so fail if this node's disk stalls.
        let wait_for_stall = async {
            while !self.cluster.lag.is_stalled() {
                tokio::time::sleep(STALL_POLL_INTERVAL).await;
            }
            Failure::not_applied(Code::Unavailable, Behind::Stalled.to_string())
        };
        let sources = [from];
        tokio::select! {
            staged = self.artifacts.stage_here(plugin, &sources) => staged.map(drop),
            failure = wait_for_stall => Err(failure),
        }
    }
}

fn may_use(caller: &Caller, directory: &DirectoryState, plugin: &Digest) -> bool {
    let tenant = caller.access.scope.tenant();
    tenant.is_none_or(|tenant| directory.may_use(tenant, plugin))
}

fn plugin_info(directory: &DirectoryState, id: &Digest, plugin: &Plugin) -> PluginInfo {
    PluginInfo {
        signers: directory.signers_of(id).map(Signer::to_string).collect(),
        digest: DigestHex(id.0),
        name: plugin.name.clone(),
        version: plugin.version.clone(),
        bytes: plugin.bytes,
    }
}
