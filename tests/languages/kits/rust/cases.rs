//! Notes what the kit makes of each step.

use coracle_guest::Error;
use coracle_guest::messages::{Answer, Network};
use coracle_guest::testing::{Failure, Harness, Machine, Options, Value, json};

use super::{First, Second};

/// A harness of either version of the machine.
trait Subject {
    fn play(&mut self, step: &Value) -> Value;
    fn upgraded(&self, version: u64) -> Result<Box<dyn Subject>, Error>;
    fn join<'a>(&'a mut self, name: &'a str, network: Network<'a>) -> Network<'a>;
}

impl<M: Machine> Subject for Harness<M> {
    fn play(&mut self, step: &Value) -> Value {
        outcome(self, step)
    }

    fn upgraded(&self, version: u64) -> Result<Box<dyn Subject>, Error> {
        Ok(match version {
            1 => Box::new(self.upgrade::<First>()?),
            _ => Box::new(self.upgrade::<Second>()?),
        })
    }

    fn join<'a>(&'a mut self, name: &'a str, network: Network<'a>) -> Network<'a> {
        network.join(name, self)
    }
}

fn play([main, peer]: &mut [Box<dyn Subject>; 2], step: &Value) -> Value {
    if step["deliver"] == true {
        let network = main.join("main", Network::new());
        let _ = peer.join("peer", network).deliver();
    }
    let subject = if step["on"] == "peer" { peer } else { main };
    let Some(version) = step["upgrade"].as_u64() else {
        return subject.play(step);
    };
    match subject.upgraded(version) {
        Ok(next) => *subject = next,
        Err(error) => return json!({"refused": error.to_string()}),
    }
    json!("upgraded")
}

fn outcome<M: Machine>(harness: &mut Harness<M>, step: &Value) -> Value {
    if let Some(status) = step["respond"].as_u64() {
        let body = step["body"].as_str().unwrap_or_default();
        let _ = harness.answer("hook", Answer::response(status as u16, body));
    }
    if step.get("deliver").or(step.get("respond")).is_some() {
        return json!({"backlog": harness.messages().len()});
    }
    if let Some(seconds) = step["advance"].as_f64() {
        let _ = harness.advance(seconds);
        let timers = harness.timers();
        let dormant = timers.iter().filter(|it| it.dormant).count();
        return json!({"events": harness.take_events(), "pending": timers.len() - dormant, "dormant": dormant});
    }
    harness.set_caller(step["as"].as_str().unwrap_or("test"));
    let ended = match ["apply", "query", "call", "ask"].map(|it| step[it].as_str()) {
        [Some(command), ..] => harness.apply(command).map(Value::from),
        [_, Some(query), ..] => harness.query(query).map(Value::from),
        [.., call, ask] => harness.call(call.or(ask).expect("a method"), &step["with"]),
    };
    match ended {
        Ok(result) => json!({"result": result}),
        Err(Failure::Refused(reason)) => json!({"refused": reason}),
        Err(Failure::NotYet(topic)) => json!({"wait": topic}),
        Err(Failure::BadCall(_)) => json!("bad call"),
        Err(_) => json!("trap"),
    }
}

#[test]
fn cases() {
    let cases: Value = include_str!("../cases.json").parse().expect("JSON");
    let seen = cases.as_array().expect("a list").iter().map(|case| {
        let config = case["config"].as_object().into_iter().flatten();
        let options = config.fold(Options::default(), |options, (key, value)| {
            options.config(key, value.as_str().expect("a text"))
        });
        let start = || -> Box<dyn Subject> { Box::new(Harness::<First>::with(options.clone())) };
        let mut machines = [start(), start()];
        let steps = case["steps"].as_array().expect("a list").iter();
        Value::from_iter(steps.map(|step| play(&mut machines, step)))
    });
    std::fs::write("seen.json", Value::from_iter(seen).to_string()).expect("a file");
}
