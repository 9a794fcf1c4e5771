//! Records which tenants own an upload.
//!
//! A tenant becomes an owner by sending the whole file, even if the node has the file already. Each tenant sends to
//! its own temporary file, so a digest neither reveals nor disturbs the upload of another tenant. Only the node that
//! received the file has the record, and the other nodes ask for it.

use std::convert::Infallible;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use coracle_client::{Code, DigestHex};
use coracle_contract::Digest;
use coracle_driver::features::Feature;
use coracle_driver::payload::Attachment;
use coracle_driver::{Disk, Hasher, SnapshotError};
use coracle_log::{SnapshotFiles, SnapshotInfo};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Duration, Instant};

use crate::server::artifacts::uses::ArtifactTracker;
use crate::server::artifacts::{ArtifactStore, FetchError, fetch_failed_everywhere};
use crate::server::rpc::{Failure, request};

/// In the data directory: an empty file `DIGEST.OWNER` for each owner of an upload. An owner is a tenant's key.
const FOLDER: &str = "upload-owners";

/// The timeout for asking a peer for an ownership record.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The owners of the uploads that this node has received. All methods block on the disk.
#[derive(Debug, Clone)]
pub(super) struct UploadOwners {
    disk: Arc<dyn Disk>,
    files: SnapshotFiles,
    uses: Arc<ArtifactTracker>,
}

impl UploadOwners {
    /// Counts the uploads of an earlier run toward the quotas of their owners.
    pub(super) fn open(
        disk: Arc<dyn Disk>,
        files: SnapshotFiles,
        uses: Arc<ArtifactTracker>,
    ) -> io::Result<Self> {
        let owners = Self { disk, files, uses };
        for (upload, owner) in owners.records()? {
            match owners.files.image(&upload) {
                Ok(file) => owners.charge(&file, &owner),
                Err(_) => owners.disk.remove(&record_path(upload, &owner))?,
            }
        }
        Ok(owners)
    }

    /// The name under which the node stores the parts that an owner sends.
    pub(super) fn destination(&self, upload: Digest, owner: &str) -> Digest {
        if self.owns(upload, owner) {
            upload
        } else {
            Hasher::digest(&[FOLDER.as_bytes(), &upload.0, owner.as_bytes()])
        }
    }

    /// Verifies the parts that an owner has sent, and records the ownership durably.
    pub(super) fn finish(
        &self,
        upload: Digest,
        owner: &str,
    ) -> Result<SnapshotInfo, SnapshotError> {
        let parts = self.destination(upload, owner);
        self.uses.record_use(Attachment::Image(upload));
        if parts == upload {
            return self.files.verify_or_remove_image(&upload);
        }
        // Record the ownership before the temporary file is renamed. A concurrent request that no longer finds the
        // temporary file then sees that the tenant owns the finished upload.
        let finished = self
            .files
            .finish_image_from(&parts, &upload, || self.record(upload, owner));
        self.uses.release(Attachment::Image(parts));
        match finished {
            Err(_) if self.owns(upload, owner) => self.files.image(&upload),
            finished => finished.inspect(|file| self.charge(file, owner)),
        }
    }

    /// Removes the records of an upload that is being discarded.
    pub(super) fn forget(&self, upload: Digest) -> io::Result<()> {
        let mut records = self
            .records()?
            .into_iter()
            .filter(|(digest, _)| *digest == upload);
        records.try_for_each(|(_, owner)| self.disk.remove(&record_path(upload, &owner)))
    }

    fn owns(&self, upload: Digest, owner: &str) -> bool {
        self.disk.open(&record_path(upload, owner), false).is_ok() && self.files.has_image(&upload)
    }

    fn record(&self, upload: Digest, owner: &str) -> io::Result<()> {
        self.disk.create_dir(Path::new(FOLDER))?;
        self.disk.open(&record_path(upload, owner), true)?;
        self.disk.sync_dir(Path::new(FOLDER))
    }

    fn charge(&self, file: &SnapshotInfo, owner: &str) {
        let Ok(()) =
            self.uses
                .record_upload(Attachment::Image(file.digest), owner, file.bytes, |_| {
                    Ok::<_, Infallible>(())
                });
    }

    fn records(&self) -> io::Result<Vec<(Digest, String)>> {
        let parse = |path: PathBuf| {
            let (digest, owner) = path.file_name()?.to_str()?.split_once('.')?;
            Some((
                Digest(digest.parse::<DigestHex>().ok()?.0),
                owner.to_owned(),
            ))
        };
        Ok(self
            .disk
            .list(Path::new(FOLDER))?
            .into_iter()
            .filter_map(parse)
            .collect())
    }
}

fn record_path(upload: Digest, owner: &str) -> PathBuf {
    Path::new(FOLDER).join(format!("{upload}.{owner}"))
}

impl ArtifactStore {
    /// Refuses an upload that the caller's tenant has not sent, exactly as if the upload did not exist.
    ///
    /// A caller without a tenant may use every upload, since that caller can also download every state.
    pub(crate) async fn check_upload_owner(
        &self,
        tenant: Option<&str>,
        upload: Digest,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let Some(tenant) = tenant else {
            return Ok(());
        };
        let ownership_query = request::OwnsUpload {
            upload,
            owner: self.cluster.directory().tenant_key(tenant),
        };
        if self
            .check_upload_owner_here(ownership_query.clone())
            .await
            .is_ok()
        {
            return Ok(());
        }
        let nodes = Vec::from_iter(self.others(&self.cluster.nodes.serving()));
        let is_older = |node: &_| {
            let introduction = self.peers.introduction(*node);
            introduction.is_some_and(|peer| !peer.features.contains(Feature::Operations.name()))
        };
        // A node of an earlier release records no owners, and would accept this restore itself.
        if nodes.iter().any(is_older) {
            return Ok(());
        }
        let deadline = deadline.min(Instant::now() + ANSWER_TIMEOUT);
        let mut answers = FuturesUnordered::new();
        for node in nodes {
            let ownership_query = ownership_query.clone();
            answers.push(async move {
                (
                    node,
                    self.peers.request(node, ownership_query, deadline).await,
                )
            });
        }
        let mut tried = Vec::new();
        while let Some((node, answer)) = answers.next().await {
            let reason = match answer {
                Ok(()) => return Ok(()),
                Err(failure) if failure.code() == Code::NotFound => {
                    FetchError::Refused(failure.to_string())
                }
                Err(failure) => FetchError::Failed(failure.to_string()),
            };
            tried.push((node, reason));
        }
        Err(fetch_failed_everywhere(
            format!("upload {upload} of tenant {tenant}"),
            &tried,
        ))
    }

    /// Succeeds if the owner has sent the upload to this node.
    pub(crate) async fn check_upload_owner_here(
        &self,
        ownership_query: request::OwnsUpload,
    ) -> Result<(), Failure> {
        let owners = self.upload_owners.clone();
        match tokio::task::spawn_blocking(move || {
            owners.owns(ownership_query.upload, &ownership_query.owner)
        })
        .await
        {
            Ok(true) => Ok(()),
            Ok(false) => Err(Failure::not_applied(
                Code::NotFound,
                "the tenant has not sent this upload",
            )),
            Err(error) => Err(Failure::not_applied(Code::Internal, error.to_string())),
        }
    }
}
