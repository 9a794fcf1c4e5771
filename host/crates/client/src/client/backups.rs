//! Requests for the backup schedule, and the low-level requests that backups and restores use.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{self, Stream};
use http::Method;
use http_body_util::BodyExt as _;
use serde::de::DeserializeOwned;
use sha2::{Digest as _, Sha256};
use tokio::time::timeout;

use super::send::Call;
use super::{Client, ClientError, fsm_path};
use crate::{BackupOf, BackupSchedule, BackupStatus, DigestHex, PluginInfo, check_fsm_name};

pub(super) const SCHEDULE: &str = "/v1/backups/schedule";

impl Client {
    /// Returns the backup schedule and its recent runs. Works without a leader.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn backup_status(&self) -> Result<BackupStatus, ClientError> {
        self.get("/v1/backups".into()).await
    }

    /// Sets the schedule for automatic backups. The first backup starts immediately.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]; `BadRequest` if the contacted node cannot use the location or the key.
    pub async fn set_backup_schedule(
        &self,
        schedule: &BackupSchedule,
    ) -> Result<BackupStatus, ClientError> {
        self.send_json_within(
            self.inner.admin_timeout,
            Method::PUT,
            SCHEDULE.into(),
            schedule,
        )
        .await
    }

    /// Removes the backup schedule. Existing backups are kept.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn end_backup_schedule(&self) -> Result<BackupStatus, ClientError> {
        self.send(&self.repeatable(Method::DELETE, SCHEDULE.into()))
            .await?
            .json()
    }

    /// Starts a scheduled backup now, without waiting for it to complete.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]; `Conflict` without a schedule.
    pub async fn run_backup_schedule(&self) -> Result<BackupStatus, ClientError> {
        self.send(&self.repeatable(Method::POST, "/v1/backups/run".into()))
            .await?
            .json()
    }

    /// Fetches the metadata for a backup, which is everything except fsm states and plugin files. The response has the
    /// format of `Inventory` in the crate `coracle-backup`.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn backup_inventory<T: DeserializeOwned>(
        &self,
        of: &BackupOf,
    ) -> Result<T, ClientError> {
        let mut call = self.repeatable(Method::POST, "/v1/backups/inventory".into());
        let body =
            serde_json::to_vec(of).map_err(|error| ClientError::Request(error.to_string()))?;
        (call.body, call.read_only) = (body.into(), true);
        call.set_header("content-type", "application/json")?;
        self.send(&call).await?.json()
    }

    /// Streams the current state of an fsm as backup pieces. If the connection fails, the stream ends without the piece
    /// that marks the end.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]. The request is sent to the node that last responded, and is not retried.
    pub async fn backup_state(
        &self,
        fsm: &str,
    ) -> Result<impl Stream<Item = Bytes> + use<>, ClientError> {
        self.pieces(fsm, None).await
    }

    /// Streams the states of `fsm` and the `linked` fsms, in that order. The states form a consistent cut: they agree
    /// about every message between the fsms.
    ///
    /// # Errors
    ///
    /// As for [`backup_state`](Self::backup_state).
    pub async fn backup_cut(
        &self,
        fsm: &str,
        linked: &[String],
    ) -> Result<impl Stream<Item = Bytes> + use<>, ClientError> {
        self.pieces(fsm, Some(linked)).await
    }

    async fn pieces(
        &self,
        fsm: &str,
        linked: Option<&[String]>,
    ) -> Result<impl Stream<Item = Bytes> + use<>, ClientError> {
        let limit = self.inner.admin_timeout;
        let mut call = Call::new(Method::POST, fsm_path(fsm, "/backup")?, limit);
        if let Some(linked) = linked {
            call.set_json(&serde_json::json!({ "linked": linked }))?;
        }
        let body = self.open(&call).await?;
        Ok(stream::unfold(body, move |mut body| async move {
            let frame = timeout(limit, body.frame()).await.ok()??.ok()?;
            Some((frame.into_data().ok()?, body))
        }))
    }

    /// Uploads a plugin for a single tenant, as if with that tenant's token.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]. A node whose release predates backups makes the plugin available to all tenants.
    pub async fn put_plugin_for(
        &self,
        tenant: &str,
        plugin: Bytes,
    ) -> Result<PluginInfo, ClientError> {
        check_fsm_name(tenant).map_err(|error| ClientError::Request(error.to_string()))?;
        let digest = DigestHex(Sha256::digest(&plugin).into());
        self.upload(plugin, (digest, Some(tenant)), Arc::new(drop))
            .await
    }

    /// Records a public key as a signer of a plugin without verifying a signature, for restoring a backup. Requires a
    /// cluster admin.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn restore_signer(
        &self,
        plugin: DigestHex,
        signer: [u8; 32],
    ) -> Result<PluginInfo, ClientError> {
        let path = format!("/v1/plugins/{plugin}/signers/{}", DigestHex(signer));
        self.send(&self.repeatable(Method::PUT, path)).await?.json()
    }

    fn repeatable(&self, method: Method, path: String) -> Call {
        let mut call = Call::new(method, path, self.inner.timeout);
        call.repeatable = true;
        call
    }
}
