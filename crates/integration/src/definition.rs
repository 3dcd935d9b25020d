//! Rules and resources as users define them, and as the cluster stores them.

use rules::{Dialect, Statement, SyntaxError};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::catalog;
use crate::form::{DIALECT, Params, STRICT};

/// Values that an API stores with a definition, and that have no effect. They hold no secret.
pub type Annotations = serde_json::Map<String, serde_json::Value>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Rule {
    pub id: String,
    pub rawsql: String,
    pub actions: Vec<Action>,
    pub enabled: bool,
    pub on_action_failed: OnActionFailed,
    pub description: String,
    /// Milliseconds since 1970.
    pub created_at: u64,
    #[serde(default, skip_serializing_if = "Dialect::is_classic", with = "dialect_name")]
    pub dialect: Dialect,
    #[serde(default, skip_serializing_if = "Annotations::is_empty")]
    pub annotations: Annotations,
}

/// Whether the later actions of a rule run after one has failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum OnActionFailed {
    #[default]
    Continue,
    Stop,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Action {
    /// The id under which the buffer and the counters of the action are kept. See [`Rule::assign_action_ids`].
    pub id: String,
    /// The name of the action type.
    pub name: String,
    pub params: Params,
    pub fallbacks: Vec<Action>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Resource {
    pub id: String,
    #[serde(rename = "type")]
    pub type_name: String,
    pub config: Params,
    pub description: String,
    /// Milliseconds since 1970.
    pub created_at: u64,
    /// A disabled resource opens no connection, and the records of its actions wait.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disabled: bool,
    #[serde(default, skip_serializing_if = "Annotations::is_empty")]
    pub annotations: Annotations,
}

/// An action that exists on its own, and that several rules can name (decisions/rules.md#declared-definitions-and-dialects). See [`crate::sharing`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SharedAction {
    pub id: String,
    /// The name of the action type.
    pub name: String,
    pub params: Params,
    /// A topic filter whose messages the action gets without a rule. Usually empty.
    pub topic: String,
    pub description: String,
    /// Milliseconds since 1970.
    pub created_at: u64,
    pub annotations: Annotations,
}

mod dialect_name {
    use rules::Dialect;
    use serde::{Deserialize, Deserializer, Serializer, de};

    pub fn serialize<S: Serializer>(dialect: &Dialect, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(dialect.name())
    }

    pub fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<Dialect, D::Error> {
        Dialect::from_name(&String::deserialize(from)?).ok_or_else(|| de::Error::custom("unknown dialect"))
    }
}

impl Rule {
    pub fn compile_statement(&self) -> Result<Statement, SyntaxError> {
        Statement::compile_in(self.dialect, &self.rawsql).map(|it| if self.is_strict() { it.strict() } else { it })
    }

    /// False if an action keeps the texts of EMQ X. The statement then keeps them too.
    pub fn is_strict(&self) -> bool {
        self.all_actions().all(|action| action.params.is_strict())
    }

    /// Gives the dialect of the rule to its own actions that can have one and name none.
    pub fn pass_dialect_to_actions(&mut self) {
        let dialect = self.dialect;
        for_each_action_mut(&mut self.actions, &mut |action| {
            let has_field = catalog::action_type(&action.name).is_ok_and(|kind| kind.fields.contains(&DIALECT));
            if has_field
                && !dialect.is_classic()
                && action.shared_id().is_none()
                && action.params.text(DIALECT.name).is_empty()
            {
                action.params.0.insert(DIALECT.name.into(), dialect.name().into());
            }
        });
    }

    /// All actions, each followed by its fallbacks.
    pub fn all_actions(&self) -> impl Iterator<Item = &Action> {
        let mut stack: Vec<_> = self.actions.iter().rev().collect();
        std::iter::from_fn(move || stack.pop().inspect(|action| stack.extend(action.fallbacks.iter().rev())))
    }

