//! The slow command log. The leader's timings are added to a record after the client has its response.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_client::{Problem, SlowCommand, SlowCommands, SlowEntry};
use coracle_driver::directory::Scope;
use coracle_proto::{GroupId, Index};
use futures_util::StreamExt as _;
use tokio::sync::{Mutex as AsyncMutex, mpsc};
use tokio::time::{Instant, interval, sleep};
use tracing::warn;

use super::survey::{SURVEY_TIMEOUT, Survey, fsms_in_scope};
use crate::metrics::Metrics;
use crate::server::cluster::ClusterView;
use crate::server::cluster::recent::Recent;
use crate::server::components::Components;
use crate::server::data::meter::{MAX_UNRECORDED, SlowRequest};
use crate::server::rpc::{Failure, request};
use crate::server::settings::Settings;

/// The maximum number of records per fsm and per node.
const FSM_SLOW_RECORDS: usize = 256;
const NODE_SLOW_RECORDS: usize = 8192;

/// The maximum number of records logged per period. When the disk stalls, every command is slow.
const MAX_LOGGED: usize = 100;
const LOG_PERIOD: Duration = Duration::from_secs(10);

/// The delay between rounds of timing requests.
const TIMING_INTERVAL: Duration = Duration::from_millis(20);

type Records = Recent<SlowCommand, FSM_SLOW_RECORDS, NODE_SLOW_RECORDS>;
type EntryKey = (GroupId, Index);
pub(crate) type Timings = Vec<(EntryKey, SlowEntry)>;

#[derive(Debug)]
pub(crate) struct SlowLog {
    cluster: Arc<ClusterView>,
    settings: Arc<Settings>,
    metrics: Arc<Metrics>,
    survey: Survey,
    incoming: AsyncMutex<mpsc::Receiver<SlowRequest>>,
    records: Mutex<Records>,
}

