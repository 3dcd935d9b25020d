//! The JSON of named sources: the fields of a login, ACL rules as objects, and objects in their settings.

use std::borrow::Cow;

use model::access::rules::{ClientMatcher, Conditions, Operations, Rule, Rules, Topics};
use model::access::{AttributeError, Grant, QoS, TokenAcl, Verdict};
use serde_json::{Map, Value};

use crate::back_end::question::Question;
use crate::back_end::{Explained, rule, tenant_fields};

/// Parses a setting that is a JSON object. The error does not quote it.
pub(super) fn json_object(setting: &str, text: Option<&str>) -> Result<Map<String, Value>, String> {
    let Some(text) = text.filter(|text| !text.is_empty()) else { return Ok(Map::new()) };
    serde_json::from_str(text).map_err(|_| format!("{setting} must be a JSON object"))
}

/// Returns a text as it is, and any other value as JSON.
pub(super) fn plain_text(value: &Value) -> Cow<'_, str> {
    value.as_str().map_or_else(|| value.to_string().into(), Cow::Borrowed)
}

/// Returns true for `true` and for a whole number from 1, also as a text.
pub(super) fn is_true(value: &Value) -> bool {
    let text = plain_text(value);
    text == "true" || text.parse::<i64>().is_ok_and(|number| number >= 1) || value.as_f64() == Some(1.0)
}

/// Reads `is_superuser`, `is_platform`, `client_attrs` and the ACL of an answer or a token. The ACL allows nothing after `ends_at`.
pub(super) fn read_grant(fields: &Value, acl: Option<&Value>, ends_at: Option<f64>) -> Result<Grant, String> {
    let mut grant = Grant { is_superuser: is_true(&fields["is_superuser"]), ..Grant::default() };
    grant.is_platform = tenant_fields::is_set(&fields[tenant_fields::IS_PLATFORM]);
    match &fields["client_attrs"] {
        Value::Null => {}
        Value::Object(attributes) => {
            for (name, value) in attributes.iter().filter(|(_, value)| !value.is_null()) {
                if grant.attributes.insert(name, &plain_text(value)) == Err(AttributeError::TooLarge) {
                    return Err("client_attrs is too large".into());
                }
            }
        }
        _ => return Err("client_attrs is no object".into()),
    }
    let rules = match acl {
        None => return Ok(grant),
        Some(Value::Array(list)) => Rules(list.iter().map(parse_rule).collect::<Result<_, _>>()?),
        Some(lists @ Value::Object(_)) => rule::from_topic_lists(lists, Topics::parse),
        Some(_) => return Err("the ACL is no list of rules".into()),
    };
    let falls_through = acl.is_some_and(Value::is_array);
    Ok(Grant { acl: Some(TokenAcl { rules, expires_at: ends_at, falls_through }), ..grant })
}

/// Returns the verdict of the first rule that matches. An invalid rule is logged and skipped.
pub(super) fn first_match(rules: impl Iterator<Item = Value>, question: Question<'_>) -> Explained<Option<Verdict>> {
    let (mut count, mut invalid, mut verdict) = (0, None, None);
    for rule in rules {
        count += 1;
        match parse_rule(&rule) {
            Ok(rule) => verdict = rule::first_verdict(&Rules([rule].into()), question),
            Err(why) => drop(invalid.get_or_insert(format!("rule {count} is skipped: {why}"))),
        }
        if verdict.is_some() {
            break;
        }
    }
    let mut cause =
        if verdict.is_some() { format!("rule {count} matches") } else { format!("none of {count} rules matches") };
    if let Some(why) = invalid {
        tracing::warn!(clientid = question.client.client_id, why, "a source has an invalid ACL rule");
        cause += &format!("; {why}");
    }
    (verdict, cause.into())
}

