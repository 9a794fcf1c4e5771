//! Finds revocations that are in this node's log but not yet in its directory.
//!
//! A node that starts without a majority cannot tell which entries are committed, so its directory can be much older
//! than before the restart. Refusing a token because of an uncommitted entry is safe; accepting a token is not.
//!
//! The *cluster directory* is the cluster's metadata (nodes, fsms, tenants and tokens), replicated by Raft group 0.

use std::convert::Infallible;
use std::sync::Arc;

use coracle_contract::Digest;
use coracle_driver::LogReader as _;
use coracle_driver::directory::{AccessTokens, DirectoryCommand, DirectoryState};
use coracle_driver::payload::{self, Body, Payload};
use coracle_log::Reader;
use coracle_proto::{EntryKind, GroupId, Index};
use tokio::sync::OnceCell;

use crate::server::artifacts::transfers::blocking;
use crate::server::cluster::ClusterView;

/// The access tokens as of the end of the directory's log.
#[derive(Debug)]
pub(super) struct LoggedTokens {
    log: Reader,
    /// The index of the last command, and the tokens after it. Later entries come from a leader, which commits them.
    replayed: OnceCell<(Index, AccessTokens)>,
}

impl LoggedTokens {
    pub(super) fn new(log: Reader) -> Self {
        Self {
            log,
            replayed: OnceCell::new(),
        }
    }

    /// Whether this node's disk may record the revocation of a token that its directory still accepts.
    pub(super) async fn may_be_revoked(&self, cluster: &ClusterView, token: Digest) -> bool {
        let (applied, directory) = cluster.latest_directory();
        let floor = self
            .log
            .floor(GroupId::SYSTEM)
            .map_or(0, |floor| floor.last.index);
        if applied == 0 && floor > 0 {
            // The tokens are in a snapshot that is not loaded.
            return true;
        }
        let (log, state) = (self.log.clone(), Arc::clone(&directory));
        let read = move || {
            Ok::<_, Infallible>(replay(
                &log,
                applied.max(floor),
                Arc::unwrap_or_clone(state),
            ))
        };
        let tokens = match self.replayed.get_or_try_init(|| blocking(read)).await {
            Ok((last, tokens)) if *last > applied => tokens,
            Ok(_) => &directory.access,
            Err(_) => return true,
        };
        !tokens.is_empty() && !tokens.contains_key(&token)
    }
}

fn replay(log: &Reader, mut index: Index, mut directory: DirectoryState) -> (Index, AccessTokens) {
    let mut last_command = 0;
    while let Ok(entries) = log.entries(GroupId::SYSTEM, index + 1, index + 1, 0)
        && let Some(entry) = entries.first()
    {
        index = entry.index;
        if entry.kind == EntryKind::Normal
            && let Ok(Payload {
                time,
                body: Body::Commands(batch),
                ..
            }) = payload::decode(&entry.payload)
        {
            last_command = index;
            for command in
                (0..batch.len()).flat_map(|ordinal| DirectoryCommand::decode(batch.body(ordinal)))
            {
                let _refused = directory.apply(index, time, command);
            }
        }
    }
    let mut tokens = std::mem::take(&mut directory.access);
    tokens.retain(|token, _| !directory.has_token_ended(token));
    (last_command, tokens)
}
