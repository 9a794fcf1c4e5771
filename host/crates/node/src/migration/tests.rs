use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use coracle_contract::{Digest, Limits};
use coracle_doubles::disk::{Fault, MemoryDisk};
use coracle_driver::directory::{
    DirectoryCommand as C, DirectoryState, Founder, NewFsm, NodeRole, Placement, Plugin,
};
use coracle_driver::fsm::SnapshotHeader;
use coracle_driver::{LogReader as _, Recovered, Section, SnapshotReader, SnapshotStore as _};
use coracle_log::{Overlay, SnapshotFiles, Store};
use coracle_proto::{Entry, GroupId, NodeId};

use super::directory::OldDirectory;
use super::encoding::OldState;
use super::*;

type Files = BTreeMap<PathBuf, Vec<u8>>;

/// The data directory of a node, as 461fb13 has left it.
fn kept(node: u64) -> Files {
    let archive = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../tests/releases/461fb13/folder.tar.gz"
    );
    let unpacked = tempfile::tempdir().unwrap();
    let mut tar = Command::new("tar");
    tar.args(["-xzf", archive, "-C"]).arg(unpacked.path());
    assert!(tar.status().unwrap().success());
    let data = unpacked.path().join(format!("n{node}/data"));
    let mut files = Files::from([("plugins/00.wasm".into(), b"a plugin".to_vec())]);
    for folder in ["", "log", "snapshots"].map(Path::new) {
        for entry in fs::read_dir(data.join(folder)).unwrap() {
            let entry = entry.unwrap();
            if entry.path().is_file() && entry.file_name() != "lock" {
                let bytes = fs::read(entry.path()).unwrap();
                files.insert(folder.join(entry.file_name()), bytes);
            }
        }
    }
    files
}

fn disk_with(files: &Files) -> MemoryDisk {
    let disk = MemoryDisk::new();
    for (path, bytes) in files {
        disk.open(path, true).unwrap();
        disk.restore(path, bytes);
        disk.sync_dir(path.parent().unwrap()).unwrap();
    }
    disk
}

fn files(disk: &MemoryDisk) -> Files {
    let with_contents = |path: PathBuf| (path.clone(), disk.contents(&path).unwrap());
    disk.files().into_iter().map(with_contents).collect()
}

fn options(node: u64) -> Options {
    Options {
        node: NodeId(node),
        store: [7; 16],
        journal_bytes: 4096,
        ballast_bytes: 0,
        ..Options::default()
    }
}

fn run(disk: &MemoryDisk, node: u64) -> Result<Option<Migrated>, MigrationError> {
    migrate(&(Arc::new(disk.clone()) as _), &options(node), true)
}

/// What a node finds in its log. The snapshots that it names are sound.
fn log(disk: &MemoryDisk, node: u64) -> (Recovered, BTreeMap<(GroupId, Index), Entry>) {
    let overlay: Arc<dyn Disk> = Arc::new(Overlay::new(Arc::new(disk.clone())));
    let (_store, reader, recovered) = Store::open(Arc::clone(&overlay), options(node)).unwrap();
    let snapshots = SnapshotFiles::open(overlay, Path::new(SNAPSHOTS)).unwrap();
    let mut entries = BTreeMap::new();
    for (group, found) in &recovered.groups {
        let (first, last) = (found.floor.last.index + 1, found.initial.last);
        let read = reader.entries(*group, first, last, usize::MAX);
        let read = read.unwrap_or_default().into_iter();
        entries.extend(read.map(|entry| ((*group, entry.index), entry)));
        if let Some(saved_snapshot) = &found.floor.snapshot
            && let Ok(file) = snapshots.open(*group, saved_snapshot.last, &saved_snapshot.digest)
        {
            let header = SnapshotHeader::decode(file.header()).unwrap();
            assert_eq!(header.reference(saved_snapshot.digest), *saved_snapshot);
        }
    }
    (recovered, entries)
}

/// All files but those of the log, which are compared by what they hold.
fn beside_the_log(disk: &MemoryDisk) -> Files {
    let mut files = files(disk);
    files.retain(|path, _| path.parent() != Some(Path::new("log")));
    files
}

