//! Commands about subscriptions: `routes`, `subscriptions`, `topics`.
//!
//! As in 4.4 the list of subscriptions is that of this node, and the routes are those of the cluster. A client can be
//! subscribed on any node.

use serde::Deserialize;
use serde_json::{Value, json};

use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, Outcome};
use super::term::{escape_control_characters, fill};
use crate::api::subscriptions::Subscription;

pub(crate) const LIST: Command = command("subscriptions list", "List all subscriptions")
    .list("nodes/self/subscriptions")
    .cluster_path("subscriptions")
    .columns("clientid topic qos node");
pub(crate) const SHOW: Command = command("subscriptions show <ClientId>", "Show subscriptions of a client")
    .get("nodes/self/subscriptions/{ClientId}")
    .cluster_path("subscriptions/{ClientId}")
    .columns("clientid topic qos node")
    .run(show);

pub(super) const COMMANDS: &[Command] = &[
    routes("routes list", "List all routes").list("routes"),
    routes("routes show <Topic>", "Show a route").list("routes/{Topic}").run(show_route),
    LIST.lines(subscription_line),
    SHOW.lines(subscription_line),
    command("subscriptions add <ClientId> <Topic> <QoS>", "Add a static subscription manually")
        .post("mqtt/subscribe")
        .run(add),
    command("subscriptions del <ClientId> <Topic>", "Delete a static subscription manually")
        .post("mqtt/unsubscribe")
        .run(change),
    routes("topics list", "List all topics").list("routes"),
    routes("topics show <Topic>", "Show a topic").list("routes/{Topic}").run(show_route),
];

pub(crate) const fn routes(words: &'static str, description: &'static str) -> Command {
    command(words, description).columns("topic node").text("{topic} -> {node}")
}

fn show_route(call: &mut CommandCall<'_>) -> Outcome {
    // The API has no path for the empty topic, and no route has it.
    if call.arg("Topic").is_empty() { call.show(&json!([])) } else { call.run_request() }
}

/// As in 4.4, the line does not show the shared group. The output with `--json` does.
fn subscription_line(item: &Value) -> String {
    let filter = Subscription::deserialize(item).map(|it| escape_control_characters(it.group_and_filter().1));
    fill("{clientid} -> ", item) + &filter.unwrap_or_default() + "\n"
}

fn show(call: &mut CommandCall<'_>) -> Outcome {
    let found: Vec<Value> = call.send()?;
    if found.is_empty() { Err(Failure::not_found()) } else { call.show(&found.into()) }
}

fn add(call: &mut CommandCall<'_>) -> Outcome {
    let qos = call.arg("QoS").parse::<u8>().ok().filter(|qos| *qos <= 2);
    call.given["QoS"] = qos.ok_or_else(|| Failure::bare("bad_qos", "QoS should be 0, 1, 2"))?.into();
    change(call)
}

fn change(call: &mut CommandCall<'_>) -> Outcome {
    call.run_request().map_err(|failure| match failure {
        // The text has no final newline, as in 4.4.
        Failure::Refused(refused) if refused.error == "not_found" => {
            Failure::new("not_found", "Channel not found!").with_text("Error: Channel not found!")
        }
        other => other,
    })
}
