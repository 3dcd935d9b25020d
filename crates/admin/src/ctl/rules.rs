//! Commands of the rule engine: `rules`, `rule-actions`, `resources` and `resource-types`.

use hyper::Method;
use platform::format::local_time;
use serde_json::{Value, json};

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome, Refused};
use super::options::{Parameter, parse};
use super::term::{erlang_atom, erlang_binary, escape_control_characters, json_term};

pub(super) const COMMANDS: &[Command] = command_table! {
    "rules list" => list_rules, "List the rules with their counters";
    "rules show <RuleId>" => |call| show(call, "rules", rule_line), "Show a rule";
    "rules create <Sql> <Actions> [Options]" => create_rule, "Create a rule. Actions is a JSON array. Options: -i Id, -e true or false (enabled), -g continue or stop (after a failed action), -d Description";
    "rules update <RuleId> [Options]" => update_rule, "Change a rule. Options: -s Sql, -a Actions, -e, -g, -d";
    "rules delete <RuleId>" => |call| change_rule(call, Method::DELETE, ""), "Delete a rule and the records in its buffers";
    "rules dead-letters <RuleId>" => list_dead_letters, "List the records that a receiver has refused";
    "rules dead-letters <RuleId> resend" => |call| change_rule(call, Method::POST, "/dead_letters/resend"), "Send them again";
    "rules dead-letters <RuleId> delete" => |call| change_rule(call, Method::DELETE, "/dead_letters"), "Delete them";
    "rules dead-letters <RuleId> skip" => |call| super::buffers::skip_oldest_record(call, item_path("rules", &call.arg(0)) + "/dead_letters"), "Turn the oldest waiting record into one";
    "rule-actions list" => |call| list(call, "actions", action_line), "List the types of actions";
    "rule-actions show <ActionId>" => |call| show(call, "actions", action_line), "Show a type of action";
    "resources create <Type> [Options]" => create_resource, "Create a resource. Options: -i Id, -c Config (a JSON object), -d Description";
    "resources test <Type> [Options]" => test_resource, "Connect without creating a resource. Options: -c Config";
    "resources list [Options]" => list_resources, "List the resources. Options: -t Type";
    "resources show <ResourceId>" => |call| show(call, "resources", resource_line), "Show a resource";
    "resources delete <ResourceId>" => delete_resource, "Delete a resource that no enabled rule uses";
    "resources update <ResourceId> [Options]" => update_resource, "Change a resource, also while rules use it. Options: -c Config, -d Description";
    "resource-types list" => |call| list(call, "resource_types", type_line), "List the types of resources";
    "resource-types show <Type>" => |call| show(call, "resource_types", type_line), "Show a type of resource";
};

const ID: Parameter = Parameter::text("id", "-i", "--id");
const SQL: Parameter = Parameter::text("rawsql", "-s", "--sql");
const ACTIONS: Parameter = Parameter::text("actions", "-a", "--actions").json();
const ENABLED: Parameter = Parameter::text("enabled", "-e", "--enabled");
const ON_FAILURE: Parameter = Parameter::text("on_action_failed", "-g", "--on_action_failed");
const DESCRIPTION: Parameter = Parameter::text("description", "-d", "--descr");
const TYPE: Parameter = Parameter::text("type", "-t", "--type");
const CONFIG: Parameter = Parameter::text("config", "-c", "--config").json();

const INVALID: &str = "Invalid options: ";

/// Lists the rules, the oldest first as in 4.4.
fn list_rules(call: &mut CommandCall<'_>) -> Outcome {
    let mut rules: Vec<Value> = call.api.get("/api/v4/rules?enable_paging=false")?;
    rules.reverse();
    call.print(&rules, rules.iter().map(rule_line).collect::<String>())
}

fn list(call: &mut CommandCall<'_>, collection: &str, line: fn(&Value) -> String) -> Outcome {
    call.print_list(&format!("/api/v4/{collection}"), line)
}

fn show(call: &mut CommandCall<'_>, collection: &str, line: fn(&Value) -> String) -> Outcome {
    let id = call.arg(0);
    match call.api.get(&item_path(collection, &id)) {
        Ok(item) => call.print(&item, line(&item)),
        Err(Failure::Refused(Refused { error, message, .. })) if error == "not_found" => {
            Err(Failure::message(&error, &message, format!("Cannot found {}\n", escape_control_characters(&id))))
        }
        Err(other) => Err(other),
    }
}

