//! Requests that report whether an fsm's state can be saved and restored unchanged.

use http::Method;

use super::send::Call;
use super::{Client, ClientError, fsm_path};
use crate::{
    Checked, DigestHex, Snapshotted, StatusReport, TakeSnapshot, Upgrade, Upgraded, Verification,
};

impl Client {
    /// Performs an [`upgrade`](Self::upgrade), and also returns the result of its dry run. `force` skips the dry run.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn upgrade_checked(
        &self,
        name: &str,
        plugin: DigestHex,
        force: bool,
    ) -> Result<Checked<Upgraded>, ClientError> {
        let path = path_with_force(name, "/upgrade", force)?;
        self.send_upgrade(name, plugin, path, &Upgrade { plugin })
            .await
    }

    /// Like [`upgrade_checked`](Self::upgrade_checked), and drops the timers whose method the new plugin lacks. Any
    /// other upgrade is refused if it removes the method of a timer.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn upgrade_dropping_timers(
        &self,
        name: &str,
        plugin: DigestHex,
        force: bool,
    ) -> Result<Checked<Upgraded>, ClientError> {
        let path = path_with_force(name, "/upgrade", force)?;
        let body = serde_json::json!({ "plugin": plugin, "drop_timers": true });
        self.send_upgrade(name, plugin, path, &body).await
    }

    /// Performs an [`export`](Self::export), and also returns whether the state was verified. `force` skips the
    /// verification.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn export_checked(
        &self,
        name: &str,
        force: bool,
    ) -> Result<Checked<Snapshotted>, ClientError> {
        let (limit, path) = (
            self.inner.admin_timeout,
            path_with_force(name, "/snapshot", force)?,
        );
        self.send_json_within(limit, Method::POST, path, &TakeSnapshot { export: true })
            .await
    }

    /// Test-restores a node's snapshot at the log index `index`, without affecting the running fsm.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]; `RestoreFailed` if the state cannot be restored unchanged.
    pub async fn verify_snapshot(
        &self,
        fsm: &str,
        index: u64,
    ) -> Result<Verification, ClientError> {
        let path = fsm_path(fsm, &format!("/snapshots/{index}/verify"))?;
        let mut call = Call::new(Method::POST, path, self.inner.admin_timeout);
        (call.repeatable, call.read_only, call.long) = (true, true, true);
        self.send(&call).await?.json()
    }

    /// Returns the [`status`](Self::status) with further diagnostics, such as the fsms that cannot be exported.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn status_report(&self) -> Result<StatusReport, ClientError> {
        self.get("/v1/status".into()).await
    }
}

fn path_with_force(fsm: &str, rest: &str, force: bool) -> Result<String, ClientError> {
    Ok(fsm_path(fsm, rest)? + if force { "?force=true" } else { "" })
}
