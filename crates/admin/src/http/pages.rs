//! The pages of the dashboard.

use axum::http::header::{self, HeaderMap};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};

/// The Content Security Policy: browsers load nothing from other sites, and run no inline scripts. Only the MQTT client of
/// the dashboard connects to other ports.
const POLICY: &str = "default-src 'self'; connect-src 'self' ws: wss:; img-src 'self' data:; object-src 'none'; base-uri 'none'; \
                      form-action 'none'; frame-ancestors 'none'";

pub(super) async fn not_found() -> Response {
    (StatusCode::NOT_FOUND, "Not found.").into_response()
}

/// True if the path is a static file of the dashboard. These files contain no data, so they need no login.
pub(crate) fn is_page(path: &str) -> bool {
    path == "/" || path.starts_with("/static/")
}

/// `GET /` and `GET /static/…`.
pub(super) async fn page(uri: Uri, headers: HeaderMap) -> Response {
    let path = uri.path().trim_start_matches('/').trim_start_matches("static/");
    let Some(file) = dashboard::file(path) else { return not_found().await };
    let tag = format!("\"{}\"", file.tag);
    let is_known = headers.get(header::IF_NONE_MATCH).is_some_and(|known| known.as_bytes() == tag.as_bytes());
    let response = if is_known { StatusCode::NOT_MODIFIED.into_response() } else { file.bytes.into_response() };
    let headers = [
        (header::CONTENT_TYPE, file.content_type),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        // Browsers ask each time whether the file is still the same, so that an upgrade shows at once.
        (header::CACHE_CONTROL, "no-cache"),
        (header::ETAG, &tag),
    ];
    (headers, response).into_response()
}
