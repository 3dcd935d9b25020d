//! Errors of `/api/v5`: an HTTP status with `{"code":"WORD","message":"text"}`.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::json;

use crate::rest::{Code, Refusal};

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// The reason why a request was refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Error {
    pub status: StatusCode,
    pub code: &'static str,
    pub message: String,
    /// The refusal behind it, if the request only lacks consent.
    pub needs_yes: Option<Box<Refusal>>,
}

impl Error {
    pub fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Error {
        Error { status, code, message: message.into(), needs_yes: None }
    }

    pub fn bad_request(message: impl Into<String>) -> Error {
        Error::new(StatusCode::BAD_REQUEST, "BAD_REQUEST", message)
    }

    pub fn not_found(message: impl Into<String>) -> Error {
        Error::new(StatusCode::NOT_FOUND, "NOT_FOUND", message)
    }

    pub fn conflict(message: impl Into<String>) -> Error {
        Error::new(StatusCode::CONFLICT, "ALREADY_EXISTS", message)
    }

    pub fn already_exists(message: impl Into<String>) -> Error {
        Error::new(StatusCode::BAD_REQUEST, "ALREADY_EXISTS", message)
    }

    pub fn forbidden(message: impl Into<String>) -> Error {
        Error::new(StatusCode::FORBIDDEN, "UNAUTHORIZED_ROLE", message)
    }

    pub fn internal(message: impl ToString) -> Error {
        Error::new(StatusCode::INTERNAL_SERVER_ERROR, "INTERNAL_ERROR", message.to_string())
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Error {
        let Refusal { code, error, message, .. } = refusal.clone();
        match (code, error.as_str()) {
            (_, "needs_yes") => Error { needs_yes: Some(Box::new(refusal)), ..Error::bad_request(message) },
            (Code::ClientOffline, _) => Error::new(StatusCode::NOT_FOUND, "CLIENTID_NOT_FOUND", "Client ID not found"),
            (Code::NotFound, _) | (_, "not_found" | "noexisted") => Error::not_found(message),
            (_, "existed" | "already_existed") => Error::conflict(message),
            (Code::RpcFailed, _)
            | (_, "nodedown" | "unavailable" | "no_quorum" | "busy" | "not_joined" | "not_on_disk") => {
                Error::new(StatusCode::SERVICE_UNAVAILABLE, "SERVICE_UNAVAILABLE", message)
            }
            (_, "quota_exceeded") => Error::new(StatusCode::TOO_MANY_REQUESTS, "TOO_MANY_REQUESTS", message),
            (_, "failed" | "read_failed") => Error::internal(message),
            _ => Error::bad_request(message),
        }
    }
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        (self.status, Json(json!({"code": self.code, "message": self.message}))).into_response()
    }
}
