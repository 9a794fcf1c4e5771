//! Takes the state over from Go.

use std::collections::{BTreeMap, BTreeSet};

use coracle_guest::Value;
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
pub struct Job {
    log: String,
}

#[derive(Serialize)]
pub struct Verdict {
    wrong: Vec<&'static str>,
    log: String,
}

coracle_guest::machine! {
    pub struct Voyage {
        floats: Vec<f64>,
        big: u128,
        when: String,
        raw: Value,
        tags: BTreeSet<String>,
        notes: BTreeMap<String, String>,
        cargo: Value,
        jobs: BTreeMap<String, Job>,
        waiting: Vec<Job>,
    }

    impl Voyage {
        fn apply(&mut self, _: String) -> Result<(), String> {
            self.waiting[0].log += " rust";
            Ok(())
        }

        fn query(&self, _: String) -> Result<Verdict, String> {
            let rest = [f64::INFINITY, f64::NEG_INFINITY, 0.1];
            let holds = [
                ("floats", self.floats[0].is_nan() && self.floats[1..] == rest),
                ("declared", self.big == (1 << 100) + 1 && self.when.starts_with("2026-12-27T08:30:00.25")),
                ("tags", self.tags.iter().eq(["oar"])),
                ("notes", self.notes.get("~#ref").is_some_and(|it| it == "only a key")),
            ];
            let wrong = holds.iter().filter(|it| !it.1).map(|it| it.0).collect();
            Ok(Verdict { wrong, log: self.waiting[0].log.clone() })
        }
    }
}
