//! Work that ends without success and without a callback is counted and sampled for the log.

use super::super::methods::LATER;
use super::*;
use crate::fsm::{DROP_REPORT_PERIOD, DroppedWork};

#[test]
fn only_unsuccessful_messages_without_a_callback_count_as_dropped() {
    with_link(|rig| {
        rig.call(&["send out (a)", PAY, "send out (b)"]);
        rig.settle(&[0], MessageOutcome::Ok);
        rig.settle(&[1, 2], MessageOutcome::Refused);
        rig.call(&["send out (c)"]);
        rig.change(LinkEntry::Close {
            link: LINK.into(),
            generation: 1,
        });

        let totals = rig.worker.status().totals;
        let (dropped, period) = (
            totals.dropped_messages,
            DROP_REPORT_PERIOD.as_nanos() as u64,
        );
        assert_eq!((dropped.count, totals.dropped_timers.count), (2, 0));
        assert!(
            dropped.is_recent(totals.time + period - 1) && !dropped.is_recent(totals.time + period)
        );
        let logged = rig.worker.published().take_dropped();
        assert!(
            matches!(&logged[..], [DroppedWork::Message { link, .. }] if link == LINK),
            "{logged:?}"
        );
    });
}

#[test]
fn only_discarded_timers_count_as_dropped() {
    with_link(|rig| {
        rig.call(&[
            "ask out (a)(refuse)",
            "at 1 note",
            "at 2 refuse",
            "at 3 take none",
            "at 4 trap",
        ]);
        rig.settle(&[0], MessageOutcome::Ok);
        rig.fire(LATER);
        assert_eq!(
            (
                rig.worker.status().totals.dropped_timers.count,
                rig.timers().dormant
            ),
            (2, 2)
        );
    });
}
