//! Snapshots that link the files of tables.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::slice::from_ref;
use std::sync::Arc;

use coracle_contract::rows::TreeFile;
use coracle_driver::{
    Section, SnapshotError, SnapshotReader, SnapshotReceiver, SnapshotRef, SnapshotStore,
    SnapshotWriter,
};
use coracle_log::{RealDisk, SnapshotFiles};
use tempfile::TempDir;
use xxhash_rust::xxh3::xxh3_128;

use crate::fixture::{PLUGIN, configuration};
use crate::snapshots::{G, at, bytes, raw, section};

struct Node {
    files: SnapshotFiles,
    disk: Arc<RealDisk>,
    folder: TempDir,
}

impl Node {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let disk = Arc::new(RealDisk::open(folder.path()).unwrap());
        let files = SnapshotFiles::open(disk.clone(), Path::new("snapshots")).unwrap();
        Self {
            files,
            disk,
            folder,
        }
    }

    fn restart(&mut self) {
        self.files = SnapshotFiles::open(self.disk.clone(), Path::new("snapshots")).unwrap();
    }

    /// Its index is its rows and its page. It links files of these lengths, whose tree is gone at once.
    fn begin(
        &self,
        index: u8,
        below: Option<&SnapshotRef>,
        lens: &[usize],
    ) -> Box<dyn SnapshotWriter> {
        let tree = tempfile::tempdir().unwrap();
        let files = Vec::from_iter(lens.iter().map(|&len| {
            let (path, bytes) = (tree.path().join(len.to_string()), bytes(len));
            fs::write(&path, &bytes).unwrap();
            TreeFile {
                path,
                bytes: len as u64,
                checksum: xxh3_128(&bytes),
            }
        }));
        let mut writer = self
            .files
            .create_linked((G, at(index.into())), b"", below, &files)
            .unwrap();
        writer.write(Section::Rows, &[index]).unwrap();
        writer.write(Section::Pages, &[index]).unwrap();
        writer
    }

    fn write(&self, index: u8, below: Option<&SnapshotRef>, lens: &[usize]) -> SnapshotRef {
        SnapshotRef {
            last: at(index.into()),
            configuration: configuration(0),
            digest: self.begin(index, below, lens).finish().unwrap(),
            plugin: PLUGIN,
        }
    }

    fn open(&self, snapshot: &SnapshotRef) -> Box<dyn SnapshotReader> {
        self.files.open(G, snapshot.last, &snapshot.digest).unwrap()
    }

    fn receive(&self, snapshot: &SnapshotRef, sent: &[u8]) -> Result<(), SnapshotError> {
        let mut receiver = self.files.receive(G)?;
        receiver.write(sent)?;
        receiver
            .finish(Some((snapshot.last, snapshot.digest)))
            .map(drop)
    }

    fn resume(
        &self,
        snapshot: &SnapshotRef,
        announced: &[u64],
    ) -> (Box<dyn SnapshotReceiver>, u64) {
        let resumed = self
            .files
            .resume_linked(G, snapshot.last, &snapshot.digest, announced);
        resumed.unwrap()
    }

    /// The only folder with links.
    fn arriving(&self) -> PathBuf {
        let mut all = fs::read_dir(self.folder.path().join("snapshots/rows")).unwrap();
        all.next().unwrap().unwrap().path()
    }

    fn assert_has(&self, snapshot: &SnapshotRef, pages: &[u8], lens: &[usize]) {
        self.files
            .verify(G, snapshot.last, &snapshot.digest)
            .unwrap();
        let mut reader = self.open(snapshot);
        assert_eq!(
            section(&mut *reader, Section::Rows).unwrap(),
            [snapshot.last.index as u8]
        );
        assert_eq!(section(&mut *reader, Section::Pages).unwrap(), pages);
        let linked = reader
            .files()
            .iter()
            .map(|file| fs::read(&file.path).unwrap());
        assert!(linked.eq(lens.iter().copied().map(bytes)));
    }

    fn path(&self, snapshot: &SnapshotRef) -> PathBuf {
        self.folder
            .path()
            .join(self.files.path(G, snapshot.last, &snapshot.digest))
    }

    /// Of snapshot files, finished or not, and of folders with links.
    fn counts(&self) -> [usize; 2] {
        ["snapshots", "snapshots/rows"].map(|name| {
            let all = fs::read_dir(self.folder.path().join(name))
                .into_iter()
                .flatten()
                .flatten();
            all.filter(|entry| entry.file_name() != "rows").count()
        })
    }
}

