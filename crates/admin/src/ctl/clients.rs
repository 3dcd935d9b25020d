//! Commands about clients: `clients`. As in 4.4 the list has the clients of this node, but a client can be kicked on any node.

use serde_json::Value;

use super::command::{Command, command};
use super::failure::NOT_FOUND;
use super::term::{escape_control_characters, fill};

pub(crate) const LIST: Command = Command { has_brief_items: true, ..command("clients list", "List all clients") }
    .list("nodes/self/clients")
    .cluster_path("clients")
    .columns("clientid username connected node ip_address subscriptions_cnt mqueue_len inflight connected_at")
    .lines(client_line);

pub(super) const COMMANDS: &[Command] = &[
    LIST,
    command("clients show <ClientId>", "Show a client")
        .get("nodes/self/clients/{ClientId}")
        .cluster_path("clients/{ClientId}")
        .part("/0")
        .columns("*")
        .lines(client_line),
    command("clients kick <ClientId>", "Kick out a client").delete("clients/{ClientId}").missing(NOT_FOUND),
    command(
        "clients history <ClientId>",
        "List the latest connects, disconnects and refusals of a client id on all nodes",
    )
    .get("clients/{ClientId}/history")
    .columns("at event ip_address node reason")
    .empty("No node has an event of this client id. A restart forgets them, but log/emqx.log has the abnormal ends.\n"),
];

fn client_line(client: &Value) -> String {
    let username = escape_control_characters(client["username"].as_str().unwrap_or("undefined"));
    let state = "peername={ip_address}:{port}, clean_start={clean_start}, keepalive={keepalive}, \
         session_expiry_interval={expiry_interval}, subscriptions={subscriptions_cnt}, inflight={inflight}, \
         awaiting_rel={awaiting_rel}, delivered_msgs={send_msg}, enqueued_msgs={mqueue_len}, dropped_msgs={mqueue_dropped}, \
         connected={connected}, created_at={created_at_ms}, connected_at={connected_at_ms}";
    let has_left = client["connected"] == false && !client["disconnected_at_ms"].is_null();
    let end = if has_left { ", disconnected_at={disconnected_at_ms}" } else { "" };
    format!(
        "Client({}, username={username}, {}{})\n",
        fill("{clientid}", client),
        fill(state, client),
        fill(end, client)
    )
}
