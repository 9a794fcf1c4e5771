//! Performs the actions that make a node reach its failpoints.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_client::{CreateTicket, MemberRole};

use super::places::{Point, Way};
use crate::cluster::{HTTP_PORT, QUIC_PORT, address, client_of};
use crate::ends::End;
use crate::failure::Failure;
use crate::load::FSM;
use crate::run::Run;

/// The timeout of a triggering command. The command is killed once the failpoint fires, because it may be waiting for
/// the failed node.
const MOMENT: Duration = Duration::from_secs(20);

/// The polling interval for a triggering command.
const LOOK: Duration = Duration::from_millis(25);

/// Time for a request of the harness itself.
const REQUEST: Duration = Duration::from_secs(4);

/// The fsm whose sessions expire; nobody else uses it.
pub(super) const FORGETFUL: &str = "forgetful";

/// The size of the large value, just below the command limit of 1 MiB.
const LARGE: usize = 1_000_000;

/// The number of reads of the large value with idempotency keys. Their outcomes exceed 16 MiB.
const KEYED: u64 = 20;

/// Addresses of nodes that only try to join begin after this one.
const STRANGERS: u64 = 100;

/// The lifetime of a join ticket.
const TICKET_SECONDS: u64 = 600;

/// Tracks the resources created to reach failpoints, for cleanup.
#[derive(Debug, Default)]
pub(super) struct Ways {
    /// The number of unique plugins generated.
    salted: u64,
    /// The latest unique plugin, while it can be reused.
    plugin: Option<String>,
    joined: u64,
    extra: Vec<String>,
    demoted: Option<u64>,
}

impl Ways {
    /// Performs the triggering action once. The action itself need not succeed.
    pub(super) fn lead(
        &mut self,
        run: &mut Run,
        point: &Point,
        target: u64,
        fired: impl Fn() -> bool,
    ) -> Result<(), Failure> {
        match point.place.way {
            Way::Load => {}
            Way::Transfer => ask(run, &["leader", "transfer", "--fsm", FSM], &fired)?,
            Way::Members => self.change_members(run, target, &fired)?,
            Way::Checkpoint => ask(run, &["snapshot", FSM], &fired)?,
            Way::FallBehind => fall_behind(run, point, target, &fired)?,
            Way::Create => self.create(run, &fired)?,
            Way::Upgrade => {
                let plugin = self.salted(run)?;
                ask(run, &["upgrade", FSM, &plugin], &fired)?;
            }
            Way::Join => self.join(run, target)?,
            Way::Sessions => forget(run, &fired),
            Way::Stop => {
                if run.cluster.is_running(target) {
                    run.timeline.note("stop", &format!("n{target}"));
                    run.cluster.signal(target, "TERM")?;
                }
            }
        }
        Ok(())
    }

    /// Removes the resources that the triggering actions created.
    pub(super) fn undo(&mut self, run: &mut Run) -> Result<(), Failure> {
        self.plugin = None;
        if let Some(demoted) = self.demoted.take() {
            let node = format!("n{demoted}");
            done(run, &["members", "promote", &node], &["is a voter"])?;
        }
        for name in std::mem::take(&mut self.extra) {
            done(
                run,
                &["fsm", "remove", &name],
                &["there is no fsm", "no fsm"],
            )?;
        }
        if self.joined > 0 {
            for mut stranger in run.errands.drain(..) {
                // The process may already have exited.
                let _ended = stranger.kill().and_then(|()| stranger.wait());
            }
            for node in strangers(run)? {
                let name = format!("n{node}");
                done(
                    run,
                    &["members", "remove", &name],
                    &["there is no", "no node"],
                )?;
            }
        }
        Ok(())
    }

    /// Returns the kv plugin with a unique custom section, so that no node has it yet. The plugin is reused for the
    /// current failpoint, because compiling is slow.
    fn salted(&mut self, run: &mut Run) -> Result<String, Failure> {
        if let Some(plugin) = &self.plugin {
            return Ok(plugin.clone());
        }
        self.salted += 1;
        let path = run.folder.join("failpoints/salted.wasm");
        std::fs::read(run.plugin("kv"))
            .and_then(|mut bytes| {
                // A custom section: its id, its length, the length of its name, its name.
                bytes.extend([0, 13, 4]);
                bytes.extend(b"salt");
                bytes.extend(self.salted.to_le_bytes());
                std::fs::write(&path, bytes)
            })
            .map_err(|error| Failure::harness("salt a plugin", error))?;
        let plugin = path.to_string_lossy().into_owned();
        self.plugin = Some(plugin.clone());
        Ok(plugin)
    }

    fn create(&mut self, run: &mut Run, fired: &dyn Fn() -> bool) -> Result<(), Failure> {
        let plugin = self.salted(run)?;
        let name = format!("extra-{}", self.salted);
        if self.extra.is_empty() {
            self.extra.push(name.clone());
        }
        ask(run, &["fsm", "create", &name, &plugin], fired)
    }

