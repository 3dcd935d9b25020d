//! Commands about ACL rules: `acl`.

use auth::Restriction;
use hyper::Method;
use serde_json::{Value, json};

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome};
use super::term::escape_control_characters;
use super::users::send_access_change;
use crate::api::acl::AclRule;
use crate::api::explain::{Explanation, JudgedClient};
use crate::rest::answer::Done;

pub(super) const COMMANDS: &[Command] = command_table! {
    "acl list" => |call| list(call, ""), "List all acls";
    "acl list clientid" => |call| list(call, "/clientid"), "List clientid acls";
    "acl list username" => |call| list(call, "/username"), "List username acls";
    "acl list _all" => |call| list(call, "/$all"), "List $all acls";
    "acl show clientid <Clientid>" => |call| show(call, "clientid"), "Lookup clientid acl detail";
    "acl show username <Username>" => |call| show(call, "username"), "Lookup username acl detail";
    "acl add clientid <Clientid> <Topic> <Action> <Access>" => |call| add(call, Some("clientid")), "Add clientid acl";
    "acl add username <Username> <Topic> <Action> <Access>" => |call| add(call, Some("username")), "Add username acl";
    "acl add _all <Topic> <Action> <Access>" => |call| add(call, None), "Add $all acl";
    "acl add clientid <Clientid> <Topic> <Action> <Access> <Only>" => |call| add(call, Some("clientid")), "The same for some messages only, such as qos0,qos1,unretained";
    "acl add username <Username> <Topic> <Action> <Access> <Only>" => |call| add(call, Some("username")), "The same for a user";
    "acl add _all <Topic> <Action> <Access> <Only>" => |call| add(call, None), "The same for everybody";
    "acl del clientid <Clientid> <Topic>" => |call| delete(call, "clientid"), "Delete clientid acl";
    "acl del username <Username> <Topic>" => |call| delete(call, "username"), "Delete username acl";
    "acl del _all <Topic>" => |call| delete(call, "$all"), "Delete $all acl";
    "acl explain <ClientId> publish <Topic> [Options]" => |call| explain(call, "publish"), "Say whether a client may publish, and why. Options: qos1,retained; for an absent client --username NAME or --anonymous, and --address IP";
    "acl explain <ClientId> subscribe <Topic> [Options]" => |call| explain(call, "subscribe"), "Say whether a client may subscribe, and why";
    "acl explain <ClientId> receive <Topic> [Options]" => |call| explain(call, "receive"), "Say whether a client may receive a message, and why";
    "acl cache-clean all" => clear_cache, "Clears acl cache on all nodes";
    "acl cache-clean node <Node>" => clear_cache_of_node, "Clears acl cache on given node";
    "acl cache-clean <ClientId>" => clear_cache_of_client, "Clears acl cache for given client";
};

fn rule_line(rule: &AclRule) -> String {
    let holder = match (&rule.clientid, &rule.username) {
        (Some(id), _) => format!("clientid = <<\"{}\">>", escape_control_characters(id)),
        (None, Some(name)) => format!("username = <<\"{}\">>", escape_control_characters(name)),
        (None, None) => "$all".to_owned(),
    };
    let action = rule.action.as_str();
    let (topic, access) = (escape_control_characters(&rule.topic), &rule.access);
    let only = if rule.only.is_unrestricted() { String::new() } else { format!(" only = {}", rule.only) };
    format!("Acl({holder} topic = <<\"{topic}\">> action = {action} access = {access}{only})\n")
}

/// Parses argument `n` as a QoS and retain restriction. Without that argument there is no restriction.
fn parse_restriction(call: &CommandCall<'_>, n: usize) -> Result<Restriction, Failure> {
    let read = call.args.get(n).map_or(Ok(Restriction::default()), |words| Restriction::from_words(words));
    read.map_err(|why| Failure::message("bad_parameter", &why, format!("Error: {why}\n")))
}

/// Lists ACL rules. `holder` is a path suffix that selects them: empty for all, `/clientid` or `/clientid/c1`.
fn list(call: &mut CommandCall<'_>, holder: &str) -> Outcome {
    call.print_list(&format!("/api/v4/acl{holder}"), rule_line)
}

fn show(call: &mut CommandCall<'_>, kind: &str) -> Outcome {
    let holder = format!("/{kind}/{}", percent_encode(&call.arg(0)));
    list(call, &holder)
}

