//! Commands about topic metrics: `topic-metrics`.

use hyper::Method;
use serde_json::{Value, json};

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::Outcome;
use super::term::escape_control_characters;
use crate::rest::answer::Done;

pub(super) const COMMANDS: &[Command] = command_table! {
    "topic-metrics list" => list, "Show the topic metrics";
    "topic-metrics add <Topic>" => add, "Collect the metrics of a topic on all nodes";
    "topic-metrics delete <Topic>" => delete, "Stop collecting the metrics of a topic";
};

fn list(call: &mut CommandCall<'_>) -> Outcome {
    let topics: Vec<Value> = call.api.get("/api/v4/topic-metrics")?;
    let line = |topic: &Value| {
        let metric = |name: &str| {
            let metrics = &topic["metrics"];
            format!("{} ({}/s)", metrics[format!("{name}.count")], metrics[format!("{name}.rate")])
        };
        let name = escape_control_characters(topic["topic"].as_str().unwrap_or_default());
        let [received, sent, dropped] = ["messages.in", "messages.out", "messages.dropped"].map(metric);
        format!("{name}: in {received}, out {sent}, dropped {dropped}\n")
    };
    call.print(&topics, topics.iter().map(line).collect::<String>())
}

fn add(call: &mut CommandCall<'_>) -> Outcome {
    let body = json!({"topic": call.arg(0)});
    let done: Done = call.api.send(Method::POST, "/api/v4/topic-metrics", Some(body))?;
    call.print(&done, "ok\n")
}

fn delete(call: &mut CommandCall<'_>) -> Outcome {
    let path = format!("/api/v4/topic-metrics/{}", percent_encode(&call.arg(0)));
    let done: Done = call.api.send(Method::DELETE, &path, None)?;
    call.print(&done, "ok\n")
}
