//! Rules and resources as users define them, and as the cluster stores them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::catalog;
use crate::form::Params;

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
}

impl Rule {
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
                let found = free.iter().position(|old| old.name == new.name && is_heir(old, new));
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
        all.0.remove("headers");
        Some(all)
    }

    /// True if a user has chosen the id. Generated ids, also those of EMQ X 4.4, begin with the type name and `_`.
    pub fn has_user_chosen_id(&self) -> bool {
        !self.id.is_empty() && !self.id.strip_prefix(&self.name).is_some_and(|rest| rest.starts_with('_'))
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
