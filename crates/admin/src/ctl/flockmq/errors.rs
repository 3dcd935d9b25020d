//! Turns the failure of any command into a sentence and the next step, by the error word of its JSON document.

use crate::ctl::ControlledNode;
use crate::ctl::command::Command;
use crate::ctl::failure::{Failure, Refused, denied_message};
use crate::ctl::term::escape_control_characters;

/// Returns the text for standard error; `None` if there is nothing to add.
pub fn describe(failure: Failure, words: &[&str], table: &[&Command], node: &ControlledNode) -> Option<String> {
    let (error, message) = match failure {
        Failure::Printed | Failure::Differs => return None,
        Failure::Output(error) if error.kind() == std::io::ErrorKind::BrokenPipe => return None,
        Failure::Output(error) => (String::new(), format!("the output cannot be written: {error}")),
        Failure::Message(it) if it.error == "invalid_manifest" => return Some(it.text.trim_end().to_owned()),
        Failure::Message(it) if it.error == "something_is_wrong" => {
            return Some(it.text.trim_end().replace("emqx_ctl ", "flockmq "));
        }
        Failure::Message(it) => (it.error, it.message),
        Failure::Refused(Refused { error, message, .. }) => (error, message),
        Failure::NotRunning => ("not_running".to_owned(), format!("no node runs in {}", node.data_dir.display())),
        Failure::Denied(socket) => ("permission_denied".to_owned(), denied_message(&socket)),
        Failure::TimedOut => ("no_answer".to_owned(), "the node has not answered in time".to_owned()),
        Failure::Broken(why) => ("no_answer".to_owned(), why),
    };
    let group = words.first().copied().unwrap_or_default();
    let command = |verb: &str| {
        let start = format!("{group} {verb}");
        table.iter().any(|it| it.words.starts_with(&start)).then(|| format!("`flockmq {start}`"))
    };
    let (lower, usage) =
        (error.to_lowercase().replace(' ', "_"), format!("`flockmq {group} --help` lists its commands."));
    let is_bare =
        !message.trim_end_matches('.').contains(' ') || message.to_lowercase().replace(' ', "_").starts_with(&lower);
    let plain = |sentence: &str| if is_bare { sentence.to_owned() } else { message.clone() };
    let (sentence, step) = match lower.as_str() {
        word if word.contains("not_found") || word == "noexisted" => (
            plain("it does not exist"),
            command("list").map_or(usage, |list| format!("{list} shows those that exist.")),
        ),
        word if word.contains("exist") => {
            (plain("it exists already"), command("update").map_or(usage, |update| format!("{update} changes it.")))
        }
        "failed" if message.contains("Nothing has changed") => (message.clone(), String::new()),
        word => (plain(&message.replace('_', " ")), next_step(word).map_or(usage, str::to_owned)),
    };
    let lines = Vec::from_iter(sentence.trim_start_matches("Bad Arguments: ").lines().map(escape_control_characters));
    let sentence = lines.join("\n").replace("emqx_ctl ", "flockmq ");
    let end = if sentence.ends_with(['.', '?']) { "" } else { "." };
    let names_step = sentence.contains("`flockmq ") || step.is_empty();
    Some(if names_step { format!("Error: {sentence}{end}") } else { format!("Error: {sentence}{end}\n{step}") })
}

fn next_step(error: &str) -> Option<&'static str> {
    Some(match error {
        "" | "needs_yes" => "",
        "unknown_group" => "`flockmq --help` lists the commands.",
        "not_running" => "Start one with `flockmq run`, or name another one with --server URL.",
        "permission_denied" => "Run the command as that user, or with --server URL and an API key.",
        "no_answer" | "failed" => "A change may have been made. `flockmq status` and the log of the node tell more.",
        "unreachable" | "not_supported" | "http_error" => {
            "Check --server: the API has the port 8081 as shipped. --cacert FILE trusts a private CA."
        }
        "unauthorized" => "Check FLOCKMQ_API_KEY. On a node, `flockmq mgmt insert ID NAME` makes a key.",
        "too_many_requests" => "Check FLOCKMQ_API_KEY, and try again in a minute.",
        "forbidden" => "Use another key. On a node, `flockmq mgmt role ID ROLE` changes the role of this one.",
        "only_on_node" => "Run the command on a node, without --server.",
        "node_down" => "`flockmq cluster doctor NAME` tells why. A node with a loopback name admits only its own host.",
        "nodedown" | "no_quorum" | "cluster_not_ready" => "`flockmq cluster doctor` shows the state of the members.",
        "node_not_in_cluster" | "already_in_cluster" => "`flockmq cluster status` lists the members.",
        "settings_refused" => "`flockmq conf show PREFIX` lists the settings.",
        _ => return None,
    })
}
