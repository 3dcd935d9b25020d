//! Commands about modules and plugins: `modules`, `plugins`, and `telemetry`, which is a plugin in EMQ X 4.4.

use hyper::Method;
use management::plugins::handle::{ModuleChange, ModuleList};
use serde_json::{Value, json};

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome, Refused};
use super::term::escape_control_characters;
use crate::api::modules::Module;
use crate::rest::answer::Done;

pub(super) const COMMANDS: &[Command] = command_table! {
    "modules list" => list_modules, "Show loaded modules";
    "modules load <Module>" => |call| change(call, ModuleList::Modules, ModuleChange::Load), "Load module";
    "modules unload <Module>" => |call| change(call, ModuleList::Modules, ModuleChange::Unload), "Unload module";
    "modules reload <Module>" => |call| change(call, ModuleList::Modules, ModuleChange::Reload), "Reload module";
    "plugins list" => list_plugins, "Show loaded plugins";
    "plugins load <Plugin>" => |call| change(call, ModuleList::Plugins, ModuleChange::Load), "Load plugin";
    "plugins unload <Plugin>" => |call| change(call, ModuleList::Plugins, ModuleChange::Unload), "Unload plugin";
    "plugins reload <Plugin>" => |call| change(call, ModuleList::Plugins, ModuleChange::Reload), "Reload plugin";
    "telemetry enable" => |call| switch_telemetry(call, true), "";
    "telemetry disable" => |call| switch_telemetry(call, false), "Disable telemetry, which FlockMQ does not have";
    "telemetry get status" => telemetry_status, "Get telemetry status";
    "telemetry get data" => telemetry_data, "Get the data that EMQ X 4.4 would send";
};

fn list_modules(call: &mut CommandCall<'_>) -> Outcome {
    let modules: Vec<Module> = call.api.get("/api/v4/modules")?;
    let line = |module: &Module| {
        format!("Module({}, description={}, active={})\n", module.name, module.description, module.active)
    };
    call.print(&modules, modules.iter().map(line).collect::<String>())
}

fn list_plugins(call: &mut CommandCall<'_>) -> Outcome {
    let plugins: Vec<Module> = call.api.get("/api/v4/plugins")?;
    let line = |plugin: &Module| {
        format!("Plugin({}, description={}, active={})\n", plugin.name, plugin.description, plugin.active)
    };
    call.print(&plugins, plugins.iter().map(line).collect::<String>())
}

fn change(call: &mut CommandCall<'_>, list: ModuleList, change: ModuleChange) -> Outcome {
    let path = format!("/api/v4/{}/{}/{}", list.word(), percent_encode(&call.arg(0)), change.word());
    let name = escape_control_characters(&call.arg(0));
    let (noun, done, verb) = match (list, change) {
        (ModuleList::Modules, ModuleChange::Load) => ("Module", "loaded", "Load module"),
        (ModuleList::Modules, ModuleChange::Unload) => ("Module", "unloaded", "Unload module"),
        (ModuleList::Modules, ModuleChange::Reload) => ("Module", "reloaded", "Reload module"),
        (ModuleList::Plugins, ModuleChange::Load) => ("Plugin", "loaded", "Load plugin"),
        (ModuleList::Plugins, ModuleChange::Unload) => ("Plugin", "unloaded", "Unload plugin"),
        (ModuleList::Plugins, ModuleChange::Reload) => ("Plugin", "reloaded", "Reload plugin"),
    };
    match call.api.send::<Done>(Method::PUT, &path, None) {
        Ok(answer) => call.print(&answer, format!("{noun} {name} {done} successfully.\n")),
        Err(Failure::Refused(Refused { error, message, .. })) => {
            // These errors are printed as one word, as in EMQ X 4.4. Other errors need their full message.
            let is_word = ["already_started", "not_started", "not_found"].contains(&&*error);
            let why = if is_word && change != ModuleChange::Reload {
                escape_control_characters(&error)
            } else {
                escape_control_characters(&message)
            };
            Err(Failure::message(&error, &message, format!("{verb} {name} error: {why}.\n")))
        }
        Err(failure) => Err(failure),
    }
}

fn switch_telemetry(call: &mut CommandCall<'_>, enabled: bool) -> Outcome {
    let body = json!({"enabled": enabled});
    match call.api.send::<Done>(Method::PUT, "/api/v4/telemetry/status", Some(body)) {
        Ok(done) => call.print(&done, "Disable telemetry successfully\n"),
        Err(Failure::Refused(Refused { error, message, .. })) => {
            Err(Failure::message(&error, &message, format!("{message}\n")))
        }
        Err(failure) => Err(failure),
    }
}

fn telemetry_status(call: &mut CommandCall<'_>) -> Outcome {
    let status: Value = call.api.get("/api/v4/telemetry/status")?;
    call.print(&status, "Telemetry is disabled\n")
}

fn telemetry_data(call: &mut CommandCall<'_>) -> Outcome {
    let data: Value = call.api.get("/api/v4/telemetry/data")?;
    call.print(&data, format!("{data:#}\n"))
}
