//! Snapshots: taken, fetched and uploaded in parts, because they may be larger than the memory. Uploads go to their former
//! path, which nodes of every release serve.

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
    /// Lists the snapshots of an fsm that the first node that answers has.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn snapshots(&self, fsm: &str) -> Result<SnapshotList, ClientError> {
        self.get(fsm_path(fsm, "/snapshots")?).await
    }

    /// The file that a listed snapshot is downloaded as. With tables it may have another length and digest, and the node
    /// then takes a while to write it.
    ///
    /// # Errors
    ///
    /// As of [`snapshot_part`](Self::snapshot_part).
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
        let digest = text("etag").and_then(|it| it.split('"').nth(1)?.parse().ok());
        let bytes = text("content-range").and_then(|it| it.split_once('/')?.1.parse().ok());
        // If a proxy has dropped them, the node still refuses the parts of another file.
        let (digest, bytes) = digest.zip(bytes).unwrap_or((listed.digest, listed.bytes));
        Ok(SnapshotInfo {
            bytes,
            digest,
            ..listed.clone()
        })
    }

    /// Fetches a part of [the file of a snapshot](Self::snapshot_file), from `offset`; empty at its end.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]; `NotFound` if the node does not keep the snapshot any more.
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

    /// Fetches committed entries of an fsm's log, recorded as `coracle log --save` keeps them: from this one on, or
    /// from the first that the node still has if it is 0. As many as the node sends at once; none at the end.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]; `NotFound` if the node does not have that entry any more.
    pub async fn entries(&self, fsm: &str, from: u64) -> Result<Bytes, ClientError> {
        self.fetch(fsm_path(fsm, &format!("/log/{from}"))?).await
    }

    /// Fetches the component of a plugin.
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

    /// Uploads a part of a saved snapshot. The digest in its trailer names the upload.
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

    /// Like [`finish_upload`](Self::finish_upload), with [more time](time_for_bytes) for an upload of so many bytes.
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

    /// Like [`create_fsm`](Self::create_fsm), for an fsm into which a snapshot is to be [restored](Self::restore): its log
    /// begins above `index`, so that fencing tokens go on growing. Give the snapshot's [index](SnapshotInfo::index), or the
    /// highest one that may have been handed out since.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]. Nothing is created while a node of an earlier release is in the cluster: `Conflict`, or
    /// `BadRequest` from that node itself.
    pub async fn create_fsm_above(
        &self,
        name: &str,
        spec: &CreateFsm,
        index: u64,
    ) -> Result<FsmInfo, ClientError> {
        self.create_above(name, spec, index, false).await
    }

    /// Like [`create_fsm_above`](Self::create_fsm_above), and the fsm serves nothing until a [restore](Self::restore) has given
    /// it its state. So no client can come between.
    ///
    /// # Errors
    ///
    /// As for [`create_fsm_above`](Self::create_fsm_above). The first such fsm needs all nodes up.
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
            /// Earlier releases refuse the field.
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

    /// Replaces the state of an fsm by that of an upload; returns when the leader has done it.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn restore(&self, fsm: &str, restore: Restore) -> Result<Restored, ClientError> {
        self.restore_sized(fsm, restore, 0).await
    }

    /// Like [`restore`](Self::restore), with [more time](time_for_bytes) for an upload of so many bytes.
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

    /// Removes an fsm that was [created for a restore](Self::create_fsm_for_restore), unless one has given it a state.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]. `Conflict` if it has a state or links, or a node runs an earlier release.
    pub async fn cancel_restore(&self, fsm: &str) -> Result<Removed, ClientError> {
        self.remove_at(fsm, "/restore").await
    }

    fn sized(&self, method: Method, path: String, bytes: u64) -> Call {
        let mut call = Call::new(
            method,
            path,
            self.inner.admin_timeout + time_for_bytes(bytes),
        );
        call.is_sized = true;
        call
    }
}
