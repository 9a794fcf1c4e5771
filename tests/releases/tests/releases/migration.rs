//! Tests that all data stored by 461fb13 opens, and that data from a newer release is left untouched.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use coracle_client::{DigestHex, Restore};
use coracle_it::{Cluster, eventually};
use coracle_releases::folder::{check_answers, unpack};
use coracle_releases::kept;

/// The fsms of the kept directory that run on all voters.
const FSMS: [&str; 7] = ["kv", "up", "back", "counter", "hostile", "unsaved", "late"];

fn old(file: &str) -> String {
    kept("461fb13").join(file).display().to_string()
}

/// The nodes that `make-folder.sh` has left.
fn old_cluster() -> Cluster {
    let cluster = unpack(Path::new(&old("folder.tar.gz")), "kept", 4);
    for name in ["kv", "kv-v2", "counter", "hostile"] {
        let bytes = fs::read(old(&format!("plugins/{name}.wasm"))).unwrap();
        let digest = ring::digest::digest(&ring::digest::SHA256, &bytes);
        let digest = DigestHex(digest.as_ref().try_into().unwrap());
        for id in 1..=3 {
            fs::write(
                cluster.data(id).join(format!("plugins/{digest}.wasm")),
                &bytes,
            )
            .unwrap();
        }
    }
    cluster
}

fn ask(cluster: &Cluster, words: &str) -> String {
    let words: Vec<&str> = words.split(' ').chain(["--timeout", "120s"]).collect();
    cluster.coracle_ok(&words).trim_end().to_owned()
}

fn wait_for_equal_chains(cluster: &Cluster, fsm: &str) {
    eventually(&format!("equal chains of {fsm}"), || {
        let status = |id| {
            cluster
                .fsm_status(id, fsm)
                .map(|status| (status.applied_index, status.chain))
        };
        let all = [status(1)?, status(2)?, status(3)?];
        let are_equal = all.iter().all(|position| *position == all[0]);
        are_equal.then_some(()).ok_or(format!("{all:?}"))
    });
}

fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
    {
        match path.is_dir() {
            true => all.extend(files(&path).into_iter().chain([(path, Vec::new())])),
            false => all.extend([(path.clone(), fs::read(path).unwrap())]),
        }
    }
    all
}

#[test]
fn a_cluster_of_461fb13_that_was_killed_gives_its_answers_and_goes_on() {
    let mut cluster = old_cluster();
    (1..=4).for_each(|id| cluster.start_node(id));

    check_answers(&cluster, Path::new(&old("answers.txt")));
    let setting = cluster
        .command(&["config", "show", "snapshot.entries"])
        .env("CORACLE_ENDPOINTS", cluster.http(1))
        .output();
    assert!(String::from_utf8_lossy(&setting.unwrap().stdout).contains("50000"));
    assert!(ask(&cluster, "members list").contains("witness"));
    assert!(ask(&cluster, "token list").contains("learner"));
    assert!(ask(&cluster, "fsm limits kv").contains("000000000"));
    assert!(!ask(&cluster, "fsm list").contains("gone"));
    let trap = cluster.coracle(&["apply", "hostile", "--key", "trap", "ok"]);
    assert_eq!(trap.status.code(), Some(6), "the key belongs to the trap");

    // Whether or not the entry that only n1 had was committed since.
    ask(&cluster, "apply kv --key tail put tail 1");
    assert_eq!(ask(&cluster, "apply counter 8"), "50");
    assert_eq!(ask(&cluster, "apply unsaved ok"), "ok");
    FSMS.iter()
        .for_each(|fsm| wait_for_equal_chains(&cluster, fsm));
    for id in 1..=4 {
        let log = cluster.log(id);
        assert!(!log.contains("quarantine"), "n{id}: {log}");
        assert!(
            log.contains("copy-of-461fb13") && log.contains("all nodes together"),
            "{log}"
        );
        let marker = fs::read_to_string(cluster.data(id).join("migrated-from"));
        assert_eq!(marker.unwrap(), "461fb13\n");
    }
    assert!(cluster.log(3).contains("an upload was fetched"));

    // The node that was far behind has all of it now.
    cluster.kill(1);
    cluster.kill(3);
    cluster.start_node(3);
    eventually("n3 to lead", || {
        let output = cluster.coracle(&["leader", "transfer", "n3", "--fsm", "back"]);
        output
            .status
            .success()
            .then_some(())
            .ok_or(format!("{output:?}"))
    });
    assert_eq!(ask(&cluster, "query back get since"), "1");
    assert_eq!(ask(&cluster, "query kv get tail"), "1");
    assert_eq!(ask(&cluster, "query counter sum"), "50");
}

#[test]
fn a_node_of_461fb13_that_is_left_alone_is_recovered() {
    let mut cluster = old_cluster();
    let before = files(&cluster.data(1));
    let (n1, n3) = (cluster.data(1), cluster.data(3));
    let recover = ["recover", n1.to_str().unwrap(), n3.to_str().unwrap()];

    assert!(cluster.coracle_ok(&recover).contains("counter"));
    assert!(files(&n1) == before, "a look changes nothing");
    cluster.coracle_ok(&[&recover[..], &["--survivors", "n1", "--yes"]].concat());
    cluster.start_node(1);

    assert_eq!(ask(&cluster, "query kv get tail"), "1");
    assert_eq!(ask(&cluster, "apply counter 8"), "50");
    assert!(n1.join("migrated-from").exists() && !n3.join("migrated-from").exists());
}