fn create_rule(call: &mut CommandCall<'_>) -> Outcome {
    let body = parse(&call.args, &[SQL, ACTIONS], &[ID, ENABLED, ON_FAILURE, DESCRIPTION])?;
    let rule = call.api.send(Method::POST, "/api/v4/rules", Some(body)).map_err(refusal_formatter(INVALID))?;
    print_saved(call, "Rule", &rule, "created")
}

fn update_rule(call: &mut CommandCall<'_>) -> Outcome {
    let body = parse(&call.args, &[ID], &[SQL, ACTIONS, ENABLED, ON_FAILURE, DESCRIPTION])?;
    let path = item_path("rules", body["id"].as_str().unwrap_or_default());
    let rule = call.api.send(Method::PUT, &path, Some(body)).map_err(refusal_formatter(INVALID))?;
    print_saved(call, "Rule", &rule, "updated")
}

/// Prints the id of a saved rule or resource. Scripts read it from stdout, so the warnings go to stderr.
fn print_saved(call: &mut CommandCall<'_>, kind: &str, saved: &Value, verb: &str) -> Outcome {
    if !call.json {
        items(&saved["warnings"])
            .try_for_each(|warning| writeln!(call.err, "Warning: {}", printable_value(warning)))?;
    }
    call.print(saved, format!("{kind} {} {verb}\n", printable_value(&saved["id"])))
}

fn change_rule(call: &mut CommandCall<'_>, method: Method, part: &str) -> Outcome {
    let done: Value = call.api.send(method, &(item_path("rules", &call.arg(0)) + part), None)?;
    call.print(&done, format!("ok\n{}", super::buffers::resend_warning(&done)))
}

fn list_dead_letters(call: &mut CommandCall<'_>) -> Outcome {
    call.print_list(&(item_path("rules", &call.arg(0)) + "/dead_letters"), dead_letter_line)
}

pub(super) fn dead_letter_line(letter: &Value) -> String {
    let time = local_time(letter["time"].as_u64().unwrap_or_default());
    let mut names = vec!["node", "action", "error", "target", "payload", "warning"];
    names.retain(|name| !letter[name].is_null());
    format!("dead_letter(time='{time}', {})\n", quoted_fields(letter, &names))
}

fn create_resource(call: &mut CommandCall<'_>) -> Outcome {
    let body = parse(&call.args, &[TYPE], &[ID, CONFIG, DESCRIPTION])?;
    let made: Value =
        call.api.send(Method::POST, "/api/v4/resources", Some(body)).map_err(refusal_formatter(INVALID))?;
    print_saved(call, "Resource", &made, "created")
}

fn test_resource(call: &mut CommandCall<'_>) -> Outcome {
    let body = parse(&call.args, &[TYPE], &[ID, CONFIG, DESCRIPTION])?;
    let done = call.api.send::<Value>(Method::POST, "/api/v4/resources?test=true", Some(body));
    let done = done.map_err(refusal_formatter("Test creating resource failed: "))?;
    call.print(&done, "Test creating resource successfully (dry-run)\n")
}

fn list_resources(call: &mut CommandCall<'_>) -> Outcome {
    let wanted = parse(&call.args, &[], &[TYPE])?;
    let mut all: Vec<Value> = call.api.get("/api/v4/resources?status=nodes")?;
    all.retain(|resource| wanted.get("type").is_none_or(|name| *name == resource["type"]));
    call.print(&all, all.iter().map(resource_line).collect::<String>())
}

fn update_resource(call: &mut CommandCall<'_>) -> Outcome {
    let body = parse(&call.args, &[ID], &[CONFIG, DESCRIPTION])?;
    let path = item_path("resources", body["id"].as_str().unwrap_or_default());
    let done: Value =
        call.api.send(Method::PUT, &path, Some(body)).map_err(refusal_formatter("Resource update failed: "))?;
    call.print(&done, "Resource update successfully\n")
}

fn delete_resource(call: &mut CommandCall<'_>) -> Outcome {
    let done = call.api.send::<Value>(Method::DELETE, &item_path("resources", &call.arg(0)), None);
    call.print(&done.map_err(refusal_formatter("Cannot delete resource as "))?, "ok\n")
}

