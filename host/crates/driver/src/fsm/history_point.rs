//! History points: the checkpoints of an fsm that is imaged. The worker freezes its instance and goes on, and the
//! [saver](super::Saver) writes the file. A restart, or a replica that comes late, begins at one.

use std::collections::VecDeque;
use std::sync::Arc;

use coracle_contract::{Digest, Environment, Image, MachineSpec};
use coracle_proto::{Entry, Index, LogId};

use super::apply::outcome_of;
use super::chain::ChainHead;
use super::checkpoint::{Concluded, DONE, Mark, SKIPPED};
use super::frozen::Frozen;
use super::history::{Origin, Stop, Trouble};
use super::options::MAX_SAVES;
use super::saver::{Past, Save, Saved};
use super::sessions::Sessions;
use super::verdict::Verdict;
use super::worker::{Due, Worker};
use crate::task::{Answer, Doubt, NotApplied, Progress, Report, Step, WaiterId};

/// The history points whose files are not durable yet, oldest first.
pub(super) type Unsaved = VecDeque<Point>;

#[derive(Debug)]
pub(super) struct Point {
    position: LogId,
    /// Who has asked for it is answered when the file is there.
    waiters: Vec<WaiterId>,
}

impl Worker {
    /// Applies a checkpoint entry.
    pub(super) fn history_point(
        &mut self,
        entry: &Entry,
        environment: &Environment,
        spec: &MachineSpec,
        is_export: bool,
    ) -> Result<Concluded, Stop> {
        if self.ahead.skips(entry.index) {
            self.due = Due::default();
            return Ok((SKIPPED, Mark::None));
        }
        self.save_until(MAX_SAVES - 1)?;
        let image = self.freeze()?;
        // The log may lose this entry once the file is there, so no rebuild must begin before it.
        self.frozen = Some(Frozen::behind(entry, environment, &image));
        let mut save = self.save_of(entry, environment, spec, image, self.sessions.clone());
        save.is_export = is_export;
        self.saver.push(save);
        self.unsaved.push_back(Point {
            position: entry.id(),
            waiters: Vec::new(),
        });
        self.reports.push_back(Report::SaveDue);
        (self.due, self.used, self.failures) = (Due::default(), true, 0);
        Ok((DONE, Mark::Image(None)))
    }

    /// Goes on from an image that the log so far does not lead to: under other limits, or one that a user has brought. So
    /// it is saved first. `past`: that of the image.
    pub(super) fn go_on_from(
        &mut self,
        (entry, environment): (&Entry, &Environment),
        spec: &MachineSpec,
        (image, past): (Arc<dyn Image>, Past),
        sessions: Sessions,
    ) -> Result<Mark, Trouble> {
        self.save_until(0)?;
        let frozen = Frozen::behind(entry, environment, &image);
        // Two instances at once would need twice the memory.
        self.live = None;
        let instance = frozen.fork(&self.context, spec, false)?;
        let mut save = self.save_of(entry, environment, spec, image, sessions);
        save.past = past;
        let saved = save.write(&mut || {})?;
        self.begin_anew(instance);
        (self.past, self.sessions) = (save.past, save.sessions);
        (self.due, self.used, self.failures) = (Due::default(), true, 0);
        let digest = saved.digest;
        self.begin_at(saved);
        Ok(Mark::Image(Some(digest)))
    }

    fn save_of(
        &self,
        entry: &Entry,
        environment: &Environment,
        spec: &MachineSpec,
        image: Arc<dyn Image>,
        sessions: Sessions,
    ) -> Save {
        Save {
            context: self.context.clone(),
            header: self.header(entry, environment, spec, &sessions),
            sessions,
            image,
            is_export: false,
            past: self.past.clone(),
        }
    }

    /// Does the saver's work until so many history points are left without a file.
    pub(super) fn save_until(&mut self, left: usize) -> Result<(), Stop> {
        self.take_saved()?;
        while self.unsaved.len() > left {
            self.saver.finish_one();
            self.take_saved()?;
        }
        Ok(())
    }

