//! The files that settings name and the cluster keeps as records, such as certificates that came with an import.

use std::collections::BTreeMap;

use config::{ClusterValues, Settings};
use emqx5::data::files;
use node::{RecordKind, RecordMap};

pub const FILES: RecordKind = RecordKind(files::RECORD_KIND);

/// Returns the texts of the shared files that these values name, by the key of each value.
pub fn named_by(values: &ClusterValues, settings: &Settings, records: &RecordMap) -> BTreeMap<String, String> {
    let text = |value: &str| {
        let path = settings.root.join(value);
        let name = path.strip_prefix(&settings.node.data_dir).ok()?.to_str()?;
        let name = records.keys().find(|own| files::is_text_of(name, own) && !files::is_layer(own))?;
        String::from_utf8(files::decode(records.get(name)?)?).ok()
    };
    values.iter().filter_map(|(key, value)| Some((key.clone(), text(value)?))).collect()
}

/// Returns the value by which a setting names an imported file. It is relative if it can be, so that it fits each node.
pub fn path_of(text: &str, settings: &Settings) -> String {
    let path = settings.node.data_dir.join(files::upload_name(text));
    path.strip_prefix(&settings.root).unwrap_or(&path).display().to_string()
}
