//! The state of an fsm on its way from a backup to a node, as a snapshot file that lies nowhere between.

use bytes::Bytes;
use coracle_client::{Client, DigestHex, PROXY_BODY_BYTES};
use coracle_log::SnapshotStream;
use futures_util::TryStreamExt as _;

use crate::Failure;
use crate::progress::{Progress, Unit};
use crate::upload::to_one_node;
use coracle_node::backup::saved::{Saved, SavedFsm};

/// Reads and checks all of a state. Answers the name of its upload.
pub(super) async fn digest(
    saved: &Saved,
    fsm: &SavedFsm,
    progress: &Progress,
) -> Result<DigestHex, Failure> {
    parts(saved, fsm, progress, async |_| Ok(())).await
}

/// Goes on from what the node has of it.
pub(super) async fn bring(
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
