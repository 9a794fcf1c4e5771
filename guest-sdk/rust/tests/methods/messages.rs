//! Tests for messages, answers and networks of machines.

use coracle_guest::messages::{Answer, Network, json};
use coracle_guest::testing::{Failure, Harness, Value};
use coracle_guest::{Ending, MethodHost, Refusal, Wait};

#[path = "../../../../tests/languages/methods/messages/rust/lib.rs"]
mod bank;
use bank::Bank;

coracle_guest::methods! {
    struct Probe { is_stubborn: bool }

    impl Probe {
        #[command]
        fn ask(&mut self, method: String, callback: String = "note".into(), given: Value = json!([7]), context: &Context) {
            context.send("out", &method, ()).then(&callback, given);
        }

        #[command]
        fn regret(&mut self, link: String, arguments: Value, context: &Context) -> Result<(), Refusal> {
            context.send(&link, "who", arguments);
            Err("no".into())
        }

        #[command]
        fn echo(&mut self, context: &Context) {
            context.send("out", "echo", ());
        }

        #[command]
        fn who(&mut self, context: &Context) -> Option<String> {
            context.caller()
        }

        #[command]
        fn later(&mut self) -> Result<(), Wait<&str>> {
            Err(Wait("tea"))
        }

        #[command]
        fn late(&mut self, context: &Context) {
            let sent = context.send("out", "who", ());
            context.emit("between", ());
            sent.then("note", [7]);
        }

        #[command]
        fn toggle(&mut self) {
            self.is_stubborn ^= true;
        }

        #[timer]
        fn note(&mut self, answer: Answer, n: u8, context: &Context) -> Result<(), Refusal> {
            let Answer { outcome, result, reason, status, truncated, .. } = answer;
            context.emit("noted", format!("{n} {outcome:?} {result} {status} {truncated} {reason}").trim_end());
            if self.is_stubborn { Err("not now".into()) } else { Ok(()) }
        }

        #[timer]
        fn bare(&mut self, _answer: Answer) {}

        #[timer]
        fn resend(&mut self, _answer: Answer, context: &Context) {
            self.is_stubborn = true;
            context.send("out", "who", ());
        }

        #[timer]
        fn deaf(&mut self) {}

        #[timer]
        fn mistyped(&mut self, _answer: String) {}

        #[query]
        fn peek(&self, context: &Context) {
            context.send("out", "who", ());
        }
    }
}

fn noted(probe: &mut Harness<Probe>) -> Vec<String> {
    let events = probe.take_events().into_iter();
    events
        .map(|event| event.1.as_str().unwrap().into())
        .collect()
}

fn deliver_to_itself(probe: &mut Harness<Probe>) -> Result<usize, Failure> {
    Network::new()
        .join("probe", probe)
        .link("probe", "out", "probe")
        .deliver()
}

#[test]
fn a_full_queue_undoes_commands_and_holds_callbacks() -> Result<(), Failure> {
    let mut probe = Harness::<Probe>::new();
    probe.call("ask", ("who", "resend", json!({})))?;
    probe.set_queue_full("out", true);
    let full = Failure::NotYet("coracle/links/out".into());
    assert_eq!(probe.call("echo", ()), Err(full.clone()));
    assert_eq!(probe.answer("out", Answer::ok(())), Err(full));
    probe.advance(1)?;
    assert!(probe.timers()[0].dormant && !probe.state().is_stubborn && probe.messages().is_empty());
    probe.set_queue_full("out", false);
    probe.advance(0)?;
    assert_eq!((probe.timers().len(), probe.messages().len()), (0, 1));
    Ok(())
}

