//! A request reads neither files nor variables. But it may repeat those that the node's own configuration names, because EMQX's
//! operator sends its whole text with each edit.

use config::Settings;
use config::cluster_values::file_path_in_value;
use config::secrets::HIDDEN;
use serde_json::Value as Json;

use crate::configuration::Configuration;
use crate::entry::expand_path;

/// True if a value names the file that its key already has.
pub(super) fn is_present_file(settings: &Settings, key: &str, value: &str) -> bool {
    let layers = &settings.layers;
    let present = layers.cluster_value(key).or_else(|| layers.files.entry(key).map(|(text, _)| text));
    let paths = file_path_in_value(key, value).zip(present.and_then(|text| file_path_in_value(key, text)));
    paths.is_some_and(|(given, present)| expand_path(given, &layers.environment) == present)
}

/// Rewrites the files that the connectors of a document repeat: a password becomes the mask, and a path gets its variable.
pub fn keep_files_of_connectors(settings: &Settings, document: &mut Json) {
    for section in ["connectors", "bridges"] {
        let own = Configuration::of(settings).and_then(|it| it.tree.member(section));
        if let Some((given, own)) = document.get_mut(section).zip(own) {
            keep_files(settings, section, given, &own.to_json());
        }
    }
}

fn keep_files(settings: &Settings, name: &str, given: &mut Json, own: &Json) {
    match given {
        Json::Object(all) => all.iter_mut().for_each(|(name, it)| keep_files(settings, name, it, &own[name])),
        Json::Array(all) => all.iter_mut().enumerate().for_each(|(at, it)| keep_files(settings, name, it, &own[at])),
        Json::String(text) if own.as_str() == Some(text.as_str()) => match name {
            "password" if text.starts_with("file://") => *text = HIDDEN.to_owned(),
            "cacertfile" | "certfile" | "keyfile" => *text = expand_path(text, &settings.layers.environment),
            _ => {}
        },
        _ => {}
    }
}
