//! Uploads: snapshot files that users send for restores. Log entries and the snapshot store call them images.

use std::sync::Arc;

use bytes::Bytes;
use coracle_client::Code;
use coracle_contract::Digest;
use coracle_driver::directory::{Origin, Placement, Quota, Refusal, tenant_of};
use coracle_driver::features::Feature;
use coracle_driver::fsm::{SnapshotHeader, read_label, read_links};
use coracle_driver::links::LinkView;
use coracle_driver::payload::Attachment;
use coracle_driver::{SnapshotError, SnapshotStore as _};
use coracle_log::SnapshotInfo;
use coracle_proto::{GroupId, NodeId};
use tokio::time::Instant;
use tracing::{info, warn};

use crate::backup::links::QUEUE_OVERSHOOT;
use crate::config::highest;
use crate::migration::saved;
use crate::server::artifacts::transfers::{TransferError, blocking, on_disk};
use crate::server::artifacts::{ArtifactStore, FetchError, fetch_failed_everywhere};
use crate::server::rpc::bulk::Bulk;
use crate::server::rpc::{Failure, FailureKind, request};

/// The tracing target. It keeps this module's former path, because operators' log filters depend on it.
const LOG_TARGET: &str = "coracle_node::server::library::images";

/// The size allowed in addition to an image's state, for its header and remembered commands.
const METADATA_BYTES: u64 = 64 << 20;

/// An image may have one byte of chunk headers for this many bytes of state.
const BYTES_PER_HEADER_BYTE: u64 = 1024;

impl ArtifactStore {
    /// Adds a part to an upload, and returns the number of bytes received so far. `tenant` is the uploader's, if any.
    pub(crate) async fn add_to_image(
        &self,
        tenant: Option<&str>,
        image: Digest,
        offset: u64,
        bytes: Bytes,
    ) -> Result<u64, Failure> {
        let owner = tenant.map(|tenant| self.cluster.directory().tenant_key(tenant));
        let image = match owner.clone() {
            Some(owner) => {
                let owners = self.upload_owners.clone();
                let destination =
                    tokio::task::spawn_blocking(move || owners.destination(image, &owner));
                destination
                    .await
                    .map_err(|error| internal(error.to_string()))?
            }
            None => image,
        };
        let more = bytes.len() as u64;
        let end = offset.saturating_add(more);
        let files = self.files.clone();
        let header = tokio::task::spawn_blocking(move || {
            SnapshotHeader::decode(&files.image_header(&image)?).ok()
        });
        let (rows, keys) = header.await.ok().flatten().map_or((0, 0), |header| {
            let rows = header
                .rows
                .map_or(0, |rows| rows.bytes().min(self.max_row_bytes()));
            (rows, header.keys.bytes().min(highest("key_bytes")))
        });
        self.check_image_size(end, rows, keys)?;
        let what = Attachment::Image(image);
        let check = |used| self.check_share(tenant, used, more, (rows, keys));
        self.uses
            .record_upload(what, &owner.unwrap_or_default(), end, check)?;
        let (files, uses) = (self.files.clone(), Arc::clone(&self.uses));
        let added = blocking(move || {
            uses.record_use(what);
            files.add_to_image(&image, offset, &bytes)
        });
        added.await.map_err(internal)
    }

    /// Fails if the tenant's images on this node, including converted ones, exceed its share.
    pub(crate) fn check_uploaded_bytes(&self, tenant: &str) -> Result<(), Failure> {
        let owner = self.cluster.directory().tenant_key(tenant);
        self.check_share(Some(tenant), self.uses.uploaded(&owner), 0, (0, 0))
    }

