//! Commands of the rule engine: `rules`, `rule-actions`, `resources` and `resource-types`.

use serde_json::{Value, json};

use super::buffers::{DEAD_LETTERS, SKIPPED};
use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Outcome, Refused};
use super::parameter::{Parameter, argument, option};
use super::term::{erlang_atom, erlang_binary, escape_control_characters, items, json_term, printable};

const ID: Parameter = option("id", "ID", "its id; by default a random one").short('i');
const ENABLED: Parameter = option("enabled", "true|false", "whether the rule runs").short('e');
const ON_FAILURE: Parameter =
    option("on_action_failed", "continue|stop", "the course after a failed action").short('g');
const DESCRIPTION: Parameter = option("descr", "TEXT", "a description").short('d').field("description");
const CONFIG: Parameter = option("config", "JSON", "the parameters, as an object").short('c').json();

pub(super) const COMMANDS: &[Command] = &[
    command("rules list", "List the rules with their counters")
        .get("rules?enable_paging=false")
        .columns("id enabled for metrics.matched metrics.exception actions.name description")
        .lines(rule_line)
        .run(list_rules),
    command("rules show <RuleId>", "Show a rule")
        .get("rules/{RuleId}")
        .columns(
            "id enabled description dialect rawsql metrics.matched metrics.passed metrics.exception warnings \
            | actions: id name params.$resource metrics.success metrics.failed metrics.last_error",
        )
        .lines(rule_line)
        .missing("Cannot found {RuleId}"),
    change("rules create <Sql> <Actions>", "Create a rule. Actions is a JSON array")
        .options(&[argument("Sql").field("rawsql"), argument("Actions").json(), ID, ENABLED, ON_FAILURE, DESCRIPTION])
        .post("rules")
        .text("Rule {id} created"),
    change("rules update <RuleId>", "Change a rule")
        .options(&[
            option("sql", "SQL", "the statement").short('s').field("rawsql"),
            option("actions", "JSON", "the actions, as an array").short('a').json(),
            ENABLED,
            ON_FAILURE,
            DESCRIPTION,
        ])
        .put("rules/{RuleId}")
        .text("Rule {id} updated"),
    command("rules delete <RuleId>", "Delete a rule. Its waiting records are still sent")
        .delete("rules/{RuleId}")
        .run(|call| call.run_lenient_deletion()),
    command("rules dead-letters <RuleId>", "List the records that a receiver has refused")
        .list("rules/{RuleId}/dead_letters")
        .columns(DEAD_LETTERS),
    command("rules dead-letters <RuleId> resend", "Send them again").post("rules/{RuleId}/dead_letters/resend"),
    command("rules dead-letters <RuleId> delete", "Delete them").delete("rules/{RuleId}/dead_letters"),
    command("rules dead-letters <RuleId> skip", "Turn the oldest waiting record into one")
        .post("rules/{RuleId}/dead_letters/skip")
        .text(SKIPPED),
    command("rule-actions list", "List the types of actions")
        .list("actions")
        .columns("name types title.en")
        .lines(action_line),
    command("rule-actions show <ActionId>", "Show a type of action")
        .get("actions/{ActionId}")
        .columns("name types description.en | params: key type required default description.en")
        .lines(action_line)
        .missing("Cannot found {ActionId}"),
    change("resources create <Type>", "Create a resource")
        .options(&[ID, CONFIG, DESCRIPTION])
        .post("resources")
        .text("Resource {id} created"),
    change("resources test <Type>", "Connect without creating a resource")
        .options(&[ID, CONFIG, DESCRIPTION])
        .post("resources?test=true")
        .text("Test creating resource successfully (dry-run)")
        .refusal("Test creating resource failed: {cause}"),
    command("resources list", "List the resources")
        .options(&[option("type", "TYPE", "only those of this type").short('t')])
        .get("resources?status=nodes")
        .columns("id type enabled status.is_alive description status.last_error")
        .lines(resource_line)
        .run(list_resources),
    command("resources show <ResourceId>", "Show a resource")
        .get("resources/{ResourceId}")
        .columns("*")
        .lines(resource_line)
        .missing("Cannot found {ResourceId}"),
    change("resources delete <ResourceId>", "Delete a resource that no enabled rule uses")
        .delete("resources/{ResourceId}")
        .run(|call| call.run_lenient_deletion())
        .refusal("Cannot delete resource as {cause}"),
    change(
        "resources update <ResourceId>",
        "Change a resource, also while rules use it; --config replaces all parameters",
    )
    .options(&[CONFIG, DESCRIPTION])
    .put("resources/{ResourceId}")
    .text("Resource update successfully")
    .refusal("Resource update failed: {cause}"),
    command("resource-types list", "List the types of resources")
        .list("resource_types")
        .columns("name title.en")
        .lines(type_line),
    command("resource-types show <Type>", "Show a type of resource")
        .get("resource_types/{Type}")
        .columns("name description.en | params: key type required default description.en")
        .lines(type_line)
        .missing("Cannot found {Type}"),
];

const fn change(words: &'static str, description: &'static str) -> Command {
    command(words, description).refusal("Invalid options: {cause}").cause(cause)
}

/// Two errors become Erlang terms as in 4.4, because scripts may match them.
fn cause(Refused { error, message, .. }: &Refused) -> String {
    let between = |start, end| Some(message.strip_prefix(start)?.rsplit_once(end)?.0);
    match (between("Found rules ", " depends on"), between("Rule ", " Not Found")) {
        (Some(rules), _) => format!("{{{error},{rules}}}"),
        (_, Some(id)) => format!("{{{error},{}}}", erlang_binary(id)),
        _ => escape_control_characters(message.trim_start_matches("Bad Arguments: ")),
    }
}

/// Lists the rules, the oldest first as in 4.4.
fn list_rules(call: &mut CommandCall<'_>) -> Outcome {
    let rules: Vec<Value> = call.send()?;
    call.show(&rules.into_iter().rev().collect())
}

fn list_resources(call: &mut CommandCall<'_>) -> Outcome {
    let (wanted, mut all) = (call.take("type"), call.send::<Vec<Value>>()?);
    all.retain(|resource| wanted.as_ref().is_none_or(|name| resource["type"] == *name));
    call.show(&all.into())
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
    let types = items(&action["types"]).map(printable).collect::<Vec<_>>().join(",");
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
    format!("title ='{}', description='{}'", printable(&row["title"]["en"]), printable(&row["description"]["en"]))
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
    names.iter().map(|name| format!("{name}='{}'", printable(&object[name]))).collect::<Vec<_>>().join(", ")
}
