//! The state that all shards share, and its changes when plugins are loaded.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use config::{Secret, Settings};
use parking_lot::RwLock;

use crate::acl_file::{self, RuleFile};
use crate::back_end::BackEnd;
use crate::back_end::limiter::BackEndMetrics;
use crate::back_end::shipped_acl::{Trial, UnansweredAcl};
use crate::back_end::thread::BackEndThread;
use crate::hook::AccessHook;
use crate::lists::{Kind, Lists};
use crate::method::Method;
use crate::scram::{Exchange, Mechanism, ScramKeys};
use crate::sources::Sources;
use crate::store::AccessStore;
use crate::worker_pool::WorkerPool;

/// The module of EMQ X 4.4 that applies the rules of `acl_file`.
pub const FILE_MODULE: &str = "emqx_mod_acl_internal";

/// A plugin of EMQ X 4.4 whose scripts may decide who connects.
pub const LUA_PLUGIN: &str = "emqx_lua_hook";
/// Advice for its users.
pub const LUA_REPLACEMENT: &str =
    "Move Lua scripts to a hook server (emqx_exhook), which has the same hooks, or to rules";

/// The access control of a node, shared by all shards.
pub struct AccessControl {
    pub(crate) sources: ArcSwap<Sources>,
    lists: Arc<RwLock<Lists>>,
    /// Threads for login methods that take time.
    pub(crate) workers: WorkerPool,
    /// Starts with the first back end.
    pub(crate) thread: OnceLock<BackEndThread>,
    /// The secret that the nodes of the cluster share.
    cookie: Secret,
}

impl AccessControl {
    /// Reads the rules of `acl_file`, if the settings name one. `store` holds the bans, users and ACL entries of the cluster.
    ///
    /// # Errors
    /// A text for the operator: the file cannot be read, or contains a line that is not a rule. Or a plugin is missing, see
    /// [`check_plugins`].
    pub fn open(
        settings: &Settings,
        store: &AccessStore,
        back_ends: Vec<Arc<dyn BackEnd>>,
    ) -> Result<AccessControl, String> {
        check_plugins(settings)?;
        let none = Sources { lists: store.lists(), version: store.version(), ..Sources::default() };
        let access = AccessControl::new(none, settings.node.cookie.clone());
        access.install(access.prepare_rules(settings)?);
        access.install(access.prepare_back_ends(settings, back_ends)?);
        Ok(access)
    }

    pub(crate) fn new(sources: Sources, cookie: Secret) -> AccessControl {
        AccessControl {
            lists: sources.lists.clone(),
            sources: ArcSwap::from_pointee(sources),
            workers: WorkerPool::default(),
            thread: OnceLock::new(),
            cookie,
        }
    }

    /// Returns the sources with `acl_file` read again. Nothing changes before [`AccessControl::install`].
    ///
    /// # Errors
    /// The file cannot be read, or contains a line that is not a rule.
    pub fn prepare_rules(&self, settings: &Settings) -> Result<Sources, String> {
        let rules = acl_file(settings).as_deref().map(read_and_warn).transpose()?.unwrap_or_default();
        let current = self.sources();
        Ok(current.next(settings, Arc::new(rules), current.back_ends.clone()))
    }

    /// Returns the sources with the back ends of the settings. Back ends that are not in `opened` keep their connections. Nothing
    /// changes before [`AccessControl::install`].
    ///
    /// # Errors
    /// The thread for back ends cannot start.
    pub fn prepare_back_ends(
        &self,
        settings: &Settings,
        opened: Vec<Arc<dyn BackEnd>>,
    ) -> Result<Sources, String> {
        let current = self.sources();
        let mut all = Vec::new();
        for source in &settings.back_ends.all {
            match opened.iter().find(|new| new.name() == source.name) {
                Some(new) => {
                    let trial =
                        |line| Trial::new(new, line, &settings.node.data_dir, current.version.clone());
                    all.push(self.thread()?.open(new.clone(), source.shipped_acl().and_then(trial)));
                }
                None => all.extend(current.back_ends.iter().find(|old| old.name() == source.name).cloned()),
            }
        }
        Ok(current.next(settings, current.rules.clone(), all))
    }

