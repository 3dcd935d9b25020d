//! The front end that `config` calls in the mode: it runs all translators, and judges the keys that they have left over.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use config::{Environment, FrontEnd, Origin, Problem, Problems, Settings, Translated};

use crate::entry::{Findings, Leftover, PROBLEMS_MAX, Reading};
use crate::layers::{self, Layers};
use crate::translation::Translation;
use crate::tree::Tree;
use crate::{access, attributes, general, hocon, rules, sys_topics};

/// The words of keys that restrict clients. A translator must take each key with such a word.
const PROTECTING: [&str; 6] =
    ["authentication", "authorization", "enable_authn", "mountpoint", "client_attrs_init", "clientid_override"];
/// The plugins and modules that EMQX 5 cannot switch off.
const ALWAYS_ON: [&str; 4] = ["emqx_management", "emqx_dashboard", "emqx_rule_engine", "emqx_mod_presence"];

/// Returns the environment with the front end that `EMQX_COMPAT` selects.
///
/// # Errors
/// The variable has an unknown value.
pub fn select_mode(environment: Environment) -> Result<Environment, String> {
    match environment.variable("EMQX_COMPAT").map(|value| value.trim().trim_matches(['"', '\''])) {
        None | Some("") => Ok(environment),
        Some("5") => Ok(environment.with_front_end(&Emqx5)),
        Some(_) => Err("EMQX_COMPAT must be 5 for an installation of EMQX 5, and otherwise not be set".to_owned()),
    }
}

/// Returns whether the settings come from an installation of EMQX 5.
pub fn is_on(settings: &Settings) -> bool {
    Configuration::of(settings).is_some()
}

/// The configuration of EMQX 5 that a node has read last.
#[derive(Debug)]
pub struct Configuration {
    /// All layers, merged.
    pub tree: Tree,
    pub(crate) layers: Layers,
    /// Names of the variables that set no key.
    pub(crate) unknown: BTreeSet<String>,
    /// Our keys that the section `flockmq` sets.
    pub(crate) own_keys: Vec<String>,
}

impl Configuration {
    /// Returns `None` without `EMQX_COMPAT=5`.
    pub fn of(settings: &Settings) -> Option<&Configuration> {
        settings.layers.translated.as_ref()?.source.downcast_ref()
    }
}

#[derive(Debug)]
struct Emqx5;

impl FrontEnd for Emqx5 {
    fn read(&self, root: &Path, environment: &Environment) -> Result<Translated, Problems> {
        let layers = Layers::read(root, environment).map_err(|problem| Problems(vec![problem]))?;
        let mut unknown = layers.misplaced_login_variables();
        let mut tree = layers.merge(&unknown);
        let (mut out, mut findings) = translate(Reading::new(&tree, root, environment));
        // EMQX 5 drops an unknown variable before it merges. One that stayed could make up a listener, or replace a value.
        unknown.extend(unknown_variables(&layers, &findings.leftovers));
        if !unknown.is_empty() {
            tree = layers.merge(&unknown);
            (out, findings) = translate(Reading::new(&tree, root, environment));
        }
        judge_leftovers(&mut findings);
        let Findings { mut problems, mut warnings, ignored, .. } = findings;
        if !problems.is_empty() {
            problems.extend(syntax_errors(&problems, environment));
            return Err(Problems(problems));
        }
        warnings.extend(environment.variables().filter_map(|(name, _)| variable_warning(name, &layers, &unknown)));
        let files = layers.files.clone();
        let source = Arc::new(Configuration { tree, layers, unknown, own_keys: out.own_keys });
        Ok(Translated { values: out.values, files, warnings, ignored, source })
    }

    fn locate_node(&self, root: &Path, environment: &Environment) -> (String, String) {
        layers::locate_node(root, environment)
    }
}

/// Runs all translators.
pub(crate) fn translate(reading: Reading) -> (Translation, Findings) {
    let (root, mut out) = (reading.root(), Translation::default());
    let listeners = general::translate(&root, reading.environment(), &mut out);
    attributes::translate(&root, &listeners, &mut out);
    access::translate(&root, &listeners, &mut out);
    rules::translate(&root, &mut out);
    sys_topics::translate(&root, &mut out);
    ALWAYS_ON.iter().for_each(|name| out.set_default(format!("plugins.preset.{name}"), "on"));
    general::finish(&root, &listeners, &mut out);
    crate::later_keys::judge(&root);
    (out, reading.finish())
}

