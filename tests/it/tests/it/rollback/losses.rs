//! An automatic rollback refuses to lose the old plugin's data, and a manual rollback asks only about real losses.

use coracle_it::Cluster;

use super::{CONFLICT, expect, history_when, kinds, ok, play};

/// The points for which `scores` and `scores-flawed` add prizes to the state.
const JACKPOT: u64 = 777_777;

/// Waits for the end of a probation, and checks that its rollback was refused for `reason`.
pub(super) fn assert_refused(cluster: &Cluster, fsm: &str, reason: &str) {
    let history = history_when(cluster, fsm, |history| {
        history.changes[0].probation.as_ref().unwrap().state != "running"
    });
    assert_eq!(kinds(&history), ["upgrade"]);
    let probation = history.changes[0].probation.as_ref().unwrap();
    let whole = probation.reason.as_deref().unwrap();
    expect(cluster, &format!("fsm history {fsm}"), 0, &[reason, whole]);
}

#[test]
fn a_probation_keeps_a_field_that_the_old_plugin_has_in_one_variant() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("s", "scores", &[]);
    assert!(play(&cluster, "s", "ann", JACKPOT));
    ok(
        &cluster,
        "upgrade s @scores-flawed --probation 0% --probation-calls 1",
    );
    assert!(play(&cluster, "s", "ann", JACKPOT));
    assert!(!play(&cluster, "s", "ann", 0));

    assert_refused(&cluster, "s", "/prizes/*/note");
    expect(
        &cluster,
        "fsm rollback s --code --yes",
        0,
        &["/prizes/*/note is dropped"],
    );
}

#[test]
fn a_dropped_table_needs_confirmation_only_if_it_had_rows() {
    let cluster = Cluster::start(1);
    for (fsm, rows, code) in [("empty", 0, 0), ("full", 1, CONFLICT)] {
        cluster.create_fsm(fsm, "depot", &[]);
        ok(&cluster, &format!("call {fsm} add count={rows}"));
        ok(&cluster, &format!("upgrade {fsm} @depot-dropped"));
        let output = expect(&cluster, &format!("fsm rollback {fsm} --code"), code, &[]);
        assert_eq!(output.contains("dropped table"), rows > 0, "{output}");
    }
}
