//! Reads the tail of an fsm's output and log from the local replica.

use std::sync::Arc;

use coracle_client::Code;
use coracle_driver::{LogError, LogReader as _};
use coracle_log::Reader;
use coracle_proto::{Entry, GroupId, Index};
use tokio::time::Instant;

use crate::api::observe::{FsmOutput, LogPage, LoggedCommand, LoggedEntry};
use crate::entries::{Content, content};
use crate::server::artifacts::transfers::blocking;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::{Failure, FailureKind};

/// The number of log bytes after which a page ends early.
const READ_BYTES: usize = 4 << 20;

/// The maximum number of commands shown per entry, and of bytes per command.
const SHOWN_COMMANDS: usize = 16;
const SHOWN_BYTES: usize = 512;

#[derive(Debug)]
pub(crate) struct Tails {
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    log: Reader,
}

impl Tails {
    pub(crate) fn new(parts: &Components) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            log: parts.artifacts.log.clone(),
        })
    }

    pub(crate) async fn output(
        &self,
        fsm: &str,
        after: u64,
        deadline: Instant,
    ) -> Result<FsmOutput, Failure> {
        let group = self.hosted(fsm, deadline).await?;
        Ok(FsmOutput {
            node: self.cluster.node.0,
            lines: self.cluster.output.after(group, after),
        })
    }

    pub(crate) async fn log(
        &self,
        fsm: &str,
        before: Index,
        limit: usize,
        deadline: Instant,
    ) -> Result<LogPage, Failure> {
        let group = self.hosted(fsm, deadline).await?;
        let status = self
            .inbox
            .status(group)
            .await
            .ok_or(FailureKind::NotHosted)?;
        let (first, last, log) = (status.floor.index + 1, status.raft.commit, self.log.clone());
        let indexes = (first..before.min(last + 1)).rev().take(limit);
        let entries = blocking(move || read_back(&log, group, indexes)).await;
        let entries = entries.map_err(|reason| Failure::not_applied(Code::Internal, reason))?;
        Ok(LogPage {
            first,
            last,
            entries,
        })
    }

    async fn hosted(&self, fsm: &str, deadline: Instant) -> Result<GroupId, Failure> {
        let group = self.router.group_of(fsm, deadline).await?;
        self.cluster
            .workers
            .get(group)
            .map(|_| group)
            .ok_or_else(|| self.replicas.not_hosted(group))
    }
}

fn read_back(
    log: &Reader,
    group: GroupId,
    indexes: impl Iterator<Item = Index>,
) -> Result<Vec<LoggedEntry>, LogError> {
    let (mut entries, mut bytes) = (Vec::new(), 0);
    for index in indexes {
        let read = match log.entries(group, index, index, READ_BYTES) {
            // The entry is not on this disk yet, or has just been compacted.
            Err(LogError::Compacted { .. }) => continue,
            read => read?,
        };
        entries.extend(read.iter().map(describe_entry));
        bytes += read.iter().map(|entry| entry.payload.len()).sum::<usize>();
        if bytes >= READ_BYTES {
            break;
        }
    }
    entries.reverse();
    Ok(entries)
}

fn describe_entry(entry: &Entry) -> LoggedEntry {
    let shown =
        |bytes: &[u8]| String::from_utf8_lossy(&bytes[..bytes.len().min(SHOWN_BYTES)]).into_owned();
    let (time, content) = content(entry);
    let (text, count, commands) = match content {
        Content::Other(text) => (Some(text), 0, Vec::new()),
        Content::Commands(batch) => {
            let commands = (0..batch.len().min(SHOWN_COMMANDS)).map(|at| LoggedCommand {
                command: shown(batch.body(at)),
                bytes: batch.body(at).len(),
                caller: batch.caller(at).map(shown),
            });
            (None, batch.len(), commands.collect())
        }
    };
    LoggedEntry {
        index: entry.index,
        term: entry.term,
        time_ms: time.map(|nanos| nanos / 1_000_000),
        text,
        count,
        commands,
    }
}
