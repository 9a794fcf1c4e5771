//! Ends the access tokens of an fsm with that fsm, and makes them valid again when the same fsm is restored.
//!
//! A token names its fsm, but a name can be reused. The directory therefore marks an fsm's tokens as ended when the fsm
//! is removed. An *origin* identifies a Raft group that has run the fsm. Every saved state names its group, so a
//! restore can show that it brings back the removed fsm, and not another fsm under the same name.

use std::collections::BTreeMap;

use coracle_contract::Digest;
use coracle_proto::GroupId;
use serde::{Deserialize, Serialize};

use super::access::{AccessTokens, Scope};
use super::state::DirectoryState;
use crate::Hasher;
use crate::features::Feature;
use crate::operations::OperationId;

/// The maximum number of origins that a token remembers. The oldest is forgotten first.
pub const MAX_TOKEN_ORIGINS: usize = 16;

/// Identifies a group among the groups of all clusters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin(Digest);

impl Origin {
    /// Returns the origin of the states that `group` saves in the cluster with this name.
    pub fn new(cluster: &str, group: GroupId) -> Self {
        Self(Hasher::digest(&[
            &group.0.to_le_bytes(),
            cluster.as_bytes(),
        ]))
    }
}

/// What has happened to the fsm of one token.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct TokenHistory {
    is_ended: bool,
    /// The fsm's former groups, oldest first.
    origins: Vec<Origin>,
}

/// The tokens whose fsm was removed or has moved to another group. Empty until the cluster adopts version 0.5.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FsmTokens {
    histories: BTreeMap<Digest, TokenHistory>,
    /// The origins of the states in undecided restores, by the name of the target.
    restores: BTreeMap<OperationId, BTreeMap<String, Origin>>,
}

impl FsmTokens {
    /// Returns true if an older format, without these records, would lose data.
    pub(super) fn is_used(&self) -> bool {
        *self != Self::default()
    }

    pub(super) fn is_ended(&self, token: &Digest) -> bool {
        self.histories.get(token).is_some_and(|it| it.is_ended)
    }

    pub(super) fn forget(&mut self, token: &Digest) {
        self.histories.remove(token);
    }

    pub(super) fn begin_restore(&mut self, id: OperationId, origins: BTreeMap<String, Origin>) {
        self.restores.insert(id, origins);
    }
}

impl DirectoryState {
    /// Returns true if a token is invalid because its fsm was removed.
    pub fn has_token_ended(&self, token: &Digest) -> bool {
        self.fsm_tokens.is_ended(token)
    }

    /// Returns true if a removed fsm with this name has left tokens, which its restore would make valid again.
    pub fn has_ended_tokens(&self, name: &str) -> bool {
        tokens_of(&self.access, name).any(|token| self.has_token_ended(&token))
    }

    /// Records that the valid tokens for `name` belong to the fsm whose states have this origin.
    pub fn add_token_origin(&mut self, name: &str, origin: Origin) {
        self.update_valid_tokens(name, |history| {
            history.origins.retain(|known| *known != origin);
            history.origins.push(origin);
            if history.origins.len() > MAX_TOKEN_ORIGINS {
                history.origins.remove(0);
            }
        });
    }

    /// Ends the tokens whose fsm does not exist. Before version 0.5, the token of a removed fsm cannot be told from one
    /// that waits for its fsm, and only the second mistake is harmless. No restore makes these tokens valid again.
    pub fn end_tokens_without_fsm(&mut self, exists: impl Fn(&str) -> bool) {
        for (digest, token) in &self.access {
            if matches!(&token.scope, Scope::Fsm(name) if !exists(name)) {
                let history = self.fsm_tokens.histories.entry(*digest).or_default();
                history.is_ended = true;
            }
        }
    }

    /// Applies the rule for existing tokens when the cluster adopts version 0.5.
    pub(super) fn adopt_tokens(&mut self) {
        let fsms = self.fsms.clone();
        self.end_tokens_without_fsm(|name| fsms.get(name).is_some_and(|fsm| !fsm.retiring));
    }

    /// Records that a group is about to lose its name to another group of the same fsm.
    pub(super) fn keep_tokens_of(&mut self, group: GroupId) {
        if let Ok(name) = self.fsms.active_name(group).map(str::to_owned) {
            self.add_token_origin(&name, Origin::new(&self.members.cluster, group));
        }
    }

    /// Ends the tokens of an fsm that is about to be removed.
    pub(super) fn end_tokens_of(&mut self, group: GroupId) {
        self.keep_tokens_of(group);
        if let Ok(name) = self.fsms.active_name(group).map(str::to_owned) {
            // A token also belongs to the groups that ran its fsm before it was created.
            let histories = tokens_of(&self.access, &name)
                .filter_map(|token| self.fsm_tokens.histories.get(&token))
                .filter(|history| !history.is_ended);
            let longest = histories.max_by_key(|history| history.origins.len());
            let origins = longest.map_or_else(Vec::new, |history| history.origins.clone());
            self.update_valid_tokens(&name, |history| {
                history.is_ended = true;
                history.origins.clone_from(&origins);
            });
        }
    }

    /// Like [`end_tokens_of`](Self::end_tokens_of), for a group that has never had a state. Its tokens go on waiting
    /// for their fsm, unless the group stood in for a lost one.
    pub(super) fn end_inherited_tokens_of(&mut self, group: GroupId) {
        if let Ok(name) = self.fsms.active_name(group).map(str::to_owned) {
            for token in tokens_of(&self.access, &name) {
                let history = self.fsm_tokens.histories.entry(token);
                history.and_modify(|history| history.is_ended = true);
            }
        }
    }

    /// Makes the tokens valid again whose fsm a restore brings back. Runs in the entry that commits the restore.
    pub(super) fn revive_tokens(&mut self, id: OperationId) {
        for (name, origin) in self.fsm_tokens.restores.remove(&id).unwrap_or_default() {
            for token in tokens_of(&self.access, &name) {
                let history = self.fsm_tokens.histories.entry(token);
                history.and_modify(|it| it.is_ended &= !it.origins.contains(&origin));
            }
        }
    }

    /// Drops the records of deleted tokens and of aborted restores.
    pub(super) fn prune_token_records(&mut self) {
        let FsmTokens {
            histories,
            restores,
        } = &mut self.fsm_tokens;
        histories.retain(|token, _| self.access.contains_key(token));
        restores.retain(|id, _| self.operations.undecided(*id).is_some());
    }

    fn update_valid_tokens(&mut self, name: &str, update: impl Fn(&mut TokenHistory)) {
        if !self.uses(Feature::Version5) {
            return;
        }
        for token in tokens_of(&self.access, name) {
            let history = self.fsm_tokens.histories.entry(token).or_default();
            if !history.is_ended {
                update(history);
            }
        }
    }
}

fn tokens_of<'a>(access: &'a AccessTokens, name: &'a str) -> impl Iterator<Item = Digest> + 'a {
    let tokens = access.iter();
    tokens
        .filter(move |(_, token)| matches!(&token.scope, Scope::Fsm(own) if own == name))
        .map(|(digest, _)| *digest)
}
