//! Prints what each step has cost, as a table. It reads Linux's `/proc`.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result};
use lsm_tree::file::TABLES_FOLDER;

pub(crate) struct Meter<'a> {
    /// Has a directory for each tree.
    folder: &'a Path,
}

impl<'a> Meter<'a> {
    pub(crate) fn new(folder: &'a Path) -> Self {
        println!(
            "| step | times | us each | processor us each | bytes written each | disk MB | peak memory MiB |"
        );
        println!("|---|---|---|---|---|---|---|");
        Self { folder }
    }

    pub(crate) fn measure(
        &self,
        name: &str,
        times: usize,
        step: impl FnMut(usize) -> Result<()>,
    ) -> Result<()> {
        let processor_ns = || figure("schedstat", "");
        let written = || figure("io", "wchar:");
        let before = (Instant::now(), processor_ns()?, written()?);
        (0..times).try_for_each(step)?;
        let count = times as f64;
        println!(
            "| {name} | {times} | {:.1} | {:.1} | {:.0} | {} | {:.0} |",
            before.0.elapsed().as_secs_f64() * 1e6 / count,
            (processor_ns()? - before.1) / 1e3 / count,
            (written()? - before.2) / count,
            self.disk_bytes()? / 1_000_000,
            figure("status", "VmHWM:")? / 1024.0,
        );
        Ok(())
    }

    /// A file with several links counts once.
    fn disk_bytes(&self) -> Result<u64> {
        let mut sizes = BTreeMap::new();
        for tree in fs::read_dir(self.folder)? {
            for file in fs::read_dir(tree?.path().join(TABLES_FOLDER))? {
                let file = file?.metadata()?;
                sizes.insert(file.ino(), file.len());
            }
        }
        Ok(sizes.values().sum())
    }
}

/// The first number behind a label in a file about this process.
fn figure(file: &str, label: &str) -> Result<f64> {
    let file = format!("/proc/self/{file}");
    let text = fs::read_to_string(&file)
        .with_context(|| format!("cannot read {file}; run this on Linux"))?;
    let word = text
        .split_once(label)
        .and_then(|(_, rest)| rest.split_whitespace().next());
    Ok(word
        .with_context(|| format!("{file} has no `{label}`"))?
        .parse()?)
}
