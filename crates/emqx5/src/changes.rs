//! Turns a further layer of HOCON, from `conf load` or from a backup, into values of the cluster.
//!
//! The settings in force are translated back, and then forth with and without that layer. The differences are the change.

mod chains;
mod known_files;

use config::cluster_values::is_per_node;
use config::secrets::redacted_value;
use config::{ClusterValues, Environment, Origin, Problem, Problems, Settings};
use serde_json::Value as Json;

use crate::configuration::{Configuration, judge_leftovers, translate};
use crate::entry::Reading;
use crate::rules::DEFINITIONS_KEY;
use crate::translation::{Translation, key_word};
use crate::tree::Tree;
use crate::{general, layers};
pub(crate) use chains::ChainMerge;
pub use known_files::keep_files_of_connectors;

/// The sections whose content becomes records, and not settings.
pub const RULE_SECTIONS: [&str; 5] = ["rule_engine", "connectors", "actions", "sources", "bridges"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overlay {
    /// Keys and elements of chains that the layer does not name stay.
    Merge,
    /// Each top-level section of the layer replaces the present one.
    Replace,
}

/// The author of a layer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trust {
    /// The user of the host who may read the node's files and variables.
    Owner,
    Request,
}

#[derive(Debug, Default)]
pub struct Changes {
    /// An empty value unsets its key.
    pub values: ClusterValues,
    /// The parts of the layer that have no effect, a line for each cause.
    pub notes: Vec<String>,
    /// The keys of a backup that are left alone, because the main file or a variable sets them.
    pub overridden: Vec<String>,
}

/// Returns the values that make a running cluster follow `layer`. The rules and their connectors are left out.
///
/// # Errors
/// The problems of the layer, each with its line.
pub fn changes(settings: &Settings, layer: &Tree, overlay: Overlay, trust: Trust) -> Result<Changes, Problems> {
    changes_with(settings, layer, overlay, trust, ChainMerge::Keys)
}

pub(crate) fn changes_with(
    settings: &Settings,
    layer: &Tree,
    overlay: Overlay,
    trust: Trust,
    merge: ChainMerge,
) -> Result<Changes, Problems> {
    let Some(configuration) = Configuration::of(settings) else {
        let text = "settings of EMQX 5 are applied only by a node that runs with EMQX_COMPAT=5".to_owned();
        return Err(Problems(vec![Problem::new(None, None, text)]));
    };
    let empty = Environment::default();
    let run = |tree: &Tree| {
        let (out, mut findings) = translate(match trust {
            Trust::Owner => Reading::new(tree, &settings.root, &settings.layers.environment),
            Trust::Request => Reading::of_request(tree, &settings.root, &empty),
        });
        judge_leftovers(&mut findings);
        (out, findings)
    };
    let (present, layer) = (present_tree(configuration, settings), without_rules(layer.clone()));
    let (before, known) = run(&present);
    let (after, mut found) = run(&lay_over(present, &layer, overlay, merge));
    found.problems.retain(|problem| !known.problems.contains(problem));
    if !found.problems.is_empty() {
        return Err(Problems(found.problems));
    }
    let is_named = |origin: &Origin| match (origin, &layer.origin) {
        (Origin::Line { file, .. }, Origin::Line { file: own, .. }) => file == own,
        (origin, own) => origin == own,
    };
    let mut values = differences(&before, &after);
    let named = after.values.iter().filter(|(_, value)| is_named(&value.origin));
    values.extend(named.map(|(key, value)| (key.clone(), value.text.clone())));
    // The present elements of these lists may have any ids, which the translation back does not keep.
    for (section, prefix) in [("rewrite", "module.rewrite."), ("auto_subscribe", "module.subscription.")] {
        let keys = settings.values.iter().map(|(key, _)| key).chain(after.values.keys().map(String::as_str));
        let keys = keys.filter(|key| key.starts_with(prefix) && layer.member(section).is_some());
        values.extend(keys.map(|key| (key.to_owned(), after.value(key).unwrap_or_default().to_owned())));
    }
    chains::use_present_names(&mut values, settings);
    if overlay == Overlay::Merge {
        chains::keep_order(&mut values, settings, merge);
    }
    // The author of a request could send a restored secret to another server.
    if trust == Trust::Owner {
        chains::restore_secrets(&mut values, settings);
    }
    let given = values.clone();
    values.retain(|key, value| {
        let now = settings.effective_value(key).unwrap_or_default();
        let is_same = now == value
            || config::value::duration(now).is_ok_and(|time| config::value::duration(value) == Ok(time))
            || redacted_value(key, now) == *value
            || (trust == Trust::Request && known_files::is_present_file(settings, key, value))
            || (value.is_empty() && settings.values.entry(key).is_none());
        key != DEFINITIONS_KEY && !is_same
    });
    if trust == Trust::Request {
        chains::keep_repeated_secrets(&mut values, &given, settings);
    }

    let mut notes: Vec<String> = found.warnings.into_iter().filter(|line| !known.warnings.contains(line)).collect();
    let per_node: Vec<String> = values.extract_if(.., |key, _| is_per_node(key)).map(|(key, _)| key).collect();
    let ignored: Vec<String> =
        found.ignored.into_iter().filter(|it| !known.ignored.contains(it)).map(|(_, key)| key).collect();
    for (keys, cause) in [(per_node, "Each node has its own value"), (ignored, "No effect here")] {
        notes.extend((!keys.is_empty()).then(|| format!("{cause}: {}", keys.join(", "))));
    }
    Ok(Changes { values, notes, overridden: Vec::new() })
}

