//! The pages `docs/authors/*-example.md` show the template `lock` with its unit test, and their clients work.
//!
//! `kits` runs the unit tests, and `tests/clients` the client in Rust.

use std::fs;

use coracle_it::{Cluster, plugin};
use coracle_languages::Project;

use crate::repository::{Block, blocks, commands, read};
use crate::stubs::Place;

fn page(language: &str) -> String {
    read(&format!("docs/authors/{language}-example.md"))
}

/// Begins the project of a page, and finds in it the listings that come before the client.
fn project_of(page: &str, language: &str, files: &[&str]) -> Option<Project> {
    let new = format!("$ coracle new locks --lang {language} --template lock\n");
    assert!(page.contains(&new), "{new}");
    let project = Project::new("locks", language, "lock")?;
    let (head, _) = page.split_once("## Its client").expect("a heading");
    let listings = Vec::from_iter(blocks(head).filter(|block| block.kind != "console"));
    assert_eq!(listings.len(), files.len());
    for (Block { text, .. }, file) in listings.into_iter().zip(files) {
        let made = fs::read_to_string(project.folder().join(file)).expect(file);
        assert!(made.ends_with(text), "{file} is not the page's: {made}");
        assert!(head.contains(&format!("`{file}`")), "{file}");
    }
    Some(project)
}

fn the_client_works(language: &str, files: &[&str]) {
    let page = page(language);
    let Some(project) = project_of(&page, language, files) else {
        return;
    };
    let (_, section) = page.split_once("## Its client").expect("a heading");
    let [create, client, run] = Vec::from_iter(blocks(section))[..] else {
        panic!("want commands, a client and commands");
    };
    let cluster = Cluster::start(1);
    let place = |folder| Place {
        cluster: &cluster,
        folder,
        client: "",
    };
    // It is the same machine as in each language, and `templates` builds those.
    fs::copy(plugin("lock"), project.component()).expect("a copy");
    let lines = commands(create.text).map(|(line, _)| line);
    let lines = Vec::from_iter(lines.filter(|line| *line != "coracle build"));
    place(project.folder()).run(&lines.join("\n"));

    let place = place(project.folder().join("client"));
    let file = place.folder.join(client.file());
    fs::create_dir_all(file.parent().expect("a folder")).expect("it can be made");
    fs::write(file, client.text).expect("it can be written");
    // This stands for the commands that install the library and compile.
    place.build(language);
    let (line, shown) = commands(run.text).last().expect("a command");
    assert_eq!(Vec::from_iter(place.run(line).lines()), shown);
}

#[test]
fn in_python() {
    the_client_works("python", &["tests/test_main.py"]);
}

#[test]
fn in_typescript() {
    the_client_works("typescript", &["main.ts", "test/main.test.ts"]);
}

#[test]
fn in_go() {
    the_client_works("go", &["main_test.go"]);
}

#[test]
fn in_rust() {
    project_of(&page("rust"), "rust", &["src/lib.rs"]);
}
