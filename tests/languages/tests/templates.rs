//! Tests that each template passes its script byte for byte in every language. `pages` covers `counter`, `relay` covers
//! `kv`, and `tables` covers `shop`.

use std::path::Path;
use std::process::Command;

use coracle_languages::{Project, succeed};

fn pass_their_tests_as_they_stand(language: &str) {
    for template in ["config", "lock", "ledger", "queue"] {
        if let Some(project) = Project::new(template, language, template) {
            let tested = project.coracle(&["test"]);
            assert!(tested.status.success(), "{template}: {tested:?}");
            assert!(!project.imports("store"), "{template}");
        }
    }
}

macro_rules! for_each {
    ($($language:ident)+) => {$(
        #[test]
        fn $language() {
            pass_their_tests_as_they_stand(stringify!($language));
        }
    )+};
}

for_each!(rust go javascript typescript python);

#[test]
fn the_sdk_for_python_passes_its_own_tests() {
    if Project::new("units", "python", "counter").is_some() {
        let sdk = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../guest-sdk/python");
        let mut python = Command::new("python3");
        python.current_dir(sdk).args(["-B", "-m", "unittest"]);
        succeed(python.output().expect("Python runs"));
    }
}
