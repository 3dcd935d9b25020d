//! The active authentication and ACL sources. Any change of a plugin replaces them as a whole (decisions/management.md#changes-in-two-phases).

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use config::{HOOK_SOURCE, Settings, SourcePurpose};
use model::access::{Access, AclCache, AclSubject, Denials, Operation, QoS, ReadRules, Verdict};
use parking_lot::RwLock;
use platform::Clock;

use crate::acl_file::RuleFile;
use crate::back_end::thread::OpenBackEnd;
use crate::explain::{self, DecisionSource, DecisionTrace};
use crate::hook::{AccessHook, HookMethod};
use crate::lists::Lists;
use crate::login_source::LoginSource;
use crate::methods::built_in::BuiltInUsers;
use crate::named::{Engine, OpenSource};
use crate::usage::{ShardAnswers, SourceState, SourceStatus, SourceUsage};
use crate::verified::VerifiedPasswords;

/// The usage metrics of each source, by source name.
type UsageBySource = BTreeMap<&'static str, Arc<SourceUsage>>;

/// An immutable snapshot of the login methods and the ACL sources.
#[derive(Clone, Default)]
pub struct Sources {
    /// Incremented each time the sources are replaced. A login that began with older sources is checked again from the
    /// start.
    pub(crate) generation: u32,
    pub(crate) lists: Arc<RwLock<Lists>>,
    pub(crate) verified: Arc<VerifiedPasswords>,
    /// A counter that changes whenever the ACL entries in `lists` change.
    pub(crate) version: Arc<AtomicU32>,
    pub(crate) rules: Arc<RuleFile>,
    /// The path of `acl_file`.
    pub(crate) rules_path: Option<Arc<Path>>,
    /// Rules that an operator has stored in the cluster. They replace those of `editable`.
    pub(crate) edited_rules: Option<Arc<RuleFile>>,
    /// `acl_file` while its module is on, and else the first named source of the type `file`.
    pub(crate) editable: Option<AclSource>,
    /// The back ends of plugins, then those of named sources.
    pub(crate) back_ends: Vec<Arc<OpenBackEnd>>,
    /// The named sources, also those that are switched off.
    pub(crate) named: Vec<OpenSource>,
    pub(crate) hook: Option<Arc<dyn AccessHook>>,
    pub(crate) auth_order: Vec<String>,
    pub(crate) acl_order: Vec<String>,
    /// The gateways that ask the named sources for MQTT, unless they have their own.
    pub(crate) auth_gateways: Vec<String>,
    /// The setting `tenants.attribute`.
    pub(crate) tenant_attribute: Option<String>,
    pub(crate) sites: config::Sites,
    /// True if a login by a back end, a token or a certificate must name a tenant or the platform.
    pub(crate) is_tenant_required: bool,
    pub(crate) methods: Vec<LoginSource>,
    /// The ACL sources with their names in `acl_order`, in the order in which they are asked.
    pub(crate) acl_sources: Vec<(&'static str, AclSource)>,
    /// True if a back end or the hook is among the ACL sources.
    pub(crate) has_remote_acl: bool,
    /// Set once the log has said that a back end makes deliveries fail.
    pub(crate) has_warned_of_deliveries: Arc<AtomicBool>,
    /// True if the plugin `emqx_auth_mnesia` is on.
    pub(crate) has_built_in: bool,
    /// Whether the failure of a back end refuses clients that no other source accepts.
    pub(crate) refuses_on_error: bool,
    pub(crate) login_usage: UsageBySource,
    /// Usage metrics of the ACL sources. Only back ends, the hook and named sources have an entry.
    pub(crate) acl_usage: UsageBySource,
}

/// A source of ACL decisions about publishing and subscribing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AclSource {
    /// The ACL entries that operators added by command.
    BuiltIn,
    /// The rules of `acl_file`.
    File,
    /// The rules of a named source, by its index in `named`.
    NamedFile(usize),
    /// A back end, by its index in `back_ends`.
    BackEnd(usize),
    Hook,
}

impl AclSource {
    pub(crate) fn is_remote(self) -> bool {
        matches!(self, AclSource::BackEnd(_) | AclSource::Hook)
    }
}

