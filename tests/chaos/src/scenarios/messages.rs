//! Three fsms pay each other and a webhook during crashes, partitions and backups.

mod books; // where the money is
pub(super) mod restored; // a backup as a cluster of its own

use std::collections::BTreeSet;
use std::time::Duration;

use coracle_client::Fsm;
use coracle_it::{HOOK_SECRET, HookRequest, HookResponse, HookServer};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::cluster::client_of;
use crate::failure::Failure;
use crate::network::apart;
use crate::rng::Rng;
use crate::run::Run;
use crate::scenario::{Scenario, USUAL};
use crate::tool::Tool;
use books::Books;
use restored::Restored;

pub(super) const MESSAGES: Scenario = Scenario {
    name: "messages",
    about: "three fsms pay each other and a hook under faults; the money is all there, also in each backup",
    needs: &[Tool::Nft],
    bank: false,
    bound: Duration::from_secs(300),
    faults: messages,
    ..USUAL
};

/// The fsms. Each has the link [`NEXT`] to the one after it, and the hook [`BILLING`].
const BRANCHES: [&str; 3] = ["north", "east", "west"];
const NEXT: &str = "next";
const BILLING: &str = "billing";

/// The initial balance of each branch. Every payment is 1, so message counts equal amounts.
const MONEY: u64 = 1_000_000;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The time between two payments of a branch.
const PAUSE: Duration = Duration::from_millis(10);

/// The time from the start of a backup to the fault, in milliseconds.
const STRIKE_MS: (u64, u64) = (20, 400);

fn messages(run: &mut Run) -> Result<(), Failure> {
    let server = HookServer::start(|request| match request.earlier_tries {
        0 if request.id().ends_with(['0', 'f']) => HookResponse::Lost,
        _ if is_taken(request) => HookResponse::status(200),
        _ => HookResponse::status(402),
    });
    let played = open_branches(run, &server).and_then(|()| play(run, &server));
    // After a failure a node may keep retrying, so no other program may reuse this port.
    if played.is_err() {
        run.cluster
            .running()
            .into_iter()
            .try_for_each(|id| run.kill(id))?;
    }
    played
}

/// Returns true if the hook's server takes a charge. The id decides, so that each try gets the same verdict.
fn is_taken(request: &HookRequest) -> bool {
    request.id().ends_with(|last: char| last.is_ascii_digit())
}

fn play(run: &mut Run, server: &HookServer) -> Result<(), Failure> {
    let client = client_of(&run.cluster.ids(), REQUEST_TIMEOUT, true)?;
    let mut payers = JoinSet::new();
    for branch in BRANCHES {
        payers.spawn_on(
            pay(client.fsm(branch), Rng::new(run.rng.draw(), 0)),
            run.runtime.handle(),
        );
    }
    let mut backups = Vec::new();
    for (round, branch) in (0..run.times(3, 15)).zip(BRANCHES.into_iter().cycle()) {
        // This leaves pending refunds in the backup.
        order(run, &["call", branch, "be_stubborn", "on=true"])?;
        run.eventually("a refund that stays", |run| {
            let links = run
                .runtime
                .block_on(client.links(branch))
                .map_err(|error| error.to_string())?;
            let stays = links
                .link(NEXT)
                .is_some_and(|link| link.dormant_answers > 0);
            stays.then_some(()).ok_or(format!("{links:?}"))
        })?;
        backups.push(back_up_under_fault(run, round, branch)?);
        order(run, &["call", branch, "be_stubborn", "on=false"])?;
        for link in [NEXT, BILLING] {
            order(run, &["fsm", "link", branch, link, "--retry"])?;
        }
    }
    run.runtime.block_on(payers.shutdown());

    let books = run.eventually("the books to agree with the hook's server", |run| {
        let books = run.runtime.block_on(Books::read(&client))?;
        let requests = server.requests();
        let taken = BTreeSet::from_iter(
            requests
                .iter()
                .filter(|request| is_taken(request))
                .map(HookRequest::id),
        );
        books.check_end(taken.len() as u64).map(|()| books)
    })?;
    run.totals.insert("transfers", books.received);
    run.totals.insert("refunds", books.refunded);
    run.totals.insert("charges", books.spent);
    for branch in BRANCHES {
        order(run, &["fsm", "unlink", branch, BILLING])?;
    }
    backups.iter().try_for_each(|backup| audit(run, backup))
}

