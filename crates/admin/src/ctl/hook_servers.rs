//! Commands about hook servers: `exhook`.

use serde_json::Value;

use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, Outcome};
use super::term::{fill, items, pairs, printable};

pub(super) const COMMANDS: &[Command] = &[
    command("exhook server list", "List the hook servers with their hooks")
        .get("exhooks")
        .columns("*")
        .lines(server_line),
    command("exhook server enable <Name>", "Enable a hook server of the settings")
        .put("exhooks/{Name}/enable")
        .run(switch),
    command("exhook server disable <Name>", "Disable a hook server").put("exhooks/{Name}/disable").run(switch),
    command("exhook server stats", "Show the calls of each hook").get("exhooks").columns("*").lines(call_lines),
];

fn switch(call: &mut CommandCall<'_>) -> Outcome {
    let server: Value = call.send()?;
    match server["error"].as_str().filter(|_| server["active"] == false) {
        Some(why) => Err(Failure::new("not_loaded", why)
            .with_text(fill("{name} is enabled, but cannot be loaded: {error}\n", &server))),
        None => call.show(&server),
    }
}

fn server_line(server: &Value) -> String {
    let hook = |(name, topics): (&String, &Value)| match name.starts_with("message.") {
        true => {
            let topics = Vec::from_iter(items(topics).map(|topic| format!("<<{topic}>>")));
            format!("'{name}' => #{{topics => [{}]}}", topics.join(","))
        }
        false => format!("'{name}' => #{{}}"),
    };
    let hooks = Vec::from_iter(pairs(&server["hooks"]).map(hook)).join(",");
    format!("Server(name={}, hooks=#{{{hooks}}}, active={})\n", printable(&server["name"]), server["active"])
}

fn call_lines(server: &Value) -> String {
    let line = |(hook, count)| format!("{:<35}:{count}\n", format!("{}.{hook}", printable(&server["name"])));
    pairs(&server["calls"]).map(line).collect()
}
