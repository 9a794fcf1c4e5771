//! Two operators restore, unlink, remove and back up linked fsms at once, while their commands and nodes are killed.

mod audit; // what must hold after each round
mod task; // what an operator does

use std::time::Duration;

use coracle_client::{Client, Fsm};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::messages::order;
use super::messages::restored::Restored;
use crate::cluster::client_of;
use crate::failure::Failure;
use crate::run::Run;
use crate::scenario::{Scenario, USUAL};
use audit::Audit;
use task::{Ending, Task};

pub(super) const OPERATORS: Scenario = Scenario {
    name: "operators",
    about: "two operators restore, unlink and remove at once, and are killed; each change finishes or changes nothing",
    bank: false,
    bound: Duration::from_secs(300),
    faults: operators,
    ..USUAL
};

const TENANT: &str = "shop";

/// Each branch has the link [`NEXT`] to the other branch, and the link [`REPORTS`] to [`ARCHIVE`].
const BRANCHES: [&str; 2] = ["shop/north", "shop/south"];
const NEXT: &str = "next";
const REPORTS: &str = "reports";

/// The fsm that operators remove. It has no money.
const ARCHIVE: &str = "shop/archive";

/// The initial balance of each branch.
const MONEY: u64 = 1_000_000;

/// In backup number N, each branch has N marks. The live branches have this many before each round.
const BACKUPS: u64 = 2;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const PAYMENT_INTERVAL: Duration = Duration::from_millis(50);

/// The longest time from the start of an operation, or from one kill, to the next kill.
const MAX_KILL_DELAY_MS: u64 = 150;

fn operators(run: &mut Run) -> Result<(), Failure> {
    let client = client_of(&run.cluster.ids(), REQUEST_TIMEOUT, true)?;
    order(run, &["tenant", "create", TENANT])?;
    for branch in BRANCHES {
        crate::play::create_fsm(run, branch, "teller")?;
        order(
            run,
            &["call", branch, "open", "id=ann", &format!("amount={MONEY}")],
        )?;
    }
    link_all(run)?;
    for number in 0..BACKUPS {
        let _payers = start_payers(run, &client);
        add_marks(run, &client, number)?;
        order(
            run,
            &["backup", &backup_folder(run, number), "--tenant", TENANT],
        )?;
    }
    let rounds = run.times(6, 40);
    let mut round = 0;
    // A run proves nothing unless a kill has hit an operation in progress.
    while round < rounds || !run.totals.contains_key("kills during operations") {
        add_marks(run, &client, BACKUPS)?;
        play_round(run, &client, round)?;
        link_all(run)?;
        round += 1;
    }
    Ok(())
}

fn play_round(run: &mut Run, client: &Client, round: u64) -> Result<(), Failure> {
    let tasks = Task::draw_pair(&mut run.rng, BACKUPS + round);
    let mut payers = start_payers(run, client);
    let endings = run_under_kills(run, client, tasks)?;
    run.runtime.block_on(payers.shutdown());
    let results = Vec::from_iter(tasks.into_iter().zip(endings));
    run.timeline.note("operators", &format!("{results:?}"));
    settled(run, client)?
        .check(&results)
        .map_err(Failure::Violation)?;
    for result in results {
        if let (Task::BackUp(number), Ending::Applied) = result {
            let restored = Restored::start(run, &backup_folder(run, number))?;
            settled(run, &restored.client)?;
        }
    }
    Ok(())
}

fn run_under_kills(
    run: &mut Run,
    client: &Client,
    tasks: [Task; 2],
) -> Result<Vec<Ending>, Failure> {
    let mut commands = [tasks[0].start(run)?, tasks[1].start(run)?];
    let is_in_progress = |run: &Run| {
        let list = run.runtime.block_on(client.operations());
        list.is_ok_and(|list| list.operations.iter().any(|operation| operation.active))
    };
    // Otherwise most kills would come during the uploads.
    if run.rng.chance(80) {
        run.eventually("an operation to begin", |run| {
            let have_ended = commands
                .iter_mut()
                .all(|command| !matches!(command.try_wait(), Ok(None)));
            (have_ended || is_in_progress(run))
                .then_some(())
                .ok_or_else(|| "none has begun".to_owned())
        })?;
    }
    for command in &mut commands {
        if run.rng.chance(50) && matches!(command.try_wait(), Ok(None)) {
            command
                .kill()
                .map_err(|error| Failure::harness("kill a command", error))?;
            if is_in_progress(run) {
                *run.totals.entry("kills during operations").or_default() += 1;
            }
        }
        std::thread::sleep(Duration::from_millis(run.rng.below(MAX_KILL_DELAY_MS)));
    }
    if run.rng.chance(40) {
        let victim = run.leader_of(BRANCHES[0], &run.cluster.running())?;
        run.kill(victim)?;
        run.start(victim)?;
        run.caught_up(victim)?;
    }
    let endings = commands.iter_mut().map(|command| {
        run.eventually("a command to end", |_| {
            let status = command.try_wait().map_err(|error| error.to_string())?;
            status
                .map(Ending::of)
                .ok_or_else(|| "the command is running".to_owned())
        })
    });
    endings.collect()
}

/// Waits, without helping, until the cluster has finished everything and the branches agree.
fn settled(run: &mut Run, client: &Client) -> Result<Audit, Failure> {
    run.eventually("the cluster to settle", |run| {
        run.runtime.block_on(Audit::read(client))
    })
}

/// Creates the archive and the links that are missing.
fn link_all(run: &mut Run) -> Result<(), Failure> {
    // The log starts as that of a restored fsm does. A restore would refuse to overwrite a mere namesake.
    let like_restored = ["--index-above", "3000000000000000"];
    crate::play::create_fsm_with(run, ARCHIVE, "teller", &like_restored)?;
    for (branch, other) in BRANCHES.into_iter().zip(BRANCHES.into_iter().rev()) {
        order(run, &["fsm", "link", branch, NEXT, "--to", other])?;
        order(run, &["fsm", "link", branch, REPORTS, "--to", ARCHIVE])?;
    }
    Ok(())
}

fn add_marks(run: &mut Run, client: &Client, goal: u64) -> Result<(), Failure> {
    for branch in BRANCHES.map(|branch| client.fsm(branch)) {
        run.eventually("a branch to have its marks", |run| {
            run.runtime.block_on(async {
                while audit::read_books(&branch).await?.marks < goal {
                    branch
                        .command::<Value>("mark", ())
                        .await
                        .map_err(|error| error.to_string())?;
                }
                Ok(())
            })
        })?;
    }
    Ok(())
}

fn backup_folder(run: &Run, number: u64) -> String {
    run.folder
        .join(format!("cluster/backup-{number}"))
        .to_string_lossy()
        .into_owned()
}

/// The payments stop when the set is dropped.
fn start_payers(run: &Run, client: &Client) -> JoinSet<()> {
    let mut payers = JoinSet::new();
    for branch in BRANCHES {
        payers.spawn_on(pay(client.fsm(branch)), run.runtime.handle());
    }
    payers
}

async fn pay(branch: Fsm) {
    loop {
        let arguments = json!({"link": NEXT, "source": "ann", "target": "ann", "amount": 1});
        // The sum is the same whether the transfer is applied or not.
        let _outcome = branch.command::<Value>("transfer", arguments).await;
        tokio::time::sleep(PAYMENT_INTERVAL).await;
    }
}
