//! The blocks of `docs/authors/clients.md` and `docs/authors/rust-client.md` work as they are written.
//!
//! A frame in `tests/clients/manual` has a line `BLOCK` for each block of its language, and checks between them.

use std::fs;
use std::process::Command;

use coracle_it::{Cluster, eventually, plugin};

use crate::installed::{Language, package, succeed};
use crate::nodes::{self, Process};

const PAGE: &str = include_str!("../../../docs/authors/clients.md");
const RUST_PAGE: &str = include_str!("../../../docs/authors/rust-client.md");

fn blocks(page: &'static str, language: &str) -> Vec<&'static str> {
    let fence = format!("{language}\n");
    let all = page.split("```").skip(1).step_by(2);
    all.filter_map(|block| block.strip_prefix(fence.as_str()))
        .collect()
}

/// Returns the language's program template with the manual's blocks inserted.
fn framed(language: &str) -> String {
    let path = format!("{}/manual/{language}.txt", env!("CARGO_MANIFEST_DIR"));
    let (mut blocks, mut lines) = (blocks(PAGE, language).into_iter(), Vec::new());
    for line in fs::read_to_string(&path).expect("a frame").lines() {
        match line.strip_suffix("BLOCK") {
            Some(indent) => {
                let block = blocks.next().expect("a block for each line `BLOCK`");
                lines.extend(block.lines().map(|line| format!("{indent}{line}")));
            }
            None => lines.push(line.to_owned()),
        }
    }
    assert_eq!(blocks.next(), None, "add a line `BLOCK` to {path}");
    lines.join("\n")
}

/// A node with the fsm and the files that the pages speak of.
fn example_cluster() -> Cluster {
    let cluster = Cluster::start(1);
    cluster.create_fsm("jobs", "queue", &[]);
    fs::copy(plugin("queue"), cluster.folder().join("room.wasm")).expect("a plugin");
    fs::copy(nodes::authority(&cluster), cluster.folder().join("ca.crt")).expect("an authority");
    cluster
}

/// Runs a program, and meanwhile pushes jobs for its watches.
fn passes(cluster: &Cluster, program: &mut Command) {
    nodes::in_context(cluster, program)
        .env("CORACLE_ENDPOINTS", cluster.http(1))
        .env("CORACLE_TOKEN", coracle_it::TOKEN)
        .current_dir(cluster.folder());
    let mut process = Process(program.spawn().expect("the program is there"));
    let status = eventually("the program to end", || {
        cluster.coracle_ok(&["call", "jobs", "push", "job=paint"]);
        let status = process.0.try_wait().expect("a child");
        status.ok_or_else(|| "it runs".to_owned())
    });
    assert!(status.success(), "{program:?}");
}

#[test]
fn python() {
    if Language::Python.is_here() {
        let (folder, cluster) = (Language::Python.folder(), example_cluster());
        let (hosts, ours) = (
            "https://db1:7401,https://db2:7401",
            nodes::https(&cluster, 1),
        );
        assert!(PAGE.contains(hosts), "point the page's hosts at this node");
        let source = framed("python").replace(hosts, &ours);
        fs::write(folder.join("manual.py"), source).unwrap();
        passes(&cluster, &mut Language::Python.program("manual"));
    }
}

#[test]
fn typescript() {
    if Language::TypeScript.is_here() {
        let (folder, cluster) = (Language::TypeScript.folder(), example_cluster());
        // That loop has no end.
        let body = "console.log(event.data);";
        let source = framed("ts").replace(body, &format!("{{ {body} break; }}"));
        fs::write(folder.join("manual.ts"), source).unwrap();
        let tsc = "node_modules/typescript/bin/tsc --ignoreConfig --strict --skipLibCheck \
            --module nodenext --types node manual.ts";
        succeed(
            Command::new("node")
                .args(tsc.split(' '))
                .current_dir(folder),
        );
        passes(&cluster, &mut Language::TypeScript.program("manual"));

        let required = folder.join("manual.cjs");
        fs::write(&required, framed("js")).unwrap();
        passes(&cluster, Command::new("node").arg(required));
    }
}

#[test]
fn go() {
    if Language::Go.is_here() {
        // The page leaves out `main`, and the checks of errors.
        let complete = |line: &str| {
            if line.starts_with("import coracle") {
                format!("{line}\nfunc main() {{\n")
            } else if line.contains("err = ") || line.contains("err := ") {
                format!("{line}\nmust(err)\n")
            } else {
                format!("{line}\n")
            }
        };
        let source: String = framed("go").lines().map(complete).collect();
        let folder = Language::Go.folder();
        fs::write(folder.join("manual.go"), source).unwrap();
        let mut build = Command::new("go");
        build.args(["build", "-o", "bin/manual", "manual.go"]);
        build.envs([("GOPROXY", "off"), ("CGO_ENABLED", "0")]);
        succeed(build.current_dir(folder));
        passes(&example_cluster(), &mut Language::Go.program("manual"));
    }
}

#[test]
fn rust() {
    let source = include_str!("../rust/manual.rs").replace("\n    ", "\n");
    for block in blocks(RUST_PAGE, "rust") {
        let block = block.replace("\"http://127.0.0.1:7401\"", "endpoint");
        assert!(source.contains(&block), "rust/manual.rs lacks:\n{block}");
    }
    let cluster = example_cluster();
    cluster.create_fsm("kv", "kv", &[]);
    let mut program = Command::new(env!("CARGO_BIN_EXE_coracle-clients-manual"));
    passes(&cluster, &mut program);
}

/// The two blocks for a shell are not run, since `installed` and the slice `sources` install the packages.
#[test]
fn the_only_other_blocks_install_the_packages_of_this_version() {
    for (page, run) in [(PAGE, "python ts js go"), (RUST_PAGE, "rust")] {
        let run = run
            .split(' ')
            .flat_map(|language| blocks(page, language))
            .count();
        let all = page.matches("```").count() / 2;
        assert_eq!(all, run + 1, "a block of the page is run by no test");
    }
    for file in [".whl", ".tgz", ".tar.gz"].map(package) {
        let name = file.file_name().unwrap().to_str().unwrap();
        assert!(blocks(PAGE, "sh")[0].contains(name), "{name}");
    }
    let name = concat!("coracle-client-", env!("CARGO_PKG_VERSION"), ".crate");
    assert!(blocks(RUST_PAGE, "sh")[0].contains(name), "{name}");
}
