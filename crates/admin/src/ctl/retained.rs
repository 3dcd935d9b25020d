//! Commands about retained messages: `retainer`.

use hyper::Method;

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::Outcome;
use super::term::escape_control_characters;
use crate::api::retained::{Deleted, RetainerInfo};

pub(super) const COMMANDS: &[Command] = command_table! {
    "retainer info" => info, "Show the count of retained messages";
    "retainer topics" => list_topics, "Show all topics of retained messages";
    "retainer clean" => clean, "Clean all retained messages";
    "retainer clean <Topic>" => clean, "Clean retained messages by the specified topic filter";
};

fn info(call: &mut CommandCall<'_>) -> Outcome {
    let info: RetainerInfo = call.api.get("/api/v4/retainer")?;
    call.print(&info, format!("retained/total: {}\n", info.retained))
}

fn list_topics(call: &mut CommandCall<'_>) -> Outcome {
    call.print_list("/api/v4/retainer/topics", |topic: &String| format!("{}\n", escape_control_characters(topic)))
}

fn clean(call: &mut CommandCall<'_>) -> Outcome {
    let path = match call.args.first() {
        Some(filter) => format!("/api/v4/retainer/topics/{}", percent_encode(filter)),
        None => "/api/v4/retainer".to_owned(),
    };
    let deleted: Deleted = call.api.send(Method::DELETE, &path, None)?;
    call.print(&deleted, format!("Cleaned {} retained messages\n", deleted.cleaned))
}