    pub(crate) fn thread(&self) -> Result<&BackEndThread, String> {
        match self.thread.get() {
            Some(thread) => Ok(thread),
            None => BackEndThread::start().map(|started| self.thread.get_or_init(|| started)),
        }
    }

    /// Puts sources in force. Each shard has a reference of its own, and has to be told afterwards.
    pub fn install(&self, sources: Sources) {
        self.sources.rcu(|current| sources.clone().succeed(current, current.hook.clone()));
    }

    /// Starts the thread that the ACL of a hook needs.
    ///
    /// # Errors
    /// The thread cannot start.
    pub fn prepare_hook(&self) -> Result<(), String> {
        self.thread().map(drop)
    }

    /// Replaces the hook, and keeps the other sources. The shards have to be told afterwards.
    pub fn set_hook(&self, hook: Option<Arc<dyn AccessHook>>) {
        self.sources.rcu(|current| Sources::clone(current).succeed(current, hook.clone()));
    }

    /// Returns the sources that are in force.
    pub fn sources(&self) -> Arc<Sources> {
        self.sources.load_full()
    }

    /// Returns the time after which any back end has answered a request or failed.
    pub fn back_end_time_limit(&self) -> Duration {
        let sources = self.sources.load();
        let of_hook = sources.hook.as_ref().map(|hook| hook.time_limit());
        sources
            .back_ends
            .iter()
            .map(|open| open.limiter.time_limit())
            .chain(of_hook)
            .max()
            .unwrap_or_default()
    }

    /// Returns the metrics of all back ends.
    pub fn back_ends(&self) -> Vec<BackEndMetrics> {
        self.sources.load().back_ends.iter().map(|open| open.metrics()).collect()
    }

    /// Returns the shipped ACL lines that have only failed so far.
    pub fn unanswered_acls(&self) -> Vec<UnansweredAcl> {
        self.sources.load().back_ends.iter().filter_map(|open| open.unanswered()).collect()
    }

    /// Takes the first message of a client that logs in by SCRAM, and returns the answer. `None`: the message is invalid.
    pub fn begin_scram(&self, mechanism: Mechanism, message: &[u8]) -> Option<(Exchange, String)> {
        Exchange::begin(mechanism, message, |name| {
            let known = self.lists().user(Kind::Username, name).and_then(|user| user.scram.clone());
            known
                .filter(|_| self.sources.load().has_built_in)
                .unwrap_or_else(|| ScramKeys::stand_in(name, self.cookie.reveal()))
        })
    }

    /// Returns the bans, users and ACL entries. Changes wait until the guard is dropped.
    pub fn lists(&self) -> parking_lot::RwLockReadGuard<'_, Lists> {
        self.lists.read()
    }
}

/// Checks that no plugin is switched on that decides who may connect and that this version does not have.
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
        "`emqx_ctl users` and `allow_anonymous` decide who may connect"
    };
    Err(format!(
        "{names} {are} switched on and not available: clients would be let in without that check. Take it out of {list} and of \
         the variable EMQX_LOADED_PLUGINS. {instead}"
    ))
}

/// Returns the path of `acl_file`, or `None` if it is not set or [`FILE_MODULE`] is off.
pub fn acl_file(settings: &Settings) -> Option<PathBuf> {
    settings.access.acl_file.clone().filter(|_| settings.modules.acl_internal)
}

fn read_and_warn(file: &Path) -> Result<RuleFile, String> {
    let mut file = acl_file::read(file)?;
    for warning in std::mem::take(&mut file.warnings) {
        tracing::warn!("{warning}");
    }
    Ok(file)
}
