//! The warnings for which a rule or a resource is refused when it is written (decisions/rules.md#strict-values-and-parameters).

use super::names::MISSPELT;
use super::placeholders::names_in_params;
use super::{for_resource, warnings_for_actions};
use crate::definition::{Resource, Rule};
use crate::environment::Environment;

/// Words of the warnings about an unknown parameter, and about a field that can never have a value.
const MISTAKES: &[&str] = &["is unknown", "it is a parameter of the", "is always missing", "a placeholder cannot have"];

/// Fails for a mistake that the `earlier` version of the rule does not have. A rule that keeps the texts of EMQ X may rely on a
/// missing field, so only a misspelt parameter counts there.
pub fn refuse_rule_mistakes(
    rule: &Rule,
    earlier: Option<&Rule>,
    resources: &[Resource],
    environment: &Environment,
) -> Result<(), String> {
    let warnings = |rule: &Rule| {
        let Ok(statement) = rule.compile_statement() else { return Vec::new() };
        let names = Vec::from_iter(rule.all_actions().flat_map(|action| names_in_params(&action.params)));
        let of_schemas = statement.schema_warnings(&environment.schemas, &names);
        [statement.warnings(), &warnings_for_actions(&statement, &rule.actions, resources), &of_schemas].concat()
    };
    let words = if rule.is_strict() { MISTAKES } else { &[MISSPELT] };
    refuse_new(warnings(rule), &earlier.map(warnings).unwrap_or_default(), words)
}

pub fn refuse_resource_mistakes(resource: &Resource, earlier: Option<&Resource>) -> Result<(), String> {
    refuse_new(for_resource(resource), &earlier.map(for_resource).unwrap_or_default(), MISTAKES)
}

fn refuse_new(warnings: Vec<String>, earlier: &[String], words: &[&str]) -> Result<(), String> {
    // The place before a warning and the hint behind it may change with other parts of the rule.
    let core = |text: &str| text.split(';').next().and_then(|it| it.rsplit(": ").next()).map(str::to_owned);
    let is_new = |text: &String| earlier.iter().all(|old| core(old) != core(text));
    warnings.into_iter().find(|text| words.iter().any(|word| text.contains(word)) && is_new(text)).map_or(Ok(()), Err)
}
