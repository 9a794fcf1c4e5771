//! Resumes the links between fsms that were restored together, and reports the links that stay held (paused).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coracle_backup::LinkRecord;
use coracle_client::{Client, FsmLinks, LinkState, LinkToRestore, SetLink};
use coracle_contract::printable;
use coracle_node::backup::BackupError;
use coracle_node::backup::links::linked_sets;
use coracle_node::backup::saved::Saved;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::failure::Exit;
use crate::{Failure, console};

/// The maximum number of attempts to fetch an fsm's links while its leader does not respond.
const MAX_ATTEMPTS: u32 = 5;
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// How long a link may take to open after its restore.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
const OPEN_POLL_DELAY: Duration = Duration::from_millis(25);

pub(crate) const ADVICE: &str = "\
An fsm that reverted to an earlier state has lost the messages that it received since, and may send duplicates.
`coracle fsm link` resumes a link if no message would be lost or duplicated, and otherwise explains the risk.
Then choose `--resend`, which may apply the backlog twice, or `--give-up`, which discards it as `unknown`.
If `coracle fsm links` shows no receiver, as for a copied fsm, specify the receiver with `--to`.";

/// Returns the links to resume in each cut (set of linked fsms) that is fully restored. `fsms` lists the fsms that
/// exist in the cluster.
///
/// The decision uses the link states at both ends, so it also finds links left by an interrupted restore.
pub(super) async fn waiting<'a>(
    client: &Client,
    saved: &'a Saved,
    fsms: &BTreeSet<&str>,
) -> Result<Vec<&'a LinkRecord>, Failure> {
    let open = saved.inventory.links.iter().filter(|link| link.is_open);
    let mut waiting = Vec::new();
    for set in linked_sets(open.clone().filter_map(LinkRecord::ends)) {
        if !set.iter().all(|fsm| fsms.contains(fsm.as_str())) {
            continue;
        }
        let mut links_by_fsm = BTreeMap::new();
        for fsm in &set {
            links_by_fsm.insert(fsm.as_str(), fetch_link_states(client, fsm).await?);
        }
        let cut_links = open.clone().filter(|link| {
            link.from
                .as_ref()
                .is_some_and(|sender| set.contains(sender))
        });
        // If any link has only one restored end, the result is `None` and no link of the set resumes.
        let resume_decisions: Option<Vec<_>> = cut_links
            .map(|link| Some((link, needs_resume(link, &links_by_fsm)?)))
            .collect();
        waiting.extend(
            resume_decisions
                .into_iter()
                .flatten()
                .filter(|pair| pair.1)
                .map(|pair| pair.0),
        );
    }
    Ok(waiting)
}

