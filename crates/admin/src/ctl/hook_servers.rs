//! Commands about hook servers: `exhook`.

use std::time::Duration;

use hyper::Method;
use integration::exhook::HookServerStatus;

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome};

/// Time limit for enabling or disabling a hook server, which includes waiting for that server.
const CHANGE_LIMIT: Duration = Duration::from_secs(30);

pub(super) const COMMANDS: &[Command] = command_table! {
    "exhook server list" => list, "List the hook servers with their hooks";
    "exhook server enable <Name>" => |call| enable_or_disable(call, "enable"), "Enable a hook server of the settings";
    "exhook server disable <Name>" => |call| enable_or_disable(call, "disable"), "Disable a hook server";
    "exhook server stats" => stats, "Show the calls of each hook";
};

fn list(call: &mut CommandCall<'_>) -> Outcome {
    print_servers(call, |server| {
        let hooks: Vec<_> = server.hooks.iter().map(|(name, topics)| hook_term(name, topics)).collect();
        format!("Server(name={}, hooks=#{{{}}}, active={})\n", server.name, hooks.join(","), server.active)
    })
}

fn stats(call: &mut CommandCall<'_>) -> Outcome {
    print_servers(call, |server| {
        let line = |(hook, count)| format!("{:<35}:{count}\n", format!("{}.{hook}", server.name));
        server.calls.iter().map(line).collect()
    })
}

fn enable_or_disable(call: &mut CommandCall<'_>, verb: &str) -> Outcome {
    let path = format!("/api/v4/exhooks/{}/{verb}", percent_encode(&call.arg(0)));
    call.api.set_change_timeout(CHANGE_LIMIT);
    let server: HookServerStatus = call.api.send(Method::PUT, &path, None)?;
    match server.error.as_ref().filter(|_| !server.active) {
        Some(why) => Err(Failure::message(
            "not_loaded",
            why,
            format!("{} is enabled, but cannot be loaded: {why}\n", server.name),
        )),
        None => call.print(&server, "ok\n"),
    }
}

fn print_servers(call: &mut CommandCall<'_>, lines: fn(&HookServerStatus) -> String) -> Outcome {
    let servers: Vec<HookServerStatus> = call.api.get("/api/v4/exhooks")?;
    call.print(&servers, servers.iter().map(lines).collect::<String>())
}

fn hook_term(name: &str, topics: &[String]) -> String {
    if !name.starts_with("message.") {
        return format!("'{name}' => #{{}}");
    }
    let topics: Vec<_> = topics.iter().map(|topic| format!("<<{topic:?}>>")).collect();
    format!("'{name}' => #{{topics => [{}]}}", topics.join(","))
}
