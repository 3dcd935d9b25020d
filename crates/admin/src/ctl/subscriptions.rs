//! Commands about subscriptions: `routes`, `subscriptions`, `topics`.
//!
//! As in 4.4 the list of subscriptions is that of this node, and the routes are those of the cluster. A client can be
//! subscribed on any node.

use hyper::Method;
use serde_json::{Value, json};

use super::api_client::percent_encode;
use super::clients::client_id;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome};
use super::term::escape_control_characters;
use crate::api::subscriptions::{Route, Subscription};
use crate::rest::answer::Done;

pub(super) const COMMANDS: &[Command] = command_table! {
    "routes list" => list_routes, "List all routes";
    "routes show <Topic>" => list_routes, "Show a route";
    "subscriptions list" => list, "List all subscriptions";
    "subscriptions show <ClientId>" => show, "Show subscriptions of a client";
    "subscriptions add <ClientId> <Topic> <QoS>" => add, "Add a static subscription manually";
    "subscriptions del <ClientId> <Topic>" => delete, "Delete a static subscription manually";
    "topics list" => list_routes, "List all topics";
    "topics show <Topic>" => list_routes, "Show a topic";
};

fn list_routes(call: &mut CommandCall<'_>) -> Outcome {
    let path = match call.args.first() {
        // The API has no path for the empty topic, and no route has it.
        Some(&"") => return call.print(&json!([]), ""),
        Some(topic) => format!("/api/v4/routes/{}", percent_encode(topic)),
        None => "/api/v4/routes".to_owned(),
    };
    call.print_list(&path, |route: &Route| format!("{} -> {}\n", escape_control_characters(&route.topic), route.node))
}

fn subscription_line(subscription: &Subscription) -> String {
    // As in 4.4, the line does not show the shared group. The output with `--json` does.
    let (_, filter) = subscription.group_and_filter();
    format!("{} -> {}\n", escape_control_characters(&subscription.clientid), escape_control_characters(filter))
}

fn list(call: &mut CommandCall<'_>) -> Outcome {
    call.print_list("/api/v4/nodes/self/subscriptions", subscription_line)
}

fn show(call: &mut CommandCall<'_>) -> Outcome {
    let path = format!("/api/v4/nodes/self/subscriptions/{}", percent_encode(&client_id(call)?));
    let found: Vec<Subscription> = call.api.get(&path)?;
    if found.is_empty() {
        return Err(Failure::not_found());
    }
    call.print(&found, found.iter().map(subscription_line).collect::<String>())
}

fn add(call: &mut CommandCall<'_>) -> Outcome {
    let qos = match call.arg(2).parse::<u8>() {
        Ok(qos) if qos <= 2 => qos,
        _ => return Err(Failure::message("bad_qos", "QoS should be 0, 1, 2", "QoS should be 0, 1, 2\n")),
    };
    let body = json!({"clientid": call.arg(0), "topic": call.arg(1), "qos": qos});
    change(call, "/api/v4/mqtt/subscribe", body)
}

fn delete(call: &mut CommandCall<'_>) -> Outcome {
    let body = json!({"clientid": call.arg(0), "topic": call.arg(1)});
    change(call, "/api/v4/mqtt/unsubscribe", body)
}

fn change(call: &mut CommandCall<'_>, path: &str, body: Value) -> Outcome {
    match call.api.send::<Done>(Method::POST, path, Some(body)) {
        Ok(done) => call.print(&done, "ok\n"),
        // The message has no final newline, as in 4.4.
        Err(Failure::Refused(refused)) if refused.error == "not_found" => {
            Err(Failure::message("not_found", "Channel not found!", "Error: Channel not found!"))
        }
        Err(failure) => Err(failure),
    }
}
