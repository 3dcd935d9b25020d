//! Named sources of authentication and ACL (decisions/access.md#named-sources-and-dialects). They use the adapters, limits and hashes of the plugins, but have
//! `${…}` placeholders, read columns by name, and each serve one purpose.

pub mod masking;
pub(crate) mod trial;

use std::collections::BTreeSet;
use std::sync::Arc;

use config::{FileSource, NamedSource, Settings, SourcePurpose, SourceSettings};
use parking_lot::{Mutex, RwLock};

use crate::acl_file::{self, RuleFile};
use crate::back_end::thread::OpenBackEnd;
use crate::back_end::{BackEnd, reloading};
use crate::lists::Lists;
use crate::login_source::LoginSource;
use crate::methods::built_in::BuiltInUsers;
use crate::methods::open_named;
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
    Users(Arc<BuiltInUsers>),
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
            Some(_) => {
                let own = config.clone();
                Engine::BackEnd(wrap(reloading::open(&source.files, move || open_named(&own, name))?)?)
            }
        };
        let sends_certificate = source.fields().values().any(|text| text.contains("cert_pem}"));
        Ok(OpenSource { config, name, sends_certificate, engine })
    }

    /// Returns the place in the chain of a source of authentication that is switched on.
    pub fn login_source(&self) -> Option<LoginSource> {
        let source = match &self.engine {
            Engine::Users(users) => LoginSource::users(self.name, users.clone()),
            Engine::BackEnd(open) if self.config.purpose == SourcePurpose::Login => {
                LoginSource::back_end(self.name, open.clone(), crate::proof::of_named(&self.config))
            }
            _ => return None,
        };
        Some(LoginSource { named: Some(self.config.clone()), ..source })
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
    crate::access_control::check_ban_file(settings)?;
    let mut warnings = Vec::new();
    for source in settings.back_ends.named.iter().filter(|source| source.is_enabled) {
        match read_settings(source)? {
            SourceSettings::BuiltIn(users) => warnings.extend(crate::user_file::bootstrap_warnings(&users)),
            SourceSettings::File(file) => warnings.extend(read_rules(&file)?.warnings),
            _ => drop(open_named(source, "")?),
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
