//! Restores an fsm from an uploaded file, at the leader of its group.
//!
//! An image-only file can be loaded only by the plugin that wrote it. For any other plugin, the leader first converts
//! it. The log then names a portable snapshot, so the other replicas need neither the old plugin nor this release.
//!
//! *Image-only* means that the file has just a plugin instance's memory, whereas a *portable* snapshot has the state as
//! serialized by the plugin. Variables named `image` identify the uploaded file, of either kind.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use coracle_client::{Code, DigestHex, Restore, Restored, UploadReceived, time_for_bytes};
use coracle_contract::{Digest, MAX_ANSWER_BYTES, MachineSpec};
use coracle_driver::directory::{Author, DirectoryState, Quota, Refusal, RevisionKind, tenant_of};
use coracle_driver::features::Feature;
use coracle_driver::fsm::{Mode, SnapshotHeader};
use coracle_driver::links::{LinkView, MAX_OUTGOING_LINKS, MAX_QUEUE_BYTES, Route};
use coracle_driver::operations::{OperationAction, OperationEntry, OperationId, Preparation};
use coracle_driver::payload::{Attachment, Body};
use coracle_driver::version::ClusterVersion;
use coracle_proto::{GroupId, Index, ReadMode};
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::api::{ApiError, Caller};
use crate::backup::links::QUEUE_OVERSHOOT;
use crate::server::artifacts::ArtifactStore;
use crate::server::artifacts::converter::Conversion;
use crate::server::artifacts::uses::ArtifactGuard;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::deploy::group_locks::GroupLocks;
use crate::server::deploy::migrations::{fills_own_indexes, in_progress};
use crate::server::deploy::revisions::Revisions;
use crate::server::deploy::storage_usage::reserve_queues;
use crate::server::features::Features;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::reply::AppliedEntry;
use crate::server::rpc::{Failure, FailureKind, request};

/// The maximum size of the message outcomes that a restored fsm may have stored for its senders, not counting the last
/// outcome of each link. It covers a running fsm's limit, one delivery beyond that limit, and a margin.
const MAX_OUTCOME_BYTES: u64 = 48 << 20;

/// An upload that is durable on a majority, so that a log entry may refer to it.
struct DistributedUpload {
    image: Digest,
    fills_indexes: bool,
    links: Option<LinkView>,
    /// The caller's deadline, extended for the size of the file.
    deadline: Instant,
    group_guard: OwnedMutexGuard<()>,
    _held: ArtifactGuard,
}

/// Restores fsms from uploads.
#[derive(Debug)]
pub(crate) struct Restores {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    artifacts: Arc<ArtifactStore>,
    locks: Arc<GroupLocks>,
    features: Arc<Features>,
    revisions: Arc<Revisions>,
}

