//! Validates node addresses before the directory records them.

use std::collections::BTreeSet;
use std::time::Duration;

use coracle_client::Code;
use coracle_driver::directory::DirectoryState;
use coracle_driver::features::Feature;
use coracle_transport::Address;
use futures_util::future::{join, join_all};
use tokio::time::{Instant, timeout};

use crate::address::without_scheme;
use crate::server::features::Features;
use crate::server::rpc::{Failure, FailureKind};

/// How long the names of the nodes may take to resolve, while a new node waits.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Parses an address that other nodes can dial. Neither the host nor the port may be a wildcard.
pub(crate) fn address(text: &str) -> Result<Address, Failure> {
    let address = without_scheme(text).parse().ok();
    address.filter(Address::can_be_dialled).ok_or_else(|| {
        let text = text.chars().take(80).collect();
        FailureKind::NoAddress { text }.into()
    })
}

/// Whether any member uses a host name, which only nodes with [`Feature::HostNames`] can dial.
pub(super) fn has_names(state: &DirectoryState) -> bool {
    let mut nodes = state.members.nodes.values();
    nodes.any(|node| is_name(&node.quic) || is_name(&node.http))
}

fn is_name(text: &str) -> bool {
    address(text).is_ok_and(|address| address.is_name())
}

/// Enables the host name feature if `addresses` contain the cluster's first host name. Call this before recording them.
/// If the cluster was founded with host names, all its nodes already support them.
pub(crate) async fn allow_names(
    features: &Features,
    state: &DirectoryState,
    addresses: [&str; 2],
    deadline: Instant,
) -> Result<(), Failure> {
    match addresses.into_iter().any(is_name) && !has_names(state) {
        true => features.use_feature(Feature::HostNames, deadline).await,
        false => Ok(()),
    }
}

/// Refuses a new node that has no address family in common with a member. A name that does not resolve yet may have
/// any.
pub(super) async fn check_family(state: &DirectoryState, new: &Address) -> Result<(), Failure> {
    let mut members = Vec::new();
    for (id, node) in state.members.nodes.iter().filter(|(_, node)| !node.leaving) {
        members.extend(address(&node.quic).ok().map(|at| (*id, at)));
    }
    let member_families: Vec<_> = members.iter().map(|(_, at)| families(at)).collect();
    let (own, member_families) = join(families(new), join_all(member_families)).await;
    for ((id, at), member_families) in members.iter().zip(member_families) {
        if let Some((new_family, other)) = own.first().zip(member_families.first())
            && own.is_disjoint(&member_families)
        {
            let message = format!(
                "{id} at {at} cannot reach the new node at {new}, which uses another address family \
                 ({new_family}): give the new node an {other} address with --quic or --announce"
            );
            return Err(Failure::not_applied(Code::Conflict, message));
        }
    }
    Ok(())
}

async fn families(address: &Address) -> BTreeSet<&'static str> {
    let Ok(Ok(found)) = timeout(LOOKUP_TIMEOUT, address.resolve()).await else {
        return BTreeSet::new();
    };
    let families = found.iter().map(|at| match at.is_ipv4() {
        true => "IPv4",
        false => "IPv6",
    });
    families.collect()
}
