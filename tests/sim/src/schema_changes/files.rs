//! Snapshots in memory. The production store cannot link the files of tables on a simulated disk.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle_contract::Digest;
use coracle_contract::rows::TreeFile;
use coracle_doubles::store::MemoryStore;
use coracle_driver::fsm::read_rows;
use coracle_driver::{
    Hasher, Section, SnapshotError, SnapshotReader, SnapshotReceiver, SnapshotRef, SnapshotStore,
    SnapshotWriter,
};
use coracle_proto::{GroupId, LogId};

/// The snapshots and uploads of all replicas, by digest.
#[derive(Debug, Clone, Default)]
pub(crate) struct Files(Arc<Mutex<BTreeMap<Digest, File>>>);

#[derive(Debug, Clone)]
struct File {
    header: Vec<u8>,
    sections: BTreeMap<u8, Vec<u8>>,
    linked: Vec<TreeFile>,
}

#[derive(Debug)]
struct Writer(Files, File);

impl Files {
    /// Copies a snapshot with plain rows, as a download or a backup does.
    pub(crate) fn export(&self, digest: &Digest) -> Result<Digest, SnapshotError> {
        let mut file = self.get(digest)?;
        let rows = read_rows(Some(MemoryStore::linked(1 << 20)), &mut file.clone())?;
        let plain: Result<Vec<_>, _> = rows.unwrap_or_default().plain().collect();
        file.sections.insert(Section::Rows as u8, plain?.concat());
        file.linked.clear();
        Ok(self.add(file))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Digest, File>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn get(&self, digest: &Digest) -> Result<File, SnapshotError> {
        self.lock().get(digest).cloned().ok_or_else(missing)
    }

    fn add(&self, file: File) -> Digest {
        let mut hasher = Hasher::default();
        hasher.update(&file.header);
        file.sections
            .values()
            .for_each(|bytes| hasher.update(bytes));
        let digest = hasher.finish();
        self.lock().insert(digest, file);
        digest
    }
}

impl SnapshotStore for Files {
    fn create(
        &self,
        group: GroupId,
        last: LogId,
        header: &[u8],
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError> {
        self.create_linked((group, last), header, None, &[])
    }

    fn create_above(
        &self,
        group: GroupId,
        last: LogId,
        header: &[u8],
        below: &SnapshotRef,
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError> {
        self.create_linked((group, last), header, Some(below), &[])
    }

    fn create_linked(
        &self,
        _: (GroupId, LogId),
        header: &[u8],
        below: Option<&SnapshotRef>,
        files: &[TreeFile],
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError> {
        let mut sections = BTreeMap::new();
        if let Some(below) = below {
            sections.extend(
                self.get(&below.digest)?
                    .sections
                    .remove_entry(&(Section::Pages as u8)),
            );
        }
        let file = File {
            header: header.to_vec(),
            sections,
            linked: files.to_vec(),
        };
        Ok(Box::new(Writer(self.clone(), file)))
    }

    fn open(
        &self,
        _: GroupId,
        _: LogId,
        digest: &Digest,
    ) -> Result<Box<dyn SnapshotReader>, SnapshotError> {
        self.open_image(digest)
    }

    fn open_image(&self, digest: &Digest) -> Result<Box<dyn SnapshotReader>, SnapshotError> {
        Ok(Box::new(self.get(digest)?))
    }

    fn receive(&self, _: GroupId) -> Result<Box<dyn SnapshotReceiver>, SnapshotError> {
        Err(missing())
    }

    fn retain(&self, _: GroupId, _: &[SnapshotRef], _: usize) -> Result<(), SnapshotError> {
        Ok(())
    }

    fn discard(&self, _: GroupId, _: &SnapshotRef) -> Result<(), SnapshotError> {
        Ok(())
    }
}

impl SnapshotWriter for Writer {
    fn write(&mut self, section: Section, bytes: &[u8]) -> Result<(), SnapshotError> {
        self.1
            .sections
            .entry(section as u8)
            .or_default()
            .extend_from_slice(bytes);
        Ok(())
    }

    fn finish(self: Box<Self>) -> Result<Digest, SnapshotError> {
        Ok(self.0.add(self.1))
    }
}

impl SnapshotReader for File {
    fn header(&self) -> &[u8] {
        &self.header
    }

    fn read(&mut self, section: Section, max: usize) -> Result<Vec<u8>, SnapshotError> {
        let unread = self.sections.entry(section as u8).or_default();
        let rest = unread.split_off(max.min(unread.len()));
        Ok(std::mem::replace(unread, rest))
    }

    fn files(&self) -> &[TreeFile] {
        &self.linked
    }

    fn file_len(&self) -> u64 {
        0
    }

    fn read_raw(&mut self, _: u64, _: &mut [u8]) -> Result<(), SnapshotError> {
        Err(missing())
    }
}

fn missing() -> SnapshotError {
    SnapshotError::Missing {
        file: "in memory".into(),
    }
}