impl Restores {
    pub(crate) fn new(
        parts: &Components,
        features: &Arc<Features>,
        locks: &Arc<GroupLocks>,
        revisions: &Arc<Revisions>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            artifacts: Arc::clone(&parts.artifacts),
            locks: Arc::clone(locks),
            features: Arc::clone(features),
            revisions: Arc::clone(revisions),
        })
    }

    pub(crate) async fn add_to_upload(
        &self,
        caller: Caller,
        image: DigestHex,
        offset: u64,
        part: Bytes,
    ) -> Result<UploadReceived, ApiError> {
        let tenant = caller.access.scope.tenant();
        let image = Digest(image.0);
        let added = self.artifacts.add_to_image(tenant, image, offset, part);
        let received = added.await?;
        Ok(UploadReceived { received })
    }

    pub(crate) async fn finish_upload(
        &self,
        caller: Caller,
        image: DigestHex,
    ) -> Result<UploadReceived, ApiError> {
        let received = self
            .artifacts
            .finish_upload(caller.access.scope.tenant(), Digest(image.0))
            .await?
            .bytes;
        Ok(UploadReceived { received })
    }

    pub(crate) async fn restore_by(
        &self,
        by: Author,
        fsm: String,
        group: GroupId,
        restore: Restore,
        deadline: Instant,
    ) -> Result<Restored, ApiError> {
        let restore = request::Restore {
            group,
            image: Digest(restore.image.0),
            fresh: restore.fresh,
        };
        let restored = if self.revisions.is_history_enabled(true, deadline).await {
            let here = |request| self.restore_here_by(request, deadline);
            self.router
                .change(request::RestoreBy(restore, by), deadline, here)
                .await
        } else {
            let here = |request| self.restore_here(request, deadline);
            self.router.change(restore, deadline, here).await
        };
        let index = restored
            .map_err(|failure| failure.of(&fsm, &self.cluster.hints))?
            .reply()
            .index;
        self.replicas.follow(group, index, deadline).await;
        Ok(Restored { index })
    }

    /// Restores a group from an image; this node must lead it.
    pub(crate) async fn restore_here(
        &self,
        restore: request::Restore,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        self.restore_here_by(request::RestoreBy(restore, Author::Unknown), deadline)
            .await
    }

    pub(crate) async fn restore_here_by(
        &self,
        request::RestoreBy(restore, by): request::RestoreBy,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        let (group, uploaded, fresh) = (restore.group, restore.image, restore.fresh);
        self.replicas.check_leads(group)?;
        let point = self
            .replicas
            .read_point(group, ReadMode::Index, deadline)
            .await?;
        let upload = self.distribute(group, uploaded, point, deadline).await?;
        let (image, fills_indexes) = (upload.image, upload.fills_indexes);
        let (revisions, replicas) = (Arc::clone(&self.revisions), Arc::clone(&self.replicas));
        let cluster = Arc::clone(&self.cluster);
        let enter = move |current_spec: MachineSpec, commit_index, deadline| async move {
            // The restored rows would replace the record of the conversion, and so end the upgrade without a reason.
            if let Some(pending) = cluster.workers.pending_migration(group) {
                return Err(in_progress(&cluster, group, &pending));
            }
            let revision = revisions.draft(
                RevisionKind::Restore,
                by,
                (current_spec.plugin, current_spec.plugin),
                commit_index,
            );
            // An fsm that was created empty for this restore has no spec in its log yet, so its entry must include one.
            let entry = match replicas.check_filled(group) {
                Ok(()) => Body::Restore {
                    image,
                    fresh,
                    fills_indexes,
                },
                Err(_) => Body::CreateFrom {
                    image,
                    spec: current_spec,
                    fills_indexes,
                },
            };
            revisions.propose(group, revision, entry, deadline).await
        };
        let directory = self.cluster.directory();
        let name = directory.fsm_of(group).map_or("the fsm", |entry| entry.0);
        let restored = self
            .revisions
            .change_in(upload.group_guard, group, name, upload.deadline, enter)
            .await;
        if restored.is_ok() {
            info!(%group, %image, after = point, "an fsm was restored from an upload");
        }
        restored
    }

    /// Proposes the entry with which a member of an operation loads its upload; this node must lead the group.
    pub(crate) async fn prepare_here(
        &self,
        id: OperationId,
        group: GroupId,
        (uploaded, fresh, pauses): (Digest, bool, bool),
        routes: BTreeMap<String, Route>,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let point = self.replicas.confirm_lead(group, deadline).await?;
        let status = self
            .cluster
            .workers
            .get(group)
            .ok_or(FailureKind::NotHosted)?;
        // An earlier leader may have proposed the entry.
        if status.operation.as_ref().is_some_and(|mark| mark.id >= id) {
            return Ok(());
        }
        let upload = self.distribute(group, uploaded, point, deadline).await?;
        let spec = self
            .revisions
            .spec_of(group)
            .filter(|_| status.spec.is_none());
        if let Some(spec) = &spec {
            // Stage the plugin first. A leader that had to wait for it while applying the entry would give up its
            // leadership.
            self.artifacts
                .stage_here(spec.plugin, &self.cluster.nodes.fsm_hosts())
                .await?;
        }
        let unreserved_queues = match &upload.links {
            Some(view) => {
                reserve_queues(&self.cluster, &self.router, group, view, upload.deadline).await?
            }
            None => BTreeSet::new(),
        };
        let action = OperationAction::Prepare(Preparation::Restore {
            image: upload.image,
            fresh,
            fills_indexes: upload.fills_indexes,
            spec: spec.map(Box::new),
            unreserved_queues,
            routes,
            pauses,
        });
        let entry = Body::Operation(OperationEntry { id, action });
        self.replicas
            .host_entry(group, entry, upload.deadline)
            .await?;
        info!(%group, operation = id, image = %upload.image, "an upload was prepared for a restore");
        Ok(())
    }

    /// Checks and converts an upload, and makes it durable on a majority. `point` is the group's commit index.
    async fn distribute(
        &self,
        group: GroupId,
        uploaded: Digest,
        point: Index,
        deadline: Instant,
    ) -> Result<DistributedUpload, Failure> {
        let artifacts = &self.artifacts;
        let _upload_guard = artifacts.uses.hold(Attachment::Image(uploaded)).await;
        // A client uploads to whichever node it has reached, which may be a witness.
        let sources = self.cluster.nodes.serving();
        // The fsm would stop at an entry whose upload has no intact copy, and the checks below read this copy.
        let file = artifacts.intact_image_here(uploaded, &sources).await?;
        // A forwarded request does not carry its client's timeout, so extend the deadline according to the file's size.
        let deadline = deadline + time_for_bytes(file.bytes);
        // A replica of an earlier release would refuse the file, while the others take it.
        // All layers count, because an older one may contain rows that were deleted later.
        let layers = artifacts.image_headers(uploaded).await?;
        if layers
            .iter()
            .any(|header| header.version > ClusterVersion::V0_4)
        {
            self.features
                .require_version("restoring a state that 0.5 saved", deadline)
                .await?;
        }
        if layers
            .iter()
            .any(|header| header.rows.is_some() || header.spec.limits.need_store())
        {
            self.features
                .use_feature_soon(Feature::Store, deadline)
                .await?;
        }
        let (image, group_guard) = match SnapshotHeader::decode(&file.header) {
            Ok(header) if !header.has_state() => {
                self.replicas.wait_as_leader(group, point, deadline).await?;
                let (image, group_guard) = self
                    .ensure_loadable(group, uploaded, header, deadline)
                    .await?;
                (image, Some(group_guard))
            }
            Ok(_) => (uploaded, None),
            // Convert a file from an earlier release. For any other bad header, the worker reports the error.
            Err(_) => (artifacts.present_image(uploaded).await?, None),
        };
        let held = artifacts.uses.hold(Attachment::Image(image)).await;
        let links = artifacts.links_in(image).await?;
        if let Some(view) = &links {
            check_links(&self.cluster.directory(), group, view)?;
            if view.links.needs_progress() {
                self.features
                    .use_feature_soon(Feature::Progress, deadline)
                    .await?;
            }
            self.features
                .use_feature_soon(Feature::Messages, deadline)
                .await?;
        }
        artifacts.image_everywhere(group, image, deadline).await?;
        let group_guard = match group_guard {
            Some(group_guard) => group_guard,
            None => self.locks.acquire(group, deadline).await?,
        };
        let fills_indexes = self.may_lack_indexes(group, &file.header)
            && self.can_fill_indexes(group, deadline).await?;
        if point < file.last.index {
            let saved_at = file.last.index;
            warn!(
                %group, saved_at,
                "the fsm's index is below that of the restored state, so fencing tokens may repeat"
            );
        }
        Ok(DistributedUpload {
            image,
            fills_indexes,
            links,
            deadline,
            group_guard,
            _held: held,
        })
    }

    /// Whether the file has rows that another plugin has written.
    fn may_lack_indexes(&self, group: GroupId, header: &[u8]) -> bool {
        let header_and_spec = SnapshotHeader::decode(header)
            .ok()
            .zip(self.revisions.spec_of(group));
        header_and_spec.is_some_and(|(header, current_spec)| {
            header.rows.is_some() && header.spec.plugin != current_spec.plugin
        })
    }

    /// Whether the fsm's plugin builds its own indexes, and the cluster can make calls wait for them.
    ///
    /// Restores must work while nodes are down or older, so a missing feature only causes a warning.
    async fn can_fill_indexes(&self, group: GroupId, deadline: Instant) -> Result<bool, Failure> {
        let plugin = self
            .revisions
            .spec_of(group)
            .ok_or(FailureKind::NotHosted)?
            .plugin;
        let staged = self
            .artifacts
            .stage_here(plugin, &self.cluster.nodes.fsm_hosts())
            .await?;
        if !staged
            .schema()
            .is_some_and(|schema| fills_own_indexes(schema))
        {
            return Ok(false);
        }
        let used = self
            .features
            .use_feature(Feature::SchemaChanges, deadline)
            .await;
        if let Err(failure) = &used {
            warn!(%group, %failure, "cannot delay calls until the restored fsm has rebuilt its indexes, so index \
                 lookups may miss rows in the meantime");
        }
        Ok(used.is_ok())
    }

    /// Returns `image` if the fsm can load it, or else a converted file. The returned guard excludes upgrades.
    async fn ensure_loadable(
        &self,
        group: GroupId,
        image: Digest,
        mut header: SnapshotHeader,
        deadline: Instant,
    ) -> Result<(Digest, OwnedMutexGuard<()>), Failure> {
        let group_guard = self.locks.acquire(group, deadline).await?;
        let status = self
            .cluster
            .workers
            .get(group)
            .ok_or(FailureKind::NotHosted)?;
        let plugin = header.spec.plugin;
        let is_logical = status.spec.is_some() && status.mode == Mode::Logical;
        let needs_conversion =
            |current_spec: &MachineSpec| current_spec.plugin != plugin || is_logical;
        let Some(current_spec) = self.revisions.spec_of(group).filter(needs_conversion) else {
            return Ok((image, group_guard));
        };
        // The file's plugin may have been uploaded a moment ago.
        self.router.catch_up(deadline).await?;
        let directory = self.cluster.directory();
        let (fsm, _) = directory.fsm_of(group).ok_or(FailureKind::NotHosted)?;
        check_may_run(&directory, fsm, plugin)?;
        let (artifacts, tenant) = (&self.artifacts, tenant_of(fsm).to_owned());
        artifacts.check_uploaded_bytes(&tenant)?;
        let _plugin = artifacts.uses.hold(Attachment::Plugin(plugin)).await;
        artifacts
            .stage_here(plugin, &self.cluster.nodes.fsm_hosts())
            .await?;
        // The header is untrusted, so override its limits and epoch.
        header.spec.limits = current_spec.limits;
        header.spec.epoch = artifacts.plugins.engine.newest();
        let conversion = Conversion {
            image,
            header,
            group,
            tenant: directory.tenant_key(&tenant),
        };
        let (converted, group_guard) = artifacts
            .converter
            .convert(conversion, group_guard, deadline)
            .await?;
        info!(%group, %image, %plugin, %converted, "converted a memory image for use with another plugin");
        Ok((converted, group_guard))
    }
}

