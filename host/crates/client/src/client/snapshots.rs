//! Requests to download, upload and restore snapshots. Transfers use parts, because a snapshot may not fit in memory.
//! Uploads use the old path `/v1/images`, which every release serves.

use bytes::Bytes;
use http::Method;
use serde::Serialize;

use super::send::Call;
use super::{Client, ClientError, fsm_path};
use crate::snapshots::{
    Restore, Restored, SNAPSHOT_PART_BYTES, SnapshotInfo, SnapshotList, UploadReceived,
};
use crate::{CreateFsm, DigestHex, FsmInfo, Removed, time_for_bytes};

impl Client {
    /// Lists an fsm's snapshots on the first node that responds.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn snapshots(&self, fsm: &str) -> Result<SnapshotList, ClientError> {
        self.get(fsm_path(fsm, "/snapshots")?).await
    }

    /// Returns the size and digest of the file that downloading `listed` produces.
    ///
    /// For an fsm with tables, these may differ from the listed values, and the node needs time to write the file.
    ///
    /// # Errors
    ///
    /// As for [`snapshot_part`](Self::snapshot_part).
    pub async fn snapshot_file(
        &self,
        fsm: &str,
        listed: &SnapshotInfo,
    ) -> Result<SnapshotInfo, ClientError> {
        let path = fsm_path(fsm, &format!("/snapshots/{}", listed.index))?;
        let mut call = self.sized(Method::GET, path, listed.bytes);
        (call.repeatable, call.read_only, call.long) = (true, true, true);
        call.set_header("range", "bytes=0-0")?;
        let headers = self.send(&call).await?.headers;
        let text = |name| headers.get(name)?.to_str().ok();
        let digest = text("etag").and_then(|etag| etag.split('"').nth(1)?.parse().ok());
        let bytes = text("content-range").and_then(|range| range.split_once('/')?.1.parse().ok());
        // A proxy may strip these headers. The fallback is safe, because the node rejects parts with a wrong digest.
        let (digest, bytes) = digest.zip(bytes).unwrap_or((listed.digest, listed.bytes));
        Ok(SnapshotInfo {
            bytes,
            digest,
            ..listed.clone()
        })
    }

    /// Fetches the part of a [snapshot file](Self::snapshot_file) that starts at `offset`. Returns no bytes at the end
    /// of the file.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]; `NotFound` if the node has deleted the snapshot.
    pub async fn snapshot_part(
        &self,
        fsm: &str,
        snapshot: &SnapshotInfo,
        offset: u64,
    ) -> Result<Bytes, ClientError> {
        if offset >= snapshot.bytes {
            return Ok(Bytes::new());
        }
        let path = fsm_path(fsm, &format!("/snapshots/{}", snapshot.index))?;
        let mut call = Call::new(Method::GET, path, self.inner.timeout);
        call.repeatable = true;
        call.read_only = true;
        let last = (offset + SNAPSHOT_PART_BYTES as u64).min(snapshot.bytes) - 1;
        call.set_header("range", &format!("bytes={offset}-{last}"))?;
        call.set_header("if-match", &format!("\"{}\"", snapshot.digest))?;
        Ok(self.send(&call).await?.body)
    }

    /// Fetches a page of committed log entries in the format of `coracle log --save`.
    ///
    /// The page starts at the index `from`, or at the oldest retained entry if `from` is 0. The node chooses the page
    /// size, and returns no entries at the end of the log.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]; `NotFound` if the node no longer has the entry `from`.
    pub async fn entries(&self, fsm: &str, from: u64) -> Result<Bytes, ClientError> {
        self.fetch(fsm_path(fsm, &format!("/log/{from}"))?).await
    }

    /// Downloads a plugin's WebAssembly component.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn plugin_file(&self, plugin: DigestHex) -> Result<Bytes, ClientError> {
        self.fetch(format!("/v1/plugins/{plugin}/file")).await
    }

    async fn fetch(&self, path: String) -> Result<Bytes, ClientError> {
        let mut call = Call::new(Method::GET, path, self.inner.timeout);
        call.repeatable = true;
        call.read_only = true;
        Ok(self.send(&call).await?.body)
    }

    /// Uploads a part of a snapshot file. `upload` is the digest in the file's trailer.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn put_upload_part(
        &self,
        upload: DigestHex,
        offset: u64,
        part: Bytes,
    ) -> Result<UploadReceived, ClientError> {
        let path = format!("/v1/images/{upload}/{offset}");
        let mut call = Call::new(Method::PUT, path, self.inner.timeout);
        call.body = part;
        call.repeatable = true;
        self.send(&call).await?.json()
    }

    /// Completes an upload, which is then verified.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn finish_upload(&self, upload: DigestHex) -> Result<UploadReceived, ClientError> {
        self.finish_upload_sized(upload, 0).await
    }

    /// Like [`finish_upload`](Self::finish_upload), but [extends the timeout](time_for_bytes) for an upload of size
    /// `bytes`.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn finish_upload_sized(
        &self,
        upload: DigestHex,
        bytes: u64,
    ) -> Result<UploadReceived, ClientError> {
        let mut call = self.sized(Method::POST, format!("/v1/images/{upload}"), bytes);
        call.repeatable = true;
        self.send(&call).await?.json()
    }

    /// Creates an fsm whose log starts above `index`, so that fencing tokens keep increasing after a
    /// [restore](Self::restore).
    ///
    /// Pass the snapshot's [index](SnapshotInfo::index), or the highest index that the original fsm may have issued
    /// since.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]. Fails while any node runs a release without this option: with `BadRequest` from such a
    /// node, and with `Conflict` from other nodes.
    pub async fn create_fsm_above(
        &self,
        name: &str,
        spec: &CreateFsm,
        index: u64,
    ) -> Result<FsmInfo, ClientError> {
        self.create_above(name, spec, index, false).await
    }

    /// Like [`create_fsm_above`](Self::create_fsm_above), but the fsm serves no requests until it is
    /// [restored](Self::restore). Clients therefore cannot use the empty state.
    ///
    /// # Errors
    ///
    /// As for [`create_fsm_above`](Self::create_fsm_above). All nodes must be reachable the first time that a cluster
    /// uses this option.
    pub async fn create_fsm_for_restore(
        &self,
        name: &str,
        spec: &CreateFsm,
        index: u64,
    ) -> Result<FsmInfo, ClientError> {
        self.create_above(name, spec, index, true).await
    }

    async fn create_above(
        &self,
        name: &str,
        spec: &CreateFsm,
        index: u64,
        for_restore: bool,
    ) -> Result<FsmInfo, ClientError> {
        #[derive(Serialize)]
        struct Body<'a> {
            #[serde(flatten)]
            spec: &'a CreateFsm,
            index_above: u64,
            /// Omitted if false, because earlier releases reject the field.
            #[serde(skip_serializing_if = "std::ops::Not::not")]
            for_restore: bool,
        }
        let (limit, body) = (
            self.inner.admin_timeout,
            Body {
                spec,
                index_above: index,
                for_restore,
            },
        );
        self.send_json_within(limit, Method::PUT, fsm_path(name, "")?, &body)
            .await
    }

    /// Replaces an fsm's state with an uploaded snapshot, and waits until the leader has restored it.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn restore(&self, fsm: &str, restore: Restore) -> Result<Restored, ClientError> {
        self.restore_sized(fsm, restore, 0).await
    }

    /// Like [`restore`](Self::restore), but [extends the timeout](time_for_bytes) for an upload of size `bytes`.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn restore_sized(
        &self,
        fsm: &str,
        restore: Restore,
        bytes: u64,
    ) -> Result<Restored, ClientError> {
        let mut call = self.sized(Method::POST, fsm_path(fsm, "/restore")?, bytes);
        call.set_json(&restore)?;
        self.send(&call).await?.json()
    }

    /// Like [`restore_sized`](Self::restore_sized), but only if the fsm still has the [group id](FsmInfo::group)
    /// `group`, and so was not removed and created again.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]; `Conflict` if the group differs, and `BadRequest` from a node of an earlier release.
    pub async fn restore_group(
        &self,
        fsm: &str,
        group: u64,
        restore: Restore,
        bytes: u64,
    ) -> Result<Restored, ClientError> {
        let mut call = self.sized(Method::POST, fsm_path(fsm, "/restore")?, bytes);
        let Restore { image, fresh } = restore;
        call.set_json(&serde_json::json!({ "image": image, "fresh": fresh, "group": group }))?;
        self.send(&call).await?.json()
    }

    /// Removes an fsm that was [created for a restore](Self::create_fsm_for_restore) and has not been restored yet.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]; `Conflict` if the fsm has a state or links, or a node runs an earlier release.
    pub async fn cancel_restore(&self, fsm: &str) -> Result<Removed, ClientError> {
        self.remove_at(fsm, "/restore").await
    }

    fn sized(&self, method: Method, path: String, bytes: u64) -> Call {
        let mut call = Call::new(
            method,
            path,
            self.inner.admin_timeout + time_for_bytes(bytes),
        );
        call.has_scaled_timeout = true;
        call
    }
}
