//! The authentication and ACL state that all shards share, and how it changes when plugins are loaded.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU32;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use config::{NamedSource, Settings};
use parking_lot::RwLock;

use crate::acl_file::{self, RuleFile};
use crate::back_end::BackEnd;
use crate::back_end::limiter::BackEndMetrics;
use crate::back_end::shipped_acl::{self, DefaultAclProbe, FailingDefaultAcl};
use crate::back_end::thread::{BackEndThread, OpenBackEnd};
use crate::hook::AccessHook;
use crate::lists::{Latch, Lists};
use crate::login_key::LoginKey;
use crate::named::OpenSource;
use crate::sources::Sources;
use crate::verified::VerifiedPasswords;
use crate::worker_pool::WorkerPool;

/// The module of EMQ X 4.4 that applies the rules of `acl_file`.
pub const FILE_MODULE: &str = "emqx_mod_acl_internal";

/// A plugin of EMQ X 4.4 whose scripts may decide who connects.
pub const LUA_PLUGIN: &str = "emqx_lua_hook";
/// Migration advice for users of the Lua plugin.
pub const LUA_REPLACEMENT: &str =
    "Move Lua scripts to a hook server (emqx_exhook), which has the same hooks, or to rules";

/// The access control of a node, shared by all shards.
pub struct AccessControl {
    pub(crate) sources: ArcSwap<Sources>,
    pub(crate) lists: Arc<RwLock<Lists>>,
    pub(crate) verified: Arc<VerifiedPasswords>,
    /// Worker threads for CPU-heavy authentication, such as password hashing.
    pub(crate) workers: WorkerPool,
    /// The thread for requests to back ends. It starts when the first back end is opened.
    pub(crate) thread: OnceLock<BackEndThread>,
    /// A secret that the nodes of the cluster share. It is random until [`AccessControl::set_cluster_key`].
    pub(crate) cluster_key: RwLock<Vec<u8>>,
}

impl AccessControl {
    /// Reads the rules of `acl_file`, if the settings name one. `lists` has the bans, users and ACL entries of the cluster,
    /// and their writer increases `version` at each change.
    ///
    /// # Errors
    /// A text for the operator: the file cannot be read, or contains a line that is not a rule. Or a plugin is missing, see
    /// [`check_plugins`].
    pub fn open(
        settings: &Settings,
        lists: Arc<RwLock<Lists>>,
        version: Arc<AtomicU32>,
        back_ends: Vec<Arc<dyn BackEnd>>,
    ) -> Result<AccessControl, String> {
        check_plugins(settings)?;
        check_ban_file(settings)?;
        let key = LoginKey::from_settings(settings).inspect_err(|why| tracing::warn!("{why}"));
        let none = Sources { lists, verified: Arc::new(VerifiedPasswords::new(key)), version, ..Sources::default() };
        let access = AccessControl::new(none);
        access.install_sources(access.prepare_rules(settings)?);
        access.install_sources(access.prepare_back_ends(settings, back_ends)?);
        Ok(access)
    }

    pub(crate) fn new(sources: Sources) -> AccessControl {
        AccessControl {
            lists: sources.lists.clone(),
            verified: sources.verified.clone(),
            sources: ArcSwap::from_pointee(sources),
            workers: WorkerPool::default(),
            thread: OnceLock::new(),
            cluster_key: RwLock::new(platform::random::bytes::<32>().to_vec()),
        }
    }

    /// Sets the cookie or the secret of the cluster, so that all nodes show an unknown user the same SCRAM salt.
    pub fn set_cluster_key(&self, key: &[u8]) {
        *self.cluster_key.write() = key.to_vec();
    }

    /// Returns new auth sources with the files of ACL rules reloaded. They take effect only with [`AccessControl::install_sources`].
    ///
    /// # Errors
    /// The file cannot be read, or contains a line that is not a rule.
    pub fn prepare_rules(&self, settings: &Settings) -> Result<Sources, String> {
        let current = self.sources();
        let rules = read_rules(settings, &current)?;
        let named = self.open_named(settings, |known| known.rules().is_none())?;
        let of_plugin = |open: &&Arc<OpenBackEnd>| current.named.iter().all(|source| source.name != open.name());
        let back_ends = current.back_ends.iter().filter(of_plugin).cloned().collect();
        Ok(current.with_settings(settings, Arc::new(rules), back_ends, named))
    }

