//! The problems of a node: its active alarms that affect clients or data. `/ready`, `cluster status`, `cluster doctor`, the dashboard and
//! the metrics all read this one list (decisions/cluster.md#one-list-of-problems). An alarm is a problem if its row in `kinds.rs` has an impact.

use std::sync::Arc;

use parking_lot::RwLock;

pub use crate::alarms::kinds::{ProblemKind, ROWS};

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