#[test]
fn a_transfer_arrives_or_is_refunded_also_after_a_restore() -> Result<(), Failure> {
    let (mut bank, mut savings) = (Harness::<Bank>::new(), Harness::<Bank>::new());
    bank.call("open", ["ann"])?;
    bank.call("deposit", ("ann", 10))?;
    savings.call("open", ["bob"])?;
    for target in ["bob", "nobody", "nobody"] {
        bank.call("transfer", ("ann", target, 3))?;
    }
    let mut bank = bank.upgrade::<Bank>().unwrap();
    assert_eq!(
        bank.messages()[0].arguments,
        json!({"id": "bob", "amount": 3})
    );
    assert_eq!(Network::new().join("bank", &mut bank).deliver()?, 0);
    let network = Network::new().join("bank", &mut bank);
    assert_eq!(network.join("savings", &mut savings).deliver()?, 3);
    assert_eq!(
        [bank.call("total", ())?, savings.call("total", ())?],
        [7, 3]
    );

    bank.call("transfer", ("ann", "bob", 3))?;
    bank.answer("savings", Answer::unknown("given up"))?;
    assert_eq!(bank.call("total", ())?, 4);
    Ok(())
}

#[test]
fn a_receivers_endings_are_answered_in_order_as_by_a_node() -> Result<(), Failure> {
    let mut probe = Harness::<Probe>::new();
    let cases = [
        ("who", r#"7 Ok "fsm:probe" 0 false"#),
        ("later", "7 Refused null 0 false not yet: tea"),
        ("deaf", "7 Refused null 0 false bad call: "),
        ("peek", "7 Refused null 0 false bad call: "),
        ("late", "7 Failed null 0 false the receiver's method"),
    ];
    for (method, _) in cases {
        probe.call("ask", [method])?;
    }
    probe.call("ask", ("who", "bare", ()))?;
    deliver_to_itself(&mut probe)?;
    let noted = noted(&mut probe);
    assert_eq!(noted.len(), cases.len());
    for (noted, (_, start)) in noted.iter().zip(cases) {
        assert!(noted.starts_with(start), "{noted}");
    }
    assert_eq!(probe.call("who", ())?, "test");
    Ok(())
}

#[test]
fn a_test_supplies_any_answer() -> Result<(), Failure> {
    let (mut probe, long) = (Harness::<Probe>::new(), "\u{20ac}".repeat(30_000));
    for (answer, start) in [
        (Answer::ok([1]), "7 Ok [1] 0 false"),
        (Answer::ok(&long), "7 Ok null 0 true"),
        (Answer::refused("a"), "7 Refused null 0 false a"),
        (Answer::failed("b"), "7 Failed null 0 false b"),
        (Answer::unknown("c"), "7 Unknown null 0 false c"),
        (Answer::response(201, &long), "7 Ok null 201 true"),
        (Answer::response(402, ""), "7 Refused null 402"),
        (Answer::response(429, ""), "7 Unknown null 429"),
    ] {
        probe.call("ask", ["who"])?;
        probe.answer("out", answer)?;
        assert!(noted(&mut probe)[0].starts_with(start), "{start}");
    }
    Ok(())
}

#[test]
fn any_result_and_unknown_members_are_taken() {
    let mut host = MethodHost::<Probe>::new();
    let (deep, huge) = ("[".repeat(125) + &"]".repeat(125), "9".repeat(60));
    for result in [&*deep, &huge, r#"{"~#int":[],"a":1,"a":"\u0000"}"#] {
        let call = format!(
            r#"note {{ "answer":{{"outcome":"new","result":{result},"more":[{{}}]}},"n":1}}"#
        );
        assert_eq!(host.fire(&call), Ending::Ok("null".into()));
        let noted: Value = host.take_events()[0].1.parse().unwrap();
        assert_eq!(noted, format!("1 Unknown {result} 0 false"));
    }
}

#[test]
fn a_result_or_body_may_have_more_fields_than_its_type() {
    #[derive(Debug, PartialEq, serde::Deserialize)]
    struct Charge {
        id: u8,
    }
    let charge = json!({"id": 1, "more": true});
    assert_eq!(Answer::ok(&charge).parse_result(), Ok(Charge { id: 1 }));
    let response = Answer::response(200, &charge.to_string());
    assert_eq!(response.parse_body(), Ok(Charge { id: 1 }));
    assert!(response.parse_result::<Charge>().is_err());
}

#[test]
fn an_answer_stays_until_its_method_succeeds() -> Result<(), Failure> {
    let mut probe = Harness::<Probe>::new();
    probe.call("toggle", ())?;
    for _ in 0..2 {
        probe.call("ask", ["who"])?;
    }
    let refusal = |probe: &Harness<Probe>| probe.upgrade::<Bank>().unwrap_err().to_string();
    assert!(refusal(&probe).contains("timer method `note`"));
    assert_eq!(
        deliver_to_itself(&mut probe),
        Err(Failure::Refused("not now".into()))
    );
    assert!(probe.retry_answers("out").is_err());
    assert_eq!(
        probe.timers().iter().filter(|timer| timer.dormant).count(),
        2
    );
    assert!(refusal(&probe).contains("timer method `note`"));

    let mut probe = probe.upgrade::<Probe>().unwrap();
    probe.advance(0)?;
    assert_eq!(
        probe.timers().iter().filter(|timer| timer.dormant).count(),
        2
    );
    probe.call("toggle", ())?;
    let mut next = probe.upgrade::<Probe>().unwrap();
    probe.retry_answers("out")?;
    assert_eq!((noted(&mut probe).len(), probe.timers().len()), (2, 0));

    // An upgrade also retries failed callbacks, and a retry does not repeat those that succeeded.
    next.advance(0)?;
    assert_eq!((noted(&mut next).len(), next.timers().len()), (2, 0));
    next.retry_answers("out")?;
    assert_eq!(noted(&mut next).len(), 0);
    Ok(())
}

#[test]
fn a_mistake_is_a_bug_at_the_send_and_a_refusal_sends_nothing() {
    let mut probe = Harness::<Probe>::new();
    for (method, arguments, words) in [
        (
            "ask",
            json!(["who", "toggle"]),
            "no timer method \"toggle\"",
        ),
        (
            "ask",
            json!(["who", "deaf", []]),
            "needs a parameter `answer",
        ),
        ("ask", json!(["who", "mistyped", []]), "expected a string"),
        (
            "ask",
            json!(["who", "note", {"answer": {}}]),
            "omit that argument",
        ),
        ("ask", json!(["who", "note", []]), "needs the argument `n`"),
        ("ask", json!(["who", "note", [256]]), "256"),
        ("ask", json!(["who", "note", [1, 2]]), "has 1 parameters"),
        ("ask", json!(["who {}"]), "not a valid method name"),
        ("regret", json!(["a b", {}]), "not a valid link name"),
        ("regret", json!(["out", [1]]), "by name"),
        (
            "regret",
            json!(["out", {"a": "a".repeat(256 << 10)}]),
            "in parts",
        ),
        ("late", json!([]), "immediately after"),
        ("peek", json!([]), "cannot use events, timers or messages"),
    ] {
        let called = probe.call(method, arguments);
        assert!(
            matches!(&called, Err(Failure::Trap(why)) if why.contains(words)),
            "{called:?}"
        );
    }
    assert_eq!(
        probe.call("regret", ("out", ())),
        Err(Failure::Refused("no".into()))
    );
    assert_eq!(probe.messages(), []);
}

#[test]
#[should_panic(expected = "`echo` is still sent after 10000 messages")]
fn an_endless_exchange_ends_the_test() {
    let mut probe = Harness::<Probe>::new();
    probe.call("echo", ()).unwrap();
    deliver_to_itself(&mut probe).unwrap();
}

#[test]
fn a_message_waits_for_a_full_queue_unless_the_links_form_a_cycle() {
    fn chain([first, second]: &mut [Harness<Probe>; 2]) -> Network<'_> {
        let network = Network::new().join("a", first).join("b", second);
        network.link("a", "out", "b")
    }
    let mut both = [Harness::new(), Harness::new()];
    both[1].set_queue_full("out", true);
    both[0].call("echo", ()).unwrap();
    assert_eq!(chain(&mut both).deliver(), Ok(0));
    assert_eq!(chain(&mut both).link("b", "out", "a").deliver(), Ok(1));
    both[0].call("echo", ()).unwrap();
    assert_eq!(chain(&mut both).deliver(), Ok(0));
    both[1].set_queue_full("out", false);
    assert_eq!(chain(&mut both).deliver(), Ok(1));
    assert_eq!(both[1].messages().len(), 1);
}