#[test]
fn only_the_top_layer_keeps_and_sends_its_links() {
    for (lower, upper) in [(&[10][..], &[20, 30][..]), (&[], &[20]), (&[10], &[])] {
        let (here, there) = (Node::new(), Node::new());
        let top = here.write(2, Some(&here.write(1, None, lower)), upper);
        for _ in 0..2 {
            here.files.retain(G, from_ref(&top), 0).unwrap();
            assert_eq!(here.counts(), [2, upper.len().min(1)]);
        }
        here.assert_has(&top, &[1, 2], upper);
        let layers = here.files.layers(G, top.last, &top.digest).unwrap();
        assert!(
            layers
                .iter()
                .map(|layer| layer.files().len())
                .eq([0, upper.len()])
        );

        there.receive(&top, &raw(&mut *here.open(&top))).unwrap();
        there.assert_has(&top, &[1, 2], upper);
        there.assert_has(&there.write(3, Some(&top), &[40]), &[1, 2, 3], &[40]);
    }
}

#[test]
fn a_transfer_goes_on_after_restarts_in_and_between_its_files() {
    for announced in [&[][..], &[100, 1_100_000]] {
        let (here, mut there, lens) = (Node::new(), Node::new(), [100, 1_100_000]);
        let snapshot = here.write(1, None, &lens);
        let (mut reader, mut sent) = (here.open(&snapshot), 0);
        for end in [50, 100, 5000, 1_100_100, 1_100_110, reader.file_len()] {
            there.restart();
            let (mut receiver, had) = there.resume(&snapshot, announced);
            assert_eq!(had, sent);
            let mut piece = vec![0; (end - had) as usize];
            reader.read_raw(had, &mut piece).unwrap();
            receiver.write(&piece).unwrap();
            sent = end;
            if sent == reader.file_len() {
                receiver
                    .finish(Some((snapshot.last, snapshot.digest)))
                    .unwrap();
            }
        }
        there.assert_has(&snapshot, &[1], &lens);
        assert_eq!(there.counts(), [1, 1]);
    }
}

#[test]
fn announced_files_are_written_where_they_stay() {
    let (here, there) = (Node::new(), Node::new());
    let snapshot = here.write(2, Some(&here.write(1, None, &[5])), &[10, 20]);
    let (mut receiver, _) = there.resume(&snapshot, &[10, 20]);
    receiver.write(&raw(&mut *here.open(&snapshot))).unwrap();
    let inode = |path: &Path| fs::metadata(path).unwrap().ino();
    let arrived = inode(&there.arriving().join("1"));
    receiver
        .finish(Some((snapshot.last, snapshot.digest)))
        .unwrap();
    there.assert_has(&snapshot, &[1, 2], &[10, 20]);
    assert_eq!(inode(&there.open(&snapshot).files()[1].path), arrived);
}

#[test]
fn a_transfer_whose_announced_file_was_lost_goes_on_from_that_file() {
    let (here, there) = (Node::new(), Node::new());
    let snapshot = here.write(1, None, &[10, 20, 30]);
    let sent = raw(&mut *here.open(&snapshot));
    there
        .resume(&snapshot, &[10, 20, 30])
        .0
        .write(&sent)
        .unwrap();
    fs::remove_file(there.arriving().join("1")).unwrap();
    let (mut receiver, had) = there.resume(&snapshot, &[10, 20, 30]);
    assert_eq!(had, 10);
    receiver.write(&sent[10..]).unwrap();
    receiver
        .finish(Some((snapshot.last, snapshot.digest)))
        .unwrap();
    there.assert_has(&snapshot, &[1], &[10, 20, 30]);
}

#[test]
fn wrong_lengths_or_bytes_of_announced_files_are_refused_and_leave_nothing() {
    let (here, there) = (Node::new(), Node::new());
    let snapshot = here.write(1, None, &[10, 20]);
    let sent = raw(&mut *here.open(&snapshot));
    let mut flipped = sent.clone();
    flipped[15] ^= 4;
    let lengths: [&[u64]; 5] = [&[20, 10], &[30], &[10], &[10, 20, 5], &[u64::MAX; 2]];
    let wrong = lengths.map(|lengths| (lengths, &sent));
    for (lengths, sent) in wrong.into_iter().chain([(&[10, 20][..], &flipped)]) {
        let (mut receiver, _) = there.resume(&snapshot, lengths);
        receiver.write(sent).unwrap();
        let ended = receiver.finish(Some((snapshot.last, snapshot.digest)));
        assert!(ended.is_err(), "{lengths:?}");
        assert_eq!(there.counts(), [0, 0]);
    }
}

#[test]
fn announced_files_go_with_a_transfer_that_is_superseded() {
    let (here, there) = (Node::new(), Node::new());
    for index in [1, 2] {
        let snapshot = here.write(index, None, &[10]);
        there.resume(&snapshot, &[10]).0.write(&bytes(10)).unwrap();
        assert_eq!(there.counts(), [1, 1]);
    }
    let newer = there.write(3, None, &[]);
    there.files.retain(G, &[newer], 0).unwrap();
    assert_eq!(there.counts(), [1, 0]);
}

