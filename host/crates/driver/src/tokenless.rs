//! Access control for a cluster that has no access token.
//!
//! Release 461fb13 had no tokens, so a cluster migrated from it serves local programs without a token until it gets its
//! first one. That change is permanent, because the directory never removes its last admin.
//!
//! A single node's claim of a migration is not trusted: a majority of the voters must report migrated data directories.
//! Once [`Feature::Tokenless`] is in use, the directory records the migration for the nodes that replace them.
//!
//! The first two releases are named after their commits: 461fb13, followed by 944e5cb.

use std::collections::BTreeSet;

use coracle_proto::NodeId;
use coracle_proto::quorum::majority;

use crate::directory::DirectoryState;
use crate::features::Feature;

/// The local facts that affect a node's access policy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LocalAccess {
    /// Whether the node's configuration has an initial token.
    pub admin: bool,
    /// Whether the node was forcibly recovered, which may have lost the entry with the first token.
    pub recovered: bool,
}

/// The clients that a node admits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Entry {
    /// Clients with a token.
    Tokens,
    /// Programs on the node's own machine, without a token.
    Tokenless,
    /// No clients.
    Nobody,
}

/// Returns true if the cluster was migrated. `migrated` holds the nodes that report a migrated data directory.
pub fn came_by_migration(directory: &DirectoryState, migrated: &BTreeSet<NodeId>) -> bool {
    let voters = directory.wanted_system().voters;
    let agree = voters.intersection(migrated).count();
    directory.uses(Feature::Tokenless) || agree >= majority(voters.len())
}

/// Returns the access policy. [`Entry::Tokenless`] is valid only if `directory` includes all committed entries.
pub fn entry(own: LocalAccess, directory: &DirectoryState, came_by_migration: bool) -> Entry {
    if own.admin || !directory.access.is_empty() {
        return Entry::Tokens;
    }
    match came_by_migration && !own.recovered {
        true => Entry::Tokenless,
        false => Entry::Nobody,
    }
}

/// The former name of `LocalAccess`.
#[deprecated(note = "renamed to `LocalAccess`")]
pub use LocalAccess as Own;

#[cfg(test)]
mod tests {
    use coracle_contract::Digest;

    use super::*;
    use crate::directory::NodeRole::{Learner, Voter, Witness};
    use crate::directory::{DirectoryCommand as C, Refusal};
    use crate::features::tests::cluster;

    fn confirmed(directory: &DirectoryState, nodes: &[u64]) -> bool {
        came_by_migration(directory, &nodes.iter().copied().map(NodeId).collect())
    }

    #[test]
    fn it_takes_a_majority_of_those_who_vote() {
        let state = cluster(&[Voter, Voter, Witness, Learner, Learner]);
        assert!(confirmed(&state, &[1, 2]) && confirmed(&state, &[2, 3]));
        for few in [&[][..], &[1], &[1, 4, 5], &[1, 8, 9]] {
            assert!(!confirmed(&state, few), "{few:?}");
        }
        assert!(!confirmed(&cluster(&[Voter; 4]), &[1, 2]));
        assert!(!confirmed(&DirectoryState::default(), &[1]));
    }

    #[test]
    fn the_directory_remembers_it_for_nodes_that_came_later() {
        let mut state = cluster(&[Voter; 3]);
        state.features.insert(Feature::Tokenless.name().to_owned());
        assert!(confirmed(&state, &[]));
    }

    #[test]
    fn the_first_token_ends_it_for_good() {
        let (mut state, own) = (cluster(&[Voter]), LocalAccess::default());
        assert_eq!(entry(own, &state, false), Entry::Nobody);
        assert_eq!(entry(own, &state, true), Entry::Tokenless);
        let token = Digest([1; 32]);
        state
            .apply(2, 0, C::FoundAccess { token })
            .expect("is applied");
        let revoked = state.apply(3, 0, C::RevokeAccess { digest: token });
        assert_eq!(revoked, Err(Refusal::LastAdmin));
        assert_eq!(entry(own, &state, true), Entry::Tokens);
    }

    #[test]
    fn a_configured_token_or_a_forced_recovery_closes_the_node() {
        let state = cluster(&[Voter]);
        let own = |admin, recovered| LocalAccess { admin, recovered };
        assert_eq!(entry(own(true, false), &state, true), Entry::Tokens);
        assert_eq!(entry(own(false, true), &state, true), Entry::Nobody);
    }
}
