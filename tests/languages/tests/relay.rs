//! Upgrades one running fsm through plugins in all languages.

use std::time::Duration;

use coracle_it::{Cluster, Load};
use coracle_languages::{LANGUAGES, Project};

/// The script of `kv` is the suite of conformance: one file for all SDKs, with the bytes of each answer, refusal and
/// snapshot.
fn conforming(language: &str) -> Option<Project> {
    let project = Project::new("kv", language, "kv")?;
    let tested = project.coracle(&["test"]);
    assert!(tested.status.success(), "{language}: {tested:?}");
    assert!(!project.imports("store"), "{language}");
    Some(project)
}

#[test]
fn all_sdks_conform_and_carry_one_state_under_load() {
    let projects = LANGUAGES.map(|language| (language, conforming(language)));
    let built = projects.iter().filter_map(|(language, project)| {
        let component = project.as_ref()?.component();
        Some((*language, component.display().to_string()))
    });
    let built: Vec<_> = built.collect();
    let (first, rest) = built.split_first().expect("there is at least Rust");
    let mut cluster = Cluster::start(3);
    cluster.coracle_ok(&["fsm", "create", "kv", &first.1]);
    // Every key that is written is read again in the end.
    let load = Load::start_calm(&cluster, "kv", Duration::from_millis(100));
    load.wait_for(30);

    for (language, component) in rest {
        cluster.coracle_ok(&["apply", "kv", "put", "before", language]);
        cluster.coracle_ok(&["upgrade", "kv", component]);
        load.wait_for(15);
        // From here on n3 runs an image that it has loaded, and the others go on with their instances.
        cluster
            .run(cluster.client_of(&[3]).snapshot("kv"))
            .expect("a snapshot");
        cluster.kill(3);
        cluster.start_node(3);
        load.wait_for(15);
        let listed = cluster.run(cluster.client_of(&[3]).snapshots("kv"));
        let newest = listed.expect("a list").snapshots.pop();
        assert!(
            newest.is_some_and(|snapshot| snapshot.image_only),
            "{language} is not imaged"
        );
        let carried = cluster.coracle_ok(&["query", "kv", "get", "before"]);
        assert_eq!(carried.trim_end(), *language);
        load.pause();
        cluster.converged_chain("kv");
        load.resume();
        println!("{language} has taken over");
    }

    load.check(&cluster);
}
