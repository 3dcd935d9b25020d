//! Reads rules and resources from the JSON of requests and exports. Unlike the errors of serde, the errors here name the
//! field and never quote its value, which may be a secret.

use integration::definition::{Action, Resource, Rule};
use integration::form::Params;
use integration::{former, warnings};
use rules::Dialect;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

/// The known fields of a rule. They include the fields of answers, because a client may send an answer back.
const OF_RULE: &[&str] = &[
    "id",
    "rawsql",
    "actions",
    "enabled",
    "on_action_failed",
    "dialect",
    "description",
    "test",
    "ctx",
    "for",
    "created_at",
    "metrics",
    "warnings",
];
const OF_ACTION: &[&str] = &["id", "name", "params", "args", "fallbacks", "metrics"];
const OF_RESOURCE: &[&str] =
    &["id", "type", "config", "description", "enabled", "test", "created_at", "status", "warnings"];
const UNKNOWN_MAX: usize = 10;

/// The fields of a JSON object, with typed accessors. A field with `null` counts as missing.
pub struct Fields<'a>(&'a Map<String, Value>);

impl<'a> Fields<'a> {
    pub fn from_json(value: &'a Value, what: &str) -> Result<Fields<'a>, String> {
        value.as_object().map(Fields).ok_or_else(|| format!("{what} must be a JSON object"))
    }

    /// Returns `rule` updated with these fields. Its id does not change.
    pub fn apply_to_rule(&self, rule: Rule) -> Result<Rule, String> {
        let mut rule = Rule {
            dialect: self.dialect()?.unwrap_or(rule.dialect),
            rawsql: self.text("rawsql")?.unwrap_or(rule.rawsql),
            actions: self.actions("actions")?.unwrap_or(rule.actions),
            enabled: self.flag("enabled")?.unwrap_or(rule.enabled),
            on_action_failed: self.read("on_action_failed", "continue or stop")?.unwrap_or(rule.on_action_failed),
            description: self.text("description")?.unwrap_or(rule.description),
            ..rule
        };
        if self.value("actions").is_some() {
            rule.pass_dialect_to_actions();
        }
        Ok(rule)
    }

    pub fn dialect(&self) -> Result<Option<Dialect>, String> {
        let parse =
            |name: String| Dialect::from_name(&name).ok_or_else(|| "dialect must be classic or extended".to_owned());
        self.text("dialect")?.map(parse).transpose()
    }

    /// Returns `resource` updated with these fields. Its id does not change.
    pub fn apply_to_resource(&self, resource: Resource) -> Result<Resource, String> {
        Ok(former::upgrade_resource(Resource {
            type_name: self.text("type")?.unwrap_or(resource.type_name),
            config: self.params("config")?.unwrap_or(resource.config),
            description: self.text("description")?.unwrap_or(resource.description),
            // Scripts for 4.4 may send any value, as it has no such field.
            disabled: self.flag("enabled").unwrap_or_default().map_or(resource.disabled, |is_enabled| !is_enabled),
            ..resource
        }))
    }

    /// Returns a warning for each unknown field in a rule or in one of its actions.
    pub fn unknown_rule_field_warnings(&self) -> Vec<String> {
        let (mut found, mut lists) = (self.unknown_field_warnings(OF_RULE), Vec::from_iter(self.value("actions")));
        while let Some(list) = lists.pop() {
            for action in list.as_array().into_iter().flatten().filter_map(Value::as_object) {
                found.extend(
                    Fields(action).unknown_field_warnings(OF_ACTION).iter().map(|text| format!("actions: {text}")),
                );
                lists.extend(action.get("fallbacks"));
            }
        }
        found.truncate(UNKNOWN_MAX);
        found
    }

    pub fn unknown_resource_warnings(&self) -> Vec<String> {
        self.unknown_field_warnings(OF_RESOURCE).into_iter().chain(self.flag("enabled").err()).collect()
    }

    fn unknown_field_warnings(&self, known: &[&str]) -> Vec<String> {
        let names = self.0.keys().filter(|name| !known.contains(&name.as_str()));
        names.take(UNKNOWN_MAX).map(|name| warnings::unknown_name_warning(name, known)).collect()
    }

    pub fn require(&self, names: &[&str]) -> Result<(), String> {
        let missing = names.iter().find(|name| self.value(name).is_none());
        missing.map_or(Ok(()), |name| Err(format!("{name} is missing")))
    }

    pub fn text(&self, name: &str) -> Result<Option<String>, String> {
        self.read_or_empty(name, "a text")
    }

    /// Reads a boolean field. The texts `true` and `false` are accepted too, because a query string has only texts.
    pub fn flag(&self, name: &str) -> Result<Option<bool>, String> {
        match self.value(name).and_then(|value| value.as_str()?.parse().ok()) {
            None => self.read(name, "true or false"),
            flag => Ok(flag),
        }
    }

    fn params(&self, name: &str) -> Result<Option<Params>, String> {
        self.read_or_empty(name, "a JSON object")
    }

    fn actions(&self, name: &str) -> Result<Option<Vec<Action>>, String> {
        let action = |value: &Value| {
            let fields = Fields::from_json(value, "an action")?;
            Ok(Action {
                id: fields.text("id")?.unwrap_or_default(),
                name: fields.text("name")?.ok_or("the name of an action is missing")?,
                // In an export file the parameters of an action are named `args`.
                params: fields.params("params")?.or(fields.params("args")?).unwrap_or_default(),
                fallbacks: fields.actions("fallbacks")?.unwrap_or_default(),
            })
        };
        self.read::<Vec<Value>>(name, "a JSON array")?.map(|all| all.iter().map(action).collect()).transpose()
    }

    /// Reads a field, and takes `[]` as the empty value, because Erlang writes an empty text or object that way.
    fn read_or_empty<T: DeserializeOwned + Default>(&self, name: &str, expected: &str) -> Result<Option<T>, String> {
        let is_empty = self.value(name).and_then(Value::as_array).is_some_and(Vec::is_empty);
        if is_empty { Ok(Some(T::default())) } else { self.read(name, expected) }
    }

    fn read<T: DeserializeOwned>(&self, name: &str, expected: &str) -> Result<Option<T>, String> {
        self.value(name).map(T::deserialize).transpose().map_err(|_| format!("{name} must be {expected}"))
    }

    fn value(&self, name: &str) -> Option<&Value> {
        self.0.get(name).filter(|value| !value.is_null())
    }
}