    /// Assigns an id to each action that has none. When a rule is updated, an action inherits the id of the most similar
    /// action of the same type in the `earlier` rule, so that buffered records are not dropped.
    pub fn assign_action_ids(&mut self, earlier: Option<&Rule>) {
        let is_free = |old: &&Action| self.all_actions().all(|new| new.id != old.id);
        let mut free: Vec<_> = earlier.into_iter().flat_map(Rule::all_actions).filter(is_free).collect();
        let tests: [fn(&Action, &Action) -> bool; 5] = [
            |old, new| old.comparable_params() == new.comparable_params(),
            |old, new| {
                old.params.is_at_least_once() == new.params.is_at_least_once() && old.resource() == new.resource()
            },
            |old, new| old.params.is_at_least_once() && new.params.is_at_least_once(),
            |old, new| old.resource() == new.resource(),
            |_, _| true,
        ];
        for is_heir in tests {
            for_each_action_mut(&mut self.actions, &mut |new| {
                // Another shared action must not get the records of the one that it replaces.
                let is_other = |old: &Action| old.shared_id().zip(new.shared_id()).is_some_and(|(old, new)| old != new);
                let found = free.iter().position(|old| old.name == new.name && !is_other(old) && is_heir(old, new));
                if let Some(at) = found.filter(|_| new.id.is_empty()) {
                    new.id = free.remove(at).id.clone();
                }
            });
        }
        for_each_action_mut(&mut self.actions, &mut |new| {
            if new.id.is_empty() {
                new.id = format!("{}_{}", new.name, u64::from_ne_bytes(platform::random::bytes()) >> 1);
            }
        });
    }
}

impl Action {
    /// The parameters with defaults, for comparing actions. Headers are left out, as a request may mask their secrets.
    fn comparable_params(&self) -> Option<Params> {
        let mut all = self.params.complete(catalog::all_action_fields(catalog::action_type(&self.name).ok()?)).ok()?;
        all.0.retain(|name, _| name != "headers" && name != STRICT.name);
        Some(all)
    }

    /// True if a user has chosen the id. Generated ids, also those of EMQ X 4.4, begin with the type name and `_`.
    pub fn has_user_chosen_id(&self) -> bool {
        !self.id.is_empty() && !self.id.strip_prefix(&self.name).is_some_and(|rest| rest.starts_with('_'))
    }

    pub fn is_enabled(&self) -> bool {
        self.params.scalar("enabled") != "false"
    }

    /// The id of the [`SharedAction`] that this action stands for, if any.
    pub fn shared_id(&self) -> Option<&str> {
        Some(self.params.text(catalog::SHARED_ID)).filter(|id| !id.is_empty())
    }

    /// The id of the resource that the action uses, if any.
    pub fn resource(&self) -> Option<&str> {
        Some(self.params.text("$resource")).filter(|id| !id.is_empty())
    }
}

/// Calls `change` for each action and fallback.
pub fn for_each_action_mut(actions: &mut [Action], change: &mut impl FnMut(&mut Action)) {
    for action in actions {
        change(action);
        for_each_action_mut(&mut action.fallbacks, change);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn rule(actions: &[(&str, &str)]) -> Rule {
        let action = |(resource, path): &(&str, &str)| {
            let params = serde_json::from_value(json!({"$resource": resource, "path": path})).unwrap();
            Action { name: "data_to_webserver".into(), params, ..Action::default() }
        };
        Rule { actions: actions.iter().map(action).collect(), ..Rule::default() }
    }

    #[test]
    fn a_changed_action_inherits_the_id_of_the_most_similar_one() {
        let mut old = rule(&[("a", "/1"), ("a", "/2"), ("b", "/3")]);
        old.assign_action_ids(None);
        old.actions[0].params.0.insert("method".into(), "POST".into());
        let mut new = rule(&[("a", "/changed"), ("a", "/1"), ("c", "/3"), ("c", "/4")]);
        new.assign_action_ids(Some(&old));
        let origin = |new: &Action| old.actions.iter().position(|old| old.id == new.id);
        assert_eq!(new.actions.iter().map(origin).collect::<Vec<_>>(), [Some(1), Some(0), Some(2), None]);
    }
}
