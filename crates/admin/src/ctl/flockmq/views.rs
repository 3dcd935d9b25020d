//! The fields that `flockmq` shows of the JSON document of a command. A command without a row prints its own sentences.

use crate::ctl::command::Command;

const CLUSTER: &str = "result running_nodes stopped_nodes untold_nodes dropped_records";
const USERS: &str = "username clientid tenant is_superuser is_platform created_at";
const DEAD_LETTERS: &str = "time node action error warning target payload";
const ALARMS: &str = "| alarms: node name activate_at message";
const MESSAGES: &str =
    "count bytes hasnext position | messages: msgid publish_at topic qos from_clientid size json?payload";

/// The first words of commands, and their view in the form of [`super::table::render`]. The longest match counts.
const VIEWS: &[(&str, Option<&str>)] = &[
    ("status", Some("*")),
    ("broker", Some("node node_status version uptime datetime")),
    ("broker stats", Some("*")),
    ("broker metrics", Some("*")),
    ("cluster status", Some("running_nodes stopped_nodes healthy problems")),
    ("cluster join", Some(CLUSTER)),
    ("cluster join <Node> --dry-run", None),
    ("cluster leave", Some(CLUSTER)),
    ("cluster force-leave", Some(CLUSTER)),
    ("cluster invite", None),
    ("cluster heal", Some(CLUSTER)),
    ("clients list", Some("clientid username connected node ip_address subscriptions_cnt mqueue_len connected_at")),
    ("clients show", Some("*")),
    ("clients history", Some("at event ip_address node reason")),
    ("queues show", Some(MESSAGES)),
    ("queues inflight", Some(MESSAGES)),
    ("queues list", Some("name tenant filter waiting working workers dead_letters is_full")),
    ("queues dead-letters <Name>", Some("| messages: id failed_at cause deliveries topic json?payload")),
    ("streams list", Some("name tenant filter messages bytes max_bytes max_age complete_since")),
    ("schemas list", Some("name tenant type message topic")),
    ("streams show", Some("*")),
    ("routes", Some("topic node")),
    ("topics", Some("topic node")),
    ("subscriptions list", Some("clientid topic qos node")),
    ("subscriptions show", Some("clientid topic qos node")),
    ("rebalance status", Some("*")),
    ("rebalance node-status", Some("*")),
    ("eviction status", Some("*")),
    ("banned list", Some("as who by at until reason")),
    ("users list", Some(USERS)),
    ("user list", Some(USERS)),
    ("clientid list", Some(USERS)),
    ("acl list", Some("username clientid all topic action access qos retain")),
    ("acl show", Some("username clientid topic action access qos retain")),
    ("mgmt list", Some("app_id role tenant status expired name desc")),
    ("mgmt lookup", Some("*")),
    ("tenants list", Some("name state usage.connections usage.sessions description")),
    ("tenants show", Some("*")),
    ("tenants usage", Some("name connections sessions subscriptions messages_in messages_out stored_bytes at_limit")),
    ("tenants usage --csv", None),
    ("tenants usage <Name>", Some("*")),
    ("data export", Some("node filename size")),
    ("modules list", Some("name active description")),
    ("plugins list", Some("name active description")),
    ("telemetry get data", Some("*")),
    ("exhook server list", Some("*")),
    ("exhook server stats", Some("*")),
    (
        "topic-metrics list",
        Some("topic metrics.messages.in.count metrics.messages.out.count metrics.messages.dropped.count"),
    ),
    ("rules list", Some("id enabled for metrics.matched metrics.exception actions.name description")),
    (
        "rules show",
        Some(
            "id enabled description dialect rawsql metrics.matched metrics.passed metrics.exception warnings \
        | actions: id name params.$resource metrics.success metrics.failed metrics.last_error",
        ),
    ),
    ("rules dead-letters <RuleId>", Some(DEAD_LETTERS)),
    ("rule-actions list", Some("name types title.en")),
    ("rule-actions show", Some("name types description.en | params: key type required default description.en")),
    ("resources list", Some("id type enabled status.is_alive description status.last_error")),
    ("resources show", Some("*")),
    ("resource-types list", Some("name title.en")),
    ("resource-types show", Some("name description.en | params: key type required default description.en")),
    ("listeners", Some("identifier listen_on running current_conns max_conns")),
    ("vm", Some("*")),
    ("alarms list", Some(ALARMS)),
    ("alarms history", Some("name activate_at deactivate_at message")),
    ("log handlers list", Some("id level status destination")),
    ("trace list", Some("type name level file")),
    ("traces list", Some("name type topic clientid ip_address status start_at end_at")),
    ("bridges list", Some("name status address queue.queued error")),
    ("bridges subscriptions", Some("*")),
    ("bridges show", Some("*")),
    ("bridges dead-letters <Name>", Some(DEAD_LETTERS)),
    ("buffers list", Some("name node queued oldest_ms success failed dead_letters last_error")),
    ("buffers dead-letters <Name>", Some(DEAD_LETTERS)),
];

/// The last words of commands that change something, although their first words have a view.
const CHANGES: [&str; 7] = ["resend", "delete", "skip", "clear", "start", "stop", "restart"];

pub fn of_command(command: &Command) -> Option<&'static str> {
    let matching = VIEWS.iter().filter(|(start, _)| begins_with(command, start));
    let (start, view) = matching.max_by_key(|(start, _)| start.len())?;
    view.filter(|_| !command.words[start.len()..].split(' ').any(|word| CHANGES.contains(&word)))
}

fn begins_with(command: &Command, start: &str) -> bool {
    command.words.strip_prefix(start).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_view_belongs_to_a_command_and_each_list_has_one() {
        let table = super::super::table(false);
        for (start, _) in VIEWS {
            assert!(table.iter().any(|command| begins_with(command, start)), "{start}");
        }
        let lists =
            table.iter().filter(|it| it.words.split(' ').any(|word| word == "list") && of_command(it).is_none());
        assert_eq!(Vec::from_iter(lists.map(|it| it.words)), ["sessions list [Options]"], "it prints a table itself");
    }
}
