//! Tests which messages a command may send, and how a full queue affects commands and timers.

use coracle_contract::MAX_MESSAGE_BYTES;
use coracle_doubles::kv::DEAF_PLUGIN;

use super::super::methods::LATER;
use super::*;
use crate::SnapshotStore as _;
use crate::events::Start;
use crate::fsm::read_links;

#[test]
fn only_a_command_that_succeeds_sends() {
    with_link(|rig| {
        let answers = rig.call(&[
            "send out (a)",
            "send out (b);refuse",
            "send out (c);take none",
            "send out (d)",
        ]);
        assert_eq!(answers, ["", "no", "?none", ""]);
        assert_eq!(
            rig.call(&["send out (e);trap", "send out (f)"]),
            ["Trap", ""]
        );
        let queue = rig.queue();
        assert_eq!(
            Vec::from_iter(queue.messages(0).map(|message| message.1.command[0])),
            b"adf"
        );
        rig.assert_repeatable();
        assert_eq!(rig.queue(), queue);
    });
}

#[test]
fn a_send_without_links_has_the_very_chain_of_a_bad_result() {
    for mode in [None, Some(0), Some(1000)] {
        let [sent, garbled] = ["send out (a)", "garble"].map(|step| {
            let mut rig = Rig::running(&sending(), mode);
            let answers = rig.call(&[
                "draw a",
                &format!("add b 1;{step}"),
                "draw a",
                "refuse",
                step,
            ]);
            assert_eq!(answers[1], "BadResult");
            rig.change(LinkEntry::HoldAll);
            let (failures, saved) = (rig.status().failures, rig.checkpoint());
            let mut file = rig
                .snapshots
                .open(GROUP, saved.last, &saved.digest)
                .unwrap();
            assert_eq!(read_links(file.as_mut()), Ok(None));
            (answers, failures, rig.status().chain, saved.digest)
        });
        assert_eq!(sent, garbled);
    }
}

#[test]
fn the_chain_covers_a_message_and_its_callback() {
    let chains = ["ask out (a)(b)", "ask out (x)(b)", "ask out (a)(x)"].map(|command| {
        let mut pair = Pair::new();
        pair.from.call(&[command]);
        pair.from.status().chain
    });
    assert!(chains[0] != chains[1] && chains[0] != chains[2]);
}

#[test]
fn a_send_that_can_never_work_fails_alone_and_says_why() {
    let large = |bytes| format!("send out ({})", "x".repeat(bytes));
    with_link(|rig| {
        rig.done(Body::Activate(MachineSpec {
            plugin: DEAF_PLUGIN,
            ..sending()
        }));
        for (command, words) in [
            ("send other (a)", "has no link"),
            (PAY, "cannot take an answer"),
            (&large(1000), "--queue-bytes"),
            (&large(MAX_MESSAGE_BYTES + 1), "in parts"),
            (r#"at 1 answer { "answer":{"link":"out"}}"#, "only the host"),
            (
                r#"cancel answer { "answer":{"link":"out"}}"#,
                "only the host",
            ),
        ] {
            let said = format!(
                "{:?}",
                rig.commands(&["add n 1", &format!("add n 100;{command}")])[1]
            );
            assert!(said.contains("BadResult") && said.contains(words), "{said}");
        }
        assert_eq!((rig.counts(["n"]), rig.queue().sent), ([6], 0));
    });
}

#[test]
fn a_full_queue_undoes_only_the_commands_that_send_on_it_and_wakes_them() {
    with_link(|rig| {
        let route = first_route(HOOK, MIN_QUEUE_BYTES);
        rig.change(LinkEntry::Open {
            link: "other".into(),
            route,
        });
        let send = "send out (a);add n 1";
        let answers = rig.call(&[
            send,
            send,
            "refuse",
            send,
            send,
            "send other (a);add n 1",
            send,
        ]);
        assert_eq!(answers, ["1", "2", "no", "3", FULL, "4", FULL]);
        rig.assert_repeatable();

        let start = Start::Index(rig.view().index);
        rig.settle(&[0], MessageOutcome::Ok);
        rig.settle(&[1], MessageOutcome::Ok);
        assert_eq!(rig.heard(start).unwrap(), ["coracle/links/out null"]);
        assert_eq!(rig.call(&[send]), ["5"]);
    });
}

#[test]
fn who_waits_for_room_is_woken_when_the_link_goes() {
    with_link(|rig| {
        assert_eq!(rig.call(&[PAY; 4])[3], FULL);
        let start = Start::Index(rig.view().index);
        rig.change(LinkEntry::Close {
            link: LINK.into(),
            generation: 1,
        });
        assert_eq!(rig.heard(start).unwrap(), ["coracle/links/out null"]);
    });
}

#[test]
fn a_timer_that_finds_the_queue_full_fires_once_there_is_room() {
    with_link(|rig| {
        rig.call(&[PAY, PAY, PAY, "at 1 add n 1,send out (a)"]);
        rig.fire(LATER);
        assert_eq!((rig.timers().dormant, rig.counts(["n"])), (1, [0]));
        rig.checkpoint();
        rig.restart();
        rig.settle(&[0], MessageOutcome::Ok);
        rig.fire(LATER);
        assert_eq!((rig.counts(["n"]), rig.queue().sent), ([1], 4));
    });
}

#[test]
fn a_timer_that_has_failed_for_want_of_its_link_fires_once_that_is_made() {
    in_each_mode(&sending(), |rig| {
        rig.call(&["at 1 send out (a)"]);
        rig.fire(LATER);
        assert_eq!(rig.timers().dormant, 1);
        rig.open(first_route(HOOK, MIN_QUEUE_BYTES));
        rig.fire(LATER);
        assert_eq!(rig.queue().sent, 1);
    });
}

#[test]
fn a_skip_holds_the_link_and_leaves_later_messages_their_ids() {
    let ids = |rig: &Rig| Vec::from_iter(rig.queue().messages(0).map(|message| message.1.id));
    with_link(|rig| {
        rig.call(&[PAY]);
        let index = rig.log.last();
        rig.call(&[PAY, PAY]);
        let before = ids(rig);
        rig.host(Body::Skip { index });
        assert_eq!(ids(rig), before[1..]);
        assert_eq!(rig.hold_reason(), Some(HoldReason::Restored));
    });
}

#[test]
fn room_wakes_only_the_timers_that_wait_for_that_link() {
    with_link(|rig| {
        let route = first_route(HOOK, MIN_QUEUE_BYTES);
        rig.change(LinkEntry::Open {
            link: "other".into(),
            route,
        });
        rig.call(&["send out (a);send other (a)"; 3]);
        rig.call(&["at 1 send out (a)", "at 2 send other (a)", "at 3 trap"]);
        rig.fire(LATER);
        rig.settle(&[0], MessageOutcome::Ok);
        assert_eq!((rig.timers().pending, rig.timers().dormant), (1, 2));
    });
}
