//! The alarm about declared definitions that cannot run.

use node::Node;
use serde_json::json;

const NAME: &str = "rule_definitions";
const PROBLEMS_MAX: usize = 100;

/// Raises the alarm, or ends it if there is no problem.
pub(super) fn report(node: &Node, problems: &[String]) {
    if problems.is_empty() {
        return node.alarms().deactivate(NAME);
    }
    let problems = &problems[..problems.len().min(PROBLEMS_MAX)];
    let message = format!("Rules or resources of the configuration cannot run: {}", problems.join("; "));
    node.alarms().update(NAME, json!({ "problems": problems }), message);
}
