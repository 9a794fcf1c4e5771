//! Creating an fsm, at the leader of group 0.

use std::collections::BTreeMap;
use std::sync::Arc;

use coracle_client::Code;
use coracle_contract::{Digest, Limits};
use coracle_driver::directory::{DirectoryCommand, NewFsm, NodeRole, tenant_of};
use coracle_driver::fsm::WorkerState;
use coracle_proto::{GroupId, Index, NodeId, ReadMode};
use tokio::time::Instant;

use crate::server::Calls;
use crate::server::calls::call::CallReply;
use crate::server::calls::failure::{Failure, Why};

impl Calls {
    /// Creates the fsm and waits for its first entry's outcome. One whose state machine does not
    /// start is removed again, so that its name is free for the next attempt. Its log begins right above `base`.
    pub(crate) async fn create_here(
        self: &Arc<Self>,
        (name, base): (String, Index),
        plugin: Digest,
        config: BTreeMap<String, String>,
        limits: Limits,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        let allowed = self.settings.file.check_limits(&limits, None);
        allowed
            .map_err(|wrong| Failure::not_applied(Code::BadRequest, format!("limits: {wrong}")))?;
        let system = GroupId::SYSTEM;
        self.check_leads(system)?;
        let point = self.read_point(system, ReadMode::Index, deadline).await?;
        // A plugin that was uploaded a moment ago may not have arrived in this node's copy of the directory.
        self.wait_applied(system, point, deadline).await?;
        let known = self.known.directory();
        let tenant = tenant_of(&name);
        if !known.may_use(tenant, &plugin) {
            return Err(Why::NoPlugin { plugin }.into());
        }
        self.known.usage.check_tenant(&known, tenant)?;
        let new = NewFsm {
            name: name.clone(),
            plugin,
            config: config.into_iter().collect(),
            limits,
            nodes: self.first_voters(),
        };
        if known.fsm(&name).is_none() {
            // Before all nodes compile the plugin for nothing.
            known.check_room(&new).map_err(Why::Directory)?;
        }
        self.library.stage_everywhere(plugin, deadline).await?;
        let command = match base {
            0 => DirectoryCommand::CreateFsm(new),
            base => DirectoryCommand::CreateFsmAbove { fsm: new, base },
        };
        let group = match self.directory_here(&command, deadline).await? {
            CallReply::Applied { index, reply, .. } => created_group(index, &reply),
            _ => return Err(Why::Nonsense.into()),
        };
        match self.wait_started(group, deadline).await? {
            WorkerState::Failed { reason } => {
                let retire = DirectoryCommand::RetireFsm { name };
                self.directory_here(&retire, deadline).await?;
                self.wait_dropped(group, deadline).await;
                Err(Why::NotStarted { cause: reason }.into())
            }
            WorkerState::Halted { reason } => Err(Why::HaltedAtOnce { cause: reason }.into()),
            _ => Ok(CallReply::Group { group: group.0 }),
        }
    }

    /// The voters of the cluster: learners and witnesses follow once the group has a leader.
    fn first_voters(&self) -> Vec<NodeId> {
        let voters = self.known.directory().members.with_role(NodeRole::Voter);
        if voters.is_empty() {
            return self.known.founders().to_vec();
        }
        voters.into_iter().collect()
    }

    async fn wait_started(
        &self,
        group: GroupId,
        deadline: Instant,
    ) -> Result<WorkerState, Failure> {
        let started = || match self.known.worker(group)?.state.clone() {
            WorkerState::Starting | WorkerState::WaitingForPlugin { .. } => None,
            state => Some(state),
        };
        let started = self.known.until(deadline, started).await;
        Ok(started.ok_or(Why::Unfinished)?)
    }

    /// Past the deadline the removal goes on by itself; the name is free a little later.
    async fn wait_dropped(&self, group: GroupId, deadline: Instant) {
        let dropped = || self.known.directory().fsm_of(group).is_none().then_some(());
        self.known.until(deadline, dropped).await;
    }
}

/// A group is named after its creating entry; asked for the same again, the directory answers the
/// group that exists.
fn created_group(index: u64, reply: &[u8]) -> GroupId {
    match reply.try_into() {
        Ok(bytes) => GroupId(u64::from_le_bytes(bytes)),
        Err(_) => GroupId(index),
    }
}
