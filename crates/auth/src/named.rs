//! Named sources of authentication and ACL (ADR 0081). They use the drivers, limits and hashes of the plugins, but have
//! `${…}` placeholders, read columns by name, and each serve one purpose.

mod answers;
mod http;
mod jwt;
mod ldap;
pub mod masking;
#[cfg(feature = "mongo")]
mod mongo;
mod redis;
mod remote;
mod sql;
pub(crate) mod trial;
mod values;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use config::{FileSource, NamedSource, Settings, SourcePurpose, SourceSettings, SourceType, Zone};
use connectors::mysql::Mysql;
use connectors::pgsql::Postgresql;
use model::access::{Operation, Verdict};
use parking_lot::{Mutex, RwLock};

use self::remote::Remote;
use self::values::Values;
use crate::acl_file::{self, RuleFile};
use crate::back_end::reloading::ReloadingBackEnd;
use crate::back_end::thread::OpenBackEnd;
use crate::back_end::{BackEnd, BackEndFuture, ClientProfile, LoginAnswer, request_time_limit};
use crate::lists::Lists;
use crate::method::{Answer, CheckOutcome, Denial, LoginRequest, Method};
use crate::methods::built_in::BuiltInUsers;
use crate::verified::VerifiedPasswords;

/// Maximum number of different names that the sources of a process may have over time.
const NAMES_MAX: usize = 10_000;

/// A named source with its connections or its rules.
#[derive(Clone)]
pub(crate) struct OpenSource {
    pub config: Arc<NamedSource>,
    /// [`NamedSource::key`].
    pub name: &'static str,
    pub sends_certificate: bool,
    pub engine: Engine,
}

#[derive(Clone)]
pub(crate) enum Engine {
    Off,
    Users(Arc<dyn Method>),
    BuiltInRules,
    File { rules: Arc<RuleFile> },
    BackEnd(Arc<OpenBackEnd>),
}

impl OpenSource {
    /// Reads the files of a source. Its server is not contacted until a client needs it.
    pub fn open(
        source: &NamedSource,
        lists: &Arc<RwLock<Lists>>,
        verified: &Arc<VerifiedPasswords>,
        wrap: impl FnOnce(Arc<dyn BackEnd>) -> Result<Arc<OpenBackEnd>, String>,
    ) -> Result<OpenSource, String> {
        let (name, config) = (intern(source.key())?, Arc::new(source.clone()));
        let engine = match source.is_enabled.then(|| read_settings(source)).transpose()? {
            None => Engine::Off,
            Some(SourceSettings::BuiltIn(_)) if source.purpose == SourcePurpose::Acl => Engine::BuiltInRules,
            Some(SourceSettings::BuiltIn(users)) => {
                Engine::Users(Arc::new(BuiltInUsers::named(lists.clone(), verified.clone(), &users)))
            }
            Some(SourceSettings::File(file)) => {
                let rules = read_rules(&file).map_err(|why| format!("{name}: {why}"))?;
                rules.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
                Engine::File { rules: Arc::new(rules) }
            }
            Some(settings) => {
                let (own, pool_size) = (config.clone(), pool_size_of(&settings));
                let open = move || -> Result<Arc<dyn BackEnd>, String> {
                    Ok(Arc::new(RemoteBackEnd { name, purpose: own.purpose, remote: open_remote(&own)?, pool_size }))
                };
                let back_end = match source.files.is_empty() {
                    true => open()?,
                    false => Arc::new(ReloadingBackEnd::with_opener(source.files.clone(), Box::new(open))?),
                };
                Engine::BackEnd(wrap(back_end)?)
            }
        };
        let sends_certificate = source.fields().values().any(|text| text.contains("cert_pem}"));
        Ok(OpenSource { config, name, sends_certificate, engine })
    }

    /// Returns the method of a source of authentication that is switched on.
    pub fn method(&self) -> Option<Arc<dyn Method>> {
        let method: Arc<dyn Method> = match &self.engine {
            Engine::Users(users) => users.clone(),
            Engine::BackEnd(open) if self.config.purpose == SourcePurpose::Login => {
                crate::proof::of_named(open.clone(), &self.config)
            }
            _ => return None,
        };
        Some(Arc::new(NamedMethod { name: self.name, config: self.config.clone(), method }))
    }

    /// Returns the rules of a source of the type `file`, as it has read them.
    pub fn rules(&self) -> Option<&RuleFile> {
        if let Engine::File { rules } = &self.engine { Some(rules) } else { None }
    }
}

/// Checks that the enabled named sources and the file of bans can be opened. Returns the warnings about ACL rules and users.
///
/// # Errors
/// A text for the operator.
pub fn check_named_sources(settings: &Settings) -> Result<Vec<String>, String> {
    settings.access.ban_bootstrap_file.iter().try_for_each(|file| crate::ban_file::read_file(file, 0).map(drop))?;
    let mut warnings = Vec::new();
    for source in settings.back_ends.named.iter().filter(|source| source.is_enabled) {
        match read_settings(source)? {
            SourceSettings::BuiltIn(users) => warnings.extend(crate::user_file::bootstrap_warnings(&users)),
            SourceSettings::File(file) => warnings.extend(read_rules(&file)?.warnings),
            _ => drop(open_remote(source)?),
        }
    }
    Ok(warnings)
}

fn read_settings(source: &NamedSource) -> Result<SourceSettings, String> {
    source.settings().map_err(|problems| problems.to_string())
}

