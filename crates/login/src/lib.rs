//! Access control of a node: which clients may connect, publish and subscribe.
//!
//! Bans, users and rights are replicated to all nodes of the cluster. The rules of `acl_file` belong to this node alone.

mod accounts;
mod acl_file;
mod asking;
mod back_end;
mod built_in_users;
mod error_streak;
mod explain;
mod gate;
mod gathering;
mod lists;
mod method;
pub mod passwords;
mod restriction;
mod scram;
mod store;
mod traces;
mod verified;
mod worker_pool;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use arc_swap::ArcSwap;
use broker::access::{Access, Operation, Subject, Verdict};
use config::{Secret, Settings};
use parking_lot::RwLock;
use platform::Clock;

use asking::Asking;
use built_in_users::BuiltInUsers;
use explain::Trail;
use method::Method;
use worker_pool::WorkerPool;

pub use accounts::{Account, AccountKind, Role};
pub use acl_file::{RuleFile, read as read_rules};
pub use asking::RightsQuestion;
pub use back_end::{Answering, BackEnd, ClientProfile, Fault, LoginAnswer};
pub use broker::access::{Answer as RightAnswer, Grant, TokenRights};
pub use explain::{Source, Step};
pub use gate::BackEndFigures;
pub use lists::{Action, Ban, Kind, Lists, Right, User, is_name, watched_topic_key};
pub use method::{Decision, Denial, LoginRequest, SlowAnswer, SlowCheck};
pub use restriction::Restriction;
pub use scram::{Exchange, Mechanism, ScramKeys};
pub use store::{AccessStore, Snapshot};
pub use traces::ClusterTrace;

/// The module of EMQ X 4.4 that applies the rules of `acl_file`.
pub const FILE_MODULE: &str = "emqx_mod_acl_internal";

/// Plugins of EMQ X 4.4 whose servers or scripts may decide who connects, besides those called `emqx_auth_…`.
const HOOK_PLUGINS: &[&str] = &["emqx_exhook", "emqx_lua_hook"];

/// The access control of a node, shared by all shards.
pub struct AccessControl {
    acl_file: Option<PathBuf>,
    rules: ArcSwap<RuleFile>,
    lists: Arc<RwLock<Lists>>,
    /// Changes with every change of rules or rights.
    version: Arc<AtomicU32>,
    methods: Vec<Box<dyn Method>>,
    /// Threads for login methods that take time.
    workers: WorkerPool,
    /// The sources of rights with their names in `acl_order`, in the order in which they are asked.
    right_sources: Vec<(&'static str, RightSource)>,
    asking: Option<Asking>,
    /// A back end that fails refuses clients that no other one lets in.
    refuses_on_error: bool,
    /// The secret that the nodes of the cluster share.
    cookie: Secret,
}

/// A source of rights to publish and subscribe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RightSource {
    /// Rights that were granted or denied by command.
    BuiltIn,
    /// The rules of `acl_file`.
    File,
    /// A back end, by its number.
    BackEnd(usize),
}

