//! What is known of a peer, and its end.

use std::time::Duration;

use coracle_transport::{
    Address, Config, FailureKind, Lane, PeerFailure, Refusal, TransportOptions,
};

use crate::cluster::{ONE, TWO, authority, config, heartbeat, pair, start};
use crate::relay::Relay;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_node_is_cut_off_at_once_and_told_why_and_stays_out() {
    let (one, two) = pair().await;

    two.recorder.refuse(ONE);
    two.transport.drop_peer(ONE);

    one.recorder.until("down", |seen| seen.down == [TWO]).await;
    one.until_refused(TWO, &["this node was removed"]).await;
    let failure = one.transport.peer_state(TWO).expect("known").last_error;
    assert_eq!(failure, Some(PeerFailure::NotMember(Refusal::Removed)));
    assert_eq!(two.transport.peer_state(ONE), None, "not dialled any more");
    assert_eq!(one.recorder.seen().up, [TWO], "never let in again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peers_version_and_epochs_are_known_once_either_end_has_dialled() {
    let authority = authority("prod");
    let one = start(Config {
        epochs: vec![1, 2],
        ..config(&authority, ONE)
    });
    let two = start(config(&authority, TWO));
    one.transport.set_peer(TWO, two.addr());
    two.transport.set_peer(ONE, one.addr());
    one.until_up(TWO).await;
    two.until_up(ONE).await;

    let one_as_seen = two.transport.peer_state(ONE).expect("known");

    assert_eq!(one_as_seen.version, Some(1));
    assert_eq!(one_as_seen.epochs, [1, 2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_happens_with_a_peer_is_counted() {
    let authority = authority("prod");
    let (one, two) = (
        start(config(&authority, ONE)),
        start(config(&authority, TWO)),
    );
    let nowhere = "127.0.0.1:1".parse().expect("address");
    one.transport.set_peer(TWO, nowhere);
    one.until_refused(TWO, &["no answer"]).await;
    one.transport
        .send(TWO, Lane::Append(2), vec![heartbeat(ONE, TWO, 0, 0)])
        .expect_err("not connected");
    one.transport.set_peer(TWO, two.addr());
    one.until_up(TWO).await;
    two.transport.set_peer(ONE, one.addr());
    two.until_up(ONE).await;

    let stats = one.transport.peer_stats(TWO).expect("known");

    assert!(stats.rtt.is_some_and(|rtt| rtt > Duration::ZERO));
    assert!(
        stats.bytes_sent > 1000 && stats.bytes_received > 1000,
        "{stats:?}"
    );
    assert_eq!(stats.envelopes_dropped[&Lane::Append(2)], 1);
    assert_eq!(stats.envelopes_dropped[&Lane::Control], 0);
    assert_eq!((stats.connections_made, stats.reconnects), (1, 0));
    assert!(stats.handshake_failures[&FailureKind::Timeout] >= 1);
    assert!(stats.connections_lost.is_empty());
    assert_eq!(one.transport.peers(), [TWO]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_falls_silent_is_reported_and_comes_back_when_it_speaks() {
    let authority = authority("prod");
    let two = start(config(&authority, TWO));
    let one = start(Config {
        limits: TransportOptions::detecting(Duration::from_secs(1)),
        ..config(&authority, ONE)
    });
    let network = Relay::to(two.addr()).await;
    one.transport.set_peer(TWO, network.addr);
    one.until_up(TWO).await;

    // Nobody sends anything but signs of life; nothing is closed, nothing answers.
    network.cut();

    one.recorder.until("down", |seen| seen.down == [TWO]).await;
    let lost = one
        .transport
        .peer_stats(TWO)
        .expect("known")
        .connections_lost;
    assert_eq!(lost[&FailureKind::Timeout], 1);
    network.mend();
    one.recorder
        .until("up again", |seen| seen.up == [TWO, TWO])
        .await;
    assert_eq!(one.transport.peer_stats(TWO).expect("known").reconnects, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_is_found_at_any_of_its_addresses_and_kept_while_that_is_among_them() {
    let authority = authority("prod");
    let one = start(config(&authority, ONE));
    let two = start(config(&authority, TWO));
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").expect("a port");
    let silent = Address::from(silent.local_addr().expect("bound"));
    let named = Address::parse_or("localhost", two.addr().port()).expect("a name");

    let all = vec![silent.clone(), one.addr().into(), named.clone()];
    one.transport.set_addresses(TWO, all);
    one.until_up(TWO).await;
    one.transport.set_addresses(TWO, vec![named]);
    let asked = one
        .transport
        .request(TWO, "a".into(), Duration::from_secs(30));
    asked.await.expect("is connected");

    assert_eq!(two.transport.callers(), [(ONE, one.addr())]);
    assert_eq!(one.recorder.seen().down, []);
    one.transport.set_addresses(TWO, vec![silent]);
    one.recorder.until("down", |seen| seen.down == [TWO]).await;
}

#[test]
fn detection_bounds_silence_and_the_signs_of_life_fit_in_several_times() {
    for millis in [1, 500, 2_000, 60_000] {
        let time = Duration::from_millis(millis);
        let limits = TransportOptions::detecting(time);
        let bound = time.max(Duration::from_millis(500));
        assert!(limits.idle_timeout + limits.keep_alive_interval <= bound);
        assert!(limits.keep_alive_interval * 3 < limits.idle_timeout);
    }
}

#[test]
fn failures_say_what_they_are() {
    let failure = PeerFailure::NotMember(Refusal::Unknown);
    assert_eq!(
        failure.to_string(),
        "the peer reports that this node is not a member of this cluster"
    );
    assert_eq!(failure.kind().as_str(), "not_member");
}