impl Sources {
    /// True if a back end or a hook server can admit clients, whose names the built-in users do not show.
    pub fn has_external_logins(&self) -> bool {
        self.methods.iter().any(|source| source.is_back_end)
    }

    /// Builds new sources from the settings, without the hook and unsorted: see [`Sources::into_next_generation`].
    pub(crate) fn with_settings(
        &self,
        settings: &Settings,
        rules: Arc<RuleFile>,
        mut back_ends: Vec<Arc<OpenBackEnd>>,
        named: Vec<OpenSource>,
    ) -> Sources {
        let (mut methods, mut acl_sources) = (Vec::new(), Vec::new());
        let has_built_in = settings.modules.plugins.is_on("emqx_auth_mnesia");
        if has_built_in {
            let users = BuiltInUsers::new(self.lists.clone(), self.verified.clone());
            methods.push(LoginSource::users("mnesia", Arc::new(users)));
            acl_sources.push(("mnesia", AclSource::BuiltIn));
        }
        for (number, open) in back_ends.iter().enumerate() {
            methods.push(LoginSource::back_end(
                open.name(),
                open.clone(),
                crate::proof::of_plugin(open.name(), settings),
            ));
            if open.has_acl() {
                acl_sources.push((open.name(), AclSource::BackEnd(number)));
            }
        }
        if settings.modules.acl_internal || named.is_empty() {
            acl_sources.push(("file", AclSource::File));
        }
        for (number, source) in named.iter().enumerate() {
            methods.extend(source.login_source());
            let of_acl = match &source.engine {
                Engine::BackEnd(open) => {
                    back_ends.push(open.clone());
                    AclSource::BackEnd(back_ends.len() - 1)
                }
                Engine::File { .. } => AclSource::NamedFile(number),
                Engine::BuiltInRules => AclSource::BuiltIn,
                Engine::Off | Engine::Users(_) => continue,
            };
            acl_sources.extend((source.config.purpose == SourcePurpose::Acl).then_some((source.name, of_acl)));
        }
        let first_file = named.iter().position(|it| matches!(it.engine, Engine::File { .. })).map(AclSource::NamedFile);
        Sources {
            editable: if settings.modules.acl_internal { Some(AclSource::File) } else { first_file },
            rules_path: crate::acl_file(settings).map(Arc::from),
            named,
            auth_order: settings.back_ends.auth_order.clone(),
            acl_order: settings.back_ends.acl_order.clone(),
            auth_gateways: settings.access.auth_gateways.clone(),
            tenant_attribute: settings.access.tenant_attribute.clone(),
            sites: settings.broker.sites.clone(),
            is_tenant_required: settings
                .access
                .is_tenant_required
                .unwrap_or(settings.access.tenant_attribute.is_some()),
            rules,
            back_ends,
            methods,
            acl_sources,
            has_built_in,
            refuses_on_error: settings.back_ends.refuses_on_error,
            ..self.clone()
        }
    }

    /// Makes these sources the generation after `current`: adds the hook, and sorts them by `auth_order` and `acl_order`.
    pub(crate) fn into_next_generation(mut self, current: &Sources, hook: Option<Arc<dyn AccessHook>>) -> Sources {
        self.methods.retain(|method| method.name != HOOK_SOURCE);
        self.acl_sources.retain(|(name, _)| *name != HOOK_SOURCE);
        if let Some(hook) = &hook {
            let method = Arc::new(HookMethod(hook.clone()));
            self.methods.extend(hook.has_login().then(|| LoginSource::back_end(HOOK_SOURCE, method, None)));
            self.acl_sources.extend(hook.has_acl().then_some((HOOK_SOURCE, AclSource::Hook)));
        }
        // The sort is stable, so the named sources stay in their order, in front of the others.
        let index = |order: &[String], name: &str| {
            let is_plugin = self.named.iter().all(|source| source.name != name);
            is_plugin.then(|| order.iter().position(|other| other == name).unwrap_or(usize::MAX))
        };
        self.methods.sort_by_key(|method| index(&self.auth_order, method.name));
        self.acl_sources.sort_by_key(|(name, _)| index(&self.acl_order, name));
        let has_remote_acl = self.acl_sources.iter().any(|(_, source)| source.is_remote());
        let kept = |usages: &UsageBySource, name: &'static str| (name, usages.get(name).cloned().unwrap_or_default());
        self.login_usage = self.methods.iter().map(|method| kept(&current.login_usage, method.name)).collect();
        let is_named = |name: &str| self.named.iter().any(|source| source.name == name);
        let counted = self.acl_sources.iter().filter(|(name, source)| source.is_remote() || is_named(name));
        self.acl_usage = counted.map(|(name, _)| kept(&current.acl_usage, name)).collect();
        let edited_rules = current.edited_rules.clone();
        Sources { generation: current.generation.wrapping_add(1), hook, has_remote_acl, edited_rules, ..self }
    }

