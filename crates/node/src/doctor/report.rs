//! The report of `cluster doctor`: one finding for each check.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The result of one check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    Ok,
    Wrong,
    /// The node works, but strangers may get in. It does not count as wrong.
    Warning,
    /// Nothing is wrong, but the cluster could do better.
    Advice,
    /// Not checked, because an earlier check failed.
    Skipped,
}

/// A row of `GET /cluster/doctor`: one check of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Finding {
    /// The examined node.
    pub node: String,
    /// `name resolution`, `port`, ….
    pub check: String,
    pub result: Verdict,
    pub found: String,
    /// The solution. Empty if nothing is wrong.
    pub advice: String,
}

/// The findings about one node.
pub(super) struct Report {
    node: String,
    pub findings: Vec<Finding>,
}

impl Report {
    pub fn new(node: &str) -> Report {
        Report { node: node.into(), findings: Vec::new() }
    }

    pub fn add_passed(&mut self, check: &str, found: impl Into<String>) {
        self.add(check, Verdict::Ok, found.into(), "");
    }

    pub fn add_failed(&mut self, check: &str, found: impl Into<String>, advice: &str) {
        self.add(check, Verdict::Wrong, found.into(), advice);
    }

    pub fn add_skipped(&mut self, checks: &[&str]) {
        for check in checks {
            self.add(check, Verdict::Skipped, "not checked, because of the above".into(), "");
        }
    }

    fn add(&mut self, check: &str, result: Verdict, found: String, advice: &str) {
        let (node, check, advice) = (self.node.clone(), check.into(), advice.into());
        self.findings.push(Finding { node, check, result, found, advice });
    }
}
