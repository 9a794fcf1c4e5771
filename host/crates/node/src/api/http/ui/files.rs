//! Serves the files of the console.

use axum::Router;
use axum::http::Uri;
use axum::response::{IntoResponse as _, Redirect, Response};
use axum::routing::get;
use bytes::Bytes;
use coracle_client::Code;

use crate::api::ApiError;
use crate::build::Build;

/// The content security policy: no external resources, no inline code and no markup from strings.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

const HEADERS: [(&str, &str); 6] = [
    ("content-security-policy", POLICY),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    // The next release has other files under the same names.
    ("cache-control", "no-cache"),
];

/// The routes of the files. They need no token, since they are the same in every cluster.
pub(in crate::api::http) fn routes<S: Clone + Send + Sync + 'static>() -> Router<S> {
    Router::new()
        .route("/", get(Redirect::temporary("/ui/")))
        .route("/ui", get(Redirect::temporary("/ui/")))
        .route("/ui/", get(file))
        .route("/ui/{*file}", get(file))
}

async fn file(uri: Uri) -> Response {
    let path = match uri.path() {
        "/ui/" => "/ui/index.html",
        path => path,
    };
    let found = media_type(path).and_then(|kind| Some(([("content-type", kind)], content(path)?)));
    let missing = || ApiError::new(Code::NotFound, format!("the console has no file {path}"));
    (HEADERS, found.ok_or_else(missing)).into_response()
}

fn media_type(path: &str) -> Option<&'static str> {
    match path.rsplit_once('.')?.1 {
        "html" => Some("text/html; charset=utf-8"),
        "js" => Some("text/javascript; charset=utf-8"),
        "css" => Some("text/css; charset=utf-8"),
        "svg" => Some("image/svg+xml"),
        _ => None,
    }
}

fn content(path: &str) -> Option<Bytes> {
    // Lets developers edit the pages without rebuilding.
    #[cfg(debug_assertions)]
    if let Ok(folder) = std::env::var("CORACLE_UI_DIR") {
        let name = path
            .strip_prefix("/ui/")
            .filter(|name| !name.contains(".."))?;
        return std::fs::read(format!("{folder}/{name}"))
            .ok()
            .map(Bytes::from);
    }
    let mut pages = Build::current().pages.iter();
    let (_, bytes) = pages.find(|(name, _)| *name == path)?;
    Some(Bytes::from_static(bytes))
}
