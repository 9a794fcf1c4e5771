//! The deprecated paths and schemas of earlier releases, which called a join ticket a "token" and an uploaded snapshot
//! an "image". They are still served.

use axum::Json;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::routing::get;
use coracle_client::TokenList;
use serde_json::{Map, Value};

use super::Api;
use super::operation::Operation;
use crate::api::ApiError;

/// The renamed operations: current name, former name and former path.
const OPERATIONS: [(&str, &str, &str); 5] = [
    ("listTickets", "listTokens", "/v1/tokens"),
    ("createTicket", "createToken", "/v1/tokens"),
    ("revokeTicket", "revokeToken", "/v1/tokens/{id}"),
    ("finishUpload", "finishImage", "/v1/images/{digest}"),
    ("addToUpload", "uploadImage", "/v1/images/{digest}/{offset}"),
];

/// The renamed schemas: current and former name. Code generators use these as type names.
const SCHEMAS: [(&str, &str); 5] = [
    ("CreateTicket", "CreateToken"),
    ("TicketCreated", "TokenCreated"),
    ("TicketInfo", "TokenInfo"),
    ("TicketRevoked", "TokenRevoked"),
    ("UploadReceived", "ImageReceived"),
];

/// An operation under its former name, if it has been renamed.
pub(super) fn operation(today: &Operation) -> Option<Operation> {
    let mut renamed = OPERATIONS.into_iter();
    let (_, name, path) = renamed.find(|(name, ..)| *name == today.policy.name)?;
    let mut former = today.clone();
    (former.policy.name, former.path) = (name, path);
    former.successor = Some(today.path);
    // Only this operation has a renamed field.
    if name == "listTokens" {
        former.handler = get(tokens);
        former = former.json_response::<TokenList>();
    }
    Some(former)
}

async fn tokens(State(api): State<Api>, headers: HeaderMap) -> Result<Json<TokenList>, ApiError> {
    let time = api.time(&headers)?;
    let list = api.service().tokens(time.deadline());
    time.read(list).await.map(Json)
}

/// Adds the renamed schemas under their former names.
pub(super) fn add_schemas(schemas: &mut Map<String, Value>) {
    for (today, former) in SCHEMAS {
        if let Some(mut schema) = schemas.get(today).cloned() {
            schema["deprecated"] = true.into();
            schemas.insert(former.to_owned(), schema);
        }
    }
    schemas
        .get_mut("TokenList")
        .into_iter()
        .for_each(use_former_names);
}

/// Rewrites the schema references in `part` to their former names.
pub(super) fn use_former_names(part: &mut Value) {
    match part {
        Value::Object(members) => members.values_mut().for_each(use_former_names),
        Value::String(reference) => {
            let name = reference.strip_prefix("#/components/schemas/");
            if let Some((_, former)) = SCHEMAS.iter().find(|(today, _)| name == Some(today)) {
                *reference = format!("#/components/schemas/{former}");
            }
        }
        _ => {}
    }
}
