//! Commands about listeners and their certificates: `listeners`, `pem_cache`.

use std::fmt::Write;

use hyper::Method;

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome, Refused};
use super::term::{erlang_atom, escape_control_characters};
use crate::api::listeners::ListenerJson;
use crate::rest::answer::Done;

pub(super) const COMMANDS: &[Command] = command_table! {
    "listeners" => list, "List listeners";
    "listeners start <Identifier>" => start, "Start a listener that was stopped";
    "listeners stop <Identifier>" => stop, "Stop a listener; its clients stay";
    "listeners restart <Identifier>" => restart, "Restart a listener; its clients stay";
    "listeners stop <Protocol> <Port>" => stop_by_address, "";
    "pem_cache clean all" => reload_certificates, "Clears x509 certificate cache on all nodes";
    "pem_cache clean node <Node>" => reload_certificates_of_node, "Clears x509 certificate cache on given node";
};

fn list(call: &mut CommandCall<'_>) -> Outcome {
    let listeners: Vec<ListenerJson> = call.api.get("/api/v4/nodes/self/listeners")?;
    let mut text = String::new();
    for listener in &listeners {
        let shutdown_count: Vec<String> = listener
            .shutdown_count
            .iter()
            .map(|(reason, count)| format!("{{{},{count}}}", erlang_atom(reason)))
            .collect();
        let _ = writeln!(text, "{}", listener.identifier);
        for (key, value) in [
            ("listen_on", listener.listen_on.clone()),
            ("acceptors", listener.acceptors.to_string()),
            ("max_conns", listener.max_conns.to_string()),
            ("current_conn", listener.current_conns.to_string()),
            ("shutdown_count", format!("[{}]", shutdown_count.join(","))),
        ] {
            let _ = writeln!(text, "  {key:<16}: {value}");
        }
        // EMQ X 4.4 lists only running listeners and has no `running` line, so only stopped listeners get that line.
        if !listener.running {
            let _ = writeln!(text, "  {:<16}: false", "running");
        }
    }
    call.print(&listeners, text)
}

/// Requests a change of a listener. As in 4.4, an error message is printed without a prefix.
fn change(call: &mut CommandCall<'_>, identifier: &str, verb: &str) -> Result<ListenerJson, Failure> {
    let path = format!("/api/v4/nodes/self/listeners/{}/{verb}", percent_encode(identifier));
    call.api.send(Method::PUT, &path, None).map_err(|failure| match failure {
        Failure::Refused(Refused { error, message, .. }) => {
            Failure::message(&error, &message, format!("{}\n", escape_control_characters(&message)))
        }
        other => other,
    })
}

fn start(call: &mut CommandCall<'_>) -> Outcome {
    let listener = change(call, &call.arg(0), "start")?;
    let text = format!("Start {} listener on {} successfully.\n", listener.identifier, listener.listen_on);
    call.print(&listener, text)
}

fn stop(call: &mut CommandCall<'_>) -> Outcome {
    let listener = change(call, &call.arg(0), "stop")?;
    let text = format!("Stop {} listener on {} successfully.\n", listener.identifier, listener.listen_on);
    call.print(&listener, text)
}

/// Stops a listener by protocol and port, `mqtt:tcp 1883`. Old scripts use this form.
fn stop_by_address(call: &mut CommandCall<'_>) -> Outcome {
    let (protocol, address) = (call.arg(0), call.arg(1));
    let listeners: Vec<ListenerJson> = call.api.get("/api/v4/nodes/self/listeners")?;
    let matches = |listener: &ListenerJson| {
        let port = listener.listen_on.rsplit_once(':').map(|(_, port)| port);
        listener.protocol == protocol && (listener.listen_on == address || port == Some(&address))
    };
    let Some(listener) = listeners.into_iter().find(matches) else {
        let message = format!("there is no {protocol} listener on {address}");
        return Err(Failure::message("not_found", &message, format!("{message}\n")));
    };
    let listener = change(call, &listener.identifier, "stop")?;
    let text = format!("Stop {protocol} listener on {} successfully.\n", listener.listen_on);
    call.print(&listener, text)
}

fn restart(call: &mut CommandCall<'_>) -> Outcome {
    let listener = change(call, &call.arg(0), "restart")?;
    let text = format!("Restarted {} listener successfully.\n", listener.identifier);
    call.print(&listener, text)
}

fn reload_certificates(call: &mut CommandCall<'_>) -> Outcome {
    clean_pem_cache(call, "/api/v4/pem-cache")
}

fn reload_certificates_of_node(call: &mut CommandCall<'_>) -> Outcome {
    let path = format!("/api/v4/nodes/{}/pem-cache", percent_encode(&call.arg(0)));
    clean_pem_cache(call, &path)
}

fn clean_pem_cache(call: &mut CommandCall<'_>, path: &str) -> Outcome {
    match call.api.send::<Done>(Method::DELETE, path, None) {
        Ok(done) => call.print(&done, "PEM cache clean OK\n"),
        Err(Failure::Refused(Refused { error, message, .. })) => {
            let text = format!("PEM cache clean FAILED\n{}\n", escape_control_characters(&message));
            Err(Failure::message(&error, &message, text))
        }
        Err(failure) => Err(failure),
    }
}
