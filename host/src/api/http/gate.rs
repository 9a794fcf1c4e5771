//! Bounds the requests in progress, and shares the places among fsms and tenants.
//!
//! A request takes its place once its body has come: a client that sends a byte now and then waits for
//! itself alone. Requests for one fsm may have no more places than are free. So they get half of them if
//! they are alone, a quarter if another fsm has the half, and so on. Ten fsms would have them all in this way, so some
//! places are for those that have few. The same holds for all fsms of a tenant together; one whose weight is 3 may have
//! three times as many places as are free. Each fsm of the default tenant counts for itself.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::{FromRequestParts as _, RawPathParams, Request, State};
use axum::http::header::{AUTHORIZATION, CONNECTION};
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use coracle_client::Code;
use coracle_driver::directory::{DEFAULT_TENANT, Scope, tenant_of};

use super::operation::Needs;
use super::serve::Came;
use super::{Api, ApiError, HttpLimits, audit, caller, conditional, request};
use crate::api::Caller;

/// A request takes one place, and one more for each so many bytes of its body.
const BYTES_PER_PLACE: usize = 256 << 10;

/// What each command or query of a batch counts beside its bytes.
const BYTES_PER_COMMAND: usize = 1 << 10;

/// A token that was good so long ago still is, as far as anybody promises.
const SOON: Duration = Duration::from_millis(100);

/// One of so many places is only for fsms that have few.
const KEPT: usize = 4;
/// Places that an fsm may have of those.
const FEW: usize = 4;

/// How a route takes requests in.
#[derive(Clone, Copy)]
pub(super) struct Entrance {
    /// The operation's name in the description; program generators make functions of it.
    pub(super) name: &'static str,
    /// Whether the audit trail says who did it.
    pub(super) recorded: bool,
    /// Who may come in.
    pub(super) needs: Needs,
    /// The most bytes that a body may have.
    pub(super) body_bytes: fn(&HttpLimits) -> usize,
    /// Whether a request needs a place. What an operator needs on a busy node does not.
    pub(super) gated: bool,
    /// Whether its answers have an entity tag, so that the handler judges `If-Match`.
    pub(super) is_tagged: bool,
}

impl Entrance {
    /// For an operation that takes a place and a small body, and is not in the audit trail.
    pub(super) const fn of(name: &'static str, needs: Needs) -> Self {
        Self {
            name,
            recorded: false,
            needs,
            body_bytes: |_| super::JSON_BYTES,
            gated: true,
            is_tagged: false,
        }
    }
}

/// Sees who asks, reads the body, and lets the request in or answers at once that there are too many.
pub(super) async fn admit(
    State((api, entrance)): State<(Api, Entrance)>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let (mut parts, body) = request.into_parts();
    let place = place_of(&mut parts).await;
    let (mut caller, body) = match identify(&api, &parts, body, &place, entrance).await {
        Ok(identified) => identified,
        Err(refused) => return Ok(refused),
    };
    let body = receive(&api, (&parts, body), &place, entrance, &mut caller).await?;
    let (body, _taken) = match entrance.gated {
        true => take(&api, (caller.as_ref(), &place), body)?,
        false => (body, None),
    };
    let mut deed = None;
    if let Some(caller) = caller {
        deed = audit::begin(&api, &parts, (&caller, &place), entrance).await?;
        parts.extensions.insert(caller);
        // It has done its service, and handlers copy the headers.
        parts.headers.remove(AUTHORIZATION);
    }
    let response = next.run(Request::from_parts(parts, body.into())).await;
    if let Some(id) = deed {
        audit::end(&api, id, audit::outcome(&response)).await;
    }
    Ok(response)
}

/// Sees who asks, and that the body can be read. That of a request that is refused is read and thrown away.
pub(super) async fn identify(
    api: &Api,
    parts: &Parts,
    body: Body,
    place: &Scope,
    entrance: Entrance,
) -> Result<(Option<Caller>, Body), Response> {
    let came = parts.extensions.get::<Came>();
    let refused = match caller::check(api, parts, place, entrance).await {
        Ok(caller) => match came
            .zip(caller.as_ref())
            .map(|(came, it)| count(api, came, it))
        {
            // It would take the place of one that may stay.
            Some(Err(error)) => ([(CONNECTION, "close")], error).into_response(),
            _ => match request::check_encoding(&parts.headers, &body)
                .and_then(|()| conditional::check_untagged(&parts.headers, entrance.is_tagged))
            {
                Ok(()) => return Ok((caller, body)),
                Err(error) => error.into_response(),
            },
        },
        Err(error) => {
            api.denials.log(came, entrance, &error);
            error.into_response()
        }
    };
    request::discard(&parts.headers, body).await;
    Err(refused)
}

