//! Tests every backup command against a healthy S3 server, and common configuration mistakes.

use std::collections::BTreeSet;
use std::fs;

use coracle_it::Ports;

use super::store::{KEY_ID, SECRET, Store, outcome};
use super::{check_notes, is_below, note, start_restored, vacancy, with_notebooks};
use crate::backups::{has, ok};

#[test]
fn every_command_works_with_a_key() {
    const PLACE: &str = "s3://bucket/deep/a+b=c --key key";
    let Some(store) = Store::start() else { return };
    let old = with_notebooks();
    ok(&old, "backup key key");
    let ids = ["kayak", "punt"].map(|word| {
        note(&old, word);
        store.ok(&old, &format!("backup {PLACE}"))["id"].take()
    });
    assert_eq!(store.whole(&old, PLACE), ids);
    assert!(is_below(store.folder(), "key_check"));
    assert!(!is_below(store.folder(), "kayak") && !is_below(store.folder(), "blog/posts"));
    store.ok(
        &old,
        &format!(
            "restore {PLACE} --replace --id {}",
            ids[0].as_str().unwrap()
        ),
    );
    check_notes(&old, "kayak");
    store.ok(&old, &format!("backup prune {PLACE} --keep 1"));
    assert_eq!(store.whole(&old, PLACE), ids[1..]);

    let (mut new, arguments) = vacancy();
    fs::copy(old.folder().join("key"), new.folder().join("key")).unwrap();
    drop(old);
    store.ok(&new, &format!("restore {PLACE} {arguments}"));
    start_restored(&mut new);
    check_notes(&new, "punt");
}

#[test]
fn mistakes_are_named_without_credentials_and_https_needs_its_authority() {
    let Some(store) = Store::start() else { return };
    let (cluster, unused) = (with_notebooks(), Ports::take(1));
    let (https, closed) = (store.https(), format!("http://127.0.0.1:{}", unused.base));
    let mistakes = [
        (
            "bucket",
            Some(("AWS_SECRET_ACCESS_KEY", "mistyped")),
            "SignatureDoesNotMatch",
        ),
        (
            "bucket",
            Some(("AWS_ACCESS_KEY_ID", "mistyped")),
            "InvalidAccessKeyId",
        ),
        (
            "bucket",
            Some(("AWS_ENDPOINT_URL", &*closed)),
            "Connection refused",
        ),
        ("bucket", Some(("AWS_ENDPOINT_URL", &*https)), "certificate"),
        ("absent", None, "s3://absent/prod"),
    ];
    let running = mistakes.map(|(bucket, variable, words)| {
        let mut command = store.command(
            &cluster,
            &format!("backup s3://{bucket}/prod --no-encryption"),
        );
        (command.envs(variable).spawn().unwrap(), words)
    });
    for (output, words) in running.map(|(child, words)| (child.wait_with_output(), words)) {
        let error = outcome(output.unwrap()).unwrap_err();
        has(&error, words);
        assert!(
            ![KEY_ID, SECRET, "mistyped"]
                .iter()
                .any(|secret| error.contains(secret)),
            "{error}"
        );
    }
    has(
        &store
            .run(&cluster, "backup list s3://absent/prod")
            .unwrap_err(),
        "check the name",
    );

    let mut backup = store.command(&cluster, "backup s3://bucket/prod --no-encryption");
    backup
        .env("AWS_ENDPOINT_URL", https)
        .env("AWS_CA_BUNDLE", store.folder().join("s3.crt"));
    outcome(backup.output().unwrap()).unwrap();
    assert_eq!(store.whole(&cluster, "s3://bucket/prod").len(), 1);
}

#[test]
fn listings_are_read_to_their_last_page() {
    let Some(store) = Store::start() else { return };
    let cluster = with_notebooks();
    // A page has 1,000 names, and these sort before all of the repository's.
    for strangers in ["/prod/chunks/0/[1-1010]", "/prod/backups/0[1-1010]"] {
        store.request("PUT", strangers).unwrap();
    }
    let [(first, early), (second, late)] = ["kayak", "punt"].map(|word| {
        note(&cluster, word);
        let id = store.ok(&cluster, "backup s3://bucket/prod --no-encryption")["id"].take();
        let steps = store.relay.settle();
        assert!(steps.iter().any(|step| step.contains("continuation-token")));
        let chunks = steps
            .iter()
            .filter_map(|step| step.strip_prefix("after PUT /bucket/prod/chunks/"));
        (id, BTreeSet::from_iter(chunks.map(str::to_owned)))
    });
    assert!(
        late.len() < early.len() && late.is_disjoint(&early),
        "{early:?}, {late:?}"
    );
    let pruned = store.ok(&cluster, "backup prune s3://bucket/prod --keep 1");
    assert_eq!(pruned["removed"][0], first);
    let is_gone = |name: &&String| {
        store
            .request("GET", &format!("/prod/chunks/{name}"))
            .is_err()
    };
    assert_eq!(
        early.iter().filter(is_gone).count(),
        late.len(),
        "each chunk that has changed"
    );
    assert_eq!(store.whole(&cluster, "s3://bucket/prod"), [second]);
    store.request("GET", "/prod/chunks/0/1").unwrap();
}
