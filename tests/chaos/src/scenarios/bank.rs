//! Upgrades, rollbacks and restores of the bank, while nodes crash, are partitioned or join.

use std::time::Duration;

use crate::bank::BANK;
use crate::bank::operator::{Operation, Saved};
use crate::failure::Failure;
use crate::network::apart;
use crate::run::Run;
use crate::scenario::{Scenario, USUAL};
use crate::tool::Tool;

pub(super) const UPGRADE: Scenario = Scenario {
    name: "bank-upgrade",
    about: "the bank is upgraded while a node joins, and while nodes are killed or cut off",
    needs: &[Tool::Nft],
    nodes_at_most: 4,
    settings: SHORT_LOG,
    faults: upgrade,
    ..USUAL
};

pub(super) const ROLLBACK: Scenario = Scenario {
    name: "bank-rollback",
    about: "upgrades of the bank are undone in both ways, while nodes are killed or cut off",
    needs: &[Tool::Nft],
    faults: rollback,
    ..USUAL
};

pub(super) const RESTORE: Scenario = Scenario {
    name: "bank-restore",
    about: "the bank is restored under load: while nodes are killed or cut off, and through one that joins",
    needs: &[Tool::Nft],
    nodes_at_most: 4,
    settings: SHORT_LOG,
    faults: restore,
    ..USUAL
};

/// The bank's second version.
const SECOND: &str = "bank-v2";

/// Makes a briefly absent node catch up by snapshot. Unsuitable for rollbacks, because such a node lacks the entries
/// that a replay needs.
const SHORT_LOG: &str = "
[snapshot]
entries = 60
retained_entries = 10

[storage]
ballast_bytes = 1048576
low_water_bytes = 8388608
";

/// The time from the start of the command line to the fault, in milliseconds: about as long as a change takes.
const STRIKE_MS: (u64, u64) = (20, 160);

/// Performs the cluster's first change, a restore, and returns the restored snapshot. The first change is listed and
/// can be undone only if all nodes are up.
fn begin_history(run: &mut Run) -> Result<Saved, Failure> {
    let saved = run.save_bank()?;
    let leader = run.leader_of(BANK, &run.awake())?;
    run.change_bank(Operation::Restore(&saved), leader, |_| Ok(()))?;
    Ok(saved)
}

fn upgrade(run: &mut Run) -> Result<(), Failure> {
    begin_history(run)?;
    let leader = run.leader_of(BANK, &run.awake())?;
    let join = |run: &mut Run| run.join("learner").map(drop);
    run.change_bank(Operation::Upgrade(SECOND), leader, join)?;
    for _ in 0..run.times(3, 20) {
        // The first version does not take the field that the second has added.
        change_under_fault(run, Operation::Upgrade(SECOND))?;
        run.bank_serves_all()?;
    }
    Ok(())
}

fn rollback(run: &mut Run) -> Result<(), Failure> {
    begin_history(run)?;
    for _ in 0..run.times(1, 8) {
        change_under_fault(run, Operation::Upgrade(SECOND))?;
        run.bank_serves_all()?;
        change_under_fault(run, Operation::RollBackCode)?;
        run.bank_serves_all()?;
        // Inject no fault here, because it could leave no node with the data that the replay needs.
        let leader = run.leader_of(BANK, &run.awake())?;
        run.change_bank(Operation::Upgrade(SECOND), leader, |_| Ok(()))?;
        run.bank_serves_all()?;
        run.while_bank_rests(|run| change_under_fault(run, Operation::RollBackByReplay))?;
        run.bank_serves_all()?;
    }
    Ok(())
}

fn restore(run: &mut Run) -> Result<(), Failure> {
    let first = begin_history(run)?;
    for _ in 0..run.times(2, 20) {
        let saved = run.save_bank()?;
        run.bank_serves_all()?;
        change_under_fault(run, Operation::Restore(&saved))?;
        run.bank_serves_all()?;
    }
    // All its timers are overdue by now, and the new node is still compiling the plugin.
    let new = run.join("learner")?;
    run.change_bank(Operation::Restore(&first), new, |_| Ok(()))
}

/// Requests a change through any node, while that node or the bank's leader fails.
fn change_under_fault(run: &mut Run, operation: Operation<'_>) -> Result<(), Failure> {
    let ids = run.cluster.running();
    let leader = run.leader_of(BANK, &ids)?;
    let through = run.rng.pick(&ids).copied().unwrap_or(leader);
    let victim = if run.rng.chance(70) { leader } else { through };
    run.change_bank(operation, through, |run| {
        let time = run.rng.between(STRIKE_MS.0, STRIKE_MS.1);
        run.stay(Duration::from_millis(time))?;
        if run.rng.chance(60) {
            run.kill(victim)?;
            run.writes(20)?;
            run.start(victim)?;
        } else {
            let mut others = ids;
            others.retain(|id| *id != victim);
            run.cut("partition", &apart(&[victim], &others))?;
            run.leader_of(BANK, &others)?;
            run.writes(20)?;
            run.heal()?;
        }
        run.caught_up(victim)
    })
}