impl AccessControl {
    /// Reads the rules of `acl_file`, if the settings name one. `store` holds the bans, users and rights of the cluster.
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
        let asking = Asking::start(back_ends)?;
        let mut methods: Vec<Box<dyn Method>> = vec![Box::new(BuiltInUsers::new(store.lists()))];
        let mut right_sources = vec![("mnesia", RightSource::BuiltIn)];
        if let Some(asking) = &asking {
            for (number, gate) in asking.gates.iter().enumerate() {
                methods.push(asking.method(gate));
                if gate.back_end.knows_rights() {
                    right_sources.push((gate.back_end.name(), RightSource::BackEnd(number)));
                }
            }
        }
        right_sources.push(("file", RightSource::File));
        let place =
            |order: &[String], name: &str| order.iter().position(|other| other == name).unwrap_or(usize::MAX);
        methods.sort_by_key(|method| place(&settings.back_ends.auth_order, method.name()));
        right_sources.sort_by_key(|(name, _)| place(&settings.back_ends.acl_order, name));
        let acl_file = acl_file(settings);
        let rules = acl_file.as_deref().map(read_and_warn).transpose()?.unwrap_or_default();
        Ok(AccessControl {
            acl_file,
            rules: ArcSwap::from_pointee(rules),
            lists: store.lists(),
            version: store.version(),
            methods,
            workers: WorkerPool::default(),
            right_sources,
            asking,
            refuses_on_error: settings.back_ends.refuses_on_error,
            cookie: settings.node.cookie.clone(),
        })
    }

    /// Reads `acl_file` again and returns the number of its rules. After an error the old rules stay in force.
    ///
    /// # Errors
    /// As for [`AccessControl::open`].
    pub fn reload(&self) -> Result<usize, String> {
        let Some(file) = &self.acl_file else { return Err("no acl_file is set".to_owned()) };
        let rules = read_and_warn(file)?;
        let count = rules.rules.0.len();
        self.rules.store(Arc::new(rules));
        self.version.fetch_add(1, Ordering::Release);
        Ok(count)
    }

    /// Decides whether a client may publish or subscribe, by the sources that this node has itself.
    fn authorize(&self, who: &Subject<'_>, operation: Operation, topic: &str) -> Verdict {
        let answer = |source| self.right_here(source, who, operation, topic, &mut Trail::default());
        granted(who, operation, topic)
            .or_else(|| self.sources_for(who).find_map(answer))
            .unwrap_or(who.no_match)
    }

    /// Returns the sources that are asked about the rights of a client, in their order.
    fn sources_for<'a>(&'a self, who: &'a Subject<'_>) -> impl Iterator<Item = RightSource> + 'a {
        let of_name = |name: &String| self.right_sources.iter().find(|(known, _)| known == name);
        let named = who.sources.iter().filter_map(of_name);
        let all = self.right_sources.iter().filter(|_| who.sources.is_empty());
        named.chain(all).map(|(_, source)| *source)
    }

    /// Asks one source of rights. Back ends have no answer here.
    fn right_here(
        &self,
        source: RightSource,
        who: &Subject<'_>,
        operation: Operation,
        topic: &str,
        trail: &mut Trail<'_>,
    ) -> Option<Verdict> {
        match source {
            RightSource::BuiltIn => {
                let lists = self.lists();
                let Some((kind, right)) = lists.first(who, operation, topic) else {
                    let text = || "No right that was granted or denied by command applies.".into();
                    trail.note(Source::Right, None, text);
                    return None;
                };
                trail.note(Source::Right, Some(right.verdict()), || explain::right(kind, right));
                Some(right.verdict())
            }
            RightSource::File => {
                let file = self.rules.load();
                let Some((number, rule)) = file.rules.first(who, operation, topic) else {
                    trail.note(Source::AclFile, None, || "No rule of acl.conf applies.".into());
                    return None;
                };
                trail.note(Source::AclFile, Some(rule.verdict), || file.sources[number].clone());
                Some(rule.verdict)
            }
            RightSource::BackEnd(_) => None,
        }
    }

    /// Takes the first message of a client that logs in by SCRAM, and returns the answer. `None`: the message is invalid.
    pub fn begin_scram(&self, mechanism: Mechanism, message: &[u8]) -> Option<(Exchange, String)> {
        Exchange::begin(mechanism, message, |name| {
            let known = self.lists().user(Kind::Username, name).and_then(|user| user.scram.clone());
            known.unwrap_or_else(|| ScramKeys::stand_in(name, self.cookie.reveal()))
        })
    }

    /// True if the rules of an `acl_file` are in force.
    pub fn has_acl_file(&self) -> bool {
        self.acl_file.is_some()
    }

    /// Returns the bans, users and rights. Changes wait until the guard is dropped.
    pub fn lists(&self) -> parking_lot::RwLockReadGuard<'_, Lists> {
        self.lists.read()
    }
}

/// Checks that no plugin is switched on that decides who may connect and that this version does not have.
///
/// # Errors
/// A text for the operator with the names of the plugins.
pub fn check_plugins(settings: &Settings) -> Result<(), String> {
    let decides = |name: &&String| name.starts_with("emqx_auth_") || HOOK_PLUGINS.contains(&name.as_str());
    let missing: Vec<&str> = settings.modules.absent.iter().filter(decides).map(String::as_str).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let list = settings.values.entry("plugins.loaded_file").map_or("data/loaded_plugins", |(path, _)| path);
    let (names, are) = (missing.join(", "), if missing.len() == 1 { "is" } else { "are" });
    Err(format!(
        "{names} {are} switched on and not available: clients would be let in without that check. Take it out of {list} and of \
         the variable EMQX_LOADED_PLUGINS. `emqx_ctl users` and `allow_anonymous` decide who may connect"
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

/// Answers a shard's questions about publishing and subscribing.
pub struct Authorizer(pub Arc<AccessControl>);

impl Access for Authorizer {
    fn ask(&self, who: &Subject<'_>, operation: Operation, topic: &str) -> Verdict {
        self.0.authorize(who, operation, topic)
    }

    fn always(&self, who: &Subject<'_>, operation: Operation) -> Option<Verdict> {
        if who.grant.is_some_and(|grant| grant.is_superuser) {
            return Some(Verdict::Allow);
        }
        let depends = |source| match source {
            RightSource::BackEnd(_) => true,
            RightSource::BuiltIn => self.0.lists().has_rights_for(who),
            RightSource::File => false,
        };
        if who.grant.is_some_and(|grant| grant.rights.is_some()) || self.0.sources_for(who).any(depends) {
            return None;
        }
        if !self.0.sources_for(who).any(|source| source == RightSource::File) {
            return Some(who.no_match);
        }
        self.0.rules.load().rules.always(who, operation)
    }

    fn version(&self) -> u32 {
        self.0.version.load(Ordering::Acquire)
    }

    fn needs_back_end(&self, who: &Subject<'_>, operation: Operation, topic: &str) -> bool {
        if !self.0.asks_about_rights() || granted(who, operation, topic).is_some() {
            return false;
        }
        let decides = |source: &RightSource| {
            matches!(source, RightSource::BackEnd(_))
                || self.0.right_here(*source, who, operation, topic, &mut Trail::default()).is_some()
        };
        let first = self.0.sources_for(who).find(decides);
        matches!(first, Some(RightSource::BackEnd(_)))
    }
}

/// Returns the verdict of the facts that came with a client's login.
fn granted(who: &Subject<'_>, operation: Operation, topic: &str) -> Option<Verdict> {
    let grant = who.grant?;
    if grant.is_superuser {
        return Some(Verdict::Allow);
    }
    let now_secs = Clock::epoch().0 as f64 / 1_000.0;
    grant.rights.as_ref().map(|rights| rights.verdict(who, operation, topic, now_secs))
}
