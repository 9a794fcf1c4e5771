//! The library as a node would use it: without a journal, with a small cache, and with checkpoints of hard links.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use lsm_tree::compaction::Leveled;
use lsm_tree::config::PinningPolicy;
use lsm_tree::file::{CURRENT_VERSION_FILE, TABLES_FOLDER};
use lsm_tree::{AbstractTree, AnyTree, Cache, Config, SeqNo, SequenceNumberCounter};

const CACHE_BYTES: u64 = 32 << 20;
pub(crate) const FLUSH_BYTES: u64 = 8 << 20;

pub(crate) struct Tree {
    pub(crate) lsm: AnyTree,
    /// The oldest view that must stay readable.
    pub(crate) held: Option<SeqNo>,
    counter: SequenceNumberCounter,
}

impl Tree {
    pub(crate) fn open(folder: &Path) -> Result<Self> {
        let counter = SequenceNumberCounter::default();
        let lsm = Config::new(folder, counter.clone(), SequenceNumberCounter::default())
            .use_cache(Arc::new(Cache::with_capacity_bytes(CACHE_BYTES)))
            .filter_block_partitioning_policy(PinningPolicy::all(true))
            .index_block_partitioning_policy(PinningPolicy::all(true))
            .filter_block_pinning_policy(PinningPolicy::all(false))
            .index_block_pinning_policy(PinningPolicy::all(false))
            .open()?;
        counter.set(lsm.get_highest_seqno().unwrap_or(0) + 1);
        Ok(Self {
            lsm,
            held: None,
            counter,
        })
    }

    /// The view that has all writes so far.
    pub(crate) fn view(&self) -> SeqNo {
        self.counter.get()
    }

    /// `None` deletes.
    pub(crate) fn put(&self, id: usize, value: Option<&[u8]>) -> Result<()> {
        let (_, unflushed) = match value {
            Some(value) => self
                .lsm
                .insert(id.to_be_bytes(), value, self.counter.next()),
            None => self.lsm.remove(id.to_be_bytes(), self.counter.next()),
        };
        match unflushed < FLUSH_BYTES {
            true => Ok(()),
            false => self.settle(),
        }
    }

    /// Writes a file directly, so that the rows are never in the library's memory.
    pub(crate) fn ingest(&self, rows: BTreeMap<usize, Option<Vec<u8>>>) -> Result<()> {
        let mut file = self.lsm.ingestion()?;
        for (id, value) in rows {
            match value {
                Some(value) => file.write(id.to_be_bytes(), value)?,
                None => file.write_tombstone(id.to_be_bytes())?,
            }
        }
        file.finish()?;
        self.settle()
    }

    /// Flushes and merges on this thread, so that a rate includes all the work that it causes.
    pub(crate) fn settle(&self) -> Result<()> {
        let watermark = || self.held.unwrap_or_else(|| self.view());
        self.lsm.flush_active_memtable(watermark())?;
        loop {
            let before = self.lsm.current_version().id();
            self.lsm
                .compact(Arc::new(Leveled::default()), watermark())?;
            if self.lsm.current_version().id() == before {
                return Ok(());
            }
        }
    }

    /// Opens a second tree on what this one has flushed.
    pub(crate) fn link(&self, to: &Path) -> Result<Self> {
        let (from, version) = (&self.lsm.tree_config().path, self.lsm.current_version());
        fs::create_dir_all(to.join(TABLES_FOLDER))?;
        for table in version.iter_tables() {
            fs::hard_link(&*table.path, to.join(table.path.strip_prefix(from)?))?;
        }
        // The library may truncate a version's file, which would reach through a link.
        for name in [CURRENT_VERSION_FILE, &format!("v{}", version.id())] {
            fs::copy(from.join(name), to.join(name))?;
        }
        Self::open(to)
    }
}
