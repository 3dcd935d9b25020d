//! ACL entries in a claim of a token: lists of topics as in EMQ X 4.4, or a list of rules as in EMQX 5.

use broker::access::Verdict;
use broker::access::rules::{ClientMatcher, Conditions, Operations, Rule, Rules, Topics};
use serde_json::Value;

/// Reads a claim. One that has no sense allows nothing.
pub(crate) fn rules(claim: &Value) -> Rules {
    if let Value::Array(list) = claim {
        return crate::back_end::rule::rules(list).unwrap_or_default();
    }
    let lists = [("pub", Operations::Publish), ("sub", Operations::Subscribe), ("all", Operations::Both)];
    let rule = |(name, operations)| Some(allowed(operations, claim.get(name)?.as_array()?));
    Rules(lists.into_iter().filter_map(rule).collect())
}

/// Allows all topics of a list.
fn allowed(operations: Operations, topics: &[Value]) -> Rule {
    let topics = topics.iter().filter_map(Value::as_str).map(|topic| Topics::Filter(topic.to_owned()));
    Rule {
        verdict: Verdict::Allow,
        clients: ClientMatcher::All,
        operations,
        conditions: Conditions::default(),
        topics: topics.collect(),
    }
}