#[test]
fn votes_entries_and_removed_groups_stay_and_the_old_folder_is_copied() {
    let old = kept(1);
    let disk = disk_with(&old);
    let format = coracle_log::OtherFormat {
        number: OLD_LOG_FORMAT,
        state: encoding::state_record,
    };
    let (_, _, before) = Store::read_as(Arc::new(disk.clone()), options(1), format).unwrap();
    let partial = Path::new("snapshots/g9-00000000000000000009-1-00.partial");
    disk.open(partial, true).unwrap();

    assert_eq!(run(&disk, 1).unwrap(), Some(Migrated::default()));

    let (after, _) = log(&disk, 1);
    assert!(!before.removed.is_empty());
    assert_eq!(after.removed, before.removed);
    let essence = |recovered: &Recovered| -> Vec<_> {
        let groups = recovered.groups.iter();
        groups
            .map(|(group, state)| {
                (
                    *group,
                    state.born,
                    state.applied,
                    state.initial.hard_state,
                    state.initial.last,
                )
            })
            .collect()
    };
    assert_eq!(essence(&after), essence(&before));
    let now = files(&disk);
    for (path, bytes) in old
        .iter()
        .filter(|file| !folder::has_extension(file.0, "tmp"))
    {
        assert!(
            now[&Path::new(folder::COPY).join(path)] == *bytes,
            "{path:?}"
        );
    }
    assert_eq!(now[Path::new("migrated-from")], b"461fb13\n");
    assert!(!now.contains_key(partial));
    assert_eq!(run(&disk, 1).unwrap(), None);
    assert!(files(&disk) == now);
}

#[test]
fn an_entry_becomes_the_same_on_every_node() {
    let mut all = BTreeMap::new();
    let mut compared = 0;
    for node in 1..=3 {
        let disk = disk_with(&kept(node));
        run(&disk, node).unwrap();
        for ((group, _), entry) in log(&disk, node).1 {
            if let Some(other) = all.insert((group, entry.id()), entry.clone()) {
                assert_eq!(entry, other, "{group} of n{node}");
                compared += 1;
            }
        }
    }
    assert!(compared > 50, "{compared}");
}

/// Has the fault happen at each operation in turn, and then runs the migration again.
fn interrupt_every_step(fault: Fault, end: impl Fn(&MemoryDisk, u64)) {
    // It is the smallest directory with snapshots.
    let (node, old) = (3, kept(3));
    let whole = disk_with(&old);
    let before = whole.operations();
    run(&whole, node).unwrap();
    let steps = whole.operations() - before;
    let wanted = (log(&whole, node), beside_the_log(&whole));
    let (mut untouched, mut half, mut done) = (0, 0, None);
    for step in 0..steps {
        let disk = disk_with(&old);
        disk.fail_after(step, fault);
        let failed = run(&disk, node).is_err();
        // Most steps only read.
        let now = Some((disk.written_bytes(), disk.syncs(), disk.files()));
        if std::mem::replace(&mut done, now) == done && failed {
            continue;
        }
        end(&disk, step);

        let left = files(&disk);
        if old
            .iter()
            .all(|(path, bytes)| left.get(path) == Some(bytes))
        {
            assert!(!left.contains_key(Path::new("migrated-from")), "{step}");
            untouched += 1;
        } else {
            let formats = LogFormats::of(&(Arc::new(disk.clone()) as _)).unwrap();
            assert_eq!(
                formats.table,
                Some(LOG_FORMAT),
                "461fb13 refuses it: {step}"
            );
            let is_whole = beside_the_log(&disk) == wanted.1;
            assert!(
                is_whole || formats.anchor == Some(OLD_LOG_FORMAT),
                "944e5cb refuses it: {step}"
            );
            half += 1;
        }
        run(&disk, node).unwrap();
        disk.crash(step);
        assert!(
            (log(&disk, node), beside_the_log(&disk)) == wanted,
            "{step}"
        );
    }
    assert!(untouched > 10 && half > 3, "{untouched} and {half}");
}

#[test]
fn a_kill_at_any_step_loses_nothing() {
    interrupt_every_step(Fault::Crash, |disk, _| disk.restart());
}

#[test]
fn a_power_cut_at_any_step_loses_nothing() {
    interrupt_every_step(Fault::Crash, MemoryDisk::crash);
}

/// A disk that does not tell how full it is, as with a quota.
#[derive(Debug)]
struct Untold(MemoryDisk);

impl Disk for Untold {
    fn open(&self, path: &Path, create: bool) -> io::Result<Box<dyn coracle_driver::File>> {
        self.0.open(path, create)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.remove(path)
    }
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.0.create_dir(path)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.0.sync_dir(path)
    }
    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        self.0.list(path)
    }
    fn free_bytes(&self) -> io::Result<Option<u64>> {
        Ok(None)
    }
}

