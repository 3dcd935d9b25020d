//! The alarm about declared definitions that cannot run.

use node::{AlarmKind, Node};
use serde_json::json;

const PROBLEMS_MAX: usize = 100;

/// Raises the alarm, or ends it if there is no problem.
pub(super) fn report(node: &Node, problems: &[String]) {
    if problems.is_empty() {
        return node.alarms().deactivate(AlarmKind::RuleDefinitions);
    }
    let problems = &problems[..problems.len().min(PROBLEMS_MAX)];
    let message = format!("Rules or resources of the configuration cannot run: {}", problems.join("; "));
    node.alarms().update(AlarmKind::RuleDefinitions, json!({ "problems": problems }), message);
}
