//! Carries the steward's wishes out.

use std::sync::Arc;
use std::time::Duration;

use coracle_client::Code;
use coracle_driver::Event;
use coracle_driver::directory::DirectoryCommand;
use coracle_driver::steward::{Errand, Fetch, Stop};
use coracle_driver::task::{HostEntry, Task};
use coracle_proto::{GroupId, Index, NodeId};
use tokio::time::Instant;
use tracing::{debug, info};

use crate::server::Calls;
use crate::server::calls::call::Call;
use crate::server::calls::failure::Failure;

/// Time for a step that needs a group's agreement.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Time for a peer to take note of an address.
const MOVED_TIMEOUT: Duration = Duration::from_secs(2);

/// Does an errand.
pub(crate) async fn carry_out(calls: Arc<Calls>, errand: Errand) -> Result<(), Failure> {
    debug!(?errand, "begins");
    attempt(&calls, errand).await
}

async fn attempt(calls: &Arc<Calls>, errand: Errand) -> Result<(), Failure> {
    let deadline = Instant::now() + STEP_TIMEOUT;
    match errand {
        Errand::ChangeMembers { group, change } => {
            info!(%group, %change, "changing the members");
            let changed = calls.inbox.ask(deadline, |waiter| Event::ChangeMembers {
                group,
                change,
                waiter,
            });
            changed.await.map(drop)
        }
        Errand::HandOver { group, to } => {
            info!(%group, %to, "handing over: this node is to lose its vote");
            let to = Some(to);
            let handed = calls
                .inbox
                .ask(deadline, |waiter| Event::Transfer { group, to, waiter });
            handed.await.map(drop)
        }
        Errand::Retire(group) => {
            let retired = calls.host_entry(group, HostEntry::Retire, deadline);
            retired.await.map(drop)
        }
        Errand::Epoch { group, epoch } => {
            info!(%group, epoch, "an fsm moves to a newer engine epoch");
            // It serves while the plugin is compiled here, but not once the entry waits for that.
            if let Some(spec) = calls.known.worker(group).and_then(|it| it.spec.clone()) {
                calls.library.stage_here(spec.plugin, &[]).await?;
            }
            let deadline = Instant::now() + STEP_TIMEOUT;
            let moved = calls.host_entry(group, HostEntry::Epoch(epoch), deadline);
            moved.await.map(drop)
        }
        Errand::Command(command) => {
            if let DirectoryCommand::SetNodeAddress { quic, http, .. } = &command {
                calls.allow_names([quic, http], deadline).await?;
            }
            let applied = calls.directory(&command, deadline);
            applied.await.map(drop)
        }
        Errand::Fetch { what, from } => fetch(calls, what, &from).await,
        Errand::TellAddress { to, quic } => {
            let (call, deadline) = (Call::Moved { quic }, Instant::now() + MOVED_TIMEOUT);
            let told = calls.peers.ask_all(&to, &call, deadline, |_| false);
            told.await.map(drop).map_err(|(_, failure)| failure)
        }
    }
}

async fn fetch(calls: &Arc<Calls>, what: Fetch, from: &[NodeId]) -> Result<(), Failure> {
    match what {
        Fetch::Plugin { group, plugin } => {
            calls.library.stage_here(plugin, from).await?;
            retry(calls, group);
            Ok(())
        }
        Fetch::Image { group, image } => {
            calls.library.image_here(image, from).await?;
            retry(calls, group);
            Ok(())
        }
        Fetch::Snapshot { group, at_least } => snapshot(calls, group, at_least, from).await,
        Fetch::AuthorityKey => {
            let mut last = nobody();
            for peer in from {
                match calls.fetch_authority(*peer).await {
                    Ok(()) if !calls.lacks_authority() => return Ok(()),
                    // While an authority is replaced, only some have the new key.
                    Ok(()) => {}
                    Err(failure) => last = failure,
                }
            }
            Err(last)
        }
    }
}

/// Fetches a snapshot from the first peer that has one; the file is durable here then.
async fn snapshot(
    calls: &Calls,
    group: GroupId,
    at_least: Index,
    from: &[NodeId],
) -> Result<(), Failure> {
    let mut last = nobody();
    for peer in from {
        match calls.transfers.fetch(*peer, group, at_least).await {
            Ok(snapshot) => {
                info!(%group, from = %peer, last = %snapshot.last, "a lost snapshot was fetched");
                calls.inbox.push(Event::SnapshotFetched { group, snapshot });
                return Ok(());
            }
            Err(reason) => {
                last = Failure::not_applied(Code::Unavailable, format!("{peer}: {reason}"));
            }
        }
    }
    Err(last)
}

fn nobody() -> Failure {
    Failure::not_applied(Code::Unavailable, "no other node is known")
}

/// Has a group's worker try again. One that was removed meanwhile needs nothing more.
pub(crate) fn retry(calls: &Calls, group: GroupId) {
    let _ = calls.fsms.tell(group, Task::Retry);
}

/// What a node that is no member any more says when it stops.
pub(crate) fn removed_message(node: NodeId, stop: Stop) -> String {
    let said = match stop {
        Stop::Removed => String::new(),
        Stop::RefusedBy(peer) => format!(", says {peer}"),
    };
    format!(
        "{node} was removed from the cluster{said}, for good: its data folder may be deleted. To use \
         this machine again, join as a new node: `coracle token create join` on a member, then \
         `coracle start NEW_FOLDER --join TICKET` here"
    )
}
