//! The disk cache of functions. Each compilation writes one immutable *pack*, so processes need no lock.
//!
//! ```text
//! pack:   the code of each function | an entry for each | u32 count
//! entry:  key | MAC | u32 compile time in microseconds | u32 length
//! ```

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use tempfile::NamedTempFile;

use super::{Function, Key, MAX_CODE_BYTES, Store, is_library};
use crate::eviction::{self, Capacity, MAX_IDLE};
use crate::secret::{MAC_BYTES, Secret};

/// The capacity of the packs of one tenant, epoch and engine.
pub(super) const SCOPE_CAPACITY: Capacity = Capacity {
    bytes: 256 << 20,
    files: 32,
    idle: MAX_IDLE,
};

/// The capacity of all packs in a folder.
const FOLDER_CAPACITY: Capacity = Capacity {
    bytes: 2 << 30,
    files: 4096,
    idle: MAX_IDLE,
};

/// The capacity of the packs that are being written, and of those of processes that were killed meanwhile.
const DRAFT_CAPACITY: Capacity = Capacity {
    bytes: 512 << 20,
    files: 64,
    idle: Duration::from_mins(10),
};

/// The minimum size of a pack. Otherwise every edit would create a pack and evict a useful one.
pub(super) const MIN_PACK_BYTES: u64 = 256 << 10;
const MAX_PACK_BYTES: u64 = SCOPE_CAPACITY.bytes / 2;

/// The maximum number of entries in one pack, and in memory for one compilation.
const MAX_ENTRIES: usize = 1 << 18;

/// The compile time from which a function is assumed to have needed much of the compiler's memory.
pub(super) const COSTLY_MICROS: u32 = 1_000_000;

const ENTRY_BYTES: usize = size_of::<Key>() + MAC_BYTES + 8;
const PREFIX: &str = "functions-";
const FINISHED: &str = "pack";
const UNFINISHED: &str = "part";

/// The packs of one scope, for one compilation.
pub(crate) struct Packs {
    folder: PathBuf,
    /// A key derived for the scope, so that a pack renamed into another scope fails verification.
    secret: Secret,
    /// The prefix of the scope's file names.
    prefix: String,
    files: Vec<Pack>,
    entries: BTreeMap<Key, Entry>,
    /// The only pack that may supply functions that were costly to compile. One pack's functions were compiled together
    /// within the memory limit. Combining several packs could admit a plugin that a node without a cache cannot
    /// compile.
    costly_pack: OnceLock<usize>,
    draft: Mutex<Option<Draft>>,
}

struct Pack {
    file: File,
    is_used: AtomicBool,
}

/// A pack's index entry for a function. It is untrusted until its MAC is verified.
struct Entry {
    pack: usize,
    offset: u64,
    length: u32,
    micros: u32,
    mac: [u8; MAC_BYTES],
}

/// The pack that is being written. Dropping it removes its file.
struct Draft {
    file: BufWriter<NamedTempFile>,
    bytes: u64,
    entries: Vec<u8>,
}

impl Packs {
    /// Opens the packs of a scope (a tenant, epoch and engine). `spare_bytes` is the free disk space above the reserve.
    pub(crate) fn open(folder: &Path, secret: &Secret, scope: &[u8], spare_bytes: u64) -> Self {
        let name = secret.mac(b"coracle pack name 1", scope);
        let name = u64::from_le_bytes(std::array::from_fn(|at| name[at]));
        let prefix = format!("{PREFIX}{name:016x}-");
        // Write no packs when free disk space is close to the reserve.
        let draft = (spare_bytes >= FOLDER_CAPACITY.bytes).then(|| Draft::create(folder, &prefix));
        let mut packs = Self {
            folder: folder.to_owned(),
            secret: Secret(secret.mac(b"coracle pack secret 1", scope)),
            prefix,
            files: Vec::new(),
            entries: BTreeMap::new(),
            costly_pack: OnceLock::new(),
            draft: Mutex::new(draft.and_then(Result::ok)),
        };
        trim(folder, PREFIX, UNFINISHED, DRAFT_CAPACITY);
        for path in trim(folder, &packs.prefix, FINISHED, SCOPE_CAPACITY) {
            // An unreadable pack is never used, and is therefore evicted first.
            let _unread = packs.load_index(&path);
        }
        packs
    }

