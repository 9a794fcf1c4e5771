//! Finds the timers whose method an upgrade would remove.
//!
//! The replicas decide when they apply the upgrade. The leader asks first, so that the upgrade does not convert all
//! tables before it is refused.

use std::collections::BTreeMap;

use coracle_client::Code;
use coracle_contract::Digest;
use coracle_driver::directory::Dropped;
use coracle_driver::fsm::{Worker, lacks_timer_method};
use coracle_proto::GroupId;
use tokio::time::Instant;

use super::Plans;
use crate::server::deploy::differences::preview;
use crate::server::deploy::migrations::intent::{Change, Intent};
use crate::server::rpc::Failure;

/// The maximum number of methods whose dropped timers the history names.
const MAX_NAMED_METHODS: usize = 16;

impl Plans {
    /// Returns the reason, if timers would prevent an upgrade to `plugin`.
    pub(in crate::server::deploy) async fn removed_timer_method(
        &self,
        group: GroupId,
        plugin: Digest,
        deadline: Instant,
    ) -> Result<Option<String>, Failure> {
        let timers = self.timers_stranded_by(group, plugin, deadline).await?;
        Ok(lacks_timer_method(&timers)
            .map(|reason| format!("the plugin is refused, because {reason}")))
    }

    /// Refuses an upgrade that would remove the method of a timer. If the upgrade may drop such timers, names their
    /// methods in its request instead, for the history.
    pub(in crate::server::deploy) async fn check_timers(
        &self,
        group: GroupId,
        intent: &mut Intent,
        deadline: Instant,
    ) -> Result<(), Failure> {
        match &mut intent.change {
            Change::Upgrade { .. } => {
                if let Some(reason) = self
                    .removed_timer_method(group, intent.plugin, deadline)
                    .await?
                {
                    return Err(Failure::not_applied(Code::RestoreFailed, reason));
                }
            }
            Change::UpgradeDroppingTimers { dropped } => {
                let timers = self
                    .timers_stranded_by(group, intent.plugin, deadline)
                    .await?;
                let methods = timers.keys().take(MAX_NAMED_METHODS);
                *dropped = methods.map(preview).map(Dropped::Timers).collect();
            }
            Change::Rollback { .. } => {}
        }
        Ok(())
    }

    async fn timers_stranded_by(
        &self,
        group: GroupId,
        plugin: Digest,
        deadline: Instant,
    ) -> Result<BTreeMap<String, u64>, Failure> {
        if self.timers(group) == 0 {
            return Ok(BTreeMap::new());
        }
        let schema = self.schema(plugin).await?;
        let count = move |worker: &Worker| worker.timers_stranded_by(schema.as_deref());
        self.fsms.visit(group, false, count, deadline).await
    }
}
