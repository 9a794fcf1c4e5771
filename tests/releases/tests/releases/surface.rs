//! Today's binary has every command, flag, route, setting and metric of the last release, except for approved breaks.
//!
//! `surface.py` wrote the lists.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use coracle_client::DigestHex;
use coracle_it::release::{LAST, V0_2_0, V0_3_0, V0_4_0, approved_breaks, unapproved};
use coracle_it::{Cluster, binary, eventually};
use coracle_releases::http::ask;
use coracle_releases::kept;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

fn list(release: &str, name: &str) -> Vec<String> {
    let text = fs::read_to_string(kept(release).join(name)).unwrap();
    assert!(text.lines().count() > 40, "{release}/{name} is cut");
    text.lines().map(str::to_owned).collect()
}

/// Returns the unapproved lines of the last release for which `is_there` does not hold.
fn gone(name: &str, is_there: impl Fn(&str) -> bool) -> Vec<String> {
    let lines = list(LAST, name).into_iter();
    unapproved(name, lines.filter(|line| !is_there(line)))
}

/// Only the parser is asked: `--help` ends a command before it does anything.
fn help(command: &str, more: &[&str]) -> Output {
    let mut program = Command::new(binary());
    program.args(command.split_whitespace()).args(more);
    program.arg("--help").output().unwrap()
}

#[test]
fn every_command_flag_and_variable_is_still_understood() {
    let is_there = |line: &str| {
        let (command, offered) = line.split_once(':').unwrap();
        match offered.split_whitespace().collect::<Vec<_>>()[..] {
            [flag, "VALUE"] => {
                let parsed = help(command, &[flag, "1"]);
                // A flag without a value would leave the 1 to an argument, and show the help here.
                let lacking = help(command, &[flag]);
                let refuses =
                    |output: &Output, why| String::from_utf8_lossy(&output.stderr).contains(why);
                (parsed.status.success() || refuses(&parsed, "invalid value"))
                    && !lacking.status.success()
            }
            [flag] if flag.starts_with('-') => help(command, &[flag]).status.success(),
            // Without a variable it is the command itself, which `snapshot` would take for an fsm.
            ref variable => {
                let page = String::from_utf8(help(command, &[]).stdout).unwrap();
                page.contains(&format!("Usage: coracle {command}"))
                    && variable.iter().all(|name| page.contains(name))
            }
        }
    };
    assert_eq!(gone("commands.txt", is_there), [""; 0]);
}

#[test]
fn every_route_and_every_field_of_a_body_is_still_there() {
    let cluster = Cluster::start(1);
    let node = cluster.http(1);
    let description = ask(node, "GET /openapi.json", &[], b"").json();
    // The router takes the last word of these paths for a parameter, whose pattern says which words there are.
    let takes = |template: &str, word: &str| {
        let parameters = &description["paths"][template]["post"]["parameters"];
        let patterns = parameters.as_array().unwrap().iter();
        let mut patterns = patterns.filter_map(|parameter| parameter["schema"]["pattern"].as_str());
        patterns.any(|pattern| pattern.split(['(', '|', ')']).any(|choice| choice == word))
    };
    let is_there = |line: &str| {
        let (path, method) = line.split_once(' ').unwrap();
        let asked = format!("OPTIONS {}", path.replace(['{', '}'], ""));
        let answer = ask(node, &asked, &[], b"");
        let allowed = answer.header("allow").unwrap_or_default();
        let has_word = match path.rsplit_once('/').unwrap() {
            _ if description["paths"][path].is_object() => true,
            ("/v1/leader", word) => takes("/v1/leader/{action}", word),
            ("/v1/members/{node}", word) => takes("/v1/members/{node}/{operation}", word),
            _ => true,
        };
        has_word && allowed.split(',').any(|verb| verb == method)
    };
    assert_eq!(gone("routes.txt", is_there), [""; 0]);

    let has_field = |line: &str| {
        let (body, field) = line.split_once('.').unwrap();
        !description["components"]["schemas"][body]["properties"][field].is_null()
    };
    assert_eq!(gone("fields.txt", has_field), [""; 0]);
}

