//! Restoring a running state machine from an image, a snapshot file that a user brought: at one
//! index on every replica. The bytes become a checkpoint of this group first, so that whoever
//! comes later never needs the image.

use coracle_contract::{Digest, Environment, FailureClass, MachineSpec};
use coracle_proto::Entry;

use super::checkpoint::{Concluded, DONE, Mark, SKIPPED, overflow};
use super::history::{GuestFailure, Stop, Trouble, load};
use super::options::CHUNK_BYTES;
use super::saver::Past;
use super::sessions::Sessions;
use super::state_file::{read_sessions, write_sessions};
use super::status::Mode;
use super::worker::Worker;
use super::{Label, SnapshotHeader};
use crate::task::Step;
use crate::{Section, SnapshotError, SnapshotReader, SnapshotRef};

impl Worker {
    /// Replaces state and idempotency keys by those of an image; plugin, config and limits stay. If
    /// anything fails the old history goes on. `fresh`: only if nothing was applied yet.
    pub(super) fn restore(
        &mut self,
        entry: &Entry,
        environment: &Environment,
        image: &Digest,
        fresh: bool,
    ) -> Result<Concluded, Stop> {
        let Some(spec) = self.origin.as_ref().map(|origin| origin.spec.clone()) else {
            return Ok((self.refusal(), Mark::None));
        };
        if self.ahead.skips(environment.index) {
            self.due.urgent = true;
            return Ok((SKIPPED, Mark::None));
        }
        if fresh && !self.is_fresh() {
            return Ok(self.keep_old(&in_use()));
        }
        match self.try_restore(entry, environment, &spec, image) {
            Ok(mark) => Ok((DONE, mark)),
            Err(Trouble::Guest(failure)) => {
                let concluded = self.keep_old(&failure);
                // Whoever comes by this entry again finds out by the image, which is not kept for
                // long; behind a checkpoint nobody does.
                self.due.urgent = true;
                Ok(concluded)
            }
            Err(Trouble::Stop(stop)) => Err(stop),
        }
    }

    fn is_fresh(&self) -> bool {
        let origin = self.origin.as_ref();
        !self.used && origin.is_some_and(|origin| origin.snapshot.is_none())
    }

    fn try_restore(
        &mut self,
        entry: &Entry,
        environment: &Environment,
        spec: &MachineSpec,
        image: &Digest,
    ) -> Result<Mark, Trouble> {
        let mut reader = self.open_image(image)?;
        let header = SnapshotHeader::decode(reader.header());
        let header = header.map_err(|error| Trouble::Guest(unreadable(error.to_string())))?;
        self.save_until(0)?;
        // Sessions follow the log and not the state: their clients go on where they are.
        let mut sessions = self.sessions.clone();
        sessions.keys = match read_sessions(reader.as_mut()) {
            Ok(Ok(brought)) => brought.keys,
            Ok(Err(error)) => return Err(Trouble::Guest(unreadable(error.to_string()))),
            Err(_) => return Err(image_missing(image, "it is damaged").into()),
        };
        if let Some(summary) = header.image.filter(|it| !it.has_state) {
            if header.spec.plugin != spec.plugin || self.mode == Mode::Logical {
                return Err(Trouble::Guest(foreign(&header.spec.plugin)));
            }
            let loaded = load(&self.context, spec, &summary.outline, reader.as_mut());
            let loaded = loaded.map_err(|error| image_missing(image, &error.to_string()))??;
            let from = (loaded, Past::default());
            return self.go_on_from((entry, environment), spec, from, sessions);
        }
        let snapshot = self.adopt(entry, environment, spec, image, (reader, &sessions))?;
        let mark = self.begin_from(entry, environment, spec, snapshot)?;
        self.sessions = sessions;
        self.used = true;
        Ok(mark)
    }

    fn open_image(&mut self, image: &Digest) -> Result<Box<dyn SnapshotReader>, Stop> {
        let opened = match self.is_of_first_epoch() {
            true => self.context.snapshots.open_image_of_first_epoch(image),
            false => self.context.snapshots.open_image(image),
        };
        match opened {
            Ok(reader) => Ok(reader),
            Err(SnapshotError::Io { context, source }) => {
                Err(SnapshotError::Io { context, source }.into())
            }
            Err(error) => Err(image_missing(image, &error.to_string())),
        }
    }

    /// Writes what is in the image as a checkpoint of this group.
    fn adopt(
        &mut self,
        entry: &Entry,
        environment: &Environment,
        spec: &MachineSpec,
        image: &Digest,
        (mut reader, sessions): (Box<dyn SnapshotReader>, &Sessions),
    ) -> Result<SnapshotRef, Trouble> {
        let header = self.header(entry, environment, spec, sessions);
        let created = self
            .context
            .snapshots
            .create(self.group, entry.id(), &header.encode());
        let mut writer = created.map_err(Stop::from)?;
        let label = Label::of(&self.context.directory, &header);
        write_sessions(writer.as_mut(), sessions, label)?;
        let mut left = spec.limits.snapshot_bytes;
        loop {
            let chunk = match reader.read(Section::State, CHUNK_BYTES) {
                Ok(chunk) if chunk.is_empty() => break,
                Ok(chunk) => chunk,
                Err(error) => return Err(image_missing(image, &error.to_string()).into()),
            };
            left = left
                .checked_sub(chunk.len() as u64)
                .ok_or_else(|| Trouble::Guest(overflow(Step::Restore)))?;
            writer.write(Section::State, &chunk).map_err(Stop::from)?;
        }
        let digest = writer.finish().map_err(Stop::from)?;
        Ok(header.reference(digest))
    }
}

fn image_missing(image: &Digest, reason: &str) -> Stop {
    Stop::ImageMissing(*image, format!("image {image}: {reason}"))
}

fn foreign(plugin: &Digest) -> GuestFailure {
    unreadable(format!(
        "the file has only an image of plugin {plugin}, which the fsm does not run now: try again, and a leader of this \
         release converts it first"
    ))
}

fn in_use() -> GuestFailure {
    GuestFailure {
        step: Step::Begin,
        class: None,
        message: Vec::new(),
        detail: "commands were applied before".into(),
    }
}

fn unreadable(reason: String) -> GuestFailure {
    GuestFailure {
        step: Step::Restore,
        class: Some(FailureClass::BadResult),
        message: Vec::new(),
        detail: (&*reason).into(),
    }
}
