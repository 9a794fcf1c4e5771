//! The alert rules for Prometheus.

use std::path::{Path, PathBuf};
use std::process::Command;

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .join(name)
}

fn read(name: &str) -> String {
    std::fs::read_to_string(path(name)).unwrap()
}

/// Returns the name and the text of each rule.
fn rules() -> Vec<(String, String)> {
    let text = read("packaging/prometheus/alerts.yml");
    let rules = text
        .split("- alert: ")
        .skip(1)
        .map(|rule| rule.split_once('\n').unwrap());
    let rules: Vec<_> = rules
        .map(|(name, rule)| (name.into(), rule.into()))
        .collect();
    assert!(!rules.is_empty());
    rules
}

/// A test of the host keeps that page equal to what a node registers.
#[test]
fn each_metric_of_a_rule_exists() {
    let (page, rules) = (read("docs/reference/metrics.md"), rules());
    let words = rules.iter().flat_map(|(_, rule)| {
        rule.split(|character: char| !character.is_alphanumeric() && character != '_')
    });
    let names = words
        .filter(|word| word.starts_with("coracle_"))
        .map(|name| name.trim_end_matches("_bucket"));
    let is_listed = |name: &str| {
        ["`", "{"]
            .iter()
            .any(|end| page.contains(&format!("| `{name}{end}")))
    };
    let unknown: Vec<_> = names.filter(|name| !is_listed(name)).collect();
    assert!(
        unknown.is_empty(),
        "docs/reference/metrics.md lacks {unknown:?}"
    );
}

#[test]
fn each_rule_has_a_remedy_and_a_test() {
    let page = read("docs/operators/alerts.md").to_lowercase();
    let tests = read("packaging/prometheus/alerts.test.yml");
    for (name, rule) in rules() {
        let (_, link) = rule
            .split_once("runbook_url: docs/operators/alerts.md#")
            .expect(&name);
        let heading = link.lines().next().unwrap().replace('-', " ");
        assert!(page.contains(&format!("\n## {heading}\n")), "{name}");
        assert!(tests.contains(&format!("alertname={name:?}")), "{name}");
    }
}

#[test]
fn promtool_passes_the_rules_and_their_tests() {
    for arguments in [
        ["check", "rules", "alerts.yml"],
        ["test", "rules", "alerts.test.yml"],
    ] {
        let mut promtool = Command::new("promtool");
        promtool
            .args(arguments)
            .current_dir(path("packaging/prometheus"));
        let Ok(ended) = promtool.status() else {
            return coracle_it::skip("there is no promtool here");
        };
        assert!(ended.success(), "promtool {arguments:?}");
    }
}
