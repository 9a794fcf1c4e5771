//! What only one language has, such as forks, event loops and signals. Each program asserts by itself.

use coracle_it::Cluster;

use crate::installed::{Language, succeed};
use crate::nodes;

fn passes_in(language: Language) {
    if language.is_here() {
        let cluster = Cluster::start(3);
        nodes::select_context(&cluster);
        cluster.create_fsm("probe", "probe", &[]);
        let mut program = language.program("habits");
        program.args([coracle_it::TOKEN, cluster.http(1)]);
        succeed(nodes::in_context(&cluster, &mut program));
    }
}

#[test]
fn python() {
    passes_in(Language::Python);
}

#[test]
fn typescript() {
    passes_in(Language::TypeScript);
}

#[test]
fn go() {
    passes_in(Language::Go);
}
