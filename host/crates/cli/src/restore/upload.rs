//! The state of an fsm on its way from a backup to a node, as a snapshot file that lies nowhere between.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use coracle_client::{Client, DigestHex, PROXY_BODY_BYTES};
use coracle_log::SnapshotStream;
use futures_util::TryStreamExt as _;

use super::plan::Job;
use crate::Failure;
use crate::progress::{Progress, Unit};
use crate::upload::to_one_node;
use coracle_node::backup::saved::{Saved, SavedFsm};

/// How often completed uploads are renewed. A node discards an upload that nobody has used for 20 minutes.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5 * 60);

/// The digest of each state's upload, by the name of the fsm that gets it.
pub(super) type Uploads<'a> = BTreeMap<&'a str, DigestHex>;

/// Reads and checks all of a state. Answers the name of its upload.
pub(super) async fn digest(
    saved: &Saved,
    fsm: &SavedFsm,
    progress: &Progress,
) -> Result<DigestHex, Failure> {
    parts(saved, fsm, progress, async |_| Ok(())).await
}

/// Uploads the states of a cut, and keeps the earlier ones from expiring meanwhile.
pub(super) async fn bring_all(
    client: &Client,
    saved: &Saved,
    jobs: &[&Job<'_>],
    uploads: &Uploads<'_>,
) -> Result<(), Failure> {
    let mut renewals = tokio::time::interval(RENEWAL_INTERVAL);
    renewals.reset();
    for (done, job) in jobs.iter().enumerate() {
        let mut brought = std::pin::pin!(bring(
            client,
            saved,
            (job.saved_as, job.saved),
            uploads[job.fsm]
        ));
        loop {
            tokio::select! {
                result = &mut brought => break result?,
                _ = renewals.tick() => renew(client, &jobs[..done], uploads).await,
            }
        }
    }
    Ok(())
}

async fn renew(client: &Client, jobs: &[&Job<'_>], uploads: &Uploads<'_>) {
    for job in jobs {
        // Another node may have the upload. If none has, the restore is refused before it changes anything.
        let _renewed = client.finish_upload(uploads[job.fsm]).await;
    }
}

/// Goes on from what the node has of it.
async fn bring(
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
            if (offset..end).contains(&received) {
                received = client.put_upload_part(upload, offset, part).await?.received;
            }
            offset = end;
            Ok(())
        };
        parts(saved, fsm, &progress, send).await?;
        progress.finish();
        Ok((received >= offset).then_some(offset))
    };
    to_one_node(client, upload, send_all).await
}

async fn parts(
    saved: &Saved,
    fsm: &SavedFsm,
    progress: &Progress,
    mut take: impl AsyncFnMut(Bytes) -> Result<(), Failure>,
) -> Result<DigestHex, Failure> {
    let (header, mut made, mut sections) = (&fsm.header, Vec::new(), saved.sections(fsm));
    let mut file = SnapshotStream::begin(header.group, header.last, &header.encode(), &mut made);
    while let Some((section, bytes)) = sections.try_next().await? {
        file.add(section, &bytes, &mut made);
        progress.add(bytes.len() as u64);
        while made.len() >= PROXY_BODY_BYTES {
            take(Bytes::copy_from_slice(
                made.drain(..PROXY_BODY_BYTES).as_slice(),
            ))
            .await?;
        }
    }
    let digest = file.finish(&mut made);
    for part in made.chunks(PROXY_BODY_BYTES) {
        take(Bytes::copy_from_slice(part)).await?;
    }
    Ok(DigestHex(digest.0))
}
