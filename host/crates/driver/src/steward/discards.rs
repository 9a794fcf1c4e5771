//! Plugins and images that are here and that nobody needs any more.
//!
//! ```text
//! both     stay while a log here needs them to start again
//! plugin   stays while the directory wants it
//! image    stays while an operation names it, and for a while after it was last used
//! ```
//!
//! What was discarded here can still be missed: an entry that names it may come to a replica that was
//! behind. Such a replica fetches it from a node whose log needs it, or else a snapshot that was taken
//! after that entry.

use std::time::Duration;

use coracle_proto::Instant;

use crate::payload::Attachment;

use super::{View, Wish};

/// How long an upload may rest before it counts as given up. The longest restore has its entry in the
/// log before. That holds for a second restore from the same image as well, while slow nodes still fetch it.
const UPLOAD_REST: Duration = Duration::from_secs(20 * 60);

/// What is to go.
pub(super) fn unneeded(now: Instant, view: &View) -> Vec<Wish> {
    // What the logs name is known only from a look at all of them.
    if view.only.is_some() {
        return Vec::new();
    }
    let directory = &view.directory.1;
    let goes = |what: &Attachment, since: Instant| match what {
        _ if view.named.get(what) == Some(&true) => false,
        Attachment::Plugin(plugin) => !directory.wants_plugin(plugin),
        Attachment::Image(image) => {
            !directory.wants_upload(image) && now.since(since) >= UPLOAD_REST
        }
    };
    let stored = view.stored.iter();
    let gone = stored.filter(|(what, since)| goes(what, **since));
    gone.map(|(&what, &since)| Wish::Discard { what, since })
        .collect()
}
