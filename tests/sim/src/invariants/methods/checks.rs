//! What replicas show, clients are told and watchers hear, against what the history means.

use coracle_driver::events::{FeedError, Page, Start};
use coracle_driver::fsm::WorkerStatus;
use coracle_driver::task::Outcome;
use coracle_proto::{Index, NodeId};

use super::{Event, Meaning, Tables, Totals};
use crate::invariants::{Check, violated};

impl Meaning {
    /// Tables are equal at equal index. So a timer comes once, in order, never early and never after it was cancelled,
    /// and an effect or a row exists exactly if its command has succeeded.
    pub(crate) fn shown(&self, at: NodeId, status: &WorkerStatus) -> Check {
        let shown = status.tables.as_ref().zip(status.spec.as_ref());
        let shown = shown.map(|(tables, spec)| Tables {
            pending: tables.timers.pending,
            next: tables.timers.next,
            dormant: tables.timers.dormant,
            failed: tables.timers.failed,
            events: tables.events,
            event_bytes: spec.limits.event_bytes,
            rows: status.rows.as_deref().map(Totals::of).unwrap_or_default(),
        });
        let (index, meant) = (status.applied, self.tables.get(&status.applied));
        let mut former = self.disputed.get(&index).into_iter().flatten();
        match shown.as_ref() == meant || former.any(|it| Some(*it) == shown) {
            true => Ok(()),
            false => violated(
                "tables",
                format!("{at} has {shown:?} at {index}, not {meant:?}"),
            ),
        }
    }

    /// A client was told this. Its outcome shows whether the refusals before it have left anything behind.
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

    /// A client takes the outcome at `index` for final, so no other try with its key may have an effect.
    pub(crate) fn is_final(&self, command: &str, key: [u8; 16], index: Index) -> Check {
        match self.used.contains(&(key, index)) {
            true => Ok(()),
            false => violated(
                "exactly once",
                format!("`{command}` is refused for good at {index}, and may still succeed"),
            ),
        }
    }

    /// Whether anything from the entry `since` up to `applied` may let a command succeed that waits for this topic.
    pub(crate) fn wakes(&self, topic: &str, since: Index, applied: Index) -> bool {
        let is_news = |index: &Index| (since..=applied).contains(index);
        let newer = self.events.iter().rev().take_while(|it| it.index >= since);
        let mut said = newer.filter_map(|it| it.said.as_ref().filter(|_| is_news(&it.index)));
        self.stirs.iter().any(is_news) || said.any(|(said, _)| said == topic)
    }

    /// A replica that has applied up to `applied` gives a watcher this: all that follows its start, or a true reason why not.
    pub(crate) fn read(
        &self,
        applied: Index,
        (start, topics): (Start, &[String]),
        read: &Result<Page, FeedError>,
    ) -> Check {
        let behind = |index| self.events.partition_point(|it| it.index <= index);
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
                let is_kept = oldest.is_some_and(|it| it <= first);
                index <= applied && is_kept && has_all && self.is_page(first..end, topics, page)
            }
            Err(FeedError::Reset) => there.iter().any(|it| it.said.is_none()),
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
        let is_wanted =
            |topic: &str| topics.is_empty() || topics.iter().any(|it| topic.starts_with(it));
        let meant = (numbers.start as u64 + 1..).zip(events.iter().cloned());
        let meant = meant.filter(|(_, it)| it.said.as_ref().is_none_or(|it| is_wanted(&it.0)));
        let heard = page.events.iter().map(|(cursor, it)| {
            let (index, time) = (it.index, it.time);
            let said = Some((it.topic.clone(), String::from_utf8_lossy(&it.data).into()));
            (cursor.number(), Event { index, time, said })
        });
        heard.eq(meant)
    }
}