    /// Refuses `more` image bytes if they exceed the tenant's snapshot and table quotas, or half of the disk space that
    /// others leave. `rows` and `keys` are the sizes of the rows and of the archived idempotency keys that the image
    /// declares, because its fsm may not exist yet.
    fn check_share(
        &self,
        tenant: Option<&str>,
        used: u64,
        more: u64,
        (rows, keys): (u64, u64),
    ) -> Result<(), Failure> {
        let directory = self.cluster.directory();
        let quota = Quota::SnapshotBytes;
        let quotas = tenant.and_then(|tenant| directory.tenants.get(tenant));
        let most = quotas.and_then(|quotas| quotas.get(&quota));
        let most = most.map_or(u64::MAX, |most| {
            let has_store = directory.uses(Feature::Store);
            let tenant_fsms = directory
                .fsms
                .iter()
                .filter(|entry| has_store && Some(tenant_of(entry.0)) == tenant);
            let rows = tenant_fsms
                .map(|entry| directory.limits_of(entry.1).store_bytes)
                .fold(rows, u64::saturating_add);
            let allowed = quotas.and_then(|quotas| quotas.get(&Quota::StoreBytes));
            let messages = quotas.and_then(|quotas| quotas.get(&Quota::MessageBytes).copied());
            let messages =
                messages.or_else(|| directory.usage(tenant?).remove(&Quota::MessageBytes));
            let most = most.saturating_add(messages.unwrap_or(0).saturating_mul(QUEUE_OVERSHOOT));
            let most = most.saturating_add(keys);
            max_image_bytes(most.saturating_add(allowed.map_or(rows, |quota| rows.min(*quota))))
        });
        if used.saturating_add(more) > most {
            let tenant = tenant.unwrap_or_default().to_owned();
            return Err(FailureKind::Directory(Refusal::OverQuota {
                tenant,
                quota,
                used,
                more,
                most,
            })
            .into());
        }
        Ok(self.room.check(more, used)?)
    }

    /// Returns the maximum size of any fsm's rows.
    fn max_row_bytes(&self) -> u64 {
        let directory = self.cluster.directory();
        let limits = directory
            .fsms
            .values()
            .map(|fsm| directory.limits_of(fsm).store_bytes);
        limits.fold(self.max_store_bytes, u64::max)
    }

    /// Refuses an image that is longer than any valid snapshot with so many bytes of rows and of archived keys.
    fn check_image_size(&self, length: u64, rows: u64, keys: u64) -> Result<(), Failure> {
        let directory = self.cluster.directory();
        // The ceiling may have been lowered since an fsm was created.
        let fsms = directory.fsms.values();
        let limits = fsms.map(|fsm| directory.limits_of(fsm).snapshot_bytes);
        let state = limits.fold(self.max_snapshot_bytes, u64::max);
        let most = max_image_bytes(state.saturating_add(rows).saturating_add(keys));
        if length <= most {
            return Ok(());
        }
        let detail = format!(
            "the snapshot has at least {length} bytes, which exceeds the limit of {most} for {state} bytes of \
             state (`ceilings.snapshot_bytes`) and {rows} bytes of rows (`ceilings.store_bytes`)"
        );
        Err(Failure::not_applied(Code::TooLarge, detail))
    }

    /// Completes a client's upload, and makes the client's tenant an owner of the upload.
    pub(crate) async fn finish_upload(
        &self,
        tenant: Option<&str>,
        image: Digest,
    ) -> Result<SnapshotInfo, Failure> {
        let Some(tenant) = tenant else {
            return self.finish_image(image).await;
        };
        let (owners, owner) = (
            self.upload_owners.clone(),
            self.cluster.directory().tenant_key(tenant),
        );
        let finished = on_disk(move || owners.finish(image, &owner)).await;
        finished.map_err(|error| finish_error(image, &error))
    }

    /// Verifies an image that was uploaded in full.
    async fn finish_image(&self, image: Digest) -> Result<SnapshotInfo, Failure> {
        let (files, uses) = (self.files.clone(), Arc::clone(&self.uses));
        let found = on_disk(move || {
            uses.record_use(Attachment::Image(image));
            match files.has_image(&image) {
                true => files.verify_or_remove_image(&image),
                false => files.finish_image(&image),
            }
        });
        found.await.map_err(|error| finish_error(image, &error))
    }

