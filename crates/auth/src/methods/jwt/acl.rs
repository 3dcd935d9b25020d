//! ACL entries in a claim of a token: lists of topics as in EMQ X 4.4, or a list of rules as in EMQX 5.

use model::access::Verdict;
use model::access::rules::{ClientMatcher, Conditions, Operations, Rule, Rules, Topics};
use serde_json::Value;

/// Parses the ACL claim of a token. An invalid claim allows nothing.
pub(crate) fn rules_from_claim(claim: &Value) -> Rules {
    if let Value::Array(list) = claim {
        return crate::back_end::rule::parse_rules(list).unwrap_or_default();
    }
    let lists = [("pub", Operations::Publish), ("sub", Operations::Subscribe), ("all", Operations::Both)];
    let rule = |(name, operations)| Some(allow_rule(operations, claim.get(name)?.as_array()?));
    Rules(lists.into_iter().filter_map(rule).collect())
}

/// Returns a rule that allows `operations` on all topics of a list.
fn allow_rule(operations: Operations, topics: &[Value]) -> Rule {
    let topics = topics.iter().filter_map(Value::as_str).map(|topic| Topics::Filter(topic.to_owned()));
    Rule {
        verdict: Verdict::Allow,
        clients: ClientMatcher::All,
        operations,
        conditions: Conditions::default(),
        topics: topics.collect(),
    }
}
