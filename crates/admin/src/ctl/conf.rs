//! Commands about settings: `conf`.

use config::cluster_values::{is_key, object_prefix, unknown_key_message};
use hyper::Method;
use management::settings::report::{ChangedSetting, Report, SettingEffect};
use platform::format::local_time;
use serde_json::{Map, Value, json};

use super::api_client::percent_encode;
use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, Outcome};
use super::parameter::{Parameter, argument, flag};
use super::term::{items, printable_lines};
use crate::api::settings::SourcedValue;
use crate::api::settings::changes::PastChange;
use crate::api::settings::comparison::{ClusterSettings, ComparedSetting};

const DRY_RUN: Parameter = flag("dry-run", "check the change on all nodes, and store nothing");

pub(super) const COMMANDS: &[Command] = &[
    command("conf show", "Show all settings with their sources").get("settings/cluster").run(show),
    command("conf show --cluster", "Show the values that are set for the cluster")
        .get("settings/cluster")
        .run(show_cluster_values),
    command("conf show <Key>", "Show the settings whose keys begin so").get("settings/cluster").run(show),
    command("conf get <Key>", "Print the value that this node uses").get("settings/cluster").run(get),
    command("conf diff", "Show the settings in which nodes differ, or that wait for a restart")
        .get("settings/cluster")
        .run(diff),
    change("conf set <Key=Value>...", "Set one or more values on all nodes").put("settings").run(set),
    change("conf set <Key> <Value>", "Set one value, which may begin with a hyphen").put("settings").run(set),
    change("conf unset <Key>...", "Let the files count again for these keys")
        .options(&[argument("Key").field("unset").read(key), DRY_RUN])
        .put("settings"),
    change("conf remove <Name>...", "Remove listener.TYPE.NAME, zone.NAME or a key on all nodes")
        .options(&[argument("Name").field("remove").read(key), DRY_RUN])
        .put("settings"),
    change("conf reload", "Read the files of this node again").post("nodes/self/settings/reload"),
    change("conf reload --all", "Read the files of all nodes again").post("settings/reload"),
    command("conf history", "List the changes of the cluster's values, the newest first")
        .get("settings/history")
        .run(history),
    change("conf undo [Id]", "Take back the latest change; the id of another one may follow").post("settings/undo"),
];

/// Begins the row of a change, whose answer is a report. Its refusal has a line for each problem.
pub(crate) const fn change(words: &'static str, description: &'static str) -> Command {
    command(words, description)
        .options(&[DRY_RUN])
        .cause(|refused| printable_lines(refused.message.lines()).trim_end().to_owned())
        .run(|call| call.send().and_then(|report| print_report(call, &report)))
}

/// Also accepts the name of a listener as the command `listeners` shows it, such as `mqtt:tcp:external`.
fn key(word: &str) -> Result<Value, String> {
    Ok(word
        .strip_prefix("mqtt:")
        .map_or(word.to_owned(), |rest| format!("listener.{}", rest.replacen(':', ".", 1)))
        .into())
}

fn set(call: &mut CommandCall<'_>) -> Outcome {
    let words = items(&call.given["Key=Value"]).chain([&call.given["Key"], &call.given["Value"]]);
    let form = "write KEY VALUE or KEY=VALUE for each setting, with quotes around a value that has blanks";
    let set = parse_key_value_pairs(&Vec::from_iter(words.filter_map(Value::as_str)));
    let set = set.ok_or_else(|| Failure::new("bad_parameter", form))?;
    // Refuse empty values: an unset shell variable must not remove a setting.
    if set.values().any(|value| value == "") {
        return Err(Failure::new(
            "bad_parameter",
            "a value is empty; `conf unset` and `conf remove` take a value away",
        ));
    }
    set.iter()
        .try_for_each(|(key, value)| super::secrets::check_value(call, key, value.as_str().unwrap_or_default()))?;
    let body = json!({"set": set, "dry_run": call.flag("dry-run")});
    let report = call.api.send(Method::PUT, &call.request()?.0, Some(body))?;
    print_report(call, &report)
}

/// Parses `KEY=VALUE` pairs, or one `KEY VALUE`. Several `KEY VALUE` are refused: half a password could become a key.
fn parse_key_value_pairs(mut words: &[&str]) -> Option<Map<String, Value>> {
    let mut all = Map::new();
    loop {
        let (key, value, rest) = match words {
            [key, "=", value, rest @ ..] => (*key, *value, rest),
            [key, value] if all.is_empty() && !key.contains('=') && *value != "=" && !value.starts_with("--") => {
                (*key, *value, &[][..])
            }
            [pair, rest @ ..] => pair.split_once('=').map(|(key, value)| (key, value, rest))?,
            [] => return (!all.is_empty()).then_some(all),
        };
        all.insert(key.trim().to_owned(), value.trim().into());
        words = rest;
    }
}

fn print_report(call: &mut CommandCall<'_>, report: &Report) -> Outcome {
    // The report itself names the nodes that did not answer, so suppress the general warning.
    call.api.silent.clear();
    let Report { id, dry_run, changes, needs_restart, warnings, nodes, away, .. } = report;
    let mut lines: Vec<String> = changes.iter().map(|change| change_line(change, nodes)).collect();
    lines.extend(warnings.iter().map(|line| format!("WARNING: {line}")));
    if !needs_restart.is_empty() {
        lines.push(format!("A restart is needed for: {}", Vec::from_iter(needs_restart.iter().cloned()).join(", ")));
    }
    if !away.is_empty() {
        let later = if id.is_some() { " They get the change when they are back." } else { "" };
        lines.push(format!("Nodes that are away: {}.{later}", away.join(", ")));
    }
    let nodes = nodes.join(", ");
    lines.push(match id {
        Some(id) => format!("Changed on {nodes}. To take it back: {} conf undo {id}", call.program.name()),
        None if *dry_run => format!("Dry run: valid on {nodes}. Nothing has changed."),
        None if changes.is_empty() => "Nothing to change.".to_owned(),
        None => format!("Reloaded on {nodes}."),
    });
    call.print(report, printable_lines(lines))
}

