//! Compiles the component on standard input with and without the optimiser, then starts and calls it. Without the
//! optimiser, each call runs on a fork of a saved and reloaded image. Prints one outcome per line, and panics if an
//! invariant is violated.

use std::io::{self, Read as _};
use std::process::ExitCode;
use std::thread;

use coracle_contract::{
    Digest, Environment, FailureClass, Fault, Generation, Image, Limits, Machine as _, MachineSpec,
    PAGE_BYTES, Page, Pages, Reply, Sink, write_commands,
};
use coracle_runtime::{
    COMPILE, CONTRACTS, Engine, EngineOptions, Instance, Plugin, STACK_BYTES, StageError,
    serve_compiler,
};

/// Fuel of each call: enough to use up the stack.
const FUEL: u64 = 50_000_000;

const ENVIRONMENT: Environment = Environment {
    index: 5,
    time: 1_000,
    seed: [9; 32],
};

/// The observable result of a call.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    /// The replies, and the total fuel used so far.
    Replied(Vec<Reply>, u64),
    Refused(Vec<u8>),
    Saved(Vec<u8>),
    Failed(FailureClass),
}

fn main() -> ExitCode {
    if std::env::args().nth(1).is_some_and(|word| word == COMPILE) {
        return serve_compiler();
    }
    let mut component = Vec::new();
    io::stdin()
        .read_to_end(&mut component)
        .expect("a component");
    let trial = thread::Builder::new().stack_size(STACK_BYTES);
    let trial = trial.spawn(move || trial_of(&component)).expect("a thread");
    match trial.join() {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

#[expect(clippy::print_stdout, reason = "its answer")]
fn trial_of(component: &[u8]) {
    let [fast, plain] = [true, false].map(|optimiser| outcomes(component, optimiser));
    match (fast, plain) {
        (Ok(fast), Ok(plain)) => {
            assert_eq!(fast, plain, "with the optimiser, and in forks without it");
            for outcome in fast {
                println!("{}", named(&outcome));
            }
        }
        // Native stack frame sizes depend on the optimiser, so only one build may be rejected.
        (Err(StageError::Frames), _) | (_, Err(StageError::Frames)) => println!("refused: frames"),
        (Err(fast), Err(plain)) => {
            assert_eq!(fast, plain, "with the optimiser, and without it");
            assert!(!fast.is_local(), "{fast}");
            println!("refused: {}", kind(&fast));
        }
        (fast, plain) => panic!("with the optimiser {fast:?}, without it {plain:?}"),
    }
}

/// Returns the outcome of each call into the plugin, up to the first failure.
fn outcomes(component: &[u8], optimiser: bool) -> Result<Vec<Outcome>, StageError> {
    let engine = Engine::new(EngineOptions {
        compiler: Some("/proc/self/exe".into()),
        optimiser,
        ..EngineOptions::default()
    });
    let engine = engine?;
    let plugin = engine.stage(component)?;
    let spec = MachineSpec {
        plugin: Digest([0; 32]),
        config: Vec::new(),
        limits: Limits {
            command_fuel: FUEL,
            query_fuel: FUEL,
            start_fuel: FUEL,
            ..Limits::default()
        },
        contract: CONTRACTS[0].to_owned(),
        epoch: engine.newest(),
    };
    let mut outcomes = Vec::new();
    let mut instance = match plugin.start(&spec, &ENVIRONMENT, None, false) {
        Ok(instance) => instance,
        Err(fault) => return Ok(vec![failed(fault)]),
    };
    let (mut fuel, mut environment) = (0, ENVIRONMENT);
    for command in [b"a", b"r", b"r", b"a"] {
        if !optimiser && instance.is_imaged() {
            fuel += instance.fuel_used();
            instance = reloaded(&plugin, &spec, instance).expect("an image can be loaded");
        }
        let mut frame = Vec::new();
        write_commands(&mut frame, [&command[..]].into_iter());
        environment.index += 1;
        match instance.apply(&environment, &frame) {
            Ok(replies) => outcomes.push(Outcome::Replied(replies, fuel + instance.fuel_used())),
            Err(fault) => {
                outcomes.push(failed(fault));
                return Ok(outcomes);
            }
        }
    }
    let mut state = State::default();
    match instance.snapshot(&ENVIRONMENT, &mut state) {
        Ok(()) => outcomes.push(Outcome::Saved(state.0)),
        Err(fault) => outcomes.push(failed(fault)),
    }
    Ok(outcomes)
}

fn reloaded(
    plugin: &Plugin,
    spec: &MachineSpec,
    mut instance: Instance,
) -> Result<Instance, Fault> {
    let image = instance.freeze()?;
    let numbers = image.changed_since(Generation::default()).into_iter();
    let mut pages = Copied(&*image, numbers, [0; PAGE_BYTES]);
    plugin.fork(
        spec,
        &*plugin.load(spec, &image.outline(), &mut pages)?,
        false,
    )
}

/// An image, the numbers of its pages that are still to come, and the last one.
struct Copied<'a>(&'a dyn Image, std::vec::IntoIter<u32>, Page);

impl Pages for Copied<'_> {
    fn next(&mut self) -> Result<Option<(u32, &Page)>, Fault> {
        let Some(number) = self.1.next() else {
            return Ok(None);
        };
        self.0.read(number, &mut self.2)?;
        Ok(Some((number, &self.2)))
    }
}

#[derive(Default)]
struct State(Vec<u8>);

impl Sink for State {
    fn write(&mut self, chunk: &[u8]) -> Result<(), String> {
        self.0.extend(chunk);
        Ok(())
    }
}

fn failed(fault: Fault) -> Outcome {
    match fault {
        Fault::Refused(reason) => Outcome::Refused(reason),
        Fault::Failed { class, .. } => Outcome::Failed(class),
        fault => panic!("a guest has caused this: {fault}"),
    }
}

fn named(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Replied(..) => "replied".into(),
        Outcome::Refused(_) => "refused by itself".into(),
        Outcome::Saved(_) => "saved".into(),
        Outcome::Failed(class) => format!("failed: {class}"),
    }
}

/// The name of the variant.
fn kind(error: &StageError) -> String {
    let text = format!("{error:?}");
    text.split(['(', ' ']).next().unwrap_or_default().to_owned()
}
