//! Scenario steps for the bank workload: starting it, waiting for its clients, reading its journal and stopping it.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use coracle_client::{Client, CreateAccess, Role};

use super::desk::{Desk, Way};
use super::library::{Library, Rust};
use super::notes::{Change, Freshness, Note, Order};
use super::staff::Job;
use super::{BANK, Staff, WITH_TABLES};
use crate::cluster::client_of;
use crate::failure::Failure;
use crate::run::Run;

/// The timeout of the harness's own requests.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The time within which an unavailable node must redirect its clients. The manual promises "seconds", and a waiter
/// would time out by itself slightly later.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(12);

const EVERYBODY: &[Job] = &[Job::Teller, Job::Waiter, Job::Watcher];

impl Run {
    /// Starts the clients of an existing bank fsm, and waits until each has been served.
    pub(crate) fn open_bank(&mut self, seed: u64, last: u64) -> Result<(), Failure> {
        self.bank = Some(Staff::start(self, seed, last)?);
        self.bank_serves_all()
    }

    /// Waits until every client passes the highest index that any client has reached so far.
    pub(crate) fn bank_serves_all(&mut self) -> Result<(), Failure> {
        self.get_further(EVERYBODY)
    }

    /// Waits until every watcher and waiter makes progress, which shows that none is stuck on an unavailable node.
    pub(crate) fn bank_lets_nobody_hang(&mut self) -> Result<(), Failure> {
        let deadline = self.deadline.min(Instant::now() + FAILOVER_TIMEOUT);
        let usual = (self.deadline, self.bound);
        (self.deadline, self.bound) = (deadline, FAILOVER_TIMEOUT);
        let served = self.get_further(&[Job::Waiter, Job::Watcher]);
        (self.deadline, self.bound) = usual;
        served
    }

    fn get_further(&mut self, jobs: &[Job]) -> Result<(), Failure> {
        let members = self.staff()?.members.iter();
        let newest = members.map(|member| member.desk.reached()).max();
        self.reach(jobs, newest.unwrap_or(0) + 1)
    }

    fn reach(&mut self, jobs: &[Job], goal: u64) -> Result<(), Failure> {
        self.eventually("the bank to serve its clients", |run| {
            let members = run.bank.iter().flat_map(|staff| &staff.members);
            let mut members = members.filter(|member| jobs.contains(&member.job));
            let Some(late) = members.find(|member| member.desk.reached() < goal) else {
                return Ok(Ok(()));
            };
            let (name, index) = (late.desk.name, late.desk.reached());
            match late.thread.is_finished() {
                true => Ok(Err(name)),
                false => Err(format!("{name} is at index {index}, the goal is {goal}")),
            }
        })?
        .or_else(|name| {
            self.staff()?.stop()?;
            Err(Failure::harness(format!("wait for {name}"), "it has ended"))
        })
    }

