//! ACL checks for publishing, subscribing and receiving. A client's home shard caches the verdicts until the rules change, so that the
//! rules are evaluated as seldom as possible.

mod deliveries;
mod tenants;

use std::ops::Range;

use config::{AclCacheRules, ReadCheck};
use model::access::cache::LocalAnswer;
use model::access::{
    Access, AclCache, AclDecider, AclSubject, AllTopicsVerdicts, Approval, CachedAnswer, Operation, Verdict,
};
use model::{Settings, Stats};
use mqtt::{Now, QoS};

use crate::Directory;
use crate::clients::client::Client;
use crate::clients::will::{Will, WillPermission};

/// Maximum number of clients whose subscriptions are checked again in one turn of the event loop.
const RECHECKED_AT_ONCE: u32 = 1024;

/// The access rules of a shard.
pub(crate) struct Permissions {
    rules: Box<dyn Access>,
    cache: Option<AclCacheRules>,
    /// See [`Settings::records_devices`].
    records_devices: bool,
    /// The version of the rules against which all subscriptions were last checked.
    rechecked: Option<u32>,
    /// The client slots that the running re-check of subscriptions has not reached yet.
    unchecked: Range<u32>,
}

impl Permissions {
    pub(crate) fn new(rules: Box<dyn Access>, settings: &Settings) -> Permissions {
        let Settings { acl_cache: cache, records_devices, .. } = *settings;
        Permissions { rules, cache, records_devices, rechecked: None, unchecked: 0..0 }
    }

    /// Whether a client may do `operation` on a topic or filter, which is named without the mountpoint.
    #[inline]
    pub(crate) fn check(
        &self,
        client: &mut Client,
        operation: Operation,
        topic: &str,
        now: Now,
        stats: &mut Stats,
    ) -> Verdict {
        if !client.zone.enable_acl {
            return Verdict::Allow;
        }
        if !client.verdicts.is_for_version(self.rules.version()) {
            self.refresh_within_packet(client);
        }
        let verdict = client
            .verdicts
            .use_again(operation, topic)
            .unwrap_or_else(|| self.check_topic(client, operation, topic, now, stats));
        match verdict {
            Verdict::Allow => stats.client_acl_allow += 1,
            Verdict::Deny => stats.client_acl_deny += 1,
        }
        verdict
    }

    /// Recomputes a client's ACL verdicts, unless ACL back ends have answered for the current packet. Their answers stay
    /// valid until the next packet calls [`Permissions::refresh_verdicts`], even if another thread changes the rules.
    #[cold]
    fn refresh_within_packet(&self, client: &mut Client) {
        if !client.acl_cache.as_ref().is_some_and(|cache| cache.has_verdicts_for_packet()) {
            self.renew_verdicts(client);
        }
    }

    #[cold]
    fn renew_verdicts(&self, client: &mut Client) {
        client.verdicts = AllTopicsVerdicts::compute(&*self.rules, &client.acl_subject());
        client.acl_cache = None;
    }

    /// Returns the ACL verdict for an operation whose permission depends on the topic, or that the client has not done yet.
    #[inline(never)]
    fn check_topic(
        &self,
        client: &mut Client,
        operation: Operation,
        topic: &str,
        now: Now,
        stats: &mut Stats,
    ) -> Verdict {
        if let Some(verdict) = client.acl_cache.as_ref().and_then(|cache| cache.find(operation, topic, now)) {
            stats.client_acl_cache_hit += 1;
            return verdict;
        }
        self.check_uncached(client, operation, topic, now, stats)
    }