    /// Ensures that an image is durable on this node, fetching it from `sources` if necessary.
    pub(crate) async fn image_here(
        &self,
        image: Digest,
        sources: &[NodeId],
    ) -> Result<SnapshotInfo, Failure> {
        let (files, uses) = (self.files.clone(), Arc::clone(&self.uses));
        let here = blocking(move || {
            uses.record_use(Attachment::Image(image));
            match files.has_image(&image) {
                true => files.image(&image).map(Some),
                false => Ok(None),
            }
        });
        if let Some(found) = here.await.map_err(internal)? {
            return Ok(found);
        }
        let mut tried = Vec::new();
        for source in self.others(sources) {
            match self.fetch_image(source, image).await {
                Ok(found) => {
                    info!(target: LOG_TARGET, %image, from = %source, "an upload was fetched");
                    return Ok(found);
                }
                Err(reason) => tried.push((source, reason)),
            }
        }
        Err(fetch_failed_everywhere(format!("upload {image}"), &tried))
    }

    /// Like [`image_here`](Self::image_here), but first reads the whole local copy, and replaces it if it is corrupt.
    pub(crate) async fn intact_image_here(
        &self,
        image: Digest,
        sources: &[NodeId],
    ) -> Result<SnapshotInfo, Failure> {
        let files = self.files.clone();
        match on_disk(move || files.verify_or_remove_image(&image)).await {
            Ok(_) | Err(TransferError::File(SnapshotError::Missing { .. })) => {}
            Err(TransferError::File(SnapshotError::Damaged { .. })) => warn!(
                target: LOG_TARGET, %image,
                "the upload is damaged on this disk, and will be fetched from another node"
            ),
            Err(error) => return Err(internal(error.to_string())),
        }
        self.image_here(image, sources).await
    }

    /// Returns the readable headers of a local image. An incremental snapshot has one for each layer.
    pub(crate) async fn image_headers(
        &self,
        image: Digest,
    ) -> Result<Vec<SnapshotHeader>, Failure> {
        let files = self.files.clone();
        let headers = blocking(move || files.image_layer_headers(&image))
            .await
            .map_err(internal)?;
        let headers = headers
            .iter()
            .flat_map(|bytes| SnapshotHeader::decode(bytes));
        Ok(headers.collect())
    }

    /// Returns the origin of a local image that `group` has saved. Files of early releases do not name their cluster,
    /// and count as files of this cluster.
    pub(crate) async fn origin_of(&self, image: Digest, group: GroupId) -> Result<Origin, Failure> {
        let files = self.files.clone();
        let label = blocking(move || read_label(files.open_image(&image)?.as_mut()));
        Ok(match label.await.map_err(internal)? {
            Some(label) => Origin::new(&label.cluster, group),
            None => Origin::new(&self.cluster.directory().members.cluster, group),
        })
    }

    /// Returns the links in a local image. Malformed links give `None`, because every worker refuses such a file.
    pub(crate) async fn links_in(&self, image: Digest) -> Result<Option<LinkView>, Failure> {
        let files = self.files.clone();
        let links = blocking(move || {
            let read = || {
                let reader = files.open_image(&image);
                read_links(reader.map_err(|error| error.to_string())?.as_mut())
            };
            // A disk error must not count as malformed content: the workers would accept links that nobody checked.
            read().or_else(|_| {
                let verified = files.verify_or_remove_image(&image);
                verified.map(|_| read().ok().flatten())
            })
        });
        links.await.map_err(internal)
    }

    /// Returns the digest that a log entry should use for `image`, converting a file from an earlier release first.
    pub(crate) async fn present_image(&self, image: Digest) -> Result<Digest, Failure> {
        let (files, uses) = (self.files.clone(), Arc::clone(&self.uses));
        let present = blocking(move || {
            let present = saved::present_image(&files, image);
            present.inspect(|digest| uses.record_use(Attachment::Image(*digest)))
        });
        present.await.map_err(internal)
    }