    fn load_index(&mut self, path: &Path) -> Option<()> {
        let file = File::open(path).ok()?;
        let end = file.metadata().ok()?.len().checked_sub(4)?;
        let mut count = [0; 4];
        file.read_exact_at(&mut count, end).ok()?;
        let count = u32::from_le_bytes(count) as usize;
        if self.entries.len() + count > MAX_ENTRIES {
            return None;
        }
        let mut entries = vec![0; count * ENTRY_BYTES];
        let start = end.checked_sub(entries.len() as u64)?;
        file.read_exact_at(&mut entries, start).ok()?;
        let (pack, is_used) = (self.files.len(), AtomicBool::new(false));
        self.files.push(Pack { file, is_used });
        let mut offset = 0;
        for bytes in entries.chunks(ENTRY_BYTES) {
            let (key, rest) = bytes.split_first_chunk()?;
            let (mac, rest) = rest.split_first_chunk()?;
            let length = u32::from_le_bytes(*rest.last_chunk()?);
            self.entries.entry(*key).or_insert(Entry {
                pack,
                offset,
                length,
                micros: u32::from_le_bytes(*rest.first_chunk()?),
                mac: *mac,
            });
            offset += u64::from(length);
        }
        Some(())
    }

    fn draft(&self) -> MutexGuard<'_, Option<Draft>> {
        self.draft.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Saves the new functions of a successful compilation, and evicts packs beyond the capacity.
    pub(crate) fn keep(&self) -> io::Result<()> {
        // Preserve the order: if two packs have the same function, the older copy may be corrupt.
        for pack in self.files.iter().rev() {
            if pack.is_used.load(Ordering::Relaxed) {
                eviction::touch(&pack.file);
            }
        }
        if let Some(draft) = self
            .draft()
            .take()
            .filter(|draft| draft.bytes >= MIN_PACK_BYTES)
        {
            draft.finish()?;
        }
        trim(&self.folder, &self.prefix, FINISHED, SCOPE_CAPACITY);
        trim(&self.folder, PREFIX, FINISHED, FOLDER_CAPACITY);
        Ok(())
    }
}

impl Store for Packs {
    fn get(&self, key: &Key) -> Option<Function> {
        let entry = self.entries.get(key)?;
        let (pack, micros) = (&self.files[entry.pack], entry.micros);
        // Libraries are compiled one at a time, so their memory needs do not add up.
        let is_costly = micros >= COSTLY_MICROS && !is_library(key);
        let is_barred = is_costly && *self.costly_pack.get_or_init(|| entry.pack) != entry.pack;
        if is_barred || entry.length as usize > MAX_CODE_BYTES {
            return None;
        }
        let mut code = vec![0; entry.length as usize];
        pack.file.read_exact_at(&mut code, entry.offset).ok()?;
        let is_authentic = self
            .secret
            .verifies(&entry.mac, &mac_context(key, micros), &code);
        pack.is_used.fetch_or(is_authentic, Ordering::Relaxed);
        is_authentic.then_some(Function { micros, code })
    }

    fn put(&self, key: &Key, function: &Function) {
        let mac = self
            .secret
            .mac(&mac_context(key, function.micros), &function.code);
        self.draft()
            .take_if(|draft| draft.append(key, &mac, function).is_err());
    }
}

fn trim(folder: &Path, prefix: &str, extension: &str, capacity: Capacity) -> Vec<PathBuf> {
    let matches_name = |name: &str| name.starts_with(prefix) && name.ends_with(extension);
    eviction::trim(folder, matches_name, capacity)
}

/// Returns the data that a MAC covers in addition to the code.
fn mac_context(key: &Key, micros: u32) -> Vec<u8> {
    [&key[..], &micros.to_le_bytes()].concat()
}

impl Draft {
    fn create(folder: &Path, prefix: &str) -> io::Result<Self> {
        let file = tempfile::Builder::new()
            .prefix(prefix)
            .suffix(&format!(".{UNFINISHED}"))
            .tempfile_in(folder)?;
        Ok(Self {
            file: BufWriter::new(file),
            bytes: 0,
            entries: Vec::new(),
        })
    }

    fn append(&mut self, key: &Key, mac: &[u8; MAC_BYTES], function: &Function) -> io::Result<()> {
        let bytes = self.bytes + function.code.len() as u64;
        if bytes > MAX_PACK_BYTES || self.entries.len() == MAX_ENTRIES * ENTRY_BYTES {
            return Ok(());
        }
        self.bytes = bytes;
        let numbers = [function.micros, function.code.len() as u32].map(u32::to_le_bytes);
        self.entries
            .extend([key, mac, numbers.as_flattened()].concat());
        self.file.write_all(&function.code)
    }

    /// Writes the index and renames the pack. It need not be durable, so there is no fsync.
    fn finish(mut self) -> io::Result<()> {
        let count = (self.entries.len() / ENTRY_BYTES) as u32;
        self.file.write_all(&self.entries)?;
        self.file.write_all(&count.to_le_bytes())?;
        let file = self.file.into_inner()?;
        let path = file.path().with_extension(FINISHED);
        // Write timestamps are coarse, and could otherwise precede those of the packs that were just touched.
        eviction::touch(&file.persist(path)?);
        Ok(())
    }
}