#[test]
fn saved_snapshots_of_461fb13_restore_with_their_keys() {
    let cluster = Cluster::start(1);
    let (file, plugin) = (old("kv.snapshot"), old("plugins/kv.wasm"));
    let check = |fsm: &str| {
        assert_eq!(ask(&cluster, &format!("query {fsm} get k120")), "v120");
        let again = ask(
            &cluster,
            &format!("apply {fsm} --key first put first 1 -o json"),
        );
        assert!(again.contains(r#""replayed":true"#), "{again}");
    };
    let inspected = cluster.coracle_ok(&["snapshot", "inspect", &file, "-o", "json"]);
    let inspected: serde_json::Value = serde_json::from_str(&inspected).unwrap();
    assert_eq!(inspected["epoch"], 1);

    cluster.coracle_ok(&[
        "fsm",
        "create",
        "created",
        &plugin,
        "--from-snapshot",
        &file,
    ]);
    check("created");
    // The snapshot's limit is kept, since it is within this cluster's ceiling.
    let limits = ask(&cluster, "fsm limits created -o json");
    assert!(limits.contains(r#""command_fuel":5000000000"#), "{limits}");

    cluster.create_fsm("restored", "kv", &[]);
    cluster.coracle_ok(&["snapshot", "restore", "restored", &file]);
    check("restored");

    cluster.create_fsm("uploaded", "kv", &[]);
    let client = cluster.client();
    let image = inspected["digest"].as_str().unwrap().parse().unwrap();
    let bytes = fs::read(&file).unwrap().into();
    cluster
        .run(client.put_upload_part(image, 0, bytes))
        .unwrap();
    cluster.run(client.finish_upload(image)).unwrap();
    let restore = Restore {
        image,
        fresh: false,
    };
    cluster.run(client.restore("uploaded", restore)).unwrap();
    check("uploaded");

    cluster.coracle_ok(&["plugin", "add", &old("plugins/counter.wasm")]);
    let counter = old("counter.snapshot");
    cluster.coracle_ok(&["fsm", "create", "count", "--from-snapshot", &counter]);
    assert_eq!(ask(&cluster, "query count sum"), "42");
    cluster.coracle_ok(&["replay", &counter, "--plugin", &old("plugins/counter.wasm")]);
}

/// Changes the format number at offset `at`, and updates the checksum of `bytes[..covered]`.
fn renumber(bytes: &mut [u8], at: usize, covered: usize) {
    bytes[at] = 7;
    let checksum = crc32c::crc32c(&bytes[..covered]);
    bytes[covered..][..4].copy_from_slice(&checksum.to_le_bytes());
}

fn newer_anchor(anchor: &mut [u8]) {
    for record in anchor.chunks_mut(2048) {
        renumber(&mut record[8..], 0, 28);
        renumber(record, 8, 80);
    }
}

fn newer_table(table: &mut [u8]) {
    for at in 0..table.len() - 32 {
        let identity = &mut table[at..at + 32];
        if identity[..4] == [1, 0, 0, 0]
            && identity[28..] == crc32c::crc32c(&identity[..28]).to_le_bytes()
        {
            renumber(identity, 0, 28);
        }
    }
}

fn newer_snapshot(file: &mut [u8], at: usize) {
    let header = u32::from_le_bytes(file[36..40].try_into().unwrap());
    renumber(file, at, 40 + header as usize);
}

#[test]
fn a_folder_of_a_newer_format_is_named_as_such_and_left_untouched() {
    let mut cluster = old_cluster();
    cluster.start_node(4);
    eventually("the node to serve", || {
        cluster
            .log(4)
            .contains("the node serves")
            .then_some(())
            .ok_or(String::new())
    });
    assert!(cluster.stop(4).success());
    let data = cluster.data(4);
    for stray in ["log/anchor.tmp", "snapshots/g0-1.tmp", "../first-start"] {
        fs::write(data.join(stray), "stray").unwrap();
    }
    fs::remove_file(data.join("cluster")).unwrap();
    let snapshot = files(&data.join("snapshots")).into_keys().next().unwrap();
    type Change = fn(&mut [u8]);
    let changes: [(PathBuf, Change); 5] = [
        (data.join("log/anchor"), newer_anchor),
        (data.join("log/anchor"), |bytes| {
            bytes
                .chunks_mut(2048)
                .for_each(|slot| slot[8..100].copy_from_slice(&[&[7][..], &[0; 91]].concat()))
        }),
        (data.join("log/log.redb"), newer_table),
        (snapshot.clone(), |bytes| newer_snapshot(bytes, 8)),
        (snapshot, |bytes| newer_snapshot(bytes, 40)),
    ];

    let node = data.parent().unwrap();
    for (file, change) in changes {
        let sound = fs::read(&file).unwrap();
        let mut newer = sound.clone();
        change(&mut newer);
        fs::write(&file, newer).unwrap();
        let before = files(node);
        let node_text = node.to_str().unwrap();
        for words in [&["start", node_text][..], &["recover", node_text, "--yes"]] {
            let refused = cluster.coracle(words);
            let said = String::from_utf8_lossy(&refused.stderr);
            let name = file.file_name().unwrap().to_str().unwrap();
            assert!(!refused.status.success());
            for part in [name, "has format 7", " formats 1 ", "newer version"] {
                assert!(said.contains(part), "{said}");
            }
            assert!(
                !said.contains("damaged") && !said.contains("--join"),
                "{said}"
            );
            assert!(files(node) == before, "{words:?} changed something");
        }
        fs::write(&file, sound).unwrap();
    }
}
