//! Compares replica status, client responses and watched events with the reference model.

use coracle_driver::events::{FeedError, Page, Start};
use coracle_driver::fsm::WorkerStatus;
use coracle_driver::task::Outcome;
use coracle_proto::{Index, NodeId};

use super::{Event, MethodModel, Tables, Totals};
use crate::invariants::{Check, violated};

impl MethodModel {
    /// Checks that a replica's tables match the model at its index. This shows that timers fire once, in order, never
    /// early and never after cancellation, and that an effect or row exists exactly if its command succeeded.
    pub(crate) fn shown(&self, at: NodeId, status: &WorkerStatus) -> Check {
        let shown = status.tables.as_ref().zip(status.spec.as_ref());
        let shown = shown.map(|(tables, spec)| Tables {
            pending: tables.timers.pending,
            next: tables.timers.next,
            dormant: tables.timers.dormant,
            refused: tables.timers.refused,
            failed: tables.timers.failed,
            events: tables.events,
            event_bytes: spec.limits.event_bytes,
            rows: status.rows.as_deref().map(Totals::of).unwrap_or_default(),
        });
        let (index, meant) = (status.applied, self.tables.get(&status.applied));
        let mut former = self.disputed.get(&index).into_iter().flatten();
        match shown.as_ref() == meant || former.any(|tables| Some(*tables) == shown) {
            true => Ok(()),
            false => violated(
                "tables",
                format!("{at} has {shown:?} at {index}, not {meant:?}"),
            ),
        }
    }

    /// Checks the outcome that a client received. This also detects state left behind by earlier rejected commands.
    pub(crate) fn answered(&self, command: &str, index: Index, outcome: &Outcome) -> Check {
        match (self.outcomes.get(&(command.into(), index)), outcome) {
            (Some(None), Outcome::Ok(_)) => Ok(()),
            (Some(Some(meant)), _) if meant == outcome => Ok(()),
            (meant, _) => violated(
                "methods",
                format!("`{command}` was called {outcome:?} at {index}, but is {meant:?}"),
            ),
        }
    }

    /// Checks that no other attempt with this key takes effect, once the client treats the outcome at `index` as final.
    pub(crate) fn is_final(&self, command: &str, key: [u8; 16], index: Index) -> Check {
        match self.used.contains(&(key, index)) {
            true => Ok(()),
            false => violated(
                "exactly once",
                format!("`{command}` is refused for good at {index}, and may still succeed"),
            ),
        }
    }

    /// Returns whether an entry from `since` to `applied` justifies waking a command that waits for `topic`.
    pub(crate) fn wakes(&self, topic: &str, since: Index, applied: Index) -> bool {
        let is_news = |index: &Index| (since..=applied).contains(index);
        let newer = self
            .events
            .iter()
            .rev()
            .take_while(|event| event.index >= since);
        let mut said =
            newer.filter_map(|event| event.said.as_ref().filter(|_| is_news(&event.index)));
        self.stirs.iter().any(is_news) || said.any(|(said, _)| said == topic)
    }

    /// Checks a watcher's read from a replica at `applied`. The result must be all events after the start position, or
    /// a justified error.
    pub(crate) fn read(
        &self,
        applied: Index,
        (start, topics): (Start, &[String]),
        read: &Result<Page, FeedError>,
    ) -> Check {
        let behind = |index| self.events.partition_point(|event| event.index <= index);
        let (index, first) = match start {
            Start::Now => (applied, behind(applied)),
            Start::Index(index) => (index, behind(index)),
            Start::After(cursor) => (cursor.index(), cursor.number() as usize),
        };
        let there = self.events.get(first..behind(applied)).unwrap_or_default();
        let oldest = self.oldest.get(&applied).copied();
        let holds = match read {
            Ok(page) => {
                let end = page.next.number() as usize;
                let has_all =
                    page.has_more || end == behind(applied) && page.next.index() == applied;
                let is_kept = oldest.is_some_and(|oldest| oldest <= first);
                index <= applied && is_kept && has_all && self.is_page(first..end, topics, page)
            }
            Err(FeedError::Reset) => there.iter().any(|event| event.said.is_none()),
            Err(FeedError::Compacted) => Some(first) < oldest,
            Err(FeedError::Behind(wanted)) => *wanted == index && index > applied,
            Err(FeedError::Asleep) => !there.is_empty(),
            Err(FeedError::NoMethods) => oldest.is_none(),
        };
        match holds {
            true => Ok(()),
            false => violated(
                "watch",
                format!("from {start:?} at {applied} comes {read:?}, where there is {there:?}"),
            ),
        }
    }

    fn is_page(&self, numbers: std::ops::Range<usize>, topics: &[String], page: &Page) -> bool {
        let Some(events) = self.events.get(numbers.clone()) else {
            return false;
        };
        let is_wanted = |topic: &str| {
            topics.is_empty() || topics.iter().any(|prefix| topic.starts_with(prefix))
        };
        let meant = (numbers.start as u64 + 1..).zip(events.iter().cloned());
        let meant = meant.filter(|(_, event)| {
            event
                .said
                .as_ref()
                .is_none_or(|content| is_wanted(&content.0))
        });
        let heard = page.events.iter().map(|(cursor, event)| {
            let (index, time) = (event.index, event.time);
            let said = Some((
                event.topic.clone(),
                String::from_utf8_lossy(&event.data).into(),
            ));
            (cursor.number(), Event { index, time, said })
        });
        heard.eq(meant)
    }
}
