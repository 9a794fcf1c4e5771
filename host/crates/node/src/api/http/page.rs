//! Rejects remote plaintext requests and cross-site browser requests. A malicious page could otherwise send requests
//! from the operator's own machine.
//!
//! A page can submit a form or `fetch` to `http://127.0.0.1:7401`, in which case `Origin` or `Sec-Fetch-Site` reveals
//! it. Or it can make its own name resolve to 127.0.0.1 (DNS rebinding), which the browser treats as same-site; `Host`
//! then still has that name.
//!
//! A proxy defeats both checks by replacing `Host`. The console therefore repeats its origin in a custom header, which
//! cross-origin pages cannot send. A rebound page can send it, but the header only admits requests with a sign-in link
//! or a session, and that page has neither.

use std::net::IpAddr;

use axum::extract::{Request, State};
use axum::http::header::{ACCEPT, CONTENT_TYPE, HOST, ORIGIN, USER_AGENT};
use axum::http::{Method, Version};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use coracle_client::Code;

use super::{Api, cors, gate, request, ui};
use crate::api::ApiError;
use crate::api::admission::{ConnectionSecurity, unauthorized};

/// Content types that a page can send cross-site without a preflight.
const FORMS: [&str; 2] = [TEXT, "multipart/form-data"];
/// The content type of plain text, which `fetch` in a program sends too, if the body is a string.
const TEXT: &str = "text/plain";

/// The fetch metadata header. Browsers send it only over HTTPS and to loopback addresses.
const SITE: &str = "sec-fetch-site";

/// Middleware that rejects remote plaintext and cross-site requests.
pub(super) async fn refuse(State(api): State<Api>, request: Request, next: Next) -> Response {
    let security = gate::conn(request.extensions()).security;
    let Err(error) = check_at_node(&api, security, &request) else {
        return next.run(request).await;
    };
    let wants_page =
        text(&request, ACCEPT.as_str()).is_some_and(|accept| accept.starts_with("text/html"));
    let opens_console = wants_page && ["/", "/ui", "/ui/"].contains(&request.uri().path());
    let error = request::refuse(request, error).await;
    match opens_console {
        true => ui::refusal::page(error.problem()),
        false => error.into_response(),
    }
}

/// Like [`check`], with the names of the node's `allowed_origins`.
pub(super) fn check_at_node(
    api: &Api,
    security: ConnectionSecurity,
    request: &Request,
) -> Result<(), ApiError> {
    check(security, request, |name| {
        api.service().methods().allows_name(name)
    })
}

/// Checks a request's transport, host and origin. `allows_name` tests whether the operator trusts a host name.
pub(super) fn check(
    security: ConnectionSecurity,
    request: &Request,
    allows_name: impl FnOnce(&str) -> bool,
) -> Result<(), ApiError> {
    if security == ConnectionSecurity::Exposed {
        let hint = "use https:// and the certificate in the cluster's ca.crt; a proxy on another machine \
                    needs https:// in `proxy_pass`";
        return Err(
            forbidden("plain HTTP is allowed only from the node's own machine".into())
                .with_hint(hint),
        );
    }
    // Over TLS, the browser has already verified the host name against the certificate.
    let named =
        host(request).filter(|host| security == ConnectionSecurity::Local && !is_address(host));
    let is_vouched_for = named.is_some_and(|host| allows_name(strip_port(host)));
    // No browser speaks HTTP/1.0; nginx does, and sends the name of its `upstream`.
    if let Some(host) = named.filter(|_| !is_vouched_for && request.version() != Version::HTTP_10) {
        let hint = format!(
            "use the node's IP address, such as 127.0.0.1, or localhost. If the name belongs to your proxy, add \
             `allowed_origins = [\"http://{host}\"]` (or https) at the top of the node's coracle.toml and restart \
             the node, or make the proxy set the Host header to the node's address"
        );
        return Err(forbidden(format!(
            "header Host: {host:?} is not an IP address or an allowed host name"
        ))
        .with_hint(hint));
    }
    if !request.method().is_safe() {
        check_origin(request)?;
        check_content_type(request)?;
    }
    if security == ConnectionSecurity::Local
        && !is_vouched_for
        && is_unknown_page_behind_proxy(request)
    {
        return Err(unauthorized(
            "the request has no access token; a browser behind a proxy always needs a token or a console session",
        ));
    }
    Ok(())
}

