//! Measures whether `lsm-tree` can keep rows that are far larger than memory, and checks each answer.

mod meter;
mod model;
mod tree;

use std::num::NonZeroUsize;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use fastrand::Rng;
use lsm_tree::{AbstractTree, Guard};

use meter::Meter;
use model::Model;
use tree::{FLUSH_BYTES, Tree};

const USAGE: &str = "want `rows|ingest ROWS ROW_BYTES UPDATES` or `queue JOBS WAITING`, with numbers above 0; \
    the files go to TMPDIR";

/// Lookups or ranges of one step.
const READS: usize = 20_000;

/// Scans that pass over deleted rows, or over rows that are newer than their view.
const SLOW_SCANS: usize = 20;

/// The number of intervals for which a queue's rate is reported.
const PARTS: usize = 5;

const JOB_BYTES: usize = 128;

fn main() -> Result<()> {
    let mut words = std::env::args().skip(1);
    let trial = words.next().unwrap_or_default();
    let numbers = words.map(|word| word.parse().map(NonZeroUsize::get));
    let numbers: Vec<_> = numbers.collect::<Result<_, _>>().context(USAGE)?;
    let folder = tempfile::tempdir()?;
    match (trial.as_str(), &numbers[..]) {
        ("rows", &[count, bytes, updates]) => rows(folder.path(), count, bytes, updates),
        ("ingest", &[count, bytes, updates]) => ingest(folder.path(), count, bytes, updates),
        ("queue", &[jobs, waiting]) => queue(folder.path(), jobs, waiting),
        _ => bail!(USAGE),
    }
}

/// Random updates and reads, and the two ways to keep an old state readable meanwhile.
fn rows(folder: &Path, count: usize, row_bytes: usize, updates: usize) -> Result<()> {
    let (meter, mut random) = (Meter::new(folder), Rng::with_seed(1));
    let mut any = || random.usize(..count);
    let mut tree = Tree::open(&folder.join("live"))?;
    let mut model = Model::new(count, row_bytes);
    meter.measure("insert in order", count, |id| {
        tree.put(id, model.value(id).as_deref())
    })?;
    meter.measure("update", updates, |_| model.update(&tree, any()))?;
    meter.measure("look up", READS, |_| {
        model.check_row(&tree, tree.view(), any())
    })?;
    meter.measure("scan", READS, |_| {
        model.check_range(&tree, tree.view(), any())
    })?;

    tree.settle()?;
    let (mut old, links, mut linked) = (model.clone(), folder.join("links"), None);
    meter.measure("link and open", 1, |_| {
        tree.link(&links).map(|opened| linked = Some(opened))
    })?;
    let linked = linked.expect("the step has run once");
    meter.measure("update beside links", updates.div_ceil(4), |_| {
        model.update(&tree, any())
    })?;
    meter.measure("scan the links", READS, |_| {
        old.check_range(&linked, linked.view(), any())
    })?;
    drop(linked);
    std::fs::remove_dir_all(links)?;

    let view = tree.view();
    (old, tree.held) = (model.clone(), Some(view));
    meter.measure("update beside a view", updates.div_ceil(4), |_| {
        model.update(&tree, any())
    })?;
    meter.measure("scan the view", SLOW_SCANS, |_| {
        old.check_range(&tree, view, any())
    })?;
    tree.held = None;
    // The library lets go of old files only when it writes a new one.
    model.update(&tree, any())?;
    meter.measure("settle", 1, |_| tree.settle())
}

/// Random updates beside an old view, written as sorted batches.
fn ingest(folder: &Path, count: usize, row_bytes: usize, updates: usize) -> Result<()> {
    let (meter, mut random) = (Meter::new(folder), Rng::with_seed(1));
    let mut any = || random.usize(..count);
    let mut tree = Tree::open(&folder.join("live"))?;
    let old = Model::new(count, row_bytes);
    meter.measure("insert in order", count, |id| {
        tree.put(id, old.value(id).as_deref())
    })?;
    tree.settle()?;
    let (mut model, view) = (old.clone(), tree.view());
    tree.held = Some(view);
    let batch = usize::try_from(FLUSH_BYTES)?.div_ceil(row_bytes);
    meter.measure(
        "ingest a batch beside a view",
        updates.div_ceil(batch),
        |_| {
            let ids = std::iter::repeat_with(&mut any).take(batch);
            tree.ingest(ids.map(|id| (id, model.next_value(id))).collect())
        },
    )?;
    meter.measure("scan the view", READS, |_| {
        old.check_range(&tree, view, any())
    })?;
    let linked = tree.link(&folder.join("links"))?;
    meter.measure("look up in links", READS, |_| {
        model.check_row(&linked, linked.view(), any())
    })?;
    meter.measure("scan the links", READS, |_| {
        model.check_range(&linked, linked.view(), any())
    })
}

/// Jobs come at the end and leave at the front, where their deletions pile up.
fn queue(folder: &Path, jobs: usize, waiting: usize) -> Result<()> {
    let (meter, tree) = (Meter::new(folder), Tree::open(&folder.join("live"))?);
    let job = [1; JOB_BYTES];
    let check_front = |from: usize, front: usize| {
        let first = tree
            .lsm
            .range(from.to_be_bytes().., tree.view(), None)
            .next();
        let first = first.context("the queue is empty")?.key()?;
        ensure!(*first == front.to_be_bytes(), "job {front} is not first");
        Ok(())
    };
    meter.measure("insert", waiting, |id| tree.put(id, Some(&job)))?;
    let mut front = 0;
    for _ in 0..PARTS {
        meter.measure(
            "pass a job, scanning from the known front",
            jobs.div_ceil(PARTS),
            |_| {
                check_front(front, front)?;
                tree.put(front + waiting, Some(&job))?;
                front += 1;
                tree.put(front - 1, None)
            },
        )?;
        meter.measure("scan from the lowest key", SLOW_SCANS, |_| {
            check_front(0, front)
        })?;
    }
    Ok(())
}
