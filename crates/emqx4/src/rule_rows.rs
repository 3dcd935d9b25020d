//! Rules and resources of EMQ X 4, as the JSON rows of an export of 4.4. The importer checks them.

use config::erlang_term::Term;
use serde_json::{Map, Value, json};

#[derive(Debug, Default)]
pub struct RuleRows {
    pub rules: Vec<Value>,
    pub resources: Vec<Value>,
}

impl RuleRows {
    /// Adds the rows of `more` whose ids are missing here.
    pub(crate) fn add_missing_from(&mut self, more: RuleRows) {
        for (rows, mut more) in [(&mut self.rules, more.rules), (&mut self.resources, more.resources)] {
            more.retain(|new| rows.iter().all(|known| known["id"] != new["id"]));
            rows.append(&mut more);
        }
    }

    /// Upgrades web hooks from 4.2 and earlier, where the resource held the method and headers, and timeouts were seconds.
    pub(crate) fn upgrade_web_hooks(&mut self) {
        for resource in self.resources.iter_mut().filter(|resource| resource["type"] == "web_hook") {
            let id = resource["id"].clone();
            let Some(config) = resource["config"].as_object_mut() else { continue };
            for (_, limit) in config.iter_mut().filter(|(name, limit)| name.ends_with("_timeout") && limit.is_u64()) {
                *limit = format!("{limit}s").into();
            }
            let method = config.shift_remove("method").unwrap_or_default();
            let mut headers = config.shift_remove("headers").filter(Value::is_object).unwrap_or_default();
            headers["content-type"] = config.shift_remove("content_type").unwrap_or("application/json".into());
            for rule in &mut self.rules {
                upgrade_actions(rule.get_mut("actions"), &id, &method, &headers);
            }
        }
    }
}

fn upgrade_actions(actions: Option<&mut Value>, resource: &Value, method: &Value, headers: &Value) {
    for action in actions.and_then(Value::as_array_mut).into_iter().flatten() {
        upgrade_actions(action.get_mut("fallbacks"), resource, method, headers);
        let args = action.get_mut("args").and_then(Value::as_object_mut);
        let Some(args) = args.filter(|args| args.get("$resource") == Some(resource)) else { continue };
        let body = args.shift_remove("payload_tmpl").unwrap_or_default();
        for (name, value) in [("method", method), ("headers", headers), ("body", &body)] {
            args.entry(name).or_insert_with(|| value.clone());
        }
    }
}

/// Converts `{rule, Id, Topics, Sql, five parts of the parsed SQL, OnActionFailed, Actions, IsEnabled, CreatedAt,
/// Description, State}` to JSON. Early releases have no `State`.
pub(crate) fn rule_to_json(record: &[Term]) -> Option<Value> {
    let [id, _, sql, _, _, _, _, _, on_failure, list, enabled, created_at, description, state @ ..] = record else {
        return None;
    };
    // EMQ X 4.4 disables a rule if its resource is down at start-up. Import such a rule as enabled.
    let is_waiting = state.first().and_then(term_to_json).is_some_and(|state| state == "refresh_failed_at_bootup");
    Some(json!({
        "id": term_to_json(id)?,
        "rawsql": term_to_json(sql)?,
        "actions": actions_to_json(list)?,
        "enabled": term_to_json(enabled)? == true || is_waiting,
        "on_action_failed": term_to_json(on_failure)?,
        "created_at": term_to_json(created_at),
        "description": term_to_json(description),
    }))
}

/// Converts `[{action_instance, Id, Name, Fallbacks, Args}]` to JSON.
fn actions_to_json(list: &Term) -> Option<Value> {
    let Term::List(all) = list else { return None };
    let action = |action: &Term| {
        let Term::Tuple(parts) = action else { return None };
        let [_, id, name, fallbacks, args] = parts.as_slice() else { return None };
        Some(
            json!({"id": term_to_json(id)?, "name": term_to_json(name)?, "fallbacks": actions_to_json(fallbacks)?, "args": term_to_json(args)?}),
        )
    };
    all.iter().map(action).collect()
}

/// Converts `{resource, Id, Type, Config, CreatedAt, Description}` to JSON.
pub(crate) fn resource_to_json(record: &[Term]) -> Option<Value> {
    let [id, kind, config, created_at, description] = record else { return None };
    Some(json!({
        "id": term_to_json(id)?,
        "type": term_to_json(kind)?,
        "config": term_to_json(config)?,
        "created_at": term_to_json(created_at),
        "description": term_to_json(description),
    }))
}

/// Converts a term that was made from JSON back to JSON. An object is a map or a list of pairs; `[{}]` is an empty object.
fn term_to_json(term: &Term) -> Option<Value> {
    let pair = |name: &Term, content: &Term| Some((term_to_json(name)?.as_str()?.to_owned(), term_to_json(content)?));
    Some(match term {
        Term::Atom(word) if word == "undefined" || word == "null" => Value::Null,
        Term::Atom(word) => word.parse().map_or_else(|_| json!(word), Value::Bool),
        Term::Text(text) => json!(text),
        Term::Binary(bytes) => json!(std::str::from_utf8(bytes).ok()?),
        Term::Integer(number) => json!(number),
        Term::Float(number) => json!(number),
        Term::Map(pairs) => {
            pairs.iter().map(|(name, content)| pair(name, content)).collect::<Option<Map<_, _>>>()?.into()
        }
        Term::List(items) if matches!(items.first(), Some(Term::Tuple(_))) => {
            let pairs = items.iter().filter_map(|item| match item {
                Term::Tuple(parts) => Some(pair(parts.first()?, parts.get(1)?)),
                _ => Some(None),
            });
            pairs.collect::<Option<Map<_, _>>>()?.into()
        }
        Term::List(items) => items.iter().map(term_to_json).collect::<Option<_>>()?,
        Term::Tuple(_) => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ImportedData;

    #[test]
    fn a_web_hook_of_4_2_gives_its_method_and_headers_to_its_actions() {
        let config = json!({"url": "http://h", "method": "PUT", "headers": [], "request_timeout": 9});
        let export = json!({
            "version": "4.2",
            "resources": [{"id": "w", "type": "web_hook", "config": config}],
            "rules": [{"actions": [{"args": {"$resource": "w", "payload_tmpl": "${x}"}}]}, 7],
        });
        let rows = ImportedData::from_json(&export).unwrap().rule_rows;
        assert_eq!(rows.resources[0]["config"], json!({"url": "http://h", "request_timeout": "9s"}));
        let args =
            json!({"$resource": "w", "method": "PUT", "headers": {"content-type": "application/json"}, "body": "${x}"});
        assert_eq!(rows.rules[0]["actions"][0]["args"], args);
    }
}