impl SlowLog {
    pub(crate) fn new(parts: &Components, incoming: mpsc::Receiver<SlowRequest>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            settings: Arc::clone(&parts.settings),
            metrics: Arc::clone(&parts.metrics),
            survey: Survey::new(parts),
            incoming: AsyncMutex::new(incoming),
            records: Mutex::new(Records::new()),
        })
    }

    /// The newest records of all nodes.
    pub(crate) async fn list(
        &self,
        scope: Scope,
        limit: usize,
        deadline: Instant,
    ) -> Result<SlowCommands, Failure> {
        self.survey.check(&scope)?;
        let wanted = request::SlowRecords { scope, limit };
        let mut all = SlowCommands::default();
        let mut answers = self
            .survey
            .broadcast::<Vec<SlowCommand>, _>(&wanted, deadline);
        while let Some((node, answer)) = answers.next().await {
            match answer {
                Some(records) => all.commands.extend(records),
                None => all.missing.push(node.0),
            }
        }
        all.commands.extend(self.list_here(&wanted));
        all.commands
            .sort_by_key(|command| Reverse((command.time_ms, command.index)));
        all.commands.truncate(limit);
        all.missing.sort_unstable();
        all.threshold_ms = self.settings.get().metrics.slow_command_ms;
        Ok(all)
    }

    pub(crate) fn list_here(&self, wanted: &request::SlowRecords) -> Vec<SlowCommand> {
        let (directory, records) = (self.cluster.directory(), self.records());
        let found =
            fsms_in_scope(&directory, &wanted.scope).flat_map(|(_, fsm)| records.of(fsm.group));
        let mut found: Vec<_> = found.collect();
        found.sort_by_key(|command| Reverse((command.time_ms, command.index)));
        found.into_iter().take(wanted.limit).cloned().collect()
    }

    /// Returns the timings that this node measured for `entries` as their leader.
    pub(crate) fn timings_here(&self, entries: &BTreeSet<EntryKey>) -> Timings {
        let found = self.metrics.timeline.find(entries).into_iter();
        let found = found.map(|timed| {
            let mut entry = SlowEntry::default();
            entry.leader = self.cluster.node.0;
            (entry.commands, entry.fuel) = (timed.guest.commands, timed.guest.fuel);
            [entry.log_ms, entry.quorum_ms, entry.guest_ms] =
                [timed.log, timed.quorum, timed.guest.time].map(millis);
            (timed.at, entry)
        });
        found.collect()
    }

    /// Records slow commands until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut incoming = self.incoming.lock().await;
        let (mut periods, mut in_period) = (interval(LOG_PERIOD), 0);
        loop {
            let mut round = Vec::new();
            tokio::select! {
                1.. = incoming.recv_many(&mut round, MAX_UNRECORDED) => {}
                _ = periods.tick() => {
                    if in_period > MAX_LOGGED {
                        warn!(count = in_period - MAX_LOGGED, "further slow commands were not logged: see `coracle \
                             slow`");
                    }
                    in_period = 0;
                    self.forget_removed();
                    continue;
                }
            }
            let timings = self.timings(round.iter().filter_map(place).collect()).await;
            for slow in round {
                let (group, entry) = (slow.group, place(&slow).and_then(|key| timings.get(&key)));
                let Some(record) = self.record(slow, entry) else {
                    continue;
                };
                in_period += 1;
                if in_period <= MAX_LOGGED {
                    log(&record);
                }
                self.records().push(group, record, 1);
            }
            sleep(TIMING_INTERVAL).await;
        }
    }

    /// Collects timings from all nodes, because the leader may have changed and this node may have no replica.
    async fn timings(&self, mut entries: BTreeSet<EntryKey>) -> BTreeMap<EntryKey, SlowEntry> {
        let (wanted, mut found) = (
            entries.len(),
            BTreeMap::from_iter(self.timings_here(&entries)),
        );
        entries.retain(|key| !found.contains_key(key));
        let mut answers = self.survey.broadcast::<Timings, _>(
            &request::Timings { entries },
            Instant::now() + 2 * SURVEY_TIMEOUT,
        );
        while found.len() < wanted
            && let Some((_, answer)) = answers.next().await
        {
            found.extend(answer.into_iter().flatten());
        }
        found
    }

    /// Builds a record, or returns `None` if the fsm was removed.
    fn record(&self, slow: SlowRequest, entry: Option<&SlowEntry>) -> Option<SlowCommand> {
        let mut record = SlowCommand::default();
        record.fsm = self.cluster.directory().fsm_of(slow.group)?.0.into();
        (record.time_ms, record.node) = (slow.time / 1_000_000, self.cluster.node.0);
        (record.method, record.principal) = (slow.method, slow.principal);
        (record.count, record.index) = (slow.count, slow.ending.index);
        record.outcome = match slow.ending.problem {
            None => "ok".into(),
            Some(code) => Problem::new(code, "").exact_code().into(),
        };
        record.total_ms = millis(slow.took);
        record.entry = entry.cloned().map(|mut timing| {
            let rest = record.total_ms - timing.log_ms - timing.quorum_ms - timing.guest_ms;
            timing.queue_ms = (rest.max(0.0) * 1e3).round() / 1e3;
            timing
        });
        Some(record)
    }

    /// Drops the data of removed fsms. Every fsm with a record also has call counters, so scanning those suffices.
    fn forget_removed(&self) {
        let groups: Vec<_> = self.metrics.methods.groups().keys().copied().collect();
        let directory = self.cluster.directory();
        for group in groups
            .into_iter()
            .filter(|group| directory.fsm_of(*group).is_none())
        {
            self.metrics.methods.groups().remove(&group);
            self.records().forget(group);
        }
    }

    fn records(&self) -> MutexGuard<'_, Records> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the entry that a command waited for, or `None` for a replayed outcome, which names an earlier entry.
fn place(slow: &SlowRequest) -> Option<EntryKey> {
    Some((
        slow.group,
        slow.ending.index.filter(|_| !slow.ending.replayed)?,
    ))
}

fn millis(time: Duration) -> f64 {
    time.as_micros() as f64 / 1e3
}

fn log(record: &SlowCommand) {
    let entry = record.entry.as_ref();
    warn!(
        target: "coracle::slow",
        fsm = record.fsm,
        method = record.method,
        principal = record.principal,
        count = record.count,
        index = record.index,
        outcome = record.outcome,
        fuel = entry.map(|entry| entry.fuel),
        total_ms = record.total_ms,
        queue_ms = entry.map(|entry| entry.queue_ms),
        log_ms = entry.map(|entry| entry.log_ms),
        quorum_ms = entry.map(|entry| entry.quorum_ms),
        guest_ms = entry.map(|entry| entry.guest_ms),
        "a command was slow"
    );
}
