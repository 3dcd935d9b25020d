//! The settings as operators see them: each with its value, its default and its origin.

use std::collections::BTreeSet;

use crate::difference::effective;
use crate::groups::{all_rows, applies, declared};
use crate::problem::Origin;
use crate::secrets::{HIDDEN, is_secret, shown};
use crate::settings::Settings;
use crate::table::{Applies, Effect, Row};
use crate::values::Values;

/// A setting with its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedSetting {
    pub key: String,
    /// `None`: it is not set, and has no default.
    pub value: Option<String>,
    pub default: Option<&'static str>,
    /// The line or variable; `None`: the default counts.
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
    /// Returns the keys that are set, and those with an effect that are not, sorted. Secrets are hidden.
    pub fn listed(&self) -> Vec<ListedSetting> {
        let set = self.with_origins().filter_map(|(key, value, origin)| {
            let (_, row) = declared(key)?;
            Some(listed(key, row, Some(value), Some(origin.clone())))
        });
        let unset = all_rows().filter(|row| {
            row.effect == Effect::Works && !row.key.contains('$') && self.entry(row.key).is_none()
        });
        let mut all: Vec<ListedSetting> =
            set.chain(unset.map(|row| listed(row.key, row, row.default, None))).collect();
        all.sort_by(|a, b| a.key.cmp(&b.key));
        all.dedup_by(|a, b| a.key == b.key);
        all
    }

    /// Returns true if the value is not the one that a node has with the shipped files.
    pub fn is_changed(&self, key: &str) -> bool {
        let Some((_, row)) = declared(key) else { return false };
        let shipped = Values::shipped().text(key);
        // A zone without a line takes the value of `mqtt.…`, so there the default may be a change too.
        let is_added = shipped.is_none() && row.key.contains('$');
        is_added || (!self.is_as_shipped(key) && self.or_default(key, row) != shipped.or(row.default))
    }

    /// Returns the settings with an effect that have another value in `files`, sorted.
    pub fn edited(&self, files: &Values) -> Vec<EditedSetting> {
        let keys: BTreeSet<&str> = self.iter().chain(files.iter()).map(|(key, _)| key).collect();
        let edited = |key: &str| {
            let (_, row) = declared(key).filter(|(_, row)| row.effect == Effect::Works)?;
            // A variable wins over the files, and does not change while the node runs.
            let is_variable = matches!(self.entry(key), Some((_, Origin::Variable(_))));
            // The line names the file of a secret; its content is no edit of the line.
            let is_same_file =
                self.secret_files.get(key).is_some_and(|file| files.secret_files.get(key) == Some(file));
            if is_variable || is_same_file || self.or_default(key, row) == files.or_default(key, row) {
                return None;
            }
            let of = |values: &Values| {
                listed(
                    key,
                    row,
                    values.or_default(key, row),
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
            let Some((_, row)) = declared(key) else { continue };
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
        declared(key).map_or("core", |(group, _)| group)
    }

    fn or_default(&self, key: &str, row: &Row) -> Option<&str> {
        self.entry(key).map(|(value, _)| value).or(row.default)
    }
}

impl Settings {
    /// Returns [`Values::listed`], with the keys that only the next start sets, and with `further` if it is a key.
    pub fn listed(&self, further: Option<&str>) -> Vec<ListedSetting> {
        let waiting = self.waiting_for_restart();
        let unset = |key| Some(listed(key, declared(key)?.1, effective(&self.values, key), None));
        let mut all = self.values.listed();
        all.extend(waiting.iter().map(String::as_str).chain(further).filter_map(unset));
        all.sort_by(|a, b| a.key.cmp(&b.key));
        all.dedup_by(|a, b| a.key == b.key);
        all
    }

    /// Returns true if a user may expect an effect of the key: it is in `etc/emqx.conf`, its plugin is on, or its value is not the shipped one.
    /// EMQ X does not read the files of plugins that are off.
    pub fn matters(&self, key: &str) -> bool {
        let group = self.values.group_of(key);
        let on = group == "core" || self.modules.plugins.is_listed_on(group);
        on || !self.values.is_as_shipped(key)
    }
}

fn listed(key: &str, row: &Row, value: Option<&str>, origin: Option<Origin>) -> ListedSetting {
    let is_secret = is_secret(key);
    ListedSetting {
        key: key.to_owned(),
        value: value.map(|value| shown(key, value)),
        default: row.default.map(|default| if is_secret { HIDDEN } else { default }),
        origin,
        has_effect: row.effect == Effect::Works,
        applies: applies(key),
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
        let environment = Environment::of([("EMQX_MQTT__MAX_PACKET_SIZE", "2MB")]);
        let all = load(root.path(), &environment).unwrap().values.listed();
        assert!(!format!("{all:?}").contains("hidden-"), "{all:?}");
        assert_eq!(shown("web.hook.url", "http://joe:a,b@h/x"), "http://h/x");
        assert_eq!(
            shown("web.hook.url", "joe:a@h/x?db=1&Token=t&api_key=k"),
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
        assert!(
            unset.origin.is_none()
                && unset.value.as_deref() == unset.default
                && !unset.description.is_empty()
        );
    }
}
