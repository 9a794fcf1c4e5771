//! Fuzzes the runtime with generated plugins, which are compiled with and without the optimiser, started and called.

mod core; // functions that call each other
mod holes; // modules that are made up
mod values; // what components pass to each other

use std::collections::BTreeMap;
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::sync::Mutex;

use coracle_fuzz::Tape;
use coracle_hostile::{beside, linked};

use self::holes::Holes;
use self::values::Interface;

/// The number of plugins with each outcome.
static OUTCOMES: Mutex<BTreeMap<String, u64>> = Mutex::new(BTreeMap::new());

#[test]
#[allow(clippy::print_stdout, reason = "what a long search has reached")]
fn generated() {
    fuzz!(40, 6000, |tape: &[u8]| {
        let component = plugin(&mut Tape::new(tape));
        let outcomes = tried(&component);
        let mut all = OUTCOMES.lock().expect("nobody panics with it");
        for outcome in outcomes.lines() {
            *all.entry(outcome.to_owned()).or_default() += 1;
        }
    });
    println!("{:#?}", OUTCOMES.lock().expect("nobody panics with it"));
}

/// Generates a component from a tape.
fn plugin(tape: &mut Tape<'_>) -> Vec<u8> {
    let mut holes = Holes::default();
    let text = match tape.flag() {
        true => {
            let modules = core::modules(tape, &mut holes);
            linking(&modules.definitions, &modules.functions, &modules.calls)
        }
        false => {
            let interface = Interface::drawn(tape);
            let library = interface.library(tape, &mut holes);
            let (definitions, functions, calls) = interface.used(tape);
            beside(&library, &linking(&definitions, &functions, &calls))
        }
    };
    let component = wat::parse_str(&text);
    let component = component.unwrap_or_else(|error| panic!("{error}\n{text}"));
    holes.filled(&component)
}

fn linking(definitions: &str, functions: &[(String, String)], calls: &str) -> String {
    let functions: Vec<(&str, &str)> = functions
        .iter()
        .map(|(name, ty)| (&**name, &**ty))
        .collect();
    linked(definitions, &functions, calls)
}

/// Runs a component in a subprocess and returns the outcome. A crash of the subprocess fails the test.
fn tried(component: &[u8]) -> String {
    let mut trial = Command::new(env!("CARGO_BIN_EXE_trial"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program is built with the tests");
    let mut to = trial.stdin.take().expect("it is piped");
    to.write_all(component).expect("it reads all");
    drop(to);
    let output = trial.wait_with_output().expect("it ends");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{}: {said}", output.status);
    String::from_utf8_lossy(&output.stdout).into_owned()
}
