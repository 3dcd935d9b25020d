//! The commands `rules list` and `rules show`.

use hyper::Method;
use serde_json::Value;

use crate::ctl::api_client::percent_encode;
use crate::ctl::command::CommandCall;
use crate::ctl::failure::Outcome;
use crate::ctl::term::escape_control_characters;

pub(super) fn list(call: &mut CommandCall<'_>) -> Outcome {
    let page: Value = call.api.v5(Method::GET, "rules?limit=10000", None)?;
    let line = |rule: &Value| {
        let [id, name, description] =
            ["id", "name", "description"].map(|name| escape_control_characters(text(&rule[name])));
        format!("Rule{{id={id}, name={name}, enabled={}, descr={description}}}\n", rule["enable"])
    };
    call.print(&page["data"], page["data"].as_array().into_iter().flatten().map(line).collect::<String>())
}

pub(super) fn show(call: &mut CommandCall<'_>) -> Outcome {
    let path = format!("rules/{}", percent_encode(&call.arg(0)));
    let rule: Value = call.api.v5(Method::GET, &path, None)?;
    let field = |name: &str| rule[name].as_str().map_or_else(|| rule[name].to_string(), str::to_owned);
    let parts = [
        ("Id", field("id")),
        ("Name", field("name")),
        ("Description", field("description")),
        ("Enabled", field("enable")),
        ("SQL", field("sql")),
        ("Created at", field("created_at")),
        ("Updated at", field("last_modified_at")),
        ("Actions", rule["actions"].as_array().into_iter().flatten().map(action_lines).collect()),
    ];
    let indented = |text: &str| text.lines().map(escape_control_characters).collect::<Vec<_>>().join("\n  ");
    call.print(&rule, parts.map(|(title, text)| format!("{title}:\n  {}\n", indented(&text))).concat())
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