    /// Returns new auth sources with the configured back ends. Back ends that are not in `opened` keep their connections.
    /// The result takes effect only with [`AccessControl::install_sources`].
    ///
    /// # Errors
    /// The thread for back ends cannot start, or a named source cannot be opened.
    pub fn prepare_back_ends(&self, settings: &Settings, opened: Vec<Arc<dyn BackEnd>>) -> Result<Sources, String> {
        let current = self.sources();
        let mut all = Vec::new();
        for source in &settings.back_ends.all {
            match opened.iter().find(|new| new.name() == source.name) {
                Some(new) => {
                    let trial =
                        |line| DefaultAclProbe::new(new, line, &settings.node.data_dir, current.version.clone());
                    all.push(self.back_end_thread()?.open(new.clone(), source.shipped_acl().and_then(trial)));
                }
                None => all.extend(current.back_ends.iter().find(|old| old.name() == source.name).cloned()),
            }
        }
        Ok(current.with_settings(settings, current.rules.clone(), all, self.open_named(settings, |_| true)?))
    }

    /// Opens the named sources. One that is open already, is unchanged and `may_stay` keeps its connections or rules.
    fn open_named(&self, settings: &Settings, may_stay: fn(&OpenSource) -> bool) -> Result<Vec<OpenSource>, String> {
        let current = self.sources();
        let open = |source: &NamedSource| match current
            .named
            .iter()
            .find(|known| known.config.has_same_server_as(source) && may_stay(known))
        {
            Some(known) => Ok(known.clone()),
            None => OpenSource::open(source, &self.lists, &self.verified, |back_end| {
                Ok(self.back_end_thread()?.open(back_end, None))
            }),
        };
        settings.back_ends.named.iter().map(open).collect()
    }

    pub(crate) fn back_end_thread(&self) -> Result<&BackEndThread, String> {
        match self.thread.get() {
            Some(thread) => Ok(thread),
            None => BackEndThread::start().map(|started| self.thread.get_or_init(|| started)),
        }
    }

    /// Activates new auth sources. Each shard holds its own reference, so the caller must notify the shards afterwards.
    pub fn install_sources(&self, sources: Sources) {
        if sources.has_external_logins() {
            self.close(Latch::Logins);
        }
        sources.back_ends.iter().for_each(|open| open.limiter.set_refuses_on_error(sources.refuses_on_error));
        self.sources.rcu(|current| sources.clone().into_next_generation(current, current.hook.clone()));
    }

    /// Returns prepared sources as [`AccessControl::install_sources`] would activate them.
    pub fn preview_sources(&self, sources: Sources) -> Arc<Sources> {
        let current = self.sources.load();
        Arc::new(sources.into_next_generation(&current, current.hook.clone()))
    }

    /// Starts the back-end thread, which a hook needs for ACL checks.
    ///
    /// # Errors
    /// The thread cannot start.
    pub fn prepare_hook(&self) -> Result<(), String> {
        self.back_end_thread().map(drop)
    }

    /// Replaces the access hook, and keeps the other auth sources. The caller must notify the shards afterwards.
    pub fn set_hook(&self, hook: Option<Arc<dyn AccessHook>>) {
        if hook.as_ref().is_some_and(|hook| hook.has_login()) {
            self.close(Latch::Logins);
        }
        self.sources.rcu(|current| Sources::clone(current).into_next_generation(current, hook.clone()));
    }

    /// Replaces the rules that stand in for a file of ACL rules. The caller must notify the shards afterwards.
    pub fn set_edited_rules(&self, rules: Option<Arc<RuleFile>>) {
        self.sources.rcu(|current| Sources {
            edited_rules: rules.clone(),
            ..Sources::clone(current).into_next_generation(current, current.hook.clone())
        });
    }

    /// Returns the active authentication and ACL sources.
    pub fn sources(&self) -> Arc<Sources> {
        self.sources.load_full()
    }

    /// Returns the maximum time that a request to any back end can take before it is answered or fails.
    pub fn back_end_time_limit(&self) -> Duration {
        let sources = self.sources.load();
        let of_hook = sources.hook.as_ref().map(|hook| hook.time_limit());
        sources.back_ends.iter().map(|open| open.limiter.time_limit()).chain(of_hook).max().unwrap_or_default()
    }

    /// Returns the metrics of all back ends.
    pub fn back_end_metrics(&self) -> Vec<BackEndMetrics> {
        self.sources.load().back_ends.iter().map(|open| open.metrics()).collect()
    }