/// Has a connection count for the caller's tenant.
pub(super) fn count(api: &Api, came: &Came, caller: &Caller) -> Result<(), ApiError> {
    let tenant = caller.access.scope.tenant();
    tenant.map_or(Ok(()), |tenant| {
        came.client.belongs_to(tenant, &*api.service)
    })
}

/// Reads the whole body.
pub(super) async fn receive(
    api: &Api,
    (parts, body): (&Parts, Body),
    place: &Scope,
    entrance: Entrance,
    caller: &mut Option<Caller>,
) -> Result<Bytes, ApiError> {
    let began = Instant::now();
    let body = request::bytes(&parts.headers, body, (entrance.body_bytes)(&api.limits())).await?;
    if began.elapsed() > SOON {
        // Its token may have been revoked while the body came.
        *caller = caller::check(api, parts, place, entrance).await?;
    }
    Ok(body)
}

/// Takes the places for a batch. They are free again when the last copy of its bodies is gone.
pub(super) fn take_for_batch(
    api: &Api,
    fsm: &str,
    bodies: &mut Arc<[Bytes]>,
) -> Result<Arc<Place>, ApiError> {
    let bytes = bodies
        .iter()
        .map(|body| body.len() + BYTES_PER_COMMAND)
        .sum();
    let taken = take_for(api, fsm, bytes)?;
    if let Some(first) = Arc::make_mut(bodies).first_mut() {
        *first = Bytes::from_owner(With(std::mem::take(first), Arc::clone(&taken)));
    }
    Ok(taken)
}

pub(super) fn take_for(api: &Api, fsm: &str, bytes: usize) -> Result<Arc<Place>, ApiError> {
    let taken = api.take_place(&api.places, fsm, bytes, api.limits().places());
    taken.map(Arc::new).ok_or_else(|| {
        api.metrics.api.turned_away.inc();
        ApiError::new(
            Code::Busy,
            format!("too many requests are in progress{}", whose(fsm)),
        )
    })
}

/// Takes a place for a request. It is free again when the request is answered and its body is gone.
pub(super) fn take(
    api: &Api,
    (caller, place): (Option<&Caller>, &Scope),
    body: Bytes,
) -> Result<(Bytes, Option<Arc<Place>>), ApiError> {
    let tenant = caller.and_then(|it| it.access.scope.tenant());
    let fsm = match (place, tenant) {
        (Scope::Fsm(name), _) => name,
        // It counts for the tenant, beside its fsms.
        (_, Some(tenant)) => &format!("{tenant}/"),
        _ => "",
    };
    let taken = take_for(api, fsm, body.len())?;
    let body = Bytes::from_owner(With(body, Arc::clone(&taken)));
    Ok((body, Some(taken)))
}

/// What a request is about. Names are as their handler sees them: in a path `k%76` is `kv` as well, and each spelling
/// would have places of its own.
async fn place_of(parts: &mut Parts) -> Scope {
    let Ok(names) = RawPathParams::from_request_parts(parts, &()).await else {
        return Scope::Cluster;
    };
    let mut places = names.iter().filter_map(|(what, name)| match what {
        "fsm" => Some(Scope::Fsm(name.to_owned())),
        "tenant" => Some(Scope::Tenant(name.to_owned())),
        _ => None,
    });
    places.next().unwrap_or(Scope::Cluster)
}

fn whose(fsm: &str) -> String {
    match fsm {
        "" => String::new(),
        fsm => format!(" for {fsm:?}"),
    }
}

/// A body that keeps what the request has taken, also when nobody waits for the answer any more.
pub(super) struct With<T>(pub(super) Bytes, pub(super) T);