fn check_origin(request: &Request) -> Result<(), ApiError> {
    let is_own = |origin: &str| {
        origin.split_once("://").map(|(_, site)| site) == host(request)
            || (text(request, ui::OWN_ORIGIN) == Some(origin) && is_console_request(request))
    };
    if let Some(origin) = text(request, ORIGIN.as_str()).filter(|origin| !is_own(origin)) {
        let hint = format!(
            "if you trust that origin, add `allowed_origins = [{origin:?}]` at the top of the node's coracle.toml \
             and restart the node"
        );
        return Err(forbidden(format!(
            "requests from the origin {origin:?} are not allowed"
        ))
        .with_hint(hint));
    }
    match text(request, SITE) {
        None | Some("same-origin" | "none") => Ok(()),
        Some(site) => Err(forbidden(format!(
            "requests from a page of another site are not allowed (Sec-Fetch-Site: {site:?})"
        ))),
    }
}

fn check_content_type(request: &Request) -> Result<(), ApiError> {
    let kind = text(request, CONTENT_TYPE.as_str());
    let kind = kind.map(|kind| kind.split(';').next().unwrap_or(kind).trim());
    let form = kind.and_then(|kind| {
        FORMS
            .into_iter()
            .find(|form| kind.eq_ignore_ascii_case(form))
    });
    match form {
        None => Ok(()),
        // A browser adds passwords and certificates by itself, but a token only for a page that the node has allowed.
        Some(TEXT) if has_token(request) => Ok(()),
        Some(form) => Err(forbidden(format!(
            "header Content-Type: {form:?} is not allowed, because a cross-site HTML form could \
                 send it"
        ))
        .with_hint(
            "send application/json or application/octet-stream, or text/plain with an access token",
        )),
    }
}

/// Whether the request comes from an unidentified page behind a proxy, which a tokenless cluster would treat as local.
fn is_unknown_page_behind_proxy(request: &Request) -> bool {
    let has = |name: &str| request.headers().contains_key(name);
    // Detect browsers by the engine name in `User-Agent`. Other programs may claim to be Mozilla, but omit that name.
    let is_browser =
        text(request, USER_AGENT.as_str()).is_some_and(|agent| agent.contains("Gecko"));
    let is_behind_proxy = match request.version() {
        Version::HTTP_10 => is_browser || has(ORIGIN.as_str()) || has(SITE),
        _ => is_browser && !has(SITE),
    };
    let path = request.uri().path();
    is_behind_proxy
        && (path.starts_with("/v1/") || path == "/metrics")
        && !has_token(request)
        && !is_console_request(request)
        && request.extensions().get::<cors::Allowed>().is_none()
}

/// Whether the request depends on a console link or session, which is validated later.
fn is_console_request(request: &Request) -> bool {
    let signs_in = request.method() == Method::POST && request.uri().path() == ui::SESSION;
    signs_in || request.headers().contains_key(ui::SESSION_HEADER)
}

fn has_token(request: &Request) -> bool {
    matches!(request::token(request.headers()), Ok(Some(_)))
}

fn text<'a>(request: &'a Request, header: &str) -> Option<&'a str> {
    let value = request.headers().get(header);
    value.map(|value| value.to_str().unwrap_or("?"))
}

fn host(request: &Request) -> Option<&str> {
    // HTTP/2 carries the host in the URI.
    text(request, HOST.as_str()).or_else(|| Some(request.uri().authority()?.as_str()))
}

/// Strips the port, which proxies often drop.
fn strip_port(host: &str) -> &str {
    host.split(':').next().unwrap_or(host)
}

fn forbidden(detail: String) -> ApiError {
    ApiError::new(Code::Forbidden, detail)
}

