//! Begins a snapshot file: its header, sessions, archived keys and rows.

use coracle_contract::rows::Rows;

use super::header::SnapshotHeader;
use super::label::Label;
use super::replicated::ReplicatedState;
use super::state_file::END_OF_RECORDS;
use super::stop::StopReason;
use crate::{Section, SnapshotRef, SnapshotStore, SnapshotWriter};

/// Creates a snapshot file and writes it up to the end of the rows.
pub(super) fn create(
    store: &dyn SnapshotStore,
    (header, below): (&SnapshotHeader, Option<&SnapshotRef>),
    (replicated, label): (&ReplicatedState, Option<Label>),
    rows: Option<&Rows>,
) -> Result<Box<dyn SnapshotWriter>, StopReason> {
    debug_assert_eq!(header.rows, rows.and_then(Rows::summary));
    let (chunks, row_tree) = rows.map(Rows::linked).transpose()?.unzip();
    let (key_chunks, key_tree) = replicated.archive().rows().linked()?;
    let mut header = header.clone();
    header.keys = replicated.archive().summary();
    header.keys.files = key_tree.as_ref().map_or(0, |tree| tree.files.len() as u32);
    let trees = row_tree.iter().flatten().chain(&key_tree);
    let files = Vec::from_iter(trees.flat_map(|tree| &tree.files).cloned());
    let mut writer =
        store.create_linked((header.group, header.last), &header.encode(), below, &files)?;
    replicated.write_sessions(writer.as_mut(), label)?;
    if header.keys.rows.is_some() {
        writer.write(Section::Sessions, &END_OF_RECORDS)?;
    }
    for chunk in key_chunks {
        writer.write(Section::Sessions, &chunk?)?;
    }
    for chunk in chunks.into_iter().flatten() {
        writer.write(Section::Rows, &chunk?)?;
    }
    Ok(writer)
}
