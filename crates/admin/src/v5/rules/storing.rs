//! Translates sections of EMQX 5 into a [`Draft`]. All requests that create or change a definition pass through here.

use std::collections::BTreeMap;

use emqx5::rules::documents::{Name, OWN_FUNCTION, action_of_rule, is_source};
use emqx5::rules::{Unsupported, merge_params};
use integration::defaults::HasParams;
use integration::definition::{Action, Resource, Rule, SharedAction};
use integration::engine::{check_resource, check_rule, check_shared_action};
use integration::environment::Environment;
use integration::warnings::refuse_rule_mistakes;
use management::Admin;
use management::rule_engine::draft::Draft;
use management::rule_engine::import::inherit_action_ids;
use management::rule_engine::secrets;
use platform::Clock;
use serde_json::Value;

use super::documents::Section;
use crate::v5::{Error, Result};

/// For each submitted action of a rule, the stored action that it repeats.
type KeptActions = Vec<Option<Action>>;

/// Adds the definitions of a document to a draft. Returns a text for each one that cannot run.
pub(in crate::v5) fn add_document(
    admin: &Admin,
    draft: &mut Draft,
    mut document: Value,
    unsupported: Unsupported,
) -> Result<Vec<String>> {
    let mut kept = BTreeMap::new();
    for (id, rule) in document.pointer_mut("/rule_engine/rules").and_then(Value::as_object_mut).into_iter().flatten() {
        if let Some(earlier) = draft.tables.rules.by_id.get(id) {
            kept.insert(id.clone(), take_unchanged_actions(rule, earlier).map_err(Error::bad_request)?);
        }
    }
    let read =
        emqx5::translate_json(&document, &admin.node.settings().root, |root| emqx5::rules::read(root, unsupported));
    let (definitions, problems) = read.map_err(Error::bad_request)?;
    let environment = admin.integration.engine.environment();
    let mut storing = Storing { draft, environment, unsupported, problems, now: Clock::epoch().0 };
    for resource in definitions.resources {
        let name = Name::of_resource(&resource).id();
        storing.add_resource(resource).map_err(|why| Error::bad_request(format!("{name}: {why}")))?;
    }
    for action in definitions.shared_actions {
        let name = action.id.clone();
        storing.add_action(action).map_err(|why| Error::bad_request(format!("{name}: {why}")))?;
    }
    for rule in definitions.rules {
        let (id, kept) = (rule.id.clone(), kept.remove(&rule.id));
        storing.add_rule(rule, kept.unwrap_or_default()).map_err(|why| Error::bad_request(format!("{id}: {why}")))?;
    }
    Ok(storing.problems)
}

/// Removes the actions that the stored rule has too from a submitted rule. So these keep the values that EMQX 5 cannot express.
fn take_unchanged_actions(rule: &mut Value, earlier: &Rule) -> std::result::Result<KeptActions, String> {
    let shown = secrets::mask_rule_secrets(earlier.clone()).actions.iter().map(action_of_rule).collect::<Vec<_>>();
    let (mut stored, mut kept) = (shown.into_iter().zip(&earlier.actions).collect::<Vec<_>>(), Vec::new());
    if let Some(submitted) = rule.get_mut("actions").and_then(Value::as_array_mut) {
        submitted.retain(|action| {
            let same = stored.iter().position(|(shown, _)| shown == action);
            kept.push(same.map(|at| stored.remove(at).1.clone()));
            same.is_none()
        });
    }
    match stored.iter().find(|(shown, _)| shown["function"].as_str().is_some_and(|it| it.starts_with(OWN_FUNCTION))) {
        Some((shown, _)) => {
            Err(format!("the rule has the action {shown}: send it back as it is, or change it by /api/v4"))
        }
        None => Ok(kept),
    }
}

struct Storing<'d> {
    draft: &'d mut Draft,
    environment: Environment,
    unsupported: Unsupported,
    problems: Vec<String>,
    now: u64,
}

type Outcome = std::result::Result<(), String>;

