//! Tests that all data stored by 944e5cb still opens. `944e5cb/make-folder.sh` describes the contents.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use coracle_client::DigestHex;
use coracle_it::Cluster;
use coracle_releases::folder::{check_answers, extract, unpack};
use coracle_releases::http::ask;
use coracle_releases::kept;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

const FSMS: [&str; 8] = [
    "astray",
    "back",
    "counter",
    "hostile",
    "kv",
    "ledger",
    "shop/orders",
    "up",
];

fn file(name: &str) -> PathBuf {
    kept("944e5cb").join(name)
}

/// The nodes as they were left. n3 was down when kv-v2 came.
fn old_cluster() -> Cluster {
    let cluster = unpack(&file("folder.tar.gz"), "kept", 3);
    for (name, nodes) in [
        ("counter", 3),
        ("hostile", 3),
        ("kv", 3),
        ("kv-v2", 2),
        ("ledger", 3),
    ] {
        let bytes = fs::read(file(&format!("plugins/{name}.wasm"))).unwrap();
        let path = format!("plugins/{}.wasm", DigestHex(Sha256::digest(&bytes).into()));
        (1..=nodes).for_each(|id| fs::write(cluster.data(id).join(&path), &bytes).unwrap());
    }
    add_saved_files(&cluster);
    cluster
}

