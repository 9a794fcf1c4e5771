//! Entry points for `tests/fuzz`: compiled code on the disk.

use super::{Cache, CacheKey, Compiled as Code, StageError, fs};
use crate::engine::deterministic_config;
use crate::epoch::EPOCHS;

const DIGEST: [u8; 32] = [7; 32];

const EPOCH: u32 = 1;

/// A directory with one file of compiled code.
#[derive(Debug)]
pub struct Compiled {
    cache: Cache,
    key: CacheKey,
}

impl Compiled {
    /// Writes a file of compiled code into `folder`, and also returns its bytes.
    ///
    /// # Errors
    /// If compiling or writing fails.
    pub fn new(folder: &std::path::Path) -> Result<(Self, Vec<u8>), StageError> {
        let broken = |error: wasmtime::Error| StageError::Engine(error.to_string());
        let engine = wasmtime::Engine::new(&deterministic_config(&EPOCHS[0])).map_err(broken)?;
        let cache = Cache::open(folder.to_owned(), [5; 32], 0, None)?;
        let key = CacheKey::new(DIGEST, EPOCH, &engine);
        let code = Code {
            name: "kv".into(),
            version: "1".into(),
            code: vec![1; 100],
            instance_bytes: 0,
            lines: crate::lines::Lines::default(),
            globals: Ok(1),
            schema: None,
            libraries: crate::libraries::Libraries::default(),
            segments: crate::image::Segments::default(),
        };
        cache.store(&key, &code)?;
        let path = folder.join(key.file());
        let bytes = fs::read(&path).map_err(|error| super::failed("read", &path, &error))?;
        Ok((Self { cache, key }, bytes))
    }

    /// Where the file is.
    pub fn path(&self) -> std::path::PathBuf {
        self.cache.folder.join(self.key.file())
    }

    /// Returns whether the current file is accepted as code compiled by this node.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn load(&self) -> Result<bool, StageError> {
        let compiled = self.cache.load(&self.key)?;
        Ok(compiled.is_some())
    }
}