    /// Returns the ACL queries or URLs that still have their default value and have never succeeded.
    pub fn failing_default_acls(&self) -> Vec<FailingDefaultAcl> {
        self.sources.load().back_ends.iter().filter_map(|open| open.failing_default_acl()).collect()
    }

    /// Waits until a default ACL query has got its first answer on this node.
    pub async fn first_default_acl_answer() {
        shipped_acl::FIRST_ANSWER.notified().await;
    }

    /// Takes the keys of the default ACL queries that were answered in the cluster. Returns those that only this node knows.
    /// This waits for the disk.
    pub fn exchange_answered_default_acls(&self, data_dir: &Path, of_cluster: &[&str]) -> Vec<String> {
        let sources = self.sources();
        shipped_acl::exchange_answered(
            sources.back_ends.iter().filter_map(|it| it.trial.as_ref()),
            data_dir,
            of_cluster,
        )
    }

    pub fn verified_passwords(&self) -> &VerifiedPasswords {
        &self.verified
    }

    /// Returns the number of passwords that were found wrong without a slow hash, and whose refusal was delayed.
    pub fn unhashed_refusals(&self) -> u64 {
        self.workers.unhashed()
    }

    /// Returns the number of failed logins that no shard has counted, as their connections had ended.
    pub fn unsent_refusals(&self) -> u64 {
        self.workers.unsent()
    }

    /// Closes a latch on this node. Returns true if it was open.
    pub fn close(&self, latch: Latch<'_>) -> bool {
        let is_closed = self.lists().latches.is_closed(latch);
        !is_closed && self.lists.write().latches.close(latch)
    }

    /// Returns a read guard for the bans, users and ACL entries. Writers block until the guard is dropped.
    pub fn lists(&self) -> parking_lot::RwLockReadGuard<'_, Lists> {
        self.lists.read()
    }
}

/// Checks that the settings enable no authentication plugin that this version lacks.
///
/// # Errors
/// A text for the operator with the names of the plugins.
pub fn check_plugins(settings: &Settings) -> Result<(), String> {
    let decides = |name: &&String| name.starts_with("emqx_auth_") || *name == LUA_PLUGIN;
    let missing: Vec<&str> = settings.modules.absent.iter().filter(decides).map(String::as_str).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let list = &settings.modules.plugin_file.shown;
    let (names, are) = (missing.join(", "), if missing.len() == 1 { "is" } else { "are" });
    let instead = if missing.contains(&LUA_PLUGIN) {
        LUA_REPLACEMENT
    } else {
        "`flockmq users` and `allow_anonymous` decide who may connect"
    };
    Err(format!(
        "{names} {are} switched on and not available: clients would be let in without that check. Take it out of {list} and of \
         the variable EMQX_LOADED_PLUGINS. {instead}"
    ))
}

/// Returns the reason why `node.login_key_file` cannot be used. The node starts without it.
pub fn login_key_warning(settings: &Settings) -> Option<String> {
    LoginKey::from_settings(settings).err()
}

/// Checks that `ban_bootstrap_file` can be read: a node must not start without its bans.
pub(crate) fn check_ban_file(settings: &Settings) -> Result<(), String> {
    settings.access.ban_bootstrap_file.iter().try_for_each(|file| crate::ban_file::read_file(file, 0).map(drop))
}

/// Returns the path of `acl_file`, or `None` if [`FILE_MODULE`] is off.
pub fn acl_file(settings: &Settings) -> Option<PathBuf> {
    settings.modules.acl_internal.then(|| settings.access.acl_file.clone())
}

/// Reads `acl_file`. An installation without that line may lack the file, but a running node does not give up the rules of a lost one.
fn read_rules(settings: &Settings, current: &Sources) -> Result<RuleFile, String> {
    let Some(path) = acl_file(settings) else { return Ok(RuleFile::default()) };
    if settings.values.text("acl_file").is_none() && !path.exists() {
        let shipped = acl_file::parse(config::shipped::ACL).expect("the shipped rules are valid");
        if current.rules_path.is_none() || current.rules.digest() == shipped.digest() {
            return Ok(shipped);
        }
    }
    let mut file = acl_file::read(&path)?;
    for warning in std::mem::take(&mut file.warnings) {
        tracing::warn!("{warning}");
    }
    Ok(file)
}
