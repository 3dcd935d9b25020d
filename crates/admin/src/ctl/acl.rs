//! Commands about ACL rules: `acl`.

use auth::Restriction;
use hyper::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, NOT_FOUND, Outcome};
use super::parameter::{Parameter, flag, option};
use super::term::{escape_control_characters, fill, pairs};
use crate::api::explain::{Explanation, JudgedClient};

const IDENTITY: &[Parameter] = &[
    option("username", "NAME", "the user name of an absent client"),
    flag("anonymous", "the absent client has no user name"),
    option("address", "IP", "the address of an absent client").field("ip_address"),
];

pub(super) const COMMANDS: &[Command] = &[
    list("acl list", "List all acls", "acl"),
    list("acl list clientid", "List clientid acls", "acl/clientid"),
    list("acl list username", "List username acls", "acl/username"),
    list("acl list _all", "List $all acls", "acl/$all"),
    list("acl show clientid <Clientid>", "Lookup clientid acl detail", "acl/clientid/{Clientid}"),
    list("acl show username <Username>", "Lookup username acl detail", "acl/username/{Username}"),
    add("acl add clientid <Clientid> <Topic> <Action> <Access>", "Add clientid acl"),
    add("acl add username <Username> <Topic> <Action> <Access>", "Add username acl"),
    add("acl add _all <Topic> <Action> <Access>", "Add $all acl"),
    add(
        "acl add clientid <Clientid> <Topic> <Action> <Access> <Only>",
        "The same for some messages only, such as qos0,qos1,unretained",
    ),
    add("acl add username <Username> <Topic> <Action> <Access> <Only>", "The same for a user"),
    add("acl add _all <Topic> <Action> <Access> <Only>", "The same for everybody"),
    delete("acl del clientid <Clientid> <Topic>", "Delete clientid acl", "acl/clientid/{Clientid}/topic/{Topic}"),
    delete("acl del username <Username> <Topic>", "Delete username acl", "acl/username/{Username}/topic/{Topic}"),
    delete("acl del _all <Topic>", "Delete $all acl", "acl/$all/topic/{Topic}"),
    explain(
        "acl explain <ClientId> publish <Topic> [Only]",
        "Say whether a client may publish, and why; qos1,retained or the like may follow",
    )
    .get("explain?action=publish"),
    explain("acl explain <ClientId> subscribe <Topic> [Only]", "Say whether a client may subscribe, and why")
        .get("explain?action=subscribe"),
    explain("acl explain <ClientId> receive <Topic> [Only]", "Say whether a client may receive a message, and why")
        .get("explain?action=receive"),
    delete("acl cache-clean all", "Clears acl cache on all nodes", "acl-cache").text(DRAINED),
    delete("acl cache-clean node <Node>", "Clears acl cache on given node", "nodes/{Node}/acl-cache").text(DRAINED),
    delete("acl cache-clean <ClientId>", "Clears acl cache for given client", "clients/{ClientId}/acl_cache")
        .text(DRAINED),
];

const DRAINED: &str = "ACL cache drain start OK";

const fn list(words: &'static str, description: &'static str, path: &'static str) -> Command {
    command(words, description)
        .list(path)
        .columns("username clientid all topic action access qos retain")
        .lines(rule_line)
}

const fn add(words: &'static str, description: &'static str) -> Command {
    command(words, description).post("acl").run(add_rule)
}

const fn delete(words: &'static str, description: &'static str, path: &'static str) -> Command {
    command(words, description).delete(path).missing(NOT_FOUND)
}

const fn explain(words: &'static str, description: &'static str) -> Command {
    command(words, description).options(IDENTITY).run(print_explanation)
}

fn rule_line(rule: &Value) -> String {
    let holder = match (&rule["clientid"], &rule["username"]) {
        (Value::String(_), _) => "clientid = <<\"{clientid}\">>",
        (_, Value::String(_)) => "username = <<\"{username}\">>",
        _ => "$all",
    };
    let only = Restriction::deserialize(rule).ok().filter(|only| !only.is_unrestricted());
    let only = only.map(|only| format!(" only = {only}")).unwrap_or_default();
    let rest = fill("topic = <<\"{topic}\">> action = {action} access = {access}", rule);
    format!("Acl({} {rest}{only})\n", fill(holder, rule))
}

/// Takes the argument `Only`, a QoS and retain restriction, out of the request.
fn take_restriction(call: &mut CommandCall<'_>) -> Result<Restriction, Failure> {
    let read = call.take("Only").map_or(Ok(Restriction::default()), |words| Restriction::from_words(&words));
    read.map_err(|why| Failure::new("bad_parameter", why))
}

fn add_rule(call: &mut CommandCall<'_>) -> Outcome {
    let (action, access) = (call.arg("Action"), call.arg("Access"));
    if !["pub", "sub", "pubsub", "receive"].contains(&&*action) || !["allow", "deny"].contains(&&*access) {
        return Err(Failure::new("bad_parameter", "Input is illegal"));
    }
    let (mut rule, (path, fields)) = (json!(take_restriction(call)?), call.request()?);
    fields.iter().flat_map(pairs).for_each(|(name, value)| rule[name] = value.clone());
    let done = call.api.send(Method::POST, &path, Some(rule))?;
    call.show(&done)
}

fn print_explanation(call: &mut CommandCall<'_>) -> Outcome {
    let only = take_restriction(call)?;
    let (qos, retain) = (only.qos.last().unwrap_or(&0), only.retain.unwrap_or(false));
    let explained: Explanation = call.api.get(&format!("{}&qos={qos}&retain={retain}", call.request()?.0))?;
    let mut text = format!("{}: {}\n", explained.result, escape_control_characters(&explained.reason));
    for step in &explained.steps {
        text.push_str(&format!("  {:<12}{:<8}{}\n", step.source, step.result, escape_control_characters(&step.text)));
    }
    if only.qos.len() != 1 {
        text += &format!("QoS {qos} was assumed. For another, add qos1 or the like.\n");
    }
    if only.retain.is_none() && call.command.words.contains(" publish ") {
        text += "A message that is not retained was assumed. For another, add retained.\n";
    }
    let JudgedClient { username, ip_address, zone, has_session, .. } = &explained.client;
    let user = username.as_ref().map_or("no user name".to_owned(), |name| format!("the user name {name}"));
    let address = ip_address.as_ref().map_or("no address".to_owned(), |address| format!("the address {address}"));
    let is_named = call.flag("anonymous") || ["username", "address"].iter().any(|name| call.given[name].is_string());
    let origin = match has_session {
        true if is_named => "It has a session, but was judged as asked, with",
        true => "Its session has",
        false => "It has no session, and was judged with",
    };
    text += &escape_control_characters(&format!("{origin} {user}, {address} and the zone {zone}."));
    text += match ip_address {
        _ if explained.result == "unknown" && username.is_none() && !has_session && !call.flag("anonymous") => {
            " Add --username NAME, or --anonymous.\n"
        }
        None if !has_session => " So no rule for an address has applied: add --address IP for those.\n",
        _ => "\n",
    };
    call.print(&explained, text)
}
