//! Commands about the buffers of all nodes: `buffers`.

use super::command::{Command, command};

pub(super) const DEAD_LETTERS: &str = "time node action error warning target payload";
pub(super) const SKIPPED: &str = "Dead letters made: {count}";

pub(super) const COMMANDS: &[Command] = &[
    command("buffers list", "Show backlog, delay and last error of each action, the web hook and each bridge")
        .list("buffers")
        .columns(
            "name node queued oldest_ms success failed dropped dead_letters removed last_error_at last_error title",
        ),
    command("buffers dead-letters <Name>", "List the records that a receiver has refused")
        .list("buffers/{Name}/dead_letters")
        .columns(DEAD_LETTERS),
    command("buffers dead-letters <Name> resend", "Send all of them again")
        .post("buffers/{Name}/dead_letters/resend")
        .text("Dead letters resent: {count}"),
    command("buffers dead-letters <Name> delete", "Delete all of them")
        .delete("buffers/{Name}/dead_letters")
        .text("Dead letters deleted: {count}"),
    command("buffers dead-letters <Name> skip", "Turn the oldest waiting record into one")
        .post("buffers/{Name}/dead_letters/skip")
        .text(SKIPPED),
    command("buffers delete <Name>", "Delete the buffer of a removed bridge, web hook or RULE/ACTION")
        .delete("buffers/{Name}")
        .text("Records deleted: {count}"),
];
