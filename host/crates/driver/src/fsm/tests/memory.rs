//! In-memory implementations of the log and the snapshot store.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use coracle_contract::Digest;
use coracle_proto::{Entry, GroupId, Index, LogId};

use crate::{
    Hasher, LogError, LogReader, Section, SnapshotError, SnapshotReader, SnapshotReceiver,
    SnapshotRef, SnapshotStore, SnapshotWriter,
};

/// The log of one group.
#[derive(Debug, Default)]
pub(super) struct MemoryLog {
    entries: Mutex<BTreeMap<Index, Entry>>,
}

impl MemoryLog {
    pub(super) fn append(&self, entry: Entry) {
        self.entries.lock().unwrap().insert(entry.index, entry);
    }

    pub(super) fn compact(&self, through: Index) {
        self.entries
            .lock()
            .unwrap()
            .retain(|index, _| *index > through);
    }

    pub(super) fn last(&self) -> Index {
        let entries = self.entries.lock().unwrap();
        entries.last_key_value().map_or(0, |(index, _)| *index)
    }
}

impl LogReader for MemoryLog {
    fn entries(
        &self,
        group: GroupId,
        from: Index,
        through: Index,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, LogError> {
        let entries = self.entries.lock().unwrap();
        if !entries.contains_key(&from) {
            return Err(LogError::Compacted { group, index: from });
        }
        let mut bytes = 0;
        let mut found = Vec::new();
        for (_, entry) in entries.range(from..=through) {
            bytes += entry.payload.len();
            if !found.is_empty() && bytes > max_bytes {
                break;
            }
            found.push(entry.clone());
        }
        Ok(found)
    }
}

#[derive(Debug, Clone, Default)]
struct File {
    header: Vec<u8>,
    sections: BTreeMap<u8, Vec<u8>>,
}

type Files = Arc<Mutex<BTreeMap<LogId, File>>>;

/// The snapshot files of one group.
#[derive(Debug, Default)]
pub(super) struct MemorySnapshots {
    files: Files,
    /// The files that are also available as uploads, by digest.
    images: Mutex<BTreeMap<Digest, LogId>>,
    full: AtomicBool,
    full_at: Arc<Mutex<Option<Stage>>>,
}

/// The point at which writing a file fails for lack of disk space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    State,
    End,
}

impl MemorySnapshots {
    /// Sets the point at which writing later files fails, if any.
    pub(super) fn set_full_at(&self, stage: Option<Stage>) {
        *self.full_at.lock().unwrap() = stage;
    }

    /// Simulates a full disk, or ends that simulation.
    pub(super) fn set_full(&self, full: bool) {
        self.full.store(full, Ordering::SeqCst);
    }

    /// Makes a stored file available as an upload.
    pub(super) fn add_image(&self, snapshot: &SnapshotRef) {
        let mut images = self.images.lock().unwrap();
        images.insert(snapshot.digest, snapshot.last);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.files.lock().unwrap().is_empty()
    }

    pub(super) fn remove_all(&self) {
        self.files.lock().unwrap().clear();
    }

    pub(super) fn copy_to(&self, other: &Self) {
        *other.files.lock().unwrap() = self.files.lock().unwrap().clone();
    }

    /// Replaces the first occurrence of some bytes in a section of a file.
    pub(super) fn replace(&self, file: &SnapshotRef, section: Section, old: &[u8], new: &[u8]) {
        let mut files = self.files.lock().unwrap();
        let sections = &mut files.get_mut(&file.last).unwrap().sections;
        let bytes = sections.get_mut(&(section as u8)).unwrap();
        let at = bytes.windows(old.len()).position(|part| part == old);
        bytes[at.unwrap()..][..old.len()].copy_from_slice(new);
    }

    /// Changes a section of every file.
    pub(super) fn damage(&self, section: Section) {
        for file in self.files.lock().unwrap().values_mut() {
            let bytes = file.sections.entry(section as u8).or_default();
            bytes.insert(0, u8::MAX);
        }
    }

    /// Removes the uploads, as the start of the next upload would.
    pub(super) fn remove_images(&self) {
        self.images.lock().unwrap().clear();
    }
}

impl File {
    fn digest(&self) -> Digest {
        let mut hasher = Hasher::default();
        hasher.update(&self.header);
        self.sections
            .values()
            .for_each(|bytes| hasher.update(bytes));
        hasher.finish()
    }
}

