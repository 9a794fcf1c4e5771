//! Who asks: the access token of a request, and whether it is good for what is asked.

use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use coracle_client::Code;
use coracle_contract::{Digest, printable};
use coracle_driver::directory::Scope;
use tokio::time::Instant;

use super::gate::Entrance;
use super::operation::Needs;
use super::serve::{Came, Way};
use super::{Api, request};
use crate::api::{ApiError, Caller};
use crate::{access, text};

/// For a node that has just started to know again whose tokens are good.
const PATIENCE: Duration = Duration::from_secs(15);

/// The caller of a request that needs one.
pub(super) async fn check(
    api: &Api,
    parts: &Parts,
    place: &Scope,
    entrance: Entrance,
) -> Result<Option<Caller>, ApiError> {
    if entrance.needs == Needs::Nothing {
        return Ok(None);
    }
    let token = known_by(token(&parts.headers)?, parts.extensions.get())?;
    admit(api, token, place, entrance, api.time(&parts.headers)?)
        .await
        .map(Some)
}

/// By what the cluster knows a client.
pub(super) fn known_by(token: Option<&str>, came: Option<&Came>) -> Result<Digest, ApiError> {
    // It knows a client's certificate by its key, as it knows a token by its digest.
    let shown = || came.and_then(|came| came.shown).map(Digest);
    // Not over TLS: there the header `Host` is not checked, and no program from before the tokens speaks it.
    let local = || {
        came.filter(|came| came.way == Way::Local)
            .map(|_| Caller::LOCAL)
    };
    token
        .map(access::digest)
        .or_else(shown)
        .or_else(local)
        .ok_or_else(|| unauthorized("no access token came"))
}

/// The bearer of this token, if that is good for what is asked.
pub(super) async fn admit(
    api: &Api,
    token: Digest,
    place: &Scope,
    entrance: Entrance,
    time: request::Time,
) -> Result<Caller, ApiError> {
    // What takes no place is for an operator whose cluster may be in trouble.
    let known = api
        .service()
        .caller(token, !entrance.gated, time.deadline());
    let caller = time.read(known).await?;
    let (Needs::Role(role) | Needs::Cluster(role) | Needs::Somewhere(role)) = entrance.needs else {
        return Ok(caller);
    };
    let place = match entrance.needs {
        Needs::Cluster(_) => &Scope::Cluster,
        _ => place,
    };
    let allowed = match entrance.needs {
        Needs::Somewhere(_) => caller.access.role >= role,
        _ => caller.access.allows(role, place),
    };
    match allowed {
        true => Ok(caller),
        false => Err(denied(&caller, role.word(), place)),
    }
}

/// Whether a token that was good still is. Answers that take long ask now and then.
pub(super) async fn is_still_good(api: &Api, token: Digest) -> bool {
    let deadline = Instant::now() + PATIENCE;
    api.service().caller(token, false, deadline).await.is_ok()
}

/// `Authorization: Bearer TOKEN`. No error shows the value.
pub(super) fn token(headers: &HeaderMap) -> Result<Option<&str>, ApiError> {
    const SCHEME: &[u8] = b"bearer ";
    let Some(value) = request::once(headers, AUTHORIZATION.as_str())? else {
        return Ok(None);
    };
    let bearer = value.as_bytes().split_at_checked(SCHEME.len());
    let bearer = bearer.filter(|(scheme, _)| scheme.eq_ignore_ascii_case(SCHEME));
    let (_, token) = bearer.ok_or_else(|| unauthorized("header Authorization has no token"))?;
    let wrong = |error| request::bad_request(format!("header Authorization: {error}"));
    text::value(token).map(Some).map_err(wrong)
}

/// Nobody is known by what came, if anything did.
pub(crate) fn unauthorized(detail: &str) -> ApiError {
    ApiError::new(Code::Unauthorized, detail).with_hint(
        "send the header `Authorization: Bearer TOKEN`; `coracle init` has made the first token, and \
         `coracle token create access` makes others",
    )
}

fn denied(caller: &Caller, role: &str, place: &Scope) -> ApiError {
    let place = place.to_string();
    let place = printable(&place);
    let access = &caller.access;
    let detail = format!(
        "this takes the role {role} on {place}, and the token {} of {} has only {access}",
        access::id(&caller.token),
        access.principal,
    );
    ApiError::new(Code::Forbidden, detail)
        .with_hint("ask an admin of the cluster for a token that may do it")
}