/// Puts the saved files and the plugins into the directory of a cluster.
fn add_saved_files(cluster: &Cluster) {
    let saved = cluster.folder().join("saved");
    fs::create_dir(&saved).unwrap();
    extract(&file("saved.tar.gz"), &saved);
    for plugin in files(&file("plugins")) {
        fs::copy(&plugin, saved.join(plugin.file_name().unwrap())).unwrap();
    }
    fs::copy(saved.join("kv.wasm"), saved.join("signed.wasm")).unwrap();
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

fn saved(cluster: &Cluster, name: &str) -> String {
    let text = fs::read_to_string(cluster.folder().join("saved").join(name));
    text.unwrap().trim().to_owned()
}

fn command(cluster: &Cluster, line: &str) -> Command {
    let words: Vec<&str> = line.split(' ').chain(["--timeout", "120s"]).collect();
    let mut command = cluster.command(&words);
    command.current_dir(cluster.folder().join("saved"));
    command
}

/// Runs a command line with a token that the old cluster has made.
fn run_as(cluster: &Cluster, who: &str, line: &str) -> Output {
    let token = saved(cluster, &format!("{who}.token"));
    command(cluster, line)
        .env("CORACLE_TOKEN", token)
        .output()
        .unwrap()
}

fn printed(output: Output) -> String {
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

fn ok(cluster: &Cluster, line: &str) -> String {
    printed(command(cluster, line).output().unwrap())
}

/// The first document of a command that may also say by its exit code that something differs.
fn json(cluster: &Cluster, line: &str) -> Value {
    let output = command(cluster, &format!("{line} -o json"))
        .output()
        .unwrap();
    let mut documents = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    documents
        .next()
        .unwrap_or_else(|| panic!("{line}: {output:?}"))
        .unwrap()
}

#[test]
fn the_folder_opens_with_its_answers_sessions_tenants_and_tokens_and_goes_on() {
    let mut cluster = old_cluster();
    (1..=3).for_each(|id| cluster.start_node(id));
    cluster.wait_for_leader();

    // The first session is in a snapshot, the second one only in the log. The answers show that neither is applied
    // again.
    for (session, last) in saved(&cluster, "sessions.txt").lines().zip(["6", "12"]) {
        let session = format!("Coracle-Session: {session}");
        let headers = ["Content-Type: application/x-ndjson", &session];
        let again = ask(
            cluster.http(3),
            "POST /v1/fsms/counter/apply",
            &headers,
            b"1\n2\n3\n",
        )
        .text();
        assert!(again.contains(&format!("\"reply\":\"{last}\"")), "{again}");
    }
    check_answers(&cluster, &file("answers.txt"));
    assert_eq!(
        ok(&cluster, "query kv get large4"),
        "0".repeat(299_999) + "4"
    );
    let setting = &json(&cluster, "config show snapshot.entries")["settings"][0];
    assert_eq!(setting["value"], 50_000);
    assert!(ok(&cluster, "audit").contains("shop"));

    let by = |who, line| run_as(&cluster, who, line);
    assert_eq!(printed(by("bank", "apply ledger pay alice 5")), "65");
    assert_eq!(printed(by("reader", "query kv get k1")), "v1");
    printed(by("shop", "fsm create shop/second kv.wasm"));
    for (who, line, why) in [
        ("gone", "fsm list", "token"),
        ("reader", "apply kv put a 1", "requires the role write"),
        ("shop", "query kv get k1", "requires the role read"),
        (
            "shop",
            "upgrade shop/orders kv-v2.wasm",
            "nobody has signed",
        ),
        ("shop", "fsm create shop/third kv.wasm", "fsms"),
    ] {
        let refused = by(who, line);
        let said = String::from_utf8_lossy(&refused.stderr);
        assert!(
            !refused.status.success() && said.contains(why),
            "{who}: {line}: {said}"
        );
    }

    // Nobody knows whether the last command before the crash was applied.
    ok(&cluster, "apply kv --key tail put tail 1");
    ok(&cluster, "snapshot take kv");
    ok(&cluster, "apply kv put later 2");
    cluster.kill(1);
    cluster.start_node(1);
    for fsm in FSMS {
        ok(&cluster, &format!("barrier {fsm}"));
        cluster.converged_chain(fsm);
    }
    assert_eq!(ok(&cluster, "query kv get later"), "2");
}

#[test]
fn the_folder_has_layers_of_images_and_commits_in_both_redb_and_the_journal() {
    let mut cluster = old_cluster();
    for id in 1..=3 {
        let snapshots = files(&cluster.data(id).join("snapshots"));
        let is_layer = |file: &PathBuf| {
            let said = cluster.coracle(&["snapshot", "inspect", file.to_str().unwrap()]);
            String::from_utf8_lossy(&said.stderr).contains("a layer on another file")
        };
        assert!(snapshots.iter().any(is_layer), "n{id}: {snapshots:?}");

        fs::write(cluster.data(id).join("log/journal"), "").unwrap();
        cluster.start_node(id);
        assert!(!cluster.wait_for_exit(id).success());
        let said = cluster.log(id);
        assert!(said.contains("acknowledged data is missing"), "{said}");
        assert!(!said.contains("the log ends with commit 0"), "{said}");
    }
}

#[test]
fn its_snapshots_restore_and_its_plugins_run() {
    let cluster = Cluster::start(1);
    add_saved_files(&cluster);
    let ok = |line: &str| ok(&cluster, line);
    ok("plugin add kv.wasm");
    fs::copy(
        coracle_it::plugin("kv-v2"),
        cluster.folder().join("saved/today.wasm"),
    )
    .unwrap();
    for (kind, is_image) in [("export", false), ("image", true)] {
        let file = format!("{kind}.snapshot");
        assert_eq!(
            json(&cluster, &format!("snapshot inspect {file}"))["image_only"],
            is_image
        );
        ok(&format!("fsm create {kind} --from-snapshot {file}"));
        ok(&format!(
            "fsm create {kind}-today today.wasm --from-snapshot {file}"
        ));
        for fsm in [kind.to_owned(), format!("{kind}-today")] {
            assert_eq!(ok(&format!("query {fsm} get k120")), "v120");
            let again = json(&cluster, &format!("apply {fsm} --key first put first 1"));
            assert_eq!(again["replayed"], true, "{fsm}");
        }
    }
    ok("upgrade image today.wasm");
    assert_eq!(ok("query image get k1"), "v1");
    let refused = command(&cluster, "plugin add hostile-describe-trap.wasm")
        .output()
        .unwrap();
    assert!(String::from_utf8_lossy(&refused.stderr).contains("describe"));
}

#[test]
fn its_history_bundle_contexts_ticket_and_signature_are_read() {
    let cluster = Cluster::init(1);
    add_saved_files(&cluster);

    assert!(ok(&cluster, "log history").contains("put a 2"));
    assert!(ok(&cluster, "replay history --plugin kv.wasm").contains("outcomes that differ: 0"));
    let bundle = json(&cluster, "replay bundle");
    assert_eq!(bundle["agrees_with_majority"], true, "{bundle}");

    let mut list = command(&cluster, "context list -o json");
    let list = printed(
        list.env("CORACLE_CONTEXTS", "contexts.toml")
            .output()
            .unwrap(),
    );
    assert!(
        list.contains(r#""name":"kept","selected":true"#) && list.contains(r#""has_token":true"#),
        "{list}"
    );

    let ticket = json(
        &cluster,
        &format!("token show {}", saved(&cluster, "ticket.txt")),
    );
    assert_eq!(
        (&ticket["cluster"], &ticket["role"]),
        (&"kept".into(), &"learner".into())
    );

    let signer = saved(&cluster, "signed.wasm.sig");
    let signer = signer.split(' ').find(|word| word.len() == 64).unwrap();
    assert!(ok(&cluster, "plugin verify signed.wasm").contains(signer));
}