    /// Runs an action while commands are paused and no timer is pending.
    pub(crate) fn while_bank_rests(
        &mut self,
        act: impl FnOnce(&mut Self) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.staff()?.signals.rest.store(true, Ordering::Relaxed);
        self.timers_through(u64::MAX)?;
        self.read_books()?;
        act(self)?;
        self.staff()?.signals.rest.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Waits until no timer is left that is due by this time of the log.
    fn timers_through(&mut self, time: u64) -> Result<(), Failure> {
        let (desk, mut library) = self.auditor(&self.awake())?;
        self.eventually("the bank's timers to fire", |_| {
            let answer = desk.statement(library.as_mut(), Freshness::Linearizable, false);
            let answer = answer.map_err(|failure| failure.to_string())?;
            match answer.done() {
                Some((_, now)) if now.next_due.is_none_or(|due| due > time) => Ok(()),
                _ => Err(format!("{answer:?}")),
            }
        })
    }

    /// Records the current journal, which a restore may later replace.
    pub(crate) fn read_books(&mut self) -> Result<(), Failure> {
        let (desk, mut library) = self.auditor(&self.awake())?;
        self.eventually("the bank's journal", |_| {
            desk.journal(library.as_mut(), Freshness::Linearizable)
        })
    }

    /// Records the bank's upgrades, rollbacks and restores, and returns their callers.
    pub(super) fn read_changes(&mut self) -> Result<Vec<String>, Failure> {
        let admin = self.admin()?;
        let history = self.eventually("the bank's history", |run| {
            let history = run.runtime.block_on(admin.history(BANK));
            history.map_err(|error| error.to_string())
        })?;
        for change in &history.changes {
            self.staff()?.notebook.write(&Note::Change(Change {
                index: change.index,
                by: change.by.clone(),
                kind: change.kind.clone(),
                plugin: change.to.name.trim_end_matches(WITH_TABLES).to_owned(),
            }));
        }
        Ok(history
            .changes
            .into_iter()
            .map(|change| change.by)
            .collect())
    }

    /// Sends a final command that all watchers must receive, and reads the journal on every node. The cluster must be
    /// healthy.
    pub(crate) fn close_bank(&mut self) -> Result<(), Failure> {
        self.bank_serves_all()?;
        self.staff()?.signals.closing.store(true, Ordering::Relaxed);
        self.eventually("the bank's last calls to end", |run| {
            let mut members = run.bank.iter().flat_map(|staff| &staff.members);
            let busy =
                members.find(|member| member.job != Job::Watcher && !member.thread.is_finished());
            busy.map_or(Ok(()), |member| {
                Err(format!("{} has one", member.desk.name))
            })
        })?;
        let (desk, mut library) = self.auditor(&self.awake())?;
        let last = self.eventually("the bank's last command", |_| {
            let order = Order {
                from: Some(0),
                amount: Some(0),
                cheque: Some("last".to_owned()),
                ..desk.order()
            };
            let answer = desk.command(library.as_mut(), "send", &order, Way::default());
            let answer = answer.map_err(|failure| failure.to_string())?;
            let entry = answer.done().map(|(_, entry)| entry.clone());
            entry.ok_or_else(|| format!("{answer:?}"))
        })?;
        // Ignore later timers: after a clock ran ahead, log time may stall for a long while.
        self.timers_through(last.time)?;
        self.reach(&[Job::Watcher], last.index)?;
        self.staff()?.stop()?;
        self.read_changes()?;
        self.read_books()?;
        for id in self.awake() {
            let (desk, mut library) = self.auditor(&[id])?;
            self.eventually(&format!("the bank's journal on n{id}"), |_| {
                desk.journal(library.as_mut(), Freshness::Stale(last.index))
            })?;
        }
        self.staff()?.notebook.write(&Note::Closed(last));
        Ok(())
    }

    /// A new token for the bank.
    pub(super) fn bank_token(&mut self, caller: &str, role: Role) -> Result<String, Failure> {
        let access = CreateAccess {
            principal: caller.to_owned(),
            role,
            // An operator uploads plugins. A client with rights on the cluster would look for other nodes.
            fsm: (role == Role::Write).then(|| BANK.to_owned()),
            tenant: None,
            ttl_seconds: None,
            csr: None,
        };
        let admin = self.admin()?;
        self.eventually("a token", |run| {
            let made = run.runtime.block_on(admin.create_access(&access));
            let made = made.map_err(|error| error.to_string())?;
            made.token.ok_or_else(|| "the answer has none".to_owned())
        })
    }

    pub(super) fn staff(&mut self) -> Result<&mut Staff, Failure> {
        let none = || Failure::harness("use the bank", "this scenario has none");
        self.bank.as_mut().ok_or_else(none)
    }

    fn admin(&self) -> Result<Client, Failure> {
        client_of(&self.awake(), REQUEST_TIMEOUT, true)
    }

    fn auditor(&mut self, ids: &[u64]) -> Result<(Desk, Box<dyn Library>), Failure> {
        let runtime = self.runtime.handle().clone();
        let staff = self.staff()?;
        let library = Rust::of(&runtime, ids, &staff.auditors_token, true)?;
        Ok((staff.auditor.clone(), library))
    }
}
