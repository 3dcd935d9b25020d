//! Commands about retained messages: `retainer`.

use super::command::{Command, command};
use super::term::printable;

pub(super) const COMMANDS: &[Command] = &[
    command("retainer info", "Show the count of retained messages").get("retainer").text("retained/total: {retained}"),
    command("retainer topics", "Show all topics of retained messages")
        .list("retainer/topics")
        .lines(|topic| printable(topic) + "\n"),
    command("retainer clean", "Clean all retained messages")
        .delete("retainer")
        .text("Cleaned {cleaned} retained messages"),
    command("retainer clean <Topic>", "Clean retained messages by the specified topic filter")
        .delete("retainer/topics/{Topic}")
        .text("Cleaned {cleaned} retained messages"),
];
