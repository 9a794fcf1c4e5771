//! Refuses what comes in clear over a network, and what a browser sends for a web page of somebody else. Whoever looks
//! at such a page has asked for nothing, and the browser sends it from inside the operator's machine.
//!
//! Two ways lead a page here. It can send a plain form or `fetch` to `http://127.0.0.1:7401`; the browser
//! then names the page in `Origin` or `Sec-Fetch-Site`. Or its own name suddenly resolves to 127.0.0.1 (DNS
//! rebinding), and the browser takes both for one site; but `Host` still has that name.

use std::net::IpAddr;

use axum::extract::Request;
use axum::http::header::{CONTENT_TYPE, HOST, ORIGIN};
use axum::http::{HeaderMap, Method, Version};
use axum::middleware::Next;
use axum::response::Response;
use coracle_client::Code;

use super::{gate, request};
use crate::api::ApiError;
use crate::api::admission::Way;

/// Content types that a page may send to another site without being asked.
const FORMS: [&str; 2] = [TEXT, "multipart/form-data"];
/// Also that of `fetch` in a program, if the body is a string.
const TEXT: &str = "text/plain";

/// Passes on what a program sends.
pub(super) async fn refuse(request: Request, next: Next) -> Result<Response, ApiError> {
    match check_request(gate::came(request.extensions()).way, &request) {
        Ok(()) => Ok(next.run(request).await),
        Err(error) => Err(request::refuse(request, error).await),
    }
}

pub(super) fn check_request(way: Way, request: &Request) -> Result<(), ApiError> {
    // HTTP/2 has the host in the address.
    let authority = request.uri().authority().map(|it| it.as_str());
    check(
        way,
        (request.method(), request.version()),
        authority,
        request.headers(),
    )
}

fn check(
    way: Way,
    (method, version): (&Method, Version),
    authority: Option<&str>,
    headers: &HeaderMap,
) -> Result<(), ApiError> {
    if way == Way::Exposed {
        let hint = "use https:// and the certificate in the cluster's ca.crt";
        return Err(forbidden("plain HTTP is for the node's own machine".into()).with_hint(hint));
    }
    let text = |name: &str| headers.get(name).map(|it| it.to_str().unwrap_or("?"));
    let host = text(HOST.as_str()).or(authority);
    // The browser has checked the name of an encrypted connection: a certificate has it.
    // No browser speaks HTTP/1.0; nginx does, and sends the name of its `upstream`.
    let may_be_rebound = way == Way::Local && version != Version::HTTP_10;
    if let Some(host) = host.filter(|host| may_be_rebound && !is_address(host)) {
        let hint = "use the node's address, for instance 127.0.0.1, or localhost; a proxy in front has \
                    to set the header Host to the address that it connects to";
        return Err(forbidden(format!("header Host: {host:?} is no address")).with_hint(hint));
    }
    if method.is_safe() {
        return Ok(());
    }
    let origin = text(ORIGIN.as_str());
    let same = |origin: &str| origin.split_once("://").map(|(_, site)| site) == host;
    if let Some(origin) = origin.filter(|origin| !same(origin)) {
        return Err(forbidden(format!("a page of {origin:?} asks for it")));
    }
    let site = text("sec-fetch-site");
    if let Some(site) = site.filter(|site| !["same-origin", "none"].contains(site)) {
        return Err(forbidden(format!(
            "a page of another site asks for it ({site:?})"
        )));
    }
    let kind =
        text(CONTENT_TYPE.as_str()).map(|kind| kind.split(';').next().unwrap_or(kind).trim());
    let form = kind.and_then(|kind| {
        FORMS
            .into_iter()
            .find(|form| kind.eq_ignore_ascii_case(form))
    });
    match form {
        None => Ok(()),
        // A browser adds passwords and certificates by itself, but a token only for a page that the node has allowed.
        Some(TEXT) if matches!(request::token(headers), Ok(Some(_))) => Ok(()),
        Some(form) => Err(
            forbidden(format!("header Content-Type: {form:?} is that of a form"))
                .with_hint("send application/json or application/octet-stream, or text/plain with an access token"),
        ),
    }
}

fn forbidden(detail: String) -> ApiError {
    ApiError::new(Code::Forbidden, detail)
}

/// Whether `Host` names an address and not a name that anybody can have resolve to it.
fn is_address(host: &str) -> bool {
    let port = |rest: &str| rest.is_empty() || rest.starts_with(':');
    if let Some((inner, rest)) = host.strip_prefix('[').and_then(|it| it.split_once(']')) {
        return port(rest) && inner.parse::<IpAddr>().is_ok();
    }
    let name = host.split(':').next().unwrap_or(host);
    name.parse::<IpAddr>().is_ok() || name.eq_ignore_ascii_case("localhost")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(method: &Method, headers: &[(&'static str, &'static str)]) -> Result<(), String> {
        let headers = headers.iter().map(|(name, value)| {
            let name = name.parse::<axum::http::HeaderName>().expect("a name");
            (name, value.parse().expect("a value"))
        });
        let asked = check(
            Way::Local,
            (method, Version::HTTP_11),
            None,
            &headers.collect(),
        );
        asked.map_err(|error| error.problem().detail.clone())
    }

    #[test]
    fn a_page_of_another_site_changes_nothing() {
        let host = ("host", "127.0.0.1:7401");
        for page in [
            ("origin", "https://evil.example"),
            ("origin", "null"),
            ("origin", "http://127.0.0.1:8000"),
            ("sec-fetch-site", "cross-site"),
            ("content-type", "text/plain;charset=UTF-8"),
        ] {
            let refused = asked(&Method::POST, &[host, page]);
            assert!(refused.is_err(), "{page:?}");
        }
    }

    #[test]
    fn a_name_that_was_made_to_resolve_here_reads_and_changes_nothing() {
        for method in [Method::GET, Method::PUT] {
            let rebound = [
                ("host", "evil.example:7401"),
                ("origin", "http://evil.example:7401"),
            ];
            assert!(asked(&method, &rebound).is_err(), "{method}");
        }
    }

    #[test]
    fn a_token_lets_plain_text_in_and_nothing_else() {
        let (text, token) = (
            ("content-type", "text/plain"),
            ("authorization", "Bearer a"),
        );
        assert_eq!(asked(&Method::POST, &[text, token]), Ok(()));
        for page in [
            [text, ("authorization", "Basic YTpi"), ("host", "localhost")],
            [text, token, ("origin", "https://evil.example")],
            [text, token, ("sec-fetch-site", "cross-site")],
            [text, token, ("host", "evil.example")],
            [
                ("content-type", "multipart/form-data"),
                token,
                ("host", "localhost"),
            ],
        ] {
            assert!(asked(&Method::POST, &page).is_err(), "{page:?}");
        }
    }

    #[test]
    fn programs_are_let_in() {
        for host in ["127.0.0.1:7401", "localhost", "[::1]:7401", "10.0.0.7"] {
            let binary = ("content-type", "application/octet-stream");
            assert_eq!(asked(&Method::POST, &[("host", host), binary]), Ok(()));
        }
        assert_eq!(asked(&Method::POST, &[]), Ok(()), "HTTP/1.0 names no host");
    }
}
