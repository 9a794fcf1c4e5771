//! Tests round trips of a replica's state, including plugins that lose data.

use std::sync::Arc;

use coracle_contract::{
    Digest, Environment, Fault, Machine, MachineSpec, Machines, Reply, Sink, Source,
};

use super::rig::{GROUP, Rig, spec};
use crate::fsm::{Finding, Mode, RoundTrip, RoundTripError, SnapshotHeader, Unverified};
use crate::payload::Body;
use crate::task::{Step, Task};
use crate::{Section, SnapshotStore as _};

const OTHER: Option<Digest> = Some(Digest([2; 32]));

fn within(rig: &Rig, successor: Option<Digest>, most: u64) -> Finding {
    let mut allowance = |bytes| (bytes <= most).then_some(()).ok_or("no room".to_owned());
    let trip = RoundTrip::new(&*rig.machines, successor, &mut allowance);
    trip.of_running(&rig.context, (GROUP, &rig.worker.published()), 0)
}

fn running(rig: &Rig, successor: Option<Digest>) -> Finding {
    within(rig, successor, u64::MAX)
}

fn failed_step(finding: Finding) -> Step {
    match finding {
        Err(RoundTripError::Failed(call)) => call.step,
        other => panic!("{other:?}"),
    }
}

fn put(rig: &mut Rig, key: &str) {
    let position = rig.append_commands(&[(&format!("put {key} 1"), None)]);
    rig.apply(position, 1);
}

/// An fsm whose state can be written as long as it has one key.
fn of_one_key() -> (Rig, MachineSpec) {
    let (mut rig, mut spec) = (Rig::imaged(100, &[]), spec(&[]));
    spec.limits.state_fuel_per_mib = 1;
    rig.host(Body::Activate(spec.clone()));
    put(&mut rig, "a");
    (rig, spec)
}

#[test]
fn a_round_trip_sees_the_entries_behind_the_image_and_changes_nothing() {
    let (mut rig, _) = of_one_key();
    let before = rig.status();
    assert_eq!(running(&rig, None), Ok(()));
    assert_eq!(rig.status(), before);

    put(&mut rig, "b");

    assert_eq!(failed_step(running(&rig, None)), Step::Snapshot);
    assert_eq!(failed_step(running(&rig, OTHER)), Step::Snapshot);
}

#[test]
fn an_upgrade_that_would_repeat_commands_is_not_refused() {
    let (mut rig, spec) = of_one_key();
    rig.host(Body::Activate(spec));
    put(&mut rig, "b");

    assert_eq!(running(&rig, OTHER), Err(Unverified::Repeated.into()));
    assert_eq!(failed_step(running(&rig, None)), Step::Snapshot);
}

#[test]
fn an_fsm_that_sleeps_is_checked_and_sleeps_on() {
    let mut rig = Rig::imaged(100, &[("restore", "trap")]);
    put(&mut rig, "a");
    rig.tell(Task::Sleep);

    assert_eq!(failed_step(running(&rig, None)), Step::Restore);
    assert_eq!(rig.status().mode, Mode::Asleep);
}

#[test]
fn lack_of_memory_refuses_nothing() {
    let mut rig = Rig::imaged(100, &[("restore", "trap")]);
    put(&mut rig, "a");
    assert!(!within(&rig, None, 1).unwrap_err().refuses());
    rig.machines.set_starved(true);
    assert!(!running(&rig, None).unwrap_err().refuses());
}

/// A plugin defined by a function that transforms the restored state, or returns nothing to refuse it. A new instance
/// starts from `{}`.
#[derive(Debug)]
struct Rewrites(fn(&str) -> Option<String>);

#[derive(Debug)]
struct Holds(String);

impl Machines for Rewrites {
    fn has(&self, _: &Digest) -> bool {
        true
    }

