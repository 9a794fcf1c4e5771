//! The routes for an fsm's links and a tenant's allowed hook hosts.
//!
//! A *link* is a queue on which an fsm sends messages to one receiver. A *hook* is a link to a webhook. A *dormant
//! answer* is a delivery result that is kept because the sender's callback failed.

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, Uri};
use axum::{Extension, Json};
use bytes::Bytes;
use coracle_client::{FsmLinks, HookHosts, SetLink, check_fsm_name, header};
use coracle_contract::{MAX_LINK_NAME_BYTES, is_link_name};
use coracle_driver::directory::{HookUrl, Role, Scope, tenant_of};
use schemars::JsonSchema;
use serde::Deserialize;

use super::operation::{CLUSTER_ADMIN, DEPLOY, Operation, READ, delete, get, post, put};
use super::request::bad_request;
use super::{Api, request, tenants};
use crate::api::{ApiError, Caller};

type Name = Result<Path<String>, PathRejection>;
type LinkPath = Result<Path<(String, String)>, PathRejection>;
type LinksResponse = Result<Json<FsmLinks>, ApiError>;

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RemovalParams {
    /// Abandon pending messages with the outcome `unknown`. Otherwise, a link with pending messages is not removed.
    #[serde(default)]
    give_up: bool,
}

pub(super) fn operations() -> Vec<Operation> {
    let (link, hosts) = (
        "/v1/fsms/{fsm}/links/{link}",
        "/v1/tenants/{tenant}/hook-hosts",
    );
    let of_fsms = [
        get(
            READ,
            "/v1/fsms/{fsm}/links",
            list,
            "listLinks",
            "Lists an fsm's incoming and outgoing links, with \
             their backlogs.",
        ),
        put(
            DEPLOY,
            link,
            set,
            "setLink",
            "Creates, updates or resumes a link. Also requires `write` on the \
             receiver.",
        )
        .optional_json_body::<SetLink>(),
        delete(DEPLOY, link, remove, "removeLink", "Removes a link.")
            .query_params::<RemovalParams>(),
        post(
            DEPLOY,
            "/v1/fsms/{fsm}/links/{link}/retry",
            retry,
            "retryLink",
            "Immediately retries a link's \
             pending messages, its refused and failed messages, and its dormant answers (failed callbacks).",
        ),
        delete(
            DEPLOY,
            "/v1/fsms/{fsm}/links/{link}/answers",
            drop_answers,
            "dropAnswers",
            "Discards a link's dormant \
             answers (failed callbacks).",
        ),
        delete(
            DEPLOY,
            "/v1/fsms/{fsm}/senders/{sender}/{link}",
            remove_sender,
            "removeSender",
            "Removes an incoming link.",
        )
        .query_params::<RemovalParams>(),
    ];
    let of_tenants = [
        get(
            READ,
            hosts,
            hook_hosts,
            "getHookHosts",
            "Lists the hosts that a tenant's webhooks may call.",
        ),
        put(
            CLUSTER_ADMIN,
            hosts,
            set_hook_hosts,
            "setHookHosts",
            "Replaces the hosts that a tenant's webhooks may call.",
        )
        .headers(&[header::EXPECTED])
        .json_body::<HookHosts>()
        .with_settings_limit(),
    ];
    let of_fsms = of_fsms.map(|operation| {
        operation
            .headers(&[header::TIMEOUT])
            .json_response::<FsmLinks>()
    });
    let of_tenants = of_tenants.map(Operation::json_response::<HookHosts>);
    of_fsms.into_iter().chain(of_tenants).collect()
}

async fn list(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    name: Name,
    headers: HeaderMap,
) -> LinksResponse {
    let (fsm, time) = (request::fsm_name(name)?, api.time(&headers)?);
    let links = api.service().links().list(fsm, time.deadline());
    Ok(redact_for(&caller, time.read(links).await?))
}

async fn set(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    path: LinkPath,
    headers: HeaderMap,
    body: Bytes,
) -> LinksResponse {
    let ((fsm, link), time) = (names(path)?, api.time(&headers)?);
    let mut wanted: SetLink = request::json_or_default(&body)?;
    if wanted.resend && wanted.give_up {
        return Err(bad_request("choose either `resend` or `give_up`".into()));
    }
    if let Some(to) = wanted.to.take() {
        if wanted.url.is_some() || wanted.secret.is_some() || wanted.ordered.is_some() {
            let detail = "`url`, `secret` and `ordered` apply only to a webhook, and cannot be combined with `to`";
            return Err(bad_request(detail.into()));
        }
        let to = other_end(&fsm, &to)?;
        caller.check_receiver(&to)?;
        wanted.to = Some(to);
    }
    let service = api.service().links();
    let links = service.link(caller.clone(), fsm, link, wanted, time.deadline());
    Ok(redact_for(&caller, time.act(links).await?))
}

async fn remove(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    path: LinkPath,
    headers: HeaderMap,
    query: Result<Query<RemovalParams>, QueryRejection>,
) -> LinksResponse {
    let ((fsm, link), time) = (names(path)?, api.time(&headers)?);
    let service = api.service().links();
    let links = service.unlink(fsm, link, parse_give_up(query)?, time.deadline());
    Ok(redact_for(&caller, time.act(links).await?))
}