#[test]
fn a_node_starts_with_every_setting_and_those_that_were_hot_still_are() {
    let approved = approved_breaks("settings.txt");
    let mut lines = list(LAST, "settings.txt");
    lines.retain(|line| !approved.contains(line));
    let settings: Vec<Vec<&str>> = lines.iter().map(|line| line.split(' ').collect()).collect();
    let mut cluster = Cluster::init(1);
    let mut file = fs::read_to_string(cluster.config(1)).unwrap();
    for setting in settings.iter().filter(|setting| setting[1] != "own") {
        file = with_setting(&file, setting[0], setting[1]);
    }
    fs::write(cluster.config(1), file).unwrap();
    cluster.start_node(1);
    cluster.wait_for_leader();

    let shown = ask(cluster.http(1), "GET /v1/config", &[], b"").json();

    for setting in settings {
        let (key, value) = (setting[0], setting[1]);
        let mut all = shown["settings"].as_array().unwrap().iter();
        let today = all.find(|setting| setting["key"] == key);
        let today = today.unwrap_or_else(|| panic!("{key} is gone"));
        assert!(today["hot"] == true || setting.len() == 2, "{key} was hot");
        // A path is shown with the directory of the file.
        if value != "own" && key != "tls.ca_key" {
            let value: Value = serde_json::from_str(value).unwrap();
            assert_eq!(today["value"], value, "{key}");
        }
    }
}

/// A configuration with one more line in the right section.
fn with_setting(file: &str, key: &str, value: &str) -> String {
    let Some((section, name)) = key.split_once('.') else {
        return format!("{key} = {value}\n{file}");
    };
    let head = format!("\n[{section}]\n");
    let begun = format!("{head}{name} = {value}\n");
    match file.contains(&head) {
        true => file.replace(&head, &begun),
        false => format!("{file}{begun}"),
    }
}

#[test]
fn every_metric_is_still_there_with_its_type_and_its_labels() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    for command in ["apply kv put a 1", "query kv get a", "snapshot take kv"] {
        cluster.coracle_ok(&command.split(' ').collect::<Vec<_>>());
    }
    // This metric appears only after a node has failed to reach a peer.
    cluster.stop(3);
    eventually("all metrics", || {
        let of = |id| ask(cluster.http(id), "GET /metrics", &[], b"").text();
        let text = of(1) + &of(2);
        let is_there = |line: &str| {
            let words: Vec<&str> = line.split(' ').collect();
            let (name, kind, labels) = (words[0], words[1], &words[2..]);
            let mut samples = text.lines().filter(|line| line.starts_with(name));
            text.contains(&format!("# TYPE {name} {kind}\n"))
                && samples.any(|sample| {
                    labels
                        .iter()
                        .all(|label| sample.contains(&format!("{label}=\"")))
                })
        };
        let gone = gone("metrics.txt", is_there);
        gone.is_empty().then_some(()).ok_or(gone.join("; "))
    });
}

#[test]
fn the_golden_files_of_a_release_never_change() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut changed = ["944e5cb", V0_2_0, V0_3_0, V0_4_0]
        .map(|release| list(release, "golden.sha256"))
        .concat();
    changed.retain(|line| {
        let (digest, path) = line.split_once("  ").unwrap();
        let found = fs::read(root.join(path));
        !found.is_ok_and(|bytes| DigestHex(Sha256::digest(bytes).into()).to_string() == digest)
    });
    assert_eq!(changed, [""; 0], "what is new gets a file of its own");
}

#[test]
fn every_approved_break_names_a_list_and_an_item_of_the_last_release() {
    let file = kept(LAST).with_file_name("approved-breaks.txt");
    let text = fs::read_to_string(file).unwrap();
    let is_known = |line: &str| match line.split_once(" | ") {
        // These items are in git, and their own tests look them up.
        Some(("cases" | "templates", _)) => true,
        Some((name @ "json-output.txt", item)) => {
            let (command, field) = item.split_once(" => ").unwrap_or_default();
            let lines = list(LAST, name);
            let has = |wanted| lines.iter().any(|line| line.get(2..) == Some(wanted));
            has(command) && has(field)
        }
        Some((name, item)) => list(LAST, name).iter().any(|line| line == item),
        None => line.is_empty(),
    };
    let entries = text.lines().filter(|line| !line.starts_with('#'));
    let unknown: Vec<_> = entries.filter(|line| !is_known(line)).collect();
    assert_eq!(unknown, [""; 0]);
}
