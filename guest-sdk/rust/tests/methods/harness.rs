//! Tests specific to the Rust harness. tests/languages/kits has the cases that all SDKs share.

use std::time::Duration;

use coracle_guest::testing::{Failure, Harness, Options, json};

coracle_guest::methods! {
    struct Clock { ticks: u64 }

    impl Clock {
        #[command]
        fn tick(&mut self, every: u64, context: &Context) -> u64 {
            assert_ne!(self.ticks, 1000, "worn out");
            self.ticks += 1;
            context.after(every, "tick", [every]);
            context.time()
        }

        #[timer]
        fn reset(&mut self, to: u64 = 0) {
            self.ticks = to;
        }
    }
}

mod plain {
    coracle_guest::machine! {
        pub(super) struct Sum { pub(super) total: u64 }

        impl Sum {
            fn apply(&mut self, add: u64) -> Result<u64, String> {
                self.total += add;
                assert_ne!(add, 13, "unlucky");
                (add > 1).then_some(self.total).ok_or_else(|| "too little".to_owned())
            }

            fn query(&self, _: String) -> Result<u64, String> {
                panic!("no questions")
            }
        }
    }
}

#[test]
fn time_begins_where_it_is_told_to_and_passes_only_when_asked() -> Result<(), Failure> {
    let mut clock = Harness::<Clock>::with(Options::default().now(5));
    assert_eq!(clock.call("tick", [60])?, 5);
    clock.advance(Duration::from_secs(3599))?;
    assert_eq!((clock.state().ticks, clock.now()), (60, 3_599_000_000_005));
    let timer = &clock.timers()[0];
    assert_eq!(timer.arguments, json!({"every": 60}));
    assert_eq!(timer.due, 3_600_000_000_005);
    Ok(())
}

#[test]
fn a_timer_that_sets_itself_for_at_once_lets_time_pass() -> Result<(), Failure> {
    let mut clock = Harness::<Clock>::new();
    clock.call("tick", [0])?;
    clock.advance(2)?;
    assert_eq!(clock.state().ticks, 301);
    Ok(())
}

#[test]
fn a_timer_method_is_fired_and_not_called() -> Result<(), Failure> {
    let mut clock = Harness::<Clock>::new();
    assert!(matches!(clock.call("reset", ()), Err(Failure::BadCall(_))));
    assert!(matches!(
        clock.fire("reset", [1, 2]),
        Err(Failure::BadCall(_))
    ));
    clock.fire("reset", [7])?;
    assert_eq!(clock.state().ticks, 7);
    Ok(())
}

#[test]
fn a_dormant_timer_fires_again_after_an_upgrade() -> Result<(), Failure> {
    let mut clock = Harness::<Clock>::new();
    clock.call("tick", [60])?;
    clock.fire("reset", [1000])?;
    assert!(matches!(clock.advance(60), Err(Failure::Trap(_))));
    clock.fire("reset", ())?;
    let mut next = clock.upgrade::<Clock>().unwrap();
    clock.advance(0)?;
    next.advance(0)?;
    assert_eq!([clock.state().ticks, next.state().ticks], [0, 1]);
    Ok(())
}

#[test]
fn with_one_apply_a_panic_and_a_refusal_are_undone() {
    let mut sum = Harness::<plain::Sum>::new();
    assert_eq!(sum.apply("1"), Err(Failure::Refused("too little".into())));
    assert!(matches!(sum.apply("13"), Err(Failure::Trap(why)) if why.contains("unlucky")));
    assert_eq!(sum.query(""), Err(Failure::Trap("no questions".into())));
    assert_eq!(sum.state().total, 0);
}
