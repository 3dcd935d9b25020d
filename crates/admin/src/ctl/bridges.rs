//! Commands about the bridges of this node: `bridges`.

use hyper::Method;
use integration::bridge::{BridgeState, BridgeStatus};
use serde_json::{Value, json};

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome};
use super::term::escape_control_characters;
use super::users;

const BRIDGES: &str = "/api/v4/nodes/self/bridges";

pub(super) const COMMANDS: &[Command] = command_table! {
    "bridges list" => list, "List the bridges of this node";
    "bridges start <Name>" => |call| start_or_stop(call, "Start"), "Connect a bridge";
    "bridges stop <Name>" => |call| start_or_stop(call, "Stop"), "Disconnect a bridge; it still queues messages";
    "bridges forwards <Name>" => list_forwarded_topics, "List the filters that go to the other broker";
    "bridges add-forward <Name> <Topic>" => |call| add(call, "forward"), "Forward a filter, until the next reload";
    "bridges del-forward <Name> <Topic>" => |call| delete(call, "forward"), "End the forwarding of a filter";
    "bridges subscriptions <Name>" => list_subscriptions, "List the filters that come from the other broker";
    "bridges add-subscription <Name> <Topic> <Qos>" => |call| add(call, "subscription"), "Subscribe there, until the next reload";
    "bridges del-subscription <Name> <Topic>" => |call| delete(call, "subscription"), "Unsubscribe there";
    "bridges show <Name>" => show, "Show the backlog and the last error";
    "bridges dead-letters <Name>" => list_dead_letters, "List the messages that were refused";
    "bridges dead-letters <Name> resend" => |call| users::send_access_change(call, Method::POST, &bridge_path(call, "/dead_letters/resend"), None), "Queue them again";
    "bridges dead-letters <Name> delete" => |call| users::send_access_change(call, Method::DELETE, &bridge_path(call, "/dead_letters"), None), "Delete them";
    "bridges dead-letters <Name> skip" => |call| super::buffers::skip_oldest_record(call, bridge_path(call, "/dead_letters")), "Turn the oldest waiting message into one";
};

fn bridge_path(call: &CommandCall<'_>, rest: &str) -> String {
    format!("{BRIDGES}/{}{rest}", percent_encode(&call.arg(0)))
}

fn find(call: &mut CommandCall<'_>) -> Result<BridgeStatus, Failure> {
    call.api.get(&bridge_path(call, ""))
}

fn list(call: &mut CommandCall<'_>) -> Outcome {
    let all: Vec<BridgeStatus> = call.api.get(BRIDGES)?;
    let line = |bridge: &BridgeStatus| {
        let status = if bridge.status == BridgeState::Connected { "Running" } else { "Stopped" };
        format!("name: {}     status: {status}\n", bridge.name)
    };
    call.print(&all, all.iter().map(line).collect::<String>())
}

fn show(call: &mut CommandCall<'_>) -> Outcome {
    let bridge = find(call)?;
    let queue = &bridge.queue;
    let time = queue.errors.last_error_at.map(|at| format!(" (at {})", platform::format::local_time(at)));
    let error = bridge.error.clone().or_else(|| Some(queue.last_error.clone()? + &time.unwrap_or_default()));
    let through = bridge.active_node.as_ref().map(|node| format!(" (on {node})")).unwrap_or_default();
    let rows = [
        ("address", bridge.address.clone()),
        ("status", format!("{:?}", bridge.status).to_lowercase() + &through),
        (
            "queued",
            format!(
                "{} messages, {} bytes, the oldest for {} s",
                queue.queued,
                queue.queued_bytes,
                queue.oldest_ms / 1_000
            ),
        ),
        ("sent", queue.success.to_string()),
        ("dropped", queue.dropped.to_string()),
        ("dead letters", queue.dead_letters.to_string()),
        ("last error", error.unwrap_or("none".into())),
    ];
    call.print(
        &bridge,
        rows.map(|(name, value)| format!("{name:<13}: {}\n", escape_control_characters(&value))).concat(),
    )
}

fn list_forwarded_topics(call: &mut CommandCall<'_>) -> Outcome {
    let all = find(call)?.forwards;
    call.print(
        &all,
        all.iter()
            .map(|filter| format!("topic:   {}\n", escape_control_characters(filter)))
            .collect::<Vec<_>>()
            .concat(),
    )
}

fn list_subscriptions(call: &mut CommandCall<'_>) -> Outcome {
    let all = find(call)?.subscriptions;
    call.print(
        &all,
        all.iter()
            .map(|it| format!("topic: {}, qos: {}\n", escape_control_characters(&it.topic), it.qos))
            .collect::<Vec<_>>()
            .concat(),
    )
}

fn list_dead_letters(call: &mut CommandCall<'_>) -> Outcome {
    call.print_list(&bridge_path(call, "/dead_letters"), |letter: &Value| {
        let [topic, error, payload] = ["target", "error", "payload"]
            .map(|name| escape_control_characters(letter[name].as_str().unwrap_or_default()));
        format!("DeadLetter(topic={topic}, time={}, error={error}, payload={payload})\n", letter["time"])
    })
}

fn start_or_stop(call: &mut CommandCall<'_>, verb: &str) -> Outcome {
    match call.api.send::<Value>(Method::PUT, &bridge_path(call, &format!("/{}", verb.to_lowercase())), None) {
        Err(Failure::Refused(it)) if it.error == "already_started" => {
            call.print(&json!({"result": it.error}), "Bridge already started.\n")
        }
        Err(Failure::Refused(it)) => {
            let cause = if it.error == "not_found" { String::new() } else { format!("{}\n", it.message) };
            Err(Failure::message(&it.error, &it.message, format!("{verb} bridge failed.\n{cause}")))
        }
        done => call.print(&done?, format!("{verb} bridge successfully.\n")),
    }
}

fn add(call: &mut CommandCall<'_>, kind: &str) -> Outcome {
    let mut body = json!({"topic": call.arg(1)});
    if let Some(qos) = call.args.get(2) {
        // An invalid QoS is sent as 255, so that the node's error lists the valid values.
        body["qos"] = qos.parse().unwrap_or(u8::MAX).into();
    }
    let done = call.api.send(Method::POST, &bridge_path(call, &format!("/{kind}s")), Some(body));
    print_change_result(call, &format!("Add-{kind}"), done)
}

fn delete(call: &mut CommandCall<'_>, kind: &str) -> Outcome {
    let done =
        call.api.send(Method::DELETE, &bridge_path(call, &format!("/{kind}s/{}", percent_encode(&call.arg(1)))), None);
    print_change_result(call, &format!("Del-{kind}"), done)
}

fn print_change_result(call: &mut CommandCall<'_>, change: &str, done: Result<Value, Failure>) -> Outcome {
    match done {
        Err(Failure::Refused(it)) => {
            Err(Failure::message(&it.error, &it.message, format!("{change} failed reason: {}.\n", it.message)))
        }
        done => call.print(&done?, format!("{change} topic successfully.\n")),
    }
}
