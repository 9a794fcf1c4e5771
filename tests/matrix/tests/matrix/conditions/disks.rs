//! Nodes whose disks are full or hang.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use coracle_it::{binary, can_hang_disks, eventually, skip};

use crate::rows::{Serves, listeners::listen};
use crate::sheet::Sheet;
use crate::stage::{ASKED, LEADER, Stage};
use crate::trial::holds;

/// Mounts a small disk at `$0`, then runs the remaining arguments.
const SMALL_DISK: &str = "mount -t tmpfs -o size=128m disk \"$0\" && exec \"$@\"";

const STORAGE: &str = "[storage]\nlow_water_bytes = 33554432\nballast_bytes = 1048576\n";

/// The free bytes to leave: under half the low-water mark, so that the node rejects commands, but enough for voting.
const LEFT: u64 = 8 << 20;

fn runs(command: &mut Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}

fn with_a_small_disk(folder: &Path, program: &Path) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--mount", "--map-root-user", "sh", "-c", SMALL_DISK]);
    command.arg(folder).arg(program);
    command
}

fn free_bytes(folder: &Path) -> u64 {
    let df = Command::new("stat")
        .args(["-f", "-c", "%a %S"])
        .arg(folder)
        .output();
    let text = String::from_utf8(df.unwrap().stdout).unwrap();
    text.split_whitespace()
        .map(|number| number.parse::<u64>().unwrap())
        .product()
}

#[test]
fn disk_full() {
    let anywhere = Path::new(env!("CARGO_MANIFEST_DIR"));
    if !runs(&mut with_a_small_disk(anywhere, Path::new("true"))) {
        return skip("`unshare` cannot mount a disk here");
    }
    let stage = Stage::with(3, |cluster| {
        let config = std::fs::read_to_string(cluster.config(ASKED)).unwrap();
        std::fs::write(cluster.config(ASKED), config + STORAGE).unwrap();
        std::fs::create_dir_all(cluster.data(ASKED)).unwrap();
        let mut command = with_a_small_disk(&cluster.data(ASKED), &binary());
        command.stderr(File::create(cluster.log_path(ASKED)).unwrap());
        cluster.start_node_by(ASKED, &mut command);
    });
    listen(&stage);
    // Only the node sees that disk.
    let (process, data) = (
        stage.cluster.process_id(ASKED).unwrap(),
        stage.cluster.data(ASKED),
    );
    let disk = PathBuf::from(format!("/proc/{process}/root{}", data.display()));
    let filler = vec![0; usize::try_from(free_bytes(&disk) - LEFT).unwrap()];
    std::fs::write(disk.join("filler"), filler).unwrap();
    eventually("the node to notice", || {
        let unfit = &stage.node(ASKED).get("/v1/status")["unfit"];
        holds(unfit[0]["reason"] == "disk", || unfit.to_string())
    });
    stage.move_on();
    let sheet = Sheet::fill(&stage, Serves::Commands, &["disk-full"]);
    assert!(stage.is_behind(), "the node has taken commands");
    // The node must stay live, because a restart would free no space.
    assert_eq!(stage.node(ASKED).get("/livez")["ok"], true);
    std::fs::remove_file(disk.join("filler")).unwrap();
    sheet.judge(&stage);
}

/// Returns a cluster whose target node blocks in fsync while the returned file is locked.
fn with_a_gate() -> Option<(Stage, File)> {
    if !can_hang_disks() {
        return None;
    }
    let mut gate = None;
    let stage = Stage::with(3, |cluster| {
        gate = Some(cluster.start_node_with_sync_gate(ASKED));
    });
    Some((stage, gate.unwrap()))
}

#[test]
fn disk_hung() {
    let Some((stage, gate)) = with_a_gate() else {
        return;
    };
    listen(&stage);
    gate.lock().unwrap();
    stage.move_on();
    let sheet = Sheet::fill(&stage, Serves::Nothing, &[]);
    assert!(stage.is_behind(), "the disk does not hang");
    gate.unlock().unwrap();
    sheet.judge(&stage);
}

/// Requests arrive while the node still leads, so it accepts entries that it cannot commit.
#[test]
fn disk_hung_under_a_leader() {
    let Some((stage, gate)) = with_a_gate() else {
        return;
    };
    stage.move_on();
    stage.let_lead(ASKED);
    listen(&stage);
    gate.lock().unwrap();
    let sheet = Sheet::fill(&stage, Serves::Nothing, &[]);
    let applied = |node| {
        stage
            .cluster
            .fsm_status(node, crate::fsms::EVENTS)
            .unwrap()
            .applied_index
    };
    assert!(applied(ASKED) < applied(LEADER), "the disk does not hang");
    gate.unlock().unwrap();
    sheet.judge(&stage);
}
