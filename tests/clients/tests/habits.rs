//! Tests language-specific behaviour, such as forks, event loops and signals. Each program has its own assertions.

use coracle_it::Cluster;

use crate::installed::{Language, succeed};
use crate::nodes;

fn passes_in(language: Language, name: &str) {
    if language.is_here() {
        let cluster = Cluster::start(3);
        nodes::select_context(&cluster);
        cluster.create_fsm("probe", "probe", &[]);
        let mut program = language.program(name);
        program.args([coracle_it::TOKEN, cluster.http(1)]);
        succeed(nodes::in_context(&cluster, &mut program));
    }
}

#[test]
fn python() {
    passes_in(Language::Python, "habits");
}

#[test]
fn python_batches_queries() {
    if Language::Python.is_here() {
        succeed(&mut Language::Python.program("batches"));
    }
}

#[test]
fn python_however_it_is_run() {
    passes_in(Language::Python, "programs");
}

#[test]
fn typescript() {
    passes_in(Language::TypeScript, "habits");
}

#[test]
fn go() {
    passes_in(Language::Go, "habits");
}
