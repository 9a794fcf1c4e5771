//! Which groups a steward has to see: mostly those that have changed, and now and then all.
//!
//! What is wanted for the group of an fsm depends on no other such group. So a look at some groups leads to the same
//! wishes for them as a look at all, and a change that nobody has named is only seen later.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coracle_proto::{GroupId, Instant};

use crate::Event;
use crate::directory::DirectoryState;
use crate::operations::Operation;

use super::{View, Wish, errands};

/// Without any change a steward looks again after this long.
const INTERVAL: Duration = Duration::from_millis(500);

/// The time between two looks at a group that moves. The next move of its nodes waits for it.
const MOVE_INTERVAL: Duration = Duration::from_millis(50);

/// A look at all groups costs some microseconds for each. If there are many, so much time for each passes
/// between two such looks.
const INTERVAL_PER_GROUP: Duration = Duration::from_millis(1);

/// [`INTERVAL`] and [`INTERVAL_PER_GROUP`] while nothing is under way and all groups are silent.
const IDLE_INTERVAL: Duration = Duration::from_secs(4);
const IDLE_INTERVAL_PER_GROUP: Duration = Duration::from_millis(16);

#[derive(Debug, Default)]
pub(super) struct Focus {
    /// Groups that have changed since the last turn, or for which something was wanted in it.
    groups: BTreeSet<GroupId>,
    /// The directory up to which its changes are in `groups`.
    directory: Arc<DirectoryState>,
    /// When all groups are to be seen.
    all_due: Instant,
    /// The time between two looks at all groups while something happens.
    interval: Duration,
    /// Whether the directory was trusted in the last turn.
    trusted: bool,
}

impl Focus {
    /// See [`Steward::focus`](super::Steward::focus).
    pub(super) fn next(
        &mut self,
        now: Instant,
        directory: Arc<DirectoryState>,
        changed: impl IntoIterator<Item = GroupId>,
    ) -> Option<BTreeSet<GroupId>> {
        if !Arc::ptr_eq(&directory, &self.directory) {
            self.groups
                .extend(directory.fsms.changed(&self.directory.fsms));
            let operations = directory
                .active_operations()
                .chain(self.directory.active_operations());
            self.groups.extend(operations.flat_map(Operation::groups));
            // The members of every group follow the nodes.
            if directory.members.nodes != self.directory.members.nodes {
                self.all_due = now;
            }
            self.directory = directory;
        }
        self.groups.extend(changed);
        self.groups.insert(GroupId::SYSTEM);
        (now < self.all_due).then(|| self.groups.clone())
    }

    /// Takes note of all that was wanted in a turn, also of what has to wait.
    pub(super) fn wanted(&mut self, wishes: &[Wish]) {
        self.groups = wishes.iter().filter_map(group_of).collect();
    }

    /// Has the next turn see these groups that move. Returns when that is due, if there are any.
    pub(super) fn follow(&mut self, now: Instant, moving: Vec<GroupId>) -> Option<Instant> {
        let due = (!moving.is_empty()).then(|| now + MOVE_INTERVAL);
        self.groups.extend(moving);
        due
    }

    /// Ends a turn, and returns when the next look is due.
    pub(super) fn looked(&mut self, now: Instant, view: &View, is_idle: bool) -> Instant {
        if view.only.is_some() {
            // It was no idle time, and what has happened may have had effects that nobody names.
            self.all_due = self.all_due.min(now + self.interval);
            return self.all_due.min(now + INTERVAL);
        }
        let groups = u32::try_from(view.groups.len()).unwrap_or(u32::MAX);
        self.interval = INTERVAL.max(INTERVAL_PER_GROUP * groups);
        if is_idle {
            self.all_due = now + IDLE_INTERVAL.max(IDLE_INTERVAL_PER_GROUP * groups);
            return self.all_due;
        }
        self.all_due = now + self.interval;
        now + INTERVAL
    }

    /// What changed while the directory was not trusted has not been acted upon.
    pub(super) fn trusts(&mut self, now: Instant, trusted: bool) {
        if trusted && !self.trusted {
            self.all_due = now;
        }
        self.trusted = trusted;
    }
}

fn group_of(wish: &Wish) -> Option<GroupId> {
    match wish {
        Wish::Tell(
            Event::Host { group, .. } | Event::Remove { group, .. } | Event::Recover { group, .. },
        )
        | Wish::Retry(group) => Some(*group),
        Wish::Begin(errand) => errands::group_of(errand),
        Wish::Tell(_) | Wish::Disconnect(_) | Wish::Stop(_) | Wish::Discard { .. } => None,
    }
}
