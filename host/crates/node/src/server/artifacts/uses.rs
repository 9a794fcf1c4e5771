//! Tracks the last use of each local plugin and image, so that a recently requested file is not deleted.
//!
//! Here, an *image* is a snapshot file that a user has uploaded for a restore.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle_driver::payload::Attachment;
use coracle_proto::Instant;

use crate::server::clock::Clock;

/// The plugins and images on this node's disk.
#[derive(Debug)]
pub(crate) struct ArtifactTracker {
    /// The clock for the times of last use.
    pub(crate) clock: Clock,
    stored: Mutex<BTreeMap<Attachment, Use>>,
    /// Held while a file is being deleted.
    removing: Mutex<()>,
}

#[derive(Debug)]
struct Use {
    last: Instant,
    /// The number of live `ArtifactGuard` guards.
    holders: usize,
    /// The key of the tenant that sent the file to this node, and how many bytes.
    uploaded: Option<(String, u64)>,
}

/// A guard that prevents the deletion of a plugin or image that nothing refers to yet.
#[derive(Debug)]
pub(crate) struct ArtifactGuard {
    uses: Arc<ArtifactTracker>,
    artifact: Attachment,
}

impl ArtifactTracker {
    /// Starts tracking the files found at startup.
    pub(crate) fn of(found: impl IntoIterator<Item = Attachment>) -> Arc<Self> {
        let uses = Arc::new(Self {
            clock: Clock::start(),
            stored: Mutex::default(),
            removing: Mutex::default(),
        });
        found
            .into_iter()
            .for_each(|artifact| uses.touch(artifact, 0));
        uses
    }

    /// Records a use. Blocks during a deletion, so that the caller then finds the file either intact or fully removed.
    pub(crate) fn record_use(&self, artifact: Attachment) {
        let _removing = self.removing.lock().unwrap_or_else(PoisonError::into_inner);
        self.touch(artifact, 0);
    }

    /// Prevents a file's deletion until the guard is dropped. Waits for a deletion as [`record_use`](Self::record_use)
    /// does, but on a blocking thread.
    pub(crate) async fn hold(self: &Arc<Self>, artifact: Attachment) -> ArtifactGuard {
        self.touch(artifact, 1);
        let uses = Arc::clone(self);
        let held = ArtifactGuard { uses, artifact };
        let uses = Arc::clone(self);
        // This fails only if the node is stopping.
        let _ = tokio::task::spawn_blocking(move || uses.record_use(artifact)).await;
        held
    }

    /// Records that an upload has grown to `end` bytes, if `check` accepts the tenant's current total. A file remains
    /// charged to the tenant that started it.
    pub(crate) fn record_upload<E>(
        &self,
        artifact: Attachment,
        tenant: &str,
        end: u64,
        check: impl FnOnce(u64) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut stored = self.stored();
        check(uploaded_by(&stored, tenant))?;
        let usage = self.used(&mut stored, artifact);
        let uploaded = usage.uploaded.get_or_insert_with(|| (tenant.to_owned(), 0));
        uploaded.1 = uploaded.1.max(end);
        Ok(())
    }

    /// Stops counting a file that has been renamed or removed.
    pub(crate) fn release(&self, artifact: Attachment) {
        if let Some(entry) = self.stored().get_mut(&artifact) {
            entry.uploaded = None;
        }
    }

    /// Returns the total size of a tenant's uploads.
    pub(crate) fn uploaded(&self, tenant: &str) -> u64 {
        uploaded_by(&self.stored(), tenant)
    }

    /// Whether a request on this node is using the file.
    pub(crate) fn is_held(&self, artifact: Attachment) -> bool {
        self.stored()
            .get(&artifact)
            .is_some_and(|used| used.holders > 0)
    }

    /// Returns the files that are not held, with their times of last use.
    pub(crate) fn idle(&self) -> BTreeMap<Attachment, Instant> {
        let stored = self.stored();
        let idle = stored.iter().filter(|(_, usage)| usage.holders == 0);
        idle.map(|(artifact, usage)| (*artifact, usage.last))
            .collect()
    }

    /// Calls `remove` and returns its result, unless the file is held or was used after `last`.
    pub(crate) fn end<T>(
        &self,
        artifact: Attachment,
        last: Instant,
        remove: impl FnOnce() -> T,
    ) -> Option<T> {
        let _removing = self.removing.lock().unwrap_or_else(PoisonError::into_inner);
        {
            let mut stored = self.stored();
            let usage = stored.get(&artifact)?;
            if usage.holders > 0 || usage.last != last {
                return None;
            }
            stored.remove(&artifact);
        }
        Some(remove())
    }

