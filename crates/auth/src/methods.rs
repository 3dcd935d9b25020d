//! The authentication and ACL methods. To add one, write a file that implements [`BackEnd`] and add a row in `open`. Its
//! settings need a file and a row in `config/src/settings/back_ends/`.

pub(crate) mod built_in;
pub(crate) mod http;
pub(crate) mod jwt;
pub(crate) mod ldap;
#[cfg(feature = "mongo")]
pub(crate) mod mongo;
pub(crate) mod redis;
mod sql;

use std::sync::Arc;

use config::{BackEndSettings, BackEndSource, Settings};
use connectors::mysql::Mysql;
use connectors::pgsql::Postgresql;

use crate::back_end::BackEnd;
use crate::back_end::reloading::ReloadingBackEnd;

/// Opens the enabled back ends, in the order of `data/loaded_plugins`. Each connects on its first request.
///
/// # Errors
/// A text for the operator: the settings of a back end are incomplete or contradict each other.
pub fn open_back_ends(settings: &Settings) -> Result<Vec<Arc<dyn BackEnd>>, String> {
    settings.back_ends.all.iter().map(open_back_end).collect()
}

/// Opens one back end.
///
/// # Errors
/// As for [`open_back_ends`].
pub fn open_back_end(source: &BackEndSource) -> Result<Arc<dyn BackEnd>, String> {
    if source.files.is_empty() {
        return open(source);
    }
    Ok(Arc::new(ReloadingBackEnd::new(source.clone())?))
}

/// Opens a back end with the current contents of the files that its settings name.
pub(crate) fn open(source: &BackEndSource) -> Result<Arc<dyn BackEnd>, String> {
    Ok(match &source.settings().map_err(|problems| problems.to_string())? {
        BackEndSettings::Http(settings) => Arc::new(http::WebService::new(settings)?),
        BackEndSettings::Jwt(settings) => Arc::new(jwt::JwtVerifier::new(settings)?),
        BackEndSettings::Ldap(settings) => Arc::new(ldap::Ldap::new(settings)?),
        #[cfg(not(feature = "mongo"))]
        BackEndSettings::Mongo(_) => {
            return Err("this build has no driver for MongoDB; that of `make release` has".into());
        }
        #[cfg(feature = "mongo")]
        BackEndSettings::Mongo(settings) => Arc::new(mongo::Mongo::new(settings)?),
        BackEndSettings::Mysql(settings) => Arc::new(sql::Sql::<Mysql>::new(settings)?),
        BackEndSettings::Pgsql(settings) => Arc::new(sql::Sql::<Postgresql>::new(settings)?),
        BackEndSettings::Redis(settings) => Arc::new(redis::Redis::new(settings)?),
    })
}
