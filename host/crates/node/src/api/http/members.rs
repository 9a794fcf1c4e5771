//! `/v1/members` and `/v1/tickets`.
//!
//! A *ticket* is the credential with which a new node joins the cluster.

use axum::Json;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::HeaderMap;
use bytes::Bytes;
use coracle_client::{
    ChangeMember, ChangeParameters, Code, CreateTicket, MemberChanged, MemberInfo, MemberList,
    PlaceFsm, Placed, TicketCreated, TicketList, TicketRevoked,
};

use super::operation::{ADMIN, CLUSTER_ADMIN, MONITOR, Operation, delete, get, post, put};
use super::{Api, request};
use crate::api::ApiError;

type PathResult<T> = Result<Path<T>, PathRejection>;

pub(super) fn operations() -> Vec<Operation> {
    vec![
        get(
            MONITOR,
            "/v1/members",
            list,
            "listMembers",
            "Lists the nodes of the cluster.",
        )
        .open()
        .json_response::<MemberList>(),
        get(
            MONITOR,
            "/v1/members/{node}",
            show,
            "getMember",
            "Returns one node.",
        )
        .json_response::<MemberInfo>(),
        delete(
            ADMIN,
            "/v1/members/{node}",
            remove,
            "removeMember",
            "Removes a node permanently.",
        )
        .query_params::<ChangeParameters>()
        .json_response::<MemberChanged>(),
        post(
            ADMIN,
            "/v1/members/{node}/{operation}",
            change,
            "changeMember",
            "Changes the role, the addresses or the priority of a node.",
        )
        .json_body::<ChangeParameters>()
        .json_response::<MemberChanged>(),
        put(
            CLUSTER_ADMIN,
            "/v1/fsms/{fsm}/placement",
            place,
            "placeFsm",
            "Sets the nodes on which an fsm runs.",
        )
        .json_body::<PlaceFsm>()
        .json_response::<Placed>(),
        get(
            ADMIN,
            "/v1/tickets",
            tickets,
            "listTickets",
            "Lists the tickets (join tokens) for new nodes.",
        )
        .json_response::<TicketList>(),
        post(
            ADMIN,
            "/v1/tickets",
            create_ticket,
            "createTicket",
            "Creates a ticket (join token) for new nodes.",
        )
        .json_body::<CreateTicket>()
        .json_response::<TicketCreated>(),
        delete(
            ADMIN,
            "/v1/tickets/{id}",
            revoke_ticket,
            "revokeTicket",
            "Revokes a ticket.",
        )
        .json_response::<TicketRevoked>(),
    ]
}

async fn list(State(api): State<Api>, headers: HeaderMap) -> Result<Json<MemberList>, ApiError> {
    let time = api.time(&headers)?;
    time.read(api.service().members()).await.map(Json)
}

async fn show(
    State(api): State<Api>,
    node: PathResult<String>,
    headers: HeaderMap,
) -> Result<Json<MemberInfo>, ApiError> {
    let node = node_id(node)?;
    let time = api.time(&headers)?;
    let list = time.read(api.service().members()).await?;
    let found = list.members.into_iter().find(|member| member.node == node);
    found.map(Json).ok_or_else(|| {
        ApiError::new(Code::NotFound, format!("there is no node {node}"))
            .with_hint("see `coracle members list`")
    })
}

async fn change(
    State(api): State<Api>,
    path: PathResult<(String, String)>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<MemberChanged>, ApiError> {
    let Path((node, operation)) = path.map_err(|e| bad(e.to_string()))?;
    let node = parse_node(&node)?;
    let time = api.time(&headers)?;
    let given: ChangeParameters = request::json(&body)?;
    if operation == "remove" {
        return Err(bad("to remove a node, use the DELETE method".to_owned()));
    }
    let change = ChangeMember::new(&operation, given).map_err(bad)?;
    let changed = api.service().change_member(node, change, time.deadline());
    time.act(changed).await.map(Json)
}

async fn remove(
    State(api): State<Api>,
    node: PathResult<String>,
    given: Result<Query<ChangeParameters>, QueryRejection>,
    headers: HeaderMap,
) -> Result<Json<MemberChanged>, ApiError> {
    let node = node_id(node)?;
    let Query(given) = given.map_err(|e| bad(e.to_string()))?;
    let time = api.time(&headers)?;
    let change = ChangeMember::new("remove", given).map_err(bad)?;
    let changed = api.service().change_member(node, change, time.deadline());
    time.act(changed).await.map(Json)
}

async fn place(
    State(api): State<Api>,
    name: PathResult<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<Placed>, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time(&headers)?;
    let place: PlaceFsm = request::json(&body)?;
    let placed = api.service().place_fsm(name, place, time.deadline());
    time.act(placed).await.map(Json)
}

async fn create_ticket(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<TicketCreated>, ApiError> {
    let time = api.time(&headers)?;
    let ticket: CreateTicket = request::json(&body)?;
    let created = api.service().create_token(ticket, time.deadline());
    time.act(created).await.map(Json)
}

async fn tickets(State(api): State<Api>, headers: HeaderMap) -> Result<Json<TicketList>, ApiError> {
    let time = api.time(&headers)?;
    let list = time.read(api.service().tokens(time.deadline())).await?;
    Ok(Json(list.into()))
}

async fn revoke_ticket(
    State(api): State<Api>,
    id: PathResult<String>,
    headers: HeaderMap,
) -> Result<Json<TicketRevoked>, ApiError> {
    let Path(text) = id.map_err(|e| bad(e.to_string()))?;
    let id = u64::from_str_radix(&text, 16).map_err(|_| {
        bad(format!(
            "{text:?} is not a ticket id: expected 16 hex digits"
        ))
    })?;
    let time = api.time(&headers)?;
    let revoked = api.service().revoke_token(id, time.deadline());
    time.act(revoked).await.map(Json)
}

fn node_id(path: PathResult<String>) -> Result<u64, ApiError> {
    let Path(text) = path.map_err(|e| bad(e.to_string()))?;
    parse_node(&text)
}

/// Parses a node id, such as `4` or `n4`.
fn parse_node(text: &str) -> Result<u64, ApiError> {
    let digits = text.strip_prefix('n').unwrap_or(text);
    digits.parse().map_err(|_| {
        bad(format!(
            "{text:?} is not a node id: expected a number, such as 4 or n4"
        ))
    })
}

fn bad(detail: String) -> ApiError {
    ApiError::new(Code::BadRequest, detail)
}
