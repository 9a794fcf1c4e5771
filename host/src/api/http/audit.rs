//! Writes down who changes what: before an operation begins, and when its outcome is known.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant as StdInstant};

use axum::http::request::Parts;
use axum::response::Response;
use coracle_client::Code;
use coracle_driver::directory::{Deed, Scope};
use tokio::time::Instant;
use tracing::warn;

use super::Api;
use super::gate::Entrance;
use super::operation::Needs;
use super::serve::Came;
use crate::access;
use crate::api::{ApiError, Caller};

/// For an entry of the trail.
const PATIENCE: Duration = Duration::from_secs(5);

/// The same for what an operator needs when nobody leads: then it is done all the same.
const SHORT_PATIENCE: Duration = Duration::from_millis(300);

/// Refusals that are logged in one interval; of others only the number.
const LOGGED: u32 = 10;
const INTERVAL: Duration = Duration::from_secs(10);

/// The code with which a request has failed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Failed(pub(super) Code);

/// A deed that is written down and goes on; none if it need not be.
pub(super) async fn begin(
    api: &Api,
    parts: &Parts,
    (caller, place): (&Caller, &Scope),
    entrance: Entrance,
) -> Result<Option<u64>, ApiError> {
    if !entrance.recorded {
        return Ok(None);
    }
    let from = parts.extensions.get::<Came>();
    let deed = Deed {
        token: access::short(&caller.token),
        principal: caller.access.principal.clone(),
        from: from.map_or_else(String::new, |came| came.from.to_string()),
        operation: entrance.name.to_owned(),
        place: place_of(entrance.needs, caller, place),
        target: parts.uri.path().to_owned(),
        outcome: None,
    };
    let patience = if entrance.gated {
        PATIENCE
    } else {
        SHORT_PATIENCE
    };
    let written = api.service().begin_deed(deed, Instant::now() + patience);
    match written.await {
        Ok(id) => Ok(id),
        // Whoever makes room on a full disk must not be kept from it.
        Err(error) if entrance.gated && error.problem().code != Code::DiskFull => Err(error),
        Err(error) => {
            let (who, what) = (&caller.access.principal, entrance.name);
            warn!(%error, who, what, "it is done without an entry in the audit trail");
            Ok(None)
        }
    }
}

/// Where a deed belongs. Those of a tenant must not push others out of the trail.
fn place_of(needs: Needs, caller: &Caller, named: &Scope) -> Scope {
    match needs {
        // What is done to a tenant is not the tenant's.
        Needs::Cluster(_) => Scope::Cluster,
        // The path names no place: tokens and plugins belong to whoever makes them.
        Needs::Somewhere(_) => caller.access.scope.clone(),
        _ => named.clone(),
    }
}

/// Writes down what came of it. The client waits for that, and is not told if it fails: its deed is done.
pub(super) async fn end(api: &Api, id: u64, outcome: String) {
    let written = api
        .service()
        .end_deed(id, outcome, Instant::now() + PATIENCE);
    if let Err(error) = written.await {
        warn!(%error, id, "the audit trail does not say what came of a deed");
    }
}

/// The code with which a request has failed; empty if it has not.
pub(super) fn outcome(response: &Response) -> String {
    let failed = response.extensions().get::<Failed>();
    let code = failed.and_then(|Failed(code)| serde_json::to_value(code).ok());
    let word = code.and_then(|code| code.as_str().map(str::to_owned));
    word.unwrap_or_default()
}

/// Logs who was refused, but never more than some lines.
#[derive(Debug, Default)]
pub(super) struct Denials(Mutex<Option<(StdInstant, u32)>>);

impl Denials {
    pub(super) fn log(&self, came: Option<&Came>, entrance: Entrance, error: &ApiError) {
        if let Some(unshown) = self.admit() {
            if unshown > 0 {
                warn!(unshown, "further requests were refused");
            }
            let from = came.map(|came| came.from);
            let reason = &error.problem().detail;
            warn!(?from, what = entrance.name, reason, "a request is refused");
        }
    }

    /// Whether the next refusal may be shown; if so, how many were not since one was.
    fn admit(&self) -> Option<u32> {
        let mut since = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (began, count) = since.get_or_insert_with(|| (StdInstant::now(), 0));
        let unshown = match began.elapsed() < INTERVAL {
            true => 0,
            false => {
                *began = StdInstant::now();
                std::mem::take(count).saturating_sub(LOGGED)
            }
        };
        *count += 1;
        (*count <= LOGGED).then_some(unshown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_many_refusals_some_are_shown_and_the_others_counted() {
        let denials = Denials::default();
        let shown = (0..100).filter_map(|_| denials.admit());
        assert_eq!(shown.collect::<Vec<_>>(), vec![0; LOGGED as usize]);
        let mut since = denials.0.lock().expect("lock");
        let (began, _) = since.as_mut().expect("began");
        *began -= INTERVAL;
        drop(since);
        assert_eq!(denials.admit(), Some(100 - LOGGED));
        assert_eq!(denials.admit(), Some(0));
    }
}
