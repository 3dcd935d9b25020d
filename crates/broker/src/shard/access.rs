//! Checks of permissions: for packets, for wills, and for subscriptions after a change of the rules.

use model::access::{
    Access, AclAnswer, AclDecider, AllTopicsVerdicts, AuthorizationStage, Operation, Verdict, WillDropCause,
};
use model::{ConnId, DropReason, Settings, Stats};
use mqtt::topic::ParsedFilter;
use mqtt::{Message, MessageRef, Now, Packet};
use streams::catalog::plain_spelling;

use super::check_filter;
use crate::clients::client::{Client, State};
use crate::permissions::Permissions;
use crate::routing::subscriptions::Subscriptions;
use crate::shard::events::Reporter;
use crate::{Directory, Effects, Event, EventKind, Profile, Shard};

/// The parts of a shard that decide whether a client may publish, subscribe or receive.
pub struct AclCheck<'a> {
    pub(crate) clients: &'a mut Directory,
    pub(crate) permissions: &'a mut Permissions,
    pub(crate) subscriptions: &'a Subscriptions,
    pub(crate) settings: &'a Settings,
    pub(crate) stats: &'a mut Stats,
}

impl Shard {
    /// The steps that only concern the rights of clients.
    #[inline(always)]
    pub fn acl(&mut self) -> AclCheck<'_> {
        let Shard { clients, permissions, subscriptions, settings, stats, .. } = self;
        AclCheck { clients, permissions, subscriptions, settings, stats }
    }

    /// Drops at once the will of a client with attributes, if the ACL denies it. A session is stored without attributes, so
    /// a rule about them could not deny the will after a restart. So is a will with a barred topic, or with that of a replay.
    pub(super) fn drop_will_denied_by_attributes(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        let is_barred = client.will.as_ref().is_some_and(|will| client.is_barred_from(will.message.view().topic));
        let catalog = &self.subscriptions.streams.catalog;
        let is_for_readers = client.will.as_ref().is_some_and(|it| catalog.is_replay_topic(it.message.view().topic));
        let is_doubtful = is_barred || client.grant().is_some_and(|grant| !grant.attributes.is_empty());
        if (is_for_readers || (is_doubtful && self.acl().will_verdict(slot, now) == Some(Verdict::Deny)))
            && let Some(will) = self.clients[slot].will.take()
        {
            self.reporter().drop_will(Some(slot), &will.message, WillDropCause::Denied, fx);
        }
    }

    /// Replaces the ACL rules, and discards the verdicts that were cached for the old rules.
    pub fn set_access(&mut self, access: Box<dyn Access>) {
        self.permissions.set_rules(access);
        for client in self.clients.iter_mut() {
            (client.verdicts, client.acl_cache) = (AllTopicsVerdicts::default(), None);
            client.will.iter_mut().for_each(|will| will.query = 0);
        }
        let with_will = self.clients.iter().filter(|(_, client)| client.will.is_some());
        self.sessions.will_sources_changed(with_will.map(|(slot, _)| slot));
    }
}

