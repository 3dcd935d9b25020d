//! Translates sections of EMQX 5 into a [`Draft`]. All requests that create or change a definition pass through here.

use std::collections::BTreeMap;

use emqx5::rules::documents::{Name, OWN_FUNCTION, action_of_rule, is_source};
use emqx5::rules::{Unsupported, merge_params};
use integration::defaults::HasParams;
use integration::definition::{Action, Resource, Rule, SharedAction};
use management::Admin;
use management::rule_engine::check::Checked;
use management::rule_engine::draft::Draft;
use management::rule_engine::secrets;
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
    let mut storing = Storing { draft, unsupported, problems };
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
    unsupported: Unsupported,
    problems: Vec<String>,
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
        } else if self.unsupported == Unsupported::Report {
            resource.keep_former_texts();
        }
        if let Some(connector) = resource.connection().map(|id| self.connector_id(id)).transpose()? {
            resource.config.0.insert("connection".into(), connector.into());
        }
        self.store(resource)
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
        action.params.0.insert("$resource".into(), connector.into());
        self.store(action)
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
        self.store(rule)
    }

    /// Returns the id of the resource for a connector `TYPE:NAME`.
    fn connector_id(&self, name: &str) -> std::result::Result<String, String> {
        let found = Name::parse(name).and_then(|name| Section::Connectors.find(&self.draft.tables, &name));
        found
            .map(|item| item.id().to_owned())
            .ok_or_else(|| format!("connector_not_found: there is no connector {name}"))
    }

    /// Checks and adds a definition. A configuration may have one that cannot run, which is only noted.
    fn store(&mut self, mut definition: impl Checked) -> Outcome {
        definition.complete(self.draft)?;
        match definition.check(self.draft) {
            Err(invalid) if self.unsupported == Unsupported::Report => {
                self.problems.push(format!("{}: cannot run: {}", definition.id(), invalid.why))
            }
            outcome => drop(outcome?),
        }
        self.draft.put(definition)
    }
}