/// Retries an idempotent CLI command until it succeeds.
pub(super) fn order(run: &mut Run, line: &[&str]) -> Result<(), Failure> {
    run.eventually(&line.join(" "), |run| {
        run.cluster
            .coracle(line)
            .map(drop)
            .map_err(|error| error.to_string())
    })
}

fn open_branches(run: &mut Run, server: &HookServer) -> Result<(), Failure> {
    let (address, secret) = (server.address().to_string(), run.folder.join("secret"));
    std::fs::write(&secret, HOOK_SECRET)
        .map_err(|error| Failure::harness("write a secret", error))?;
    let (url, secret) = (format!("http://{address}/"), secret.to_string_lossy());
    order(run, &["tenant", "hooks", "default", "--allow", &address])?;
    for branch in BRANCHES {
        crate::play::create_fsm(run, branch, "teller")?;
        order(
            run,
            &["call", branch, "open", "id=ann", &format!("amount={MONEY}")],
        )?;
        order(
            run,
            &[
                "fsm",
                "link",
                branch,
                BILLING,
                "--url",
                &url,
                "--secret-file",
                &secret,
            ],
        )?;
    }
    let mut pairs = BRANCHES
        .into_iter()
        .zip(BRANCHES.into_iter().cycle().skip(1));
    pairs.try_for_each(|(branch, next)| order(run, &["fsm", "link", branch, NEXT, "--to", next]))
}

async fn pay(branch: Fsm, mut rng: Rng) {
    loop {
        let to = |target| json!({"link": NEXT, "source": "ann", "target": target, "amount": 1});
        let (method, arguments) = match rng.below(5) {
            0 => (
                "charge",
                json!({"link": BILLING, "source": "ann", "amount": 1}),
            ),
            1 => ("transfer", to("nobody")),
            _ => ("transfer", to("ann")),
        };
        // The sum is the same whether it is applied or not.
        let _outcome = branch.command::<Value>(method, arguments).await;
        tokio::time::sleep(PAUSE).await;
    }
}

/// Fails a branch's leader during a backup, and retries the backup if needed. Returns the backup directory.
fn back_up_under_fault(run: &mut Run, round: u64, branch: &str) -> Result<String, Failure> {
    let folder = run
        .folder
        .join(format!("cluster/backup-{round}"))
        .to_string_lossy()
        .into_owned();
    let mut others = run.cluster.running();
    let victim = run.leader_of(branch, &others)?;
    others.retain(|id| *id != victim);
    run.timeline.note("backup", &folder);
    let mut backup = run.beside(&["backup", &folder])?;
    let delay = run.rng.between(STRIKE_MS.0, STRIKE_MS.1);
    run.stay(Duration::from_millis(delay))?;
    let is_killed = round.is_multiple_of(2);
    match is_killed {
        true => run.kill(victim)?,
        false => run.cut("partition", &apart(&[victim], &others))?,
    }
    run.leader_of(branch, &others)?;
    run.writes(20)?;
    match is_killed {
        true => run.start(victim)?,
        false => run.heal()?,
    }
    run.caught_up(victim)?;
    let status = run.eventually("the backup to end", |_| {
        backup
            .try_wait()
            .map_err(|error| error.to_string())?
            .ok_or_else(|| "it goes on".to_owned())
    })?;
    if !status.success() {
        order(run, &["backup", &folder])?;
    }
    Ok(folder)
}

/// Restores a backup and counts its money. The links between the branches go on by themselves, and the hooks stay held.
fn audit(run: &mut Run, backup: &str) -> Result<(), Failure> {
    run.cluster.coracle(&["backup", "verify", backup])?;
    let restored = Restored::start(run, backup)?;
    run.eventually(&format!("all money to be in {backup}"), |run| {
        run.runtime.block_on(Books::read(&restored.client))?.check()
    })
}
