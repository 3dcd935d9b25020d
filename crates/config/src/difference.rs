//! Compares settings for operators: before and after a change, and current with those of the next start. Secrets are hidden.

use std::collections::BTreeSet;

use crate::cluster_values::object_prefix;
use crate::groups::find_declaration;
use crate::problem::Origin;
use crate::secrets::redacted_value;
use crate::settings::Settings;
use crate::settings::gateways::Kind;
use crate::table::Effect;
use crate::values::Values;

/// A setting that has changed in the files or in the cluster-wide values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    pub key: String,
    pub old: Option<String>,
    pub new: Option<String>,
    pub consequence: ChangeEffect,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChangeEffect {
    Live,
    Restart,
    /// The change has no effect, because a source with higher precedence also sets the key.
    Shadowed(Origin),
    /// Nothing reads the key. The text is the reason.
    None(String),
}

/// A value that is not in use, and its origin. An origin of `None` means the default value.
pub type InactiveValue = (Option<String>, Option<Origin>);

impl Settings {
    /// Returns the changes since `before`, sorted by key.
    pub fn differences(&self, before: &Settings) -> Vec<Difference> {
        let (old, new) = (&before.layers, &self.layers);
        let all = [&*old.files, &*new.files, before.next_values(), self.next_values()];
        let mut keys: BTreeSet<&str> = all.into_iter().flat_map(Values::iter).map(|(key, _)| key).collect();
        keys.extend(old.cluster.keys().chain(new.cluster.keys()).map(String::as_str));
        keys.into_iter().filter_map(|key| self.difference(before, key)).collect()
    }

    fn difference(&self, before: &Settings, key: &str) -> Option<Difference> {
        let both = [before, self];
        let [in_cluster, in_files, merged] = [
            both.map(|settings| settings.layers.cluster_value(key)),
            both.map(|settings| settings.layers.files.text(key)),
            both.map(|settings| settings.next_values().text(key)),
        ]
        .map(|[old, new]| (old != new).then_some([old, new]));
        let edited = merged.or(in_cluster).or(in_files)?;
        let cluster = self.layers.cluster_value(key).filter(|_| in_cluster.is_none()).map(|_| Origin::Cluster);
        let (values, consequence) = match self.layers.overriding_variable(key).or(cluster).filter(|_| merged.is_none())
        {
            Some(stronger) => (edited, ChangeEffect::Shadowed(stronger)),
            None => {
                (both.map(|settings| effective_value(settings.next_values(), key)), self.change_effect(before, key)?)
            }
        };
        let [old, new] = values.map(|value| value.map(|value| redacted_value(key, value)));
        Some(Difference { key: key.to_owned(), old, new, consequence })
    }

    fn change_effect(&self, before: &Settings, key: &str) -> Option<ChangeEffect> {
        let (group, row) = find_declaration(key)?;
        let object = object_prefix(key).filter(|_| self.values.entry(key).is_some()).unwrap_or_default();
        let is_unused = |zone: &str| self.zones_of_listeners().all(|(_, used)| used != zone.replace("\\.", "."));
        Some(match row.effect {
            Effect::NoEffect(why) | Effect::Later(why) => ChangeEffect::None(why.to_owned()),
            Effect::Works if self.value_after_restart(key).is_some() => ChangeEffect::Restart,
            Effect::Works if group != "core" && [before, self].iter().all(|it| !it.modules.plugins.is_on(group)) => {
                ChangeEffect::None(format!("the plugin {group} is not loaded; plugins.enabled loads it"))
            }
            Effect::Works if object.starts_with("listener.") && !has_object(&self.values, object) => {
                ChangeEffect::None(format!("{object} has no address"))
            }
            Effect::Works if object.strip_prefix("zone.").is_some_and(is_unused) => {
                ChangeEffect::None(format!("no listener uses {object}"))
            }
            Effect::Works => ChangeEffect::Live,
        })
    }

    /// Returns each key that assigns a zone to a listener or a gateway, with the name of that zone.
    pub fn zones_of_listeners(&self) -> impl Iterator<Item = (&str, &str)> {
        let is_listener = |key: &str| {
            Kind::ALL.iter().any(|kind| kind.key_prefix() == key)
                || (object_prefix(key) == Some(key) && self.values.entry(key).is_some())
        };
        self.values.iter().filter(move |(key, _)| key.strip_suffix(".zone").is_some_and(is_listener))
    }

    /// Returns the value that a key will have after a restart, if it differs from the value in use.
    pub fn value_after_restart(&self, key: &str) -> Option<InactiveValue> {
        let next = self.layers.after_restart.as_deref().filter(|next| next.text(key) != self.values.text(key))?;
        let (value, origin) = (effective_value(next, key), next.entry(key).map(|(_, origin)| origin.clone()));
        (value != effective_value(&self.values, key)).then(|| (value.map(|value| redacted_value(key, value)), origin))
    }

    /// Returns the keys whose new values wait for a restart.
    pub fn waiting_for_restart(&self) -> Vec<String> {
        let keys = self.values.differing_keys(self.next_values()).into_iter();
        keys.filter(|key| self.value_after_restart(key).is_some()).collect()
    }

    /// Returns the values of a key that a source with higher precedence overrides, highest precedence first.
    pub fn overridden_values(&self, key: &str) -> Vec<InactiveValue> {
        let winner = self.next_values().entry(key).map(|(_, origin)| origin);
        let of_cluster = self.layers.cluster.get(key).filter(|value| !value.is_empty());
        let all = [of_cluster.map(|value| (value.as_str(), &Origin::Cluster)), self.layers.files.entry(key)];
        let hidden = all.into_iter().flatten().filter(|(_, origin)| Some(*origin) != winner);
        hidden.map(|(value, origin)| (Some(redacted_value(key, value)), Some(origin.clone()))).collect()
    }

    /// Returns the value of a key, or else its default. Secrets are not hidden.
    pub fn effective_value(&self, key: &str) -> Option<&str> {
        effective_value(&self.values, key)
    }

    pub(crate) fn next_values(&self) -> &Values {
        self.layers.after_restart.as_deref().unwrap_or(&self.values)
    }
}

/// Returns a key's effective value: its own, the one for all zones, or the default. Keys of a missing listener or zone have
/// none.
pub(crate) fn effective_value<'a>(values: &'a Values, key: &str) -> Option<&'a str> {
    values.text(key).or_else(|| {
        let (_, row) =
            find_declaration(key).filter(|_| object_prefix(key).is_none_or(|object| has_object(values, object)))?;
        row.general_key.and_then(|general| values.text(general)).or(row.general_default).or(row.default)
    })
}

fn has_object(values: &Values, object: &str) -> bool {
    match object.split_once('.') {
        Some(("listener", _)) => values.entry(object).is_some(),
        Some(("zone", name)) => values.zone_names().contains(&name),
        _ => values.entry(object).is_some() || !values.names_under_prefix(object).is_empty(),
    }
}
