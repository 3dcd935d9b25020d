//! `emqx ctl` with the words and texts of version 5. Commands that are the same in both versions, and our own, are in `ctl/`.

use std::io::Write;
use std::time::Duration;

use hyper::Method;
use node::status::ClusterStatus;
use platform::{Clock, format};
use serde_json::{Value, json};

use super::listeners::{connection_limit, short_id};
use super::nodes::API_VERSION;
use super::time::rfc3339_ms;
use super::{configs, data, rules};
use crate::api::cluster::ClusterReport;
use crate::api::nodes::Broker;
use crate::ctl::api_client::{ControlledNode, percent_encode};
use crate::ctl::call::CommandCall;
use crate::ctl::command::{Command, command};
use crate::ctl::failure::{NOT_FOUND, Outcome};
use crate::ctl::node::{BROKER, STATUS, status};
use crate::ctl::parameter::argument;
use crate::ctl::term::{atom_list, fill, items, printable};
use crate::ctl::{clients, cluster, listeners, subscriptions};
use crate::rest::Page;

const COMMANDS: &[Command] = &[
    STATUS.run(|call| status(call, Some(API_VERSION))),
    BROKER.run(broker),
    cluster::JOIN.run(|call| cluster::join(call, members_text)),
    cluster::LEAVE.run(|call| cluster::leave(call, members_text)),
    cluster::FORCE_LEAVE.run(|call| cluster::force_leave(call, members_text)),
    cluster::STATUS.run(cluster_status),
    Command { words: "cluster discovery enable", ..cluster::DISCOVERY_ON },
    clients::LIST.empty("No clients.\n"),
    subscriptions::LIST.lines(subscription_line).empty("No subscriptions.\n"),
    subscriptions::SHOW.lines(subscription_line),
    subscriptions::routes("topics list", "List all topics").empty("No topics.\n").run(topics),
    subscriptions::routes("topics show <Topic>", "Show a topic").empty("No topics.\n").run(topics),
    command("admins add <Username> <Password>", "Add a user of the dashboard")
        .post("/api/v5/users")
        .fields(r#"{"description":""}"#),
    command("admins add <Username> <Password> <Tags>", "Add a user of the dashboard with a description")
        .options(&[argument("Tags").field("description")])
        .post("/api/v5/users"),
    command("admins passwd <Username> <Password>", "Change the password of a user")
        .options(&[argument("Password").field("new_pwd")])
        .post("/api/v5/users/{Username}/change_pwd")
        .run(|call| call.send().and_then(|()| call.show(&json!({"result": "ok"})))),
    command("authz cache-clean all", "Clears the ACL cache on all nodes")
        .delete("acl-cache")
        .text("Authorization cache drain started on all nodes OK"),
    command("authz cache-clean node <Node>", "Clears the ACL cache on one node")
        .delete("nodes/{Node}/acl-cache")
        .text("Authorization cache drain started on node {Node} OK")
        .missing(NOT_FOUND),
    command("authz cache-clean <ClientId>", "Clears the ACL cache of a client")
        .delete("clients/{ClientId}/acl_cache")
        .text("Drain {ClientId} authz cache OK")
        .missing(NOT_FOUND),
    listeners::LIST.lines(listener_lines),
    listeners::START.run(|call| change_listener(call, "Started")),
    listeners::STOP.run(|call| change_listener(call, "Stop")),
    listeners::RESTART.run(|call| change_listener(call, "Restarted")),
    command("retainer info", "Show the count of retained messages")
        .get("retainer")
        .text("Number of retained messages: {retained}"),
    command("retainer topics <Start> <Limit>", "Show a page of the topics of retained messages")
        .get("retainer/topics?_page={Start}&_limit={Limit}")
        .lines(|topic| printable(topic) + "\n"),
];

pub(crate) const FURTHER_COMMANDS: &[&[Command]] = &[COMMANDS, configs::COMMANDS, data::COMMANDS, rules::ctl::COMMANDS];

/// Runs one command and returns the exit status, as [`crate::ctl::run`] does.
pub fn run_command(words: &[String], node: &ControlledNode, out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    crate::ctl::run_with(FURTHER_COMMANDS, words, node, out, err)
}

fn broker(call: &mut CommandCall<'_>) -> Outcome {
    let Broker { node, sysdescr, version, .. } = call.send()?;
    let details: Value = call.api.v5(Method::GET, &format!("nodes/{}", percent_encode(&node)), None)?;
    let rows = [
        ("sysdescr", format!("{sysdescr} {version}")),
        ("version", API_VERSION.to_owned()),
        ("datetime", rfc3339_ms(Clock::epoch().0)),
        ("uptime", format::uptime(Duration::from_millis(details["uptime"].as_u64().unwrap_or(0)))),
    ];
    let text: String = rows.iter().map(|(key, value)| format!("{key:<10}: {value}\n")).collect();
    call.print(&rows.into_iter().collect::<Value>(), text)
}

fn sorted_members(status: &ClusterStatus) -> [Vec<String>; 2] {
    [status.running_nodes.clone(), status.stopped_nodes.clone()].map(|mut names| {
        names.sort_unstable();
        names
    })
}

fn members_text(status: &ClusterStatus) -> String {
    let [running, stopped] = sorted_members(status).map(|names| atom_list(&names));
    format!("Cluster status: #{{running_nodes => {running},stopped_nodes => {stopped}}}\n")
}

fn cluster_status(call: &mut CommandCall<'_>) -> Outcome {
    let ClusterReport { status, .. } = call.api.get("/api/v4/cluster?problems=false")?;
    let [running, stopped] = sorted_members(&status);
    call.print(&json!({"running_nodes": running, "stopped_nodes": stopped}), members_text(&status))
}

fn subscription_line(subscription: &Value) -> String {
    let [nl, rap] = ["no_local", "retain_as_published"].map(|name| u8::from(subscription[name] == true));
    format!("{} nl:{nl} rh:0 rap:{rap}\n", fill("{clientid} -> topic:{topic} qos:{qos}", subscription))
}

fn topics(call: &mut CommandCall<'_>) -> Outcome {
    let (topic, mut all) = (percent_encode(&call.arg("Topic")), Vec::new());
    for page in 1_usize.. {
        let path = format!("topics?topic={topic}&page={page}&limit={}", Page::LIMIT_MAX);
        let answer: Value = call.api.v5(Method::GET, &path, None)?;
        all.extend(items(&answer["data"]).map(|route| json!({"topic": route["topic"], "node": route["node"]})));
        if answer["meta"]["hasnext"] != true {
            break;
        }
    }
    call.show(&all.into())
}

fn listener_lines(listener: &Value) -> String {
    let identifier = listener["identifier"].as_str().unwrap_or_default();
    // Scripts know the spelling `enbale` of version 5.8.
    let lines = "  listen_on       : {listen_on}\n  acceptors       : {acceptors}\n  proxy_protocol  : {proxy_protocol}\n  \
        enbale          : true\n  running         : {running}\n  current_conn    : {current_conns}\n";
    let limit = printable(&connection_limit(listener["max_conns"].as_u64().unwrap_or_default() as _));
    let (name, shutdowns) = (short_id(identifier).unwrap_or(identifier), listeners::shutdown_line(listener));
    format!("{name}\n{}  max_conns       : {limit}\n{shutdowns}", fill(lines, listener))
}

fn change_listener(call: &mut CommandCall<'_>, done: &str) -> Outcome {
    let given = call.arg("Identifier");
    if short_id(&format!("mqtt:{given}")).is_some() {
        call.given["Identifier"] = format!("mqtt:{given}").into();
    }
    let listener: Value = call.send()?;
    call.print(&listener, format!("{done} {given} listener successfully.\n"))
}
