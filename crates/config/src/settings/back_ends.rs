//! The settings of the authentication and ACL back ends, one file for each, and the order in which they are queried.

pub(crate) mod http;
pub(crate) mod jwt;
pub(crate) mod ldap;
pub(crate) mod mongo;
pub(crate) mod named;
pub(crate) mod redis;
pub(crate) mod server;
pub(crate) mod sql;
pub(crate) mod table;

use std::path::{Path, PathBuf};

use self::named::NamedSource;
use self::named::fields::SourcePurpose;
use self::named::kinds::BuiltInSource;
use self::table::{BACK_ENDS, BackEndRow, BackEndSettings};
use super::sources::{HOOK_SOURCE, source_name, split_source_list};
use super::zone::Zones;
use crate::problem::{Origin, Problems};
use crate::reader::{Reader, string};
use crate::switches::EnabledList;
use crate::table::settings;
use crate::values::Values;

settings! {
    /// The back ends that are switched on, and the order of all sources.
    #[derive(Debug, Clone, Default)]
    pub struct BackEnds(reader, plugins: &EnabledList, for_auth: &[&str], for_acl: &[&str]) @ AtOnce {
        /// Back ends that are asked first whether a client may connect, separated by commas: `http`, `jwt`, `ldap`, `mnesia` (the
        /// built-in users), `mongo`, `mysql`, `pgsql`, `redis`. The others follow in the order in which they were switched on.
        auth_order: Vec<String> = |it| parse_source_order(&string(it), for_auth), ["auth_order": Text = "none"];
        /// The same for authorization (ACL), with `file` for the rules of `acl_file`. These come last otherwise.
        acl_order: Vec<String> = |it| parse_source_order(&string(it), for_acl), ["acl_order": Text = "none"];
        /// Effect of a back end that fails: `deny` refuses clients that no other back end lets in. With `ignore` the back end has no
        /// opinion, as in 4.4, and `allow_anonymous` may let everybody in, except on listeners with a named source.
        refuses_on_error: bool = |it| !it.has_value("ignore"), ["auth.on_error": OneOf["deny", "ignore"] = "deny"];
        /// In the order of `data/loaded_plugins`.
        all: Vec<BackEndSource> = plugins.enabled_names().filter_map(|plugin| BackEndSource::new(reader, plugin)).collect();
        /// The named sources of authentication and then those of the ACL, each in their order. Some may be switched off.
        named: Vec<NamedSource> = named::read_sources(reader);
    }
}

impl BackEnds {
    /// Returns the named sources of one purpose in their order, also those that are switched off.
    pub fn named_for(&self, purpose: SourcePurpose) -> impl Iterator<Item = &NamedSource> {
        self.named.iter().filter(move |source| source.purpose == purpose)
    }

    /// Returns the named sources of the type `built_in` for one purpose, also those that are switched off.
    pub fn built_in(&self, purpose: SourcePurpose) -> impl Iterator<Item = (&NamedSource, &BuiltInSource)> {
        self.named_for(purpose).filter_map(|source| Some((source, source.built_in.as_ref()?)))
    }
}

/// For each back end, the key that makes it a source of ACL rules. The shipped files set these keys.
const ACL_KEYS: &[&str] = &[
    "auth.http.acl_req.url",
    "auth.mongo.acl_query.selector",
    "auth.mysql.acl_query",
    "auth.pgsql.acl_query",
    "auth.redis.acl_cmd",
];

/// A setting that still has its shipped value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnchangedDefaultSetting {
    pub key: &'static str,
    pub origin: Origin,
}

/// The configuration of an enabled back end. It can be read again when a file that it names has changed.
#[derive(Debug, Clone)]
pub struct BackEndSource {
    /// The name in `auth_order`, such as `mysql`.
    pub name: &'static str,
    /// Files that the settings name: passwords and other secrets, keys, certificates.
    pub files: Vec<PathBuf>,
    root: PathBuf,
    /// The configured values that belong to this back end.
    values: Values,
    read: fn(&Reader) -> BackEndSettings,
}

impl BackEndSource {
    /// Reads and checks the settings of a plugin. Returns `None` if the plugin is not a back end.
    fn new(reader: &Reader, plugin: &str) -> Option<BackEndSource> {
        let &BackEndRow { name, read, .. } = BACK_ENDS.iter().find(|row| row.plugin == plugin)?;
        reader.findings.borrow_mut().files.clear();
        read(reader);
        let mut files = reader.findings.borrow().files.clone();
        files.sort();
        files.dedup();
        let prefix = format!("auth.{name}.");
        let mut values = reader.values.clone();
        values.entries.retain(|key, _| key.starts_with(&prefix));
        values.secret_files.retain(|key, _| key.starts_with(&prefix));
        Some(BackEndSource { name, files, root: reader.root.to_owned(), values, read })
    }

