//! Mistakes and conversions that only Rust allows. tests/languages/values has the cases that all SDKs share.

use std::collections::{BTreeMap, HashSet};
use std::time::SystemTime;

use coracle_guest::messages::Answer;
use coracle_guest::methods;
use coracle_guest::testing::{Failure, Harness, json};

methods! {
    pub struct Alarm { rung: usize }

    impl Alarm {
        #[command]
        fn set(&mut self, groups: Vec<Vec<u32>>, seconds: f64, context: &Context) {
            context.after(seconds, "ring", [groups]);
        }

        #[command]
        fn set_at(&mut self, time: u64, context: &Context) {
            context.at(time, "ring", [[[1]]]);
        }

        #[command]
        fn unset(&mut self, groups: Vec<Vec<u32>>, context: &Context) {
            context.cancel("ring", [groups]);
        }

        #[timer]
        fn ring(&mut self, groups: Vec<HashSet<u32>>) {
            self.rung += groups.len();
        }

        #[query]
        fn is_epoch(&self, time: SystemTime) -> bool {
            time == SystemTime::UNIX_EPOCH
        }
    }
}

mod unsorted {
    coracle_guest::methods! {
        /// Sets a timer under the name that SDKs up to 0.3.0 used.
        pub struct Alarm { rung: usize }

        impl Alarm {
            #[command]
            fn ring(&mut self, groups: Vec<Vec<u32>>, context: &Context) {
                context.after(9, "ring", [groups]);
            }
        }
    }
}

#[test]
fn a_timer_of_an_earlier_sdk_is_cancelled_but_not_replaced() -> Result<(), Failure> {
    let groups = json!([[10, 2], [], [1]]);
    let mut old = Harness::<unsorted::Alarm>::new();
    old.call("ring", [&groups])?;
    let [mut added, mut cancelled] = [(); 2].map(|()| old.upgrade::<Alarm>().expect("an upgrade"));
    added.call("set", (&groups, 5))?;
    let arguments = Vec::from_iter(added.timers().into_iter().map(|timer| timer.arguments));
    let sorted = json!({"groups": [[2, 10], [], [1]]});
    assert_eq!(arguments, [sorted, json!({"groups": groups})]);
    cancelled.call("unset", [&groups])?;
    assert!(cancelled.timers().is_empty());
    Ok(())
}

#[test]
fn a_time_that_would_fire_at_once_by_mistake_is_rejected() {
    let mut alarm = Harness::<Alarm>::new();
    let in_seconds = alarm.call("set_at", [alarm.now() / 1_000_000_000 + 60]);
    assert!(matches!(in_seconds, Err(Failure::Trap(why)) if why.contains("looks like seconds")));
    let in_a_century = alarm.now() / 1_000_000 + 100 * 365 * 86_400_000;
    let in_millis = alarm.call("set_at", [in_a_century]);
    assert!(matches!(in_millis, Err(Failure::Trap(why)) if why.contains("like milliseconds")));
    assert!(alarm.call("set_at", [0]).is_ok());
}

#[test]
fn a_time_may_name_its_zone() {
    let time = "1970-01-01T01:00:00+01:00[Europe/Oslo]";
    assert_eq!(
        Harness::<Alarm>::new().call("is_epoch", [time]),
        Ok(json!(true))
    );
}

#[test]
fn a_result_of_the_wrong_type_names_its_field() {
    let parsed = Answer::ok(json!({"count": "x"})).parse_result::<BTreeMap<String, u8>>();
    assert!(parsed.is_err_and(|error| error.to_string().contains("`count`")));
}

#[test]
fn a_result_with_an_added_field_may_have_the_forms_of_other_languages() {
    #[derive(serde::Deserialize)]
    struct Reply {
        blob: Vec<u8>,
    }
    let answer = Answer::ok(json!({"added": 1, "blob": "AP8="}));
    assert_eq!(answer.parse_result::<Reply>().unwrap().blob, [0, 255]);
}