    /// Returns the status of each authentication method, in the order in which they are tried.
    pub fn login_status(&self) -> Vec<SourceStatus> {
        self.methods.iter().map(|method| self.status(method.name, &self.login_usage)).collect()
    }

    /// Returns the status of each ACL source, in the order in which they are consulted.
    pub fn acl_status(&self) -> Vec<SourceStatus> {
        let status = |name| {
            let status = self.status(name, &self.acl_usage);
            match self.back_end(name).and_then(OpenBackEnd::failing_default_acl) {
                Some(shipped) => SourceStatus { state: SourceState::Down, error: Some(shipped.error), ..status },
                None => status,
            }
        };
        self.acl_sources.iter().map(|(name, _)| status(*name)).collect()
    }

    /// Updates the rates of all sources. `seconds` is the time since the last call.
    pub fn update_rates(&self, seconds: f64) {
        self.login_usage.values().chain(self.acl_usage.values()).for_each(|usage| usage.update_rate(seconds));
    }

    fn status(&self, name: &str, usages: &UsageBySource) -> SourceStatus {
        let mut status = usages.get(name).map(|usage| usage.status()).unwrap_or_default();
        match self.back_end(name).map(OpenBackEnd::metrics) {
            Some(metrics) if metrics.down.is_some() => (status.state, status.error) = (SourceState::Down, metrics.down),
            Some(metrics) if metrics.requests == 0 => status.state = SourceState::Unused,
            _ => {}
        }
        SourceStatus { name: name.to_owned(), ..status }
    }

    fn back_end(&self, name: &str) -> Option<&OpenBackEnd> {
        self.back_ends.iter().map(Arc::as_ref).find(|open| open.name() == name)
    }

    /// Returns the line and the text of each rule in the files of `acl_file` and of the named sources.
    pub fn file_rules(&self) -> Vec<&str> {
        let named = self.named.iter().filter_map(OpenSource::rules);
        [&*self.rules].into_iter().chain(named).flat_map(|file| &file.sources).map(String::as_str).collect()
    }

    /// Like [`Sources::file_rules`], with the stored rules in place of the file that they replace.
    pub fn rules_in_force(&self) -> Vec<&String> {
        let is_file = |source: &AclSource| matches!(source, AclSource::File | AclSource::NamedFile(_));
        let files = self.acl_sources.iter().map(|(_, source)| *source).filter(is_file);
        files.flat_map(|file| &self.rules_of(file).sources).collect()
    }

    /// Replaces the rules of the files with those in `other`, which comes from the same settings.
    pub fn take_file_rules(&mut self, other: Sources) {
        self.rules = other.rules;
        for (own, read) in self.named.iter_mut().zip(other.named).filter(|(_, read)| read.rules().is_some()) {
            *own = read;
        }
    }

    /// Returns the rules that an operator has stored in the cluster in place of a file.
    pub fn edited_rules(&self) -> Option<&Arc<RuleFile>> {
        self.edited_rules.as_ref()
    }

    pub fn has_any_tenant(&self) -> bool {
        self.lists.read().tenants().next().is_some()
    }

    /// Returns whether a file of rules is asked, which the stored rules can replace.
    pub fn has_rule_file(&self) -> bool {
        self.editable.is_some()
    }

    /// Returns the rules in force of that file.
    pub fn rule_file(&self) -> &RuleFile {
        self.rules_of(self.editable.unwrap_or(AclSource::File))
    }

    /// Returns the path of that file.
    pub fn rule_file_path(&self) -> Option<&Path> {
        match self.editable? {
            AclSource::NamedFile(number) => self.named[number].config.files.first().map(|path| path.as_path()),
            _ => self.rules_path.as_deref(),
        }
    }

