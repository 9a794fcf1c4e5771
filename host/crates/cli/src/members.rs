//! `coracle members`: manages the nodes of a cluster and their roles.

use std::sync::OnceLock;

use clap::{Args, Subcommand};
use coracle_client::{
    ChangeMember, Client, ClientError, Condition, MemberChange, MemberChanged, MemberInfo,
    MemberList, MemberRole, node_id,
};
use coracle_contract::printable;

use super::convergence::{self, Outstanding};
use super::failure::Exit;
use super::{Failure, Global, console, ticket};

#[derive(Debug, Subcommand)]
pub(super) enum Members {
    /// List the nodes, as seen by the contacted node; needs no leader
    List,
    /// Create a join ticket for a new node; the same as `coracle ticket create`
    Add(ticket::Create),
    /// Make a node a voting member once it has caught up
    Promote(Promote),
    /// Make a node a learner, which replicates data but does not vote
    Demote(Target),
    /// Permanently remove a node from the cluster
    Remove(Remove),
    /// Give an old node's role to a new node, and remove the old node
    Replace(Replace),
    /// Change the addresses of a node that is going to move
    SetAddress(SetAddress),
    /// Set a node's priority for becoming leader; the default is 4
    SetPriority(SetPriority),
}

#[derive(Debug, Args)]
pub(super) struct Target {
    /// The node: its id (4 or n4), or its name
    node: String,
    #[command(flatten)]
    options: ChangeOptions,
}

#[derive(Debug, Args)]
struct ChangeOptions {
    /// Fail if the membership has changed since this index, which `coracle members list` shows
    #[arg(long, value_name = "INDEX")]
    if_index: Option<u64>,
    /// Return once the change is recorded, without waiting for every fsm to apply it
    #[arg(long)]
    no_wait: bool,
}

