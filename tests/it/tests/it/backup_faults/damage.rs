//! Each kind of file is damaged, on a node and in the repository, while a schedule keeps one backup.
//!
//! `CORACLE_TEST_SEED` chooses the files and the bytes.

use std::fs;
use std::path::{Path, PathBuf};

use coracle_it::{Cluster, TOKEN, eventually};

use crate::backups::schedule::{listed, run_once};
use crate::backups::{by, files, has, ok};

struct Random(u64);

impl Random {
    #[expect(clippy::print_stdout, reason = "a failure shows its seed")]
    fn new() -> Self {
        let seed = std::env::var("CORACLE_TEST_SEED").map_or(1, |text| text.parse().unwrap());
        println!("CORACLE_TEST_SEED={seed}");
        Self(seed)
    }

    fn below(&mut self, bound: usize) -> usize {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % bound
    }

    /// Flips one bit in place, since the file may be open.
    fn flip(&mut self, file: &Path) {
        let mut bytes = fs::read(file).unwrap();
        let at = self.below(bytes.len());
        bytes[at] ^= 1 << self.below(8);
        fs::write(file, bytes).unwrap();
    }

    fn damage(&mut self, file: &Path, how: usize) {
        let length = fs::metadata(file).unwrap().len() as usize;
        match how {
            0 => self.flip(file),
            1 => fs::write(file, &fs::read(file).unwrap()[..self.below(length)]).unwrap(),
            _ => fs::remove_file(file).unwrap(),
        }
    }
}

/// A cluster with the fsm `kv`, a plugin that nothing uses, and a schedule that has run. Returns the node that ran it.
fn scheduled(nodes: u64) -> (Cluster, u64) {
    let cluster = Cluster::start(nodes);
    cluster.create_fsm("kv", "kv", &[]);
    fs::write(
        cluster.folder().join("unused"),
        coracle_hostile::component(&coracle_hostile::notebook()),
    )
    .unwrap();
    ok(&cluster, "plugin add unused");
    ok(&cluster, "apply kv put boat 0");
    let run = run_once(
        &cluster,
        &format!("{} --keep 1", cluster.folder().join("saved").display()),
    );
    assert_eq!(run.error, None);
    (cluster, run.node)
}

#[track_caller]
fn check_restore(cluster: &Cluster, value: usize) {
    ok(cluster, "backup verify saved");
    ok(cluster, "restore saved --fsm kv --as back --replace");
    assert_eq!(ok(cluster, "query back get boat"), value.to_string());
    ok(cluster, "fsm remove back");
}

fn with_extension(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let mut all = files(folder);
    all.retain(|path| path.extension().is_some_and(|found| found == extension));
    assert!(!all.is_empty(), "no .{extension} in {}", folder.display());
    all
}

#[test]
fn in_the_repository_it_is_healed_by_the_next_run_or_health_says_so() {
    let ((cluster, _), mut random, mut value) = (scheduled(1), Random::new(), 0);
    for kind in ["repository.json", "findings", "chunks", "backups"] {
        for how in 0..3 {
            let mut all = files(&cluster.folder().join("saved").join(kind));
            all.sort();
            let file = all.swap_remove(random.below(all.len()));
            random.damage(&file, how);
            value += 1;
            ok(&cluster, &format!("apply kv put boat {value}"));
            let mut run = run_once(&cluster, "--now");
            assert_eq!(run.error, None, "{kind} {how}");
            check_restore(&cluster, value);
            if kind == "backups" && file.exists() {
                has(
                    &String::from_utf8_lossy(&cluster.coracle(&["health"]).stdout),
                    "a backup is damaged",
                );
                let hurt = crate::probe::metric(&cluster, 1, "coracle_backups_hurt");
                assert_eq!(hurt, 1.0);
                ok(&cluster, "health --wait 1m");
                let id = file.file_stem().unwrap().to_str().unwrap();
                ok(&cluster, &format!("backup prune saved --id {id}"));
                run = run_once(&cluster, "--now");
            }
            assert_eq!(listed(&cluster, "saved"), [run.backup.unwrap()]);
            ok(&cluster, "health");
        }
    }
}

