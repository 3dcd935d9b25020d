//! Commands about tenants: `tenants`.

use serde_json::{Value, json};

use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Outcome, invalid_options};
use super::parameter::{Parameter, flag, option};
use super::table;

const OPTIONS: &[Parameter] = &[
    option("description", "TEXT", "a description"),
    option("max-connections", "N", "connections").field("limits.max_connections").read(count),
    option("max-sessions", "N", "sessions").field("limits.max_sessions").read(count),
    option("max-publish-rate", "N", "published messages in a second").field("limits.max_publish_rate").read(count),
    option("max-byte-rate", "SIZE", "published bytes in a second").field("limits.max_byte_rate").read(size),
    option("max-retained-bytes", "SIZE", "retained messages").field("limits.max_retained_bytes").read(size),
    option("max-stored-bytes", "SIZE", "stored messages").field("limits.max_stored_bytes").read(size),
    option("max-subscriptions", "N", "subscriptions").field("limits.max_subscriptions").read(count),
    option("max-queue-messages", "N", "messages in one queue").field("limits.max_queue_messages").read(count),
    option("max-queue-bytes", "SIZE", "the size of one queue").field("limits.max_queue_bytes").read(size),
];

pub(super) const COMMANDS: &[Command] = &[
    command("tenants list", "List the tenants. With --tenant NAME, commands about users, acl, banned, clients, subscriptions and retainer act inside one")
        .list("tenants")
        .columns("name state usage.connections usage.sessions description"),
    command("tenants show <Name>", "Show a tenant and its limits").get("tenants/{Name}").columns("*"),
    command("tenants add <Name>", "Add a tenant with these limits").options(OPTIONS).post("tenants"),
    command("tenants update <Name>", "Change a tenant. The value none removes a limit").options(OPTIONS).put("tenants/{Name}").run(update),
    command("tenants suspend <Name>", "Disconnect and refuse its clients and accounts, and keep its data").post("tenants/{Name}/suspend"),
    command("tenants resume <Name>", "End a suspension").post("tenants/{Name}/resume"),
    command("tenants delete <Name>", "Count the data of a tenant; with --yes, delete the tenant with all its data")
        .options(&[flag("dry-run", "only count, also with --yes")])
        .delete("tenants/{Name}")
        .run(delete),
    command("tenants usage", "List the usage of all tenants")
        .list("tenant_usage")
        .columns("name connections sessions subscriptions messages_in messages_out stored_bytes at_limit"),
    command("tenants usage --csv", "The same as CSV").get("tenant_usage?format=csv").run(usage_as_csv),
    command("tenants usage <Name>", "Show the usage of a tenant").get("tenants/{Name}").part("/usage").columns("*"),
];

fn count(text: &str) -> Result<Value, String> {
    limit(text, |text| text.parse().map_err(|_| "it must be a whole number from 1, or none".to_owned()))
}

fn size(text: &str) -> Result<Value, String> {
    limit(text, config::human::size)
}

fn limit(text: &str, read: fn(&str) -> Result<u64, String>) -> Result<Value, String> {
    if text == "none" { Ok(Value::Null) } else { read(text).map(Value::from) }
}

fn update(call: &mut CommandCall<'_>) -> Outcome {
    if call.request()?.1 == Some(json!({})) {
        Err(invalid_options("no option names a change"))
    } else {
        call.run_request()
    }
}

fn delete(call: &mut CommandCall<'_>) -> Outcome {
    if !call.api.has_consent {
        call.given["dry-run"] = true.into();
    }
    let deletion: Value = call.send()?;
    let head = match (deletion["dry_run"] == true, deletion["is_deleted"] == true) {
        (true, _) => "Nothing has been changed. --yes would delete the tenant with:",
        (_, true) => "Deleted the tenant with:",
        _ => "The tenant is locked out. It stays in `tenants list` until all members have removed:",
    };
    let counts = deletion.as_object().into_iter().flatten().filter(|(_, value)| value.is_number());
    let counts = counts.map(|(name, count)| (name.as_str(), count.clone())).collect();
    call.print(&deletion, format!("{head}\n{}", table::render(&counts, "*")))
}

fn usage_as_csv(call: &mut CommandCall<'_>) -> Outcome {
    let csv = call.api.get_text(&call.request()?.0)?;
    call.print(&json!({"csv": csv}), &csv)
}
