//! Tests that cached compiled functions are reused for the same tenant's plugins only.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use coracle_it::Cluster;

use super::{Tenant, said};
use crate::discards::variant;

/// Smaller plugins are compiled whole each time.
const PADDING: usize = 1 << 20;

/// The length of the MAC at the start of a file of compiled code.
const MAC_BYTES: usize = 32;

fn files(folder: &Path, extension: &str) -> BTreeSet<PathBuf> {
    let paths = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let has_it = |path: &PathBuf| path.extension() == Some(extension.as_ref());
    paths.filter(has_it).collect()
}

/// The different machine codes of the plugins in a directory.
fn codes(folder: &Path) -> BTreeSet<Vec<u8>> {
    let code = |path| fs::read(path).unwrap().split_off(MAC_BYTES);
    files(folder, "aot").iter().map(code).collect()
}

/// Whether a compilation takes functions from a pack. New packs prove nothing: the engine's keys vary a little.
fn is_used(pack: &Path, compile: impl FnOnce()) -> bool {
    let file = fs::File::open(pack).unwrap();
    let used = || file.metadata().unwrap().modified().unwrap();
    file.set_modified(SystemTime::now() - Duration::from_hours(1))
        .unwrap();
    let before = used();
    compile();
    used() != before
}

#[test]
fn a_node_reuses_functions_within_a_tenant_and_gets_the_same_code() {
    let mut cluster = Cluster::start(1);
    let folder = cluster.compiled();
    let [shop, bank] = ["shop", "bank"].map(|name| Tenant::create(&cluster, name, &[]).token);
    let upload = |cluster: &Cluster, token: &str, number| {
        let file = variant(cluster, "queue", number, PADDING);
        let mut upload = cluster.command(&["plugin", "add", file.to_str().unwrap()]);
        let output = upload.env("CORACLE_TOKEN", token).output().unwrap();
        assert!(output.status.success(), "{}", said(&output));
    };
    upload(&cluster, &shop, 1);
    let pack = files(&folder, "pack").pop_first().unwrap();

    cluster.kill(1);
    cluster.start_node(1);
    cluster.wait_for_leader();
    assert!(!is_used(&pack, || upload(&cluster, &bank, 2)));
    assert!(is_used(&pack, || upload(&cluster, &shop, 3)));

    let mut damaged = fs::read(&pack).unwrap();
    let half = damaged.len() / 2;
    damaged[..half]
        .iter_mut()
        .step_by(97)
        .for_each(|byte| *byte ^= 1);
    fs::write(pack, damaged).unwrap();
    upload(&cluster, &shop, 4);
    assert_eq!((files(&folder, "aot").len(), codes(&folder).len()), (4, 1));

    let packs = files(&folder, "pack");
    cluster.coracle_ok(&["tenant", "remove", "shop"]);
    let namesake = Tenant::create(&cluster, "shop", &[]).token;
    for (number, pack) in (5..).zip(&packs) {
        assert!(!is_used(pack, || upload(&cluster, &namesake, number)));
    }
}

#[test]
fn the_commands_of_a_user_share_a_cache_or_do_without() {
    let cluster = Cluster::init(1);
    let show = |cache: &Path, number| {
        let file = variant(&cluster, "queue", number, PADDING);
        let mut show = cluster.command(&["plugin", "show", file.to_str().unwrap()]);
        let output = show.env("CORACLE_CACHE", cache).output().unwrap();
        assert!(output.status.success(), "{}", said(&output));
    };
    let cache = cluster.folder().join("cache");
    let folder = cache.join("compiled");
    show(&cache, 1);
    let pack = files(&folder, "pack").pop_first().unwrap();
    assert!(is_used(&pack, || show(&cache, 2)));
    assert!(!is_used(&pack, || show(&cache, 2)), "it is kept whole");
    assert_eq!((files(&folder, "aot").len(), codes(&folder).len()), (2, 1));

    fs::set_permissions(&cache, fs::Permissions::from_mode(0o777)).unwrap();
    assert!(
        !is_used(&pack, || show(&cache, 3)),
        "others could replace its key"
    );
    show(cluster.config(1), 4);
}
