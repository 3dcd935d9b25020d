//! The problems of a node: its active alarms that affect clients or data. `/ready`, `cluster status`, `cluster doctor`, the dashboard and
//! the metrics all read this one list (decisions/cluster.md#one-list-of-problems). A new condition needs an alarm and a row here.

use std::sync::Arc;

use parking_lot::RwLock;

use crate::status::Impact::{self, AtRisk, Loss, RefusesClients, RefusesMessages, Unavailable};

/// Describes an alarm that affects clients or data (a problem): its impact and its summary.
#[derive(Debug, PartialEq, Eq)]
pub struct ProblemKind {
    /// The name of the alarm, up to its first `/`.
    pub alarm: &'static str,
    pub impact: Impact,
    /// The text for `/ready`. That endpoint needs no authentication, so the text names neither clients nor nodes.
    pub summary: &'static str,
}

const fn problem_kind(alarm: &'static str, impact: Impact, summary: &'static str) -> ProblemKind {
    ProblemKind { alarm, impact, summary }
}

/// All kinds of problems, most urgent first. An alarm that is not listed, such as `high_cpu_usage`, is only a warning.
pub static ROWS: &[ProblemKind] = &[
    problem_kind("node_not_joined", Unavailable, "the node has not joined its cluster"),
    problem_kind("sessions_no_quorum", Unavailable, "persistent sessions have no quorum, or the disk is stuck"),
    problem_kind("sessions_no_copy", Unavailable, "the node has no current copy of the persistent sessions"),
    problem_kind("sessions_not_founded", Unavailable, "the replication of persistent sessions has not begun"),
    problem_kind("high_memory_usage", RefusesClients, "memory is short"),
    problem_kind("node_evacuated", RefusesClients, "the node is evacuated"),
    problem_kind("listener_closed", RefusesClients, "a listener could not open"),
    problem_kind("listener_stopped", RefusesClients, "a listener is stopped"),
    problem_kind("listener_full", RefusesClients, "a listener has reached max_connections, or the limit of open files"),
    problem_kind("sessions_memory_full", RefusesMessages, "the memory for persistent sessions is full"),
    problem_kind("sessions_disk_full", RefusesMessages, "the disk is nearly full"),
    problem_kind("disk_write_failed", RefusesMessages, "the disk cannot be written"),
    problem_kind("disk_stuck", RefusesMessages, "the disk does not answer"),
    // The node must stay ready for the sessions of the other groups.
    problem_kind("sessions_group_no_quorum", Loss, "some session groups have no quorum"),
    problem_kind("sessions_data_needed", Loss, "stopped nodes have sessions that the others need"),
    problem_kind("messages_refused", Loss, "messages are refused"),
    problem_kind("messages_dropped", Loss, "messages are dropped"),
    problem_kind("sessions_diverged", Loss, "acknowledged messages may be lost"),
    problem_kind("sessions_recovered", Loss, "acknowledged messages may be lost"),
    // The node must stay ready while a login back end is down, because only a client's login retries that back end.
    problem_kind("login_back_end_down", Loss, "a login back end does not answer"),
    problem_kind("hook_server_down", Loss, "a hook server does not answer"),
    problem_kind("buffer_dropping", Loss, "records for other systems are dropped"),
    problem_kind("buffer_high", AtRisk, "a buffer for another system is nearly full"),
    problem_kind("buffer_disk_failed", AtRisk, "a buffer for another system cannot use its disk"),
    problem_kind("sessions_queue_high", AtRisk, "the queue of a persistent session is nearly full"),
    problem_kind("sessions_not_moved", AtRisk, "sessions could not leave an evacuated node"),
    problem_kind("sessions_damaged", AtRisk, "queued messages were damaged on the disk"),
    problem_kind("sessions_alone", AtRisk, "one of two nodes goes on alone"),
    problem_kind("sessions_copy_missing", AtRisk, "a copy of the persistent sessions is missing"),
    problem_kind("sessions_not_replicated", AtRisk, "persistent sessions are not replicated"),
    problem_kind("cluster_state_damaged", AtRisk, "the node has lost its list of members"),
    problem_kind("settings_not_applied", AtRisk, "the node cannot apply settings of the cluster"),
    problem_kind("node_too_old", AtRisk, "another node runs a release that is too old"),
    problem_kind("discovery_needs_join", AtRisk, "a discovered node does not join the cluster"),
    problem_kind("node_down", AtRisk, "a member is down"),
    problem_kind("partition", AtRisk, "a member cannot be reached"),
    problem_kind("data_lane_down", AtRisk, "messages cannot reach a member"),
    problem_kind("data_lane_lag", AtRisk, "messages reach a member late"),
    problem_kind("disk_sync_failed", AtRisk, "the disk has failed to store records"),
];

/// Returns the kind of problem that an alarm reports, or `None` if the alarm is only a warning.
pub fn problem_kind_of(alarm: &str) -> Option<&'static ProblemKind> {
    // A faulty listener of the HTTP API or of a gateway is only a warning, because it does not affect MQTT clients.
    let (family, subject) = alarm.split_once('/').unwrap_or((alarm, ""));
    if family.starts_with("listener_") && !subject.is_empty() && !subject.starts_with("mqtt:") {
        return None;
    }
    ROWS.iter().find(|row| row.alarm == family)
}

/// The active problems of this node. The control thread writes the list; other threads read it without asking that thread.
#[derive(Clone, Default)]
pub struct ActiveProblems(Arc<RwLock<Vec<&'static ProblemKind>>>);

impl ActiveProblems {
    /// Recomputes the active problems from the names of all active alarms.
    pub fn set<'a>(&self, alarms: impl Iterator<Item = &'a str>) {
        let active: Vec<&ProblemKind> = alarms.filter_map(problem_kind_of).collect();
        *self.0.write() = ROWS.iter().filter(|row| active.contains(row)).collect();
    }

    /// Returns the active problems without duplicates, most urgent first.
    pub fn kinds(&self) -> Vec<&'static ProblemKind> {
        self.0.read().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_are_the_alarms_with_a_row_and_the_most_urgent_is_first() {
        assert!(ROWS.is_sorted_by_key(|row| std::cmp::Reverse(row.impact)));
        let problems = ActiveProblems::default();
        let alarms = [
            "high_cpu_usage",
            "node_down/a@h",
            "node_down/b@h",
            "sessions_no_quorum",
            "listener_closed/http:dashboard",
            "listener_closed/gateways",
            "listener_full/stomp:tcp",
            "conn_congestion/partition",
        ];
        problems.set(alarms.into_iter());
        let names: Vec<&str> = problems.kinds().iter().map(|row| row.alarm).collect();
        assert_eq!(names, ["sessions_no_quorum", "node_down"]);
    }
}
