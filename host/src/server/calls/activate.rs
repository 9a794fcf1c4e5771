//! Another plugin or other limits for a running fsm, at the leader of its group. Both are the same entry, which says
//! all that its state machine runs with from then on.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};

use coracle_client::{Code, Outcome};
use coracle_contract::{Digest, Limits, MachineSpec};
use coracle_driver::directory::DirectoryCommand;
use coracle_driver::task::HostEntry;
use coracle_proto::{GroupId, ReadMode};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use crate::server::Calls;
use crate::server::calls::call::CallReply;
use crate::server::calls::failure::{Failure, Why};

/// Whose turn it is to change what a group runs. Two at a time would each begin from what was there before, and the
/// second would undo the first.
pub(crate) type Turns = BTreeMap<GroupId, Arc<Mutex<()>>>;

impl Calls {
    pub(crate) async fn upgrade_here(
        self: &Arc<Self>,
        group: GroupId,
        name: &str,
        plugin: Digest,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        self.check_leads(group)?;
        self.read_point(group, ReadMode::Index, deadline).await?;
        // From now on it stays on every node that has it.
        let plan = DirectoryCommand::PlanUpgrade { group, plugin };
        self.record(plan, deadline).await?;
        self.library.stage_everywhere(plugin, deadline).await?;
        let _turn = self.turn(group, deadline).await?;
        let current = self.current(group, name, deadline).await?;
        let spec = MachineSpec { plugin, ..current };
        self.host_entry(group, HostEntry::Activate(spec), deadline)
            .await
    }

    /// Has an fsm go on under other limits from its next entry on; if it cannot, it keeps those it has.
    pub(crate) async fn limit_here(
        self: &Arc<Self>,
        group: GroupId,
        name: &str,
        changes: &BTreeMap<String, u64>,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        self.check_leads(group)?;
        let _turn = self.turn(group, deadline).await?;
        let current = self.current(group, name, deadline).await?;
        let had = current.limits;
        let bad = |wrong| Failure::not_applied(Code::BadRequest, format!("limits: {wrong}"));
        let limits = had.with(changes).map_err(|error| bad(error.to_string()))?;
        let allowed = self.settings.file.check_limits(&limits, Some(&had));
        allowed.map_err(bad)?;
        // Its tenant answers for the larger ones until it is known which it has.
        let either = Limits {
            memory_bytes: limits.memory_bytes.max(had.memory_bytes),
            snapshot_bytes: limits.snapshot_bytes.max(had.snapshot_bytes),
            ..limits
        };
        let note = |limits| self.record(DirectoryCommand::SetLimits { group, limits }, deadline);
        note(either).await?;
        let spec = MachineSpec { limits, ..current };
        let entry = HostEntry::Activate(spec);
        let activated = self.host_entry(group, entry, deadline).await;
        let has = match &activated {
            Ok(_) => limits,
            Err(failure) if failure.outcome() == Outcome::NotApplied => had,
            Err(_) => either,
        };
        if has != either
            && let Err(failure) = note(has).await
        {
            warn!(fsm = name, %failure, "the directory has limits of an fsm that it had for a moment");
        }
        activated
    }

    async fn turn(
        &self,
        group: GroupId,
        deadline: Instant,
    ) -> Result<OwnedMutexGuard<()>, Failure> {
        let turn = {
            let mut turns = self.turns.lock().unwrap_or_else(PoisonError::into_inner);
            turns.retain(|_, turn| Arc::strong_count(turn) > 1);
            Arc::clone(turns.entry(group).or_default())
        };
        let turn = timeout_at(deadline, turn.lock_owned()).await;
        turn.map_err(|_| Why::Busy.into())
    }

    /// What a group runs after all that was committed by now.
    async fn current(
        &self,
        group: GroupId,
        name: &str,
        deadline: Instant,
    ) -> Result<MachineSpec, Failure> {
        let point = self.read_point(group, ReadMode::Index, deadline).await?;
        self.wait_applied(group, point, deadline).await?;
        let status = self.known.worker(group).and_then(|status| status.spec);
        let fsm = name.to_owned();
        status.ok_or_else(|| Why::Starting { fsm }.into())
    }
}