    fn change_members(
        &mut self,
        run: &mut Run,
        target: u64,
        fired: &dyn Fn() -> bool,
    ) -> Result<(), Failure> {
        let how = match self.demoted {
            None => "demote",
            Some(_) => "promote",
        };
        let leader = run.leader_now();
        let mut others = run.cluster.running();
        others.retain(|id| *id != target && Some(*id) != leader);
        let Some(node) = self.demoted.or(others.first().copied()) else {
            return Ok(());
        };
        self.demoted = (how == "demote").then_some(node);
        ask(run, &["members", how, &format!("n{node}")], fired)
    }

    /// Starts a node that asks `target` to let it in.
    fn join(&mut self, run: &mut Run, target: u64) -> Result<(), Failure> {
        let token = CreateTicket {
            role: MemberRole::Learner,
            ttl_seconds: TICKET_SECONDS,
            uses: 1,
        };
        let client = client_of(&[target], REQUEST, false)?;
        let Ok(made) = run.runtime.block_on(client.create_ticket(&token)) else {
            return Ok(());
        };
        self.joined += 1;
        let at = address(STRANGERS + self.joined);
        let folder = run
            .folder
            .join(format!("failpoints/stranger-{}", self.joined));
        let mut command = Command::new(run.cluster.binary());
        let stranger = command
            .args(["start", "--join", &made.ticket])
            .args(["--quic", &format!("{at}:{QUIC_PORT}")])
            .args(["--http", &format!("{at}:{HTTP_PORT}")])
            .arg(folder)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map_err(|error| Failure::harness("start a node that joins", error))?;
        run.errands.push(stranger);
        Ok(())
    }
}

/// Returns the nodes that are not founders.
fn strangers(run: &mut Run) -> Result<Vec<u64>, Failure> {
    let own = run.cluster.ids();
    let members = run.eventually("the list of members", |run| {
        let client =
            client_of(&run.awake(), REQUEST, true).map_err(|failure| failure.to_string())?;
        let members = run.runtime.block_on(client.members());
        members.map_err(|error| error.to_string())
    })?;
    let nodes = members.members.iter().map(|member| member.node);
    Ok(nodes.filter(|node| !own.contains(node)).collect())
}

/// Runs the command line for a moment.
fn ask(run: &mut Run, words: &[&str], fired: &dyn Fn() -> bool) -> Result<(), Failure> {
    let mut asked = run.beside(words)?;
    let until = Instant::now() + MOMENT;
    while !fired() && Instant::now() < until && matches!(asked.try_wait(), Ok(None)) {
        run.stay(LOOK)?;
    }
    // It may have ended by itself.
    let _ended = asked.kill().and_then(|()| asked.wait());
    Ok(())
}

/// Retries a CLI command until it succeeds or reports that an earlier attempt did.
fn done(run: &mut Run, words: &[&str], before: &[&str]) -> Result<(), Failure> {
    let what = words.join(" ");
    run.eventually(&what, |run| match run.cluster.coracle(words) {
        Ok(_) => Ok(()),
        Err(failure) => {
            let said = failure.to_string();
            match before.iter().any(|words| said.contains(words)) {
                true => Ok(()),
                false => Err(said),
            }
        }
    })
}

/// A follower misses so much that it needs a snapshot.
fn fall_behind(
    run: &mut Run,
    point: &Point,
    target: u64,
    fired: &dyn Fn() -> bool,
) -> Result<(), Failure> {
    let behind = match point.leads {
        true => run.other_than(target)?,
        false => target,
    };
    let has = run.eventually("what it has applied", |run| {
        Ok(run.status(behind)?.applied_index)
    })?;
    run.may_end.entry(behind).or_insert(End::Failure);
    run.kill(behind)?;
    // The other voter must not fail before compaction, because the armed failpoint needs a snapshot.
    run.eventually("the log to be cut past what it has", |run| {
        if fired() {
            return Ok(());
        }
        ask(run, &["snapshot", FSM], fired).map_err(|failure| failure.to_string())?;
        let leader = run.leader_now().ok_or("nobody leads")?;
        match run.status(leader)?.first_index {
            first if first > has + 1 => Ok(()),
            first => Err(format!("it begins at {first}, n{behind} has {has}")),
        }
    })?;
    super::start(run, behind)
}

/// Fills the table of idempotency keys with large outcomes.
fn forget(run: &mut Run, fired: &dyn Fn() -> bool) {
    let Ok(client) = client_of(&run.awake(), REQUEST, true) else {
        return;
    };
    let value = format!("put large {}", "x".repeat(LARGE));
    let mut keyed = vec![Bytes::from(value)];
    keyed.resize(
        usize::try_from(KEYED).unwrap_or(1),
        Bytes::from("get large"),
    );
    for command in keyed {
        if fired() {
            return;
        }
        // This request may get no response because the node has failed.
        let key = coracle_client::random_key().unwrap_or_default();
        let _whatever = run
            .runtime
            .block_on(client.apply_with_key(FORGETFUL, command, &key));
    }
}
