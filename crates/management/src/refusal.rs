//! The reasons why a request is refused. Each way in turns them into its own words.

use serde_json::Value;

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
    pub message: String,
    /// The node that the error is about, if it is about one.
    pub node: Option<String>,
    /// The field of an entry that has the mistake. It may be empty.
    pub field: &'static str,
    /// Further fields of the answer.
    pub details: Vec<(&'static str, Value)>,
}

impl Refusal {
    pub fn new(code: Code, error: impl Into<String>, message: impl Into<String>) -> Refusal {
        Refusal { code, error: error.into(), message: message.into(), node: None, field: "", details: Vec::new() }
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

    /// Returns an error that has only a message of EMQ X 4.4, and no error number.
    pub fn emqx4_message(message: impl Into<String>) -> Refusal {
        let message = message.into();
        Refusal::new(Code::Unnumbered, message.clone(), message)
    }

    /// A field of the request has an invalid value.
    pub fn bad_parameter(message: impl Into<String>) -> Refusal {
        Refusal::new(Code::BadParameter, "bad_parameter", message)
    }

    /// Like [`Refusal::bad_parameter`], with the field that has the mistake.
    pub fn of_field(field: &'static str, message: impl Into<String>) -> Refusal {
        Refusal { field, ..Refusal::bad_parameter(message) }
    }

    /// A rule or a resource is invalid.
    pub fn bad_arguments(why: impl std::fmt::Display) -> Refusal {
        Refusal::new(Code::BadRequest, "bad_parameter", format!("Bad Arguments: {why}"))
    }

    /// Returns the error for work that was aborted because the node is stopping.
    pub fn stopping() -> Refusal {
        Refusal::failed("the node stops")
    }

    /// A step has failed, for a reason that no program would tell from others.
    pub fn failed(message: impl Into<String>) -> Refusal {
        Refusal::new(Code::Unknown, "failed", message)
    }

    pub fn missing_parameter(message: impl Into<String>) -> Refusal {
        Refusal::new(Code::MissingParameter, "missing_parameter", message)
    }

    pub fn bad_topic(message: impl Into<String>) -> Refusal {
        Refusal::new(Code::BadTopic, "bad_topic", message)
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
        let message = format!("{node} is not a running member of this cluster");
        Refusal { node: Some(node.into()), ..Refusal::new(Code::Unknown, "nodedown", message) }
    }

    /// No client has that id.
    pub fn no_client(clientid: &str) -> Refusal {
        Refusal::new(Code::ClientOffline, "not_found", format!("there is no client {clientid}"))
    }
}

impl From<Refusal> for Mistake {
    fn from(refusal: Refusal) -> Mistake {
        (refusal.field, refusal.message)
    }
}

/// Runs slow work, such as hashing a password, on a thread of its own.
pub async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    platform::task::spawn_blocking(work).await.map_err(|_| Refusal::stopping())
}
