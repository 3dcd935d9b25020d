//! The commands `rules list` and `rules show`.

use serde_json::Value;

use crate::ctl::command::{Command, command};
use crate::ctl::term::{escape_control_characters, items};

pub(in crate::v5) const COMMANDS: &[Command] = &[
    command("rules list", "List the rules")
        .get("/api/v5/rules?limit=10000")
        .part("/data")
        .columns("id name enable from description")
        .lines(list_line),
    command("rules show <RuleId>", "Show a rule").get("/api/v5/rules/{RuleId}").columns("*").lines(rule_lines),
];

fn list_line(rule: &Value) -> String {
    let [id, name, description] =
        ["id", "name", "description"].map(|name| escape_control_characters(text(&rule[name])));
    format!("Rule{{id={id}, name={name}, enabled={}, descr={description}}}\n", rule["enable"])
}

fn rule_lines(rule: &Value) -> String {
    let field = |name: &str| rule[name].as_str().map_or_else(|| rule[name].to_string(), str::to_owned);
    let parts = [
        ("Id", field("id")),
        ("Name", field("name")),
        ("Description", field("description")),
        ("Enabled", field("enable")),
        ("SQL", field("sql")),
        ("Created at", field("created_at")),
        ("Updated at", field("last_modified_at")),
        ("Actions", items(&rule["actions"]).map(action_lines).collect()),
    ];
    let indented = |text: &str| text.lines().map(escape_control_characters).collect::<Vec<_>>().join("\n  ");
    parts.map(|(title, text)| format!("{title}:\n  {}\n", indented(&text))).concat()
}

fn action_lines(action: &Value) -> String {
    match action.as_str().and_then(|id| id.split_once(':')) {
        Some((kind, name)) => format!("- Name:  {name}\n  Action Type:  {kind}\n  Type:  data-bridge\n"),
        None => {
            let args = action.get("args").map_or_else(|| "{}".to_owned(), Value::to_string);
            format!("- Name:  {}\n  Type:  function\n  Args:  {args}\n", text(&action["function"]))
        }
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
