//! Runs the examples in the README.

use std::path::PathBuf;

use coracle_it::{Cluster, binary};

fn page(path: &str) -> String {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .join(path);
    std::fs::read_to_string(path).unwrap()
}

/// The lines of the first block after `heading` that is fenced as `language`.
fn block(heading: &str, language: &str) -> Vec<String> {
    let readme = page("README.md");
    let after = readme
        .split_once(heading)
        .expect("README has this heading")
        .1;
    let fence = format!("```{language}\n");
    let block = after.split_once(&fence).expect("a block follows").1;
    let block = block.split_once("```").expect("the block ends").0;
    block.lines().map(str::to_owned).collect()
}

#[test]
fn the_first_steps_need_no_checkout() {
    let (first, operating) = (
        block("# Coracle", "console"),
        page("docs/operators/operating.md"),
    );
    assert!(first.iter().any(|line| line.starts_with("$ coracle demo")));
    for text in [first.concat(), operating, page("docs/authors/README.md")] {
        let found = ["xtask", "target/"]
            .into_iter()
            .find(|word| text.contains(word));
        assert_eq!(found, None, "{text}");
    }
}

#[test]
fn the_lines_of_the_demo_work() {
    let cluster = Cluster::init(1);
    let lines: Vec<String> = block("In the demo:", "text")
        .iter()
        .map(|line| line.trim_start_matches("> ").to_owned())
        .collect();
    assert!(lines.len() > 5, "{lines:?}");
    let script = cluster.folder().join("script");
    std::fs::write(&script, lines.join("\n")).unwrap();

    let output = std::process::Command::new(binary())
        .arg("demo")
        .arg("--exec")
        .arg(&script)
        .output()
        .unwrap();

    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

#[test]
fn the_lines_of_the_cluster_work() {
    let lines = block("## A cluster of real processes", "console");
    // `init` and `start` with the ports of this test instead of the default ones.
    let cluster = Cluster::start(3);
    let commands = lines
        .iter()
        .map(|line| line.strip_prefix("$ coracle ").unwrap());
    let others =
        commands.filter(|command| !command.starts_with("init") && !command.starts_with("start"));
    let printed: String = others
        .map(|command| cluster.coracle_ok(&command.split(' ').collect::<Vec<_>>()))
        .collect();
    assert!(
        printed.contains("healthy") && printed.contains("n3"),
        "{printed}"
    );
}
