//! Schedules plugin compilations.
//!
//! A compilation may take minutes and cannot be preempted, so several run concurrently. A tenant runs one at a time for
//! each purpose, and then moves to the back of the queue.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use coracle_client::Stage;
use coracle_contract::Digest;
use tokio::sync::oneshot;

/// The maximum number of concurrent compilations, each of which uses a processor and much memory. Each [`Purpose`]
/// leaves one slot for the other.
const MAX_COMPILATIONS: usize = 4;

/// The maximum number of concurrent compilations of shared plugins per purpose. Many users may upload these.
const MAX_SHARED_COMPILATIONS: usize = 2;

/// The reason for a compilation. Separate limits keep uploads from delaying an fsm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Upload,
    /// A stored plugin is needed to run an fsm.
    Run,
}

/// The queue of running and waiting compilations. It is bounded because each has a waiting request or thread.
#[derive(Debug, Clone, Default)]
pub(super) struct CompileQueue(Arc<Mutex<Queue>>);

#[derive(Debug, Default)]
struct Queue {
    entries: Vec<QueueEntry>,
    last_id: u64,
}

#[derive(Debug)]
struct QueueEntry {
    id: u64,
    purpose: Purpose,
    /// The owning tenant, or the empty string for a shared plugin.
    tenant: String,
    plugin: Digest,
    /// When the compilation started waiting or running.
    since: Instant,
    /// Wakes the waiter. `None` once the compilation is running.
    grant: Option<oneshot::Sender<()>>,
}

/// A permit to compile a plugin, which is released on drop.
#[derive(Debug)]
pub(crate) struct CompilePermit {
    compile_queue: CompileQueue,
    id: u64,
}

impl CompileQueue {
    /// Waits for a permit. Dropping the future leaves the queue.
    pub(super) async fn take(
        &self,
        purpose: Purpose,
        tenant: &str,
        plugin: Digest,
    ) -> CompilePermit {
        let (permit, granted) = self.join(purpose, tenant, plugin);
        let _granted = granted.await;
        permit
    }

    /// Blocks the current thread until a permit is available.
    pub(super) fn take_blocking(
        &self,
        purpose: Purpose,
        tenant: &str,
        plugin: Digest,
    ) -> CompilePermit {
        let (permit, granted) = self.join(purpose, tenant, plugin);
        let _granted = granted.blocking_recv();
        permit
    }

    /// Returns the stage of a plugin's most advanced compilation, and when that stage began.
    pub(super) fn stage(&self, plugin: &Digest) -> Option<(Stage, Instant)> {
        let queue = self.queue();
        let matching = queue.entries.iter().filter(|entry| entry.plugin == *plugin);
        let furthest = matching.min_by_key(|entry| (!entry.is_running(), entry.since))?;
        Some(match furthest.is_running() {
            true => (Stage::Compiling, furthest.since),
            false => (Stage::Waiting, furthest.since),
        })
    }