/// Parses `{"permission": "allow", "action": "publish", "topic": "a/#", "qos": [1], "retain": false}`.
fn parse_rule(rule: &Value) -> Result<Rule, String> {
    let verdict = match rule["permission"].as_str() {
        Some("allow") => Verdict::Allow,
        Some("deny") => Verdict::Deny,
        _ => return Err("permission must be allow or deny".into()),
    };
    let operations = match rule["action"].as_str() {
        Some("publish" | "pub") => Operations::Publish,
        Some("subscribe" | "sub") => Operations::Subscribe,
        Some("all") => Operations::Both,
        _ => return Err("action must be publish, subscribe or all".into()),
    };
    let topics: Option<Vec<Topics>> = match (&rule["topic"], &rule["topics"]) {
        (Value::String(topic), _) => Some(vec![Topics::parse(topic)]),
        (_, Value::Array(topics)) => topics.iter().map(|topic| topic.as_str().map(Topics::parse)).collect(),
        _ => None,
    };
    let mut topics = topics.ok_or("topic must be a text, or topics a list of texts")?;
    let mut conditions = Conditions::default();
    let levels = match &rule["qos"] {
        Value::Null => "0,1,2".to_owned(),
        Value::Array(levels) => levels.iter().map(plain_text).collect::<Vec<_>>().join(","),
        one => plain_text(one).into_owned(),
    };
    if rule["qos"].as_array().is_some_and(Vec::is_empty) {
        topics.clear();
    } else {
        for level in levels.split(',') {
            // Some databases have only floating-point numbers.
            let qos = level.trim().trim_end_matches(".0").parse().ok().and_then(QoS::from_bits);
            conditions.add_qos(qos.ok_or("qos must be 0, 1, 2 or a list of them")?);
        }
    }
    conditions.retain = match &*plain_text(&rule["retain"]) {
        "null" | "all" => None,
        "true" | "1" | "1.0" => Some(true),
        "false" | "0" | "0.0" => Some(false),
        _ if operations == Operations::Subscribe => None,
        _ => return Err("retain must be true, false or all".into()),
    };
    Ok(Rule { verdict, clients: ClientMatcher::All, operations, conditions, topics })
}

#[cfg(test)]
mod tests {
    use model::access::Operation;
    use serde_json::json;

    use super::*;
    use crate::back_end::ClientProfile;

    #[test]
    fn the_first_valid_rule_that_matches_decides() {
        let client = ClientProfile::new("c".into(), Some("+".into()), ([127, 0, 0, 1], 1).into());
        let rules = json!([
            {"permission": "maybe", "action": "all", "topic": "#"},
            {"permission": "deny", "action": "pub", "topic": "a", "qos": "1,2"},
            {"permission": "deny", "action": "all", "topic": "#", "qos": []},
            {"permission": "deny", "action": "all", "topics": ["b", "eq c/#"], "qos": [0.0], "retain": 0},
            {"permission": "allow", "action": "publish", "topics": ["a", "b", "c/#", "dev-${clientid}", "u/${username}"]},
        ]);
        let (allow, deny) = (Some(Verdict::Allow), Some(Verdict::Deny));
        for (topic, verdict) in [("a", allow), ("b", deny), ("c/d", allow), ("dev-c", allow), ("u/x", None)] {
            let values = Question::of_acl(&client, Operation::PUBLISH, topic);
            let (found, cause) = first_match(rules.as_array().unwrap().iter().cloned(), values);
            assert_eq!(found, verdict, "{topic}");
            assert!(cause.contains("rule 1 is skipped"), "{cause}");
        }
    }

    #[test]
    fn a_login_has_a_superuser_flag_attributes_and_rules() {
        for (value, expected) in [(json!(true), true), (json!("true"), true), (json!(2), true), (json!("1"), true)] {
            assert_eq!(is_true(&value), expected);
        }
        assert!(![json!(null), json!(0), json!("yes"), json!(-1), json!([1])].iter().any(is_true));
        let fields = json!({"client_attrs": {"site": "7", "bad name": "x"}});
        let grant = read_grant(&fields, Some(&json!([])), None).unwrap();
        assert_eq!(Vec::from_iter(grant.attributes.iter()), [("site", "7")]);
        assert!(grant.acl.unwrap().falls_through);
        assert!(!read_grant(&fields, Some(&json!({"pub": ["a"]})), None).unwrap().acl.unwrap().falls_through);
        for acl in [json!(null), json!("all"), json!([{"permission": "allow", "action": "all"}])] {
            assert!(read_grant(&fields, Some(&acl), None).is_err(), "{acl}");
        }
    }
}
