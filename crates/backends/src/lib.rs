//! The user's own systems that know who may connect and what clients may do: web services, tokens, databases, directories.
//!
//! Each file makes one kind of system a [`BackEnd`]. `login` asks them in order, with limits, and combines their answers.
#![forbid(unsafe_code)]

mod connection;
mod failover;
mod http;
mod jwt;
mod ldap;
#[cfg(feature = "mongo")]
mod mongo;
mod mysql;
pub mod password_hash;
mod pgsql;
pub mod placeholders;
mod redis;
mod reloading;
mod rule;
mod sql;
mod superuser;
pub mod tls;

use std::sync::Arc;

use auth::BackEnd;
use config::{BackEndSettings, BackEndSource, Settings};
use reloading::Reloading;

/// Opens the back ends that are switched on, in the order of `data/loaded_plugins`. They connect when they are asked first.
///
/// # Errors
/// A text for the operator: the settings of a back end are incomplete or contradict each other.
pub fn open(settings: &Settings) -> Result<Vec<Arc<dyn BackEnd>>, String> {
    settings.back_ends.all.iter().map(open_source).collect()
}

/// Opens one back end.
///
/// # Errors
/// As for [`open`].
pub fn open_source(source: &BackEndSource) -> Result<Arc<dyn BackEnd>, String> {
    if source.files.is_empty() {
        return open_one(source);
    }
    Ok(Arc::new(Reloading::new(source.clone())?))
}

/// Opens a back end with what its files hold now.
fn open_one(source: &BackEndSource) -> Result<Arc<dyn BackEnd>, String> {
    Ok(match &source.settings().map_err(|problems| problems.to_string())? {
        BackEndSettings::Http(settings) => Arc::new(http::WebService::new(settings)?),
        BackEndSettings::Jwt(settings) => Arc::new(jwt::Tokens::new(settings)?),
        BackEndSettings::Ldap(settings) => Arc::new(ldap::Ldap::new(settings)?),
        #[cfg(not(feature = "mongo"))]
        BackEndSettings::Mongo(_) => {
            return Err("this build has no driver for MongoDB; that of `make release` has".into());
        }
        #[cfg(feature = "mongo")]
        BackEndSettings::Mongo(settings) => Arc::new(mongo::Mongo::new(settings)?),
        BackEndSettings::Mysql(settings) => Arc::new(mysql::open(settings)?),
        BackEndSettings::Pgsql(settings) => Arc::new(pgsql::open(settings)?),
        BackEndSettings::Redis(settings) => Arc::new(redis::Redis::new(settings)?),
    })
}
