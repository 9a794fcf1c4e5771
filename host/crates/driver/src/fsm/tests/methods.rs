//! Fixtures for the tests of machines with methods.

use coracle_contract::{Limits, MachineSpec};
use coracle_proto::EntryKind;

use super::rig::{Rig, outcome, spec};
use crate::events::{FeedError, Page, Start};
use crate::fsm::{TimerStatus, WorkerOptions};
use crate::payload::{Body, encode_host, encode_proposals};
use crate::task::{Answer, Outcome};
use crate::{Proposal, SnapshotRef};

/// A time later than any that the rig assigns to an entry by default.
pub(super) const LATER: u64 = 1_000_000_000;

pub(super) fn with_methods(config: &[(&str, &str)]) -> MachineSpec {
    spec(&[config, &[("methods", "")]].concat())
}

pub(super) fn limited(limits: Limits) -> MachineSpec {
    MachineSpec {
        limits,
        ..with_methods(&[])
    }
}

/// Runs a test on three fsms: not imaged, frozen after each entry, and rarely frozen.
pub(super) fn in_each_mode(spec: &MachineSpec, test: impl Fn(&mut Rig)) {
    for freeze_entries in [None, Some(0), Some(1000)] {
        test(&mut Rig::running(spec, freeze_entries));
    }
}

/// Formats an answer briefly. An asterisk marks a replayed outcome.
pub(super) fn shown(answer: &Answer) -> String {
    match answer {
        Answer::Run { answers, .. } => answers.iter().map(shown).collect::<Vec<_>>().join(" "),
        Answer::Applied {
            outcome, replayed, ..
        } => {
            let word = match outcome {
                Outcome::Ok(result) => String::from_utf8_lossy(result).into_owned(),
                Outcome::Refused(_) => "no".into(),
                Outcome::NotYet(topic) => format!("?{}", String::from_utf8_lossy(topic)),
                Outcome::BadCall(_) => "bad".into(),
                Outcome::Failed(class) => format!("{class:?}"),
                other => format!("{other:?}"),
            };
            format!("{word}{}", if *replayed { "*" } else { "" })
        }
        Answer::NotApplied(why) => format!("{why:?}"),
        other => panic!("{other:?}"),
    }
}

impl Rig {
    /// Creates an fsm from a spec. The fsm is imaged if the number of entries between freezes is given.
    pub(super) fn running(spec: &MachineSpec, freeze_entries: Option<u64>) -> Self {
        let mut rig = Self::empty(WorkerOptions {
            freeze_entries: freeze_entries.unwrap_or(0),
            layered_pages: 0,
            ..WorkerOptions::default()
        });
        rig.machines.set_imaged(freeze_entries.is_some());
        rig.done(Body::Create(spec.clone()));
        rig
    }

    /// Applies a host entry that must succeed.
    pub(super) fn done(&mut self, entry: Body) {
        assert_eq!(outcome(self.host(entry)), Outcome::Done);
    }

    /// Applies one batch of commands.
    pub(super) fn call(&mut self, commands: &[&str]) -> Vec<String> {
        self.commands(commands).iter().map(shown).collect()
    }

    pub(super) fn propose(&mut self, proposals: &[Proposal]) -> Vec<String> {
        let position = self.append(EntryKind::Normal, encode_proposals(0, [0; 32], proposals));
        let answers = self.apply(position, proposals.len());
        answers.iter().map(shown).collect()
    }

    /// Applies an entry that fires the timers due at the given time, and returns its events.
    pub(super) fn fire(&mut self, time: u64) -> Vec<String> {
        let founders = super::rig::initial()
            .voters
            .iter()
            .map(|voter| voter.node)
            .collect();
        self.fire_by(time, &Body::Timers { founders })
    }

    /// Fires timers as an entry of the feature `timer-order` does.
    pub(super) fn fire_in_order(&mut self, time: u64, least_step: u64) -> Vec<String> {
        let founders = Vec::new();
        self.fire_by(
            time,
            &Body::OrderedTimers {
                founders,
                least_step,
            },
        )
    }

    fn fire_by(&mut self, time: u64, body: &Body) -> Vec<String> {
        let payload = encode_host(time, [3; 32], body);
        let position = self.append(EntryKind::Normal, payload);
        self.apply(position, 0);
        self.heard(Start::Index(position.index - 1)).expect("kept")
    }

    pub(super) fn page(&self, start: Start) -> Result<Page, FeedError> {
        self.worker.published().feed().read(start, &[])
    }

    /// Returns the topic and data of each event from `start` on.
    pub(super) fn heard(&self, start: Start) -> Result<Vec<String>, FeedError> {
        let events = self.page(start)?.events.into_iter();
        let texts =
            events.map(|(_, event)| format!("{} {}", event.topic, event.data.escape_ascii()));
        Ok(texts
            .map(|text| text.trim_end().replace("\\\"", ""))
            .collect())
    }

    pub(super) fn timers(&self) -> TimerStatus {
        self.status().tables.expect("it has methods").timers
    }

    /// Saves a snapshot and makes it available as an upload.
    pub(super) fn export(&mut self) -> SnapshotRef {
        self.done(Body::Export);
        let snapshot = self.last_snapshot().expect("it is saved");
        self.snapshots.add_image(&snapshot);
        snapshot
    }

    pub(super) fn restore(&mut self, snapshot: &SnapshotRef) -> Outcome {
        outcome(self.host(Body::Restore {
            image: snapshot.digest,
            fresh: false,
            fills_indexes: false,
        }))
    }

    /// Asserts that a reader, a rebuild and a restart each repeat the calls of the live instance.
    pub(super) fn assert_repeatable(&mut self) {
        let (history, status) = (self.history(), self.status());
        assert_eq!(self.ask("history"), history, "of a reader");
        self.worker.applier().guest_mut().unload();
        assert_eq!(self.history(), history, "of a rebuild");
        self.restart();
        assert_eq!(self.history(), history, "after a restart");
        let again = self.status();
        assert_eq!((again.chain, again.tables), (status.chain, status.tables));
    }
}
