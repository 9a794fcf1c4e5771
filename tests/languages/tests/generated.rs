//! Generated clients read what machines write, and write what machines read.
//!
//! `generated/types.json` describes the plugin `probe`, which passes any JSON on, with every format in it.

use std::fs;

use coracle_it::Cluster;
use coracle_languages::Project;

use crate::repository::{blocks, read};
use crate::stubs::Place;

const TAGGED: &str = r#"[{"kind":"sent","at":"2030-01-02T03:04:05.678Z"},{"kind":"held","at":"2"},"2030-01-02T04:04:05.678+01:00",
    "0f8fad5b-d9cb-469f-a165-70867728950e","open","newer"]"#;

/// The imports that the manual's machine leaves out.
const IMPORTS: &str = "from dataclasses import dataclass\nfrom datetime import datetime, timedelta\nfrom decimal import Decimal\n\
    from enum import Enum\nfrom uuid import UUID\nfrom coracle import command, machine, query\n";

/// Prints the machine's schema, which is a minute faster than building a plugin.
const DESCRIBE: &str =
    "import coracle.host\ncoracle.host.methods = object()\nprint(Machine().schema.decode())\n";

/// The first block of a language in a section of the manual's page.
fn example(section: &str, fence: &str) -> String {
    let page = read("docs/authors/generated-clients.md");
    let section = page.split("\n## ").find(|text| text.starts_with(section));
    let block = blocks(section.expect("a section")).find(|block| block.kind == fence);
    block.expect("an example").text.to_owned()
}

/// `file` gives the path of a generated file, and `ending` is that of the language's sources.
fn works(language: &str, ending: &str, client: &'static str, file: fn(&str) -> String) {
    let Some(project) = Project::new("queue", language, "queue") else {
        return;
    };
    let cluster = Cluster::start(1);
    cluster.create_fsm("probe", "probe", &[]);
    let folder = project.folder().join("client");
    let place = Place {
        cluster: &cluster,
        folder,
        client,
    };
    let write = |name: &str, text: &str| {
        let path = place.folder.join(name);
        fs::create_dir_all(path.parent().expect("a folder")).expect("it can be made");
        fs::write(path, text).expect("it can be written");
    };
    let sample = |name: &str| read(&format!("tests/languages/generated/{name}"));
    for (topic, data) in [
        ("all", &*sample("all.json")),
        ("all/tagged", TAGGED),
        ("other", "1"),
    ] {
        cluster.coracle_ok(&[
            "call",
            "probe",
            "emit",
            &format!("topic={topic}"),
            &format!("data:={data}"),
        ]);
    }

    let machine = example("# Generated", "python");
    write("../described.py", &format!("{IMPORTS}{machine}{DESCRIBE}"));
    place.run("PYTHONPATH=$ROOT/guest-sdk/python python3 ../described.py > ../shop.json");
    let (types, odd) = (
        "$ROOT/tests/languages/generated/types.json",
        "$ROOT/host/crates/stubs/tests/shop.json",
    );
    for (fsm, schema) in [("probe", types), ("shop", "../shop.json"), ("odd", odd)] {
        // Out of the way of gofmt, which would change the quotation marks in their comments.
        let folder = if schema == odd { "names/" } else { "" };
        place.run(&format!(
            "coracle client {fsm} --lang {language} --schema {schema} --out {folder}{}",
            file(fsm)
        ));
    }
    write(
        &format!("client.{ending}"),
        &sample(&format!("use.{ending}.txt")),
    );
    let (section, fence) = match ending {
        "py" => ("Python", "python"),
        "ts" => ("TypeScript", "ts"),
        _ => ("Go", "go"),
    };
    write(
        &file("manual"),
        &example(section, fence).replace("example/shop", "client/shop"),
    );
    place.build(language);
    place.ask("");
}

#[test]
fn in_python() {
    works("python", "py", "python3 client.py", |name| {
        format!("{name}.py")
    });
}

#[test]
fn in_typescript() {
    works(
        "typescript",
        "ts",
        "TZ=Asia/Tokyo node target/client.js",
        |name| format!("{name}.ts"),
    );
}

#[test]
fn in_go() {
    works("go", "go", "./client", |name| format!("{name}/{name}.go"));
}
