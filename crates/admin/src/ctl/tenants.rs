//! Commands about tenants: `tenants`.

use config::value::byte_size;
use hyper::Method;
use management::tenants::changes::TenantDeletion;
use serde_json::{Map, Value, json};

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome};
use super::options::{self, Parameter, invalid_options};
use super::term::escape_control_characters;

const TENANTS: &str = "/api/v4/tenants";

pub(super) const COMMANDS: &[Command] = command_table! {
    "tenants list" => list, "List the tenants. With --tenant NAME, commands about users, acl, banned, clients, subscriptions and retainer act inside one";
    "tenants show <Name>" => show, "Show a tenant and its limits";
    "tenants add <Name> [Options]" => add, "Add a tenant: --description TEXT --max-connections N --max-sessions N --max-publish-rate N --max-byte-rate 1MB --max-retained-bytes 1MB --max-stored-bytes 1GB --max-subscriptions N --max-queue-messages N --max-queue-bytes 1MB";
    "tenants update <Name> [Options]" => update, "Change a tenant, with the same options. The value none removes a limit";
    "tenants suspend <Name>" => |call| set_state(call, "suspend"), "Disconnect and refuse its clients and accounts, and keep its data";
    "tenants resume <Name>" => |call| set_state(call, "resume"), "End a suspension";
    "tenants delete <Name>" => |call| delete(call, "?dry_run=true"), "Count the data that a deletion would remove";
    "tenants delete <Name> --dry-run" => |call| delete(call, "?dry_run=true"), "";
    "tenants delete <Name> --yes" => |call| delete(call, ""), "Delete a tenant with all its data";
    "tenants usage" => list_usage, "List the usage of all tenants";
    "tenants usage --csv" => usage_as_csv, "The same as CSV";
    "tenants usage <Name>" => usage, "Show the usage of a tenant";
};

const OPTIONS: [Parameter; 10] = [
    Parameter::long("description", "--description"),
    Parameter::long("max_connections", "--max-connections"),
    Parameter::long("max_sessions", "--max-sessions"),
    Parameter::long("max_publish_rate", "--max-publish-rate"),
    Parameter::long("max_byte_rate", "--max-byte-rate"),
    Parameter::long("max_retained_bytes", "--max-retained-bytes"),
    Parameter::long("max_stored_bytes", "--max-stored-bytes"),
    Parameter::long("max_subscriptions", "--max-subscriptions"),
    Parameter::long("max_queue_messages", "--max-queue-messages"),
    Parameter::long("max_queue_bytes", "--max-queue-bytes"),
];

fn path(call: &CommandCall<'_>, rest: &str) -> Result<String, Failure> {
    let name = Some(call.arg(0)).filter(|name| !name.is_empty()).ok_or_else(Failure::not_found)?;
    Ok(format!("{TENANTS}/{}{rest}", percent_encode(&name)))
}

fn text(value: &Value) -> String {
    match value {
        Value::Null => "none".to_owned(),
        Value::String(text) => escape_control_characters(text),
        other => other.to_string(),
    }
}

fn fields(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

/// Returns a line for each field.
fn table(object: &Value) -> String {
    Vec::from_iter(fields(object).map(|(name, value)| format!("{name:<19}: {}\n", text(value)))).concat()
}

fn list(call: &mut CommandCall<'_>) -> Outcome {
    call.print_list(TENANTS, |row: &Value| {
        let [name, state, connections, sessions] =
            [&row["name"], &row["state"], &row["usage"]["connections"], &row["usage"]["sessions"]].map(text);
        format!("Tenant({name}, state={state}, connections={connections}, sessions={sessions})\n")
    })
}

fn show(call: &mut CommandCall<'_>) -> Outcome {
    let path = path(call, "")?;
    let tenant: Value = call.api.get(&path)?;
    let head = json!({"name": tenant["name"], "description": tenant["description"], "state": tenant["state"]});
    call.print(&tenant, table(&head) + &table(&tenant["limits"]))
}

/// Returns the body of a request with the name and the options of the command.
fn body(call: &CommandCall<'_>) -> Result<Value, Failure> {
    let (given, mut limits) = (options::parse(&call.args[1..], &[], &OPTIONS)?, Map::new());
    for (name, value) in fields(&given).filter(|(name, _)| *name != "description") {
        let value = value.as_str().unwrap_or_default();
        let (number, form) = match name.contains("byte") {
            true => (byte_size(value).ok(), "a size such as 10MB"),
            false => (value.parse::<u64>().ok(), "a whole number from 1"),
        };
        if value != "none" && number.is_none_or(|number| number == 0) {
            return Err(invalid_options(&format!("--{} needs {form}, or none", name.replace('_', "-"))));
        }
        limits.insert(name.clone(), json!(number));
    }
    Ok(json!({"name": call.arg(0), "description": given["description"], "limits": limits}))
}

fn add(call: &mut CommandCall<'_>) -> Outcome {
    let body = body(call)?;
    change(call, Method::POST, TENANTS, Some(body))
}

fn update(call: &mut CommandCall<'_>) -> Outcome {
    if call.args.len() == 1 {
        return Err(invalid_options("no option names a change"));
    }
    let (path, body) = (path(call, "")?, body(call)?);
    change(call, Method::PUT, &path, Some(body))
}

fn set_state(call: &mut CommandCall<'_>, verb: &str) -> Outcome {
    let path = path(call, &format!("/{verb}"))?;
    change(call, Method::POST, &path, None)
}

fn change(call: &mut CommandCall<'_>, method: Method, path: &str, body: Option<Value>) -> Outcome {
    let tenant: Value = call.api.send(method, path, body)?;
    call.print(&tenant, "ok\n")
}

fn delete(call: &mut CommandCall<'_>, query: &str) -> Outcome {
    let path = path(call, query)?;
    let deletion: TenantDeletion = call.api.send(Method::DELETE, &path, None)?;
    let head = match deletion {
        TenantDeletion { dry_run: true, .. } => "Nothing has been changed. --yes would delete the tenant with:",
        TenantDeletion { is_deleted: true, .. } => "Deleted the tenant with:",
        _ => "The tenant is locked out. It stays in `tenants list` until all members have removed:",
    };
    call.print(&deletion, format!("{head}\n{}", table(&json!(deletion.data))))
}

fn list_usage(call: &mut CommandCall<'_>) -> Outcome {
    call.print_list("/api/v4/tenant_usage", |row: &Value| {
        let pairs = Vec::from_iter(fields(row).map(|(name, value)| format!("{name}={}", text(value))));
        format!("Usage({})\n", pairs.join(", "))
    })
}

fn usage_as_csv(call: &mut CommandCall<'_>) -> Outcome {
    let csv = call.api.get_text("/api/v4/tenant_usage?format=csv")?;
    call.print(&json!({"csv": csv}), &csv)
}

fn usage(call: &mut CommandCall<'_>) -> Outcome {
    let path = path(call, "")?;
    let tenant: Value = call.api.get(&path)?;
    call.print(&tenant["usage"], table(&tenant["usage"]))
}