/// Fetches an fsm's links, retrying until the leaders have reported their states.
async fn fetch_link_states(client: &Client, fsm: &str) -> Result<FsmLinks, Failure> {
    for _ in 0..MAX_ATTEMPTS {
        let links = client.links(fsm).await?;
        if are_all_states_known(&links) {
            return Ok(links);
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    let message = format!("the links of {fsm} stay held, because a leader does not answer");
    Err(Failure::new(Exit::Unavailable, message).hint(&format!(
        "see `coracle fsm links {fsm}` and `coracle health`"
    )))
}

fn are_all_states_known(links: &FsmLinks) -> bool {
    let has_silent_sender = links.outgoing.iter().any(|link| {
        // This combination means that only the receiver, which holds the link, has reported its state.
        let is_from_receiver_only =
            link.hold_reason.as_deref() == Some("rejected") && link.last_error.is_some();
        link.state == LinkState::Unknown || is_from_receiver_only
    });
    !has_silent_sender
        && links
            .incoming
            .iter()
            .all(|link| link.state != LinkState::Unknown)
}

/// Returns `Some(true)` if a restore holds both ends, `Some(false)` if the link has already resumed, and `None` if only
/// one end was restored.
fn needs_resume(link: &LinkRecord, links_by_fsm: &BTreeMap<&str, FsmLinks>) -> Option<bool> {
    let [from, to] = link.ends()?;
    let queue = links_by_fsm.get(from)?.link(&link.name)?;
    let end = links_by_fsm
        .get(to)?
        .incoming
        .iter()
        .find(|incoming| incoming.from == link.from && incoming.name == link.name)?;
    match (queue.state, end.state) {
        (LinkState::Held, LinkState::Held) if queue.hold_reason.as_deref() == Some("restored") => {
            Some(true)
        }
        (LinkState::Opening, _) | (LinkState::Open, LinkState::Open) => Some(false),
        _ => None,
    }
}

/// Resumes a link with an ordinary request, so that the nodes check permissions and that no message is lost or
/// duplicated.
pub(super) async fn resume(client: &Client, link: &LinkRecord) -> Result<(), Failure> {
    let mut request = SetLink::default();
    (request.to, request.queue_bytes) = (link.to.clone(), Some(link.queue_bytes));
    let linked = client
        .link(
            link.from.as_deref().unwrap_or_default(),
            &link.name,
            &request,
        )
        .await;
    linked.map_err(|error| Failure::from(error).at(&link.to_string()))?;
    console::message(&format!("{link} has resumed"));
    Ok(())
}

/// Waits until the links that an operation has restored carry messages. The links open even if the CLI exits.
pub(super) async fn wait_until_open(
    client: &Client,
    links: &[LinkToRestore],
) -> Result<(), Failure> {
    for LinkToRestore { from, name, to, .. } in links {
        let deadline = Instant::now() + OPEN_TIMEOUT;
        let is_open = |links: FsmLinks| {
            links
                .link(name)
                .is_some_and(|link| link.state == LinkState::Open)
        };
        while !client.links(from).await.is_ok_and(is_open) {
            if Instant::now() >= deadline {
                let message = format!(
                    "the states are restored, but link {name} from {from} to {to} is not open"
                );
                return Err(Failure::new(Exit::Conflict, message)
                    .hint(&format!("see `coracle fsm links {from}`")));
            }
            tokio::time::sleep(OPEN_POLL_DELAY).await;
        }
        console::message(&format!("link {name} from {from} to {to} has resumed"));
    }
    Ok(())
}

/// Prints a warning for each held link of an fsm.
pub(crate) async fn warn_about_held_links(client: &Client, fsm: &str) {
    warn(&held(client, fsm).await);
}

pub(super) fn warn(held: &[String]) {
    for line in held {
        console::message(&format!("warning: {}", printable(line)));
    }
    if !held.is_empty() {
        console::message(ADVICE);
    }
}

/// Describes each held link of an fsm.
pub(super) async fn held(client: &Client, fsm: &str) -> Vec<String> {
    let links = match client.links(fsm).await.map_err(Failure::from) {
        Ok(links) if are_all_states_known(&links) => links,
        // Nodes of earlier releases do not support links.
        Err(failure) if !failure.is_outage() => return Vec::new(),
        _ => {
            return vec![format!(
                "if {fsm} has links, they may be held: see `coracle fsm links {fsm}`"
            )];
        }
    };
    let outgoing = links
        .outgoing
        .iter()
        .filter(|link| link.state == LinkState::Held);
    let outgoing = outgoing.map(|link| {
        describe_held_sender(
            (fsm, &link.name),
            link.backlog,
            link.hook,
            link.to.is_some() || link.origin.is_some(),
        )
    });
    let incoming = links
        .incoming
        .iter()
        .filter(|link| link.state == LinkState::Held);
    let incoming = incoming.map(|link| {
        describe_held_receiver(link.from.as_deref().unwrap_or("SENDER"), &link.name, fsm)
    });
    outgoing.chain(incoming).collect()
}

/// Describes each held link of a new cluster, based on the saved states. This function blocks, so do not call it on a
/// worker thread of `runtime`.
pub(super) fn held_in(saved: &Saved, runtime: &Handle) -> Result<Vec<String>, BackupError> {
    let open = BTreeSet::from_iter(
        saved
            .open_links()
            .filter_map(|link| Some((link.from.as_ref()?, &link.name))),
    );
    let mut lines = Vec::new();
    for fsm in saved.possibly_linked() {
        let ends = saved.ends(fsm, runtime)?.unwrap_or_default();
        for (link, queue) in &ends.outgoing {
            if !open.contains(&(fsm, link)) {
                lines.push(describe_held_sender(
                    (fsm, link),
                    queue.backlog,
                    queue.is_hook,
                    false,
                ));
            }
        }
        let tenant = &fsm[..fsm.find('/').map_or(0, |at| at + 1)];
        for sender in ends.incoming.keys() {
            let from = format!("{tenant}{}", sender.fsm);
            if !open.contains(&(&from, &sender.link)) {
                lines.push(describe_held_receiver(&from, &sender.link, fsm));
            }
        }
    }
    Ok(lines)
}

fn describe_held_sender(
    (fsm, link): (&str, &str),
    backlog: u64,
    is_hook: bool,
    has_route: bool,
) -> String {
    // The hint omits `--resend`, so that the command explains the risk before any message is sent.
    let (flags, note) = match (is_hook, has_route) {
        (_, true) => ("", ""),
        (true, false) => (
            " --url URL --secret-file FILE",
            "; a backup restores `--ordered` and `--queue-bytes`, but a snapshot file does not",
        ),
        (false, false) => (
            " --to FSM",
            "; `--queue-bytes` is not restored, so pass it again if the link used it",
        ),
    };
    format!(
        "link {link} of {fsm} is held with a backlog of {backlog}: see `coracle fsm link {fsm} {link}{flags}`{note}"
    )
}

fn describe_held_receiver(from: &str, link: &str, to: &str) -> String {
    format!(
        "link {link} from {from} is held at {to}: see `coracle fsm link {from} {link} --to {to}`; if {to} is a \
         copy, use `coracle fsm unlink {to} {link} --from {from}`"
    )
}

#[cfg(test)]
mod tests {
    use coracle_client::OutgoingLink;

    use super::*;

    #[test]
    fn a_link_without_its_route_is_told_how_to_name_its_receiver() {
        for (is_hook, has_route, expected) in [
            (true, false, [true, false]),
            (false, false, [false, true]),
            (true, true, [false, false]),
        ] {
            let line = describe_held_sender(("bank", "billing"), 8, is_hook, has_route);
            let named = ["--url", "--to"].map(|flag| line.contains(flag));
            assert_eq!(named, expected, "{line}");
        }
    }

    #[test]
    fn a_listing_without_the_senders_word_is_not_judged() {
        for (state, reason, error, expected) in [
            (LinkState::Held, "restored", None, true),
            (LinkState::Held, "rejected", None, true),
            (LinkState::Held, "rejected", Some("no leader"), false),
            (LinkState::Unknown, "restored", Some("no leader"), false),
        ] {
            let (mut all, mut link) = (FsmLinks::default(), OutgoingLink::default());
            (link.state, link.hold_reason) = (state, Some(reason.into()));
            link.last_error = error.map(str::to_owned);
            all.outgoing.push(link);
            assert_eq!(are_all_states_known(&all), expected);
        }
    }
}
