//! The JSON form of a rule in API answers.

use std::collections::BTreeMap;

use integration::definition::{Action, OnActionFailed, Resource, Rule};
use integration::engine::{ActionMetrics, PLUGIN, RuleMetrics, RuleStatus};
use integration::form::Params;
use management::Admin;
use management::rule_engine::secrets;
use rules::Statement;
use schemars::JsonSchema;
use serde::Serialize;

use crate::rest::answer::OfNode;

#[derive(Serialize, JsonSchema)]
pub(super) struct RuleView {
    id: String,
    rawsql: String,
    /// The topics of `FROM`.
    #[serde(rename = "for")]
    topics: Vec<String>,
    actions: Vec<ActionView>,
    enabled: bool,
    on_action_failed: OnActionFailed,
    /// `classic` or `extended`.
    dialect: &'static str,
    description: String,
    /// Milliseconds since 1970.
    created_at: u64,
    metrics: Vec<OfNode<RuleMetrics>>,
    /// Probable mistakes.
    pub warnings: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
struct ActionView {
    id: String,
    name: String,
    params: Params,
    fallbacks: Vec<ActionView>,
    metrics: Vec<OfNode<ActionMetrics>>,
}

impl RuleView {
    /// `by_node` has the name of each node, and the status of its rules by id. `resources` are the resources of the rule.
    pub fn new(
        admin: &Admin,
        rule: Rule,
        resources: &[Resource],
        by_node: &[(String, BTreeMap<String, RuleStatus>)],
    ) -> RuleView {
        let statement = admin.integration.engine.statement(&rule.id);
        let mut warnings =
            statement.as_deref().map(|it| rule_warnings(it, &rule.actions, resources)).unwrap_or_default();
        let unrecorded = disabled_rule_warning(&rule);
        let Rule { id, rawsql, actions, enabled, on_action_failed, description, created_at, dialect, .. } =
            secrets::mask_rule_secrets(rule);
        let statuses: Vec<_> = by_node.iter().filter_map(|(node, all)| Some((node, all.get(&id)?))).collect();
        let topics = statement.as_deref().map(Statement::topics).unwrap_or_default().to_vec();
        if !admin.node.settings().modules.plugins.is_on(PLUGIN) {
            warnings.push(format!("no rule runs on {}, because the plugin {PLUGIN} is off", admin.node.name()));
        }
        warnings.extend(unrecorded.map(str::to_owned));
        let metrics = statuses.iter().map(|(node, status)| OfNode::new(node, &status.metrics)).collect();
        let actions = action_views(actions, resources, &statuses);
        RuleView {
            id,
            rawsql,
            topics,
            actions,
            enabled,
            on_action_failed,
            dialect: dialect.name(),
            description,
            created_at,
            metrics,
            warnings,
        }
    }
}

/// The warnings about a statement, and about the actions that get its results.
pub(super) fn rule_warnings(statement: &Statement, actions: &[Action], resources: &[Resource]) -> Vec<String> {
    [statement.warnings(), &integration::warnings::warnings_for_actions(statement, actions, resources)].concat()
}

/// Returns a warning if the rule is disabled although it has an action with `at_least_once`.
pub(super) fn disabled_rule_warning(rule: &Rule) -> Option<&'static str> {
    (!rule.enabled && rule.all_actions().any(|action| action.params.is_at_least_once())).then_some(
        "the rule is disabled, so at_least_once does not hold: new messages are acknowledged, but never reach its sinks. \
         Waiting records are still sent",
    )
}

fn action_views(actions: Vec<Action>, resources: &[Resource], statuses: &[(&String, &RuleStatus)]) -> Vec<ActionView> {
    let view = |action: Action| {
        let (params, Action { id, name, fallbacks, .. }) = (action.shown_params(resources), action);
        let metrics =
            statuses.iter().filter_map(|(node, status)| Some(OfNode::new(node, status.actions.get(&id)?))).collect();
        ActionView { id, name, params, fallbacks: action_views(fallbacks, resources, statuses), metrics }
    };
    actions.into_iter().map(view).collect()
}