    /// Returns the rules in force of a source that is a file.
    #[inline]
    pub(crate) fn rules_of(&self, source: AclSource) -> &RuleFile {
        match (source, &self.edited_rules) {
            (_, Some(edited)) if self.editable == Some(source) => edited,
            (AclSource::NamedFile(number), _) => self.named[number].rules().unwrap_or(&self.rules),
            _ => &self.rules,
        }
    }

    /// Returns whether a request about the ACL has the client's certificate.
    pub fn acl_needs_cert_pem(&self) -> bool {
        self.named.iter().any(|source| source.config.purpose == SourcePurpose::Acl && source.sends_certificate)
    }

    /// Returns the name of a plugin's source, or the type of a named one.
    pub(crate) fn name_in_events(&self, source: AclSource) -> &'static str {
        let name = self.acl_sources.iter().find(|(_, known)| *known == source).map_or("", |(name, _)| name);
        self.named.iter().find(|named| named.name == name).map_or(name, |named| named.config.kind.word())
    }

    /// Returns whether a back end or the hook is among the ACL sources.
    #[inline]
    pub fn has_remote_acl(&self) -> bool {
        self.has_remote_acl
    }

    /// Decides whether a client may publish or subscribe, using only local sources: no back end and no hook. `on_answer` gets
    /// the answer of each source that is asked. Returns `None` if no rule matches.
    fn authorize(
        &self,
        who: &AclSubject<'_>,
        operation: Operation,
        topic: &str,
        on_answer: impl Fn(AclSource, Option<Verdict>),
    ) -> Option<Verdict> {
        let answer = |source| {
            let verdict = self.local_verdict(source, who, operation, topic, &mut DecisionTrace::default());
            on_answer(source, verdict);
            verdict
        };
        let of_login = self.login_verdict(who, operation, topic, &mut DecisionTrace::default());
        of_login.or_else(|| self.sources_for(who).find_map(answer))
    }

    /// Returns the verdict of the permissions from a client's login: superuser status, or the ACL in its token.
    pub(crate) fn login_verdict(
        &self,
        who: &AclSubject<'_>,
        operation: Operation,
        topic: &str,
        trail: &mut DecisionTrace<'_>,
    ) -> Option<Verdict> {
        let grant = who.grant?;
        let verdict = if !grant.is_superuser {
            grant.acl.as_ref()?.verdict(who, operation, topic, Clock::epoch().0 as f64 / 1_000.0)?
        } else if who.tenant.is_some() && self.is_denied_by_platform(&self.lists.read(), who, operation, topic, trail) {
            return Some(Verdict::Deny);
        } else {
            Verdict::Allow
        };
        trail.record_step(DecisionSource::Login, Some(verdict), || explain::describe_grant(who));
        Some(verdict)
    }

    /// Returns the counters of a named source whose rules are in memory.
    pub(crate) fn usage_of_rules(&self, source: AclSource) -> Option<&Arc<SourceUsage>> {
        let mut names = self.acl_sources.iter().filter(|(_, known)| *known == source && !source.is_remote());
        names.find_map(|(name, _)| self.acl_usage.get(name))
    }

    /// Returns the sources that are asked about the ACL of a client, in their order.
    pub(crate) fn sources_for<'a>(&'a self, who: &'a AclSubject<'_>) -> impl Iterator<Item = AclSource> + 'a {
        let of_name = |name: &String| self.acl_sources.iter().find(|(known, _)| known == name);
        let named = who.sources.iter().filter_map(of_name);
        let all = self.acl_sources.iter().filter(|_| who.sources.is_empty());
        named.chain(all).map(|(_, source)| *source)
    }

    /// Returns the verdict of one local ACL source. Back ends and the hook give `None`, but deny a delivery: they cannot
    /// be asked for each message, and might have denied it.
    pub(crate) fn local_verdict(
        &self,
        source: AclSource,
        who: &AclSubject<'_>,
        operation: Operation,
        topic: &str,
        trail: &mut DecisionTrace<'_>,
    ) -> Option<Verdict> {
        match source {
            AclSource::BuiltIn => {
                let lists = self.lists.read();
                let Some((kind, entry, is_of_tenant)) = lists.first_entry_where(who, operation, topic, |_, _, _| true)
                else {
                    let text = || "No ACL rule that was added by command applies.".into();
                    trail.record_step(DecisionSource::AclEntry, None, text);
                    return None;
                };
                if entry.allow && is_of_tenant && self.is_denied_by_platform(&lists, who, operation, topic, trail) {
                    return Some(Verdict::Deny);
                }
                trail.record_step(DecisionSource::AclEntry, Some(entry.verdict()), || {
                    explain::describe_acl_entry(kind, entry)
                });
                Some(entry.verdict())
            }
            AclSource::File | AclSource::NamedFile(_) => {
                let file = self.rules_of(source);
                let Some((number, rule)) = file.first_match(who, operation, topic) else {
                    trail.record_step(DecisionSource::AclFile, None, || "No rule of acl.conf applies.".into());
                    return None;
                };
                trail.record_step(DecisionSource::AclFile, Some(rule.verdict), || file.sources[number].clone());
                Some(rule.verdict)
            }
            AclSource::BackEnd(_) | AclSource::Hook if matches!(operation, Operation::Receive { .. }) => {
                let name =
                    if let AclSource::BackEnd(number) = source { self.back_ends[number].name() } else { HOOK_SOURCE };
                trail.record_step(DecisionSource::BackEnd(name), Some(Verdict::Deny), || {
                    format!("{name} is not asked about deliveries, and no earlier source allows it.")
                });
                Some(Verdict::Deny)
            }
            AclSource::BackEnd(_) | AclSource::Hook => None,
        }
    }

    /// Collects the rules that [`Sources::authorize`] applies to the deliveries to a client; `None` if no short list has them.
    pub fn read_rules(&self, who: &AclSubject<'_>) -> Option<ReadRules> {
        if who.tenant.is_some() && self.may_overrule_reads(who) {
            return None;
        }
        let mut rules = ReadRules::default();
        if who.grant.is_some_and(|grant| grant.is_superuser) {
            rules.add_default(Verdict::Allow);
        }
        if let Some(token) = who.grant.and_then(|grant| grant.acl.as_ref()) {
            rules.add_rules(who, &token.rules)?;
            if !token.falls_through {
                rules.add_default(Verdict::Deny);
            }
        }
        for source in self.sources_for(who) {
            match source {
                _ if rules.has_default() => break,
                AclSource::BuiltIn => self.lists.read().add_read_rules(who, &mut rules)?,
                AclSource::File | AclSource::NamedFile(_) => {
                    rules.add_rules(who, &self.rules_of(source).rules_for(who))?
                }
                // The back end has judged the whole filter of each subscription.
                _ if who.denials != Denials::Covering => rules.add_default(Verdict::Allow),
                AclSource::BackEnd(_) | AclSource::Hook => {
                    if !self.has_warned_of_deliveries.swap(true, Ordering::Relaxed) {
                        tracing::warn!(
                            zone = who.zone,
                            source = self.name_in_events(source),
                            "acl_read_check asks no back end, and denies the messages that no earlier source allows"
                        );
                    }
                    rules.add_default(Verdict::Deny);
                }
            }
        }
        rules.add_default(self.no_match(who));
        Some(rules)
    }
}