    /// Makes an image durable on a majority of the fsm's nodes, including this one.
    pub(crate) async fn image_everywhere(
        &self,
        group: GroupId,
        image: Digest,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let all = self.cluster.nodes.fsm_hosts();
        self.image_here(image, &all).await?;
        let stage = request::StageImage {
            image,
            from: self.cluster.node,
        };
        let nodes = self.placed_voters(group).unwrap_or(all);
        let asked = self
            .peers
            .broadcast(&nodes, stage, deadline, |_| false)
            .await;
        let asked = asked.map_err(|(_, failure)| failure)?;
        for reason in self.check_copies(asked, Some(group), &format!("the upload {image}"))? {
            warn!(
                target: LOG_TARGET, %image, reason,
                "a node has no copy of the upload, and will fetch it after reconnecting"
            );
        }
        Ok(())
    }

    /// Returns the voters of an fsm that runs on only some nodes. Other nodes would discard an image that none of their
    /// logs refer to.
    ///
    /// Returns `None` if a witness votes, because the fsm can then commit without a majority of the nodes that store
    /// images.
    fn placed_voters(&self, group: GroupId) -> Option<Vec<NodeId>> {
        let (directory, status) = (self.cluster.directory(), self.cluster.workers.get(group)?);
        let is_placed = directory.fsm_of(group)?.1.placement != Placement::All;
        let set = &status.configuration;
        let voters: Vec<_> = set.voters.iter().map(|voter| voter.node).collect();
        (is_placed && set.witnesses.is_empty() && voters.contains(&self.cluster.node))
            .then_some(voters)
    }

    async fn fetch_image(&self, source: NodeId, image: Digest) -> Result<SnapshotInfo, FetchError> {
        let wanted = Bulk::Image { digest: image };
        let mut reader = self.peers.fetch(source, &wanted).await?;
        let failed = |failure: Failure| FetchError::Failed(failure.to_string());
        let length = reader.length();
        self.check_image_size(length, self.max_row_bytes(), highest("key_bytes"))
            .map_err(failed)?;
        // Resume any earlier attempt, because a large image may take longer than one request from the leader.
        let files = self.files.clone();
        let stored_bytes = blocking(move || files.add_to_image(&image, 0, &[])).await;
        let mut offset = stored_bytes.map_err(FetchError::Failed)?.min(length);
        self.room
            .check(length - offset, 0)
            .map_err(|e| failed(e.into()))?;
        reader.resume_at(offset).await?;
        while let Some(bytes) = reader.read().await? {
            let after = offset + bytes.len() as u64;
            let (files, uses) = (self.files.clone(), Arc::clone(&self.uses));
            let added = blocking(move || {
                uses.record_use(Attachment::Image(image));
                files.add_to_image(&image, offset, &bytes)
            });
            let here = added.await.map_err(FetchError::Failed)?;
            if here < after {
                let reason = "what was here of it has gone meanwhile";
                return Err(FetchError::Failed(reason.into()));
            }
            offset = after;
        }
        self.finish_image(image).await.map_err(failed)
    }
}

/// Returns the maximum size of an image with `state` bytes of state.
fn max_image_bytes(state: u64) -> u64 {
    state
        .saturating_add(state / BYTES_PER_HEADER_BYTE)
        .saturating_add(METADATA_BYTES)
}

/// Converts an error from completing an upload. Local disk errors are reported as internal, not as a bad upload.
fn finish_error(image: Digest, error: &TransferError) -> Failure {
    match error {
        TransferError::File(SnapshotError::Missing { .. }) => {
            let detail = format!("nothing of the upload {image} is on this node: send it first");
            Failure::not_applied(Code::NotFound, detail)
        }
        TransferError::File(SnapshotError::Damaged { .. }) => {
            Failure::not_applied(Code::DigestMismatch, error.to_string())
        }
        _ => internal(error.to_string()),
    }
}

fn internal(reason: String) -> Failure {
    Failure::not_applied(Code::Internal, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_fails_is_no_fault_of_the_upload() {
        let code = |error| finish_error(Digest([7; 32]), &TransferError::File(error)).code();
        let damaged = SnapshotError::Damaged {
            file: "upload".into(),
            reason: "its digest does not match".into(),
        };
        assert_eq!(code(damaged), Code::DigestMismatch);
        let failed = SnapshotError::Io {
            context: "naming it".into(),
            source: std::io::ErrorKind::StorageFull.into(),
        };
        assert_eq!(code(failed), Code::Internal);
    }
}
