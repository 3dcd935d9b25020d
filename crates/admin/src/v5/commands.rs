//! `emqx ctl` with the words and texts of version 5. Commands that are the same in both versions, and our own, are in `ctl/`.

use std::cell::Cell;
use std::fmt::Write as _;
use std::io::Write;
use std::time::Duration;

use hyper::Method;
use node::status::ClusterStatus;
use platform::{Clock, format};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::listeners::{connection_limit, short_id};
use super::nodes::API_VERSION;
use super::time::rfc3339_ms;
use super::{configs, data, rules};
use crate::api::cluster::ClusterReport;
use crate::api::listeners::ListenerJson;
use crate::api::nodes::Broker;
use crate::api::retained::RetainerInfo;
use crate::api::subscriptions::{Route, Subscription};
use crate::ctl::api_client::{ControlledNode, percent_encode};
use crate::ctl::clients::client_line;
use crate::ctl::cluster::{enable_discovery, force_leave, join, leave};
use crate::ctl::command::{Command, CommandCall, command_table};
use crate::ctl::failure::{Failure, Outcome};
use crate::ctl::term::{atom_list, erlang_atom, escape_control_characters};
use crate::rest::{Done, Page};

const COMMANDS: &[Command] = command_table! {
    "status" => status, "Show broker status";
    "broker" => broker, "Show broker version, uptime and description";
    "cluster join <Node>" => |call| join(call, members_text), "Join the cluster";
    "cluster leave" => |call| leave(call, members_text), "Leave the cluster";
    "cluster force-leave <Node>" => |call| force_leave(call, members_text), "Force the node leave from cluster";
    "cluster status" => cluster_status, "Cluster status";
    "cluster discovery enable" => enable_discovery, "Let automatic discovery act (again)";
    "clients list" => |call| print_list(call, "/api/v4/nodes/self/clients", client_line, "No clients.\n"), "List all clients";
    "subscriptions list" => |call| print_list(call, SUBSCRIPTIONS, subscription_line, "No subscriptions.\n"), "List all subscriptions";
    "subscriptions show <ClientId>" => subscriptions_of_client, "Show subscriptions of a client";
    "topics list" => topics, "List all topics";
    "topics show <Topic>" => topics, "Show a topic";
    "admins add <Username> <Password>" => add_user, "Add a user of the dashboard";
    "admins add <Username> <Password> <Tags>" => add_user, "Add a user of the dashboard with a description";
    "admins passwd <Username> <Password>" => change_password, "Change the password of a user";
    "authz cache-clean all" => |call| clear_acl_cache(call, "acl-cache", "Authorization cache drain started on all nodes"), "Clears the ACL cache on all nodes";
    "authz cache-clean node <Node>" => |call| clear_acl_cache(call, "nodes/{}/acl-cache", "Authorization cache drain started on node {}"), "Clears the ACL cache on one node";
    "authz cache-clean <ClientId>" => |call| clear_acl_cache(call, "clients/{}/acl_cache", "Drain {} authz cache"), "Clears the ACL cache of a client";
    "listeners" => listeners, "List listeners";
    "listeners start <Identifier>" => |call| change_listener(call, "start", "Started"), "Start a listener that was stopped";
    "listeners stop <Identifier>" => |call| change_listener(call, "stop", "Stop"), "Stop a listener; its clients stay";
    "listeners restart <Identifier>" => |call| change_listener(call, "restart", "Restarted"), "Restart a listener; its clients stay";
    "retainer info" => retainer_info, "Show the count of retained messages";
    "retainer topics <Start> <Limit>" => retained_topics, "Show a page of the topics of retained messages";
};

const SUBSCRIPTIONS: &str = "/api/v4/nodes/self/subscriptions";

pub(crate) const FURTHER_COMMANDS: &[&[Command]] = &[COMMANDS, configs::COMMANDS, data::COMMANDS, rules::COMMANDS];

/// Runs one command and returns the exit status, as [`crate::ctl::run`] does.
pub fn run_command(words: &[String], node: &ControlledNode, out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    crate::ctl::run_with(FURTHER_COMMANDS, words, node, out, err)
}

fn status(call: &mut CommandCall<'_>) -> Outcome {
    let Broker { node, node_status, .. } = call.api.get("/api/v4/brokers/self")?;
    let status = node_status.replace("Running", "started").to_lowercase();
    let text = format!("Node {} {API_VERSION} is {status}\n", erlang_atom(&node));
    call.print(&json!({"node": node, "node_status": node_status, "version": API_VERSION}), text)
}

