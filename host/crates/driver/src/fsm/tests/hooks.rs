//! Tests the methods that the host calls automatically, at a start and after a membership change.

use coracle_proto::{Configuration, EntryKind, NodeId};

use super::methods::{LATER, in_each_mode, with_methods};
use super::rig::{Rig, initial, spec};
use crate::payload::Body;
use crate::rollback::{Rollback, StateAfter};
use crate::task::Outcome;

const HOOKS: &[(&str, &str)] = &[("hooks", "")];
const FOUNDERS: &str = "on_members {index:0,learners:[],voters:[1,2],witnesses:[]}";

/// Applies a configuration entry and returns its index.
fn configure(rig: &mut Rig, configuration: &Configuration) -> u64 {
    let position = rig.append(EntryKind::Configuration, configuration.encode());
    rig.apply(position, 0);
    position.index
}

fn voters(nodes: &[u64]) -> Configuration {
    Configuration::initial(nodes.iter().copied().map(NodeId))
}

#[test]
fn the_hooks_come_after_a_creation_an_upgrade_and_a_restore_and_not_after_a_restart() {
    in_each_mode(&with_methods(HOOKS), |rig| {
        assert_eq!(rig.fire(LATER), ["on_start", FOUNDERS]);
        let saved = rig.export();
        rig.restart();
        assert_eq!(rig.timers().pending, 0);
        rig.done(Body::Activate(with_methods(HOOKS)));
        assert_eq!(rig.fire(LATER), ["on_start", FOUNDERS]);
        assert_eq!(rig.restore(&saved), Outcome::Done);
        assert_eq!(rig.fire(LATER), ["on_start", FOUNDERS]);
        rig.assert_repeatable();
    });
}

#[test]
fn the_hooks_come_after_both_ways_back() {
    let spec = with_methods(HOOKS);
    in_each_mode(&spec, |rig| {
        rig.fire(LATER);
        let (image, plugin) = (rig.export().digest, spec.plugin);
        let after = rig.status().applied;
        let present = StateAfter::Present {
            dropped: Vec::new(),
            drops_timers: false,
        };
        for state in [StateAfter::Replayed { image, after }, present] {
            rig.done(Body::Rollback(Rollback { plugin, state }));
            assert_eq!(rig.fire(LATER), ["on_start", FOUNDERS]);
        }
    });
}

#[test]
fn a_start_sets_a_timer_only_for_a_machine_that_has_the_hook() {
    for (config, fired) in [(HOOKS, &["on_start"][..]), (&[], &[])] {
        in_each_mode(&with_methods(config), |rig| {
            rig.fire(LATER);
            rig.done(Body::Start);
            assert_eq!(rig.timers().pending, fired.len() as u64);
            assert_eq!(rig.fire(LATER), fired);
            rig.assert_repeatable();
        });
    }
}

#[test]
fn each_configuration_is_told_once_and_in_order_but_no_joint_one() {
    in_each_mode(&with_methods(HOOKS), |rig| {
        rig.fire(LATER);
        rig.checkpoint();
        rig.restart();
        let mut mixed = voters(&[1, 2, 4]);
        (mixed.learners, mixed.witnesses) = (voters(&[3]).voters, voters(&[4]).voters);
        let mut joint = mixed.clone();
        joint.outgoing = initial().voters;
        configure(rig, &joint);
        let (first, second) = (configure(rig, &mixed), configure(rig, &voters(&[1])));
        let told = [
            format!("on_members {{index:{first},learners:[3],voters:[1,2],witnesses:[4]}}"),
            format!("on_members {{index:{second},learners:[],voters:[1],witnesses:[]}}"),
        ];
        assert_eq!(rig.fire(LATER), told);
        assert_eq!(rig.timers().pending, 0);
        rig.assert_repeatable();
    });
}

#[test]
fn a_restore_tells_of_no_members_that_its_file_was_still_to_be_told_of() {
    in_each_mode(&with_methods(HOOKS), |rig| {
        rig.fire(LATER);
        configure(rig, &voters(&[1, 2, 3]));
        let saved = rig.export();
        let index = configure(rig, &voters(&[1]));
        rig.fire(LATER);
        assert_eq!(rig.restore(&saved), Outcome::Done);
        let present = format!("on_members {{index:{index},learners:[],voters:[1],witnesses:[]}}");
        assert_eq!(rig.fire(LATER), ["on_start", &present]);
    });
}

#[test]
fn members_that_were_not_heard_of_are_not_told_behind_later_ones() {
    in_each_mode(&with_methods(HOOKS), |rig| {
        rig.fire(LATER);
        configure(rig, &voters(&[1, 2, 3]));
        let founders = Vec::new();
        let index = rig.append_host(&Body::Timers { founders }).index;
        rig.host(Body::Skip { index });
        let index = configure(rig, &voters(&[1]));
        let present = format!("on_members {{index:{index},learners:[],voters:[1],witnesses:[]}}");
        assert_eq!(rig.fire(LATER), [&*present]);
        assert_eq!(rig.timers().dormant, 1);
        rig.done(Body::Activate(with_methods(HOOKS)));
        assert_eq!(rig.fire(LATER), ["on_start", &present]);
    });
}

#[test]
fn hooks_that_are_still_to_come_keep_no_file_out_and_no_plugin_without_methods() {
    let mut full = with_methods(HOOKS);
    full.limits.timer_bytes = 1;
    in_each_mode(&full, |rig| {
        let saved = rig.export();
        assert_eq!(rig.restore(&saved), Outcome::Done);
        assert_eq!(rig.timers().pending, 2);
        rig.done(Body::Activate(spec(&[])));
    });
}

#[test]
fn a_plugin_without_hooks_is_left_none() {
    in_each_mode(&with_methods(HOOKS), |rig| {
        configure(rig, &voters(&[1, 2, 3]));
        rig.done(Body::Activate(with_methods(&[])));
        configure(rig, &voters(&[1]));
        assert_eq!(rig.timers().pending, 0);
        rig.done(Body::Activate(spec(&[])));
    });
}
