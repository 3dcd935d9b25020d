//! The checks of a rule or a resource before it is stored. They need no running node.

use std::collections::BTreeSet;
use std::fmt;

use rules::{Statement, SyntaxError};

use super::action::CompiledAction;
use super::resource;
use crate::catalog;
use crate::definition::{Action, Resource, Rule, SharedAction};
use crate::environment::Environment;

/// Maximum number of actions in one rule, including fallbacks.
const ACTIONS_MAX: usize = 32;
const ACTION_ID_BYTES_MAX: usize = 256;

/// The reason for which a rule is refused.
#[derive(Debug)]
pub enum InvalidRule {
    Syntax(SyntaxError),
    Action(String),
}

impl fmt::Display for InvalidRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            InvalidRule::Syntax(error) => error.fmt(f),
            InvalidRule::Action(why) => why.fmt(f),
        }
    }
}

/// Validates a rule and its actions. The actions must already have their ids.
pub fn check_rule(
    rule: &mut Rule,
    resources: &[Resource],
    environment: &Environment,
) -> Result<Statement, InvalidRule> {
    let statement = rule.compile_statement().map_err(InvalidRule::Syntax)?;
    let mut ids = BTreeSet::new();
    if !rule
        .all_actions()
        .all(|action| action.id.len() <= ACTION_ID_BYTES_MAX && !action.id.contains('/') && ids.insert(&action.id))
    {
        return Err(InvalidRule::Action(format!(
            "the id of an action must be unique, without / and up to {ACTION_ID_BYTES_MAX} bytes long"
        )));
    }
    if ids.len() > ACTIONS_MAX {
        return Err(InvalidRule::Action(format!("a rule can have {ACTIONS_MAX} actions and fallbacks")));
    }
    check_actions(&mut rule.actions, resources, environment).map_err(InvalidRule::Action)?;
    Ok(statement)
}

/// Validates a shared action.
pub fn check_shared_action(
    shared: &mut SharedAction,
    resources: &[Resource],
    environment: &Environment,
) -> Result<(), String> {
    let has_both_quotes = shared.topic.contains('"') && shared.topic.contains('\'');
    if !shared.topic.is_empty() && (has_both_quotes || !mqtt::topic::valid_filter(&shared.topic, None)) {
        return Err("the topic is no valid topic filter".into());
    }
    let mut actions = [shared.to_action()];
    if actions[0].is_reference() {
        return Err("a shared action cannot name another one".into());
    }
    check_actions(&mut actions, resources, environment)?;
    *shared = std::mem::take(shared).with_values_of(&actions[0]);
    Ok(())
}

fn check_actions(actions: &mut [Action], resources: &[Resource], environment: &Environment) -> Result<(), String> {
    for action in actions {
        let kind = catalog::action_type(&action.name)?;
        let named = |why| format!("{}: {why}", kind.name);
        action.params.check(catalog::all_action_fields(kind)).map_err(named)?;
        if action.params.is_at_least_once() && action.resource().is_none() {
            return Err(named("delivery at_least_once is for actions with a resource".into()));
        }
        let resource = resources.iter().find(|resource| Some(&*resource.id) == action.resource());
        if action.shared_id().is_some() && resource.is_none() && !action.is_reference() {
            return Err(named("a shared action needs a resource".into()));
        }
        // A rule may name a shared action that is made later.
        if !action.is_reference() {
            CompiledAction::compile(action, resource, environment).map_err(named)?;
        }
        check_actions(&mut action.fallbacks, resources, environment)?;
    }
    Ok(())
}

/// Checks a resource. It opens no connection.
pub fn check_resource(resource: &mut Resource, environment: &Environment) -> Result<(), String> {
    resource.config.check(catalog::resource_type(&resource.type_name)?.fields)?;
    for action in resource.implicit_rule().iter().flat_map(Rule::all_actions) {
        CompiledAction::compile(action, None, environment).map_err(|why| format!("local_topic: {why}"))?;
    }
    resource::open(resource, environment).map(drop)
}

/// Checks that the actions of a rule still compile after their resource changes. Actions that were already invalid are
/// ignored.
pub fn check_resource_change(
    rule: &Rule,
    earlier: &Resource,
    changed: &Resource,
    environment: &Environment,
) -> Result<(), String> {
    for action in rule.all_actions().filter(|action| action.resource() == Some(&changed.id)) {
        if let Err(why) = CompiledAction::compile(action, Some(changed), environment)
            && CompiledAction::compile(action, Some(earlier), environment).is_ok()
        {
            return Err(format!("rule {}: {}: {why}", rule.id, action.name));
        }
    }
    Ok(())
}
