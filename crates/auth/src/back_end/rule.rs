//! Rules in the JSON of EMQX 5, as plugins read them from tokens, documents and directories:
//! `{"permission": "allow", "action": "publish", "topic": "a/#", "qos": [1], "retain": false}`.

use connectors::Fault;
use model::access::Verdict;
use model::access::rules::{ClientMatcher, Conditions, Operations, Rule, Rules, Topics};
use serde_json::Value;

use super::question::Question;
use crate::restriction::Restriction;

/// Parses a list of ACL rules. The first rule that matches decides.
///
/// # Errors
/// A rule is invalid. Because that rule might deny the operation, the whole list is rejected.
pub(crate) fn parse_rules(list: &[Value]) -> Result<Rules, String> {
    list.iter().map(parse_rule).collect::<Result<_, _>>().map(Rules)
}

/// Parses the ACL rules, and returns the verdict of the first one that matches the operation.
pub(crate) fn decide(list: &[Value], question: Question<'_>) -> Result<Option<Verdict>, Fault> {
    let rules = parse_rules(list).map_err(|why| Fault::BadAnswer(format!("a rule cannot be used: {why}")))?;
    Ok(first_verdict(&rules, question))
}

pub(crate) fn first_verdict(rules: &Rules, question: Question<'_>) -> Option<Verdict> {
    let (operation, topic) = question.acl?;
    rules.first_match(&question.client.as_subject(), operation, topic).map(|(_, rule)| rule.verdict)
}

/// Reads the older form of an ACL: an object with the lists `pub`, `sub` and `all`.
pub(crate) fn from_topic_lists(lists: &Value, parse_topic: fn(&str) -> Topics) -> Rules {
    let rule = |(name, operations): (&str, Operations)| {
        let topics = lists[name].as_array()?.iter().filter_map(Value::as_str).map(parse_topic).collect();
        let conditions = Conditions::default();
        Some(Rule { verdict: Verdict::Allow, clients: ClientMatcher::All, operations, conditions, topics })
    };
    let names = [("pub", Operations::Publish), ("sub", Operations::Subscribe), ("all", Operations::Both)];
    Rules(names.into_iter().filter_map(rule).collect())
}

/// Reads the field `action`.
pub(crate) fn parse_operations(action: &Value) -> Result<Operations, String> {
    match action.as_str() {
        Some("publish") => Ok(Operations::Publish),
        Some("subscribe") => Ok(Operations::Subscribe),
        Some("all") => Ok(Operations::Both),
        _ => Err(format!("action is {action}, not publish, subscribe or all")),
    }
}

fn parse_rule(rule: &Value) -> Result<Rule, String> {
    let verdict = match rule["permission"].as_str() {
        Some("allow") => Verdict::Allow,
        Some("deny") => Verdict::Deny,
        _ => return Err(format!("permission is {}, not allow or deny", rule["permission"])),
    };
    let topics = match rule.get("topics").unwrap_or(&rule["topic"]) {
        Value::Array(list) => list,
        one => std::slice::from_ref(one),
    };
    Ok(Rule {
        verdict,
        clients: ClientMatcher::All,
        operations: parse_operations(&rule["action"])?,
        conditions: Restriction::from_json_fields(rule)?.conditions(),
        topics: topics.iter().map(parse_topic_filter).collect::<Result<_, _>>()?,
    })
}

/// Parses a rule's topic. Unsupported EMQX 5 placeholders are errors: as literal text they would disable a deny rule.
fn parse_topic_filter(topic: &Value) -> Result<Topics, String> {
    let text = topic.as_str().ok_or_else(|| format!("topic is {topic}, not a topic filter"))?;
    let topics = Topics::parse(text);
    let is_unsupported = |level: &str| level.contains("${") && !["${clientid}", "${username}"].contains(&level);
    if matches!(&topics, Topics::Filter(filter) if filter.split('/').any(is_unsupported)) {
        return Err(format!("{topic} may have ${{clientid}} and ${{username}} only, as whole levels"));
    }
    Ok(topics)
}