    #[inline(never)]
    fn check_uncached(
        &self,
        client: &mut Client,
        operation: Operation,
        topic: &str,
        now: Now,
        stats: &mut Stats,
    ) -> Verdict {
        if let Some(verdict) = client.verdicts.use_first(operation, topic) {
            if client.grant().is_some_and(|grant| grant.is_superuser) {
                stats.client_acl_superuser += 1;
            } else {
                count_match(self.rules.check_and_count(&client.acl_subject(), operation, topic), stats);
            }
            return verdict;
        }
        let awaited = client.acl_cache.as_ref().and_then(|cache| cache.back_end_answer(operation, topic));
        let (verdict, may_be_cached) = match awaited {
            Some(answer) => {
                count_match(answer.source.is_some().then_some(answer.verdict), stats);
                (answer.verdict, answer.failure.is_none())
            }
            None => {
                let matched = match client.acl_cache.as_ref().and_then(|cache| cache.local_answer(operation, topic)) {
                    Some(answer) => answer.matched,
                    None => self.rules.check_and_count(&client.acl_subject(), operation, topic),
                };
                count_match(matched, stats);
                // Cache no subscribe verdict for a gateway's device: it subscribes once, and the entry takes 1/6 of its memory.
                let may_be_cached = client.info.listener.gateway.is_none() || operation.is_publish();
                (matched.unwrap_or_else(|| self.rules.no_match(&client.acl_subject())), may_be_cached)
            }
        };
        if let Some(rules) = self.cache
            && may_be_cached
            && !is_never_cached(client, topic)
        {
            let cache: &mut AclCache = client.acl_cache.get_or_insert_default();
            cache.insert(operation, topic, verdict, rules, now);
        }
        verdict
    }

    /// Caches a verdict that is the same for all topics, only so that observers can tell the first check of a topic from
    /// later checks. Returns true if it was already cached.
    pub(crate) fn cache_all_topics_verdict(
        &self,
        client: &mut Client,
        operation: Operation,
        topic: &str,
        now: Now,
    ) -> bool {
        let (Some(verdict), Some(rules)) = (client.verdicts.for_topic(operation, topic), self.cache) else {
            return false;
        };
        if is_never_cached(client, topic) {
            return false;
        }
        let cache = client.acl_cache.get_or_insert_default();
        let is_known = cache.find(operation, topic, now).is_some();
        if !is_known {
            cache.insert(operation, topic, verdict, rules, now);
        }
        is_known
    }

    /// Returns the origin of a verdict that [`Permissions::check`] has just given, and that was not cached.
    pub(crate) fn decider<'a>(&'a self, client: &'a Client, operation: Operation, topic: &str) -> AclDecider<'a> {
        let who = client.acl_subject();
        let of_login = who.grant.and_then(|grant| grant.acl.as_ref());
        if of_login.is_some_and(|acl| acl.verdict_of_rules(&who, operation, topic).is_some()) {
            return AclDecider::Login;
        }
        let source = match client.acl_cache.as_ref().and_then(|cache| cache.back_end_answer(operation, topic)) {
            Some(answer) => answer.source.as_deref(),
            None => self.rules.deciding_source(&who, operation, topic),
        };
        source.map_or(AclDecider::NoMatch, AclDecider::Source)
    }

    /// Names the rule that has just given `verdict` on a message to `topic`, which is named without the mountpoint.
    pub(crate) fn deciding_rule(
        &self,
        client: &Client,
        asked: (Operation, &str),
        verdict: Verdict,
        settings: &Settings,
    ) -> String {
        if client.is_barred_from_unmounted(asked.1) {
            return "Only a platform client may use the topics of tenants.".into();
        } else if asked.0.is_publish() && client.is_barred_from_publishing(asked.1) {
            return "Only the nodes publish the records of devices.".into();
        } else if !client.zone.enable_acl {
            return "its zone has no access control".into();
        }
        let (who, cache) = (client.acl_subject(), client.acl_cache.as_deref());
        let mut rules = settings.acl_topics(asked.1).map(|it| self.rules.deciding_rule(&who, (asked.0, &it), cache));
        rules.find(|(its, _)| *its == verdict).map_or("the rule has just been changed".into(), |(_, rule)| rule)
    }

    /// Discards a client's cached verdicts if the rules have changed since they were computed.
    #[inline]
    pub(crate) fn refresh_verdicts(&self, client: &mut Client) {
        if !client.verdicts.is_for_version(self.rules.version()) {
            self.renew_verdicts(client);
        }
    }

    /// True if [`Permissions::check`] need not read the rules. Call [`Permissions::refresh_verdicts`] first.
    pub(crate) fn is_known(&self, client: &Client, operation: Operation, topic: &str, now: Now) -> bool {
        let is_known = |cache: &AclCache| {
            cache.back_end_answer(operation, topic).is_some() || cache.find(operation, topic, now).is_some()
        };
        !client.zone.enable_acl
            || client.verdicts.for_topic(operation, topic).is_some()
            || client.acl_cache.as_deref().is_some_and(is_known)
    }