#[test]
fn on_nodes_it_comes_from_another_and_is_repaired() {
    let ((cluster, node), mut random) = (scheduled(3), Random::new());
    // The node that is asked first has a damaged file too.
    let hit = [node, if node == 1 { 2 } else { 1 }];
    let plugins = hit
        .map(|node| with_extension(&cluster.data(node).join("plugins"), "wasm"))
        .concat();
    let whole = Vec::from_iter(plugins.iter().map(|path| fs::read(path).unwrap()));
    plugins.iter().for_each(|path| random.flip(path));
    assert_eq!(run_once(&cluster, "--now").error, None);
    check_restore(&cluster, 0);
    eventually("the plugins to be repaired", || {
        let damaged = plugins
            .iter()
            .zip(&whole)
            .find(|(file, bytes)| fs::read(file).ok().as_ref() != Some(bytes));
        damaged.map_or(Ok(()), |plugin| Err(format!("{:?}", plugin.0)))
    });

    for value in 1..4 {
        ok(&cluster, &format!("apply kv put boat {value}"));
        ok(&cluster, "snapshot take kv");
        cluster.converged_chain("kv");
        let group = cluster.fsm_status(node, "kv").unwrap().group;
        for file in files(&cluster.data(node).join("snapshots")) {
            if file
                .file_name()
                .unwrap()
                .to_str()
                .unwrap()
                .starts_with(&format!("g{group}-"))
            {
                random.flip(&file);
            }
        }
        assert_eq!(run_once(&cluster, "--now").error, None);
        check_restore(&cluster, value);
        // That reads this node's own file.
        ok(
            &cluster,
            &format!(
                "--endpoint {} snapshot save kv state{value}",
                cluster.http(node)
            ),
        );
    }
    has(&cluster.log(node), "the snapshot is damaged on this disk");
}

#[test]
fn on_the_only_node_a_plugin_comes_from_an_earlier_backup_or_its_fsm_is_named() {
    let ((cluster, _), mut random) = (scheduled(1), Random::new());
    let plugins = with_extension(&cluster.data(1).join("plugins"), "wasm");
    plugins.iter().for_each(|path| random.flip(path));
    assert_eq!(run_once(&cluster, "--now").error, None);
    check_restore(&cluster, 0);

    plugins.iter().for_each(|path| random.flip(path));
    ok(&cluster, "backup saved");
    assert!(plugins.iter().all(|path| path.exists()));

    plugins.iter().for_each(|path| random.flip(path));
    has(
        &by(&cluster, TOKEN, "backup fresh", 1),
        "lacks kv: no node has a sound file of its plugin",
    );
    cluster.coracle_ok(&["plugin", "add", coracle_it::plugin("kv").to_str().unwrap()]);
    ok(&cluster, "backup fresh");
    ok(&cluster, "backup verify fresh");
}

#[test]
fn an_only_replica_that_has_lost_a_file_is_named_with_a_remedy_and_holds_no_backup_up() {
    let mut cluster = Cluster::start_with(1, "[snapshot]\nsleep_after_ms = 200\n");
    let says = |cluster: &Cluster, words: &str| {
        eventually("the health to say so", || {
            let said = String::from_utf8(cluster.coracle(&["health"]).stdout).unwrap();
            said.contains(words).then_some(()).ok_or(said)
        });
    };
    cluster.create_fsm("kv", "kv", &[]);
    ok(&cluster, "apply kv put boat 1");
    ok(&cluster, "snapshot take kv");
    eventually("it to sleep", || {
        let bytes = crate::probe::metric(&cluster, 1, "coracle_fsm_memory_bytes{fsm=\"kv\"}");
        (bytes == 0.0).then_some(()).ok_or(bytes.to_string())
    });
    let group = format!("g{}-", cluster.fsm_status(1, "kv").unwrap().group);
    let mut snapshots = files(&cluster.data(1).join("snapshots"));
    snapshots.retain(|path| {
        path.file_name()
            .unwrap()
            .to_str()
            .unwrap()
            .starts_with(&group)
    });
    assert_eq!(snapshots.len(), 1);
    snapshots.iter().for_each(|path| Random::new().flip(path));
    has(
        &by(&cluster, TOKEN, "backup saved", 1),
        "its snapshot is lost",
    );
    says(&cluster, "restart the node");
    cluster.kill(1);
    cluster.start_node(1);
    assert_eq!(ok(&cluster, "query kv get boat"), "1");

    cluster.kill(1);
    let plugins = with_extension(&cluster.data(1).join("plugins"), "wasm");
    plugins
        .iter()
        .for_each(|path| fs::remove_file(path).unwrap());
    cluster.start_node(1);
    says(&cluster, "upload it again with `coracle plugin add`");
    cluster.coracle_ok(&["plugin", "add", coracle_it::plugin("kv").to_str().unwrap()]);
    assert_eq!(ok(&cluster, "query kv get boat"), "1");
}
