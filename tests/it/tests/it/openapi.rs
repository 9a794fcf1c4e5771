//! The description of the HTTP interface is true: a program that knows nothing else finds no request that it gets wrong.

use std::path::Path;
use std::process::Command;

use coracle_it::{Cluster, TOKEN};

/// Requests to each operation, for each of the ways in which they are made up.
const EXAMPLES: &str = "15";

#[test]
fn a_stranger_who_reads_the_description_meets_no_surprise() {
    if Command::new("schemathesis")
        .arg("--version")
        .output()
        .is_err()
    {
        coracle_it::skip("`pip install schemathesis` brings what reads the description");
        return;
    }
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    let allowed = Path::new(env!("CARGO_MANIFEST_DIR")).join("schemathesis.toml");
    let run = Command::new("schemathesis")
        .arg("--config-file")
        .arg(allowed)
        .arg("run")
        .arg(format!("{}/openapi.json", cluster.http(1)))
        .args(["-H", &format!("Authorization: Bearer {TOKEN}")])
        .args(["--max-examples", EXAMPLES, "--seed", "1"])
        .args(["--generation-deterministic", "--no-color"])
        .current_dir(cluster.folder())
        .output()
        .unwrap();
    assert!(
        run.status.success(),
        "{}{}",
        String::from_utf8_lossy(&run.stdout),
        String::from_utf8_lossy(&run.stderr)
    );
}