#[test]
fn a_transfer_with_a_wrong_or_missing_byte_is_refused_and_leaves_nothing() {
    let (here, there) = (Node::new(), Node::new());
    let snapshot = here.write(2, Some(&here.write(1, None, &[5])), &[10, 20]);
    let sent = raw(&mut *here.open(&snapshot));
    for at in (0..sent.len()).step_by(5) {
        let mut flipped = sent.clone();
        flipped[at] ^= 4;
        for wrong in [&flipped[..], &sent[..at], &sent[at + 1..]] {
            let error = there.receive(&snapshot, wrong).unwrap_err();
            assert!(
                matches!(error, SnapshotError::Damaged { .. }),
                "{at}: {error}"
            );
            assert_eq!(there.counts(), [0, 0]);
        }
    }
}

#[test]
fn a_damaged_or_lost_file_is_named_and_a_transfer_replaces_it() {
    let node = Node::new();
    let snapshot = node.write(1, None, &[10, 20]);
    let (sent, path) = (
        raw(&mut *node.open(&snapshot)),
        node.open(&snapshot).files()[1].path.clone(),
    );
    for left in [Some(vec![0; 20]), Some(bytes(19)), Some(bytes(21)), None] {
        match left {
            Some(left) => fs::write(&path, left).unwrap(),
            None => fs::remove_file(&path).unwrap(),
        }
        let error = node
            .files
            .verify(G, snapshot.last, &snapshot.digest)
            .unwrap_err();
        assert!(
            error.to_string().contains(path.to_str().unwrap()),
            "{error}"
        );
        node.receive(&snapshot, &sent).unwrap();
        node.assert_has(&snapshot, &[1], &[10, 20]);
    }
}

#[test]
fn links_go_with_their_last_reader_unless_the_snapshot_has_come_back() {
    for comes_back in [false, true] {
        let node = Node::new();
        let snapshot = node.write(1, None, &[10]);
        let (mut first, mut second) = (node.open(&snapshot), node.open(&snapshot));
        let sent = raw(&mut *first);
        node.files
            .retain(G, &[node.write(2, None, &[20])], 0)
            .unwrap();
        drop(first);
        assert_eq!(node.counts(), [1, 2]);
        assert_eq!(raw(&mut *second), sent);
        if comes_back {
            node.receive(&snapshot, &sent).unwrap();
        }
        drop(second);
        assert_eq!(node.counts(), [1 + usize::from(comes_back); 2]);
    }
}

#[test]
fn links_go_with_a_snapshot_that_is_given_up_or_discarded_or_whose_group_is_gone() {
    let node = Node::new();
    node.write(1, None, &[10]);
    drop(node.begin(2, None, &[10]));
    node.files.discard(G, &node.write(3, None, &[10])).unwrap();
    assert_eq!(node.counts(), [1, 1]);
    node.files.retain_groups(|_| false).unwrap();
    assert_eq!(node.counts(), [0, 0]);
}

#[test]
fn a_start_removes_the_links_that_a_crash_has_left() {
    let mut node = Node::new();
    let kept = node.write(1, None, &[10]);
    fs::remove_file(node.path(&node.write(2, None, &[20]))).unwrap();
    let _unfinished = node.begin(3, None, &[30]);
    assert_eq!(node.counts(), [2, 3]);
    node.restart();
    assert_eq!(node.counts(), [1, 1]);
    node.assert_has(&kept, &[1], &[10]);
}

#[test]
fn an_upload_with_links_is_refused_with_or_without_their_files() {
    let (here, there) = (Node::new(), Node::new());
    let snapshot = here.write(1, None, &[10]);
    for upload in [
        raw(&mut *here.open(&snapshot)),
        fs::read(here.path(&snapshot)).unwrap(),
    ] {
        there
            .files
            .add_to_image(&snapshot.digest, 0, &upload)
            .unwrap();
        let error = there.files.finish_image(&snapshot.digest).unwrap_err();
        assert!(
            error.to_string().contains("coracle snapshot save"),
            "{error}"
        );
        assert_eq!(there.counts(), [0, 0]);
    }
}

#[test]
fn a_copy_joins_the_layers_shares_the_files_and_outlives_its_source() {
    let (here, there) = (Node::new(), Node::new());
    let snapshot = here.write(2, Some(&here.write(1, None, &[5])), &[10, 20]);
    for _ in 0..2 {
        there
            .files
            .copy_from(&here.files, G, snapshot.last, &snapshot.digest)
            .unwrap();
    }
    let inode = |node: &Node| {
        node.open(&snapshot).files()[0]
            .path
            .metadata()
            .unwrap()
            .ino()
    };
    assert_eq!(inode(&here), inode(&there));
    drop(here);
    there.assert_has(&snapshot, &[1, 2], &[10, 20]);
    assert_eq!(there.counts(), [1, 1]);
}
