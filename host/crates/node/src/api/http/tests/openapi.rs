//! The description of the interface.

use std::collections::BTreeSet;

use serde_json::Value;

use super::Server;
use crate::api::http::HttpLimits;

async fn described() -> Value {
    let server = Server::start(HttpLimits::default()).await;
    let answer = server.request("GET /openapi.json", &[], "").await;
    assert_eq!(answer.header("content-type"), Some("application/json"));
    serde_json::from_str(answer.body()).expect("json")
}

#[tokio::test]
async fn the_description_names_each_operation_once_and_what_it_refers_to_is_there() {
    let described = described().await;
    let paths = described["paths"].as_object().expect("paths");
    let operations = paths
        .values()
        .flat_map(|path| path.as_object().expect("methods").values());
    let mut names = BTreeSet::new();
    for operation in operations {
        let name = operation["operationId"].as_str().expect("a name");
        assert!(names.insert(name), "two operations are called {name}");
    }
    let text = described.to_string();
    for reference in text.split(r##""$ref":"#"##).skip(1) {
        let place = reference.split('"').next().unwrap_or_default();
        assert!(described.pointer(place).is_some(), "{place} is missing");
    }
}

#[tokio::test]
async fn the_page_about_http_names_each_path_of_the_description() {
    let page = include_str!("../../../../../../../docs/reference/http.md");
    let described = described().await;
    let paths = described["paths"].as_object().expect("paths");
    let is_former = |path: &Value| {
        let mut operations = path.as_object().expect("methods").values();
        operations.all(|operation| operation["deprecated"] == true)
    };
    let missing: Vec<&String> = paths
        .keys()
        .filter(|path| !is_former(&paths[*path]))
        .filter(|path| !page.contains(path.as_str()))
        .collect();
    assert!(
        missing.is_empty(),
        "docs/reference/http.md lacks {missing:?}"
    );
}

/// What they would leave out otherwise, or make wrong programs of.
#[tokio::test]
async fn program_generators_understand_bodies_and_choices() {
    let described = described().await;
    let text = described.to_string();
    assert!(
        !text.contains("octet-stream\":{}"),
        "a body without a schema"
    );
    let state = &described["components"]["schemas"]["FsmState"];
    assert_eq!(state["type"], "string");
    let words = state["enum"].as_array().expect("a choice");
    assert!(words.contains(&Value::from("running")), "{words:?}");
}

#[tokio::test]
async fn no_schema_is_a_boolean_that_code_generators_reject() {
    let described = described().await;
    let keywords = [
        "additionalProperties",
        "const",
        "default",
        "deprecated",
        "required",
        "uniqueItems",
    ];
    let mut pending = vec![(String::new(), &described)];
    while let Some((path, value)) = pending.pop() {
        match value {
            Value::Object(members) => pending.extend(
                members
                    .iter()
                    .map(|(key, member)| (format!("{path}/{key}"), member)),
            ),
            Value::Array(items) => pending.extend(items.iter().map(|item| (path.clone(), item))),
            Value::Bool(_) => {
                let (parent, key) = path.rsplit_once('/').expect("a member");
                assert!(
                    keywords.contains(&key) && !parent.ends_with("/properties"),
                    "{path}"
                );
            }
            _ => {}
        }
    }
}
