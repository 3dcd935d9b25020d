//! The settings as operators see them: each with its value, its default and its origin.

use std::collections::BTreeSet;

use crate::difference::effective_value;
use crate::groups::{all_rows, find_declaration, when_change_applies};
use crate::problem::Origin;
use crate::secrets::{HIDDEN, is_secret, redacted_value};
use crate::settings::Settings;
use crate::table::{Applies, Effect, Row};
use crate::values::Values;

/// A setting with its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedSetting {
    pub key: String,
    /// The current value; `None` if the setting is not set and has no default.
    pub value: Option<String>,
    pub default: Option<&'static str>,
    /// The line or variable that sets the value; `None` if the default applies.
    pub origin: Option<Origin>,
    pub has_effect: bool,
    pub applies: Applies,
    pub description: String,
}

/// A setting whose value in the files differs from the one in use. Secrets are hidden.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EditedSetting {
    pub in_use: ListedSetting,
    pub in_files: ListedSetting,
}

impl Values {
    /// Returns all settings that are set, plus the unset settings that have an effect, sorted by key. Secrets are hidden.
    pub fn list_settings(&self) -> Vec<ListedSetting> {
        let set = self.iter_with_origins().filter_map(|(key, value, origin)| {
            let (_, row) = find_declaration(key)?;
            Some(listed_setting(key, row, Some(value), Some(origin.clone())))
        });
        let unset = all_rows()
            .filter(|row| row.effect == Effect::Works && !row.key.contains('$') && self.entry(row.key).is_none());
        let mut all: Vec<ListedSetting> =
            set.chain(unset.map(|row| listed_setting(row.key, row, row.default, None))).collect();
        all.sort_by(|a, b| a.key.cmp(&b.key));
        all.dedup_by(|a, b| a.key == b.key);
        all
    }

    /// Returns whether a key's value differs from the value that it has with the shipped files.
    pub fn is_changed(&self, key: &str) -> bool {
        let Some((_, row)) = find_declaration(key) else { return false };
        let shipped = Values::shipped().text(key);
        // A zone key that is not set inherits its value from `mqtt.…`, so setting it counts as a change even with the
        // default value.
        let is_set = self.entry(key).is_some_and(|(_, origin)| *origin != Origin::Default);
        let is_added = shipped.is_none() && row.key.contains('$') && is_set;
        let usual = shipped.or(row.default);
        is_added || (!self.has_value_of(key, usual) && self.value_or_default(key, row) != usual)
    }

    /// Returns the settings that have an effect and whose value in `files` differs from this one, sorted by key.
    pub fn edited_settings(&self, files: &Values) -> Vec<EditedSetting> {
        let keys: BTreeSet<&str> = self.iter().chain(files.iter()).map(|(key, _)| key).collect();
        let edited = |key: &str| {
            let (_, row) = find_declaration(key).filter(|(_, row)| row.effect == Effect::Works)?;
            // A variable wins over the files, and does not change while the node runs.
            let is_variable = matches!(self.entry(key), Some((_, Origin::Variable(_))));
            // The line names a secret's file. A change of that file's content does not count as an edit of the setting.
            let is_same_file = self.secret_files.get(key).is_some_and(|file| files.secret_files.get(key) == Some(file));
            if is_variable || is_same_file || self.value_or_default(key, row) == files.value_or_default(key, row) {
                return None;
            }
            let of = |values: &Values| {
                listed_setting(
                    key,
                    row,
                    values.value_or_default(key, row),
                    values.entry(key).map(|(_, origin)| origin.clone()),
                )
            };
            Some(EditedSetting { in_use: of(self), in_files: of(files) })
        };
        keys.into_iter().filter_map(edited).collect()
    }

    /// Returns the keys that are set and have no effect, grouped by the reason.
    pub fn without_effect(&self) -> Vec<(Effect, Vec<&str>)> {
        let mut found: Vec<(Effect, Vec<&str>)> = Vec::new();
        for (key, _) in self.iter() {
            let Some((_, row)) = find_declaration(key) else { continue };
            if row.effect == Effect::Works {
                continue;
            }
            match found.iter_mut().find(|(effect, _)| *effect == row.effect) {
                Some((_, keys)) => keys.push(key),
                None => found.push((row.effect, vec![key])),
            }
        }
        found
    }

    /// Returns the plugin whose file holds the key, or `core`.
    pub fn group_of(&self, key: &str) -> &'static str {
        find_declaration(key).map_or("core", |(group, _)| group)
    }

    fn keys_of_listeners_and_zones(&self) -> Vec<String> {
        let rows = all_rows().filter(|row| row.effect == Effect::Works && row.key.matches('$').count() == 1);
        let keys = rows.filter_map(|row| row.key.split_once(".$name.")).flat_map(|(kind, word)| {
            let names = match kind {
                "zone" => self.zone_names(),
                _ if kind.starts_with("listener.") => self.names_under_prefix(kind),
                _ => Vec::new(),
            };
            names.into_iter().map(move |name| format!("{kind}.{name}.{word}"))
        });
        keys.collect()
    }

    fn value_or_default(&self, key: &str, row: &Row) -> Option<&str> {
        self.entry(key).map(|(value, _)| value).or(row.default)
    }
}

