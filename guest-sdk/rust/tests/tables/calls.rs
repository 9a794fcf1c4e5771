//! Limits, refusals and misuse within one call.

use coracle_guest::methods::{Methods, schema};
use coracle_guest::testing::{Failure, Harness, Value, json};
use coracle_guest::{Ending, MethodHost, Table, methods, store};
use serde::{Deserialize, Serialize};

use crate::refused;

#[derive(Serialize, Deserialize)]
struct User {
    mail: String,
    score: f64,
    age: Option<u8>,
}

methods! {
    #[serde(rename_all = "camelCase")]
    struct Club {
        /// By name.
        #[index(age)]
        #[unique(mail)]
        all_users: Table<String, User>,
        notes: Table<String, String>,
        drafts: Table<String, String>,
        calls: u32,
    }

    impl Club {
        #[command]
        fn join(&mut self, users: Vec<(String, String)>) {
            self.calls += 1;
            for (name, mail) in users {
                self.all_users.insert(name, User { mail, score: f64::INFINITY, age: None });
            }
        }

        #[command]
        fn note(&mut self, key: String, bytes: usize) {
            self.calls += 1;
            self.notes.insert(key, "n".repeat(bytes));
        }

        #[command]
        fn misuse(&mut self, how: u8) {
            self.notes.clear();
            match how {
                0 => self.notes = Table::default(),
                1 => std::mem::swap(&mut self.notes, &mut self.drafts),
                2 => Table::<u8, u8>::default().clear(),
                3 => drop(self.notes.by("day", 1).next()),
                4 => drop(self.notes.iter().start(1).next()),
                5 => drop(self.all_users.by("age", "7").next()),
                _ => drop(self.all_users.iter().index("age").after(Some("ann")).next()),
            }
        }

        #[query]
        fn write(&self) {
            store::clear("notes");
        }
    }
}

methods! {
    struct Nested { inner: (Table<u8, u8>,) }
    impl Nested {}
}

#[test]
fn unique_values_can_be_swapped_but_not_shared() {
    let mut club = Harness::<Club>::new();
    club.call("join", [[("ann", "a"), ("bob", "b")]]).unwrap();
    club.call("join", [[("ann", "b"), ("bob", "a")]]).unwrap();
    refused(
        club.call("join", [[("cy", "a")]]),
        "table `allUsers`: `mail` is unique, and two rows have \"a\"",
    );
    let found = club
        .state()
        .all_users
        .by("mail", "a")
        .map(|entry| (entry.0, entry.1.score));
    assert_eq!(Vec::from_iter(found), [("bob".into(), f64::INFINITY)]);
}

#[test]
fn what_is_too_long_is_refused_and_undone() {
    let (mut club, long) = (Harness::<Club>::new(), "k".repeat(1022));
    club.call("note", (&long[1..], 1)).unwrap();
    refused(club.call("note", (&long, 1)), "a key has 1025 bytes");
    refused(club.call("note", ("a", 1 << 20)), "has 1048578 bytes");
    refused(
        club.call("join", [[("ann", &long)]]),
        "does not fit the index `mail`",
    );
    let club = club.state();
    assert!(!club.notes.contains_key(&long) && club.all_users.is_empty());
    assert_eq!((club.calls, club.notes.len()), (1, 1));
}

#[test]
fn a_scan_goes_on_behind_a_page_of_large_rows() {
    let mut club = Harness::<Club>::new();
    for key in ["a", "b", "c"] {
        club.call("note", (key, 600_000)).unwrap();
    }
    assert_eq!(club.state().notes.iter().count(), 3);
}

#[test]
fn misuse_is_a_bug_and_changes_nothing() {
    let mut club = Harness::<Club>::new();
    club.call("note", ("a", 1)).unwrap();
    for (result, words) in [
        (club.call("misuse", [0]), "replaced or moved"),
        (club.call("misuse", [1]), "replaced or moved"),
        (club.call("misuse", [2]), "a field of the struct"),
        (club.call("misuse", [3]), "no index \"day\""),
        (club.call("misuse", [4]), "1 does not fit"),
        (club.call("misuse", [5]), "\"7\" does not fit"),
        (club.call("misuse", [6]), "\"ann\" does not fit"),
        (club.call("write", ()), "a query cannot write"),
    ] {
        assert!(
            matches!(&result, Err(Failure::Trap(why)) if why.contains(words)),
            "{result:?}"
        );
    }
    assert_eq!(club.state().notes.len(), 1);
    let nested = Nested::default().save(&mut Vec::new()).unwrap_err();
    assert!(nested.to_string().contains("a field of the struct"));
}

#[test]
fn tables_are_left_out_of_a_snapshot() {
    let mut host = MethodHost::<Club>::new();
    let twins = host.apply(r#"join {"users":[["a","m"],["b","m"]]}"#);
    assert!(matches!(twins, Ending::Refused(why) if why.starts_with("table")));
    host.apply(r#"join {"users":[["c","m"]]}"#);
    assert_eq!(host.snapshot().unwrap(), br#"{"calls":1}"#);
}

#[test]
fn only_a_machine_with_tables_declares_them() {
    let club: Value = schema::<Club>().parse().unwrap();
    let marker = json!({"name": "coracle_convert", "kind": "table_conversion"});
    assert!(club["methods"].as_array().unwrap().contains(&marker));
    let users = &club["tables"]["declared"][0];
    assert_eq!(
        (&users["name"], &users["key"]),
        (&json!("allUsers"), &json!(["string"]))
    );
    assert_eq!(
        users["indexes"][1],
        json!({"name": "mail", "unique": true, "encoding": "rust"})
    );
    assert!(!schema::<Nested>().contains("table"));
}

#[test]
fn types_that_accept_any_value_do_not_force_a_conversion() {
    methods! {
        struct Documents { rows: Table<u8, (Option<Value>, Vec<coracle_guest::Value>)> }
        impl Documents {}
    }
    assert!(!schema::<Documents>().contains("x-opaque"));
}

#[test]
fn a_cell_changes_the_row_only_through_a_mutable_reference() {
    methods! {
        struct Counters { rows: Table<u8, std::cell::Cell<u8>> }

        impl Counters {
            #[command]
            fn count(&mut self) -> u8 {
                self.rows.insert(0, 1.into());
                self.rows.get_mut(&0).unwrap().set(2);
                self.rows.get(&0).unwrap().set(3);
                self.rows.get(&0).unwrap().get()
            }
        }
    }
    assert_eq!(Harness::<Counters>::new().call("count", ()), Ok(2.into()));
}
