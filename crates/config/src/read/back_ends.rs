//! Reads the back ends that are asked who may connect and what clients may do: a file for each.

mod http;
mod jwt;
mod ldap;
mod mongo;
mod redis;
mod servers;
mod sql;

use std::path::PathBuf;

use super::reader::Reader;
use super::zones::Zones;
use crate::problem::{Origin, Problems};
use crate::settings::{BackEndSettings, BackEnds, Modules, source_name, source_words};
use crate::values::Values;

/// The plugin of each back end, with the function that reads its settings.
const READERS: &[(&str, ReadSettings)] = &[
    ("emqx_auth_http", http::http),
    ("emqx_auth_jwt", jwt::jwt),
    ("emqx_auth_ldap", ldap::ldap),
    ("emqx_auth_mongo", mongo::mongo),
    ("emqx_auth_mysql", sql::mysql),
    ("emqx_auth_pgsql", sql::pgsql),
    ("emqx_auth_redis", redis::redis),
];

/// The setting that makes each back end a source of rights. The shipped files have a line for it.
const RIGHTS_KEYS: &[&str] = &[
    "auth.http.acl_req.url",
    "auth.mongo.acl_query.selector",
    "auth.mysql.acl_query",
    "auth.pgsql.acl_query",
    "auth.redis.acl_cmd",
];

/// A setting that still has its shipped value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShippedLine {
    pub key: &'static str,
    pub origin: Origin,
}

type ReadSettings = fn(&mut Reader) -> BackEndSettings;

/// A back end that is switched on. Its settings can be read again when a file that they name has changed.
#[derive(Debug, Clone)]
pub struct BackEndSource {
    /// The name in `auth_order`, such as `mysql`.
    pub name: &'static str,
    /// Files that the settings name: passwords and other secrets, keys, certificates.
    pub files: Vec<PathBuf>,
    root: PathBuf,
    /// The lines of this back end.
    values: Values,
    read: ReadSettings,
}

impl BackEndSource {
    fn new(reader: &mut Reader, plugin: &'static str, read: ReadSettings) -> BackEndSource {
        reader.files.clear();
        read(reader);
        reader.files.sort();
        reader.files.dedup();
        let name = plugin.trim_start_matches("emqx_auth_");
        let prefix = format!("auth.{name}.");
        let mut values = reader.values.clone();
        values.entries.retain(|key, _| key.starts_with(&prefix));
        values.secret_files.retain(|key, _| key.starts_with(&prefix));
        BackEndSource {
            name,
            files: std::mem::take(&mut reader.files),
            root: reader.root.to_owned(),
            values,
            read,
        }
    }

    /// Returns the line with the URL or query for rights, if nobody has changed it.
    pub fn shipped_rights(&self) -> Option<ShippedLine> {
        let values = &self.values;
        let key = *RIGHTS_KEYS.iter().find(|key| values.is_as_shipped(key))?;
        // The query of MongoDB has several lines.
        let is_chosen = |key: &str| key.starts_with("auth.mongo.acl_query.") && !values.is_as_shipped(key);
        let origin = values.entry(key)?.1.clone();
        (!values.iter().any(|(key, _)| is_chosen(key))).then_some(ShippedLine { key, origin })
    }

    /// Returns the settings, with the secrets that their files have now.
    ///
    /// # Errors
    /// A secret cannot be read, or its text is not valid. One that has become empty may be half written.
    pub fn settings(&self) -> Result<BackEndSettings, Problems> {
        let mut values = self.values.clone();
        let mut problems = values.read_secret_files(|_| true);
        let mut reader = Reader::new(&self.root, &values, &mut problems);
        let settings = (self.read)(&mut reader);
        let is_empty = |values: &Values, key| values.entry(key).is_some_and(|(text, _)| text.is_empty());
        for key in values.secret_files.keys() {
            if is_empty(&values, key) && !is_empty(&self.values, key) {
                reader.invalid(key, "its file has become empty");
            }
        }
        if problems.is_empty() { Ok(settings) } else { Err(Problems(problems)) }
    }
}

/// The name of the built-in users.
const BUILT_IN: &str = "mnesia";

/// Returns whether a plugin is a back end that this version has.
pub(super) fn is_back_end(plugin: &str) -> bool {
    READERS.iter().any(|(name, _)| *name == plugin)
}

pub(super) fn back_ends(reader: &mut Reader, modules: &Modules, zones: &Zones) -> BackEnds {
    let switched_on: Vec<&str> = modules.plugins.listed_on().collect();
    let readers = switched_on
        .iter()
        .filter_map(|name| READERS.iter().find(|(plugin, _)| plugin == name))
        .collect::<Vec<_>>();
    let mut usual: Vec<&str> =
        switched_on.iter().filter_map(|name| name.strip_prefix("emqx_auth_")).map(usual_name).collect();
    if !modules.plugins.is_on("emqx_auth_mnesia") {
        usual.retain(|name| *name != BUILT_IN);
    } else if !usual.contains(&BUILT_IN) {
        usual.insert(0, BUILT_IN);
    }
    let with_file = [usual.as_slice(), &["file"]].concat();
    for zone in zones.values() {
        check_switched_on(reader, &zone.name, "auth_sources", &zone.auth_sources, &usual);
        check_switched_on(reader, &zone.name, "acl_sources", &zone.acl_sources, &with_file);
    }
    BackEnds {
        auth_order: order(reader, "auth_order", &usual),
        acl_order: order(reader, "acl_order", &with_file),
        refuses_on_error: reader.string("auth.on_error") != "ignore",
        all: readers.into_iter().map(|(plugin, read)| BackEndSource::new(reader, plugin, *read)).collect(),
    }
}

/// Refuses a zone that asks a system which is switched off: its clients would be let in without that check.
fn check_switched_on(reader: &mut Reader, zone: &str, setting: &str, named: &[String], usual: &[&str]) {
    if let Some(name) = named.iter().find(|name| !usual.contains(&name.as_str())) {
        let why = format!("it names {name}, which is not switched on");
        reader.invalid(&format!("zone.{}.{setting}", zone.replace('.', "\\.")), &why);
    }
}

/// Reads names, separated by commas or blanks. The rest of `usual` follows them.
fn order(reader: &mut Reader, key: &str, usual: &[&str]) -> Vec<String> {
    let text = reader.string(key);
    let named = source_words(&text).map(usual_name);
    let mut order: Vec<String> = Vec::new();
    for name in named.chain(usual.iter().copied()) {
        if !order.iter().any(|known| known == name) {
            order.push(name.to_owned());
        }
    }
    order
}

fn usual_name(name: &str) -> &str {
    source_name(name).unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::values::Values;

    #[test]
    fn named_sources_come_first_and_the_others_in_their_usual_order() {
        let (mut values, mut problems) = (Values::default(), Vec::new());
        let usual = ["mnesia", "http", "pgsql", "file"];
        let mut order_of = |text: &str| {
            let origin = crate::problem::Origin::Variable("X".into());
            values.entries.insert("acl_order".into(), (text.into(), origin));
            order(&mut Reader::new(Path::new("/"), &values, &mut problems), "acl_order", &usual).join(" ")
        };
        assert_eq!(order_of("none"), "mnesia http pgsql file");
        assert_eq!(order_of("internal, postgres"), "file pgsql mnesia http");
    }
}
