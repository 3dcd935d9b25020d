//! Errors of commands, and their texts under both names.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::term::{erlang_atom, escape_control_characters, printable_lines};

/// The short text of EMQ X 4.4 for a missing object.
pub(crate) const NOT_FOUND: &str = "Not Found.";

/// The result of a command.
pub(crate) type Outcome = Result<(), Failure>;

/// The reason why a command failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The command has its own error message.
    Message(Box<FailureMessage>),
    /// The node refused the request.
    Refused(Refused),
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

#[derive(Debug, Default)]
pub(crate) struct FailureMessage {
    /// A one-word error code for programs.
    error: String,
    message: String,
    /// The findings of the command, or the part of its work that is done. Both names print it before the error.
    report: String,
    /// The text of EMQ X for the error, which `emqx_ctl` prints in place of `Error: message`.
    text: Option<String>,
    /// Further fields in the output with `--json`.
    fields: Map<String, Value>,
}

/// The API's answer to a refused request.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct Refused {
    pub error: String,
    pub message: String,
    pub node: Option<String>,
    /// The single mistakes, in the answers that list them.
    #[serde(default)]
    pub problems: Vec<Value>,
    /// The losses that `--yes` would allow.
    pub needs_yes: Option<Box<Value>>,
}

impl From<Refused> for FailureMessage {
    fn from(Refused { error, message, node, needs_yes, .. }: Refused) -> FailureMessage {
        let fields = [("node", node.map(Value::from)), ("needs_yes", needs_yes.map(|losses| *losses))];
        let fields = fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect();
        FailureMessage { error, message, fields, ..FailureMessage::default() }
    }
}

impl Failure {
    pub fn new(error: &str, message: impl Into<String>) -> Failure {
        let (error, message) = (error.into(), message.into());
        Failure::Message(Box::new(FailureMessage { error, message, ..FailureMessage::default() }))
    }

    /// A failure that `emqx_ctl` prints without `Error:` before it.
    pub fn bare(error: &str, message: &str) -> Failure {
        Failure::new(error, message).with_text(escape_control_characters(message) + "\n")
    }

    pub fn not_found() -> Failure {
        Failure::bare("not_found", NOT_FOUND)
    }

    /// Returns the failure for an answer of the node that has an unexpected format.
    pub fn invalid_answer(error: impl std::fmt::Display) -> Failure {
        Failure::Broken(format!("the answer is not understood: {error}"))
    }

    pub fn with_report(self, report: String) -> Failure {
        self.edit(|message| message.report = report)
    }

    pub fn with_text(self, text: impl Into<String>) -> Failure {
        self.edit(|message| message.text = Some(text.into()))
    }

    pub fn with_field(self, name: &str, value: Value) -> Failure {
        self.edit(|message| drop(message.fields.insert(name.to_owned(), value)))
    }

    fn edit(self, edit: impl FnOnce(&mut FailureMessage)) -> Failure {
        let mut message = match self {
            Failure::Message(message) => message,
            Failure::Refused(refused) => Box::new(refused.into()),
            other => return other,
        };
        edit(&mut message);
        Failure::Message(message)
    }

    /// Prints the failure as EMQ X does: messages go to stdout, connection errors to stderr. With `json`, prints one document.
    pub fn print(self, node: &str, json: bool, out: &mut dyn Write, err: &mut dyn Write) -> io::Result<()> {
        let node = erlang_atom(node);
        let (error, message, more) = match self {
            Failure::Differs => return out.flush(),
            Failure::Output(error) => return print_output_error(&error, err),
            Failure::Message(message) => return message.print(json, out),
            Failure::Refused(refused) => return FailureMessage::from(refused).print(json, out),
            Failure::NotRunning => (
                "node_is_not_running",
                format!("Node {node} not responding to pings."),
                "ERROR: node_is_not_running!\n",
            ),
            Failure::Denied(socket) => ("permission_denied", denied_message(&socket), ""),
            Failure::TimedOut => ("rpc_failed", format!("RPC to {node} failed: timeout"), ""),
            Failure::Broken(why) => ("rpc_failed", format!("RPC to {node} failed: {why}"), ""),
        };
        if json { Failure::new(error, message).print(&node, json, out, err) } else { write!(err, "{message}\n{more}") }
    }

    /// Prints the failure as `flockmq` does: the report to stdout, a sentence and the next step to stderr.
    pub fn explain(
        self,
        data_dir: &Path,
        next_step: impl Fn(&str) -> Option<String>,
        out: &mut dyn Write,
        err: &mut dyn Write,
    ) -> io::Result<()> {
        let (error, message) = match self {
            Failure::Differs => return out.flush(),
            Failure::Output(error) => return print_output_error(&error, err),
            Failure::Message(it) => {
                out.write_all(it.report.as_bytes()).and_then(|()| out.flush()).ok();
                (it.error, it.message)
            }
            Failure::Refused(it) => (it.error, it.message),
            Failure::NotRunning => ("not_running".to_owned(), format!("no node runs in {}", data_dir.display())),
            Failure::Denied(socket) => ("permission_denied".to_owned(), denied_message(&socket)),
            Failure::TimedOut => ("no_answer".to_owned(), "the node has not answered in time".to_owned()),
            Failure::Broken(why) => ("no_answer".to_owned(), why),
        };
        let sentence = match message.as_str() {
            NOT_FOUND | "Not Found" | "not_found" => "it does not exist".to_owned(),
            "already_existed" => "it exists already".to_owned(),
            word if word == error => word.replace('_', " "),
            other => printable_lines(other.trim_start_matches("Bad Arguments: ").lines()),
        };
        let sentence = sentence.trim_end();
        match error.as_str() {
            // Each line begins with a file and a position, which editors look for.
            "invalid_manifest" => writeln!(err, "{message}"),
            _ => writeln!(err, "Error: {sentence}{}", if sentence.ends_with(['.', '?']) { "" } else { "." }),
        }?;
        next_step(&error).map_or(Ok(()), |step| writeln!(err, "{step}"))
    }
}

impl FailureMessage {
    fn print(self, json: bool, out: &mut dyn Write) -> io::Result<()> {
        let FailureMessage { error, message, report, text, fields } = self;
        if json {
            let head = [("error".to_owned(), json!(error)), ("message".to_owned(), json!(message))];
            writeln!(out, "{}", Value::from_iter(head.into_iter().chain(fields)))?;
        } else {
            write!(out, "{report}{}", text.unwrap_or_else(|| format!("Error: {}", printable_lines(message.lines()))))?;
        }
        out.flush()
    }
}

fn print_output_error(error: &io::Error, err: &mut dyn Write) -> io::Result<()> {
    match error.kind() {
        // The reader of a closed pipe does not want more output.
        io::ErrorKind::BrokenPipe => Ok(()),
        _ => writeln!(err, "The output cannot be written: {error}"),
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        Failure::Output(error)
    }
}

pub(crate) fn invalid_options(why: &str) -> Failure {
    Failure::new("bad_parameter", why).with_text(format!("Invalid options: {}\n", escape_control_characters(why)))
}

pub(crate) fn denied_message(socket: &Path) -> String {
    format!("{} cannot be opened: only the user that runs the node may control it", socket.display())
}