    fn touch(&self, artifact: Attachment, new_holders: usize) {
        self.used(&mut self.stored(), artifact).holders += new_holders;
    }

    fn used<'a>(
        &self,
        stored: &'a mut BTreeMap<Attachment, Use>,
        artifact: Attachment,
    ) -> &'a mut Use {
        let last = self.clock.now();
        let usage = stored.entry(artifact).or_insert(Use {
            last,
            holders: 0,
            uploaded: None,
        });
        usage.last = last;
        usage
    }

    fn stored(&self) -> MutexGuard<'_, BTreeMap<Attachment, Use>> {
        self.stored.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn uploaded_by(stored: &BTreeMap<Attachment, Use>, tenant: &str) -> u64 {
    let uploaded = stored.values().filter_map(|usage| usage.uploaded.as_ref());
    let tenant_uploads = uploaded.filter(|(owner, _)| owner == tenant);
    tenant_uploads.map(|(_, bytes)| bytes).sum()
}

impl Drop for ArtifactGuard {
    fn drop(&mut self) {
        let last = self.uses.clock.now();
        if let Some(usage) = self.uses.stored().get_mut(&self.artifact) {
            usage.last = last;
            usage.holders -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::Duration;

    use coracle_contract::Digest;

    use super::*;

    const PLUGIN: Attachment = Attachment::Plugin(Digest([1; 32]));

    #[tokio::test]
    async fn what_is_held_or_was_used_since_is_not_removed() {
        let uses = ArtifactTracker::of([PLUGIN]);
        let seen = uses.idle()[&PLUGIN];
        uses.record_use(PLUGIN);
        assert_eq!(uses.end(PLUGIN, seen, || ()), None, "it was used since");

        let seen = uses.idle()[&PLUGIN];
        let held = uses.hold(PLUGIN).await;
        assert_eq!(uses.idle().len(), 0);
        assert_eq!(uses.end(PLUGIN, seen, || ()), None, "it is held");
        drop(held);

        let seen = uses.idle()[&PLUGIN];
        assert_eq!(uses.end(PLUGIN, seen, || "gone"), Some("gone"));
        assert_eq!(
            uses.end(PLUGIN, seen, || "gone"),
            None,
            "it is gone already"
        );
    }

    #[test]
    fn what_a_tenant_has_brought_counts_for_him_until_it_is_removed() {
        let image = Attachment::Image(Digest([2; 32]));
        let uses = ArtifactTracker::of([PLUGIN]);
        let record_upload = |tenant, end, before| {
            let check = |uploaded| (uploaded == before).then_some(()).ok_or(uploaded);
            uses.record_upload(image, tenant, end, check)
        };
        assert_eq!(record_upload("alice", 10, 1), Err(0));
        assert_eq!(uses.idle().len(), 1, "what is refused leaves nothing");
        assert_eq!(record_upload("alice", 10, 0), Ok(()));
        assert_eq!(record_upload("mallory", 30, 0), Ok(()));
        assert_eq!(record_upload("alice", 20, 30), Ok(()));
        uses.end(image, uses.idle()[&image], || ());
        assert_eq!(record_upload("alice", 10, 0), Ok(()));
    }

    #[tokio::test]
    async fn who_holds_what_is_being_removed_waits_until_it_is_gone() {
        let uses = ArtifactTracker::of([PLUGIN]);
        let seen = uses.idle()[&PLUGIN];
        let (begun, begins) = std::sync::mpsc::channel();
        let (end, ends) = std::sync::mpsc::channel();
        let gone = Arc::new(AtomicBool::new(false));
        let (removing, removed) = (Arc::clone(&uses), Arc::clone(&gone));
        let remover = std::thread::spawn(move || {
            removing.end(PLUGIN, seen, || {
                begun.send(()).expect("is waited for");
                ends.recv().expect("is told");
                removed.store(true, Ordering::SeqCst);
            })
        });
        begins.recv().expect("it begins");
        let hold = uses.hold(PLUGIN);
        tokio::pin!(hold);
        let early = tokio::time::timeout(Duration::from_millis(20), &mut hold).await;
        assert!(early.is_err(), "it is half gone");
        end.send(()).expect("is waited for");
        let _held = hold.await;
        assert!(gone.load(Ordering::SeqCst));
        remover.join().expect("it ends");
    }
}
