//! The authentication and ACL methods. Each kind of server has one file, with its adapter and its two dialects.

mod answers;
pub(crate) mod built_in;
mod http;
mod jwt;
mod ldap;
#[cfg(feature = "mongo")]
mod mongo;
mod redis;
mod sql;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use config::{BackEndSettings, BackEndSource, NamedSource, Settings, SourceConnection, SourcePurpose, SourceSettings};
use connectors::mysql::Mysql;
use connectors::pgsql::Postgresql;

use crate::back_end::{BackEnd, Opened, Outline, reloading, request_time_limit, time_limits};

#[cfg(not(feature = "mongo"))]
const NO_MONGO: &str = "this build has no driver for MongoDB; that of `make release` has";

/// Opens the back ends of the enabled plugins, in the order of `data/loaded_plugins`. Each connects on its first request.
///
/// # Errors
/// A text for the operator: the settings of a back end are incomplete or contradict each other.
pub fn open_back_ends(settings: &Settings) -> Result<Vec<Arc<dyn BackEnd>>, String> {
    settings.back_ends.all.iter().map(open_back_end).collect()
}

/// Opens the back end of one plugin.
///
/// # Errors
/// As for [`open_back_ends`].
pub fn open_back_end(source: &BackEndSource) -> Result<Arc<dyn BackEnd>, String> {
    let own = source.clone();
    reloading::open(&source.files, move || open_plugin(&own))
}

/// Opens a plugin with the current contents of the files that its settings name.
pub(crate) fn open_plugin(source: &BackEndSource) -> Opened {
    match &source.settings().map_err(|problems| problems.to_string())? {
        BackEndSettings::Http(settings) => http::plugin::open(settings),
        BackEndSettings::Jwt(settings) => jwt::plugin(settings),
        BackEndSettings::Ldap(settings) => ldap::plugin(settings),
        #[cfg(not(feature = "mongo"))]
        BackEndSettings::Mongo(_) => Err(NO_MONGO.into()),
        #[cfg(feature = "mongo")]
        BackEndSettings::Mongo(settings) => mongo::plugin(settings),
        BackEndSettings::Mysql(settings) => sql::plugin::<Mysql>(settings, sql::MYSQL),
        BackEndSettings::Pgsql(settings) => sql::plugin::<Postgresql>(settings, sql::PGSQL),
        BackEndSettings::Redis(settings) => redis::plugin(settings),
    }
}

/// Like [`open_plugin`], for a named source with a server or with keys.
pub(crate) fn open_named(source: &NamedSource, name: &'static str) -> Opened {
    let outline = |connection: &SourceConnection| Outline {
        name,
        time_limit: request_time_limit(time_limits(connection)),
        pool_size: Some(connection.pool_size),
        has_acl: source.purpose == SourcePurpose::Acl,
        is_named: true,
    };
    let opened = match &source.settings().map_err(|problems| problems.to_string())? {
        SourceSettings::Http(it) => http::named::open(it, outline(&it.connection)),
        SourceSettings::Jwt(it) => jwt::named(it, outline(&it.connection)),
        SourceSettings::Ldap(it) => ldap::named(it, outline(&it.database.connection)),
        #[cfg(not(feature = "mongo"))]
        SourceSettings::Mongo(_) => Err(NO_MONGO.into()),
        #[cfg(feature = "mongo")]
        SourceSettings::Mongo(it) => mongo::named(it, outline(&it.database.connection)),
        SourceSettings::Mysql(it) => sql::named::<Mysql>(it, outline(&it.database.connection)),
        SourceSettings::Pgsql(it) => sql::named::<Postgresql>(it, outline(&it.database.connection)),
        SourceSettings::Redis(it) => redis::named(it, outline(&it.database.connection)),
        SourceSettings::BuiltIn(_) | SourceSettings::File(_) => Err("it has no server".into()),
    };
    opened.map_err(|why| format!("{}: {why}", source.key()))
}
