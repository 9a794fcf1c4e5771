//! Formats the availability of fsms for `status`, `fsm list` and `fsm show`.

use coracle_client::{
    Availability, AvailabilityList, Client, ClientError, FsmAvailability, FsmState,
};
use coracle_contract::printable;

use crate::console;

/// The STATE of an fsm that an operator has paused.
pub(super) const PAUSED: &str = "paused";

/// The maximum number of fsms that a summary explains.
const MAX_EXPLAINED: usize = 20;

/// The result of asking a node for availability.
pub(super) type AvailabilityResult = Result<AvailabilityList, ClientError>;

/// Returns the availability of an fsm, which is unknown if the node has not reported it.
pub(super) fn for_fsm(fetched: &AvailabilityResult, name: &str) -> FsmAvailability {
    let reason = match fetched.as_ref().map(|list| list.get(name)) {
        Ok(Some(fsm)) => return fsm.clone(),
        Ok(None) => "the fsm is being created or removed".to_owned(),
        Err(error) => error.to_string(),
    };
    let mut unknown = FsmAvailability::default();
    (unknown.name, unknown.reason) = (name.to_owned(), Some(reason));
    unknown
}

/// Returns the STATE column for a whole fsm. One node's `state` is replaced if it would hide an outage or a pause.
pub(super) fn state(fetched: &AvailabilityResult, name: &str, state: FsmState) -> String {
    let fsm = fetched.as_ref().ok().and_then(|list| list.get(name));
    match (state, fsm.map(|fsm| fsm.availability)) {
        (
            FsmState::Running | FsmState::Starting | FsmState::Elsewhere,
            Some(availability @ (Availability::Unavailable | Availability::Unknown)),
        ) => availability.to_string(),
        (FsmState::Running | FsmState::Starting | FsmState::Elsewhere, _)
            if fsm.is_some_and(|fsm| fsm.paused) =>
        {
            PAUSED.to_owned()
        }
        _ => state.to_string(),
    }
}

/// Returns the note for a paused fsm.
pub(super) fn pause_note(name: &str) -> String {
    format!(
        "{name} is paused: it answers queries, but runs no commands or timers and sends no messages until \
         `coracle fsm resume {name}`"
    )
}

/// Prints the note for each of these fsms that is paused, and returns whether any is.
pub(super) async fn report_pauses(client: &Client, names: &[&str]) -> bool {
    let fetched = match names {
        [] => return false,
        [only] => client.availability(Some(only)).await,
        _ => client.availability(None).await,
    };
    let paused = Vec::from_iter(names.iter().filter(|name| for_fsm(&fetched, name).paused));
    for name in &paused {
        console::message(&pause_note(name));
    }
    !paused.is_empty()
}

/// Returns the reason why an fsm is not fully available, if there is one.
pub(super) fn explanation(fsm: &FsmAvailability) -> Option<String> {
    let availability = fsm.availability.to_string().replace('_', "-");
    Some(format!(
        "{availability} ({})",
        printable(fsm.reason.as_ref()?)
    ))
}

/// Returns the counts, the reasons and the paused fsms, or no lines if all fsms are available and run.
pub(super) fn summary(fetched: &AvailabilityResult) -> Vec<String> {
    let list = match fetched {
        Ok(list) => list,
        Err(error) => {
            return vec![format!(
                "availability: unknown ({})",
                printable(&error.to_string())
            )];
        }
    };
    let mut affected = Vec::from_iter(
        list.fsms
            .iter()
            .filter_map(|fsm| Some((fsm, explanation(fsm)?))),
    );
    if affected.is_empty() {
        return Vec::from_iter(paused_line(list));
    }
    affected.sort_by_key(|(fsm, _)| fsm.availability != Availability::Unavailable);
    let mut lines = vec![format!("fsms: {}", list.counts())];
    for (fsm, explanation) in affected.iter().take(MAX_EXPLAINED) {
        lines.push(format!("- {}: {explanation}", printable(&fsm.name)));
    }
    if affected.len() > MAX_EXPLAINED {
        lines.push(format!(
            "- and {} more; `-o json` lists all",
            affected.len() - MAX_EXPLAINED
        ));
    }
    lines.extend(paused_line(list));
    lines
}

fn paused_line(list: &AvailabilityList) -> Option<String> {
    let paused = list.fsms.iter().filter(|fsm| fsm.paused);
    let mut names = Vec::from_iter(paused.map(|fsm| printable(&fsm.name)));
    if names.len() > MAX_EXPLAINED {
        let more = names.split_off(MAX_EXPLAINED).len();
        names.push(format!("and {more} more").into());
    }
    (!names.is_empty()).then(|| {
        format!(
            "paused until `coracle fsm resume FSM`: {}",
            names.join(", ")
        )
    })
}
