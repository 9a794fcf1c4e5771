//! Tests backup directories on full disks, and commands killed at each system call that modifies the directory.

use std::fs;
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::Command;

use coracle_it::{Cluster, skip};

use super::{check_notes, note, value, with_notebooks, with_values};
use crate::backups::schedule::{listed, run_once};
use crate::backups::{files, has, ok};

/// An in-memory file system that is unmounted when dropped.
struct Mounted(PathBuf);

impl Mounted {
    fn at(path: PathBuf, options: &str) -> Option<Self> {
        fs::create_dir(&path).unwrap();
        let mounted = Self(path);
        mounted.mount(options).then_some(mounted).or_else(|| {
            skip("mounting a tmpfs needs root");
            None
        })
    }

    fn mount(&self, options: &str) -> bool {
        let status = Command::new("mount")
            .args(["-t", "tmpfs", "-o", options, "none"])
            .arg(&self.0)
            .status();
        status.is_ok_and(|status| status.success())
    }

    /// Uses up its bytes and its inodes.
    fn fill(&self) {
        let _full = fs::write(self.0.join("other"), vec![1; 16 << 20]);
        let _full =
            (0..).try_for_each(|number| fs::write(self.0.join(format!("other{number}")), ""));
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        let _gone = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

#[test]
fn a_full_disk_is_pruned_by_the_schedule_and_by_hand() {
    let cluster = with_values(8);
    let Some(disk) = Mounted::at(cluster.folder().join("disk"), "size=8m,nr_inodes=400") else {
        return;
    };
    let place = disk.0.join("saved").display().to_string();
    let mut round = 0;
    let mut run = |line: &str| {
        round += 8;
        for key in 0..8 {
            cluster
                .run(
                    cluster
                        .client()
                        .apply("kv", format!("put k{key} {}", value(round + key)).into()),
                )
                .unwrap();
        }
        run_once(&cluster, line).error
    };
    let full = (0..40).find_map(|_| run(&format!("{place} --keep 100")));
    has(&full.unwrap(), "is full");
    assert_eq!(run(&format!("{place} --keep 3")), None);
    let before = listed(&cluster, &place);
    assert_eq!(before.len(), 3);

    disk.fill();
    ok(&cluster, &format!("backup prune {place} --keep 1"));
    assert_eq!(listed(&cluster, &place), before[2..]);
    ok(&cluster, &format!("backup verify {place}"));
    assert!(disk.mount("remount,ro"));
    has(&run("--now").unwrap(), "ReadWritePaths=");
}

/// Runs a CLI command and kills it when a thread makes its `nth` call among `calls`. Returns whether it was killed.
fn is_killed(cluster: &Cluster, line: &str, calls: &str, nth: usize) -> bool {
    let coracle = cluster.command(&Vec::from_iter(line.split(' ')));
    let mut strace = Command::new("strace");
    strace.args([
        "-f",
        "-qq",
        "-o",
        "/dev/null",
        "-e",
        &format!("trace={calls}"),
    ]);
    strace.args(["-e", &format!("inject={calls}:signal=KILL:when={nth}")]);
    strace
        .arg(coracle.get_program())
        .args(coracle.get_args())
        .current_dir(cluster.folder());
    let output = strace
        .envs(
            coracle
                .get_envs()
                .filter_map(|(name, value)| Some((name, value?))),
        )
        .output()
        .unwrap();
    assert!(
        output.status.success() || output.status.signal() == Some(9),
        "{output:?}"
    );
    // The lock of a killed process would stay valid for a minute.
    let locks = cluster.folder().join("saved/locks");
    files(&locks)
        .iter()
        .filter(|path| path.is_file())
        .for_each(|path| fs::remove_file(path).unwrap());
    !output.status.success()
}

#[test]
fn a_kill_at_any_change_of_a_folder_leaves_whole_backups_and_a_prune_clears_the_rest() {
    if Command::new("strace").arg("-V").output().is_err() {
        return skip("strace is not installed");
    }
    let (cluster, mut kills) = (with_notebooks(), 0);
    let saved = cluster.folder().join("saved");
    let (backup, prune) = ("backup saved", "backup prune saved --keep 1");
    for (line, is_first) in [(backup, true), (backup, false), (prune, false)] {
        for calls in ["/^mkdir", "fsync", "/^rename", "/^unlink"] {
            for nth in 1.. {
                note(&cluster, &format!("punt{kills:b}"));
                if is_first && saved.exists() {
                    fs::remove_dir_all(&saved).unwrap();
                } else if line == prune {
                    ok(&cluster, backup);
                }
                if !is_killed(&cluster, line, calls, nth) {
                    break;
                }
                kills += 1;
                if !is_first {
                    ok(&cluster, "backup verify saved --all");
                }
                ok(&cluster, backup);
                ok(&cluster, prune);
                let left = files(&saved);
                assert!(
                    left.iter()
                        .all(|path| !path.to_string_lossy().contains('#')),
                    "{calls} {nth}: {left:?}"
                );
            }
        }
    }
    assert!(kills > 12, "{kills}");
    ok(&cluster, backup);
    note(&cluster, "kayak");
    ok(&cluster, "restore saved --replace");
    check_notes(&cluster, "punt");
}