fn change_line(change: &ChangedSetting, all_nodes: &[String]) -> String {
    let effect = match (change.effect, change.by.as_deref().unwrap_or_default()) {
        // Opening, moving or closing a listener takes effect at once, so it needs no remark.
        (SettingEffect::Live, _) if object_prefix(&change.name) == Some(change.name.as_str()) => String::new(),
        (SettingEffect::Live, _) if change.applies == "new_connections" => " (for new connections)".to_owned(),
        (SettingEffect::Live, _) if change.applies.starts_with("unless") => {
            " (for some clients when they reconnect)".to_owned()
        }
        (SettingEffect::Live, _) => String::new(),
        (SettingEffect::Restart, _) => " (after a restart)".to_owned(),
        (SettingEffect::None, _) => " (no effect)".to_owned(),
        (SettingEffect::Shadowed, "cluster") => {
            " (NOT IN EFFECT: the value of the cluster wins until `conf unset`)".to_owned()
        }
        (SettingEffect::Shadowed, variable) => format!(" (NOT IN EFFECT: the variable {variable} wins)"),
    };
    let nodes = if change.nodes == all_nodes { String::new() } else { format!(" on {}", change.nodes.join(", ")) };
    format!("{}: {} -> {}{effect}{nodes}", change.name, display_value(&change.old), display_value(&change.new))
}

fn history(call: &mut CommandCall<'_>) -> Outcome {
    let all: Vec<PastChange> = call.send()?;
    let mut lines = Vec::new();
    for PastChange { id, at, node, account, undoes, is_undone, changes } in &all {
        let undoes = undoes.as_ref().map(|id| format!(", undoes {id}")).unwrap_or_default();
        let undone = if *is_undone { ", undone" } else { "" };
        lines.push(format!("{id} {} by {account} on {node}{undoes}{undone}", local_time(*at)));
        lines.extend(
            changes.iter().map(|it| format!("  {}: {} -> {}", it.name, display_value(&it.old), display_value(&it.new))),
        );
    }
    call.print(&all, printable_lines(lines))
}

/// Returns the settings whose keys begin with the argument.
fn fetch_settings(call: &mut CommandCall<'_>) -> Result<ClusterSettings, Failure> {
    call.api.get(&format!("/api/v4/settings/cluster?prefix={}", percent_encode(&call.arg("Key"))))
}

fn not_found(key: &str) -> Failure {
    let why = if is_key(key) { unknown_key_message(key) } else { "no key begins so".to_owned() };
    Failure::new("not_found", why)
}

fn show(call: &mut CommandCall<'_>) -> Outcome {
    let all = fetch_settings(call)?.settings;
    if all.is_empty() {
        return Err(not_found(&call.arg("Key")));
    }
    call.print(&all, printable_lines(all.iter().flat_map(setting_lines)))
}

fn diff(call: &mut CommandCall<'_>) -> Outcome {
    let mut all = fetch_settings(call)?.settings;
    all.retain(|ComparedSetting { setting, agree, nodes }| {
        let waits = setting.after_restart.is_some() || nodes.iter().any(|its| its.after_restart.is_some());
        waits || (!agree && setting.name != "node.name")
    });
    let none = all.is_empty().then(|| "The nodes agree, and nothing waits for a restart.".to_owned());
    call.print(&all, printable_lines(all.iter().flat_map(setting_lines).chain(none)))
}

fn show_cluster_values(call: &mut CommandCall<'_>) -> Outcome {
    let all = fetch_settings(call)?.values;
    call.print(
        &all,
        printable_lines(all.iter().map(|(key, value)| format!("{key} = {}", display_value(&Some(value.clone()))))),
    )
}

fn get(call: &mut CommandCall<'_>) -> Outcome {
    let key = call.arg("Key");
    let found =
        fetch_settings(call)?.settings.into_iter().find(|it| it.setting.name == key).ok_or_else(|| not_found(&key))?;
    call.print(&found, printable_lines(found.setting.value.clone()))
}

fn setting_lines(ComparedSetting { setting, agree, nodes }: &ComparedSetting) -> Vec<String> {
    let other = |how: &str, it: &SourcedValue| format!("; {how} {} of {}", display_value(&it.value), it.source);
    let later = |it: &Option<SourcedValue>| it.as_ref().map(|it| other("after a restart", it)).unwrap_or_default();
    let mut line = format!(
        "{} = {}  # {}{}",
        setting.name,
        display_value(&setting.value),
        setting.source,
        later(&setting.after_restart)
    );
    line.extend(setting.shadowed.iter().map(|it| other("hides", it)));
    line.extend((!setting.has_effect).then_some("; no effect"));
    line.extend((!agree).then_some("; THE NODES DIFFER"));
    let of_nodes = nodes
        .iter()
        .map(|it| format!("  {}: {}  # {}{}", it.node, display_value(&it.value), it.source, later(&it.after_restart)));
    std::iter::once(line).chain(of_nodes).collect()
}

fn display_value(value: &Option<String>) -> &str {
    match value.as_deref() {
        None => "(not set)",
        Some("") => "(removed)",
        Some(text) => text,
    }
}
