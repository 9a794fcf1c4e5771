//! Refuses a value of `raft.commit_zones` under which a group could not commit.
//!
//! A *zone* is a set of nodes that may fail together. With `raft.commit_zones`, an entry commits only once voters in
//! that many zones have stored it.

use std::collections::BTreeSet;

use coracle_client::Code;
use coracle_driver::directory::{DirectoryState, NodeRole};
use coracle_proto::{Configuration, NodeId, Zones};

use crate::server::rpc::Failure;

pub(super) const COMMIT_ZONES: &str = "raft.commit_zones";

/// The maximum number of groups named in an error.
const MAX_NAMED: usize = 5;

/// Checks the present voters of every group, and the voters to which an fsm is moving.
pub(super) fn check_groups(directory: &DirectoryState, zones: &Zones) -> Result<(), Failure> {
    let stops =
        |voters: BTreeSet<NodeId>| !zones.are_spanned(&Configuration::initial(voters), |_| true);
    let fsms = directory
        .fsms
        .iter()
        .filter(|(_, fsm)| stops(fsm.present().voters) || stops(directory.wanted(fsm).voters));
    let mut names = Vec::from_iter(
        stops(directory.members.with_role(NodeRole::Voter)).then_some("the directory"),
    );
    names.extend(fsms.map(|(name, _)| name.as_str()));
    if names.is_empty() {
        return Ok(());
    }
    let others = match names.len().saturating_sub(MAX_NAMED) {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    names.truncate(MAX_NAMED);
    let (names, needed) = (names.join(", "), zones.needed());
    let message = format!(
        "{COMMIT_ZONES} = {needed} would stop {names}{others}, whose voters are in fewer than {needed} known zones: \
         check the zones in `coracle status`, spread each fsm with `coracle fsm place`, and wait for the moves"
    );
    Err(Failure::not_applied(Code::Conflict, message))
}
