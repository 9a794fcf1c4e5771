//! Messages to and from paused fsms.

use coracle_client::PausedEnd;

use super::{MONEY, assert_moved, link_when, linked, query, transfer};
use crate::backups::{has, ok};

#[test]
fn messages_wait_at_the_sender_until_both_ends_run() {
    let cluster = linked(1, "");
    let waits_for = |end| link_when(&cluster, "bank", "savings", |link| link.paused == Some(end));
    ok(&cluster, "fsm pause savings");
    transfer(&cluster, "ann", 5);
    let link = waits_for(PausedEnd::Receiver);
    assert_eq!((link.backlog, link.last_error), (1, None));
    has(&ok(&cluster, "fsm links bank"), "the receiver is paused");

    ok(&cluster, "fsm pause bank");
    ok(&cluster, "backup saved");
    ok(&cluster, "restore saved --replace");
    ok(&cluster, "fsm resume savings");
    ok(&cluster, "health --wait 1m");
    assert_eq!(waits_for(PausedEnd::Sender).backlog, 1);
    assert_eq!(query(&cluster, "savings", "total"), MONEY);

    ok(&cluster, "fsm resume bank");
    assert_moved(&cluster, 5);
}
