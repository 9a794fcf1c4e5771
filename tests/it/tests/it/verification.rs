//! Tests that the host detects states that do not restore correctly: before an export or upgrade, and in the
//! background.

use std::path::Path;

use coracle_client::{Code, EventFilter, EventKind};
use coracle_hostile::{Case, component, forgetful_notebook, notebook};
use coracle_it::{Cluster, eventually};
use serde_json::Value;

/// Checks in the background come as soon as they can.
const OFTEN: &str = "[snapshot]\ncheck_interval_ms = 1";

/// Runs a CLI command, in which `@name` is a file. Returns the exit code, and all that was printed.
fn run(cluster: &Cluster, line: &str) -> (i32, String) {
    let file = |word: &str| match word.strip_prefix('@') {
        Some(name) => cluster.folder().join(name).display().to_string(),
        None => word.to_owned(),
    };
    let words: Vec<_> = line.split(' ').map(file).collect();
    let output = cluster.coracle(&words.iter().map(String::as_str).collect::<Vec<_>>());
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code().unwrap(), said)
}

#[track_caller]
fn expect(cluster: &Cluster, line: &str, code: i32, words: &str) {
    let (ended, said) = run(cluster, line);
    assert!(
        ended == code && said.contains(words),
        "{line}: {ended}: {said}"
    );
}

fn build(cluster: &Cluster, name: &str, text: &str) {
    std::fs::write(cluster.folder().join(name), component(text)).unwrap();
}

/// The fsm `n` runs the plugin `@notebook`.
fn with_notebook(nodes: u64, settings: &str) -> Cluster {
    let cluster = Cluster::start_with(nodes, settings);
    build(&cluster, "notebook", &notebook());
    expect(&cluster, "fsm create n @notebook", 0, "");
    cluster
}

fn note(cluster: &Cluster, state: &str) {
    cluster.coracle_ok(&["apply", "n", state]);
}

/// The sum over all nodes.
fn metric(cluster: &Cluster, series: &str) -> u64 {
    let of = |node| {
        let text = cluster.run(cluster.client_of(&[node]).metrics()).unwrap();
        let value = text.lines().find_map(|line| line.strip_prefix(series));
        value.map_or(0, |value| value.trim().parse().unwrap())
    };
    cluster.ids().into_iter().map(of).sum()
}

fn wait_for_metric(cluster: &Cluster, series: &str, wanted: u64) {
    eventually(series, || match metric(cluster, series) {
        value if value == wanted => Ok(()),
        value => Err(format!("it is {value}")),
    });
}

