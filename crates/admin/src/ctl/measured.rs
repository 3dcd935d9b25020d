//! Commands about topic metrics: `topic-metrics`.

use super::command::{Command, command};

pub(super) const COMMANDS: &[Command] = &[
    command("topic-metrics list", "Show the topic metrics")
        .get("topic-metrics")
        .columns("topic metrics.messages.in.count metrics.messages.out.count metrics.messages.dropped.count"),
    command("topic-metrics add <Topic>", "Collect the metrics of a topic on all nodes").post("topic-metrics"),
    command("topic-metrics delete <Topic>", "Stop collecting the metrics of a topic").delete("topic-metrics/{Topic}"),
];
