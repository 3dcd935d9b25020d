//! The configuration as one `etc/emqx.conf`, and the comparison of such a file with the shipped one.

use crate::groups::{file_of, find_declaration};
use crate::load::NO_PLUGIN_FILES;
use crate::problem::Origin;
use crate::settings::Settings;
use crate::values::Values;
use crate::{lines, shipped};

impl Settings {
    /// Returns the lines of an `etc/emqx.conf` that has all values, also those of plugins, variables and the cluster. Secrets are
    /// in clear text, unless they come from a file of their own.
    ///
    /// # Errors
    /// The keys whose values a line cannot hold.
    pub fn as_single_file(&self) -> Result<String, Vec<String>> {
        let mut values = self.layers.merged();
        values.entries.insert("plugins.etc_dir".to_owned(), (NO_PLUGIN_FILES.to_owned(), Origin::Default));
        let fits =
            |value: &str| value.trim() == value && !value.contains(['\n', '\r']) && lines::references(value).is_empty();
        let unfit: Vec<String> =
            values.iter().filter(|(_, value)| !fits(value)).map(|(key, _)| key.to_owned()).collect();
        if unfit.is_empty() {
            Ok(values.iter().map(|(key, value)| format!("{key} = {value}\n")).collect())
        } else {
            Err(unfit)
        }
    }
}

/// Returns the file that a key belongs in, such as `etc/emqx.conf`; `None` if there is no such setting.
pub fn file_of_setting(key: &str) -> Option<String> {
    find_declaration(key).map(|(group, _)| file_of(group))
}

/// If a text is a valid `etc/emqx.conf`, returns the keys in which it differs from the shipped one. The paths of a package are no
/// difference.
pub fn changes_to_shipped_file(text: &str) -> Option<Vec<String>> {
    let parsed = lines::parse(text, "");
    if !parsed.problems.is_empty() || parsed.settings.iter().any(|(key, ..)| find_declaration(key).is_none()) {
        return None;
    }
    let entries = parsed.settings.into_iter().map(|(key, value, _)| (key, (value, Origin::Default))).collect();
    let values = Values { entries, ..Values::default() };
    let (_, original) = shipped::FILES.iter().find(|(file, _)| *file == "etc/emqx.conf")?;
    let shipped_keys = lines::parse(original, "").settings.into_iter().map(|(key, ..)| key);
    let removed = shipped_keys.filter(|key| values.text(key).is_none());
    let changed = values.iter().map(|(key, _)| key.to_owned()).filter(|key| !values.is_as_shipped(key));
    Some(changed.chain(removed).chain(parsed.includes.iter().map(|_| "include".to_owned())).collect())
}