#[test]
fn a_full_disk_leaves_the_old_folder_and_says_how_much_is_needed() {
    let old = kept(1);
    let disk = disk_with(&old);
    let used = disk.used_bytes();
    disk.set_capacity(Some(used + 1000));
    let Err(MigrationError::NoRoom { needed, free: 1000 }) = run(&disk, 1) else {
        panic!("there is no room");
    };
    assert!(files(&disk) == old);
    disk.set_capacity(Some(used + needed));
    run(&disk, 1).unwrap();

    let mut refusals = 0;
    for room in (0..needed).step_by(32 << 10) {
        let disk = disk_with(&old);
        disk.set_capacity(Some(used + room));
        match migrate(&(Arc::new(Untold(disk.clone())) as _), &options(1), true) {
            Ok(_) => break,
            Err(MigrationError::NoRoom { .. }) => assert!(files(&disk) == old, "{room}"),
            Err(error) => panic!("{room}: {error}"),
        }
        refusals += 1;
    }
    assert!(refusals > 3, "{refusals}");
}

#[test]
fn the_folder_of_another_node_and_one_that_has_lost_data_are_left_as_they_are() {
    let mut old = kept(1);
    let disk = disk_with(&old);
    let refused = run(&disk, 2).unwrap_err().to_string();
    assert!(refused.contains("belongs to n1"), "{refused}");
    assert!(files(&disk) == old);

    old.remove(Path::new(folder::ANCHOR));
    let disk = disk_with(&old);
    let refused = run(&disk, 1).unwrap_err();
    assert!(
        matches!(refused, MigrationError::Log(LogError::Lost { .. })),
        "{refused}"
    );
    assert!(files(&disk) == old);
}

#[test]
fn a_lost_snapshot_is_left_to_be_fetched_unless_it_is_the_directorys() {
    let without = |lost: fn(&str) -> bool| {
        let mut old = kept(1);
        old.retain(|path, _| {
            !(folder::has_extension(path, "snapshot") && lost(path.to_str().unwrap()))
        });
        disk_with(&old)
    };
    let disk = without(|name| !name.starts_with("snapshots/g0-"));
    run(&disk, 1).unwrap();
    let groups = log(&disk, 1).0.groups;
    let named = groups
        .values()
        .filter(|group| group.floor.snapshot.is_some());
    assert!(named.count() > 3);

    let refused = run(&without(|name| name.starts_with("snapshots/g0-")), 1).unwrap_err();
    assert!(
        matches!(refused, MigrationError::NoDirectory { .. }),
        "{refused}"
    );
}

#[test]
fn a_turned_bit_in_the_format_of_a_snapshot_is_no_newer_format() {
    let disk = disk_with(&kept(1));
    run(&disk, 1).unwrap();
    let snapshots = disk.list(Path::new(SNAPSHOTS)).unwrap();
    for (file, byte) in snapshots.iter().zip([8, 40]) {
        assert!(disk.flip_bit(file, 8 * byte + 1));
    }
    assert_eq!(run(&disk, 1).unwrap(), None);
}

fn create(name: &str, plugin: u8) -> C {
    C::CreateFsm(NewFsm {
        name: name.into(),
        plugin: Digest([plugin; 32]),
        config: Vec::new(),
        limits: Limits::default(),
        nodes: [1, 2, 3].map(NodeId).into(),
    })
}

fn register(plugin: u8) -> (Digest, Plugin) {
    let about = Plugin {
        name: "p".into(),
        version: "1".into(),
        bytes: 50 << 20,
    };
    (Digest([plugin; 32]), about)
}

#[test]
fn a_node_that_repeats_commands_forgets_the_same_plugins_as_one_that_has_them_in_a_snapshot() {
    let plugins = [9, 2, 7, 4, 5].map(register);
    let registered = plugins.clone();
    let registered = registered.map(|(digest, plugin)| C::RegisterPlugin { digest, plugin });
    let (group, plugin) = (GroupId(6), Digest([4; 32]));
    // By the present rules the plugins 9 and 2 would be gone when they are asked for.
    let others = [
        create("a", 9),
        create("b", 2),
        create("never", 8),
        C::SetFsmPlugin { group, plugin },
        C::RetireFsm { name: "b".into() },
        C::DropFsm { group: GroupId(7) },
    ];
    let mut old = OldDirectory::of(OldState::default());
    let mut repeated = DirectoryState::default();
    for (index, command) in (1..).zip(registered.into_iter().chain(others)) {
        for present in old.apply(index, 0, command) {
            repeated.apply(index, 0, present).unwrap();
        }
        let fsms = repeated.fsms.iter();
        let from_snapshot = OldDirectory::of(OldState {
            plugins: plugins.iter().take(index as usize).cloned().collect(),
            fsms: fsms
                .map(|(name, fsm)| (name.clone(), fsm.clone()))
                .collect(),
            ..OldState::default()
        });
        assert_eq!(repeated, *from_snapshot.state(), "after {index}");
    }
    assert_eq!(repeated.fsms.keys().collect::<Vec<_>>(), ["a"]);
    assert_eq!(repeated.fsm("a").unwrap().plugin, plugin);
}

