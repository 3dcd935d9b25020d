//! The responses for refused requests.
//!
//! As in 4.4, a refused request is answered with `{"code":N,"message":…}` and status 200. On the Unix socket FlockMQ adds
//! `error`, a one-word code for programs, and `node`. On the HTTP ports `message` is that word, and the answer has no other
//! fields. Only malformed HTTP requests get a status of 400 or more, unless the caller prefers `handling=strict`.

use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use management::refusal::{Code, Refusal};
use serde_json::{Value, json};

fn encode_with_details(refusal: &Refusal, mut json: Value) -> Vec<u8> {
    refusal.details.iter().for_each(|(name, value)| json[name] = value.clone());
    json.to_string().into_bytes()
}

/// Converts a refusal into the response of EMQ X 4.4 for an HTTP port. There, deleting a missing object is a success,
/// and only a few errors have an error number.
pub fn emqx4_response(refusal: &Refusal, is_delete: bool) -> Response {
    let code = refusal.code as u16;
    let json = match (refusal.code, refusal.error.as_str()) {
        (Code::Word, word) => json!({"code": word, "message": refusal.message}),
        (Code::BadRequest | Code::NotFound | Code::Unreachable, _) => {
            json!({"code": code, "message": refusal.message})
        }
        (Code::NotJson, _) => return (StatusCode::BAD_REQUEST, "Bad Request").into_response(),
        (code, "not_found") if is_delete && code != Code::Unnumbered => json!({"code": 0}),
        (Code::BadParameter, "bad_parameter") => json!({"code": code, "message": refusal.message}),
        (Code::Unknown, "bad_keepalive") => json!({"code": code, "message": refusal.message}),
        (Code::Unknown, "nodedown") => json!({"code": code, "message": "nodedown"}),
        (Code::Unknown | Code::Unnumbered, word)
        | (Code::BadParameter, word @ ("existed" | "noexisted" | "not_found")) => {
            json!({"message": word})
        }
        (_, word) => json!({"code": code, "message": word}),
    };
    json_response(StatusCode::OK, encode_with_details(refusal, json))
}

/// Converts a refusal into the response of the Unix socket, with the status that HTTP has for it.
pub fn strict_response(refusal: &Refusal) -> Response {
    let word = refusal.error.to_lowercase().replace(' ', "_");
    let has = |parts: &[&str]| parts.iter().any(|part| word.contains(part));
    let status = match refusal.code {
        Code::NotFound | Code::ClientOffline => StatusCode::NOT_FOUND,
        _ if has(&["not_found", "noexisted", "no_such"]) => StatusCode::NOT_FOUND,
        _ if has(&["exist", "already", "busy", "needs_yes", "deleting", "still_named"]) => StatusCode::CONFLICT,
        _ if has(&["password_error"]) => StatusCode::FORBIDDEN,
        Code::RpcFailed | Code::Unreachable => StatusCode::BAD_GATEWAY,
        _ if word == "failed" || has(&["nodedown", "no_quorum", "not_ready", "not_on_disk", "timeout"]) => {
            StatusCode::SERVICE_UNAVAILABLE
        }
        _ => StatusCode::BAD_REQUEST,
    };
    refusal_response(status, refusal)
}

/// Converts a refusal into the response of the Unix socket.
pub fn socket_response(refusal: &Refusal) -> Response {
    refusal_response(StatusCode::OK, refusal)
}

/// The answer to a malformed HTTP request.
pub fn http_error(status: StatusCode, code: Code, error: &str, message: &str) -> Response {
    refusal_response(status, &Refusal::new(code, error, message))
}

pub fn refusal_response(status: StatusCode, refusal: &Refusal) -> Response {
    let code = if matches!(refusal.code, Code::Unnumbered | Code::Word) { Code::Unknown } else { refusal.code };
    let mut json = json!({"code": code as u16, "message": refusal.message, "error": refusal.error});
    if let Some(node) = &refusal.node {
        json["node"] = json!(node);
    }
    json_response(status, encode_with_details(refusal, json))
}

pub(super) fn json_response(status: StatusCode, body: Vec<u8>) -> Response {
    (status, [(CONTENT_TYPE, HeaderValue::from_static("application/json"))], body).into_response()
}
