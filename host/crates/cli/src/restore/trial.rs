//! Test-loads a state locally, for clusters that cannot check a state without installing it.

use std::sync::Arc;

use coracle_driver::SnapshotReader;
use coracle_driver::fsm::{SoloError, restore_and_compare};
use coracle_node::backup::saved::{Saved, SavedFsm};
use tokio::runtime::Handle;

use super::plan::Job;
use crate::failure::Exit;
use crate::replay::replica::{engine, run_on_plugin_thread, stage};
use crate::{Failure, console};

/// Fails if the saved state does not load under the limits that the fsm has now.
pub(super) async fn check_limits(saved: &Arc<Saved>, job: &Job<'_>) -> Result<(), Failure> {
    let mut header = job.saved.header.clone();
    let limits = job
        .existing
        .as_ref()
        .and_then(|fsm| header.spec.limits.with(&fsm.limits).ok());
    // Skip the check if the limits are unchanged, or if the fsm runs another plugin, whose needs may differ.
    let Some(limits) =
        limits.filter(|limits| *limits != header.spec.limits && !job.has_other_plugin())
    else {
        return Ok(());
    };
    let Some(plugin) = saved.plugin(job.saved.plugin()).await? else {
        return Ok(());
    };
    header.spec.limits = limits;
    let fsm = SavedFsm {
        header,
        chunks: job.saved.chunks.clone(),
    };
    let (saved, name, runtime) = (Arc::clone(saved), job.fsm.to_owned(), Handle::current());
    let refusal = run_on_plugin_thread(move || {
        let machines = stage(&engine()?, &plugin)?;
        let load = |reader: &mut dyn SnapshotReader| match restore_and_compare(&*machines, reader) {
            Err(SoloError::Guest(reason)) => Ok(Some(reason)),
            loaded => loaded.map(|_| None),
        };
        Ok(saved.read((&name, &fsm), &runtime, &drop, load)?)
    });
    let name = job.fsm;
    match refusal.await {
        Ok(None) => {}
        Ok(Some(reason)) => {
            let message =
                format!("the state does not load under the fsm's current limits: {reason}");
            return Err(Failure::new(Exit::Refused, message).hint(&format!(
                "raise the limits with `coracle fsm limits {name}`"
            )));
        }
        Err(failure) => console::message(&format!(
            "warning: cannot check the state of {name} on this machine: {}",
            failure.message()
        )),
    }
    Ok(())
}