    fn join(
        &self,
        purpose: Purpose,
        tenant: &str,
        plugin: Digest,
    ) -> (CompilePermit, oneshot::Receiver<()>) {
        let (grant, granted) = oneshot::channel();
        let mut queue = self.queue();
        queue.last_id += 1;
        let (compile_queue, id) = (self.clone(), queue.last_id);
        queue.entries.push(QueueEntry {
            id,
            purpose,
            tenant: tenant.to_owned(),
            plugin,
            since: Instant::now(),
            grant: Some(grant),
        });
        queue.grant_next();
        (CompilePermit { compile_queue, id }, granted)
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Queue {
    fn grant_next(&mut self) {
        while let Some(at) = self.next() {
            let entry = &mut self.entries[at];
            entry.since = Instant::now();
            if let Some(grant) = entry.grant.take() {
                let _given_up = grant.send(());
            }
        }
    }

    fn next(&self) -> Option<usize> {
        let running: Vec<&QueueEntry> = self
            .entries
            .iter()
            .filter(|entry| entry.is_running())
            .collect();
        let may_run = |entry: &QueueEntry| {
            let same_purpose = || {
                running
                    .iter()
                    .filter(|other| other.purpose == entry.purpose)
            };
            let tenant_limit = if entry.tenant.is_empty() {
                MAX_SHARED_COMPILATIONS
            } else {
                1
            };
            running.len() < MAX_COMPILATIONS
                && same_purpose().count() < MAX_COMPILATIONS - 1
                && same_purpose().filter(|other| other.tenant == entry.tenant).count() < tenant_limit
                // Wait for a running compilation of the same plugin, and reuse its code.
                && running.iter().all(|other| other.plugin != entry.plugin)
        };
        self.entries.iter().position(may_run)
    }
}

impl QueueEntry {
    fn is_running(&self) -> bool {
        self.grant.is_none()
    }
}

impl Drop for CompilePermit {
    fn drop(&mut self) {
        let mut queue = self.compile_queue.queue();
        let Some(at) = queue.entries.iter().position(|entry| entry.id == self.id) else {
            return;
        };
        let ended = queue.entries.remove(at);
        // The stable sort moves this tenant's other entries to the back of the queue.
        if ended.is_running() {
            queue
                .entries
                .sort_by_key(|entry| entry.tenant == ended.tenant);
            queue.grant_next();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each queued compilation uses a different plugin.
    fn queued<const N: usize>(
        compile_queue: &CompileQueue,
        purpose: Purpose,
        tenants: [&str; N],
    ) -> [CompilePermit; N] {
        tenants.map(|tenant| {
            let plugin = Digest([compile_queue.queue().last_id as u8; 32]);
            compile_queue.join(purpose, tenant, plugin).0
        })
    }

    fn running(compile_queue: &CompileQueue) -> Vec<String> {
        let queue = compile_queue.queue();
        let running = queue.entries.iter().filter(|entry| entry.is_running());
        let mut tenants: Vec<_> = running.map(|entry| entry.tenant.clone()).collect();
        tenants.sort();
        tenants
    }

    #[test]
    fn many_uploads_of_some_keep_no_other_waiting() {
        let compile_queue = CompileQueue::default();
        let _slow = queued(&compile_queue, Purpose::Upload, ["m", "m", "m", "m"]);
        let _others = queued(&compile_queue, Purpose::Upload, ["", "a"]);
        assert_eq!(running(&compile_queue), ["", "a", "m"]);
    }

    #[test]
    fn who_has_had_a_turn_stands_behind_those_who_came_later() {
        let compile_queue = CompileQueue::default();
        let tenants = ["m", "x", "y", "m", "m", "a"];
        let [first, _x, _y, _second, _third, late] =
            queued(&compile_queue, Purpose::Upload, tenants);
        drop(first);
        assert_eq!(running(&compile_queue), ["a", "x", "y"]);
        drop(late);
        assert_eq!(running(&compile_queue), ["m", "x", "y"]);
    }

    #[test]
    fn uploads_keep_no_fsm_waiting() {
        let compile_queue = CompileQueue::default();
        let _uploads = queued(&compile_queue, Purpose::Upload, ["a", "b", "c", "d"]);
        let _needed = queued(&compile_queue, Purpose::Run, ["a", "b"]);
        assert_eq!(running(&compile_queue), ["a", "a", "b", "c"]);
    }

    #[test]
    fn a_plugin_is_compiled_once_at_a_time_and_who_gives_up_leaves() {
        let (compile_queue, plugin) = (CompileQueue::default(), Digest([7; 32]));
        let [first, second] =
            ["a", "b"].map(|tenant| compile_queue.join(Purpose::Upload, tenant, plugin).0);
        assert_eq!(running(&compile_queue), ["a"]);
        assert_eq!(
            compile_queue.stage(&plugin).map(|stage| stage.0),
            Some(Stage::Compiling)
        );
        drop((second, first));
        assert_eq!(compile_queue.stage(&plugin), None);
    }
}