    /// Makes the checks of a packet that need no back end, and keeps their results for [`Permissions::check`]. Returns the
    /// checks if another thread has changed the rules meanwhile, so that all sources have to be asked.
    pub(crate) fn answer_locally(
        &self,
        client: &mut Client,
        checks: Vec<(Operation, String)>,
    ) -> Vec<(Operation, String)> {
        let answer = |(operation, topic): (Operation, String)| {
            let matched = self.rules.check_and_count(&client.acl_subject(), operation, &topic);
            LocalAnswer { operation, topic, matched }
        };
        let answers: Vec<_> = checks.into_iter().map(answer).collect();
        if !answers.iter().all(|it| self.is_still_local(client, it.operation, &it.topic)) {
            return answers.into_iter().map(|it| (it.operation, it.topic)).collect();
        }
        client.acl_cache.get_or_insert_default().local = answers.into();
        Vec::new()
    }

    /// Checks an operation outside a packet. Returns `None` if a back end would have to be asked.
    pub(crate) fn check_locally(
        &self,
        client: &mut Client,
        operation: Operation,
        topic: &str,
        now: Now,
        stats: &mut Stats,
    ) -> Option<Verdict> {
        loop {
            self.refresh_verdicts(client);
            let answer = client.acl_cache.as_ref().and_then(|cache| cache.back_end_answer(operation, topic));
            let has_failed = answer.is_some_and(|answer| answer.failure.is_some());
            let (version, is_known) = (client.verdicts.version, self.is_known(client, operation, topic, now));
            if (has_failed || !is_known) && self.depends_on_back_end(client, operation, topic) {
                return None;
            }
            let verdict = self.check(client, operation, topic, now, stats);
            if client.verdicts.version == version && (is_known || self.is_still_local(client, operation, topic)) {
                return Some(verdict);
            }
            client.acl_cache = None;
        }
    }

    /// False if the deciding rule may have been missing during a check. The version alone cannot tell, as it changes a
    /// moment after the rules.
    fn is_still_local(&self, client: &Client, operation: Operation, topic: &str) -> bool {
        !self.depends_on_back_end(client, operation, topic) && client.verdicts.is_for_version(self.rules.version())
    }

    /// True if the rules of this node deny a subscription to exactly this topic, which is named with the mountpoint.
    pub(crate) fn denies_subscription(&self, client: &Client, topic: &str, qos: QoS) -> bool {
        !client.zone.checks_deliveries()
            && self.denies_locally(client, Operation::Subscribe { qos }, client.strip_mountpoint(topic))
    }

    /// True if the rules of this node deny an operation without a back end. Nothing is cached or counted.
    pub(crate) fn denies_locally(&self, client: &Client, operation: Operation, topic: &str) -> bool {
        client.zone.enable_acl
            && self.rules.check_permission(&client.acl_subject(), operation, topic) == Verdict::Deny
            && !self.depends_on_back_end(client, operation, topic)
    }

    /// Returns the checks of a will that back ends decide.
    pub(crate) fn remote_checks_of(
        &self,
        will: &Will,
        client: &Client,
        settings: &Settings,
    ) -> Vec<(Operation, String)> {
        let checks = will.acl_checks(client.mountpoint(), settings);
        let remote = checks.filter(|(operation, topic)| self.depends_on_back_end(client, *operation, topic));
        remote.map(|(operation, topic)| (operation, topic.into_owned())).collect()
    }

    /// The verdict on a will by the present rules; `None` if back ends decide.
    pub(crate) fn judge_will(
        &self,
        will: &Will,
        client: &mut Client,
        settings: &Settings,
        now: Now,
        stats: &mut Stats,
    ) -> Option<Verdict> {
        let target = will.message.view().topic;
        if client.is_barred_from(target) || model::device_records::is_record_topic(target) {
            return Some(Verdict::Deny);
        }
        let mut result = Some(Verdict::Allow);
        for (operation, topic) in will.acl_checks(client.mountpoint(), settings) {
            let is_local = !self.depends_on_back_end(client, operation, &topic);
            match is_local.then(|| self.check_locally(client, operation, &topic, now, stats)).flatten() {
                Some(Verdict::Deny) => return Some(Verdict::Deny),
                Some(Verdict::Allow) => {}
                None => result = None,
            }
        }
        result
    }

