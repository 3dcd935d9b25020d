//! Commands about clients: `clients`. As in 4.4 the list has the clients of this node, but a client can be kicked on any node.

use hyper::Method;
use platform::format::local_time;

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome};
use super::term::escape_control_characters;
use crate::api::clients::Client;
use crate::api::history::ClientEventJson;
use crate::rest::answer::Done;

pub(super) const COMMANDS: &[Command] = command_table! {
    "clients list" => list, "List all clients";
    "clients show <ClientId>" => show, "Show a client";
    "clients kick <ClientId>" => kick, "Kick out a client";
    "clients history <ClientId>" => history, "List the latest connects, disconnects and refusals of a client id on all nodes";
};

pub(crate) fn client_line(client: &Client) -> String {
    let counts = &client.counts;
    let disconnected = match client.disconnected_at_ms {
        Some(at) if !client.connected => format!(", disconnected_at={at}"),
        _ => String::new(),
    };
    format!(
        "Client({}, username={}, peername={}:{}, clean_start={}, keepalive={}, session_expiry_interval={}, \
         subscriptions={}, inflight={}, awaiting_rel={}, delivered_msgs={}, enqueued_msgs={}, dropped_msgs={}, \
         connected={}, created_at={}, connected_at={}{disconnected})\n",
        escape_control_characters(&client.clientid),
        escape_control_characters(client.username.as_deref().unwrap_or("undefined")),
        client.ip_address,
        client.port,
        client.clean_start,
        client.keepalive,
        client.expiry_interval,
        counts.subscriptions_cnt,
        counts.inflight,
        counts.awaiting_rel,
        counts.send_msg,
        counts.mqueue_len,
        counts.mqueue_dropped,
        client.connected,
        client.created_at_ms,
        client.connected_at_ms,
    )
}

fn list(call: &mut CommandCall<'_>) -> Outcome {
    call.print_list("/api/v4/nodes/self/clients", client_line)
}

fn show(call: &mut CommandCall<'_>) -> Outcome {
    let path = format!("/api/v4/nodes/self/clients/{}", percent_encode(&client_id(call)?));
    let found: Vec<Client> = call.api.get(&path)?;
    match found.first() {
        Some(client) => call.print(client, client_line(client)),
        None => Err(Failure::not_found()),
    }
}

fn kick(call: &mut CommandCall<'_>) -> Outcome {
    let path = format!("/api/v4/clients/{}", percent_encode(&client_id(call)?));
    let done: Done = call.api.send(Method::DELETE, &path, None).map_err(Failure::with_short_not_found)?;
    call.print(&done, "ok\n")
}

fn history(call: &mut CommandCall<'_>) -> Outcome {
    let path = format!("/api/v4/clients/{}/history", percent_encode(&client_id(call)?));
    let (events, silent): (Vec<ClientEventJson>, _) = call.api.get_from_all_nodes(&path)?;
    call.api.warnings.extend(silent.iter().map(|node| format!("{node} does not answer, so its events are missing")));
    let line = |ClientEventJson { at, node, event, reason, ip_address }: &ClientEventJson| {
        format!("{}  {event:<12}  {ip_address}  {node}  {reason}", local_time(*at)).trim_end().to_owned() + "\n"
    };
    let none =
        "No node has an event of this client id. A restart forgets them, but log/emqx.log has the abnormal ends.\n";
    call.print(&events, if events.is_empty() { none.to_owned() } else { events.iter().map(line).collect() })
}

/// Returns the first argument as a client id. An empty id is "not found": no client has it, and the API has no path for it.
pub(super) fn client_id(call: &CommandCall<'_>) -> Result<String, Failure> {
    Some(call.arg(0)).filter(|id| !id.is_empty()).ok_or_else(Failure::not_found)
}
