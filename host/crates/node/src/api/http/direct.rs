//! Serves `/apply` and `/call` without the router, whose layers cost more than a typical command.
//!
//! Only requests with the usual spelling of the path take this shortcut. The router serves all others with the same
//! handlers.

use std::time::Instant;

use axum::extract::Request;
use axum::http::Method;
use axum::http::header::ORIGIN;
use axum::response::{IntoResponse as _, Response};
use coracle_client::check_fsm_name;

use super::{Api, apply, call, page, request, ui};
use crate::api::admission::{ConnectionInfo, Inflight};

/// The destination of a request that needs no router.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Route {
    Apply { fsm: String },
    Call { fsm: String, method: String },
}

impl Route {
    /// Returns `None` if the request needs the router.
    pub(super) fn of(request: &Request) -> Option<Self> {
        let path = request.uri().path().strip_prefix("/v1/fsms/")?;
        let (fsm, rest) = path.split_once('/')?;
        // The router's layers handle allowed origins and the console's sessions.
        let mut headers = request.headers().keys();
        if request.method() != Method::POST
            || headers.any(|name| name == ORIGIN || name == ui::SESSION_HEADER)
        {
            return None;
        }
        let fsm = fsm.replace("%2F", "/");
        check_fsm_name(&fsm).ok()?;
        match rest.strip_prefix("call/") {
            Some(method) if !method.is_empty() && !method.contains(['/', '%']) => {
                let method = method.to_owned();
                Some(Self::Call { fsm, method })
            }
            _ => (rest == "apply").then_some(Self::Apply { fsm }),
        }
    }

    /// Serves the request with the same checks and metrics as the router's layers.
    pub(super) async fn serve(self, api: Api, conn: ConnectionInfo, request: Request) -> Response {
        let metrics = api.admission.metrics();
        let (began, _inflight) = (Instant::now(), Inflight::begin(metrics));
        let path = match self {
            Self::Apply { .. } => apply::PATH,
            Self::Call { .. } => call::PATH,
        };
        let response = match page::check_at_node(&api, conn.security, &request).map(|()| self) {
            Ok(Self::Apply { fsm }) => apply::serve(&api, &conn, fsm, request).await,
            Ok(Self::Call { fsm, method }) => {
                call::serve(&api, &conn, Ok((fsm, method)), request).await
            }
            Err(error) => Err(request::refuse(request, error).await.into()),
        };
        let response = response.into_response();
        metrics
            .api
            .answered(path, response.status().as_u16(), began);
        response
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::http::request::Builder;

    use super::*;

    fn route(request: Builder) -> Option<Route> {
        Route::of(&request.body(Body::empty()).unwrap())
    }

    #[test]
    fn only_plain_requests_from_programs_bypass_the_router() {
        let path = "/v1/fsms/shop%2Forders/call/reserve";
        let (fsm, method) = ("shop/orders".into(), "reserve".into());
        assert_eq!(
            route(Request::post(path)),
            Some(Route::Call { fsm, method })
        );
        assert_eq!(
            route(Request::post("/v1/fsms/kv/apply")),
            Some(Route::Apply { fsm: "kv".into() })
        );
        assert_eq!(route(Request::get(path)), None);
        for header in [ORIGIN, ui::SESSION_HEADER] {
            assert_eq!(route(Request::post(path).header(header, "x")), None);
        }
        for rest in [
            "k%76/call/get",
            "kv/call/g%65t",
            "kv/call/",
            "kv/call/a/b",
            "a/b/apply",
        ] {
            assert_eq!(route(Request::post(format!("/v1/fsms/{rest}"))), None);
        }
    }
}
