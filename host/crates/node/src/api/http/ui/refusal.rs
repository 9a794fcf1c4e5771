//! The HTML error page shown when the console is opened at a disallowed address.

use axum::http::StatusCode;
use axum::response::{Html, IntoResponse as _, Response};
use coracle_client::Problem;

/// The content security policy. It allows inline style, because the console's stylesheets are refused too.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'";

const STYLE: &str = ":root { color-scheme: light dark; font: 15px/1.5 system-ui, sans-serif } \
    main { max-width: 32rem; margin: 18vh auto 0; padding: 24px; overflow-wrap: anywhere } \
    h1 { font-size: 1.4rem }";

pub(in crate::api::http) fn page(problem: &Problem) -> Response {
    let detail = markup(&problem.detail);
    let hint = markup(problem.hint.as_deref().unwrap_or_default());
    let page = format!(
        "<!doctype html><html lang=en><meta name=viewport content='width=device-width'>\
         <title>Coracle</title><style>{STYLE}</style>\
         <main><h1>The console cannot start</h1><p>{detail}</p><p>{hint}</p></main></html>"
    );
    let headers = [("content-security-policy", POLICY)];
    (StatusCode::FORBIDDEN, headers, Html(page)).into_response()
}

/// Escapes `text` for HTML, and renders backtick spans as code.
fn markup(text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;");
    let mut page = String::new();
    for (at, part) in text.split('`').enumerate() {
        match at % 2 {
            0 => page.push_str(part),
            _ => page.extend(["<code>", part, "</code>"]),
        }
    }
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_cannot_become_markup() {
        assert_eq!(markup("<b>&`<i>`"), "&lt;b>&amp;<code>&lt;i></code>");
    }
}