/// Whether `Host` is an IP address or `localhost`, and thus safe from DNS rebinding.
fn is_address(host: &str) -> bool {
    let port = |rest: &str| rest.is_empty() || rest.starts_with(':');
    if let Some((inner, rest)) = host.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        return port(rest) && inner.parse::<IpAddr>().is_ok();
    }
    let name = strip_port(host);
    name.parse::<IpAddr>().is_ok() || name.eq_ignore_ascii_case("localhost")
}

#[cfg(test)]
mod tests {
    use super::*;

    type Headers<'a> = &'a [(&'static str, &'static str)];

    const BROWSER: (&str, &str) = ("user-agent", "Mozilla/5.0 (KHTML, like Gecko)");
    const NODE: (&str, &str) = ("host", "127.0.0.1:7401");
    const FSM: &str = "/v1/fsms/kv";

    fn judge(
        version: Version,
        method: &Method,
        path: &str,
        headers: Headers<'_>,
    ) -> Result<(), Code> {
        let request = Request::builder().version(version).method(method).uri(path);
        let request = headers.iter().fold(request, |builder, (name, value)| {
            builder.header(*name, *value)
        });
        let request = request.body(axum::body::Body::empty()).expect("a request");
        check(ConnectionSecurity::Local, &request, |name| {
            name == "ours.example"
        })
        .map_err(|error| error.problem().code)
    }

    fn asked(method: &Method, headers: Headers<'_>) -> Result<(), Code> {
        judge(Version::HTTP_11, method, FSM, headers)
    }

    #[test]
    fn behind_a_proxy_the_console_signs_in_and_uses_its_session_and_no_more() {
        let origin = ("origin", "http://db.example");
        let own = (ui::OWN_ORIGIN, origin.1);
        let secret = ("coracle-console", "judged later");
        for version in [Version::HTTP_10, Version::HTTP_11] {
            let post = |path, more: Headers<'_>| {
                judge(
                    version,
                    &Method::POST,
                    path,
                    &[&[NODE, BROWSER], more].concat(),
                )
            };
            assert_eq!(post(ui::SESSION, &[origin, own]), Ok(()));
            assert_eq!(post(FSM, &[origin, own, secret]), Ok(()));
            for refused in [
                post(ui::SESSION, &[origin]),
                post(FSM, &[origin, secret]),
                post(FSM, &[origin, own]),
                post("/v1/console/links", &[origin, own, (SITE, "same-origin")]),
                post(FSM, &[("origin", "http://evil.example"), own, secret]),
                post(FSM, &[origin, own, secret, (SITE, "same-site")]),
            ] {
                assert_eq!(refused, Err(Code::Forbidden));
            }
        }
    }

    #[test]
    fn behind_a_proxy_a_rebound_page_is_no_local_program() {
        let rebound = [("host", "evil.example"), ("origin", "http://evil.example")];
        let refused = Err(Code::Unauthorized);
        assert_eq!(
            judge(Version::HTTP_10, &Method::POST, FSM, &rebound),
            refused
        );
        for version in [Version::HTTP_10, Version::HTTP_11] {
            let get = |path, headers: Headers<'_>| judge(version, &Method::GET, path, headers);
            assert_eq!(get(FSM, &[NODE, BROWSER]), refused);
            assert_eq!(get("/metrics", &[NODE, BROWSER]), refused);
            assert_eq!(get("/ui/", &[NODE, BROWSER]), Ok(()));
            assert_eq!(get(FSM, &[NODE, ("user-agent", "curl/8")]), Ok(()));
        }
        assert_eq!(
            asked(&Method::GET, &[NODE, BROWSER, (SITE, "none")]),
            Ok(())
        );
    }

    #[test]
    fn a_name_counts_once_the_operator_vouches_for_it() {
        let get = |host| asked(&Method::GET, &[("host", host)]);
        assert_eq!(get("ours.example:8080"), Ok(()));
        assert_eq!(get("ours.example.org"), Err(Code::Forbidden));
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
