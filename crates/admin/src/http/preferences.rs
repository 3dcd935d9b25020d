//! The header `Prefer` of RFC 7240, by which a program asks `/api/v4` for other answers than those of EMQ X 4.4.

use axum::extract::Request;
use axum::http::header::{HeaderName, VARY};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::Response;
use serde_json::Value;

pub const PREFER: HeaderName = HeaderName::from_static("prefer");
pub const APPLIED: HeaderName = HeaderName::from_static("preference-applied");
/// A refusal has an error status.
pub const STRICT: &str = "handling=strict";
/// Requests and answers have the form of the Unix socket. The rights stay those of the account.
pub const EXTENDED: &str = "format=extended";

/// The routes that take a list, and answer with a result for each item.
const BATCHES: [&str; 6] = [
    "/api/v4/auth_clientid",
    "/api/v4/auth_username",
    "/api/v4/acl",
    "/api/v4/mqtt/publish_batch",
    "/api/v4/mqtt/subscribe_batch",
    "/api/v4/mqtt/unsubscribe_batch",
];

pub fn prefers(headers: &HeaderMap, wanted: &str) -> bool {
    let (name, value) = wanted.split_once('=').unwrap_or_default();
    let all =
        headers.get_all(PREFER).into_iter().filter_map(|line| line.to_str().ok()).flat_map(|line| line.split(','));
    let mut pairs = all.filter_map(|preference| preference.split(';').next()?.split_once('='));
    // Only the first preference of a name counts.
    let given = pairs.find(|(given, _)| given.trim().eq_ignore_ascii_case(name));
    given.is_some_and(|(_, given)| given.trim().trim_matches('"') == value)
}

/// The preferences of a request that the endpoints follow. `None` outside of `/api/v4`.
pub struct Applied(Option<Vec<&'static str>>);

impl Applied {
    pub fn to(request: &Request) -> Applied {
        let applied = [STRICT, EXTENDED].into_iter().filter(|it| prefers(request.headers(), it));
        Applied(request.uri().path().starts_with("/api/v4").then(|| applied.collect()))
    }

    /// Names them in the response.
    pub fn confirm(self, mut response: Response) -> Response {
        let Some(applied) = self.0 else { return response };
        if let Some(value) = HeaderValue::from_str(&applied.join(", ")).ok().filter(|it| !it.is_empty()) {
            response.headers_mut().insert(APPLIED, value);
        }
        response.headers_mut().append(VARY, HeaderValue::from_static("Prefer"));
        response
    }
}

/// Returns the strict status of the answer to a POST: a batch fails only if all its items do.
pub fn status_of_batch(route: &str, answer: &[u8]) -> StatusCode {
    let answer = BATCHES.contains(&route).then(|| serde_json::from_slice::<Value>(answer).ok()).flatten();
    let is_done = |item: &Value| *item == "ok" || item["result"] == "ok" || item["code"] == 0;
    let has_only_failures = match answer.as_ref().map(|answer| &answer["data"]) {
        Some(Value::Array(items)) => !items.is_empty() && !items.iter().any(is_done),
        Some(Value::Object(items)) => !items.is_empty() && !items.values().any(is_done),
        _ => false,
    };
    if has_only_failures { StatusCode::BAD_REQUEST } else { StatusCode::OK }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_preference_is_found_in_each_form_of_the_header() {
        let is_strict = |lines: &[&'static str]| {
            prefers(&lines.iter().map(|line| (PREFER, HeaderValue::from_static(line))).collect(), STRICT)
        };
        assert!(is_strict(&["handling=strict"]) && is_strict(&["wait=1", "respond-async, Handling = \"strict\"; x=1"]));
        assert!(!is_strict(&[]) && !is_strict(&["handling=lenient, handling=strict"]) && !is_strict(&["strict"]));
    }
}
