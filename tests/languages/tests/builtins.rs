//! Tests that a language's built-in features work in a plugin, or fail with a clear error.

use std::fs;
use std::path::Path;
use std::process::Command;

use coracle_languages::{Project, succeed};
use coracle_node::server::author_options;
use coracle_runtime::Engine;

use crate::bare::{Bare, compiled};

#[test]
fn typescript_has_clones_urls_encoders_and_dates_in_schemas() {
    let Some(project) = Project::new("visits", "typescript", "counter") else {
        return;
    };
    let folder = project.folder();
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("builtins/main.ts");
    fs::copy(source, folder.join("main.ts")).expect("a copy");
    // The build has no use for tests, and they may lack their packages.
    fs::create_dir_all(folder.join("checks")).expect("a folder");
    fs::write(
        folder.join("checks/visit.ts"),
        "import { test } from 'vitest';\ntest(5);",
    )
    .expect("a file");
    let mut npm = Command::new("npm");
    npm.args(["install", "--prefer-offline", "zod@4"]);
    succeed(npm.current_dir(&folder).output().expect("npm runs"));
    let engine = Engine::new(author_options()).expect("an engine");
    let plugin = compiled(&engine, &project);

    let mut fsm = Bare::start(&engine, &plugin, None);
    fsm.apply(&[r#"visit {"page":"../c d","at":"2030-01-31T00:00:00Z","length":"abc"}"#.into()]);
    let mut fsm = Bare::start(&engine, &plugin, Some(&fsm.export()));
    assert_eq!(
        fsm.query("last"),
        r#"["https://xn--bcher-kva.example/c%20d?by=x","1/31/2030","1,234.5",["a","B"]]"#
    );
    let years = r#"years {"byId":{"7":{"at":@}},"byDay":[[@,1]],"stays":[{"at":@}],"end":{"kind":"time","n":1,"at":@}}"#;
    let years = years.replace('@', r#""2030-01-31T00:00:00Z""#);
    assert_eq!(fsm.query(&years), "[2030,2030,2030,2030]");
    assert_eq!(fsm.query("local"), r#""1/1/1970, 9:00:00 AM""#);
    let schema = fsm.schema();
    let result = &schema
        .methods
        .iter()
        .find(|method| method.name == "visit")
        .expect("a method")
        .result;
    assert_eq!(
        result.to_string(),
        "{at: string, length: any, page: string}"
    );
    assert_eq!(result.properties["at"].format.as_deref(), Some("date-time"));
}

#[test]
fn go_knows_time_zones() {
    let Some(project) = Project::new("zones", "go", "counter") else {
        return;
    };
    project.edit(
        "main.go",
        "import \"errors\"",
        "import \"errors\"\nimport \"time\"",
    );
    project.edit(
        "main.go",
        "(int, error) { return c.Total, nil }",
        r#"(string, error) { zone, err := time.LoadLocation("Asia/Tokyo"); return time.Unix(0, 0).In(zone).Format(time.Kitchen), err }"#,
    );
    let engine = Engine::new(author_options()).expect("an engine");
    let plugin = compiled(&engine, &project);
    assert_eq!(Bare::start(&engine, &plugin, None).query(""), "9:00AM");
}