impl<T> AsRef<[u8]> for With<T> {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// The places of the requests in progress.
#[derive(Debug, Default)]
pub(super) struct Places(Mutex<Taken>);

#[derive(Debug, Default)]
struct Taken {
    all: usize,
    by_fsm: BTreeMap<String, usize>,
    /// By the names of tenants; an fsm of the default one stands here itself.
    by_owner: BTreeMap<String, usize>,
}

/// For whom a request for this fsm counts.
fn owner(fsm: &str) -> &str {
    match tenant_of(fsm) {
        DEFAULT_TENANT => fsm,
        tenant => tenant,
    }
}

/// A request's place; free again when dropped.
#[derive(Debug)]
pub(super) struct Place {
    places: Arc<Places>,
    fsm: String,
    count: usize,
}

impl super::Shared {
    /// One of the places, in which its tenant has the share that its weight says.
    pub(super) fn take_place(
        &self,
        places: &Arc<Places>,
        fsm: &str,
        bytes: usize,
        limit: usize,
    ) -> Option<Place> {
        let weight = self.service.weight(tenant_of(fsm));
        places.take(fsm, bytes, limit, usize::try_from(weight).unwrap_or(1))
    }
}

impl Places {
    /// The number of places, `limit`, may change while the node runs.
    fn take(
        self: &Arc<Self>,
        fsm: &str,
        bytes: usize,
        limit: usize,
        weight: usize,
    ) -> Option<Place> {
        let count = 1 + bytes / BYTES_PER_PLACE;
        let mut taken = self.taken();
        let free = (limit - limit / KEPT).saturating_sub(taken.all);
        let has = |map: &BTreeMap<String, usize>, name| map.get(name).copied().unwrap_or_default();
        let (its, all_its) = (has(&taken.by_fsm, fsm), has(&taken.by_owner, owner(fsm)));
        let is_within = its.max(all_its) < free.saturating_mul(weight);
        let has_few = its < FEW && all_its < limit / 2 && taken.all < limit;
        if !is_within && !has_few {
            return None;
        }
        taken.all += count;
        add(&mut taken.by_fsm, fsm, count);
        add(&mut taken.by_owner, owner(fsm), count);
        Some(Place {
            places: Arc::clone(self),
            fsm: fsm.to_owned(),
            count,
        })
    }

    fn taken(&self) -> MutexGuard<'_, Taken> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut taken = self.places.taken();
        taken.all -= self.count;
        give_back(&mut taken.by_fsm, &self.fsm, self.count);
        give_back(&mut taken.by_owner, owner(&self.fsm), self.count);
    }
}

fn add(taken: &mut BTreeMap<String, usize>, name: &str, count: usize) {
    match taken.get_mut(name) {
        Some(its) => *its += count,
        None => drop(taken.insert(name.to_owned(), count)),
    }
}

fn give_back(taken: &mut BTreeMap<String, usize>, name: &str, count: usize) {
    if let Some(its) = taken.get_mut(name) {
        *its -= count;
        if *its == 0 {
            taken.remove(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_fsm_leaves_as_many_places_free_as_it_has() {
        let places = Arc::new(Places::default());
        let mut taken = Vec::new();
        for fsm in ["a", "b", "c"] {
            let before = taken.len();
            taken.extend(fill(&places, fsm, 1));
            assert!(taken.len() > before, "{fsm} got nothing");
        }
        assert_eq!(taken.len(), 38 + 19 + 9);
        drop(taken);
        assert!(places.taken().by_fsm.is_empty() && places.taken().by_owner.is_empty());
        assert_eq!(places.taken().all, 0);
    }

    /// All that an fsm gets of a hundred.
    fn fill(places: &Arc<Places>, fsm: &str, weight: usize) -> Vec<Place> {
        std::iter::from_fn(|| places.take(fsm, 0, 100, weight)).collect()
    }

    #[test]
    fn a_tenant_gets_no_more_by_having_many_fsms() {
        let places = Arc::new(Places::default());
        let many = (0..100).map(|number| format!("greedy/f{number}"));
        let many: Vec<_> = many.flat_map(|fsm| fill(&places, &fsm, 1)).collect();
        assert!(many.len() <= 50, "{}", many.len());
        assert!(fill(&places, "calm/orders", 1).len() >= 10);
    }

    #[test]
    fn places_are_shared_by_weight() {
        let places = Arc::new(Places::default());
        let (large, small) = (fill(&places, "large/a", 3), fill(&places, "small/a", 1));
        assert_eq!((large.len(), small.len()), (57, 9));
    }

    #[test]
    fn many_busy_fsms_leave_places_for_those_that_have_few() {
        let places = Arc::new(Places::default());
        let mut taken = Vec::new();
        for number in 0..12 {
            let fsm = format!("busy-{number}");
            taken.extend(std::iter::from_fn(|| places.take(&fsm, 0, 1000, 1)));
        }
        assert!(places.take("calm", 0, 1000, 1).is_some());
    }

    #[test]
    fn a_large_body_takes_many_places_and_keeps_them_as_long_as_its_memory() {
        let places = Arc::new(Places::default());
        let place = places.take("a", 10 * BYTES_PER_PLACE, 100, 1);
        let place = Arc::new(place.expect("nobody else is there"));
        let body = Bytes::from_owner(With(Bytes::from_static(b"body"), place));
        let part = body.slice(1..2);
        drop(body);
        assert_eq!(places.taken().all, 11);
        drop(part);
        assert_eq!(places.taken().all, 0);
    }
}