impl Settings {
    /// Returns [`Values::list_settings`], plus the unset keys of each listener and zone, those that only the next start sets, and `further`
    /// if it is a valid key.
    pub fn list_settings(&self, further: Option<&str>) -> Vec<ListedSetting> {
        let (waiting, of_objects) = (self.waiting_for_restart(), self.values.keys_of_listeners_and_zones());
        let unset = |key| Some(listed_setting(key, find_declaration(key)?.1, effective_value(&self.values, key), None));
        let mut all = self.values.list_settings();
        all.extend(waiting.iter().chain(&of_objects).map(String::as_str).chain(further).filter_map(unset));
        all.sort_by(|a, b| a.key.cmp(&b.key));
        all.dedup_by(|a, b| a.key == b.key);
        all
    }
}

fn listed_setting(key: &str, row: &Row, value: Option<&str>, origin: Option<Origin>) -> ListedSetting {
    let is_secret = is_secret(key);
    ListedSetting {
        key: key.to_owned(),
        value: value.map(|value| redacted_value(key, value)),
        default: row.default.map(|default| if is_secret { HIDDEN } else { default }),
        origin,
        has_effect: row.effect == Effect::Works,
        applies: when_change_applies(key),
        description: row.doc.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Environment, load};

    #[test]
    fn each_setting_has_a_value_and_an_origin_and_no_secret_is_shown() {
        let root = tempfile::tempdir().unwrap();
        let lines = "node.name = a@127.0.0.1\nnode.cookie = hidden-1\n\
                     cluster.etcd.server = http://joe:hidden-2@a:1,http://b:2\n\
                     zone.external.max_inflight = 7\nnode.process_limit = 2000000\n";
        std::fs::create_dir_all(root.path().join("etc/plugins")).unwrap();
        std::fs::write(root.path().join("etc/emqx.conf"), lines).unwrap();
        let user = "auth.user.1.username = joe\nauth.user.1.password = hidden-3\n";
        std::fs::write(root.path().join("etc/plugins/emqx_auth_mnesia.conf"), user).unwrap();
        let environment = Environment::from_pairs([("EMQX_MQTT__MAX_PACKET_SIZE", "2MB")]);
        let all = load(root.path(), &environment).unwrap().values.list_settings();
        assert!(!format!("{all:?}").contains("hidden-"), "{all:?}");
        assert_eq!(redacted_value("web.hook.url", "http://joe:a,b@h/x"), "http://h/x");
        assert_eq!(
            redacted_value("web.hook.url", "joe:a@h/x?db=1&Token=t&api_key=k"),
            "h/x?db=1&Token=******&api_key=******"
        );
        let find = |key: &str| all.iter().find(|setting| setting.key == key).unwrap();
        assert_eq!(find("node.cookie").value.as_deref(), Some(HIDDEN));
        assert_eq!(find("cluster.etcd.server").value.as_deref(), Some("http://a:1,http://b:2"));
        let size = find("mqtt.max_packet_size");
        assert_eq!((size.value.as_deref(), size.default), (Some("2MB"), Some("1MB")));
        assert_eq!(size.origin, Some(Origin::Variable("EMQX_MQTT__MAX_PACKET_SIZE".into())));
        let inflight = find("zone.external.max_inflight");
        assert_eq!(inflight.origin, Some(Origin::Line { file: "etc/emqx.conf".into(), line: 4 }));
        assert!(inflight.has_effect && !find("node.process_limit").has_effect);
        let unset = find("mqtt.max_topic_levels");
        assert!(unset.origin.is_none() && unset.value.as_deref() == unset.default && !unset.description.is_empty());
    }

    #[test]
    fn the_settings_of_listeners_and_their_zones_are_listed_without_a_line() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(root.path().join("etc")).unwrap();
        let lines = "listener.tcp.plant = 1883\nlistener.tcp.plant.zone = hall\nmqtt.max_packet_size = 2MB\n";
        std::fs::write(root.path().join("etc/emqx.conf"), lines).unwrap();
        let settings = load(root.path(), &Environment::default()).unwrap();
        let all = settings.list_settings(None);
        let value = |key: &str| all.iter().find(|setting| setting.key == key).map(|setting| setting.value.as_deref());
        assert_eq!(value("zone.hall.max_packet_size"), Some(Some("2MB")));
        assert_eq!(value("listener.tcp.plant.backlog"), Some(Some("1024")));
        assert_eq!(value("zone.other.max_packet_size"), None);
        assert!(!settings.values.is_changed("zone.hall.max_packet_size"));
        assert!(!settings.values.is_changed("exhook.server.default.url"));
    }
}