impl AclCheck<'_> {
    /// A copy for a cold call. With `self` as its argument, the hot path would have to store all references.
    #[inline(always)]
    fn reborrow(&mut self) -> AclCheck<'_> {
        let AclCheck { clients, permissions, subscriptions, settings, stats } = self;
        AclCheck { clients, permissions, subscriptions, settings, stats }
    }

    /// Whether a client may do `operation` on a topic or filter, which is named without the mountpoint.
    #[inline]
    fn check_acl(&mut self, slot: u32, operation: Operation, topic: &str, now: Now) -> Verdict {
        self.permissions.check(&mut self.clients[slot], operation, topic, now, self.stats)
    }

    /// Checks whether a client may publish to a topic.
    #[inline(always)]
    pub(super) fn may_publish(&mut self, slot: u32, operation: Operation, topic: &str, now: Now) -> Verdict {
        if self.clients[slot].is_barred_from_publishing(topic) {
            return Verdict::Deny;
        }
        if self.settings.is_delayed(topic) {
            return self.reborrow().may_publish_delayed(slot, operation, topic, now);
        }
        self.check_acl(slot, operation, topic, now)
    }

    /// Checks the topic of a PUBLISH or a filter of a SUBSCRIBE, and tells the observers.
    #[inline(always)]
    pub(super) fn authorize(
        &mut self,
        slot: u32,
        operation: Operation,
        topic: &str,
        now: Now,
        fx: &mut impl Effects,
    ) -> Verdict {
        if self.subscriptions.wants_event(EventKind::AclChecked) {
            return self.reborrow().authorize_observed(slot, operation, topic, now, fx);
        }
        self.check_operation(slot, operation, topic, now)
    }

    #[inline(always)]
    fn check_operation(&mut self, slot: u32, operation: Operation, topic: &str, now: Now) -> Verdict {
        match operation {
            Operation::Publish { .. } => self.may_publish(slot, operation, topic, now),
            Operation::Subscribe { .. } | Operation::Receive { .. } => self.check_acl(slot, operation, topic, now),
        }
    }

    #[cold]
    #[inline(never)]
    fn authorize_observed(
        &mut self,
        slot: u32,
        operation: Operation,
        topic: &str,
        now: Now,
        fx: &mut impl Effects,
    ) -> Verdict {
        let hits = self.stats.client_acl_cache_hit;
        let verdict = self.check_operation(slot, operation, topic, now);
        let client = &mut self.clients[slot];
        if !client.zone.enable_acl {
            return verdict;
        }
        let topic = &*self.settings.acl_topics(topic).next().filter(|_| operation.is_publish()).unwrap_or(topic.into());
        let is_superuser = client.grant().is_some_and(|grant| grant.is_superuser);
        let is_cached = !is_superuser
            && (self.stats.client_acl_cache_hit > hits
                || self.permissions.cache_all_topics_verdict(client, operation, topic, now));
        let source = match (is_superuser, is_cached) {
            (true, _) => AclDecider::Superuser,
            (false, true) => AclDecider::Cache,
            (false, false) => self.permissions.decider(client, operation, topic),
        };
        fx.report_event(Event::AclChecked { client: Profile(client), operation, topic, verdict, is_cached, source });
        verdict
    }

    /// Reports the verdict on a message. `checked` is its topic before a rewrite, with the mountpoint.
    pub(super) fn report_verdict(
        &self,
        slot: u32,
        checked: &str,
        message: &MessageRef<'_>,
        verdict: Verdict,
        fx: &mut impl Effects,
    ) {
        if self.subscriptions.wants_event(EventKind::Judged)
            && self.clients.is_watched(None, Some(message), self.subscriptions)
        {
            let (client, operation) =
                (&self.clients[slot], Operation::Publish { qos: message.qos, retain: message.retain });
            let asked = (operation, client.strip_mountpoint(checked));
            let rule = &self.permissions.deciding_rule(client, asked, verdict, self.settings);
            fx.report_event(Event::Judged { message, verdict, rule });
        }
    }

    #[cold]
    fn may_publish_delayed(&mut self, slot: u32, operation: Operation, topic: &str, now: Now) -> Verdict {
        let is_allowed =
            self.settings.acl_topics(topic).all(|it| self.check_acl(slot, operation, &it, now) == Verdict::Allow);
        if is_allowed { Verdict::Allow } else { Verdict::Deny }
    }

    /// Whether a client may keep or get a subscription that was allowed before; the filter is named without the mountpoint. Back
    /// ends are not asked again.
    pub(super) fn still_may_subscribe(
        &mut self,
        slot: u32,
        operation: Operation,
        filter: &str,
        now: Now,
        fx: &impl Effects,
    ) -> bool {
        let client = &mut self.clients[slot];
        let mut rights = self.subscriptions.rights_at_subscribe(client, ParsedFilter::Plain(filter)).peekable();
        rights.peek().is_none()
            || fx.is_server_made_filter(filter, Profile(client).into())
            || rights.all(|it| {
                self.permissions.check_locally(client, operation, &it, now, self.stats) != Some(Verdict::Deny)
            })
    }

    /// Begins the authorization of a packet, and returns the ACL checks that need a back end. The closure `list` enumerates
    /// the packet's checks by calling its second argument for each.
    #[inline]
    pub(super) fn collect_missing_verdicts(
        &mut self,
        conn: ConnId,
        now: Now,
        list: impl FnOnce(&Client, &mut dyn FnMut(Operation, &str)),
    ) -> Vec<(Operation, String)> {
        let Some(slot) = self.clients.slot_of_conn(conn) else { return Vec::new() };
        self.permissions.refresh_verdicts(&mut self.clients[slot]);
        if let Some(cache) = &mut self.clients[slot].acl_cache {
            cache.begin_packet();
        }
        let client = &self.clients[slot];
        let (mut checks, mut missing, mut local) = (0, Vec::new(), Vec::new());
        list(client, &mut |operation, topic| {
            let mut check = |topic: &str| {
                checks += 1;
                if !self.permissions.is_known(client, operation, topic, now) {
                    let is_remote = self.permissions.depends_on_back_end(client, operation, topic);
                    let list = if is_remote { &mut missing } else { &mut local };
                    list.push((operation, topic.to_owned()));
                }
            };
            if operation.is_publish() && self.settings.is_delayed(topic) {
                self.settings.acl_topics(topic).for_each(|it| check(&it))
            } else {
                check(topic)
            }
        });
        if missing.is_empty() && !local.is_empty() {
            missing = self.permissions.answer_locally(&mut self.clients[slot], local);
        }
        if let Some(cache) = self.clients[slot].acl_cache.as_mut().filter(|_| missing.is_empty()) {
            cache.set_stage(if checks > 1 { AuthorizationStage::SeveralKnown } else { AuthorizationStage::OneKnown });
        }
        missing
    }

    pub(crate) fn is_will_allowed(&mut self, slot: u32, now: Now) -> bool {
        self.will_verdict(slot, now) == Some(Verdict::Allow)
    }

    /// The verdict on the will of a client; `None` if it has no will, or if the answer of a back end is missing.
    pub(crate) fn will_verdict(&mut self, slot: u32, now: Now) -> Option<Verdict> {
        let client = &mut self.clients[slot];
        let will = client.will.take()?;
        let verdict = self.permissions.last_will_verdict(&will, client, self.settings, now, self.stats);
        client.will = Some(will);
        verdict
    }

    /// Returns the permissions for which a back end must be asked before the shard can handle this packet.
    pub fn missing_verdicts(&mut self, conn: ConnId, packet: &Packet<'_>, now: Now) -> Vec<(Operation, String)> {
        let subscriptions = self.subscriptions;
        self.collect_missing_verdicts(conn, now, |client, need| match (packet, &client.state) {
            (Packet::Publish(publish), State::Connected { session, .. }) => {
                let operation = Operation::Publish { qos: session.message_qos(publish.qos), retain: publish.retain };
                need(operation, session.topic_of(publish).unwrap_or_default());
            }
            (Packet::Subscribe(subscribe), State::Connected { .. }) => {
                for wanted in subscribe.filters() {
                    let text = plain_spelling(wanted.filter);
                    let parsed = check_filter(&text, &client.zone).into_iter();
                    let rights = parsed.flat_map(|parsed| subscriptions.rights_at_subscribe(client, parsed));
                    rights.for_each(|filter| need(Operation::Subscribe { qos: wanted.options.qos }, &filter));
                }
            }
            _ => {}
        })
    }

    /// Stores the answers of back ends for [`AclCheck::missing_verdicts`]. The driver can then pass the packet in again.
    pub fn on_verdicts(&mut self, conn: ConnId, answers: Vec<AclAnswer>) {
        if let Some(slot) = self.clients.slot_of_conn(conn) {
            self.clients[slot].acl_cache.get_or_insert_default().add_back_end_answers(answers);
        }
    }

    /// Empties the ACL cache of one client, or of all clients if `client` is `None`.
    pub fn clear_acl_cache(&mut self, client: Option<&str>) {
        match client {
            Some(id) => {
                if let Some(slot) = self.clients.find(id) {
                    self.clients[slot].acl_cache = None;
                }
            }
            None => self.clients.iter_mut().for_each(|client| client.acl_cache = None),
        }
    }
}

impl Reporter<'_> {
    /// Logs and counts a will that is not published.
    #[cold]
    pub(crate) fn drop_will(&mut self, slot: Option<u32>, will: &Message, cause: WillDropCause, fx: &mut impl Effects) {
        let message = MessageRef { created: fx.epoch(), ..will.view() };
        fx.log_dropped_will(&message, cause);
        self.record_drop(slot, &message, DropReason::WillNotAuthorized, fx);
    }
}