    fn start(
        &self,
        _: &MachineSpec,
        _: &Environment,
        source: Option<&mut dyn Source>,
        _: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        let state = source.map_or(b"{}".to_vec(), |source| {
            let chunks = std::iter::repeat_with(|| source.read(5).unwrap());
            chunks
                .take_while(|chunk| !chunk.is_empty())
                .flatten()
                .collect()
        });
        let state = self.0(str::from_utf8(&state).unwrap());
        Ok(Box::new(Holds(state.ok_or(Fault::Refused(Vec::new()))?)))
    }
}

impl Machine for Holds {
    fn apply(&mut self, _: &Environment, _: &[u8]) -> Result<Vec<Reply>, Fault> {
        unreachable!("a file has no commands")
    }

    fn query(&mut self, _: &Environment, _: &[u8]) -> Result<Reply, Fault> {
        unreachable!("nobody asks")
    }

    fn snapshot(&mut self, _: &Environment, sink: &mut dyn Sink) -> Result<(), Fault> {
        sink.write(self.0.as_bytes()).map_err(Fault::Host)
    }

    fn fuel_used(&self) -> u64 {
        0
    }
}

fn of_file(state: &str, successor: Option<Digest>, plugin: fn(&str) -> Option<String>) -> Finding {
    let mut rig = Rig::created(&[]);
    rig.host(Body::Checkpoint);
    let store = Arc::clone(&rig.snapshots);
    let taken = rig.worker.applier().snapshots().newest().cloned().unwrap();
    let taken = store.open(GROUP, taken.last, &taken.digest).unwrap();
    let last = SnapshotHeader::decode(taken.header()).unwrap().last;
    let mut writer = store.create(GROUP, last, taken.header()).unwrap();
    writer.write(Section::State, state.as_bytes()).unwrap();
    let mut reader = store.open(GROUP, last, &writer.finish().unwrap()).unwrap();
    RoundTrip::new(&Rewrites(plugin), successor, &mut |_| Ok(())).of_file(reader.as_mut())
}

#[test]
fn only_json_that_the_same_plugin_changes_is_refused() {
    let refills = |state: &str| Some(state.replace('7', "10"));
    let path = "/left".to_owned();
    let differs = Err(RoundTripError::Differs { path });
    assert_eq!(of_file(r#"{"left":7}"#, None, refills), differs);
    let same = Some(spec(&[]).plugin);
    assert_eq!(of_file(r#"{"left":7}"#, same, refills), differs);
    assert_eq!(of_file(r#"{"left":7}"#, OTHER, refills), Ok(()));
    let other_bytes = Err(Unverified::OtherBytes.into());
    assert_eq!(of_file("left 7", None, refills), other_bytes);
}

#[test]
fn a_field_that_another_plugin_ignores_is_told_from_one_that_it_knows() {
    let state = r#"{"box":{"items":[1]}}"#;
    let ignores = |path: &str| Err(Unverified::Ignored { path: path.into() }.into());

    let lenient = |_: &str| Some(r#"{"box":{}}"#.to_owned());
    assert_eq!(of_file(state, OTHER, lenient), ignores("/box/items"));
    let converts = |state: &str| Some(state.replace("items", "entries"));
    assert_eq!(of_file(state, OTHER, converts), Ok(()));
    let drops_on_purpose = |state: &str| state.contains("items").then(|| r#"{"box":{}}"#.into());
    assert_eq!(of_file(state, OTHER, drops_on_purpose), Ok(()));

    let keeps_anything = |state: &str| match state {
        "{}" => Some(r#"{"crate":{}}"#.to_owned()),
        _ => Some(state.replacen('{', r#"{"crate":{},"#, 1)),
    };
    assert_eq!(of_file(state, OTHER, keeps_anything), ignores("/box"));
    let adds = |state: &str| match state {
        "{}" => Some(r#"{"box":{},"crate":{}}"#.to_owned()),
        _ => Some(state.replacen('{', r#"{"crate":{},"#, 1)),
    };
    assert_eq!(of_file(state, OTHER, adds), Ok(()));
}
