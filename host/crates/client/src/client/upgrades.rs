//! Monitors and cancels upgrades and code rollbacks that outlast a request.

use http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Duration, Instant, sleep};

use super::send::Call;
use super::{Client, ClientError, fsm_path};
use crate::{
    Checked, DigestHex, Outcome, PluginChange, RollbackPlan, RolledBack, UpgradeStatus, Upgraded,
    Verification, Way, exact_code, header,
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Sends an upgrade or a rollback, which the node abandons if the caller is interrupted during the dry run.
///
/// A change in its dry run is not pending yet. If it continued, it would take effect after a cancellation or another
/// deployment had found nothing in progress.
pub(super) async fn send_plugin_change<T: DeserializeOwned>(
    client: &Client,
    path: String,
    body: &(impl Serialize + Sync),
) -> Result<T, ClientError> {
    let mut call = Call::new(Method::POST, path, client.inner.admin_timeout);
    call.set_json(body)?;
    call.set_header(header::ABORT_ON_CLOSE, "true")?;
    client.send(&call).await?.json()
}

impl Client {
    /// Returns the progress of the upgrade or code rollback that is converting tables, and the previous result.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn upgrade_status(&self, fsm: &str) -> Result<UpgradeStatus, ClientError> {
        self.get(fsm_path(fsm, "/upgrade")?).await
    }

    /// Cancels the pending upgrade or code rollback. After a success, that operation never switches the plugin.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]; `Conflict` if no operation is pending.
    pub async fn cancel_upgrade(&self, fsm: &str) -> Result<UpgradeStatus, ClientError> {
        let path = fsm_path(fsm, "/upgrade")?;
        let call = Call::new(Method::DELETE, path, self.inner.admin_timeout);
        self.send(&call).await?.json()
    }

    /// Sends an upgrade request, and waits until the fsm switches to the new plugin, even if the request ends earlier.
    pub(super) async fn send_upgrade(
        &self,
        fsm: &str,
        plugin: DigestHex,
        path: String,
        body: &(impl Serialize + Sync),
    ) -> Result<Checked<Upgraded>, ClientError> {
        let error = match send_plugin_change(self, path, body).await {
            Ok(upgraded) => return Ok(upgraded),
            Err(error) => error,
        };
        let change = PluginChange::Upgrade(plugin);
        let Some(id) = self.pending_operation(fsm, &error, change).await else {
            return Err(error);
        };
        let index = self.wait_for_switch(fsm, id, change, error).await?;
        let verification = Verification::not_verified(
            "the result of the dry run was not received, because the request ended before the upgrade completed",
        );
        Ok(Checked::new(
            Upgraded {
                index,
                unsaved: None,
            },
            Some(verification),
        ))
    }

    /// Waits for a code rollback whose request ended with `error`.
    pub(super) async fn follow_rollback(
        &self,
        fsm: &str,
        error: ClientError,
    ) -> Result<RolledBack, ClientError> {
        let Some(id) = self
            .pending_operation(fsm, &error, PluginChange::Rollback)
            .await
        else {
            return Err(error);
        };
        // The node does not store the plan, and cannot compute it again after the switch.
        let plan = self
            .plan_rollback(fsm, Way::Code)
            .await
            .unwrap_or_else(|_| RollbackPlan {
                losses: vec!["unknown: see the history of the fsm".to_owned()],
                ..RollbackPlan::default()
            });
        let index = self
            .wait_for_switch(fsm, id, PluginChange::Rollback, error)
            .await?;
        Ok(RolledBack { index, plan })
    }

    /// Returns the id of the operation that continues although its request ended with `error`.
    async fn pending_operation(
        &self,
        fsm: &str,
        error: &ClientError,
        change: PluginChange,
    ) -> Option<u64> {
        if !self.inner.retries || error.outcome() != Outcome::Unknown {
            return None;
        }
        if error.exact_code() == Some(exact_code::UPGRADE_PENDING) {
            return error.problem()?.index;
        }
        let pending = self.upgrade_status(fsm).await.ok()?.pending?;
        change
            .matches(&pending.to, pending.rollback)
            .then_some(pending.id)
    }

    /// Returns the index of the switch, or `unknown` if the operation makes no progress within the admin timeout.
    async fn wait_for_switch(
        &self,
        fsm: &str,
        id: u64,
        change: PluginChange,
        unknown: ClientError,
    ) -> Result<u64, ClientError> {
        let (mut rows_done, mut progressed) = (None, Instant::now());
        loop {
            // Ignore errors, because an election or a restart makes the status temporarily unavailable.
            if let Ok(status) = self.upgrade_status(fsm).await {
                if let Some(index) = status.outcome(id, change).map_err(ClientError::Problem)? {
                    return Ok(index);
                }
                let latest = status.pending.map(|pending| pending.rows_done);
                if std::mem::replace(&mut rows_done, latest) != latest {
                    progressed = Instant::now();
                }
            }
            if progressed.elapsed() > self.inner.admin_timeout {
                return Err(unknown);
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