    /// Like [`Permissions::judge_will`], but an earlier answer counts.
    pub(crate) fn last_will_verdict(
        &self,
        will: &Will,
        client: &mut Client,
        settings: &Settings,
        now: Now,
        stats: &mut Stats,
    ) -> Option<Verdict> {
        let mut by_rules = || self.judge_will(will, client, settings, now, stats);
        match will.permission {
            WillPermission::Granted => Some(Verdict::Allow),
            WillPermission::Answered(Verdict::Deny) => Some(Verdict::Deny),
            WillPermission::Answered(Verdict::Allow) | WillPermission::Provisional | WillPermission::Restored => {
                by_rules().or(Some(Verdict::Allow))
            }
            WillPermission::Unasked | WillPermission::Open => by_rules(),
        }
    }

    /// True if back ends may decide about the subscriptions of a zone.
    #[inline]
    pub(crate) fn asks_about_subscriptions(&self, zone: &config::Zone) -> bool {
        zone.enable_acl && zone.acl_read_check != ReadCheck::Delivery && self.rules.has_back_end()
    }

    /// True if a login must learn the subscriptions of a session before it resumes that.
    #[inline]
    pub(crate) fn checks_resumes(&self, zone: &config::Zone) -> bool {
        zone.enable_acl
            && zone.acl_read_check != ReadCheck::Delivery
            && (self.rules.has_back_end() || self.rules.restricts(zone))
    }

    /// The approval of a session that is admitted now.
    pub(crate) fn approval(&self, who: &AclSubject<'_>, zone: &config::Zone) -> Approval {
        if zone.enable_acl && self.rules.no_match(who) == Verdict::Deny { Approval::Closed } else { Approval::Open }
    }

    /// True if a back end decides about the operation, even if its answer is cached now.
    pub(crate) fn depends_on_back_end(&self, client: &Client, operation: Operation, topic: &str) -> bool {
        client.zone.enable_acl && self.rules.needs_back_end(&client.acl_subject(), operation, topic)
    }

    /// Returns the entries of a client's ACL cache.
    pub(crate) fn cached_answers(&self, client: &Client, now: Now) -> Vec<CachedAnswer> {
        let is_current = client.verdicts.is_for_version(self.rules.version());
        match (&client.acl_cache, self.cache) {
            (Some(cache), Some(rules)) if is_current => cache.answers(rules.ttl, now),
            _ => Vec::new(),
        }
    }

    /// Counts operations that were allowed without their own check, because an identical operation was checked.
    pub(crate) fn count_allowed(&self, client: &Client, operation: Operation, times: u64, stats: &mut Stats) {
        if client.zone.enable_acl {
            let is_cached = client.verdicts.for_operation(operation).is_none() && self.cache.is_some();
            stats.client_acl_cache_hit += if is_cached { times } else { 0 };
            stats.client_acl_allow += times;
        }
    }

    /// Returns the next client slots whose subscriptions must be checked again; `None` if all were checked against the
    /// current rules. A change of the rules during a pass causes one more pass.
    pub(crate) fn next_unchecked(&mut self, slot_end: u32) -> Option<Range<u32>> {
        if self.unchecked.is_empty() {
            let version = self.rules.version();
            if self.rechecked.replace(version) == Some(version) {
                return None;
            }
            self.unchecked = 0..slot_end;
        }
        let end = self.unchecked.end.min(self.unchecked.start + RECHECKED_AT_ONCE);
        Some(std::mem::replace(&mut self.unchecked.start, end)..end)
    }

    pub(crate) fn set_settings(&mut self, settings: &Settings, clients: &mut Directory) {
        self.cache = settings.acl_cache;
        // Once on, it stays: records may still be retained or queued.
        if settings.records_devices && !std::mem::replace(&mut self.records_devices, true) {
            clients.iter_mut().for_each(|client| client.verdicts.reads_all = false);
        }
    }

    pub(crate) fn set_rules(&mut self, rules: Box<dyn Access>) {
        self.rules = rules;
        self.rechecked = None;
    }
}

fn count_match(matched: Option<Verdict>, stats: &mut Stats) {
    match matched {
        Some(Verdict::Allow) => stats.client_acl_matched_allow += 1,
        Some(Verdict::Deny) => stats.client_acl_matched_deny += 1,
        None => stats.client_acl_nomatch += 1,
    }
}

/// True if `acl_cache_excludes` of the client's zone matches a topic or filter.
#[inline]
fn is_never_cached(client: &Client, topic: &str) -> bool {
    client.zone.acl_cache_excludes.iter().any(|filter| mqtt::topic::matches(filter, topic))
}
