//! Errors of commands, and their texts.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::{Value, json};

use super::term::{erlang_atom, escape_control_characters};

/// The result of a command.
pub(crate) type Outcome = Result<(), Failure>;

/// The reason why a command failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The command has its own error message. It is printed on stdout, as in 4.4.
    Message(Box<FailureMessage>),
    /// The node refused the request, and the command has no special message for that error.
    Refused(Refused),
    /// The command has printed its result, which counts as a failure.
    Printed,
    /// The command has printed differences, for which `--exit-code` asks for the status 2.
    Differs,
    /// No node is running in the data directory.
    NotRunning,
    /// The node belongs to another user of the host. The path is the node's control socket.
    Denied(PathBuf),
    /// The node did not answer in time.
    TimedOut,
    /// The connection ended early, or the answer is invalid.
    Broken(String),
    /// The output cannot be written.
    Output(io::Error),
}

#[derive(Debug)]
pub(crate) struct FailureMessage {
    /// A one-word error code for programs.
    pub error: String,
    /// The field `message` in the output with `--json`.
    pub message: String,
    /// The complete output without `--json`, including the last newline.
    pub text: String,
    pub node: Option<String>,
    /// Name and value of an additional field in the output with `--json`.
    pub details: Option<(&'static str, Value)>,
}

/// The API's answer to a refused request.
#[derive(Debug, Deserialize)]
pub(crate) struct Refused {
    pub error: String,
    pub message: String,
    pub node: Option<String>,
    /// The single mistakes, in the answers that list them.
    #[serde(default)]
    pub problems: Vec<Value>,
}

impl FailureMessage {
    fn new(error: &str, message: &str, text: impl Into<String>) -> FailureMessage {
        let (error, message, text) = (error.into(), message.into(), text.into());
        FailureMessage { error, message, text, node: None, details: None }
    }
}

impl Failure {
    pub fn message(error: &str, message: &str, text: impl Into<String>) -> Failure {
        Failure::Message(Box::new(FailureMessage::new(error, message, text)))
    }

    pub fn not_found() -> Failure {
        Failure::message("not_found", "Not Found.", "Not Found.\n")
    }

    /// Returns the failure for an answer of the node that has an unexpected format.
    pub fn invalid_answer(error: impl std::fmt::Display) -> Failure {
        Failure::Broken(format!("the answer is not understood: {error}"))
    }

    /// Replaces the message of a `not_found` error with the short text of EMQ X 4.4, `Not Found.`
    pub fn with_short_not_found(self) -> Failure {
        match self {
            Failure::Refused(refused) if refused.error == "not_found" => Failure::not_found(),
            other => other,
        }
    }

    /// Formats a refusal as the commands for the log, traces and alarms do: `[error] …`.
    pub fn with_error_prefix(self, context: &str) -> Failure {
        match self {
            Failure::Refused(Refused { error, message, .. }) => Failure::message(
                &error,
                &message,
                format!("[error] {context}{}\n", escape_control_characters(&message)),
            ),
            other => other,
        }
    }

    /// Prints the failure: messages go to stdout, connection errors to stderr. With `json`, prints one document on stdout.
    pub fn print(self, node: &str, json: bool, out: &mut dyn Write, err: &mut dyn Write) -> io::Result<()> {
        let node = erlang_atom(node);
        let (message, is_for_stderr) = match self {
            // The reader of a closed pipe does not want more output.
            Failure::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
            Failure::Output(error) => return writeln!(err, "The output cannot be written: {error}"),
            Failure::Printed | Failure::Differs => return out.flush(),
            Failure::Message(message) => (*message, false),
            Failure::Refused(Refused { error, message, node, .. }) => {
                let text = format!("Error: {}\n", escape_control_characters(&message));
                (FailureMessage { error, message, text, node, details: None }, false)
            }
            Failure::NotRunning => {
                let message = format!("Node {node} not responding to pings.");
                let text = format!("{message}\nERROR: node_is_not_running!\n");
                (FailureMessage::new("node_is_not_running", &message, text), true)
            }
            Failure::Denied(socket) => {
                let message = denied_message(&socket);
                (FailureMessage::new("permission_denied", &message, format!("{message}\n")), true)
            }
            Failure::TimedOut => (rpc_failed(&node, "timeout"), true),
            Failure::Broken(reason) => (rpc_failed(&node, &reason), true),
        };
        if !json {
            let stream: &mut dyn Write = if is_for_stderr { &mut *err } else { &mut *out };
            stream.write_all(message.text.as_bytes())?;
            return stream.flush();
        }
        let mut document = json!({"error": message.error, "message": message.message});
        if let Some(node) = message.node {
            document["node"] = Value::String(node);
        }
        if let Some((name, value)) = message.details {
            document[name] = value;
        }
        writeln!(out, "{document}")?;
        out.flush()
    }
}

fn rpc_failed(node: &str, reason: &str) -> FailureMessage {
    let message = format!("RPC to {node} failed: {reason}");
    FailureMessage::new("rpc_failed", &message, format!("{message}\n"))
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        Failure::Output(error)
    }
}

pub(crate) fn denied_message(socket: &Path) -> String {
    format!("{} cannot be opened: only the user that runs the node may control it", socket.display())
}
