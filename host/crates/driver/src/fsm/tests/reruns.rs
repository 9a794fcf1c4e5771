//! Tests replaying a log with another plugin: the random numbers that the plugin receives, and the reported
//! differences.

use std::sync::Arc;

use coracle_contract::{
    Digest, Environment, Fault, Image, Machine, MachineSpec, Machines, Schema, Source,
};
use coracle_doubles::kv::NativeKvs;

use super::memory::MemorySnapshots;
use super::methods::{LATER, in_each_mode, with_methods};
use super::rig::{GROUP, Rig};
use crate::fsm::{CandidatePlugin, Comparison, FinalDifferences, Rerun, TimerState};
use crate::payload::Body;
use crate::task::Outcome;
use crate::{LogReader as _, SnapshotStore};

pub(super) const OTHER: Digest = Digest([2; 32]);

/// The machines of a rig, in which the other plugin has the setting `frail` with this value.
#[derive(Debug)]
struct Frail(Arc<NativeKvs>, &'static str);

impl Frail {
    fn candidate_spec(&self, spec: &MachineSpec) -> MachineSpec {
        let mut spec = spec.clone();
        let setting = (spec.plugin == OTHER).then(|| ("frail".into(), self.1.into()));
        spec.config.extend(setting);
        spec
    }
}

impl Machines for Frail {
    fn has(&self, _: &Digest) -> bool {
        true
    }

    fn schema(&self, spec: &MachineSpec) -> Result<Option<Arc<Schema>>, Fault> {
        self.0.schema(spec)
    }

    fn start(
        &self,
        spec: &MachineSpec,
        environment: &Environment,
        source: Option<&mut dyn Source>,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        self.0
            .start(&self.candidate_spec(spec), environment, source, slack)
    }

    fn fork(
        &self,
        spec: &MachineSpec,
        image: &dyn Image,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        self.0.fork(&self.candidate_spec(spec), image, slack)
    }
}

/// Replays the rig's entire log. `store` is the snapshot store of the candidate plugin.
pub(super) fn rerun_in(rig: &Rig, frail: &'static str, store: &Arc<MemorySnapshots>) -> Rerun {
    let machines: Arc<dyn Machines> = Arc::new(Frail(Arc::clone(&rig.machines), frail));
    let stores = [Arc::default(), Arc::clone(store)].map(|store| store as Arc<dyn SnapshotStore>);
    let mut rerun = Rerun::begin(
        GROUP,
        &machines,
        stores,
        None,
        CandidatePlugin::Successor(OTHER),
    )
    .unwrap();
    for entry in rig
        .log
        .entries(GROUP, 1, rig.log.last(), usize::MAX)
        .unwrap()
    {
        rerun.step(&entry, false).unwrap();
    }
    rerun
}

pub(super) fn rerun(rig: &Rig, frail: &'static str) -> (Comparison, FinalDifferences) {
    let mut rerun = rerun_in(rig, frail, &Arc::default());
    let ends = rerun.ends(&mut |_| Ok(()));
    (rerun.comparison().clone(), ends)
}

#[test]
fn the_same_code_gives_the_same_state_whatever_stands_beside_a_command() {
    in_each_mode(&with_methods(&[("hooks", "")]), |rig| {
        rig.call(&["take none", "draw a", "draw b"]);
        rig.call(&["draw a", "trap", "draw b", "draw c", "draw d", "draw e"]);
        rig.call(&["draw a", "draw b;refuse", "draw c", "get none", "draw d"]);
        rig.keyed(&[("draw a", Some("once")), ("draw b", None)]);
        rig.keyed(&[("draw a", Some("once")), ("draw b", None), ("draw c", None)]);
        rig.call(&["at 1 draw t", "at 2 trap", "at 3 draw u"]);
        rig.fire(LATER);
        let mut spec = with_methods(&[("hooks", "")]);
        spec.limits.command_bytes /= 2;
        rig.done(Body::Activate(spec));
        rig.fire(2 * LATER);
        rig.fire(3 * LATER);

        let (found, ends) = rerun(rig, "sound");

        assert_eq!((found.commands, found.left_out), (19, 2));
        assert_eq!(
            (found.differences, found.timers.count, found.events.count),
            (0, 0, 0)
        );
        assert_eq!((ends.timers.count, ends.state.unwrap().count), (0, 0));
    });
}

#[test]
fn a_command_that_goes_otherwise_changes_no_random_number_of_its_neighbours() {
    in_each_mode(&with_methods(&[]), |rig| {
        for _ in 0..2 {
            rig.call(&[
                "draw a",
                "take none",
                "frail;draw b;draw b",
                "draw c",
                "draw d",
            ]);
        }
        for frail in ["trap", "gone"] {
            let (found, ends) = rerun(rig, frail);
            let differing: Vec<_> = found
                .examples
                .iter()
                .map(|example| &example.command[..5])
                .collect();
            assert_eq!(differing, [b"frail"; 2], "{frail}");
            assert_eq!(ends.state.unwrap().count, 1);
        }
    });
}

#[test]
fn a_timer_that_would_trap_is_found_and_the_next_one_keeps_its_random_numbers() {
    in_each_mode(&with_methods(&[]), |rig| {
        rig.call(&["at 1 frail,emit beat 1,again 5000000000", "at 2 draw a"]);
        rig.fire(LATER);

        let (found, ends) = rerun(rig, "trap");

        assert_eq!((found.differences, found.timers.count), (0, 1));
        assert!(matches!(
            found.timers.examples[0].would_be,
            Some(Outcome::Failed(_))
        ));
        assert_eq!(
            (found.events.count, &found.events.examples[0].would_be),
            (1, &None)
        );
        assert_eq!(ends.timers.examples[0].would_be, Some(TimerState::Dormant));
        assert_eq!(ends.state.unwrap().count, 0);
    });
}
