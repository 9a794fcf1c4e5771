//! Tests that a founder that lost its data does not bootstrap a second cluster after the first has outgrown its peer
//! list.

use coracle_client::{MemberList, MemberRole};
use coracle_it::eventually;

use crate::backups::has;
use crate::bootstrap::{Peers, SECRET};

/// Starts three voters whose peer list contains only the first, with the key `boat` in the fsm `kv`.
fn grown() -> Peers {
    let mut peers = Peers::with_listed(1);
    (0..3).for_each(|at| peers.start(at, SECRET));
    until_three_voters(&peers);
    peers.put_boat();
    peers
}

fn until_three_voters(peers: &Peers) {
    eventually("three voters", || {
        let list = peers.until(0, "members list -o json");
        let list: MemberList = serde_json::from_str(&list).unwrap();
        let roles = list.members.iter().map(|member| member.role);
        let settled = roles.eq([MemberRole::Voter; 3]) && list.pending.is_empty();
        settled.then_some(()).ok_or(format!("{list:?}"))
    });
}

#[test]
fn it_joins_the_majority_that_lives() {
    let mut grown = grown();

    grown.start_without_folder(0);

    assert_eq!(grown.until(0, "query kv get boat"), "coracle");
    until_three_voters(&grown);
    has(&grown.log(1), "warning");
    has(&grown.log(1), "add it to CORACLE_PEERS");
}

#[test]
fn it_waits_while_only_a_minority_lives() {
    let mut grown = grown();
    grown.kill(2);

    grown.start_without_folder(0);

    eventually("the founder to say why it waits", || {
        let log = grown.log(0);
        assert!(!grown.folder(0).join("coracle.toml").exists(), "{log}");
        log.contains("not in the peer list")
            .then_some(())
            .ok_or(log)
    });
    grown.start(2, SECRET);
    assert_eq!(grown.until(0, "query kv get boat"), "coracle");
}
