//! Commands about settings: `conf`.

use config::cluster_values::{is_key, object_prefix, unknown_key_message};
use hyper::Method;
use management::settings::report::{ChangedSetting, Report, SettingEffect};
use platform::format::local_time;
use serde_json::{Map, Value, json};

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome, Refused};
use super::term::escape_control_characters;
use crate::api::settings::SourcedValue;
use crate::api::settings::changes::PastChange;
use crate::api::settings::comparison::{ClusterSettings, ComparedSetting};

pub(super) const COMMANDS: &[Command] = command_table! {
    "conf show" => show, "Show all settings with their sources";
    "conf show --cluster" => show_cluster_values, "Show the values that are set for the cluster";
    "conf show <Prefix>" => show, "Show the settings whose keys begin so";
    "conf get <Key>" => get, "Print the value that this node uses";
    "conf diff" => diff, "Show the settings in which nodes differ, or that wait for a restart";
    "conf set <Key>=<Value> [Options]" => set, "Set one or more values on all nodes; also <Key> <Value>. Option: --dry-run";
    "conf unset <Key> [Options]" => |call| unset_or_remove(call, "unset"), "Let the files count again for these keys. Option: --dry-run";
    "conf remove <Name> [Options]" => |call| unset_or_remove(call, "remove"), "Remove listener.TYPE.NAME, zone.NAME or a key on all nodes. Option: --dry-run";
    "conf reload [Options]" => reload, "Read the files of this node again. Options: --all (nodes), --dry-run";
    "conf history" => history, "List the changes of the cluster's values, the newest first";
    "conf undo [Options]" => undo, "Take back the latest change, or that with the given id. Option: --dry-run";
};

const PATH: &str = "/api/v4/settings";

fn usage_error(why: &str) -> Failure {
    Failure::message("bad_parameter", why, format!("Error: {}\n", escape_control_characters(why)))
}

/// Removes an option from the arguments, and returns whether it was there.
fn take_flag(call: &mut CommandCall<'_>, flag: &str) -> bool {
    call.args.extract_if(.., |word| *word == flag).count() > 0
}

fn set(call: &mut CommandCall<'_>) -> Outcome {
    let dry_run = take_flag(call, "--dry-run");
    let form = "write KEY VALUE or KEY=VALUE for each setting, with quotes around a value that has blanks";
    let set = parse_key_value_pairs(&call.args).ok_or_else(|| usage_error(form))?;
    // Refuse empty values: an unset shell variable must not remove a setting.
    if set.values().any(|value| value == "") {
        return Err(usage_error("a value is empty; `conf unset` and `conf remove` take a value away"));
    }
    send_and_print_report(call, Method::PUT, PATH, json!({"set": set, "dry_run": dry_run}))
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

fn unset_or_remove(call: &mut CommandCall<'_>, field: &str) -> Outcome {
    let dry_run = take_flag(call, "--dry-run");
    // Also accept a listener name as `emqx_ctl listeners` shows it, such as `mqtt:tcp:external`.
    let key = |word: &&str| {
        word.strip_prefix("mqtt:").map_or((*word).to_owned(), |rest| format!("listener.{}", rest.replacen(':', ".", 1)))
    };
    let names: Vec<String> = call.args.iter().map(key).collect();
    send_and_print_report(call, Method::PUT, PATH, json!({field: names, "dry_run": dry_run}))
}

fn reload(call: &mut CommandCall<'_>) -> Outcome {
    let dry_run = take_flag(call, "--dry-run");
    let scope = if take_flag(call, "--all") { "" } else { "nodes/self/" };
    if !call.args.is_empty() {
        return Err(usage_error("the options are --all and --dry-run"));
    }
    send_and_print_report(call, Method::POST, &format!("/api/v4/{scope}settings/reload"), json!({"dry_run": dry_run}))
}

fn undo(call: &mut CommandCall<'_>) -> Outcome {
    let dry_run = take_flag(call, "--dry-run");
    if call.args.len() > 1 {
        return Err(usage_error("name one change; the only option is --dry-run"));
    }
    let body = json!({"id": call.args.first(), "dry_run": dry_run});
    send_and_print_report(call, Method::POST, &format!("{PATH}/undo"), body)
}

pub(crate) fn send_and_print_report(call: &mut CommandCall<'_>, method: Method, path: &str, body: Value) -> Outcome {
    let report: Report = call.api.send(method, path, Some(body)).map_err(|failure| match failure {
        Failure::Refused(Refused { error, message, .. }) => Failure::message(
            &error,
            &message,
            format!("Error: {}", printable_lines(message.lines().map(str::to_owned))),
        ),
        other => other,
    })?;
    // The report itself names the nodes that did not answer, so suppress the general warning.
    call.api.silent.clear();
    let Report { id, dry_run, changes, needs_restart, warnings, nodes, away } = &report;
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
        Some(id) => format!("Changed on {nodes}. To take it back: {} conf undo {id}", call.api.own_name()),
        None if *dry_run => format!("Dry run: valid on {nodes}. Nothing has changed."),
        None if changes.is_empty() => "Nothing to change.".to_owned(),
        None => format!("Reloaded on {nodes}."),
    });
    call.print(&report, printable_lines(lines))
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
    let all: Vec<PastChange> = call.api.get(&format!("{PATH}/history"))?;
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
    call.api.get(&format!("{PATH}/cluster?prefix={}", percent_encode(&call.arg(0))))
}

fn not_found(key: &str) -> Failure {
    let why = if is_key(key) { unknown_key_message(key) } else { "no key begins so".to_owned() };
    Failure::message("not_found", &why, format!("Error: {why}\n"))
}

fn show(call: &mut CommandCall<'_>) -> Outcome {
    let all = fetch_settings(call)?.settings;
    if all.is_empty() {
        return Err(not_found(&call.arg(0)));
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

pub(crate) fn show_cluster_values(call: &mut CommandCall<'_>) -> Outcome {
    let all = fetch_settings(call)?.values;
    call.print(
        &all,
        printable_lines(all.iter().map(|(key, value)| format!("{key} = {}", display_value(&Some(value.clone()))))),
    )
}

fn get(call: &mut CommandCall<'_>) -> Outcome {
    let key = call.arg(0);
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

fn printable_lines(lines: impl IntoIterator<Item = String>) -> String {
    lines.into_iter().map(|line| escape_control_characters(&line) + "\n").collect()
}
