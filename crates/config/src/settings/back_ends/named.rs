//! Named sources of authentication and ACL: `auth.source.NAME.*` and `acl.source.NAME.*` (decisions/access.md#named-sources-and-dialects).

pub(crate) mod fields;
mod forms;
pub(crate) mod kinds;

use std::collections::BTreeMap;
use std::path::PathBuf;

use self::fields::{SourcePurpose, SourceType};
use self::kinds::{BuiltInSource, SourceSettings};
use crate::problem::{Origin, Problems};
use crate::reader::{Reader, Setting, flag, number, string};
use crate::settings::gateways::Kind;
use crate::table::{Row, settings};
use crate::values::Values;

/// Maximum number of named sources of one purpose.
const SOURCES_MAX: usize = 64;
const NAME_BYTES_MAX: usize = 64;

settings! {
    /// The settings that sources of all types have.
    pub struct SourceHead(reader) @ AtOnce {
        /// Type of the source. Each type has its own further settings. While a source of authentication is on for a listener,
        /// `allow_anonymous` does not count there: a client that no source accepts is refused.
        kind: Option<SourceType> = |it| SourceType::parse(it.text()?), [
            "auth.source.$name.type": OneOf["built_in", "http", "jwt", "ldap", "mongo", "mysql", "pgsql", "redis", "scram"];
            /// Type of the source. Each type has its own further settings.
            "acl.source.$name.type": OneOf["built_in", "file", "http", "ldap", "mongo", "mysql", "pgsql", "redis"]
        ];
        /// `false`: the source is not asked.
        is_enabled: bool = flag, ["{auth,acl}.source.$name.enable": Boolean = "true"];
        /// Sources with a lower number are asked first. All named sources come before the plugins.
        position: i32 = number, ["{auth,acl}.source.$name.position": Integer = "1000"];
        /// A protocol (`mqtt`, `mqttsn`, `stomp`, `coap`, `lwm2m`) or one listener, such as `mqtt:tcp:external`. A listener with sources
        /// of its own asks no other named ones. Without a line the source is for all listeners.
        listener: String = read_listener, ["auth.source.$name.listener": Text];
    }
}

pub(crate) fn rows() -> Vec<Row> {
    [SourceHead::rows(), kinds::rows()].concat()
}

/// Lines with a source of each type for each purpose.
#[cfg(test)]
pub(crate) fn one_of_each() -> String {
    let mut lines = String::new();
    for purpose in [SourcePurpose::Login, SourcePurpose::Acl] {
        for kind in SourceType::ALL.into_iter().filter(|kind| kind.serves(purpose)) {
            for (field, _) in kind.field_names(purpose).filter(|(_, is_required)| *is_required) {
                let value = [("type", kind.word()), ("url", "http://h")].into_iter().find(|(name, _)| *name == field);
                lines += &format!("{}.{field} = {}\n", purpose.key_of(kind.word()), value.map_or("a", |it| it.1));
            }
        }
    }
    lines
}

/// One named source. Its settings can be read again when a file that they name has changed.
#[derive(Clone)]
pub struct NamedSource {
    pub purpose: SourcePurpose,
    pub name: String,
    pub kind: SourceType,
    pub is_enabled: bool,
    pub position: i32,
    /// Empty, a protocol such as `mqtt`, or the full name of a listener.
    pub listener: String,
    /// The settings of the types `built_in` and `scram`, also while the source is off: its users and rules can still be edited.
    pub built_in: Option<BuiltInSource>,
    /// Files that the settings name: secrets, keys, certificates.
    pub files: Vec<PathBuf>,
    root: PathBuf,
    values: Values,
}

impl std::fmt::Debug for NamedSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.key())
    }
}

impl NamedSource {
    /// Reads and checks one source. Returns `None` if it has no type.
    fn read(reader: &Reader, purpose: SourcePurpose, name: &str) -> Option<NamedSource> {
        let prefix = format!("{}.", purpose.key_of(name));
        let mut values = reader.values.clone();
        values.entries.retain(|key, _| key.starts_with(&prefix));
        values.secret_files.retain(|key, _| key.starts_with(&prefix));
        let reader = reader.with_scope(&[purpose.word(), "source", name]);
        let SourceHead { kind, is_enabled, position, listener } = SourceHead::read(&reader);
        let Some(kind) = kind.filter(|kind| kind.serves(purpose)) else {
            // Values of the cluster outlive the lines of a source that the operator has deleted from a file.
            let written = values.iter_with_origins().find(|(.., origin)| **origin != Origin::Cluster);
            if let Some((key, ..)) = written.filter(|_| values.text(&format!("{prefix}type")).is_none()) {
                reader.report_invalid(key, &format!("must come with {prefix}type"));
            }
            return None;
        };
        let type_key = format!("{prefix}type");
        if !NamedSource::is_valid_name(name) {
            reader.report_invalid(&type_key, "the name of a source has up to 64 letters, digits, _ and -");
        }
        for (key, _) in values.iter() {
            if kind.field_names(purpose).all(|(field, _)| field != &key[prefix.len()..]) {
                reader.report_invalid(key, &format!("a source of the type {} has no such setting", kind.word()));
            }
        }
        reader.findings.borrow_mut().files.clear();
        if is_enabled {
            for (field, _) in kind.field_names(purpose).filter(|(_, is_required)| *is_required) {
                if values.text(&format!("{prefix}{field}")).is_none() {
                    reader.report_invalid(&type_key, &format!("must come with {prefix}{field}"));
                }
            }
        }
        let built_in = match (is_enabled || matches!(kind, SourceType::BuiltIn | SourceType::Scram))
            .then(|| SourceSettings::read(&reader, kind))
        {
            Some(SourceSettings::BuiltIn(settings)) => Some(settings),
            _ => None,
        };
        let mut files = reader.findings.borrow().files.clone();
        files.sort();
        files.dedup();
        let (name, root) = (name.to_owned(), reader.root.to_owned());
        Some(NamedSource { purpose, name, kind, is_enabled, position, listener, built_in, files, root, values })
    }