fn read_rules(source: &FileSource) -> Result<RuleFile, String> {
    match (&source.file, &source.rules) {
        (Some(_), Some(_)) => Err("a source has either a file or rules".into()),
        (Some(file), None) => acl_file::read(file),
        (None, rules) => acl_file::parse(rules.as_deref().unwrap_or_default()).map_err(|lines| lines.join("\n")),
    }
}

fn open_remote(source: &NamedSource) -> Result<Box<dyn Remote>, String> {
    fn boxed(remote: impl Remote + 'static) -> Box<dyn Remote> {
        Box::new(remote)
    }
    let opened = match &read_settings(source)? {
        SourceSettings::Http(settings) => http::WebService::new(settings).map(boxed),
        SourceSettings::Jwt(settings) => jwt::Verifier::new(settings).map(boxed),
        SourceSettings::Ldap(settings) => ldap::Directory::new(settings).map(boxed),
        #[cfg(feature = "mongo")]
        SourceSettings::Mongo(settings) => mongo::Mongo::new(settings).map(boxed),
        #[cfg(not(feature = "mongo"))]
        SourceSettings::Mongo(_) => Err("this build has no driver for MongoDB; that of `make release` has".into()),
        SourceSettings::Mysql(settings) => sql::Sql::<Mysql>::new(settings, source.purpose).map(boxed),
        SourceSettings::Pgsql(settings) => sql::Sql::<Postgresql>::new(settings, source.purpose).map(boxed),
        SourceSettings::Redis(settings) => redis::Redis::new(settings, source.purpose).map(boxed),
        SourceSettings::BuiltIn(_) | SourceSettings::File(_) => Err("it has no server".into()),
    };
    opened.map_err(|why| format!("{}: {why}", source.key()))
}

fn pool_size_of(settings: &SourceSettings) -> Option<usize> {
    match settings {
        SourceSettings::Http(it) => Some(it.connection.pool_size),
        SourceSettings::Ldap(it) if it.bind_as_user => Some(it.database.connection.pool_size),
        SourceSettings::Mongo(it) => Some(it.database.connection.pool_size),
        SourceSettings::Mysql(it) | SourceSettings::Pgsql(it) => Some(it.database.connection.pool_size),
        _ => None,
    }
}

/// Returns a name that lasts as long as the process, as those of metrics and explanations do.
fn intern(name: String) -> Result<&'static str, String> {
    static NAMES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
    let mut names = NAMES.lock();
    if let Some(known) = names.get(name.as_str()) {
        return Ok(known);
    }
    if names.len() >= NAMES_MAX {
        return Err(format!(
            "sources have had {NAMES_MAX} names since the start: use one of them, or restart the node"
        ));
    }
    let name: &'static str = name.leak();
    names.insert(name);
    Ok(name)
}

/// Returns whether a source of this type refuses a client without a password, whoever it is.
fn needs_password(kind: SourceType) -> bool {
    !matches!(kind, SourceType::Http | SourceType::Jwt | SourceType::Scram)
}

struct NamedMethod {
    name: &'static str,
    config: Arc<NamedSource>,
    method: Arc<dyn Method>,
}

impl Method for NamedMethod {
    fn name(&self) -> &'static str {
        self.name
    }

    fn listener(&self) -> Option<&str> {
        Some(&self.config.listener)
    }

    fn is_back_end(&self) -> bool {
        self.method.is_back_end()
    }

    fn check(&self, request: &LoginRequest<'_>, zone: &Zone) -> CheckOutcome {
        // A client that has passed the exchange does not come here.
        if self.config.kind == SourceType::Scram {
            return CheckOutcome::Done(Answer::Unknown);
        }
        // This comes before the circuit breaker, so that an outage does not hand such a client to the next source.
        if request.password.is_none() && needs_password(self.config.kind) {
            return CheckOutcome::Done(Answer::Deny(Denial::BadUserNameOrPassword));
        }
        self.method.check(request, zone)
    }

    fn check_without_password(&self, request: &LoginRequest<'_>, zone: &Zone) -> CheckOutcome {
        if self.config.kind == SourceType::Scram {
            return self.check(request, zone);
        }
        self.method.check_without_password(request, zone)
    }
}

struct RemoteBackEnd {
    name: &'static str,
    purpose: SourcePurpose,
    remote: Box<dyn Remote>,
    pool_size: Option<usize>,
}

impl BackEnd for RemoteBackEnd {
    fn name(&self) -> &'static str {
        self.name
    }

    fn pool_size(&self) -> Option<usize> {
        self.pool_size
    }

    fn bypassed_server(&self) -> Option<String> {
        self.remote.bypassed_server()
    }

    fn time_limit(&self) -> Duration {
        request_time_limit(self.remote.limits())
    }

    fn login<'a>(&'a self, client: &'a ClientProfile, password: Option<&'a [u8]>) -> BackEndFuture<'a, LoginAnswer> {
        Box::pin(async move { Ok(self.remote.login(Values::of_login(client, password)).await?.0) })
    }

    fn try_login_inline(&self, client: &ClientProfile, password: Option<&[u8]>) -> Option<LoginAnswer> {
        self.remote.try_login_inline(Values::of_login(client, password))
    }

    fn has_acl(&self) -> bool {
        self.purpose == SourcePurpose::Acl
    }

    fn authorize<'a>(
        &'a self,
        client: &'a ClientProfile,
        operation: Operation,
        topic: &'a str,
    ) -> BackEndFuture<'a, Option<Verdict>> {
        Box::pin(async move { Ok(self.remote.authorize(Values::of_acl(client, operation, topic)).await?.0) })
    }
}
