//! Restoring an fsm from a file that a user has brought, at the leader of its group.
//!
//! A file with only an image fits no plugin but its own. For another one the leader converts it first. The log then names
//! an ordinary file with the logical form, so the other replicas need neither the old plugin nor this release.

use std::sync::Arc;

use coracle_client::Code;
use coracle_contract::{Digest, MachineSpec};
use coracle_driver::directory::{DirectoryState, tenant_of};
use coracle_driver::fsm::{Mode, SnapshotHeader};
use coracle_driver::payload::Attachment;
use coracle_driver::task::HostEntry;
use coracle_proto::{GroupId, ReadMode};
use coracle_transport::BoxFuture;
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::server::Calls;
use crate::server::calls::call::CallReply;
use crate::server::calls::failure::{Failure, Why};
use crate::server::library::converter::Conversion;

impl Calls {
    /// Restores a group from an image; this node must lead it.
    pub(super) async fn restore_here(
        self: &Arc<Self>,
        group: GroupId,
        brought: Digest,
        fresh: bool,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        let point = self.read_point(group, ReadMode::Index, deadline).await?;
        let library = &self.library;
        let _brought = library.uses.hold(Attachment::Image(brought)).await;
        let file = library.image_here(brought, &self.known.all_nodes()).await?;
        let (image, _turn) = match SnapshotHeader::decode(&file.header) {
            Ok(header) if !header.has_state() => {
                self.wait_applied(group, point, deadline).await?;
                let (image, turn) = self.fitting(group, brought, header, deadline).await?;
                (image, Some(turn))
            }
            Ok(_) => (brought, None),
            // Unless it is of an earlier release, the worker says what is wrong with the header.
            Err(_) => (library.present_image(brought).await?, None),
        };
        let _held = library.uses.hold(Attachment::Image(image)).await;
        library.image_everywhere(image, deadline).await?;
        let entry = HostEntry::Restore { image, fresh };
        let restored = self.host_entry(group, entry, deadline).await;
        if restored.is_ok() {
            info!(%group, %image, after = point, "an fsm was restored from an image");
            if point < file.last.index {
                let saved_at = file.last.index;
                warn!(%group, saved_at, "the fsm's index is below that of the restored state, so fencing tokens may repeat");
            }
        }
        restored
    }

    /// This file if the fsm can load its image, or else a converted one. No upgrade comes between for as long as the turn is kept.
    async fn fitting(
        self: &Arc<Self>,
        group: GroupId,
        image: Digest,
        mut header: SnapshotHeader,
        deadline: Instant,
    ) -> Result<(Digest, OwnedMutexGuard<()>), Failure> {
        let turn = self.turn(group, deadline).await?;
        let status = self.known.worker(group).ok_or(Why::NotHosted)?;
        let plugin = header.spec.plugin;
        let is_foreign =
            |runs: &&MachineSpec| runs.plugin != plugin || status.mode == Mode::Logical;
        let Some(runs) = status.spec.as_ref().filter(is_foreign) else {
            return Ok((image, turn));
        };
        let directory = self.current_directory(deadline).await?;
        let (fsm, _) = directory.fsm_of(group).ok_or(Why::NotHosted)?;
        check_may_run(&directory, fsm, plugin)?;
        let (library, tenant) = (&self.library, tenant_of(fsm).to_owned());
        library.check_brought(&tenant)?;
        let _plugin = library.uses.hold(Attachment::Plugin(plugin)).await;
        library.stage_here(plugin, &self.known.all_nodes()).await?;
        // Whoever has made the file chose what its header says.
        header.spec.limits = runs.limits;
        header.spec.epoch = library.plugins.engine.newest();
        let conversion = Conversion {
            image,
            header,
            group,
            tenant,
        };
        let (converted, turn) = library
            .converter
            .convert(conversion, turn, deadline)
            .await?;
        info!(%group, %image, %plugin, %converted, "an image was converted for another plugin");
        Ok((converted, turn))
    }

    /// The directory with a plugin that was uploaded a moment ago. Boxed, because this call needs another one.
    fn current_directory(
        self: &Arc<Self>,
        deadline: Instant,
    ) -> BoxFuture<Result<Arc<DirectoryState>, Failure>> {
        let calls = Arc::clone(self);
        Box::pin(async move {
            calls.catch_up(deadline).await?;
            Ok(calls.known.directory())
        })
    }
}

/// Refuses a plugin to which the fsm could not be upgraded. One of another tenant looks like one that nobody has.
fn check_may_run(directory: &DirectoryState, fsm: &str, plugin: Digest) -> Result<(), Failure> {
    if !directory.may_use(tenant_of(fsm), &plugin) {
        let words = format!(
            "the file has only an image of plugin {plugin}, which is needed to read it and is not known here: upload it with \
             `coracle plugin add FILE` and try again"
        );
        return Err(Failure::not_applied(Code::RestoreFailed, words));
    }
    Ok(directory
        .check_signed(fsm, plugin)
        .map_err(Why::Directory)?)
}