    /// Returns the setting with the ACL URL or query, if it still has its shipped value.
    pub fn shipped_acl(&self) -> Option<UnchangedDefaultSetting> {
        let values = &self.values;
        let key = *ACL_KEYS.iter().find(|key| values.is_as_shipped(key))?;
        // The ACL query of MongoDB consists of several settings, and all of them must be unchanged.
        let is_chosen = |key: &str| key.starts_with("auth.mongo.acl_query.") && !values.is_as_shipped(key);
        let origin = values.entry(key)?.1.clone();
        (!values.iter().any(|(key, _)| is_chosen(key))).then_some(UnchangedDefaultSetting { key, origin })
    }

    /// Returns the settings, with the secrets reread from their files.
    ///
    /// # Errors
    /// A secret cannot be read or is invalid. A secret file that has become empty is an error, as it may be half written.
    pub fn settings(&self) -> Result<BackEndSettings, Problems> {
        reread(&self.root, &self.values, self.read)
    }
}

/// Reads the settings of one back end from `known`, with the present content of its secret files.
fn reread<T>(root: &Path, known: &Values, read: impl FnOnce(&Reader) -> T) -> Result<T, Problems> {
    let mut values = known.clone();
    let problems = values.read_secret_files(|_| true);
    let reader = Reader::new(root, &values, problems);
    let settings = read(&reader);
    let is_empty = |values: &Values, key| values.entry(key).is_some_and(|(text, _)| text.is_empty());
    for key in values.secret_files.keys() {
        if is_empty(&values, key) && !is_empty(known, key) {
            reader.report_invalid(key, "its file has become empty");
        }
    }
    reader.finish().map(|()| settings)
}

/// The source name of the built-in users in `auth_order` and `acl_order`.
const BUILT_IN: &str = "mnesia";

/// Returns whether a plugin is a back end that this version has.
pub(super) fn is_back_end(plugin: &str) -> bool {
    BACK_ENDS.iter().any(|row| row.plugin == plugin)
}

pub(super) fn back_ends(reader: &Reader, plugins: &EnabledList, zones: &Zones, hook_priority: Option<i64>) -> BackEnds {
    let hooks = |plugin| (plugin == "emqx_exhook" && hook_priority == Some(0)).then_some(HOOK_SOURCE);
    let mut usual: Vec<&str> = plugins
        .enabled_names()
        .filter_map(|name| name.strip_prefix("emqx_auth_").or(hooks(name)))
        .map(canonical_source_name)
        .collect();
    if !plugins.is_on("emqx_auth_mnesia") {
        usual.retain(|name| *name != BUILT_IN);
    } else if !usual.contains(&BUILT_IN) {
        usual.insert(0, BUILT_IN);
    }
    let mut with_file = [usual.as_slice(), &["file"]].concat();
    for sources in [&mut usual, &mut with_file] {
        match hook_priority {
            Some(1..) => sources.insert(0, HOOK_SOURCE),
            // A hook with a negative priority is asked last: in EMQ X 4.4 the ACL file has priority -1 and is registered
            // before any plugin.
            Some(..0) => sources.push(HOOK_SOURCE),
            Some(0) | None => {}
        }
    }
    for zone in zones.values() {
        check_sources_enabled(reader, &zone.name, "auth_sources", &zone.auth_sources, &usual);
        check_sources_enabled(reader, &zone.name, "acl_sources", &zone.acl_sources, &with_file);
    }
    BackEnds::read(reader, plugins, &usual, &with_file)
}

/// Rejects a zone that names a disabled authentication or ACL source: its clients would be let in without that check.
fn check_sources_enabled(reader: &Reader, zone: &str, setting: &str, named: &[String], usual: &[&str]) {
    if let Some(name) = named.iter().find(|name| !usual.contains(&name.as_str())) {
        let why = format!("it names {name}, which is not switched on");
        reader.report_invalid(&format!("zone.{}.{setting}", zone.replace('.', "\\.")), &why);
    }
}

/// Parses an order of sources, separated by commas or spaces. The names in `usual` that it omits are appended.
fn parse_source_order(text: &str, usual: &[&str]) -> Vec<String> {
    let named = split_source_list(text).map(canonical_source_name);
    let mut order: Vec<String> = Vec::new();
    for name in named.chain(usual.iter().copied()) {
        if !order.iter().any(|known| known == name) {
            order.push(name.to_owned());
        }
    }
    order
}

fn canonical_source_name(name: &str) -> &str {
    source_name(name).unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn named_sources_come_first_and_the_others_in_their_usual_order() {
        let order_of = |text: &str| parse_source_order(text, &["mnesia", "http", "pgsql", "file"]).join(" ");
        assert_eq!(order_of("none"), "mnesia http pgsql file");
        assert_eq!(order_of("internal, postgres"), "file pgsql mnesia http");
    }
}
