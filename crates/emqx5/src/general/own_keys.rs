//! The section `flockmq`, whose keys are those of our settings.

use config::cluster_values::{normalize_boolean_word, object_prefix, unknown_key_message};
use config::{Origin, Settings};
use serde_json::Value;

use super::zones::add_zone;
use crate::Configuration;
use crate::entry::Entry;
use crate::translation::{DEFAULT_ZONE, Translation};

pub(super) fn translate(section: &Entry, out: &mut Translation) {
    section.members().iter().for_each(|(word, entry)| translate_key(word, entry, out));
    let named: Vec<String> = out.own_keys.iter().filter_map(|key| object_prefix(key)).map(str::to_owned).collect();
    for object in named {
        if let Some(zone) = object.strip_prefix("zone.") {
            add_zone(zone, out);
        } else if object.starts_with("listener.") && out.value(&object).is_none() {
            section.warn(&format!("{object} has no address. Beside further keys, write \"{object}\" in quotes"));
        } else if object.starts_with("listener.") {
            // A listener without a zone would have no ACL.
            out.set_default(format!("{object}.zone"), DEFAULT_ZONE);
            let zone = out.value(&format!("{object}.zone")).unwrap_or(DEFAULT_ZONE).to_owned();
            add_zone(&zone, out);
        }
    }
}

fn translate_key(key: &str, entry: &Entry, out: &mut Translation) {
    if entry.is_object() {
        return entry.members().iter().for_each(|(word, member)| translate_key(&format!("{key}.{word}"), member, out));
    }
    let value = if entry.is_list() { entry.texts().map(|texts| texts.join(",")) } else { entry.text() };
    let is_variable = matches!(entry.origin(), Origin::Variable(_));
    match key {
        "node.name" | "node.data_dir" => entry.refuse(format!("set {key} outside of this section")),
        _ if !config::is_setting(key) && is_variable => entry.warn(&unknown_key_message(key)),
        _ if !config::is_setting(key) => entry.refuse(unknown_key_message(key)),
        _ if !is_variable && out.values.get(key).is_some_and(|known| known.wins_over_cluster) => {}
        _ => {
            out.set(key, normalize_boolean_word(key, &value.unwrap_or_default()), entry);
            out.own_keys.push(key.to_owned());
        }
    }
}

pub(super) fn show(settings: &Settings) -> Value {
    let keys = Configuration::of(settings).into_iter().flat_map(|configuration| &configuration.own_keys);
    keys.filter_map(|key| Some((key, config::secrets::redacted_value(key, settings.effective_value(key)?)))).collect()
}