fn item_path(collection: &str, id: &str) -> String {
    format!("/api/v4/{collection}/{}", percent_encode(id))
}

/// Returns a function that formats an API error. Two errors become Erlang terms as in 4.4, because scripts may match them.
fn refusal_formatter(prefix: &str) -> impl Fn(Failure) -> Failure {
    move |failure| {
        let Failure::Refused(Refused { error, message, .. }) = failure else { return failure };
        let between = |start, end| Some(message.strip_prefix(start)?.rsplit_once(end)?.0);
        let cause = match (between("Found rules ", " depends on"), between("Rule ", " Not Found")) {
            (Some(rules), _) => format!("{{{error},{rules}}}"),
            (_, Some(id)) => format!("{{{error},{}}}", erlang_binary(id)),
            _ => escape_control_characters(message.trim_start_matches("Bad Arguments: ")),
        };
        Failure::message(&error, &message, format!("{prefix}{cause}\n"))
    }
}

fn rule_line(rule: &Value) -> String {
    let counters =
        ["exception", "failed", "matched", "no_result", "node", "passed", "speed", "speed_last5m", "speed_max"];
    format!(
        "rule({}, for='{}', {}, actions={}, {}, metrics={}, {})\n",
        quoted_fields(rule, &["id"]),
        json_term(&rule["for"]),
        quoted_fields(rule, &["rawsql"]),
        erlang_binary(&actions_json(&rule["actions"])),
        quoted_fields(rule, &["on_action_failed"]),
        node_rows_term(&rule["metrics"], &counters),
        quoted_fields(rule, &["enabled", "description"]),
    )
}

/// Formats actions as JSON. As in 4.4, the keys are in descending order, and the fallbacks are a string that holds JSON.
fn actions_json(actions: &Value) -> String {
    let action = |action: &Value| {
        let mut params: Vec<_> = action["params"].as_object().cloned().into_iter().flatten().collect();
        params.sort_by(|a, b| b.0.cmp(&a.0));
        let counters =
            |of: &Value| Value::from_iter(["taken", "success", "node", "failed"].map(|name| (name, of[name].clone())));
        json!({
            "params": Value::from_iter(params),
            "name": action["name"],
            "metrics": items(&action["metrics"]).map(counters).collect::<Value>(),
            "id": action["id"],
            "fallbacks": actions_json(&action["fallbacks"]),
        })
    };
    items(actions).map(action).collect::<Value>().to_string()
}

fn resource_line(resource: &Value) -> String {
    let (config, status) = (json_term(&resource["config"]), node_rows_term(&resource["status"], &["is_alive", "node"]));
    let (names, description) = (quoted_fields(resource, &["id", "type"]), quoted_fields(resource, &["description"]));
    format!("resource({names}, config={config}, status={status}, {description})\n")
}

fn action_line(action: &Value) -> String {
    let types = items(&action["types"]).map(printable_value).collect::<Vec<_>>().join(",");
    format!(
        "action({}, types=[{types}], {})\n",
        quoted_fields(action, &["name", "app", "for"]),
        title_and_description(action)
    )
}

fn type_line(row: &Value) -> String {
    format!("resource_type({}, {})\n", quoted_fields(row, &["name", "provider"]), title_and_description(row))
}

fn title_and_description(row: &Value) -> String {
    format!(
        "title ='{}', description='{}'",
        printable_value(&row["title"]["en"]),
        printable_value(&row["description"]["en"])
    )
}

/// Formats the fields `names` of each node's row as an Erlang map with atom keys.
fn node_rows_term(rows: &Value, names: &[&str]) -> String {
    let map = |row: &Value| {
        let pair = |name: &&str| {
            format!("{name} => {}", row[name].as_str().map_or_else(|| row[name].to_string(), erlang_atom))
        };
        format!("#{{{}}}", names.iter().map(pair).collect::<Vec<_>>().join(","))
    };
    format!("[{}]", items(rows).map(map).collect::<Vec<_>>().join(","))
}

/// Formats the fields `names` of an object as `a='1', b='2'`.
fn quoted_fields(object: &Value, names: &[&str]) -> String {
    names.iter().map(|name| format!("{name}='{}'", printable_value(&object[name]))).collect::<Vec<_>>().join(", ")
}

fn printable_value(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), escape_control_characters)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