#[derive(Debug, Args)]
pub(super) struct Promote {
    #[command(flatten)]
    target: Target,
    /// The new role: voter, or witness, which votes and runs no fsm
    #[arg(long, default_value = "voter")]
    role: MemberRole,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The node's fsms move to the other nodes, and then the node stops automatically. Its id is never reused. The
change is refused unless a majority of the remaining voters responds.

The command waits as long as replicas keep moving off the node. It stops waiting after five minutes without
progress, or after --timeout. The removal then continues in the background.

Example:
  coracle members remove n3")]
pub(super) struct Remove {
    #[command(flatten)]
    target: Target,
    /// Record the change even if a majority of the other nodes does not respond; it takes effect once they do. If the
    /// node is down, fsms whose placement names no other voter are placed on all nodes
    #[arg(long)]
    force: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "\
NEW must already have joined the cluster; create its ticket with `coracle ticket create --role learner`. Once
NEW has caught up, it takes over the role of OLD, which is permanently removed.

Example:
  coracle members replace n2 n4")]
pub(super) struct Replace {
    /// The node to remove
    old: String,
    /// The replacement node
    new: String,
    #[command(flatten)]
    options: ChangeOptions,
}

#[derive(Debug, Args)]
pub(super) struct SetAddress {
    #[command(flatten)]
    target: Target,
    /// The address that other nodes connect to, e.g. db4:7400 or 10.0.0.4:7400
    #[arg(long, value_name = "HOST:PORT")]
    quic: String,
    /// The address that clients connect to, e.g. db4:7401
    #[arg(long, value_name = "HOST:PORT")]
    http: String,
}

#[derive(Debug, Args)]
pub(super) struct SetPriority {
    #[command(flatten)]
    target: Target,
    /// 0 to 255; among equally up-to-date nodes, the node with the highest priority becomes leader
    priority: u8,
}

impl Members {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let client = global.client()?;
        let (node, options, change, force) = match self {
            Self::List => return list(&client, global).await,
            Self::Add(join) => return join.run(global).await,
            Self::Promote(promote) => {
                let role = promote.role;
                let Target { node, options } = &promote.target;
                (node, options, MemberChange::Promote { role }, false)
            }
            Self::Demote(Target { node, options }) => (node, options, MemberChange::Demote, false),
            Self::Remove(Remove { target, force }) => {
                (&target.node, &target.options, MemberChange::Remove, *force)
            }
            Self::Replace(Replace { old, new, options }) => {
                let by = resolve(&client.members().await?, new)?;
                (old, options, MemberChange::Replace { by }, false)
            }
            Self::SetAddress(SetAddress { target, quic, http }) => {
                let (quic, http) = (quic.clone(), http.clone());
                let change = MemberChange::Address { quic, http };
                (&target.node, &target.options, change, false)
            }
            Self::SetPriority(SetPriority { target, priority }) => {
                let priority = *priority;
                let change = MemberChange::Priority { priority };
                (&target.node, &target.options, change, false)
            }
        };
        let node = resolve(&client.members().await?, node)?;
        let change = ChangeMember {
            change,
            if_index: options.if_index,
            force,
        };
        let changed = client.change_member(node, &change).await?;
        if !options.no_wait {
            wait(&client, node, &change.change, changed.index, global).await?;
        }
        report(&changed, global)
    }
}

/// Resolves a node's id or name to its id.
pub(super) fn resolve(list: &MemberList, text: &str) -> Result<u64, Failure> {
    // Ids take precedence, so that a name cannot shadow another node's id.
    if let Some(id) = node_id(text) {
        return Ok(id);
    }
    let mut members = list.members.iter();
    let named = members.find(|member| member.name.as_deref() == Some(text));
    named.map(|member| member.node).ok_or_else(|| {
        Failure::usage(format!(
            "unknown node {text:?}: expected an id, such as n4 or 4, or a name from `coracle members list`"
        ))
    })
}

pub(super) async fn list(client: &Client, global: &Global) -> Result<(), Failure> {
    let list = client.members().await?;
    if global.json() {
        return console::json(&list);
    }
    console::data(&text(&list))?;
    console::message(&summary(&list));
    Ok(())
}

fn text(list: &MemberList) -> String {
    let head = [
        "NODE", "NAME", "ROLE", "STATE", "QUIC", "HTTP", "MATCHED", "LAG", "FSMS", "PRIORITY",
    ];
    let rows = list.members.iter().map(row);
    let head = head.map(str::to_owned).to_vec();
    console::table(&std::iter::once(head).chain(rows).collect::<Vec<_>>())
}

fn row(member: &MemberInfo) -> Vec<String> {
    let number = |n: Option<u64>| n.map_or_else(|| "-".to_owned(), |n| n.to_string());
    vec![
        format!("n{}", member.node),
        member.name.clone().unwrap_or_else(|| "-".into()),
        member.role.to_string(),
        state(member),
        member.quic.clone(),
        member.http.clone(),
        number(member.matched),
        number(member.lag),
        member.fsms.to_string(),
        member.priority.to_string(),
    ]
}

fn state(member: &MemberInfo) -> String {
    let mut words = vec![if !member.reachable {
        "unreachable".to_owned()
    } else if member.leads {
        "leader".to_owned()
    } else {
        "up".to_owned()
    }];
    if member.leaving {
        words.push("leaving".into());
    }
    if let Some(role) = member.becomes {
        words.push(format!("becomes {role}"));
    }
    if let Some(old) = member.replaces {
        words.push(format!("replaces n{old}"));
    }
    words.join(", ")
}

fn summary(list: &MemberList) -> String {
    let leader = match list.leader {
        Some(leader) => format!("leader n{leader}"),
        None => "no leader: a majority of the voters must be up and reach each other".to_owned(),
    };
    let tolerance = match list.tolerance {
        Some(1) => "tolerates 1 voter failure".to_owned(),
        Some(n) => format!("tolerates {n} voter failures"),
        None => "no quorum".to_owned(),
    };
    let pending = match list.pending.as_slice() {
        [] => String::new(),
        groups => format!(" \u{b7} still changing: {}", named(groups)),
    };
    format!(
        "reported by n{} \u{b7} {leader} \u{b7} {tolerance} \u{b7} index {}{pending}",
        list.view, list.index
    )
}

/// Waits until every group has applied the membership change that is recorded at `index`.
async fn wait(
    client: &Client,
    node: u64,
    change: &MemberChange,
    index: u64,
    global: &Global,
) -> Result<(), Failure> {
    // These changes are complete once they are recorded.
    if matches!(
        change,
        MemberChange::Address { .. } | MemberChange::Priority { .. }
    ) {
        return Ok(());
    }
    if matches!(change, MemberChange::Remove | MemberChange::Replace { .. }) {
        warn_about_blocking_fsms(client, node).await;
    }
    let conflict = OnceLock::new();
    let poll = async || {
        let mut list = client.members().await?;
        // A lagging node still lists the members from before the change.
        if list.index < index {
            let what = format!("n{}", list.view);
            return Ok(Some(Outstanding {
                what,
                replicas: None,
            }));
        }
        if let Some(reason) = superseded(&list, node, change) {
            conflict.get_or_init(|| reason);
            return Ok(None);
        }
        // Ignore unrelated replica moves, because rebalancing can take hours. Older nodes do not report moves.
        if !list.pending.is_empty()
            && let Ok(placement) = client.placement().await
        {
            let unrelated = placement.moves.iter();
            for replica_move in unrelated.filter(|replica_move| {
                replica_move.reason != "leaving" || !replica_move.from.contains(&node)
            }) {
                list.pending.retain(|name| *name != replica_move.fsm);
            }
        }
        Ok::<_, ClientError>(outstanding(&list, node, change))
    };
    convergence::wait(global, "`coracle members list`", poll).await?;
    conflict.into_inner().map_or(Ok(()), |reason| {
        Err(Failure::new(Exit::Conflict, reason).hint("see `coracle members list`"))
    })
}

/// Returns the reason if a later command has undone a change. `list` must be at least as new as the change.
fn superseded(list: &MemberList, node: u64, change: &MemberChange) -> Option<String> {
    let staying = |id| {
        list.members
            .iter()
            .find(|member| member.node == id && !member.leaving)
    };
    let subject = match change {
        MemberChange::Remove => return None,
        MemberChange::Replace { by } => *by,
        _ => node,
    };
    let Some(member) = staying(subject) else {
        return Some(format!(
            "another command has removed n{subject} from the cluster"
        ));
    };
    let next_role = member.becomes.unwrap_or(member.role);
    let is_current = match change {
        MemberChange::Promote { role } => next_role == *role,
        MemberChange::Demote => next_role == MemberRole::Learner,
        MemberChange::Replace { .. } => member.replaces == Some(node) || staying(node).is_none(),
        _ => true,
    };
    (!is_current)
        .then(|| format!("another command has changed the role of n{subject} to {next_role}"))
}

/// Warns about fsms without a majority. They cannot start a move, so they block a removal without being listed as
/// pending.
async fn warn_about_blocking_fsms(client: &Client, node: u64) {
    let blocks_removal =
        |member: &MemberInfo| member.node == node && !member.reachable && member.fsms > 0;
    let list = client.members().await;
    if list.is_ok_and(|list| list.members.iter().any(blocks_removal))
        && let Ok(health) = client.health().await
    {
        let findings = health.findings.iter();
        for finding in findings.filter(|finding| finding.condition == Condition::Unavailable) {
            console::message(&format!("warning: {}", printable(&finding.problem)));
            console::message(&format!("  what to do: {}", printable(&finding.remedy)));
        }
    }
}

/// Returns the groups or the node that have not applied a change yet, or `None` if the change is complete.
fn outstanding(list: &MemberList, node: u64, change: &MemberChange) -> Option<Outstanding> {
    let member = list.members.iter().find(|member| member.node == node);
    let done = match (change, member) {
        (MemberChange::Remove | MemberChange::Replace { .. }, member) => member.is_none(),
        (MemberChange::Promote { role }, Some(member)) => member.role == *role,
        (MemberChange::Demote, Some(member)) => member.role == MemberRole::Learner,
        _ => false,
    };
    if done && list.pending.is_empty() {
        return None;
    }
    let what = match list.pending.as_slice() {
        [] => format!("n{node}"),
        groups => named(groups),
    };
    let replicas = member
        .filter(|member| member.leaving)
        .map(|member| member.fsms);
    let what = match replicas {
        Some(left @ 1..) if member.is_some_and(|member| !member.reachable) => format!(
            "{what} (n{node} is down, replicas left: {left}; \
             `coracle health` names fsms without a majority, which cannot move)"
        ),
        Some(left @ 2..) => format!("{what} (n{node} still has {left} replicas)"),
        _ => what,
    };
    Some(Outstanding { what, replicas })
}

/// Formats a list of pending groups. The API calls the cluster directory `group 0`.
fn named(groups: &[String]) -> String {
    let names = groups.iter().map(|name| match name.as_str() {
        "group 0" => "the directory",
        fsm => fsm,
    });
    names.collect::<Vec<_>>().join(", ")
}

fn report(changed: &MemberChanged, global: &Global) -> Result<(), Failure> {
    if global.json() {
        return console::json(changed);
    }
    if let (Some(before), Some(after)) = (changed.tolerance_before, changed.tolerance_after) {
        console::message(&format!(
            "tolerated voter failures: {before} before, {after} now"
        ));
    }
    let index = changed.index;
    console::value(
        index,
        &format!("the change is recorded at index {index} of the directory"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the progress text for the removal of a node that has `fsms` replicas.
    fn awaited(reachable: bool, fsms: u64) -> String {
        let member = serde_json::json!({
            "node": 4, "role": "learner", "leaving": true, "quic": "q", "http": "h",
            "priority": 1, "leads": false, "reachable": reachable, "fsms": fsms,
        });
        let list = MemberList {
            view: 1,
            cluster: "c".into(),
            leader: Some(1),
            term: 1,
            index: 1,
            tolerance: None,
            pending: Vec::new(),
            members: vec![serde_json::from_str(&member.to_string()).unwrap()],
        };
        outstanding(&list, 4, &MemberChange::Remove).unwrap().what
    }

    #[test]
    fn the_removal_of_a_node_that_is_down_says_what_may_hold_it_up() {
        assert!(awaited(false, 1).contains("n4 is down, replicas left: 1; `coracle health`"));
        assert_eq!(awaited(false, 0), "n4");
        assert_eq!(awaited(true, 2), "n4 (n4 still has 2 replicas)");
    }
}