async fn remove_sender(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(String, String, String)>, PathRejection>,
    headers: HeaderMap,
    query: Result<Query<RemovalParams>, QueryRejection>,
) -> LinksResponse {
    let Path((fsm, sender, link)) = path.map_err(|error| bad_request(error.to_string()))?;
    check_names(&fsm, &link)?;
    let (sender, time) = (other_end(&fsm, &sender)?, api.time(&headers)?);
    let service = api.service().links();
    let links = service.unlink_sender(fsm, sender, link, parse_give_up(query)?, time.deadline());
    Ok(redact_for(&caller, time.act(links).await?))
}

async fn retry(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    path: LinkPath,
    headers: HeaderMap,
) -> LinksResponse {
    let ((fsm, link), time) = (names(path)?, api.time(&headers)?);
    let links = api.service().links().retry(fsm, link, time.deadline());
    Ok(redact_for(&caller, time.act(links).await?))
}

async fn drop_answers(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    path: LinkPath,
    headers: HeaderMap,
) -> LinksResponse {
    let ((fsm, link), time) = (names(path)?, api.time(&headers)?);
    let service = api.service().links();
    let links = service.drop_answers(fsm, link, time.deadline());
    Ok(redact_for(&caller, time.act(links).await?))
}

async fn hook_hosts(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
) -> Result<Json<HookHosts>, ApiError> {
    let (tenant, time) = (tenants::tenant_name(name)?, api.time(&headers)?);
    let hosts = api.service().links().hook_hosts(tenant, time.deadline());
    time.read(hosts).await.map(Json)
}

async fn set_hook_hosts(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<HookHosts>, ApiError> {
    let (tenant, time) = (tenants::tenant_name(name)?, api.time(&headers)?);
    let service = api.service().links();
    let wanted = request::json(&body)?;
    let hosts = match request::expected(&headers)? {
        Some(expected) => service.set_hook_hosts_if(tenant, wanted, expected, time.deadline()),
        None => service.set_hook_hosts(tenant, wanted, time.deadline()),
    };
    time.act(hosts).await.map(Json)
}

fn names(path: LinkPath) -> Result<(String, String), ApiError> {
    let Path((fsm, link)) = path.map_err(|error| bad_request(error.to_string()))?;
    check_names(&fsm, &link)?;
    Ok((fsm, link))
}

fn check_names(fsm: &str, link: &str) -> Result<(), ApiError> {
    check_fsm_name(fsm).map_err(|error| bad_request(error.to_string()))?;
    // A browser or proxy normalises `..`, which would turn the removal of a link into the removal of its fsm.
    if is_link_name(link) && !matches!(link, "." | "..") {
        return Ok(());
    }
    Err(bad_request(format!(
        "{link:?} is not a valid link name: expected 1 to {MAX_LINK_NAME_BYTES} characters from a-z, A-Z, 0-9, \
         '_', '-', '.'"
    )))
}

fn parse_give_up(query: Result<Query<RemovalParams>, QueryRejection>) -> Result<bool, ApiError> {
    Ok(request::query_string(query)?.give_up)
}

/// Returns the fully qualified name of the link's other fsm. `given` may omit the tenant.
fn other_end(fsm: &str, given: &str) -> Result<String, ApiError> {
    check_fsm_name(given).map_err(|error| bad_request(error.to_string()))?;
    let own = tenant_of(fsm);
    match given.split_once('/').unwrap_or((own, given)) {
        (tenant, _) if tenant != own => Err(bad_request(format!(
            "a link must stay within its tenant, but {given} does not belong to {own}"
        ))),
        (_, name) if fsm.contains('/') => Ok(format!("{own}/{name}")),
        (_, name) => Ok(name.to_owned()),
    }
}

/// Redacts information about fsms that the caller may not read.
///
/// A caller with the role `deploy` can find the senders and reasons in the fsm's log anyway.
fn redact_for(caller: &Caller, mut links: FsmLinks) -> Json<FsmLinks> {
    let may_deploy = caller.may_deploy(&links.fsm);
    let is_hidden = |fsm: &str| !caller.access.allows(Role::Read, &Scope::Fsm(fsm.into()));
    for link in &mut links.outgoing {
        if link.to.take_if(|receiver| is_hidden(receiver)).is_some()
            && let Some(error) = &mut link.last_error
        {
            *error =
                "the last delivery attempt failed; the details require read access to the receiver"
                    .into();
        }
        // A queue without a route, as in a copied fsm, holds error text from an unidentified receiver.
        if !may_deploy && !link.hook && link.to.is_none() {
            link.last_reason = None;
        }
    }
    for link in &mut links.incoming {
        link.from.take_if(|sender| !may_deploy && is_hidden(sender));
    }
    Json(links)
}

/// Returns the audit subject of `setLink`. A URL is reduced to its scheme, host and port.
pub(super) fn subject(body: &[u8]) -> Option<String> {
    let wanted: SetLink = request::json(body).ok()?;
    let to = wanted.to.filter(|name| check_fsm_name(name).is_ok());
    let url = wanted.url.and_then(|url| url.parse::<HookUrl>().ok());
    let parts = [
        to.map(|receiver| format!("to {receiver}")),
        url.map(|url| format!("to {url}")),
        wanted.secret.map(|_| "secret".into()),
        wanted.resend.then(|| "resend".into()),
        wanted.give_up.then(|| "give up".into()),
    ];
    let parts = Vec::from_iter(parts.into_iter().flatten());
    (!parts.is_empty()).then(|| parts.join(", "))
}

/// Returns the audit subject of a link removal.
pub(super) fn removal_subject(uri: &Uri) -> Option<String> {
    parse_give_up(Query::try_from_uri(uri))
        .ok()?
        .then(|| "give up".into())
}
