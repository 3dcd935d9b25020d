//! The values of our settings that the translators produce.

use std::collections::{BTreeMap, BTreeSet};

use config::{Origin, TranslatedValue};

use crate::entry::Entry;

/// The zone that has the `mqtt.*` values of EMQX 5. Other zones inherit each key that they do not set.
pub const DEFAULT_ZONE: &str = "default";
/// The section whose keys are those of our settings.
pub(crate) const OWN_SECTION: &str = "flockmq";

/// Values for our settings. An empty value unsets its key.
#[derive(Debug, Clone, Default)]
pub struct Translation {
    pub(crate) values: BTreeMap<String, TranslatedValue>,
    /// The keys that the section `flockmq` has set.
    pub(crate) own_keys: Vec<String>,
    /// Each zone but the default one, and the zone from which it inherits.
    pub(crate) parents: BTreeMap<String, String>,
}

/// A listener or a gateway that is switched on.
#[derive(Clone)]
pub struct Listener<'a> {
    /// `tcp:default`; for a gateway `stomp`, `mqttsn`, `coap` or `lwm2m`.
    pub id: String,
    /// The first words of our keys: `listener.tcp.default`; for a gateway `stomp`, `mqtt.sn`, `coap` or `lwm2m`.
    pub key: String,
    /// `listeners.tcp.default` or `gateway.stomp`. It is not set for a shipped listener that no layer names.
    pub section: Entry<'a>,
    pub is_gateway: bool,
}

impl Translation {
    /// Sets a key to a value that comes from `source`. The value of a variable wins over those of the cluster.
    pub fn set(&mut self, key: impl Into<String>, value: impl ToString, source: &Entry) {
        let origin = if source.is_set() { source.origin() } else { Origin::Default };
        let wins_over_cluster = matches!(origin, Origin::Variable(_));
        self.values.insert(key.into(), TranslatedValue { text: value.to_string(), origin, wins_over_cluster });
    }

    /// Like [`Translation::set`], but a value of the cluster always wins. This suits a value that sums up a list, such as the
    /// order of a chain: the API must be able to add to a chain that variables have begun.
    pub fn set_overridable(&mut self, key: impl Into<String>, value: impl ToString, source: &Entry) {
        let origin = if source.is_set() { source.origin() } else { Origin::Default };
        self.values.insert(key.into(), TranslatedValue { text: value.to_string(), origin, wins_over_cluster: false });
    }

    /// Sets a key to a default of EMQX 5, unless it is set already.
    pub fn set_default(&mut self, key: impl Into<String>, value: impl ToString) {
        let default = TranslatedValue { text: value.to_string(), origin: Origin::Default, wins_over_cluster: false };
        self.values.entry(key.into()).or_insert(default);
    }

    /// Switches a plugin or a module on or off, until an operator loads or unloads it.
    pub fn switch(&mut self, name: &str, is_on: bool, source: &Entry) {
        self.set_overridable(format!("plugins.preset.{name}"), if is_on { "on" } else { "off" }, source);
    }

    pub fn value(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(|value| value.text.as_str()).filter(|text| !text.is_empty())
    }

    /// Returns all keys with their values, such as for a change of the cluster's values.
    pub fn into_values(self) -> config::ClusterValues {
        self.values.into_iter().map(|(key, value)| (key, value.text)).collect()
    }

    /// Returns the first words of the keys of a zone that only this listener has, such as `zone.tcp_default`. That zone inherits
    /// from the one that the listener had.
    pub fn own_zone(&mut self, listener: &Listener) -> String {
        let (key, mut name) = (format!("{}.zone", listener.key), key_word(&listener.id.replace(':', "_")));
        if listener.is_gateway {
            name.insert_str(0, "gateway_");
        }
        let before = self.value(&key).unwrap_or(DEFAULT_ZONE).to_owned();
        if before != name {
            self.parents.insert(name.clone(), before);
            self.set_overridable(key, &name, &listener.section);
        }
        format!("zone.{name}")
    }

    /// Copies into each zone the values that it inherits.
    pub(crate) fn complete_zones(&mut self) {
        let mut inherited = BTreeMap::new();
        for zone in self.parents.keys() {
            let (mut ancestor, mut seen) = (zone, BTreeSet::new());
            while let Some(parent) = self.parents.get(ancestor).filter(|parent| seen.insert(*parent)) {
                let prefix = format!("zone.{parent}.");
                for (key, value) in &self.values {
                    if let Some(rest) = key.strip_prefix(&prefix) {
                        inherited.entry(format!("zone.{zone}.{rest}")).or_insert_with(|| value.clone());
                    }
                }
                ancestor = parent;
            }
        }
        inherited.append(&mut self.values);
        self.values = inherited;
    }
}

/// Returns a name that a user has chosen as one word of our keys. Other characters than letters, digits, `_` and `-` are
/// written as `@` and their code, so different names stay different.
pub fn key_word(name: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
    name.bytes()
        .map(|byte| if is_plain(byte) { char::from(byte).to_string() } else { format!("@{byte:02x}") })
        .collect()
}
