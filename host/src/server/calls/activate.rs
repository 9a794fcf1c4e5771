//! Another plugin or other limits for a running fsm, at the leader of its group. Both are the same entry, which says
//! all that its state machine runs with from then on.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};

use coracle_client::{Code, Outcome};
use coracle_contract::{Digest, Limits, MachineSpec};
use coracle_driver::directory::DirectoryCommand;
use coracle_driver::task::HostEntry;
use coracle_proto::{GroupId, Index, ReadMode};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Duration, Instant, timeout_at};
use tracing::warn;

use crate::server::Calls;
use crate::server::calls::call::CallReply;
use crate::server::calls::failure::{Failure, Why};

/// How long a change that has begun is waited for, whatever its client does.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(600);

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
        let calls = Arc::clone(self);
        let upgrade = move |current, _, deadline| async move {
            let entry = HostEntry::Activate(MachineSpec { plugin, ..current });
            calls.host_entry(group, entry, deadline).await
        };
        self.change(group, name, deadline, upgrade).await
    }

    /// Has an fsm go on under other limits from its next entry on; if it cannot, it keeps those it has.
    pub(crate) async fn limit_here(
        self: &Arc<Self>,
        group: GroupId,
        name: &str,
        changes: BTreeMap<String, u64>,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        self.check_leads(group)?;
        let calls = Arc::clone(self);
        let limit = move |current, seen, deadline| async move {
            calls.limit(group, current, seen, &changes, deadline).await
        };
        self.change(group, name, deadline, limit).await
    }

    /// Makes a change when its turn has come. It is given what the group runs, how far its log is committed, and a
    /// deadline of its own.
    ///
    /// It goes on when its client has given up. Otherwise a tenant could ask for 300 MB, hang up while that entry is on its way,
    /// and ask for something that fails: the second change would see the old 10 MB, and have the directory count those.
    async fn change<F>(
        &self,
        group: GroupId,
        name: &str,
        deadline: Instant,
        change: impl FnOnce(MachineSpec, Index, Instant) -> F,
    ) -> Result<CallReply, Failure>
    where
        F: Future<Output = Result<CallReply, Failure>> + Send + 'static,
    {
        let turn = self.turn(group, deadline).await?;
        let seen = self.read_point(group, ReadMode::Index, deadline).await?;
        self.wait_applied(group, seen, deadline).await?;
        let current = self
            .known
            .worker(group)
            .and_then(|status| status.spec.clone());
        let current = current.ok_or_else(|| Why::Starting { fsm: name.into() })?;
        let change = change(current, seen, deadline.max(Instant::now() + CHANGE_TIMEOUT));
        let task = tokio::spawn(async move {
            let _turn = turn;
            change.await
        });
        match timeout_at(deadline, task).await {
            Ok(Ok(changed)) => changed,
            _ => Err(Failure::unknown(format!(
                "the change of {name} is still under way"
            ))),
        }
    }

    async fn limit(
        self: &Arc<Self>,
        group: GroupId,
        current: MachineSpec,
        seen: Index,
        changes: &BTreeMap<String, u64>,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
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
        let note = |limits| {
            self.record(
                DirectoryCommand::SetLimits {
                    group,
                    limits,
                    seen,
                },
                deadline,
            )
        };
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
            warn!(%group, %failure, "the directory has limits of an fsm that it had for a moment");
        }
        activated
    }

    pub(super) async fn turn(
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
}
