//! Requests for fsm histories, upgrade plans, probation and rollbacks.

use http::Method;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::send::Call;
use super::upgrades::send_plugin_change;
use super::{Client, ClientError, Consistency, fsm_path};
use crate::header;
use crate::{
    Checked, DigestHex, FsmHistory, Probation, Rollback, RollbackPlan, RolledBack, UpgradePlan,
    Upgraded, Way,
};

impl Client {
    /// Returns an fsm's upgrades, restores and rollbacks, and its available rollback options.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn history(&self, fsm: &str) -> Result<FsmHistory, ClientError> {
        self.get(fsm_path(fsm, "/history")?).await
    }

    /// Returns one node's view of an fsm's history, which may be out of date. Works without a quorum, and does not test
    /// the rollback options.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn stale_history(&self, fsm: &str) -> Result<FsmHistory, ClientError> {
        let mut call = Call::new(Method::GET, fsm_path(fsm, "/history")?, self.inner.timeout);
        (call.repeatable, call.read_only) = (true, true);
        call.set_header(header::CONSISTENCY, Consistency::Stale.word())?;
        self.send(&call).await?.json()
    }

    /// Returns what an upgrade to an uploaded plugin would change.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]. An upgrade that would be rejected is reported in the plan, not as an error.
    pub async fn plan_upgrade(
        &self,
        fsm: &str,
        plugin: DigestHex,
    ) -> Result<UpgradePlan, ClientError> {
        self.plan(fsm_path(fsm, "/upgrade/plan")?, json!({ "plugin": plugin }))
            .await
    }

    /// Returns the parts of a [plan](Self::plan_upgrade) that follow from the plugins' declarations, without a dry run:
    /// the changed methods, the row conversions and index builds, and the conditions that would prevent a rollback,
    /// such as a write to a converted table.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn outline_upgrade(
        &self,
        fsm: &str,
        plugin: DigestHex,
    ) -> Result<UpgradePlan, ClientError> {
        let body = json!({ "plugin": plugin, "outline": true });
        self.plan(fsm_path(fsm, "/upgrade/plan")?, body).await
    }

    /// Performs an [`upgrade`](Self::upgrade) that is rolled back automatically if too many calls fail.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]; `Conflict` if the dry run of the rollback fails.
    pub async fn upgrade_on_probation(
        &self,
        fsm: &str,
        plugin: DigestHex,
        probation: &Probation,
    ) -> Result<Checked<Upgraded>, ClientError> {
        let path = fsm_path(fsm, "/upgrade")?;
        let body = json!({ "plugin": plugin, "probation": probation });
        self.send_upgrade(fsm, plugin, path, &body).await
    }

    /// Returns what a rollback of the last upgrade would lose. `way` is the rollback option: `Code` runs the old plugin
    /// on the current state, and `Replay` replays the commands since the upgrade with the old plugin.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]; `Conflict` if the rollback option is unavailable.
    pub async fn plan_rollback(&self, fsm: &str, way: Way) -> Result<RollbackPlan, ClientError> {
        self.plan(fsm_path(fsm, "/rollback/plan")?, json!({ "way": way }))
            .await
    }

    /// Rolls back the last upgrade.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]; `Conflict` if the rollback option is unavailable, its losses are not accepted, or new
    /// commands arrived during a replay.
    pub async fn roll_back(
        &self,
        fsm: &str,
        rollback: &Rollback,
    ) -> Result<RolledBack, ClientError> {
        match send_plugin_change(self, fsm_path(fsm, "/rollback")?, rollback).await {
            // A code rollback that converts tables can outlast its request. In that case, wait for its result.
            Err(error) if rollback.way == Way::Code => self.follow_rollback(fsm, error).await,
            result => result,
        }
    }

    async fn plan<T: DeserializeOwned>(&self, path: String, body: Value) -> Result<T, ClientError> {
        let mut call = Call::new(Method::POST, path, self.inner.admin_timeout);
        (call.repeatable, call.read_only, call.long) = (true, true, true);
        call.body = body.to_string().into();
        call.set_header("content-type", "application/json")?;
        self.send(&call).await?.json()
    }
}