/// Returns the syntax errors of the refused variables that begin like an object or a list. These have counted as plain text.
fn syntax_errors(problems: &[Problem], environment: &Environment) -> Vec<Problem> {
    let is_refused = |name: &str| problems.iter().any(|it| it.origin == Some(Origin::Variable(name.to_owned())));
    let refused =
        environment.variables().filter(|(name, text)| text.trim_start().starts_with(['{', '[']) && is_refused(name));
    let errors = refused.filter_map(|(name, text)| hocon::variable_error(name, text));
    errors.map(|it| Problem::new(it.origin, it.key, format!("this is not valid HOCON: {}", it.text))).collect()
}

fn may_protect(leftover: &Leftover) -> bool {
    !leftover.is_unknown_to_emqx && leftover.key.split('.').any(|word| PROTECTING.contains(&word))
}

/// Returns the names of the variables of which no translator has taken anything, unless they may restrict clients.
fn unknown_variables(layers: &Layers, leftovers: &[Leftover]) -> Vec<String> {
    let unknown = layers.variables.iter().filter(|variable| {
        let mut values = 0;
        variable.value.visit(&mut |tree| values += usize::from(tree.is_scalar()));
        let own = leftovers
            .iter()
            .filter(|it| it.origin == variable.value.origin && !may_protect(it) && !it.replaces_section);
        values > 0 && own.count() == values
    });
    unknown.map(|variable| variable.name.clone()).collect()
}

/// Turns the leftovers into problems and warnings, as EMQX 5 treats unknown keys.
pub(crate) fn judge_leftovers(findings: &mut Findings) {
    let mut sections = BTreeSet::new();
    for leftover in std::mem::take(&mut findings.leftovers) {
        if findings.problems.len() >= PROBLEMS_MAX {
            break;
        }
        let Leftover { key, origin, .. } = &leftover;
        let section = key.split('.').next().unwrap_or_default();
        let why = match origin {
            _ if !layers::is_section(section) => {
                let line = || format!("{origin}: {section} has no effect, as EMQX 5 has no such section");
                findings.warnings.extend(sections.insert(section.to_owned()).then(line));
                continue;
            }
            _ if leftover.is_empty => {
                findings.ignored.push(("these keys are empty, and EMQX 5.8 does not have them", key.clone()));
                continue;
            }
            _ if leftover.replaces_section => "must be an object such as {KEY = VALUE}",
            _ if may_protect(&leftover) => "this key is unknown or cannot be applied here, and it may restrict clients",
            Origin::Variable(_) => {
                findings.warnings.push(format!("{origin}: {key} has no effect, as EMQX 5 has no such key"));
                continue;
            }
            _ => "EMQX 5.8 has no such key, or none with this kind of value",
        };
        findings.problems.push(Problem::new(Some(origin.clone()), Some(key.clone()), format!("{key}: {why}")));
    }
}

/// Returns the warning for a variable that sets no key, if its author has probably expected an effect.
fn variable_warning(name: &str, layers: &Layers, unknown: &BTreeSet<String>) -> Option<String> {
    let rest = name.strip_prefix("EMQX_")?;
    let is_applied = layers.variables.iter().any(|variable| variable.name == name) && !unknown.contains(name);
    let key = rest.to_lowercase().replace("__", ".");
    let advice = match key.as_str() {
        _ if is_applied => return None,
        "node.name" | "node.cookie" | "log.to" => return None,
        "loaded_plugins" | "loaded_modules" => "The configuration switches each feature on".to_owned(),
        _ if config::is_setting(&key) && ["allow_anonymous", "auth", "acl_"].iter().any(|word| key.contains(word)) => {
            "IT KEEPS NO CLIENT OUT: only authentication and authorization do".to_owned()
        }
        _ if config::is_setting(&key) => format!("EMQX_FLOCKMQ__{rest} sets our key of that name"),
        _ => {
            return unknown
                .contains(name)
                .then(|| format!("environment {name}: it has no effect, as EMQX 5 has no key {key}"));
        }
    };
    Some(format!(
        "environment {name}: this variable of EMQ X 4.x has NO EFFECT with EMQX_COMPAT=5, as in EMQX 5. {advice}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_keys_count_against_the_limit_of_problems() {
        let tree = hocon::parse(&format!("mqtt.a = [{}]", "1,".repeat(2 * PROBLEMS_MAX)), "file").unwrap();
        let (_, mut findings) = translate(Reading::new(&tree, Path::new("."), &Environment::default()));
        judge_leftovers(&mut findings);
        assert_eq!(findings.problems.len(), PROBLEMS_MAX);
    }
}
