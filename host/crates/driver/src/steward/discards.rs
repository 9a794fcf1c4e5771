//! Garbage collection of local plugins and images.
//!
//! ```text
//! both     stay while a log here needs them to start again
//! plugin   stays while the directory wants it
//! image    stays while an operation names it, and for a while after it was last used
//! ```
//!
//! A lagging replica may later receive an entry that references a discarded file. It then fetches the file from a node
//! whose log needs it, or else fetches a snapshot taken after that entry.
//!
//! The *image* of a restore is an uploaded snapshot file. The *directory* is the cluster's replicated metadata, kept by
//! Raft group 0.

use std::time::Duration;

use coracle_proto::Instant;

use crate::payload::Attachment;

use super::{ReconcileAction, View};

/// How long an unused upload is kept. Even the slowest restore logs its entry within this time, including a second
/// restore from the same image while slow nodes still fetch it.
const UNUSED_UPLOAD_TTL: Duration = Duration::from_secs(20 * 60);

/// Returns the actions that discard unneeded plugins and images.
pub(super) fn discard_unneeded(now: Instant, view: &View) -> Vec<ReconcileAction> {
    // Discard nothing after a partial scan: only a view of all groups shows which files the logs reference.
    if view.only.is_some() {
        return Vec::new();
    }
    let directory = &view.directory.1;
    let is_unneeded = |what: &Attachment, since: Instant| match what {
        _ if view.named.get(what) == Some(&true) => false,
        Attachment::Plugin(plugin) => !directory.wants_plugin(plugin),
        Attachment::Image(image) => {
            !directory.wants_upload(image) && now.since(since) >= UNUSED_UPLOAD_TTL
        }
    };
    let stored = view.stored.iter();
    let unneeded = stored.filter(|(what, since)| is_unneeded(what, **since));
    unneeded
        .map(|(&what, &since)| ReconcileAction::Discard { what, since })
        .collect()
}
