//! The rules for upgrades that the machine of the shared cases in `tests/languages/kits` cannot show.

use coracle_guest::messages::Answer;
use coracle_guest::testing::{Failure, Harness};
use coracle_guest::{machine, methods, store};

methods! {
    struct Gate { is_open: bool }

    impl Gate {
        #[command]
        fn open(&mut self) {
            self.is_open = true;
        }

        #[command]
        fn ask(&mut self, context: &Context) {
            context.send("out", "ask", ()).then("told", ());
        }

        #[command]
        fn plan(&mut self, context: &Context) {
            context.after(1, "ask", ());
        }

        #[command]
        fn notify(&mut self, context: &Context) {
            context.send("out", "notify", ());
        }

        #[command]
        fn remove(&mut self, table: String, key_bytes: usize) -> bool {
            store::remove(&table, &vec![0; key_bytes])
        }

        #[timer]
        fn told(&mut self, answer: Answer, context: &Context) {
            assert!(self.is_open);
            context.emit(answer.reason, ());
        }
    }
}

machine! {
    struct PlainGate { is_open: bool }

    impl PlainGate {
        fn apply(&mut self, _: String) -> Result<bool, String> {
            Ok(self.is_open)
        }

        fn query(&self, _: String) -> Result<bool, String> {
            Ok(self.is_open)
        }
    }
}

methods! {
    struct BrokenGate { is_open: bool }

    impl BrokenGate {
        #[timer]
        fn on_start(&mut self) {
            assert!(self.is_open, "closed");
        }
    }
}

#[test]
fn timers_and_messages_need_methods() {
    let mut gate = Harness::<Gate>::new();
    gate.upgrade::<PlainGate>().unwrap();
    for (method, reason) in [("plan", "timer `ask`"), ("notify", "link `out`")] {
        gate.call(method, ()).unwrap();
        let refusal = gate.upgrade::<PlainGate>().unwrap_err().to_string();
        assert!(refusal.contains(reason), "{refusal}");
    }
}

#[test]
fn a_dormant_answer_precedes_a_new_answer_after_an_upgrade() -> Result<(), Failure> {
    let mut gate = Harness::<Gate>::new();
    gate.call("ask", ())?;
    gate.call("ask", ())?;
    assert!(gate.answer("out", Answer::refused("old")).is_err());
    gate.call("open", ())?;
    let mut gate = gate.upgrade::<Gate>().unwrap();
    gate.answer("out", Answer::refused("new"))?;
    let topics = gate.take_events().into_iter().map(|(topic, _)| topic);
    assert_eq!(Vec::from_iter(topics), ["old", "new"]);
    Ok(())
}

#[test]
fn advance_reports_a_bug_in_on_start_once_for_each_attempt() {
    let mut gate = Harness::<Gate>::new().upgrade::<BrokenGate>().unwrap();
    let bug = Err(Failure::Trap("closed".into()));
    assert_eq!(gate.advance(0), bug);
    assert_eq!(gate.advance(0), Ok(()));
    gate.retry_answers("out").unwrap();
    assert_eq!(gate.advance(0), bug);
}

#[test]
fn removing_a_row_that_cannot_exist_does_not_trap() {
    for row in [("rows", 2000), ("", 1)] {
        assert_eq!(Harness::<Gate>::new().call("remove", row), Ok(false.into()));
    }
}

methods! {
    struct Alarm { rings: Vec<String> }

    impl Alarm {
        #[command]
        fn stop(&mut self, context: &Context) {
            context.cancel("ring", (1, "late"));
        }

        #[timer]
        fn ring(&mut self, id: u8, why: String = "late".into()) {
            self.rings.push(why + &id.to_string());
        }

        #[timer]
        fn on_start(&mut self, context: &Context) {
            context.after(10, "ring", (1,));
            context.after(11, "ring", (1,));
            context.cancel("ring", (2,));
            context.after(12, "ring", (2,));
        }
    }
}

#[test]
fn on_start_keeps_equal_timers_unless_it_cancels_them() -> Result<(), Failure> {
    let mut alarm = Harness::<Alarm>::new();
    let start = alarm.now();
    let seconds = |alarm: &Harness<Alarm>| {
        let timers = alarm.timers().into_iter();
        Vec::from_iter(timers.map(|timer| (timer.due - start) / 1_000_000_000))
    };
    alarm.advance(5)?;
    let mut alarm = alarm.upgrade::<Alarm>().unwrap();
    assert_eq!(seconds(&alarm), [10, 11, 17]);
    // The timers omit the default that `stop` spells out.
    alarm.call("stop", ())?;
    assert_eq!(seconds(&alarm), [17]);
    Ok(())
}

const MINUTE: u64 = 60;

#[derive(serde::Serialize, serde::Deserialize)]
enum Tone {
    Soft,
    Loud,
}

#[derive(serde::Deserialize)]
struct ReadOnly(u8);

methods! {
    struct Snooze { rings: u64 }

    impl Snooze {
        #[command]
        fn set(&mut self, context: &Context) {
            context.after(10, "ring", (1,));
            context.after(20, "ring", (1, 300, Tone::Loud));
        }

        #[command]
        fn stop(&mut self, context: &Context) {
            context.cancel("ring", (1, 300, Tone::Soft, 2.0));
        }

        #[timer]
        fn ring(
            &mut self,
            id: u8,
            seconds: u64 = 5 * MINUTE,
            _tone: Tone = Tone::Soft,
            _volume: f64 = 2.0,
            extra: ReadOnly = ReadOnly(1),
        ) {
            self.rings += seconds + u64::from(id + extra.0);
        }
    }
}

#[test]
fn an_omitted_argument_equals_a_default_that_is_an_expression() -> Result<(), Failure> {
    let mut snooze = Harness::<Snooze>::new();
    snooze.call("set", ())?;
    snooze.call("stop", ())?;
    let due = Vec::from_iter(snooze.timers().iter().map(|timer| timer.due - snooze.now()));
    assert_eq!(due, [20_000_000_000]);
    Ok(())
}

methods! {
    struct Indexes {}

    impl Indexes {
        #[command]
        fn written(&mut self, context: &Context) -> u64 {
            context.index()
        }

        #[query]
        fn read(&self, context: &Context) -> u64 {
            context.index()
        }
    }
}

#[test]
fn consecutive_commands_share_an_index_like_a_batch() -> Result<(), Failure> {
    let mut machine = Harness::<Indexes>::new();
    for (method, index) in [("written", 1), ("written", 1), ("read", 1), ("written", 2)] {
        assert_eq!(machine.call(method, ())?, index, "{method}");
    }
    machine.advance(1)?;
    assert_eq!(machine.call("written", ())?, 3);
    Ok(())
}
