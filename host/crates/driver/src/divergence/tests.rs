//! Tests the chain verdicts for every combination of reports from a few replicas.

use coracle_proto::Configuration;

use super::*;

const INDEX: Index = 9;

fn voters(count: usize) -> Configuration {
    Configuration::initial((1..=count as u64).map(NodeId))
}

/// Builds one report per character. A letter is a chain head, in upper case if the replica is in an undecided
/// quarantine. `-` is an unreachable replica, and `?` is a replica that has not reached the index.
fn reports(heads: &str) -> ChainReports {
    let testimony = |letter: u8| {
        let head = (letter != b'?').then(|| Digest([letter.to_ascii_lowercase(); 32]));
        let ruling = ChainVerdict {
            index: INDEX,
            own: head,
            finding: Finding::Undecided,
        };
        let quarantine = Quarantine {
            ruling,
            through: INDEX,
            skipped: 0,
        };
        ChainReport {
            head,
            applied: head.map_or(0, |_| INDEX),
            committed: head.map_or(0, |_| INDEX),
            skipped: 0,
            quarantine: letter.is_ascii_uppercase().then_some(quarantine),
        }
    };
    let answers = (1..)
        .zip(heads.bytes())
        .filter(|(_, letter)| *letter != b'-');
    answers
        .map(|(node, letter)| (NodeId(node), testimony(letter)))
        .collect()
}

fn short(rulings: Vec<(NodeId, ChainVerdict)>) -> String {
    let word = |(node, ruling): (NodeId, ChainVerdict)| match ruling.finding {
        Finding::Right | Finding::Reinstated => format!("{node} right"),
        Finding::Outvoted(_) => format!("{node} out"),
        Finding::Undecided => format!("{node} stops"),
    };
    rulings.into_iter().map(word).collect::<Vec<_>>().join(", ")
}

#[test]
fn a_minority_is_outvoted_and_without_a_majority_all_stop() {
    for (heads, wanted) in [
        ("aaa", ""),
        ("a-?", ""),
        ("baa", "n1 out"),
        ("ab", "n1 stops, n2 stops"),
        ("ab?", "n1 stops, n2 stops"),
        ("AB-", ""),
        ("ABc", "n3 stops"),
        ("ABb", "n1 out, n2 right"),
        ("abaca", "n2 out, n4 out"),
    ] {
        assert_eq!(
            short(judge(INDEX, &voters(heads.len()), &reports(heads))),
            wanted,
            "{heads}"
        );
    }
}

#[test]
fn whoever_is_silent_or_stopped_no_replica_of_the_true_majority_is_ever_outvoted_and_no_other_set_free()
 {
    for case in 0..7_usize.pow(5) {
        let heads: String = (0..5)
            .map(|at| char::from(b"abcAB-?"[case / 7_usize.pow(at) % 7]))
            .collect();
        let lower = heads.to_lowercase();
        let could_win = |letter| lower.matches([letter, '-', '?']).count() >= 3;
        for (node, ruling) in judge(INDEX, &voters(5), &reports(&heads)) {
            let own = char::from(lower.as_bytes()[node.0 as usize - 1]);
            let holds = match ruling.finding {
                Finding::Outvoted(_) => !could_win(own),
                Finding::Right | Finding::Reinstated => lower.matches(own).count() >= 3,
                Finding::Undecided => "abc".chars().all(|head| lower.matches(head).count() < 3),
            };
            assert!(holds, "{heads}: {node} {ruling:?}");
        }
    }
}

#[test]
fn learners_are_judged_and_have_no_say() {
    assert_eq!(
        short(judge(INDEX, &voters(1), &reports("abb"))),
        "n2 out, n3 out"
    );
    assert_eq!(short(judge(INDEX, &voters(3), &reports("a--b"))), "");
}

#[test]
fn neither_a_skip_that_not_all_know_nor_an_earlier_agreement_decides_anything() {
    let mut skipping = reports("abb");
    skipping
        .entry(NodeId(1))
        .and_modify(|report| report.skipped = 4);
    assert_eq!(judge(INDEX, &voters(3), &skipping), []);
    assert_eq!(judge(INDEX - 1, &voters(3), &reports("AAA")), []);
}

#[test]
fn an_operator_may_choose_any_replica_that_no_other_has_overtaken() {
    let choose = |heads| trust(NodeId(1), &voters(3), &reports(heads)).map(short);
    assert_eq!(choose("AB?").unwrap(), "n2 out, n1 right");
    assert_eq!(choose("aB").unwrap(), "n2 out");
    assert_eq!(
        choose("AB-b").unwrap(),
        "n2 out, n1 right",
        "n4 is a learner"
    );
    assert_eq!(choose("Abb"), Err(NotTrusted::Overtaken(NodeId(2))));
    assert_eq!(choose("?AB"), Err(NotTrusted::Behind(NodeId(1))));
    assert_eq!(choose("-AB"), Err(NotTrusted::Silent(NodeId(1))));
    assert_eq!(choose("aaa"), Err(NotTrusted::Undisputed));
}

/// Makes a quarantined replica the only one that has applied the entry after `INDEX`.
fn advance(reports: &mut ChainReports, node: u64) {
    let report = reports.get_mut(&NodeId(node)).unwrap();
    (report.applied, report.committed) = (INDEX + 1, INDEX + 1);
    report.quarantine.as_mut().unwrap().through = INDEX + 1;
}

#[test]
fn a_running_replica_that_lacks_entries_does_not_prevent_a_choice() {
    let mut reports = reports("ABa");
    advance(&mut reports, 1);
    let choose = |node, reports: &_| trust(NodeId(node), &voters(3), reports).map(short);

    assert_eq!(choose(3, &reports), Err(NotTrusted::Behind(NodeId(3))));
    assert_eq!(choose(1, &reports).unwrap(), "n2 out, n1 right");

    // A replica that has the entries, and is only slow to apply them, can continue the fsm.
    reports.get_mut(&NodeId(3)).unwrap().committed = INDEX + 1;
    assert_eq!(choose(1, &reports), Err(NotTrusted::Overtaken(NodeId(3))));
    assert_eq!(choose(3, &reports).unwrap(), "n1 out, n2 out");
}

#[test]
fn a_learner_that_is_ahead_of_every_voter_does_not_prevent_a_choice() {
    let mut reports = reports("ABC");
    advance(&mut reports, 3);

    let verdicts = trust(NodeId(1), &voters(2), &reports).map(short);

    assert_eq!(verdicts.unwrap(), "n2 out, n3 out, n1 right");
}

#[test]
fn a_snapshot_is_confirmed_by_a_majority_or_by_all_available_voters() {
    use Confirmation::{Confirmed, Pending, Refuted};
    for (heads, wanted) in [
        ("a", Confirmed),
        ("a-", Confirmed),
        ("aab", Confirmed),
        ("aa?", Confirmed),
        ("a?-", Pending { is_disputed: false }),
        ("aa???", Pending { is_disputed: false }),
        ("ab?", Pending { is_disputed: true }),
        ("ab-", Refuted),
        ("abb", Refuted),
        ("A--", Refuted),
        // The source replica was repaired after the snapshot was opened.
        ("?bb", Refuted),
    ] {
        let found = confirm(
            NodeId(1),
            Some(Digest([b'a'; 32])),
            &voters(heads.len()),
            &reports(heads),
        );
        assert_eq!(found, wanted, "{heads}");
    }
}
