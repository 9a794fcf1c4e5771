//! A node's snapshot in the form in which it leaves the cluster: one layer, with plain rows.
//!
//! On a node, a snapshot may consist of incremental *layers*, and refers to separate table files. This module merges
//! the layers and writes the rows inline (*plain*), so that the result is self-contained.

use std::io::Write;
use std::sync::Arc;

use anyhow::Context as _;
use coracle_contract::Digest;
use coracle_contract::rows::{ROW_OVERHEAD, RowsSummary, Store};
use coracle_driver::fsm::{Extents, SnapshotHeader, plain_sessions, read_rows};
use coracle_driver::{Section, SnapshotReader};
use coracle_log::SnapshotStream;

/// The framing overhead of a plain row.
const ROW_FRAME_BYTES: u64 = 13;

/// Unread readers for a snapshot's layers, lowest first.
pub(crate) type Layers = Vec<Box<dyn SnapshotReader>>;

/// A snapshot that is read once, in bounded memory. The same snapshot always gives the same bytes.
#[derive(Debug)]
pub(crate) struct FlatSnapshot {
    pub(crate) header: SnapshotHeader,
    /// The approximate size of the output file.
    pub(crate) bytes: u64,
    layers: Layers,
    has_linked_rows: bool,
    store: Option<Arc<dyn Store>>,
}

impl FlatSnapshot {
    /// Prepares to flatten `layers`. `store` opens linked table files.
    pub(crate) fn of(layers: Layers, store: Option<Arc<dyn Store>>) -> anyhow::Result<Self> {
        let top = layers.last().context("the snapshot has no layer")?;
        let mut header = SnapshotHeader::decode(top.header())?;
        if let Some(image) = &mut header.image {
            // The page count stays an upper bound, which only makes the next full snapshot happen sooner.
            image.layers = 1;
        }
        let key_files = std::mem::take(&mut header.keys.files) as usize;
        let has_linked_rows = top.files().len() > key_files;
        let linked = header.rows.iter().filter(|_| has_linked_rows);
        let linked = linked.chain(header.keys.rows.iter().filter(|_| key_files > 0));
        let layer_sizes = layers.iter().map(|layer| unlinked_bytes(layer.as_ref()));
        let bytes = layer_sizes
            .chain(linked.map(plain_bytes))
            .fold(0, u64::saturating_add);
        Ok(Self {
            header,
            bytes,
            layers,
            has_linked_rows,
            store,
        })
    }

    /// Passes the snapshot's sections to `emit` in order, with pages in whole extents. Blocks.
    pub(crate) fn sections(
        mut self,
        emit: &mut dyn FnMut(Section, &[u8]) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let top = self
            .layers
            .last_mut()
            .expect("invariant: a snapshot has at least one layer");
        let state = self.header.has_state().then_some(Section::State);
        plain_sessions(self.store.clone(), top.as_mut(), &mut |bytes| {
            emit(Section::Sessions, bytes)
        })?;
        for section in [Section::Rows].into_iter().chain(state) {
            if section == Section::Rows && self.has_linked_rows {
                let rows = read_rows(self.store.clone(), top.as_mut())?;
                for chunk in rows.iter().flat_map(|rows| rows.plain()) {
                    emit(section, &chunk?)?;
                }
                continue;
            }
            while let bytes = top.read(section, usize::MAX)?
                && !bytes.is_empty()
            {
                emit(section, &bytes)?;
            }
        }
        let mut extents = Extents::of(&mut self.layers)?;
        while let Some(extent) = extents.next_extent()? {
            if !extent.is_empty() {
                emit(Section::Pages, &extent)?;
            }
        }
        // A layer verifies its digest only when read to the end.
        for layer in &mut self.layers {
            while !layer.read(Section::Pages, usize::MAX)?.is_empty() {}
        }
        Ok(())
    }

    /// Writes the snapshot file to `out`, and returns the digest in its trailer. Blocks.
    pub(crate) fn write(self, out: &mut dyn Write) -> anyhow::Result<Digest> {
        let (header, mut buffer) = (&self.header, Vec::new());
        let mut file =
            SnapshotStream::begin(header.group, header.last, &header.encode(), &mut buffer);
        self.sections(&mut |section, bytes| {
            file.add(section, bytes, &mut buffer);
            Ok(out.write_all(buffer.drain(..).as_slice())?)
        })?;
        let digest = file.finish(&mut buffer);
        out.write_all(&buffer)?;
        Ok(digest)
    }
}

/// Returns the size of a snapshot, excluding the table files that it refers to.
pub(crate) fn unlinked_bytes(file: &dyn SnapshotReader) -> u64 {
    let linked = file.files().iter().map(|file| file.bytes);
    linked.fold(file.file_len(), u64::saturating_sub)
}