impl Storing<'_> {
    fn add_resource(&mut self, mut resource: Resource) -> Outcome {
        let tables = &self.draft.tables;
        let section = if is_source(&resource) { Section::Sources } else { Section::Connectors };
        let earlier =
            section.find(tables, &Name::of_resource(&resource)).map(|item| &tables.resources.by_id[item.id()]);
        if let Some(earlier) = earlier {
            (resource.id, resource.created_at) = (earlier.id.clone(), earlier.created_at);
            resource.config = merge_params(&earlier.config, resource.config);
        } else if tables.resources.by_id.contains_key(&resource.id) {
            return Err("a resource of another type has this id".into());
        }
        if let Some(connector) = resource.connection().map(|id| self.connector_id(id)).transpose()? {
            resource.config.0.insert("connection".into(), connector.into());
        }
        tables.expand_resource(&mut resource);
        secrets::restore_resource_secrets(&mut resource, earlier)?;
        let outcome = check_resource(&mut resource, &self.environment);
        self.judge(&resource.id, outcome)?;
        self.draft.put(Resource { created_at: self.creation_time(resource.created_at), ..resource })
    }

    fn add_action(&mut self, mut action: SharedAction) -> Outcome {
        let (tables, connector) = (&self.draft.tables, self.connector_id(action.resource())?);
        let earlier = Section::Actions
            .find(tables, &Name::of_action(&action))
            .map(|item| &tables.shared_actions.by_id[item.id()]);
        if let Some(earlier) = earlier {
            (action.id, action.created_at) = (earlier.id.clone(), earlier.created_at);
            action.params = merge_params(&earlier.params, action.params);
        } else if self.unsupported == Unsupported::Report {
            action.keep_former_texts();
        }
        let resource = tables.resources.by_id.get(&connector).cloned();
        action.params.0.insert("$resource".into(), connector.into());
        secrets::restore_shared_action_secrets(&mut action, earlier)?;
        let outcome = check_shared_action(&mut action, resource.as_slice(), &self.environment);
        self.judge(&action.id, outcome)?;
        self.draft.put(SharedAction { created_at: self.creation_time(action.created_at), ..action })
    }

    fn add_rule(&mut self, mut rule: Rule, kept: KeptActions) -> Outcome {
        let tables = &self.draft.tables;
        let own_id = |action: Action| {
            let shared = action.shared_id().and_then(Name::parse).and_then(|name| Section::Actions.find(tables, &name));
            shared.map_or(action, |shared| Action::reference(shared.id()))
        };
        let mut new = std::mem::take(&mut rule.actions).into_iter().map(own_id);
        rule.actions = kept.into_iter().filter_map(|kept| kept.or_else(|| new.next())).collect();
        rule.actions.extend(new);
        let earlier = tables.rules.by_id.get(&rule.id);
        if let Some(earlier) = earlier {
            (rule.created_at, rule.dialect, rule.on_action_failed) =
                (earlier.created_at, earlier.dialect, earlier.on_action_failed);
        } else if self.unsupported == Unsupported::Report {
            rule.keep_former_texts();
        }
        rule.collapse();
        tables.expand_rule(&mut rule);
        inherit_action_ids(&mut rule, earlier);
        let resources = tables.resources.used_by(&rule);
        let outcome = check_rule(&mut rule, &resources, &self.environment).map(drop).map_err(|why| why.to_string());
        let outcome = outcome.and_then(|()| refuse_rule_mistakes(&rule, earlier, &resources, &self.environment));
        self.judge(&rule.id, outcome)?;
        self.draft.put(Rule { created_at: self.creation_time(rule.created_at), ..rule })
    }

    /// Returns the id of the resource for a connector `TYPE:NAME`.
    fn connector_id(&self, name: &str) -> std::result::Result<String, String> {
        let found = Name::parse(name).and_then(|name| Section::Connectors.find(&self.draft.tables, &name));
        found
            .map(|item| item.id().to_owned())
            .ok_or_else(|| format!("connector_not_found: there is no connector {name}"))
    }

    /// Passes on the failure of a check, or only notes it.
    fn judge(&mut self, id: &str, outcome: Outcome) -> Outcome {
        match outcome {
            Err(why) if self.unsupported == Unsupported::Report => {
                self.problems.push(format!("{id}: cannot run: {why}"))
            }
            other => return other,
        }
        Ok(())
    }

    fn creation_time(&self, given: u64) -> u64 {
        if given == 0 { self.now } else { given }
    }
}
