//! Tests that a mistyped result or event fails its call, and that the call leaves nothing behind.

use coracle_contract::{FailureClass, MachineSpec};

use super::methods::{LATER, in_each_mode, with_methods};
use crate::events::Start;
use crate::fsm::QueryError;

/// A command that begins with `note` must end with an integer, and so must the query `get`.
fn typed() -> MachineSpec {
    let schema = r#"{"events":[{"topic":"n","type":{"type":"integer"}}],"methods":[
        {"name":"note","kind":"command","result":{"type":"integer"}},
        {"name":"get","kind":"query","result":{"type":"integer"}}]}"#;
    with_methods(&[("schema", schema)])
}

#[test]
fn a_mistyped_command_fails_alone_and_is_undone() {
    in_each_mode(&typed(), |rig| {
        rig.monotonic = Some(1);
        let start = Start::Index(rig.status().applied);
        let outcomes = rig.call(&[
            "note a;emit n 1;add n 1",
            "note b;add n 10;emit n 2;pad 3",
            "note c;emit n/7 x;add n 100",
            "note d;emit name x;add n 1000",
        ]);
        assert_eq!(outcomes, ["1", "BadResult", "BadResult", "1001"]);
        for _ in 0..2 {
            assert_eq!(rig.ask("get n"), "1001");
            assert_eq!(rig.heard(start).expect("kept"), ["n 1", "name x"]);
            rig.restart();
        }
    });
}

#[test]
fn commands_are_checked_only_from_the_first_entry_of_version_0_5() {
    in_each_mode(&typed(), |rig| {
        let mistyped = ["note a;emit n x;add n 1"];
        assert_eq!(rig.call(&mistyped), ["1"]);
        rig.monotonic = Some(1);
        assert_eq!(rig.call(&mistyped), ["BadResult"]);
        rig.restart();
        assert_eq!(rig.ask("get n"), "1");
    });
}

#[test]
fn the_events_of_a_timer_are_checked_but_not_its_result() {
    in_each_mode(&typed(), |rig| {
        rig.monotonic = Some(1);
        rig.call(&["at 1 note a,emit n 1,pad 3", "at 2 emit n x,add n 1"]);
        assert_eq!(rig.fire(LATER), ["n 1"]);
        assert_eq!(rig.call(&["add n 5"]), ["5"]);
    });
}

#[test]
fn a_mistyped_query_fails_and_names_its_method() {
    in_each_mode(&typed(), |rig| {
        rig.call(&["append word x", "add n 1"]);
        let Err(QueryError::Failed { class, detail }) = rig.query("get word") else {
            panic!("the result is not an integer");
        };
        assert_eq!(class, FailureClass::BadResult);
        assert!(detail.to_string().contains("the result of `get`"));
        assert_eq!(rig.ask("get n"), "1");
    });
}
