//! Exports and upgrades with what the node has found of the state.

use http::Method;

use super::send::Call;
use super::{Client, ClientError, fsm_path};
use crate::{
    Checked, DigestHex, Snapshotted, StatusReport, TakeSnapshot, Upgrade, Upgraded, Verification,
};

impl Client {
    /// [`upgrade`](Self::upgrade), with what its rehearsal has shown. With `force` there is none.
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
        let path = forced(name, "/upgrade", force)?;
        self.send_upgrade(name, plugin, path, &Upgrade { plugin })
            .await
    }

    /// [`export`](Self::export), with whether the state is verified. With `force` nobody tries that.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn export_checked(
        &self,
        name: &str,
        force: bool,
    ) -> Result<Checked<Snapshotted>, ClientError> {
        let (limit, path) = (self.inner.admin_timeout, forced(name, "/snapshot", force)?);
        self.send_json_within(limit, Method::POST, path, &TakeSnapshot { export: true })
            .await
    }

    /// Has a node restore the snapshot that it has of this log index, beside the fsm.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]; `RestoreFailed` if the state does not come back.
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

    /// [`status`](Self::status), with the fsms that cannot be exported.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn status_report(&self) -> Result<StatusReport, ClientError> {
        self.get("/v1/status".into()).await
    }
}

fn forced(fsm: &str, rest: &str, force: bool) -> Result<String, ClientError> {
    Ok(fsm_path(fsm, rest)? + if force { "?force=true" } else { "" })
}