/// Authorizes publishes and subscriptions for a shard. The shard receives new sources by a command, so they never change in
/// the middle of a packet.
pub struct Authorizer {
    pub(crate) sources: Arc<Sources>,
    /// This shard's counters of the named sources whose rules are in memory.
    answers: Vec<(AclSource, Arc<ShardAnswers>)>,
}

impl Authorizer {
    pub fn new(sources: Arc<Sources>) -> Authorizer {
        let counters = |source: AclSource| Some((source, sources.usage_of_rules(source)?.counters_for_shard()));
        let answers = sources.acl_sources.iter().filter_map(|(_, source)| counters(*source)).collect();
        Authorizer { sources, answers }
    }
}

impl Access for Authorizer {
    fn check_permission(&self, who: &AclSubject<'_>, operation: Operation, topic: &str) -> Verdict {
        self.sources.authorize(who, operation, topic, |_, _| {}).unwrap_or_else(|| self.no_match(who))
    }

    fn no_match(&self, who: &AclSubject<'_>) -> Verdict {
        self.sources.no_match(who)
    }

    fn has_denial(&self, who: &AclSubject<'_>, qos: QoS, topic: &str) -> bool {
        let (operation, trail) = (Operation::Receive { qos }, &mut DecisionTrace::default());
        if who.grant.is_some_and(|grant| grant.is_superuser) {
            return self.sources.login_verdict(who, operation, topic, trail) == Some(Verdict::Deny);
        }
        if let Some(token) = who.grant.and_then(|grant| grant.acl.as_ref()) {
            let matched = token.rules.first_match(who, operation, topic);
            if matched.is_some() || !token.falls_through {
                return matched.is_some_and(|(_, rule)| rule.verdict == Verdict::Deny);
            }
        }
        // A denial of the platform may overrule a tenant from behind a back end.
        let asked = self.sources.sources_for(who).take_while(|it| !it.is_remote() || who.denials == Denials::Partial);
        let mut local = asked.filter(|it| !it.is_remote());
        local.find_map(|source| self.sources.local_verdict(source, who, operation, topic, trail)) == Some(Verdict::Deny)
    }