/// Returns the values that the files which the cluster has written add to the other layers of this node.
pub fn cluster_layer_values(settings: &Settings) -> ClusterValues {
    let Some(Configuration { tree, layers, unknown, .. }) = Configuration::of(settings) else {
        return ClusterValues::new();
    };
    let run = |tree: &Tree| translate(Reading::new(tree, &settings.root, &settings.layers.environment)).0;
    let mut values = differences(&run(&layers.without_cluster().merge(unknown)), &run(tree));
    values.retain(|key, _| key != DEFINITIONS_KEY && !is_per_node(key));
    values
}

/// Returns the values that the files of this node would give if they switched a listener on.
pub fn values_with_listener_on(settings: &Settings, kind: &str, name: &str) -> ClusterValues {
    let Some(configuration) = Configuration::of(settings) else { return ClusterValues::new() };
    let on = serde_json::json!({"listeners": {kind: {name: {"enable": true, "enabled": null}}}});
    let mut tree = without_rules(configuration.tree.clone());
    tree.merge(Tree::from_json(&on, &Origin::Default));
    translate(Reading::new(&tree, &settings.root, &settings.layers.environment)).0.into_values()
}

fn differences(before: &Translation, after: &Translation) -> ClusterValues {
    let keys = before.values.keys().chain(after.values.keys()).filter(|key| before.value(key) != after.value(key));
    keys.map(|key| (key.clone(), after.value(key).unwrap_or_default().to_owned())).collect()
}

/// Returns the settings in force as a tree. The node's own layers lie below, as they also have the listeners that are off.
fn present_tree(configuration: &Configuration, settings: &Settings) -> Tree {
    let document = general::to_document(settings);
    let mut files = configuration.tree.to_json();
    // The cluster may have switched a listener of the files on or off. One that it has removed passes nothing on to a new one.
    for (kind, listeners) in files.get_mut("listeners").and_then(Json::as_object_mut).into_iter().flatten() {
        for (name, listener) in listeners.as_object_mut().into_iter().flatten() {
            if let Some(keys) = listener.as_object_mut() {
                if settings.layers.cluster.contains_key(&format!("listener.{kind}.{}.*", key_word(name))) {
                    keys.clear();
                }
                keys.remove("enabled");
                keys.insert(
                    "enable".to_owned(),
                    (document["listeners"][kind][key_word(name)]["enable"] == true).into(),
                );
            }
        }
    }
    let mut tree = without_rules(Tree::from_json(&files, &Origin::Default));
    // An older spelling would win over the key of the layer. The document has all values of the log anyway.
    tree.remove("log");
    tree.merge(Tree::from_json(&document.into(), &Origin::Default));
    tree
}

pub(crate) fn without_rules(mut tree: Tree) -> Tree {
    let engine = tree.member("rule_engine").cloned();
    RULE_SECTIONS.iter().for_each(|section| tree.remove(section));
    if let Some(mut engine) = engine {
        engine.remove("rules");
        tree.replace(&["rule_engine".to_owned()], engine);
    }
    tree
}

fn lay_over(mut tree: Tree, layer: &Tree, overlay: Overlay, merge: ChainMerge) -> Tree {
    let mut layer = layer.clone();
    if overlay == Overlay::Replace {
        layer.members().iter().filter(|(name, _)| layers::is_section(name)).for_each(|(name, _)| tree.remove(name));
    }
    for path in [&["authentication"][..], &["authorization", "sources"]] {
        let [present, new] = [&tree, &layer].map(|root| path.iter().try_fold(root, |tree, word| tree.member(word)));
        let present = present.filter(|_| merge != ChainMerge::OverShippedAcl || path == ["authentication"]);
        if let Some(chain) = present.zip(new).map(|(present, new)| chains::merge(present, new, merge)) {
            let path: Vec<String> = path.iter().map(|word| (*word).to_owned()).collect();
            layer.replace(&path, chain);
        }
    }
    tree.merge(layer);
    tree
}
