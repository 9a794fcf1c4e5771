//! Streams an fsm's state from a backup to a node in snapshot format, without a temporary file.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use coracle_client::{Client, DigestHex, PROXY_BODY_BYTES};
use coracle_log::SnapshotStream;
use futures_util::TryStreamExt as _;

use super::plan::Job;
use crate::Failure;
use crate::progress::{Progress, Unit};
use crate::upload::upload_to_one_node;
use coracle_node::backup::saved::{Saved, SavedFsm};

/// How often completed uploads are renewed. A node discards an upload that nobody has used for 20 minutes.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5 * 60);

/// The uploads of one restore, keyed by the name of the target fsm.
#[derive(Debug, Default)]
pub(super) struct Uploads<'a>(BTreeMap<&'a str, Upload>);

#[derive(Debug)]
struct Upload {
    digest: DigestHex,
    /// A node has the whole upload, and the restore still needs it.
    is_staged: AtomicBool,
}

impl<'a> Uploads<'a> {
    /// Reads and checks all of a state, and computes the digest of its upload.
    pub(super) async fn add(
        &mut self,
        saved: &Saved,
        job: &Job<'a>,
        progress: &Progress,
    ) -> Result<(), Failure> {
        let digest = stream_parts(saved, job.saved, progress, async |_| Ok(())).await?;
        self.0.insert(
            job.fsm,
            Upload {
                digest,
                is_staged: AtomicBool::new(false),
            },
        );
        Ok(())
    }

    pub(super) fn digest_of(&self, job: &Job<'_>) -> DigestHex {
        self.0[job.fsm].digest
    }

    /// Uploads a state, unless a node has it already.
    pub(super) async fn stage(
        &self,
        client: &Client,
        saved: &Saved,
        job: &Job<'_>,
    ) -> Result<(), Failure> {
        let upload = &self.0[job.fsm];
        // The node that has the upload may have failed since.
        if !upload.is_staged.load(Ordering::Relaxed)
            || client.finish_upload(upload.digest).await.is_err()
        {
            upload_state(client, saved, (job.saved_as, job.saved), upload.digest).await?;
        }
        upload.is_staged.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Lets the upload of a finished job expire.
    pub(super) fn release(&self, job: &Job<'_>) {
        if let Some(upload) = self.0.get(job.fsm) {
            upload.is_staged.store(false, Ordering::Relaxed);
        }
    }

    /// Keeps the staged uploads from expiring, for as long as it is polled.
    pub(super) async fn keep_alive(&self, client: &Client) -> Infallible {
        loop {
            tokio::time::sleep(RENEWAL_INTERVAL).await;
            for upload in self.0.values() {
                if upload.is_staged.load(Ordering::Relaxed) {
                    // Ignore errors, because an expired upload is sent again before its restore.
                    let _renewed = client.finish_upload(upload.digest).await;
                }
            }
        }
    }
}

/// Uploads a state, skipping the parts that the node has already received.
async fn upload_state(
    client: &Client,
    saved: &Saved,
    (name, fsm): (&str, &SavedFsm),
    upload: DigestHex,
) -> Result<(), Failure> {
    let send_all = async || {
        let progress = Progress::new(
            format!("uploading {name}"),
            Unit::Bytes,
            Some(fsm.chunks.bytes),
        );
        let (mut offset, mut received) = (0, 0);
        let send = async |part: Bytes| {
            let end = offset + part.len() as u64;
            // `received` is the number of bytes that the node has, so only the part at that offset is needed next.
            if (offset..end).contains(&received) {
                received = client.put_upload_part(upload, offset, part).await?.received;
            }
            offset = end;
            Ok(())
        };
        stream_parts(saved, fsm, &progress, send).await?;
        progress.finish();
        Ok((received >= offset).then_some(offset))
    };
    upload_to_one_node(client, upload, send_all).await
}

async fn stream_parts(
    saved: &Saved,
    fsm: &SavedFsm,
    progress: &Progress,
    mut on_part: impl AsyncFnMut(Bytes) -> Result<(), Failure>,
) -> Result<DigestHex, Failure> {
    let (header, mut buffer, mut sections) = (&fsm.header, Vec::new(), saved.sections(fsm));
    let mut file = SnapshotStream::begin(header.group, header.last, &header.encode(), &mut buffer);
    while let Some((section, bytes)) = sections.try_next().await? {
        file.add(section, &bytes, &mut buffer);
        progress.add(bytes.len() as u64);
        while buffer.len() >= PROXY_BODY_BYTES {
            on_part(Bytes::copy_from_slice(
                buffer.drain(..PROXY_BODY_BYTES).as_slice(),
            ))
            .await?;
        }
    }
    let digest = file.finish(&mut buffer);
    for part in buffer.chunks(PROXY_BODY_BYTES) {
        on_part(Bytes::copy_from_slice(part)).await?;
    }
    Ok(DigestHex(digest.0))
}
