//! A production worker and its snapshot files, driven by the committed log of its fsm.

use std::error::Error;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle_contract::{Digest, Reply};
use coracle_doubles::disk::MemoryDisk;
use coracle_doubles::kv::NativeKvs;
use coracle_doubles::store::MemoryStore;
use coracle_driver::fsm::{
    Clocks, Mode, Reader, ReaderOptions, Worker, WorkerContext, WorkerOptions, read_links,
};
use coracle_driver::links::LinkView;
use coracle_driver::task::{Answer, Progress, Report, Task};
use coracle_driver::{Floor, LogError, LogReader, SnapshotRef, SnapshotStore};
use coracle_log::SnapshotFiles;
use coracle_proto::{Configuration, Entry, GroupId, Index, LogId, NodeId};

use super::bank::ACCOUNTS;

/// The committed entries from the first on.
#[derive(Debug, Default)]
pub(crate) struct Log(Mutex<Vec<Entry>>);

impl Log {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Vec<Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl LogReader for Log {
    fn entries(
        &self,
        _: GroupId,
        from: Index,
        through: Index,
        _: usize,
    ) -> Result<Vec<Entry>, LogError> {
        Ok(self.lock()[from as usize - 1..through as usize].to_vec())
    }
}

/// An exported snapshot.
#[derive(Debug, Clone)]
pub(super) struct File {
    pub(super) digest: Digest,
    bytes: Vec<u8>,
    pub(super) view: LinkView,
}

#[derive(Debug)]
pub(crate) struct Replica<Files = SnapshotFiles> {
    group: GroupId,
    files: Arc<Files>,
    context: WorkerContext,
    pub(crate) worker: Worker,
    pub(crate) snapshot: Option<SnapshotRef>,
    pub(crate) next_timer: Option<u64>,
    pub(super) wants_checkpoint: bool,
}

impl<Files: SnapshotStore + 'static> Replica<Files> {
    pub(crate) fn with_files(
        group: GroupId,
        log: &Arc<Log>,
        files: Arc<Files>,
        is_imaged: bool,
        freeze_entries: u64,
    ) -> Self {
        let machines = NativeKvs::new();
        machines.set_imaged(is_imaged);
        machines.set_store(MemoryStore::linked(1 << 20));
        let context = WorkerContext {
            log: Arc::clone(log) as _,
            snapshots: Arc::clone(&files) as _,
            machines: Arc::new(machines),
            directory: Default::default(),
            options: WorkerOptions {
                checkpoint_entries: 40,
                freeze_entries,
                ..WorkerOptions::default()
            },
        };
        Self {
            group,
            files,
            worker: Worker::new(group, context.clone(), &floor(None)),
            context,
            snapshot: None,
            next_timer: None,
            wants_checkpoint: false,
        }
    }

    /// Gives the worker a task and runs it until it is idle. Returns the responses to its waiters.
    pub(crate) fn tell(&mut self, task: Task) -> Vec<Answer> {
        self.worker.push(task);
        let mut answers = Vec::new();
        loop {
            let (reports, has_more) = self.worker.run(usize::MAX);
            for report in reports {
                match report {
                    Report::Answer { answer, .. } => answers.push(answer),
                    Report::Progress(Progress::Checkpointed(it)) => {
                        (self.snapshot, self.wants_checkpoint) = (Some(it), false);
                    }
                    Report::Progress(Progress::CheckpointDue { .. }) => {
                        self.wants_checkpoint = true
                    }
                    Report::Progress(Progress::NextTimer(due)) => self.next_timer = due,
                    _ => {}
                }
            }
            if self.worker.saver().is_due() {
                self.worker.saver().run(|| {});
            } else if !has_more {
                return answers;
            }
        }
    }

    pub(crate) fn restart(&mut self) {
        self.worker = Worker::new(
            self.group,
            self.context.clone(),
            &floor(self.snapshot.clone()),
        );
        self.tell(Task::Wake);
    }

    pub(crate) fn view(&self) -> Option<Arc<LinkView>> {
        self.worker.published().links()
    }

    pub(super) fn is_asleep(&self) -> bool {
        self.worker.status().mode == Mode::Asleep
    }

    /// Returns the balance that the state machine reports.
    pub(super) fn balance(&self) -> i64 {
        self.numbers(ACCOUNTS)
            .expect("invariant: the machine serves queries")
            .iter()
            .sum()
    }

    /// Queries the numbers at these keys. Returns none if the replica serves no queries.
    pub(crate) fn numbers<const N: usize>(&self, keys: [&str; N]) -> Option<[i64; N]> {
        let (context, published) = (self.context.clone(), self.worker.published());
        let mut reader = Reader::new(self.group, context, published, ReaderOptions::default());
        let mut numbers = [0; N];
        for (number, key) in numbers.iter_mut().zip(keys) {
            let read = reader.query(
                Clocks::default(),
                [0; 32],
                0,
                format!("get {key}").as_bytes(),
                None,
            );
            if let (_, Reply::Ok(text)) = read.ok()? {
                *number = String::from_utf8_lossy(&text).parse().unwrap_or(0);
            }
        }
        Some(numbers)
    }
}

impl Replica {
    pub(super) fn new(
        group: GroupId,
        log: &Arc<Log>,
        is_imaged: bool,
        freeze_entries: u64,
    ) -> Self {
        let files = SnapshotFiles::open(Arc::new(MemoryDisk::new()), Path::new("snapshots"));
        let files = Arc::new(files.expect("invariant: this disk has no faults"));
        Self::with_files(group, log, files, is_imaged, freeze_entries)
    }

    /// Returns the newest snapshot.
    pub(super) fn download(&self) -> Result<File, Box<dyn Error>> {
        let SnapshotRef { last, digest, .. } = *self.snapshot.as_ref().ok_or("nothing is saved")?;
        let mut reader = self.files.open(self.group, last, &digest)?;
        let view = read_links(reader.as_mut())?.unwrap_or_default();
        let mut bytes = vec![0; reader.file_len() as usize];
        reader.read_raw(0, &mut bytes)?;
        Ok(File {
            digest,
            bytes,
            view,
        })
    }

    pub(super) fn upload(&self, file: &File) -> Result<(), Box<dyn Error>> {
        self.files.add_to_image(&file.digest, 0, &file.bytes)?;
        self.files.finish_image(&file.digest)?;
        Ok(())
    }
}

pub(crate) fn floor(snapshot: Option<SnapshotRef>) -> Floor {
    Floor {
        last: snapshot
            .as_ref()
            .map_or(LogId::default(), |snapshot| snapshot.last),
        configuration: Configuration::initial([NodeId(1)]),
        snapshot,
    }
}