/// Adds an ACL rule for a client id or user, whose name is the first argument. With `None` the rule is for all clients.
fn add(call: &mut CommandCall<'_>, kind: Option<&str>) -> Outcome {
    let first = usize::from(kind.is_some());
    let (action, access) = (call.arg(first + 1), call.arg(first + 2));
    if !["pub", "sub", "pubsub", "receive"].contains(&&*action) || !["allow", "deny"].contains(&&*access) {
        return Err(Failure::message("bad_parameter", "Input is illegal", "Error: Input is illegal\n"));
    }
    let mut body = json!(parse_restriction(call, first + 3)?);
    (body["topic"], body["action"], body["access"]) = (json!(call.arg(first)), json!(action), json!(access));
    if let Some(kind) = kind {
        body[kind] = Value::String(call.arg(0));
    }
    send_access_change(call, Method::POST, "/api/v4/acl", Some(body))
}

/// Removes an ACL rule. The arguments are a topic, with the name of the client id or user before it.
fn delete(call: &mut CommandCall<'_>, kind: &str) -> Outcome {
    let args: Vec<String> = call.args.iter().map(|word| percent_encode(word)).collect();
    let path = match args.as_slice() {
        [topic] => format!("/api/v4/acl/{kind}/topic/{topic}"),
        [name, topic] => format!("/api/v4/acl/{kind}/{name}/topic/{topic}"),
        _ => return Err(Failure::not_found()),
    };
    send_access_change(call, Method::DELETE, &path, None)
}

fn explain(call: &mut CommandCall<'_>, action: &str) -> Outcome {
    const LAST_OPTIONS: &str = "the last options are --username NAME or --anonymous, and --address IP";
    let (client, topic) = (percent_encode(&call.arg(0)), percent_encode(&call.arg(1)));
    let mut identity = String::new();
    if let Some(at) = call.args.iter().skip(2).position(|word| word.starts_with("--")) {
        let mut options = call.args.split_off(2 + at).into_iter();
        while let Some(option) = options.next() {
            let parameter = match option {
                "--username" => options.next().map(|name| format!("&username={}", percent_encode(name))),
                "--address" => options.next().map(|address| format!("&ip_address={}", percent_encode(address))),
                _ => (option == "--anonymous").then(|| "&anonymous=true".to_owned()),
            };
            identity += &parameter
                .ok_or_else(|| Failure::message("bad_parameter", LAST_OPTIONS, format!("Error: {LAST_OPTIONS}\n")))?;
        }
    }
    let Restriction { qos, retain } = parse_restriction(call, 2)?;
    let (qos, retain) = (qos.last().unwrap_or(&0), retain.unwrap_or(false));
    let path =
        format!("/api/v4/explain?action={action}&clientid={client}&topic={topic}&qos={qos}&retain={retain}{identity}");
    let explained: Explanation = call.api.get(&path)?;
    let mut text = format!("{}: {}\n", explained.result, escape_control_characters(&explained.reason));
    for step in &explained.steps {
        text.push_str(&format!("  {:<12}{:<8}{}\n", step.source, step.result, escape_control_characters(&step.text)));
    }
    let JudgedClient { username, ip_address, zone, has_session, .. } = &explained.client;
    let user = username.as_ref().map_or("no user name".to_owned(), |name| format!("the user name {name}"));
    let address = ip_address.as_ref().map_or("no address".to_owned(), |address| format!("the address {address}"));
    let origin = if *has_session { "Its session has" } else { "It has no session, and was judged with" };
    text += &escape_control_characters(&format!("{origin} {user}, {address} and the zone {zone}."));
    text += match ip_address {
        _ if explained.result == "unknown" => " Add --username NAME, or --anonymous.\n",
        None if !has_session => " So no rule for an address has applied: add --address IP for those.\n",
        _ => "\n",
    };
    call.print(&explained, text)
}

fn clear_cache(call: &mut CommandCall<'_>) -> Outcome {
    clear_cache_at(call, "/api/v4/acl-cache")
}

fn clear_cache_of_node(call: &mut CommandCall<'_>) -> Outcome {
    let path = format!("/api/v4/nodes/{}/acl-cache", percent_encode(&call.arg(0)));
    clear_cache_at(call, &path)
}

fn clear_cache_of_client(call: &mut CommandCall<'_>) -> Outcome {
    let path = format!("/api/v4/clients/{}/acl_cache", percent_encode(&call.arg(0)));
    clear_cache_at(call, &path)
}

fn clear_cache_at(call: &mut CommandCall<'_>, path: &str) -> Outcome {
    let done: Done = call.api.send(Method::DELETE, path, None).map_err(Failure::with_short_not_found)?;
    call.print(&done, "ACL cache drain start OK\n")
}
