//! Commands about listeners and their certificates: `listeners`, `pem_cache`.

use hyper::Method;
use serde_json::Value;

use super::api_client::percent_encode;
use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, Outcome};
use super::term::{erlang_atom, fill, pairs};

pub(crate) const LIST: Command = command("listeners", "List listeners")
    .get("nodes/self/listeners")
    .columns("identifier listen_on running current_conns max_conns");
pub(crate) const START: Command = command("listeners start <Identifier>", "Start a listener that was stopped")
    .put("nodes/self/listeners/{Identifier}/start");
pub(crate) const STOP: Command = command("listeners stop <Identifier>", "Stop a listener; its clients stay")
    .put("nodes/self/listeners/{Identifier}/stop");
pub(crate) const RESTART: Command = command("listeners restart <Identifier>", "Restart a listener; its clients stay")
    .put("nodes/self/listeners/{Identifier}/restart");

pub(super) const COMMANDS: &[Command] = &[
    LIST.lines(listener_lines),
    START.text("Start {identifier} listener on {listen_on} successfully.").refusal("{cause}"),
    STOP.text("Stop {identifier} listener on {listen_on} successfully.").refusal("{cause}"),
    RESTART.text("Restarted {identifier} listener successfully.").refusal("{cause}"),
    Command { words: "listeners stop <Protocol> <Port>", description: "", ..STOP }
        .text("Stop {Protocol} listener on {listen_on} successfully.")
        .refusal("{cause}")
        .run(stop_by_address),
    clean("pem_cache clean all", "Clears x509 certificate cache on all nodes").delete("pem-cache"),
    clean("pem_cache clean node <Node>", "Clears x509 certificate cache on given node")
        .delete("nodes/{Node}/pem-cache"),
];

const fn clean(words: &'static str, description: &'static str) -> Command {
    command(words, description).text("PEM cache clean OK").refusal("PEM cache clean FAILED\n{cause}")
}

fn listener_lines(listener: &Value) -> String {
    let head = "{identifier}\n  listen_on       : {listen_on}\n  acceptors       : {acceptors}\n  \
        max_conns       : {max_conns}\n  current_conn    : {current_conns}\n";
    // EMQ X 4.4 lists only running listeners and has no `running` line, so only stopped listeners get that line.
    let end = if listener["running"] == false { "  running         : false\n" } else { "" };
    fill(head, listener) + &shutdown_line(listener) + end
}

pub(crate) fn shutdown_line(listener: &Value) -> String {
    let counts =
        pairs(&listener["shutdown_count"]).map(|(reason, count)| format!("{{{},{count}}}", erlang_atom(reason)));
    format!("  shutdown_count  : [{}]\n", Vec::from_iter(counts).join(","))
}

/// Stops a listener by protocol and port, `mqtt:tcp 1883`. Old scripts use this form.
fn stop_by_address(call: &mut CommandCall<'_>) -> Outcome {
    let (protocol, address) = (call.arg("Protocol"), call.arg("Port"));
    let listeners: Vec<Value> = call.api.get("/api/v4/nodes/self/listeners")?;
    let has_address = |own: &str| own == address || own.rsplit_once(':').is_some_and(|(_, port)| port == address);
    let found =
        listeners.iter().find(|it| it["protocol"] == protocol && it["listen_on"].as_str().is_some_and(has_address));
    let Some(identifier) = found.and_then(|listener| listener["identifier"].as_str()) else {
        return Err(Failure::bare("not_found", &format!("there is no {protocol} listener on {address}")));
    };
    let stopped = call.api.send(
        Method::PUT,
        &format!("/api/v4/nodes/self/listeners/{}/stop", percent_encode(identifier)),
        None,
    )?;
    call.show(&stopped)
}
