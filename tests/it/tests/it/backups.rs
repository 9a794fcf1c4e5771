//! Backups and restores, as an operator and a tenant make them.

mod edited;
mod lineage;
mod links;
mod meant;
mod new_cluster;
mod operations;
mod pruning;
mod running;
pub(crate) mod schedule;

use std::fs;
use std::path::{Path, PathBuf};

use coracle_it::{Cluster, TOKEN, plugin};
use serde_json::Value;

/// Runs a CLI command with a token and asserts its exit code. Returns stdout for code 0, and stderr otherwise.
pub(crate) fn by(cluster: &Cluster, token: &str, line: &str, code: i32) -> String {
    let mut command = cluster.command(&Vec::from_iter(line.split(' ')));
    let output = command
        .current_dir(cluster.folder())
        .env("CORACLE_TOKEN", token)
        .output()
        .unwrap();
    let [out, err] = [output.stdout, output.stderr]
        .map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned());
    assert_eq!(output.status.code(), Some(code), "{line}: {out}\n{err}");
    if code == 0 { out } else { err }
}

pub(crate) fn ok(cluster: &Cluster, line: &str) -> String {
    by(cluster, TOKEN, line, 0)
}

pub(crate) fn json(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&ok(cluster, &format!("-o json {line}"))).unwrap()
}

#[track_caller]
pub(crate) fn has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in: {text}");
}

/// All files below a directory.
pub(crate) fn files(folder: &Path) -> Vec<PathBuf> {
    match fs::read_dir(folder) {
        Ok(entries) => entries
            .flat_map(|entry| files(&entry.unwrap().path()))
            .collect(),
        Err(_) => vec![folder.to_owned()],
    }
}

fn is_in_any_file(folder: &Path, text: &str) -> bool {
    let holds = |file| String::from_utf8_lossy(&fs::read(file).unwrap()).contains(text);
    files(folder).into_iter().any(holds)
}

/// Adds the tenant `blog`, whose fsm `blog/posts` runs a plugin that is private and signed. Returns its token.
fn add_blog(cluster: &Cluster) -> String {
    ok(cluster, "tenant create blog fsms=2");
    ok(cluster, "tenant create shop");
    fs::copy(plugin("kv"), cluster.folder().join("kv.wasm")).unwrap();
    let signer = ok(cluster, "plugin key signer.pem");
    ok(cluster, &format!("tenant trust blog {signer}"));
    ok(cluster, "plugin sign kv.wasm --key signer.pem");
    let token = ok(
        cluster,
        "token create access writer --role admin --tenant blog",
    );
    by(cluster, &token, "fsm create blog/posts kv.wasm", 0);
    ok(cluster, "fsm limits blog/posts memory_bytes=33554432");
    by(
        cluster,
        &token,
        "apply blog/posts --key once put boat coracle",
        0,
    );
    token
}

/// Asserts that everything created by [`add_blog`] is equal in `old` and `new`.
fn check_blog(old: &Cluster, new: &Cluster) {
    assert_eq!(ok(new, "query blog/posts get boat"), "coracle");
    let told = |cluster: &Cluster| {
        let client = cluster.client();
        let tenant = cluster.run(client.get_tenant("blog")).unwrap();
        let limits = cluster.run(client.get_fsm("blog/posts")).unwrap().limits;
        (
            tenant.quotas,
            tenant.signers,
            limits,
            json(cluster, "plugin list"),
        )
    };
    assert_eq!(told(new), told(old));
    let shop = ok(new, "token create access till --role admin --tenant shop");
    assert!(
        !by(new, &shop, "plugin list", 0).contains("kv"),
        "it is the blog's alone"
    );
}

#[test]
fn a_slip_on_the_command_line_takes_no_backup() {
    let cluster = Cluster::start(1);
    ok(&cluster, "backup saved");
    for line in [
        "backup lsit",
        "backup history",
        "backup inspect",
        "backup off",
        "backup restore",
        "backup s3:/bucket/prod",
        "backup --key key verify",
        "backup --fsm kv verify saved",
    ] {
        by(&cluster, TOKEN, line, 2);
    }
    has(
        &by(&cluster, TOKEN, "backup saved/backups", 1),
        "inside the backup repository ./saved",
    );
    has(
        &ok(&cluster, "backup -o json list saved"),
        r#""scope":"cluster""#,
    );
}