fn broker(call: &mut CommandCall<'_>) -> Outcome {
    let Broker { node, sysdescr, version, .. } = call.api.get("/api/v4/brokers/self")?;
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

/// Prints a list, or a sentence if it is empty.
fn print_list<T: DeserializeOwned>(
    call: &mut CommandCall<'_>,
    path: &str,
    line: fn(&T) -> String,
    empty: &str,
) -> Outcome {
    let is_empty = Cell::new(!call.json);
    call.print_list(path, |item: &T| {
        is_empty.set(false);
        line(item)
    })?;
    if is_empty.get() { call.print(&(), empty) } else { Ok(()) }
}

fn subscription_line(subscription: &Subscription) -> String {
    let [id, topic] = [&subscription.clientid, &subscription.topic].map(|text| escape_control_characters(text));
    let [nl, rap] = [subscription.no_local, subscription.retain_as_published].map(u8::from);
    format!("{id} -> topic:{topic} qos:{} nl:{nl} rh:0 rap:{rap}\n", subscription.qos)
}

fn subscriptions_of_client(call: &mut CommandCall<'_>) -> Outcome {
    let id = Some(percent_encode(&call.arg(0))).filter(|id| !id.is_empty()).ok_or_else(Failure::not_found)?;
    let found: Vec<Subscription> = call.api.get(&format!("{SUBSCRIPTIONS}/{id}"))?;
    if found.is_empty() {
        return Err(Failure::not_found());
    }
    call.print(&found, found.iter().map(subscription_line).collect::<String>())
}

fn topics(call: &mut CommandCall<'_>) -> Outcome {
    let (topic, mut all) = (percent_encode(&call.arg(0)), Vec::<Route>::new());
    for page in 1_usize.. {
        let path = format!("topics?topic={topic}&page={page}&limit={}", Page::LIMIT_MAX);
        let mut answer: Value = call.api.v5(Method::GET, &path, None)?;
        all.extend(serde_json::from_value::<Vec<Route>>(answer["data"].take()).map_err(Failure::invalid_answer)?);
        if answer["meta"]["hasnext"] != true {
            break;
        }
    }
    let line = |route: &Route| format!("{} -> {}\n", escape_control_characters(&route.topic), route.node);
    let text = if all.is_empty() { "No topics.\n".to_owned() } else { all.iter().map(line).collect() };
    call.print(&all, text)
}

fn add_user(call: &mut CommandCall<'_>) -> Outcome {
    let body = json!({"username": call.arg(0), "password": call.arg(1), "description": call.arg(2)});
    let user: Value = call.api.v5(Method::POST, "users", Some(body))?;
    call.print(&user, "ok\n")
}

fn change_password(call: &mut CommandCall<'_>) -> Outcome {
    let (path, body) = (format!("users/{}/change_pwd", percent_encode(&call.arg(0))), json!({"new_pwd": call.arg(1)}));
    call.api.v5::<()>(Method::POST, &path, Some(body))?;
    call.print(&json!({"result": "ok"}), "ok\n")
}

/// Clears ACL caches. `{}` in the path and in the text stands for the argument.
fn clear_acl_cache(call: &mut CommandCall<'_>, path: &str, text: &str) -> Outcome {
    let path = format!("/api/v4/{}", path.replace("{}", &percent_encode(&call.arg(0))));
    let done: Done = call.api.send(Method::DELETE, &path, None).map_err(Failure::with_short_not_found)?;
    let text = text.replace("{}", &escape_control_characters(&call.arg(0)));
    call.print(&done, format!("{text} OK\n"))
}

fn listeners(call: &mut CommandCall<'_>) -> Outcome {
    let all: Vec<ListenerJson> = call.api.get("/api/v4/nodes/self/listeners")?;
    let mut text = String::new();
    for listener in &all {
        let reasons =
            listener.shutdown_count.iter().map(|(reason, count)| format!("{{{},{count}}}", erlang_atom(reason)));
        let _ = writeln!(text, "{}", short_id(&listener.identifier).unwrap_or(&listener.identifier));
        for (key, value) in [
            ("listen_on", listener.listen_on.clone()),
            ("acceptors", listener.acceptors.to_string()),
            ("proxy_protocol", listener.proxy_protocol.to_string()),
            // Scripts know this spelling of version 5.8.
            ("enbale", true.to_string()),
            ("running", listener.running.to_string()),
            ("current_conn", listener.current_conns.to_string()),
            ("max_conns", connection_limit(listener.max_conns).to_string().replace('"', "")),
            ("shutdown_count", format!("[{}]", reasons.collect::<Vec<_>>().join(","))),
        ] {
            let _ = writeln!(text, "  {key:<16}: {value}");
        }
    }
    call.print(&all, text)
}

fn change_listener(call: &mut CommandCall<'_>, verb: &str, done: &str) -> Outcome {
    let (given, prefixed) = (call.arg(0), format!("mqtt:{}", call.arg(0)));
    let identifier = if short_id(&prefixed).is_some() { &prefixed } else { &given };
    let path = format!("/api/v4/nodes/self/listeners/{}/{verb}", percent_encode(identifier));
    let listener: ListenerJson = call.api.send(Method::PUT, &path, None)?;
    call.print(&listener, format!("{done} {given} listener successfully.\n"))
}

fn retainer_info(call: &mut CommandCall<'_>) -> Outcome {
    let info: RetainerInfo = call.api.get("/api/v4/retainer")?;
    call.print(&info, format!("Number of retained messages: {}\n", info.retained))
}

fn retained_topics(call: &mut CommandCall<'_>) -> Outcome {
    let [page, limit] = [0, 1].map(|n| percent_encode(&call.arg(n)));
    let topics: Vec<String> = call.api.get(&format!("/api/v4/retainer/topics?_page={page}&_limit={limit}"))?;
    call.print(
        &topics,
        topics.iter().map(|topic| format!("{}\n", escape_control_characters(topic))).collect::<String>(),
    )
}