/// Refuses a plugin to which the fsm could not be upgraded. Another tenant's plugin is reported as unknown.
fn check_may_run(directory: &DirectoryState, fsm: &str, plugin: Digest) -> Result<(), Failure> {
    if !directory.may_use(tenant_of(fsm), &plugin) {
        let message = format!(
            "the file has only an image of plugin {plugin}, which is needed to read it and is not known here: \
             upload it with `coracle plugin add FILE` and try again"
        );
        return Err(Failure::not_applied(Code::RestoreFailed, message));
    }
    Ok(directory
        .check_signed(fsm, plugin)
        .map_err(FailureKind::Directory)?)
}

/// Refuses a file with more messages, answers or outcomes than a running fsm can accumulate, or than the tenant's quota
/// allows.
fn check_links(directory: &DirectoryState, group: GroupId, view: &LinkView) -> Result<(), Failure> {
    let queued = view.links.all_outgoing().map(|link| link.1.bytes());
    let bytes: u64 = queued
        .chain(view.answers.values().map(|answers| answers.bytes))
        .sum();
    let outcome_bytes = view.links.all_incoming().map(|link| link.1.bytes());
    let outcome_bytes: u64 = outcome_bytes
        .map(|bytes| bytes.saturating_sub(MAX_ANSWER_BYTES as u64))
        .sum();
    let needed = bytes.div_ceil(QUEUE_OVERSHOOT);
    if outcome_bytes > MAX_OUTCOME_BYTES || needed > MAX_OUTGOING_LINKS as u64 * MAX_QUEUE_BYTES {
        let message = format!(
            "the file has {bytes} bytes of messages and {outcome_bytes} of outcomes, more than a node writes: \
             use another"
        );
        return Err(Failure::not_applied(Code::RestoreFailed, message));
    }
    let (tenant, quota) = (
        tenant_of(directory.fsm_of(group).ok_or(FailureKind::NotHosted)?.0),
        Quota::MessageBytes,
    );
    let granted = directory
        .links_of(group)
        .map(|link| link.1.route.queue_bytes)
        .sum();
    let (more, used) = (
        needed.saturating_sub(granted),
        directory.routed_queue_bytes(tenant),
    );
    match directory
        .tenants
        .get(tenant)
        .and_then(|quotas| quotas.get(&quota))
    {
        Some(&most) if more > most.saturating_sub(used) => {
            Err(FailureKind::Directory(Refusal::OverQuota {
                tenant: tenant.to_owned(),
                quota,
                used,
                more,
                most,
            })
            .into())
        }
        _ => Ok(()),
    }
}
