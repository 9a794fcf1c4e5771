//! The client of `docs/authors/rust-example.md` prints what the page says.

use std::process::Command;

use coracle_it::Cluster;

use crate::installed::succeed;

#[test]
fn the_client_of_the_manual_prints_what_its_page_shows() {
    let page = include_str!("../../../docs/authors/rust-example.md");
    let source = include_str!("../rust/example.rs");
    let (_, listing) = source.split_once("\n\n").expect("a head");
    assert!(page.contains(&format!("```rust\n{listing}```")));

    let cluster = Cluster::start(1);
    cluster.create_fsm("locks", "lock", &[]);
    let ours = cluster.command(&[]);
    let variables = ours
        .get_envs()
        .filter_map(|(name, value)| Some((name, value?)));
    let mut client = Command::new(env!("CARGO_BIN_EXE_coracle-clients-example"));
    let printed = succeed(client.envs(variables));
    let shown = format!("$ cargo run\n{printed}```");
    assert!(page.contains(&shown), "{printed}");
}