/// Returns the size of `rows` when they are written inline, excluding table names.
pub(crate) fn plain_bytes(rows: &RowsSummary) -> u64 {
    let counts = rows.tables.iter().flat_map(|table| table.versions.values());
    let excess_overhead = counts.map(|count| count.saturating_mul(ROW_OVERHEAD - ROW_FRAME_BYTES));
    excess_overhead.fold(rows.bytes(), u64::saturating_sub)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use coracle_contract::Environment;
    use coracle_contract::rows::{Row, Rows};
    use coracle_driver::SnapshotStore as _;
    use coracle_driver::fsm::Seed;
    use coracle_log::{RealDisk, SnapshotFiles, inspect_snapshot, layers_of_file};
    use coracle_proto::{Configuration, GroupId, NodeId};
    use coracle_store::{DiskStore, StoreOptions};
    use tempfile::TempDir;

    use super::*;
    use crate::backup::pieces::{self, Kind};

    struct Rig {
        rows: Rows,
        store: Arc<dyn Store>,
        files: SnapshotFiles,
        folder: TempDir,
    }

    impl Rig {
        /// With 4 MiB of rows in a tree.
        fn new() -> Self {
            let folder = tempfile::tempdir().unwrap();
            let disk = Arc::new(RealDisk::open(folder.path()).unwrap());
            let files = SnapshotFiles::open(disk, "snapshots".as_ref()).unwrap();
            let store: Arc<dyn Store> = Arc::new(DiskStore::new(StoreOptions {
                folder: folder.path().to_owned(),
                ..StoreOptions::default()
            }));
            let mut rows = Rows::new(Some(Arc::clone(&store)));
            for key in 0..512_u64 {
                let numbers = (key << 10..(key + 1) << 10)
                    .map(|number| number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
                let row = Row::new(1, &Vec::from_iter(numbers.flat_map(u64::to_le_bytes)));
                rows.put("t", &key.to_be_bytes(), row, u64::MAX).unwrap();
            }
            rows.flush().unwrap();
            Self {
                rows,
                store,
                files,
                folder,
            }
        }

        fn linked(&self) -> FlatSnapshot {
            let (group, files) = (GroupId(1), &self.files);
            let seed = Seed {
                group,
                configuration: Configuration::initial([NodeId(1)]),
                environment: Environment {
                    index: 1,
                    time: 0,
                    seed: [0; 32],
                },
            };
            let model = seed.of_directory(&Default::default(), files).unwrap();
            let model = files.open(group, model.last, &model.digest).unwrap();
            let mut header = SnapshotHeader::decode(model.header()).unwrap();
            header.rows = self.rows.summary();
            let (chunks, tree) = self.rows.linked().unwrap();
            let file = files.create_linked(
                (group, header.last),
                &header.encode(),
                None,
                &tree.unwrap().files,
            );
            let mut file = file.unwrap();
            chunks.for_each(|chunk| file.write(Section::Rows, &chunk.unwrap()).unwrap());
            file.write(Section::State, b"state").unwrap();
            let layers = files.layers(group, header.last, &file.finish().unwrap());
            FlatSnapshot::of(layers.unwrap(), Some(Arc::clone(&self.store))).unwrap()
        }
    }

    #[test]
    fn the_file_stands_alone_and_does_not_show_which_rows_were_flushed() {
        let mut rig = Rig::new();
        assert!(rig.rows.remove("t", &7_u64.to_be_bytes()).unwrap());
        let path = rig.folder.path().join("saved");
        let mut file = std::fs::File::create_new(&path).unwrap();

        let digest = rig.linked().write(&mut file).unwrap();

        assert_eq!(inspect_snapshot(&path).unwrap().info.digest, digest);
        let mut read = layers_of_file(file, "saved".into()).unwrap().remove(0);
        let rows = read_rows(None, read.as_mut()).unwrap().unwrap();
        assert_eq!(rows.summary(), rig.rows.summary());
        assert_eq!(read.read(Section::State, 9).unwrap(), b"state");
        rig.rows.flush().unwrap();
        assert_eq!(rig.linked().write(&mut std::io::sink()).unwrap(), digest);
    }

    #[test]
    fn a_row_that_goes_changes_few_pieces_of_a_backup() {
        let cut = |rig: &Rig| {
            let mut all = BTreeSet::new();
            let cut = pieces::cut(rig.linked(), &mut |piece| {
                all.extend((piece[0] == Kind::Rows as u8).then_some(piece));
                Ok(())
            });
            cut.map(|()| all).unwrap()
        };
        let mut rig = Rig::new();
        let before = cut(&rig);
        rig.rows.remove("t", &0_u64.to_be_bytes()).unwrap();

        let new = cut(&rig).difference(&before).count();

        assert!(
            (1..before.len() / 2).contains(&new),
            "{new} of {}",
            before.len()
        );
    }
}
