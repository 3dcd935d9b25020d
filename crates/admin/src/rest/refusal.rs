//! Errors of the API.
//!
//! As in 4.4, a refused request is answered with `{"code":N,"message":…}` and status 200. On the Unix socket FlockMQ adds
//! `error`, a one-word code for programs, and `node`. On the HTTP ports `message` is that word, and the answer has no other
//! fields. Only malformed HTTP requests get a status of 400 or more, unless the caller prefers `handling=strict`.

use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde_json::{Value, json};

pub type Result<T> = std::result::Result<T, Refusal>;

/// A mistake in one entry: a field, which may be empty, and the cause.
pub type Mistake = (&'static str, String);

/// Error numbers of the REST API v4.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Code {
    /// Another node did not answer.
    RpcFailed = 101,
    /// A general error, which has no specific error number.
    Unknown = 102,
    /// An error that has no number in 4.4: the answer on the HTTP ports has only the message.
    Unnumbered = 0,
    /// An error whose `code` on the HTTP ports is a word in place of a number, as in the trace API.
    Word = 1,
    /// A field of the request is missing.
    MissingParameter = 107,
    /// A field of the request has an invalid value.
    BadParameter = 108,
    /// The body is not JSON.
    NotJson = 109,
    /// No client has that id.
    ClientOffline = 112,
    /// The topic or topic filter is invalid.
    BadTopic = 115,
    /// The QoS is not 0, 1 or 2.
    BadQos = 116,
    /// The rule engine uses HTTP status numbers as codes, and returns full messages on the HTTP ports too.
    BadRequest = 400,
    NotFound = 404,
    /// The test of a resource has failed.
    Unreachable = 500,
}

/// The reason why a request was refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    pub code: Code,
    /// A one-word error code for programs.
    pub error: String,
    /// A human-readable error message.
    pub message: String,
    /// The node that the error is about, if it is about one.
    pub node: Option<String>,
    /// Further fields of the answer.
    pub details: Vec<(&'static str, Value)>,
}

impl Refusal {
    /// A refusal that names no node.
    pub fn new(code: Code, error: impl Into<String>, message: impl Into<String>) -> Refusal {
        Refusal { code, error: error.into(), message: message.into(), node: None, details: Vec::new() }
    }

    /// Adds a field to the answer.
    pub fn with_field(mut self, name: &'static str, value: impl Into<Value>) -> Refusal {
        self.details.push((name, value.into()));
        self
    }

    /// Adds `warnings`, if there are any. They may explain the refusal.
    pub fn with_warnings(self, warnings: &[String]) -> Refusal {
        if warnings.is_empty() { self } else { self.with_field("warnings", warnings) }
    }

    fn encode_with_details(&self, mut json: Value) -> Vec<u8> {
        self.details.iter().for_each(|(name, value)| json[name] = value.clone());
        json.to_string().into_bytes()
    }

    /// Returns an error that has only a message of EMQ X 4.4, and no error number.
    pub fn emqx4_message(message: impl Into<String>) -> Refusal {
        let message = message.into();
        Refusal::new(Code::Unnumbered, message.clone(), message)
    }

    /// Converts the error into the response of EMQ X 4.4 for an HTTP port. There, deleting a missing object is a success,
    /// and only a few errors have an error number.
    pub fn into_emqx4_response(self, is_delete: bool) -> Response {
        let code = self.code as u16;
        let json = match (self.code, self.error.as_str()) {
            (Code::Word, word) => json!({"code": word, "message": self.message}),
            (Code::BadRequest | Code::NotFound | Code::Unreachable, _) => {
                json!({"code": code, "message": self.message})
            }
            (Code::NotJson, _) => return (StatusCode::BAD_REQUEST, "Bad Request").into_response(),
            (code, "not_found") if is_delete && code != Code::Unnumbered => json!({"code": 0}),
            (Code::BadParameter, "bad_parameter") => json!({"code": code, "message": self.message}),
            (Code::Unknown, "bad_keepalive") => json!({"code": code, "message": self.message}),
            (Code::Unknown, "nodedown") => json!({"code": code, "message": "nodedown"}),
            (Code::Unknown | Code::Unnumbered, word)
            | (Code::BadParameter, word @ ("existed" | "noexisted" | "not_found")) => {
                json!({"message": word})
            }
            (_, word) => json!({"code": code, "message": word}),
        };
        json_response(StatusCode::OK, self.encode_with_details(json))
    }

    /// Converts the error into the response of the Unix socket, with the status that HTTP has for it.
    pub fn into_strict_response(self) -> Response {
        let word = self.error.to_lowercase().replace(' ', "_");
        let has = |parts: &[&str]| parts.iter().any(|part| word.contains(part));
        let status = match self.code {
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
        refusal_response(status, &self)
    }

    /// A field of the request has an invalid value.
    pub fn bad_parameter(message: impl Into<String>) -> Refusal {
        Refusal::new(Code::BadParameter, "bad_parameter", message)
    }

    /// A rule or a resource is invalid.
    pub fn bad_arguments(why: impl std::fmt::Display) -> Refusal {
        Refusal::new(Code::BadRequest, "bad_parameter", format!("Bad Arguments: {why}"))
    }

    /// Returns the error for work that was aborted because the node is stopping.
    pub fn stopping() -> Refusal {
        Refusal::new(Code::Unknown, "failed", "the node stops")
    }

    /// The Raft log has not confirmed a change.
    pub fn no_quorum(message: String) -> Refusal {
        Refusal::new(Code::Unknown, "no_quorum", message)
    }

    /// The named object does not exist.
    pub fn not_found(message: impl Into<String>) -> Refusal {
        Refusal::new(Code::Unknown, "not_found", message)
    }

    /// The node is not a running member of the cluster.
    pub fn node_down(node: &str) -> Refusal {
        Refusal {
            code: Code::Unknown,
            error: "nodedown".into(),
            message: format!("{node} is not a running member of this cluster"),
            node: Some(node.into()),
            details: Vec::new(),
        }
    }

    /// No client has that id.
    pub fn no_client(clientid: &str) -> Refusal {
        Refusal::new(Code::ClientOffline, "not_found", format!("there is no client {clientid}"))
    }
}

/// Runs slow work, such as hashing a password, on a thread of its own.
pub async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    platform::task::spawn_blocking(work).await.map_err(|_| Refusal::stopping())
}

#[derive(Serialize)]
struct RefusalJson<'a> {
    code: u16,
    message: &'a str,
    error: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<&'a str>,
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        refusal_response(StatusCode::OK, &self)
    }
}

/// The answer to a malformed HTTP request.
pub fn http_error(status: StatusCode, code: Code, error: &str, message: &str) -> Response {
    refusal_response(status, &Refusal::new(code, error, message))
}

fn refusal_response(status: StatusCode, refusal: &Refusal) -> Response {
    let json = RefusalJson {
        code: match refusal.code {
            Code::Unnumbered | Code::Word => Code::Unknown as u16,
            code => code as u16,
        },
        message: &refusal.message,
        error: &refusal.error,
        node: refusal.node.as_deref(),
    };
    json_response(status, refusal.encode_with_details(json!(json)))
}

pub(super) fn json_response(status: StatusCode, body: Vec<u8>) -> Response {
    (status, [(CONTENT_TYPE, HeaderValue::from_static("application/json"))], body).into_response()
}