#[derive(Debug)]
struct Writer {
    files: Files,
    full_at: Arc<Mutex<Option<Stage>>>,
    last: LogId,
    file: File,
}

impl Writer {
    fn room(&self, stage: Stage) -> Result<(), SnapshotError> {
        match *self.full_at.lock().unwrap() == Some(stage) {
            true => Err(no_room()),
            false => Ok(()),
        }
    }
}

impl SnapshotWriter for Writer {
    fn write(&mut self, section: Section, bytes: &[u8]) -> Result<(), SnapshotError> {
        if section == Section::State {
            self.room(Stage::State)?;
        }
        let section = self.file.sections.entry(section as u8).or_default();
        section.extend(bytes);
        Ok(())
    }

    fn finish(self: Box<Self>) -> Result<Digest, SnapshotError> {
        self.room(Stage::End)?;
        let digest = self.file.digest();
        self.files.lock().unwrap().insert(self.last, self.file);
        Ok(digest)
    }
}

#[derive(Debug)]
struct Reader {
    file: File,
    at: BTreeMap<u8, usize>,
}

impl SnapshotReader for Reader {
    fn header(&self) -> &[u8] {
        &self.file.header
    }

    fn read(&mut self, section: Section, max: usize) -> Result<Vec<u8>, SnapshotError> {
        // Use odd sizes, so that records are split across reads.
        let max = max.min(7);
        let all = self.file.sections.get(&(section as u8));
        let all = all.map_or(&[][..], |bytes| bytes);
        let at = self.at.entry(section as u8).or_default();
        let chunk = all[*at..].iter().take(max).copied().collect::<Vec<_>>();
        *at += chunk.len();
        Ok(chunk)
    }

    fn file_len(&self) -> u64 {
        0
    }

    fn read_raw(&mut self, _: u64, _: &mut [u8]) -> Result<(), SnapshotError> {
        Err(missing())
    }
}

impl SnapshotStore for MemorySnapshots {
    fn create(
        &self,
        _: GroupId,
        last: LogId,
        header: &[u8],
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError> {
        if self.full.load(Ordering::SeqCst) {
            return Err(no_room());
        }
        Ok(Box::new(Writer {
            files: Arc::clone(&self.files),
            full_at: Arc::clone(&self.full_at),
            last,
            file: File {
                header: header.to_vec(),
                ..File::default()
            },
        }))
    }

    /// The file is kept whole.
    fn create_above(
        &self,
        group: GroupId,
        last: LogId,
        header: &[u8],
        below: &SnapshotRef,
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError> {
        let below = self.files.lock().unwrap().get(&below.last).cloned();
        let pages = below
            .ok_or_else(missing)?
            .sections
            .remove(&(Section::Pages as u8));
        let mut writer = self.create(group, last, header)?;
        writer.write(Section::Pages, &pages.unwrap_or_default())?;
        Ok(writer)
    }

    fn open(
        &self,
        _: GroupId,
        last: LogId,
        _: &Digest,
    ) -> Result<Box<dyn SnapshotReader>, SnapshotError> {
        let file = self.files.lock().unwrap().get(&last).cloned();
        let file = file.ok_or_else(missing)?;
        Ok(Box::new(Reader {
            file,
            at: BTreeMap::new(),
        }))
    }

    fn open_image(&self, digest: &Digest) -> Result<Box<dyn SnapshotReader>, SnapshotError> {
        let images = self.images.lock().unwrap();
        let last = images.get(digest).copied().ok_or_else(missing)?;
        drop(images);
        self.open(GroupId(0), last, digest)
    }

    fn receive(&self, _: GroupId) -> Result<Box<dyn SnapshotReceiver>, SnapshotError> {
        Err(missing())
    }

    fn retain(&self, _: GroupId, _: &[SnapshotRef], _: usize) -> Result<(), SnapshotError> {
        Ok(())
    }

    fn discard(&self, _: GroupId, snapshot: &SnapshotRef) -> Result<(), SnapshotError> {
        self.files.lock().unwrap().remove(&snapshot.last);
        Ok(())
    }
}

fn no_room() -> SnapshotError {
    SnapshotError::Io {
        context: "writing in memory".into(),
        source: std::io::ErrorKind::StorageFull.into(),
    }
}

fn missing() -> SnapshotError {
    SnapshotError::Missing {
        file: "in memory".into(),
    }
}