    /// Takes in what the saver has done.
    pub(super) fn take_saved(&mut self) -> Result<(), Stop> {
        let mut failed = None;
        for (position, saved) in self.saver.take_done() {
            let is_wanted = self
                .unsaved
                .front()
                .is_some_and(|it| it.position == position);
            match saved {
                Ok(saved) if is_wanted => {
                    failed = None;
                    self.saved(saved);
                }
                Err(stop) if is_wanted => failed = Some(stop),
                // It was given up, and may have the effect of an entry that is skipped. What cannot be removed now goes
                // with the next checkpoint.
                Ok(saved) if self.snapshot.as_ref() != Some(&saved.snapshot) => {
                    let _kept = self.context.snapshots.discard(self.group, &saved.snapshot);
                }
                Ok(_) | Err(_) => {}
            }
        }
        failed.map_or(Ok(()), Err)
    }

    fn saved(&mut self, mut saved: Saved) {
        let position = saved.snapshot.last;
        let answer = match saved.lacks_state.take() {
            None => DONE.answer(position, None),
            Some(Trouble::Guest(failure)) => {
                let detail = failure.class.map(|_| &failure.detail);
                Verdict::Applied(outcome_of(&failure)).answer(position, detail)
            }
            Some(Trouble::Stop(Stop::NoRoom(_))) => Answer::NotApplied(NotApplied::DiskFull),
            Some(Trouble::Stop(stop)) => Answer::NotApplied(NotApplied::Starved {
                reason: format!("{}: {stop}", Step::Snapshot),
            }),
        };
        self.hold_answers();
        let point = self.unsaved.pop_front();
        self.tell(point.map(|it| it.waiters).unwrap_or_default(), &answer);
        self.note_image(&saved.header.chain_behind(), position.index, &saved.digest);
        self.begin_at(saved);
    }

    /// From now on a rebuild without an image in memory begins with this file.
    fn begin_at(
        &mut self,
        Saved {
            snapshot, header, ..
        }: Saved,
    ) {
        let index = snapshot.last.index;
        self.origin = Some(Origin::of(header, snapshot.clone(), self.returns));
        self.detours = self.detours.split_off(&index);
        self.ahead.forget_below(index);
        self.snapshot = Some(snapshot.clone());
        self.progress(Progress::Checkpointed(snapshot));
    }

    /// Gives up the files that are not durable yet: the history that they belong to has ended. `wait`: none of them is
    /// left on the disk afterwards.
    pub(super) fn give_up_saves(&mut self, reason: Doubt, wait: bool) {
        self.saver.cancel(wait);
        self.release_answers(&Answer::Unknown { reason });
        self.unsaved.clear();
        self.past = Past::default();
        let _none_is_wanted = self.take_saved();
    }

    /// Those who wait for a file get this answer instead.
    pub(super) fn release_answers(&mut self, answer: &Answer) {
        self.hold_answers();
        let points = self.unsaved.iter_mut();
        let waiters = points.flat_map(|it| it.waiters.drain(..)).collect();
        self.tell(waiters, answer);
    }

    /// Keeps back the answers to those who wait for a file.
    pub(super) fn hold_answers(&mut self) {
        if self.unsaved.is_empty() {
            return;
        }
        self.reports.retain(|report| {
            let Report::Answer {
                waiter,
                answer: Answer::Applied { position, .. },
            } = report
            else {
                return true;
            };
            let point = self.unsaved.iter_mut().find(|it| it.position == *position);
            point.map(|point| point.waiters.push(*waiter)).is_none()
        });
    }

    fn tell(&mut self, waiters: Vec<WaiterId>, answer: &Answer) {
        for waiter in waiters {
            let answer = answer.clone();
            self.reports.push_back(Report::Answer { waiter, answer });
        }
    }

    /// The digest of the image at a history point is known, and can be compared.
    pub(super) fn note_image(&mut self, head: &Digest, index: Index, image: &Digest) {
        let point = ChainHead::with_image(index, head, image);
        self.unpublished.points.push(point);
    }
}
