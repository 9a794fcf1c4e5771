//! Verifies a backup on a node, in instances that belong to no group.
//!
//! This *trial restore* loads each saved state into a temporary plugin instance (guest), without affecting the running
//! fsms.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use coracle_contract::{Machines, PAGE_BYTES};
use coracle_runtime::{STACK_BYTES, Urgency};
use tokio::runtime::Handle;
use tokio::sync::{OwnedMutexGuard, oneshot};
use tracing::warn;

use crate::backup::catalog::Contents;
use crate::backup::saved::SavedFsm;
use crate::backup::verify::{Scratch, Verdict, Verifier};
use crate::backup::whole::plain_bytes;
use crate::metrics::Metrics;
use crate::server::artifacts::ArtifactStore;
use crate::server::artifacts::machines::Sandboxes;

/// An fsm is verified only if the free guest memory is this multiple of its size, so that commands are not starved.
/// Verification needs the image and an instance, which counts twice.
const HEADROOM: u64 = 4;

struct NodeVerifier {
    artifacts: Arc<ArtifactStore>,
    sandboxes: Arc<Sandboxes>,
    runtime: Handle,
    is_wanted: Arc<AtomicBool>,
}

/// Cancels the verification thread when dropped.
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

/// The reason that a trial restore produced no verdict.
#[derive(Debug, thiserror::Error)]
pub(super) enum VerifyTaskError {
    #[error("cannot start a thread: {0}")]
    Spawn(io::Error),
    #[error("its thread has ended")]
    Ended,
}

/// Runs a trial restore of a backup. A guest cannot be interrupted, so the thread holds `verify_guard` until it exits.
pub(super) async fn verify(
    artifacts: &Arc<ArtifactStore>,
    (contents, id): (Arc<Contents>, String),
    verify_guard: OwnedMutexGuard<()>,
) -> Result<Verdict, VerifyTaskError> {
    let cancel_guard = CancelOnDrop(Arc::new(AtomicBool::new(true)));
    // Use throwaway metrics, so that verification does not distort the latencies of guest calls.
    let unused_metrics = Arc::new(Metrics::new());
    let mut scratch = NodeVerifier {
        artifacts: Arc::clone(artifacts),
        sandboxes: Arc::new(Sandboxes::new(
            Arc::clone(&artifacts.plugins),
            unused_metrics,
        )),
        runtime: Handle::current(),
        is_wanted: Arc::clone(&cancel_guard.0),
    };
    let ((answer, answered), runtime) = (oneshot::channel(), Handle::current());
    let thread = std::thread::Builder::new().name("verify".into());
    let spawned = thread.stack_size(STACK_BYTES).spawn(move || {
        let _verify_guard = verify_guard;
        if let Err(error) = Urgency::Background.apply() {
            warn!(%error, "cannot change the thread priority");
        }
        let mut verifier = Verifier {
            contents: &contents,
            scratch: &mut scratch,
            runtime: &runtime,
            progress: &drop,
        };
        let _ignored = answer.send(verifier.verify(&id, None));
    });
    spawned.map_err(VerifyTaskError::Spawn)?;
    answered.await.map_err(|_| VerifyTaskError::Ended)
}

impl Scratch for NodeVerifier {
    fn machines(
        &mut self,
        (_, fsm): (&str, &SavedFsm),
        file: &Bytes,
    ) -> Result<Option<Arc<dyn Machines>>, String> {
        if !self.is_wanted.load(Ordering::Relaxed) {
            return Err("nobody waits any more".into());
        }
        let (plugins, digest) = (&self.artifacts.plugins, fsm.header.spec.plugin);
        let pages = fsm.header.image.as_ref().map_or(0, |image| image.pages);
        // Rows and archived keys need disk space instead of memory.
        let rows = fsm.header.rows.iter().chain(&fsm.header.keys.rows);
        let rows = rows.map(plain_bytes).fold(0, u64::saturating_add);
        if rows > 0 && self.artifacts.room.check(rows, 0).is_err() {
            return Ok(None);
        }
        let bytes = fsm
            .chunks
            .bytes
            .saturating_sub(rows)
            .max(pages.saturating_mul(PAGE_BYTES as u64));
        let (used, limit) = plugins.engine.memory();
        if used.saturating_add(bytes.saturating_mul(HEADROOM)) > limit {
            return Ok(None);
        }
        // The fsm may have been upgraded or removed since the backup, in which case this node no longer has the plugin.
        if !plugins.is_stored(&digest) {
            let added = self.artifacts.add_plugin(digest, file.clone(), None);
            self.runtime
                .block_on(added)
                .map_err(|error| error.to_string())?;
        }
        Ok(Some(Arc::clone(&self.sandboxes) as _))
    }
}
