//! Takes snapshots of linked fsms that can be restored together. Message delivery is paused meanwhile, which usually
//! makes the snapshots consistent. They are checked afterwards, and the request fails if they are not.
//!
//! A *cut* is a set of states of fsms that exchange messages. It is *consistent* if restoring the states together
//! neither loses nor duplicates a message. An *outbox relay* runs on an fsm's leader and delivers the messages that the
//! fsm has queued.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coracle_backup::LinkRecord;
use coracle_client::Code;
use coracle_proto::GroupId;
use futures_util::stream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use tokio::time::{Duration, Instant};

use super::budget::{Budget, Pieces, failed};
use super::restores::last_restores;
use super::{Opened, SnapshotLocation, States};
use crate::api::ApiError;
use crate::backup::links::{Ends, continues};
use crate::backup::pieces::Kind;
use crate::server::artifacts::transfers::blocking;
use crate::server::backups::inventory::links;
use crate::server::relays::MAX_PAUSE;

/// The maximum number of fsms in a cut. All their files are open at once.
const MAX_CUT_FSMS: usize = 4096;

/// The maximum number of fsms that write a snapshot concurrently. A checkpoint completes only once its file is written.
const MAX_WRITING: usize = 256;

/// The maximum number of concurrent snapshot copies. This leaves transfer capacity for lagging replicas.
const MAX_FETCHING: usize = 4;

/// The maximum number of concurrent pause requests.
const MAX_PAUSING: usize = 64;

/// The time allowed for [`MAX_PAUSING`] fsms to log a checkpoint. Writing the files may take longer.
const PAUSE_PER_BATCH: Duration = Duration::from_secs(5);

impl States {
    /// Streams the open links among `fsms`, followed by each fsm's state.
    pub(crate) async fn cut(
        self: &Arc<Self>,
        fsms: Vec<String>,
        deadline: Instant,
    ) -> Result<Pieces, ApiError> {
        let count = fsms.len();
        if count > MAX_CUT_FSMS || BTreeSet::from_iter(&fsms).len() < count {
            let message = format!(
                "a cut takes at most {MAX_CUT_FSMS} fsms, each once, and {count} are named"
            );
            return Err(ApiError::new(Code::BadRequest, message));
        }
        Budget::answer(deadline, |budget| {
            Arc::clone(self).checked_cut(fsms, budget)
        })
        .await
    }

    async fn checked_cut(
        self: Arc<Self>,
        fsms: Vec<String>,
        budget: Budget,
    ) -> Result<Pieces, ApiError> {
        let mut groups = Vec::new();
        for fsm in &fsms {
            groups.push(self.router.group_of(fsm, budget.deadline()).await?);
        }
        self.router.catch_up(budget.deadline()).await?;
        let restores = self.wait_for_restores(&groups, budget.deadline()).await?;
        // Links resume only after their restore has finished. A link that is saved before then would stay held when the
        // backup is restored.
        self.link_reader
            .wait_for_handshakes(&groups, budget.deadline())
            .await;
        let routed = self.links_of(&groups, &budget).await?;
        let all = self.open_paused(&fsms, &groups, &budget).await?;
        let conflict = |message: String| ApiError::new(Code::Conflict, message);
        if routed != self.links_of(&groups, &budget).await? {
            return Err(conflict("a link was changed meanwhile".into()));
        }
        if restores != last_restores(&self.cluster.directory(), &groups) {
            return Err(conflict("an fsm was restored meanwhile".into()));
        }
        let (mut states, mut files) = (BTreeMap::new(), Vec::new());
        for ((fsm, group), opened) in fsms.into_iter().zip(groups).zip(all) {
            let read = self.ends(group, opened).await;
            let (ends, opened) = read.map_err(|reason| {
                ApiError::new(
                    Code::Unavailable,
                    format!("the snapshot of {fsm}: {reason}"),
                )
            })?;
            states.insert(fsm, ends.unwrap_or_default());
            files.push((group, opened));
        }
        let mut head = Vec::new();
        for mut link in routed {
            let has_both_ends = link
                .ends()
                .is_some_and(|ends| ends.iter().all(|fsm| states.contains_key(*fsm)));
            link.is_open = has_both_ends
                && continues(&link, &states).map_err(|error| conflict(error.to_string()))?;
            if link.is_open {
                let json = serde_json::to_vec(&link).expect("invariant: the value is serializable");
                head.push(Kind::Links.encode(&json));
            }
        }
        head.push(Kind::End.encode(&[]));
        let state_streams = stream::iter(files).flat_map(move |(group, opened)| {
            self.stream(group, opened)
                .unwrap_or_else(|error| failed(&error))
        });
        Ok(stream::iter(head).chain(state_streams).boxed())
    }

    async fn links_of(
        &self,
        groups: &[GroupId],
        budget: &Budget,
    ) -> Result<Vec<LinkRecord>, ApiError> {
        self.router.catch_up(budget.deadline()).await?;
        Ok(links(
            &self.cluster.directory(),
            &groups.iter().copied().collect(),
        ))
    }

    async fn open_paused(
        &self,
        fsms: &[String],
        groups: &[GroupId],
        budget: &Budget,
    ) -> Result<Vec<Opened>, ApiError> {
        let pause_duration =
            MAX_PAUSE.min(PAUSE_PER_BATCH * groups.len().div_ceil(MAX_PAUSING) as u32);
        // Wait at most half of the pause for a busy relay, or the other relays would resume before the snapshots are
        // taken. The snapshots may be consistent even if one relay was not paused.
        let pause_deadline = budget.deadline().min(Instant::now() + pause_duration / 2);
        let (mut pauses, mut snapshot_tasks) = (Vec::new(), Vec::new());
        for (at, (fsm, &group)) in fsms.iter().zip(groups).enumerate() {
            pauses.push(self.relays.pause(group, pause_duration, pause_deadline));
            snapshot_tasks.push(async move {
                let taken = self.current((fsm, group), false, budget).await;
                taken.map(|snapshot| (at, snapshot))
            });
        }
        let _paused: Vec<_> = stream::iter(pauses)
            .buffer_unordered(MAX_PAUSING)
            .collect()
            .await;
        // Checkpoints must not queue behind a large fsm or a copy, or the pause would expire first.
        let all: BTreeMap<usize, SnapshotLocation> = stream::iter(snapshot_tasks)
            .buffer_unordered(MAX_WRITING)
            .try_collect()
            .await?;
        let mut open_tasks = Vec::new();
        for (at, taken) in all {
            open_tasks.push(self.open_or_fetch((&fsms[at], groups[at]), taken, budget));
        }
        stream::iter(open_tasks)
            .buffered(MAX_FETCHING)
            .try_collect()
            .await
    }

    async fn ends(
        &self,
        group: GroupId,
        mut opened: Opened,
    ) -> Result<(Option<Ends>, Opened), String> {
        let own = opened.own;
        let read =
            blocking(move || Ends::read(opened.file.as_mut()).map(|ends| (ends, opened))).await;
        if let Some(file) = own.filter(|_| read.is_err()) {
            self.report_damage(group, file).await;
        }
        read
    }
}