#[test]
fn changes_of_members_have_the_outcome_that_they_had() {
    let founder = |node| Founder {
        node: NodeId(node),
        quic: format!("q{node}"),
        http: format!("h{node}"),
    };
    let (cluster, founders) = ("c".into(), [1, 2, 3, 4].map(founder).into());
    let (digest, plugin) = register(1);
    let (expected, placement) = (None, Placement::Nodes(vec![NodeId(1)]));
    let [n1, n2, n3, _] = [1, 2, 3, 4].map(NodeId);
    let role = |node, role| C::SetNodeRole {
        node,
        role,
        expected,
    };
    let commands = [
        (C::FoundCluster { cluster, founders }, true),
        (C::RegisterPlugin { digest, plugin }, true),
        (C::RemoveNode { node: n3, expected }, true),
        // On a node that is leaving.
        (create("a", 1), true),
        (
            C::PlaceFsm {
                name: "a".into(),
                placement: placement.clone(),
            },
            true,
        ),
        (C::RemoveNode { node: n1, expected }, false),
        (role(n2, NodeRole::Learner), true),
        (
            C::ReplaceNode {
                old: n1,
                new: n2,
                expected,
            },
            true,
        ),
        // It leaves the fsm without a voter.
        (role(n1, NodeRole::Learner), true),
        (C::CompleteStaging { node: n2, expected }, true),
    ];
    let mut old = OldDirectory::of(OldState::default());
    for (index, (command, accepted)) in (1..).zip(commands) {
        assert_eq!(
            !old.apply(index, 0, command).is_empty(),
            accepted,
            "{index}"
        );
    }
    assert_eq!(old.state().members.nodes[&n2].role, NodeRole::Voter);
    assert_eq!(old.state().fsm("a").unwrap().placement, placement);
}

#[test]
fn commands_of_the_directory_are_read_by_their_old_numbers() {
    let (node, expected) = (NodeId(4), None);
    let read = |bytes: &[u8]| encoding::command(bytes);
    assert_eq!(read(&[1, 4, 9]), Some(C::DropFsm { group: GroupId(9) }));
    assert_eq!(read(&[1, 5, 4, 0, 0]), None);
    assert_eq!(
        read(&[1, 10, 4]),
        Some(C::CompleteStaging { node, expected })
    );
    assert_eq!(read(&[1, 13, 4, 0]), Some(C::RemoveNode { node, expected }));
    assert_eq!(read(&[1, 14, 4]), Some(C::DropNode { node, expected }));
    assert_eq!(read(&[1, 16, 7]), Some(C::RevokeToken { id: 7 }));
    assert_eq!(read(&[1, 19, 7]), None);
}

#[test]
fn only_an_entry_of_the_first_epoch_reads_an_old_image() {
    let disk = disk_with(&kept(1));
    run(&disk, 1).unwrap();
    let files = SnapshotFiles::open(Arc::new(disk), Path::new(SNAPSHOTS)).unwrap();
    let old = files.images().unwrap()[0];
    let store = saved::for_workers(files.clone());
    let read = |mut file: Box<dyn SnapshotReader>| {
        let header = SnapshotHeader::decode(file.header()).ok()?;
        let pieces = std::iter::repeat_with(|| file.read(Section::Sessions, 7).unwrap());
        let keys: Vec<u8> = pieces
            .take_while(|piece| !piece.is_empty())
            .flatten()
            .collect();
        Some((header, keys))
    };

    // Nodes of 944e5cb fail such an entry.
    assert_eq!(read(store.open_image(&old).unwrap()), None);
    let translated = read(store.open_image_of_first_epoch(&old).unwrap()).unwrap();
    assert!(translated.0.sessions.commands > 0);
    let present = saved::present_image(&files, old).unwrap();
    assert_eq!(read(store.open_image(&present).unwrap()), Some(translated));
    assert_eq!(saved::present_image(&files, present).unwrap(), present);
}
