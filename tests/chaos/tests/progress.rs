//! Records that obey the rules for health and alerts, and records that violate each of them.

use coracle_chaos::progress::record::{Observation, Report, Sample, Work};
use coracle_chaos::progress::{alerts, check};
use coracle_chaos::tool::Tool;
use coracle_client::Condition::{self, Degraded, Healthy, Unavailable};
use coracle_client::Finding;

/// Each kind of work, the second from which it must be reported, and a series that raises its alert.
const KINDS: [(Work, u64, &str); 5] = [
    (
        Work::Commands,
        40,
        r#"coracle_fsm_availability{fsm="shop",availability="unavailable"} 1"#,
    ),
    (
        Work::Timers,
        70,
        r#"coracle_cluster_work_problems{kind="timers"} 1"#,
    ),
    (
        Work::Messages,
        70,
        r#"coracle_cluster_work_problems{kind="messages"} 1"#,
    ),
    (
        Work::Webhooks,
        70,
        r#"coracle_cluster_work_problems{kind="messages"} 1"#,
    ),
    (
        Work::Moves,
        130,
        r#"coracle_cluster_work_problems{kind="moves"} 1"#,
    ),
];

/// The fault ends at second 200, and nothing may be reported from second 220 on.
const HEALED: u64 = 200;
const CLEARED: u64 = 220;

fn report(condition: Condition, problem: &str) -> Report {
    Report {
        condition,
        findings: vec![Finding::new(condition, problem, "")],
    }
}

/// The work is stuck until `HEALED`. Two nodes report that from second `from` until before second `to`.
fn record(work: Work, series: &str, from: u64, to: u64) -> Vec<Sample> {
    let sample = |second| {
        let (report, scrape) = match (from..to).contains(&second) {
            true => (report(Unavailable, "shop: stuck"), series),
            false => (Report::default(), ""),
        };
        Sample {
            second,
            has_fault: second < HEALED,
            work: vec![Observation {
                fsm: "shop".into(),
                work,
                has_advanced: second >= HEALED,
            }],
            health: [1, 2].map(|node| (node, Ok(report.clone()))).into(),
            metrics: alerts::series_of(1, Some(scrape)),
        }
    };
    (0..=240).step_by(5).map(sample).collect()
}

#[track_caller]
fn assert_violates(samples: &[Sample], words: &str) {
    let violations = check::health(samples);
    assert!(
        matches!(&violations[..], [only] if only.contains(words)),
        "{violations:?}"
    );
}

#[test]
fn health_may_use_its_periods_but_not_exceed_them() {
    for (work, due, _) in KINDS {
        assert_eq!(check::health(&record(work, "", due, CLEARED)), [""; 0]);
        assert_violates(
            &record(work, "", due + 1, CLEARED),
            &format!("stuck {work:?} of shop"),
        );
        assert_violates(&record(work, "", due, CLEARED + 1), "outlasts");
    }
}

#[test]
fn every_node_must_name_the_fsm_with_the_right_condition() {
    for answer in [
        Ok(report(Unavailable, "n3 is down")),
        Ok(report(Unavailable, "shop-two: stuck")),
        Ok(report(Degraded, "shop: stuck")),
        Ok(Report {
            condition: Healthy,
            ..report(Unavailable, "shop: stuck")
        }),
        Err("no answer".to_owned()),
    ] {
        let mut samples = record(Work::Commands, "", 0, CLEARED);
        samples[20].health.insert(2, answer);
        assert_violates(&samples, "at 100 s, n2");
    }
}

#[test]
fn progress_restarts_the_grace_period() {
    let mut samples = record(Work::Moves, "", 0, 0);
    samples[20].work[0].has_advanced = true;
    assert_eq!(check::health(&samples), [""; 0]);
}

#[test]
fn stuck_work_must_be_reported_without_an_injected_fault_too() {
    let mut samples = record(Work::Timers, "", 0, 0);
    samples
        .iter_mut()
        .for_each(|sample| sample.has_fault = false);
    assert_violates(&samples, "hides");
}

#[test]
fn promtool_finds_late_wrong_and_lasting_alerts() {
    if let Err(missing) = Tool::Promtool.check() {
        return coracle_it::skip(&missing.to_string());
    }
    let folder = tempfile::tempdir().unwrap();
    let violation = |samples: Vec<Sample>| alerts::evaluate(folder.path(), &samples).unwrap();
    for (work, due, series) in KINDS {
        assert_eq!(violation(record(work, series, due, CLEARED)), None);
        let late = violation(record(work, series, due + 1, CLEARED)).unwrap();
        assert!(
            late.contains("'pending|firing'") && late.contains("'firing'"),
            "{late}"
        );
    }
    let (work, due, series) = KINDS[0];
    for wrong in [&series.replace("shop", "other"), KINDS[1].2] {
        assert!(
            violation(record(work, wrong, due, CLEARED))
                .unwrap()
                .contains("absent(")
        );
    }
    let lasting = violation(record(work, series, due, CLEARED + 1)).unwrap();
    assert!(
        lasting.contains("alertname!~") && !lasting.contains("absent("),
        "{lasting}"
    );
}
