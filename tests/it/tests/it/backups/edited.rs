//! Tests corrupt and manually edited backups.

use std::fs;
use std::path::Path;
use std::process::Command;

use coracle_it::{Cluster, TOKEN};
use serde_json::{Value, json};

use super::{add_blog, by, files, has, ok};

/// Writes a manifest with the right checksum.
pub(super) fn forge(file: &Path, manifest: &Value) {
    fs::write(file, manifest.to_string()).unwrap();
    let sum = Command::new("openssl")
        .args(["dgst", "-sha256", "-r"])
        .arg(file)
        .output()
        .unwrap()
        .stdout;
    fs::write(
        file,
        format!(
            "coracle-backup 1 {}\n{manifest}",
            str::from_utf8(&sum[..64]).unwrap()
        ),
    )
    .unwrap();
}

#[test]
fn it_is_refused_by_name_before_anything_changes() {
    let old = Cluster::start(1);
    add_blog(&old);
    let id = ok(&old, "backup saved");
    let (saved, new) = (old.folder().join("saved"), Cluster::start(1));
    let at = saved.display();
    let lines = [
        format!("restore {at} --new-cluster new --base-port 7400"),
        format!("restore {at}"),
    ];
    let refused = |words: &str| {
        lines
            .iter()
            .for_each(|line| has(&by(&new, TOKEN, line, 1), words))
    };
    for file in files(&saved).into_iter().filter(|path| {
        !path.ends_with("repository.json") && !path.starts_with(saved.join("published"))
    }) {
        let whole = fs::read(&file).unwrap();
        fs::write(&file, &whole[..whole.len() - 1]).unwrap();
        refused(&format!("{} is damaged", file.display()));
        fs::write(&file, whole).unwrap();
    }

    let file = saved.join(format!("backups/{id}.backup"));
    let whole = fs::read_to_string(&file).unwrap();
    fs::write(&file, whole.replacen("backup 1", "backup 4", 1)).unwrap();
    refused("has format 4");
    let sound: Value = serde_json::from_str(whole.split_once('\n').unwrap().1).unwrap();
    let edit = |pointer: &str, value: Value| {
        let mut manifest = sound.clone();
        *manifest.pointer_mut(pointer).unwrap() = value;
        forge(&file, &manifest);
    };
    let tenant = json!({"quotas": {}, "signers": []});
    for (pointer, value, words) in [
        (
            "/states/blog~1posts/pages/0",
            json!("0".repeat(64)),
            "is missing",
        ),
        (
            "/inventory/tenants",
            json!({"../access": tenant}),
            "../access",
        ),
        (
            "/inventory/features",
            json!(["teleport"]),
            "feature teleport",
        ),
        ("/inventory/plugins", json!({}), "lacks the plugin"),
        ("/inventory/time", json!(u64::MAX), "clock"),
    ] {
        edit(pointer, value);
        refused(words);
    }
    assert!(!ok(&new, "tenant list").contains("blog") && !ok(&new, "plugin list").contains("kv"));
    assert!(
        !new.folder().join("new").exists() && !new.folder().join("new.coracle-partial").exists()
    );

    // Every chunk is sound, and only a restore shows that one was left out.
    let pages = sound["states"]["blog/posts"]["pages"].as_array().unwrap();
    edit("/states/blog~1posts/pages", json!(pages[1..]));
    has(
        &by(&old, TOKEN, "backup verify saved", 1),
        "the snapshot's image has the digest",
    );

    edit(
        "/inventory/settings",
        json!({"compiler.allow_without_seccomp": true, "snapshot.keep": 3}),
    );
    ok(&new, &lines[0]);
    let config = fs::read_to_string(new.folder().join("new/n1/coracle.toml")).unwrap();
    assert!(
        config.contains("keep = 3") && !config.contains("seccomp"),
        "{config}"
    );
    has(&by(&new, TOKEN, &lines[0], 1), "the existing path");
}