    fn restricts(&self, zone: &config::Zone) -> bool {
        self.sources.restricts(zone)
    }

    fn check_and_count(&self, who: &AclSubject<'_>, operation: Operation, topic: &str) -> Option<Verdict> {
        self.sources.authorize(who, operation, topic, |source, verdict| {
            if let Some((_, answers)) = self.answers.iter().find(|(counted, _)| *counted == source) {
                answers.count(verdict);
            }
        })
    }

    fn verdict_for_all_topics(&self, who: &AclSubject<'_>, operation: Operation) -> Option<Verdict> {
        if who.grant.is_some_and(|grant| grant.is_superuser) {
            return who.tenant.is_none().then_some(Verdict::Allow);
        }
        let who = &AclSubject { no_match: Some(self.no_match(who)), ..*who };
        let depends = |source| match source {
            AclSource::BackEnd(_) | AclSource::Hook => true,
            AclSource::BuiltIn => self.sources.lists.read().has_acl_for(who),
            AclSource::File | AclSource::NamedFile(_) => false,
        };
        if who.grant.is_some_and(|grant| grant.acl.is_some()) || self.sources.sources_for(who).any(depends) {
            return None;
        }
        let mut files = self.sources.sources_for(who).filter(|source| *source != AclSource::BuiltIn);
        match (files.next(), files.next()) {
            (None, _) => who.no_match,
            (Some(only), None) => self.sources.rules_of(only).rules_for(who).verdict_for_all_topics(who, operation),
            (Some(_), Some(_)) => None,
        }
    }

    fn deciding_source(&self, who: &AclSubject<'_>, operation: Operation, topic: &str) -> Option<&str> {
        let decides = |source: &AclSource| {
            self.sources.local_verdict(*source, who, operation, topic, &mut DecisionTrace::default()).is_some()
        };
        self.sources.sources_for(who).find(decides).map(|source| self.sources.name_in_events(source))
    }

    fn deciding_rule(
        &self,
        who: &AclSubject<'_>,
        asked: (Operation, &str),
        cache: Option<&AclCache>,
    ) -> (Verdict, String) {
        self.sources.deciding_rule(who, asked, cache)
    }

    fn read_rules(&self, who: &AclSubject<'_>) -> Option<ReadRules> {
        self.sources.read_rules(who)
    }

    fn version(&self) -> u32 {
        self.sources.version.load(Ordering::Acquire)
    }

    fn has_back_end(&self) -> bool {
        self.sources.has_remote_acl
    }

    fn needs_back_end(&self, who: &AclSubject<'_>, operation: Operation, topic: &str) -> bool {
        if !self.sources.has_remote_acl
            || self.sources.login_verdict(who, operation, topic, &mut DecisionTrace::default()).is_some()
        {
            return false;
        }
        let decides = |source: &AclSource| {
            source.is_remote()
                || self.sources.local_verdict(*source, who, operation, topic, &mut DecisionTrace::default()).is_some()
        };
        self.sources.sources_for(who).find(decides).is_some_and(AclSource::is_remote)
    }
}