#[test]
fn a_backup_is_verified_only_if_it_restores_and_force_saves_it_all_the_same() {
    let cluster = with_notebook(1, "");
    note(&cluster, r#"{"left":6}"#);
    expect(&cluster, "snapshot save n @good", 0, ", verified\n");
    expect(&cluster, "snapshot save n @again --last", 0, ", verified\n");

    for (state, file, words) in [
        ("!", "unreadable", "restore failed: refused"),
        (
            r#"{"stock":[{"left":7}]}"#,
            "changed",
            "`/stock/0/left` differs",
        ),
    ] {
        note(&cluster, state);
        let before = cluster.converged_chain("n");
        let save = format!("snapshot save n @{file}");
        expect(&cluster, &save, 9, words);
        let refused = cluster.run(cluster.client().export("n")).unwrap_err();
        assert_eq!(refused.code(), Some(Code::RestoreFailed));
        assert_eq!(cluster.converged_chain("n"), before);
        assert!(!Path::exists(&cluster.folder().join(file)));

        expect(&cluster, &format!("{save} --force"), 0, "not verified");
        // The snapshot now exists, but must still fail verification.
        expect(&cluster, &format!("{save}2"), 9, words);
        expect(
            &cluster,
            &format!("{save}2 --last --force"),
            0,
            "not verified",
        );
    }
}

#[test]
fn an_upgrade_that_would_fail_or_change_the_state_never_enters_the_log() {
    let cluster = with_notebook(3, "");
    for (state, words) in [
        ("#", "snapshot failed: refused"),
        ("!", "restore failed: refused"),
        (r#"{"left":7}"#, "`/left` differs"),
    ] {
        note(&cluster, state);
        let before = cluster.converged_chain("n");
        for node in cluster.ids() {
            let upgrade = format!("upgrade n @notebook --endpoint {}", cluster.http(node));
            expect(&cluster, &upgrade, 9, words);
        }
        assert_eq!(cluster.converged_chain("n"), before);
    }
    expect(&cluster, "upgrade n @notebook --force", 0, "not verified");
    let upgraded = run(&cluster, "upgrade n @notebook -o json").1;
    let upgraded: Value = serde_json::from_str(&upgraded).unwrap();
    assert_eq!(upgraded["verification"]["verified"], true, "{upgraded}");
}

#[test]
fn a_node_that_does_not_run_the_fsm_leaves_its_upgrade_to_one_that_can_rehearse_it() {
    let cluster = with_notebook(3, "");
    note(&cluster, r#"{"left":7}"#);
    expect(&cluster, "fsm place n --node n2,n3", 0, "");
    eventually("n1 to give it up", || match cluster.fsm_status(1, "n")? {
        status if status.chain.is_empty() => Ok(()),
        status => Err(status.state.to_string()),
    });

    expect(&cluster, "upgrade n @notebook", 9, "`/left` differs");
    let forced = format!("upgrade n @notebook --force --endpoint {}", cluster.http(1));
    expect(&cluster, &forced, 0, "not verified");
}

#[test]
fn other_bytes_and_an_fsm_without_images_are_not_verified_and_go_ahead() {
    let cluster = with_notebook(1, "");
    note(&cluster, "7 is no JSON");
    let other_bytes =
        "not verified: the state is restored, but saving it again produces different bytes";
    expect(&cluster, "snapshot save n @bytes", 0, other_bytes);
    expect(&cluster, "upgrade n @notebook", 0, other_bytes);
    expect(&cluster, "snapshot take n", 0, "");
    let only_image = "not verified: the snapshot has only an image";
    expect(&cluster, "snapshot save n @image --last", 0, only_image);

    build(
        &cluster,
        "logical",
        &Case::new("", notebook()).logical().text,
    );
    expect(&cluster, "fsm create l @logical", 0, "");
    let no_images = "not verified: the fsm has no images";
    expect(&cluster, "snapshot save l @new", 0, no_images);
    expect(&cluster, "snapshot save l @last --last", 0, no_images);
    expect(&cluster, "upgrade l @logical", 0, no_images);
}

#[test]
fn a_node_without_the_memory_for_a_check_locks_nobody_in() {
    // An imaged instance of 16 MiB counts twice, and so does the one that restores.
    let cluster = Cluster::start_with(1, "[limits]\nguest_memory_bytes = 60000000");
    let large = notebook().replace(r#""memory") 2)"#, r#""memory") 256)"#);
    build(&cluster, "large", &large);
    expect(
        &cluster,
        "fsm create n @large --limit memory_bytes=20000000",
        0,
        "",
    );
    note(&cluster, "{}");

    expect(
        &cluster,
        "upgrade n @large",
        0,
        "not verified: the guests of this node",
    );
}

#[test]
fn a_replay_fails_and_an_upgrade_warns_if_the_new_build_ignores_a_field() {
    let cluster = with_notebook(1, "");
    build(&cluster, "forgetful", &forgetful_notebook());
    note(&cluster, r#"{"items":[1]}"#);
    expect(&cluster, "snapshot save n @saved", 0, "");

    let ignored = "`/items` is silently ignored";
    for source in ["n", "@saved"] {
        expect(
            &cluster,
            &format!("replay {source} --plugin @notebook"),
            0,
            "",
        );
        expect(
            &cluster,
            &format!("replay {source} --plugin @forgetful"),
            1,
            ignored,
        );
    }
    note(&cluster, r#"{"items":[7]}"#);
    expect(
        &cluster,
        "replay n --plugin @notebook",
        1,
        "`/items/0` differs",
    );
    expect(&cluster, "upgrade n @forgetful", 0, ignored);
}

#[test]
fn an_fsm_that_cannot_be_exported_any_more_says_so_until_it_is_mended() {
    let cluster = with_notebook(3, OFTEN);
    let filter = EventFilter {
        kinds: [EventKind::Fsm].into(),
        fsm: Some("n".into()),
    };
    cluster.converged_chain("n");
    let leader = cluster.client_of(&[cluster.wait_for_fsm_leader("n")]);
    let mut events = cluster.run(leader.events(&filter, None)).unwrap();
    let mut next = || cluster.run(events.next_exact()).unwrap().unwrap();
    let gauge = "coracle_fsm_unexportable{fsm=\"n\"}";

    note(&cluster, "#");
    let before = cluster.converged_chain("n");
    wait_for_metric(&cluster, gauge, 1);

    let event = next();
    assert_eq!(event.word("/type"), Some("fsm_unexportable"));
    assert_eq!(event.json()["reason"], "`snapshot` refuses: refused");
    expect(&cluster, "status", 0, "warning: n cannot be exported");
    expect(&cluster, "status -o json", 0, "\"unexportable\"");
    assert_eq!(cluster.converged_chain("n"), before);

    note(&cluster, "{}");
    wait_for_metric(&cluster, gauge, 0);
    assert_eq!(next().word("/type"), Some("fsm_exportable"));
    assert!(!run(&cluster, "status").1.contains("warning"));
}

#[test]
fn a_check_in_the_background_is_on_the_quota_of_its_tenant() {
    let cluster = Cluster::start_with(1, OFTEN);
    build(&cluster, "notebook", &notebook());
    for line in [
        "tenant create poor",
        "tenant create rich",
        "fsm create poor/n @notebook",
        "fsm create rich/n @notebook",
        // A single command exhausts this quota.
        "tenant quota poor fuel_per_second=1",
        "apply poor/n #",
        "apply rich/n #",
    ] {
        expect(&cluster, line, 0, "");
    }
    wait_for_metric(&cluster, "coracle_fsm_unexportable{fsm=\"rich/n\"}", 1);
    assert_eq!(
        metric(&cluster, "coracle_fsm_unexportable{fsm=\"poor/n\"}"),
        0
    );

    let fuel = "coracle_tenant_fuel_total{tenant=\"rich\"}";
    let before = metric(&cluster, fuel);
    expect(&cluster, "snapshot save rich/n @file", 9, "");
    assert!(metric(&cluster, fuel) > before);
}