    pub fn is_valid_name(name: &str) -> bool {
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
        (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_legal)
    }

    /// Returns the key of the listener that a setting assigns a source to, if the setting does that.
    pub fn listener_named_by(key: &str, value: &str) -> Option<String> {
        listener_key(value).filter(|_| key.starts_with("auth.source.") && key.ends_with(".listener"))
    }

    /// Returns the start of the source's keys, such as `auth.source.devices`. Status, metrics and alarms use it as its name.
    pub fn key(&self) -> String {
        self.purpose.key_of(&self.name)
    }

    /// Returns the values that are set, by their keys without the prefix. A secret from a file is `file://PATH`.
    pub fn fields(&self) -> BTreeMap<String, String> {
        let start = self.key().len() + 1;
        let field = |(key, value): (&str, &str)| {
            let file = self.values.secret_files.get(key).map(|file| format!("file://{}", file.display()));
            (key[start..].to_owned(), file.unwrap_or_else(|| value.to_owned()))
        };
        self.values.iter().map(field).collect()
    }

    /// Returns whether both sources can use the same connections: they differ at most in their place in the order.
    pub fn has_same_server_as(&self, other: &NamedSource) -> bool {
        self.key() == other.key()
            && self.values.differing_keys(&other.values).iter().all(|key| key.ends_with(".position"))
    }

    /// Returns whether the source is for one listener, which then asks no general sources.
    pub fn is_of_one_listener(&self) -> bool {
        self.listener.contains(':')
    }

    /// Returns a warning if the source is for a listener that `values`, the settings of a node, lack.
    pub(crate) fn missing_listener_warning(&self, values: &Values) -> Option<String> {
        let (source, listener) = (self.key(), &self.listener);
        values
            .text(&listener_key(listener)?)
            .is_none()
            .then(|| format!("{source} has no effect on this node, which has no listener {listener}"))
    }

    /// Returns the settings, with the secrets reread from their files.
    ///
    /// # Errors
    /// A secret cannot be read or is invalid. A secret file that has become empty is an error, as it may be half written.
    pub fn settings(&self) -> Result<SourceSettings, Problems> {
        let scope = [self.purpose.word(), "source", &self.name];
        super::reread(&self.root, &self.values, |reader| SourceSettings::read(&reader.with_scope(&scope), self.kind))
    }
}

/// Reads all named sources: those of authentication, then those of the ACL, each in their order.
pub(super) fn read_sources(reader: &Reader) -> Vec<NamedSource> {
    let mut all = Vec::new();
    for purpose in [SourcePurpose::Login, SourcePurpose::Acl] {
        let names = reader.values.names_under_prefix(&format!("{}.source", purpose.word()));
        if let Some(name) = names.get(SOURCES_MAX) {
            let why = format!("there are more than {SOURCES_MAX} sources");
            reader.report_invalid(&format!("{}.type", purpose.key_of(name)), &why);
        }
        all.extend(names.into_iter().take(SOURCES_MAX).filter_map(|name| NamedSource::read(reader, purpose, name)));
    }
    all.sort_by(|a, b| (a.purpose, a.position, &a.name).cmp(&(b.purpose, b.position, &b.name)));
    all
}

/// Returns the key of the listener with a full name such as `mqtt:tcp:external`.
pub(crate) fn listener_key(full_name: &str) -> Option<String> {
    let (protocol, name) = full_name.strip_prefix("mqtt:")?.split_once(':')?;
    Some(format!("listener.{protocol}.{}", name.replace('.', "\\.")))
}

/// Refuses a name that no listener has: the source would protect nothing. A value of the cluster may name a listener that
/// this node lacks, since it outlives the lines of that listener.
fn read_listener(setting: &Setting) -> String {
    let text = string(setting);
    let is_known = match text.splitn(3, ':').collect::<Vec<_>>()[..] {
        ["" | "mqtt"] => true,
        ["mqtt", _, _] => {
            let values = setting.reader.values;
            matches!(values.entry(&setting.key), Some((_, Origin::Cluster)))
                || listener_key(&text).is_some_and(|key| values.text(&key).is_some())
        }
        [gateway] => Kind::ALL.iter().any(|kind| kind.listener_prefix() == gateway),
        _ => false,
    };
    setting.require(is_known, "must be mqtt, mqttsn, stomp, coap, lwm2m, or a listener such as mqtt:tcp:external");
    text
}
