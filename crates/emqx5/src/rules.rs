//! Rules, connectors, actions, sources and bridges, as our rules, resources and shared actions (decisions/rules.md#declared-definitions-and-dialects).
//!
//! | EMQX 5 | ours |
//! |---|---|
//! | connector `TYPE:NAME` | the resource `TYPE:NAME` |
//! | action `TYPE:NAME` | the shared action `TYPE:NAME` |
//! | source `mqtt:NAME` | the resource `source:mqtt:NAME`, whose `connection` is its connector |
//! | bridge | a connector, and an action or a source |

mod bridges;
pub mod documents;
mod keys;
mod reader;
mod tables;
#[cfg(test)]
mod tests;

use integration::definition::Resource;
use integration::engine::{check_resource, check_rule, check_shared_action};
use integration::environment::Environment;
use integration::sharing::Definitions;
use serde_json::json;

use crate::entry::Entry;
use crate::translation::Translation;
use reader::Reader;
pub use reader::Unsupported;
pub use tables::merge_params;

/// The setting that holds the translated definitions.
pub const DEFINITIONS_KEY: &str = "rule_engine.definitions";

/// Takes the sections `rule_engine`, `connectors`, `actions`, `sources` and `bridges`.
pub fn translate(root: &Entry, out: &mut Translation) {
    let ignores_sys = root.get("rule_engine.ignore_sys_message");
    if let Some(is_on) = ignores_sys.flag() {
        out.set("rule_engine.ignore_sys_message", if is_on { "on" } else { "off" }, &ignores_sys);
    }
    root.get("rule_engine").ignore_keys("jq_function_default_timeout jq_implementation_module", "there is no jq");
    out.set_default("rule_engine.dialect", "extended");
    let mut reader = Reader::read(root, Unsupported::Report);
    report_invalid(&mut reader, &Environment::new("node", root.root_dir()));
    let Reader { definitions, problems, .. } = reader;
    if definitions != Definitions::default() || !problems.is_empty() {
        let all = json!({"resources": definitions.resource_rows(), "rules": definitions.rules, "problems": problems});
        // In a file of our own form, these characters would begin a comment and the name of another key.
        out.set_default(DEFINITIONS_KEY, all.to_string().replace('#', r"\u0023").replace("$(", r"$\u0028"));
    }
}

/// Reads the definitions below `root`, and checks only their form. Also returns a text for each one that cannot run.
pub fn read(root: &Entry, unsupported: Unsupported) -> (Definitions, Vec<String>) {
    let Reader { definitions, problems, .. } = Reader::read(root, unsupported);
    (definitions, problems)
}

/// Reports the definitions that the rule engine would refuse. They are kept, so that the API shows them.
fn report_invalid(reader: &mut Reader<'_>, environment: &Environment) {
    let Definitions { resources, shared_actions, rules } = reader.definitions.clone();
    let find = |id: &str| resources.iter().find(|resource| resource.id == id);
    for resource in &resources {
        let mut trial = resource.clone();
        trial.expand(resource.connection().and_then(find));
        let outcome = match resource.connection().map(find) {
            Some(None) => Err("its connector does not exist, or cannot run".into()),
            _ => check_resource(&mut without_values_of_a_node(trial), environment),
        };
        outcome.unwrap_or_else(|why| reader.report(&resource.id, &format!("cannot run: {why}")));
    }
    for mut action in shared_actions {
        let outcome = match find(action.resource()) {
            Some(_) => check_shared_action(&mut action, &resources, environment),
            None => Err("its connector does not exist, or cannot run".into()),
        };
        outcome.unwrap_or_else(|why| reader.report(&format!("action:{}", action.id), &format!("cannot run: {why}")));
    }
    for mut rule in rules {
        rule.assign_action_ids(None);
        // The reader has reported the errors of the statement.
        if rule.compile_statement().is_ok()
            && let Err(why) = check_rule(&mut rule, &[], environment)
        {
            reader.report(&format!("rule:{}", rule.id), &format!("cannot run: {why}"));
        }
    }
}

/// Removes the files and the client ids that depend on the node. The alarm of the resource shows their faults.
fn without_values_of_a_node(mut resource: Resource) -> Resource {
    resource.config.0.shift_remove("static_clientids");
    resource.config.0.extend(["cacertfile", "certfile", "keyfile"].map(|name| (name.to_owned(), "".into())));
    resource.config.0.insert("verify".to_owned(), false.into());
    resource
}
