//! The end of subscriptions: by UNSUBSCRIBE, by an operator, or because the ACL no longer allows them.

use model::access::Approval;
use model::assignment::ASSIGNED_BYTES_MAX;
use model::routing::routes::Member;
use model::routing::subscription::Subscription;
use model::{ConnId, Stats};
use mqtt::packet::Unsubscribe;
use mqtt::topic::ParsedFilter;
use mqtt::{Now, Properties, Reason};
use streams::catalog::plain_spelling;

use super::subscribe::filter_for_event;
use crate::clients::client::State;
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::{Changed, HeldAnswer, ShardSessions};
use crate::{Directory, Effects, Event, EventKind, Profile, Shard};

impl Shard {
    pub(super) fn handle_unsubscribe(
        &mut self,
        slot: u32,
        conn: ConnId,
        packet: &Unsubscribe<'_>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        self.stats.client_unsubscribe += 1;
        if self.subscriptions.wants_event(EventKind::Unsubscribing) {
            self.subscriptions.report_unsubscribing(slot, packet, &self.clients, fx);
        }
        let mut codes = Vec::new();
        for text in packet.filters().map(plain_spelling) {
            let text = &*text;
            // Also try the original filter, because the subscription may be older than the rewrite rule.
            let rewritten = self.subscriptions.rewritten_filter(slot, text, &self.clients, fx).ok().flatten();
            let is_ended = rewritten.is_some_and(|new| self.unsubscribe(slot, &new, packet.properties, fx))
                || self.unsubscribe(slot, text, packet.properties, fx);
            codes.push(if is_ended { Reason::Success } else { Reason::NoSubscriptionExisted }.code());
        }
        let client = &mut self.clients[slot];
        if let (None, Some(cache)) = (&client.subscriptions, &mut client.acl_cache) {
            cache.drop_excess_filter_entries();
        }
        if !self.hold_answer(slot, HeldAnswer::Unsuback, packet.packet_id, &mut codes, now, fx) {
            self.clients.answer_unsubscribe(slot, conn, packet.packet_id, &codes, &mut self.stats, fx);
        }
    }

    /// Unsubscribes a client from a filter at an operator's request. Returns false if there is no such client or
    /// subscription.
    pub fn unsubscribe_for_client(&mut self, client: &str, text: &str, fx: &mut impl Effects) -> bool {
        self.clients
            .find(client)
            .is_some_and(|slot| self.unsubscribe(slot, &plain_spelling(text), Properties::NONE, fx))
    }

    /// Ends a subscription whose filter is written as the client wrote it. Returns false if there is none.
    fn unsubscribe(&mut self, slot: u32, text: &str, properties: Properties<'_>, fx: &mut impl Effects) -> bool {
        let Some(subscribed) = ParsedFilter::parse(text, None) else { return false };
        let (group, filter) = self.clients[slot].group_and_mounted_filter(subscribed);
        let Some(key) = self.subscriptions.subscription_key(group.as_deref(), &filter) else { return false };
        self.end_subscription(slot, key, properties, fx)
    }

    /// Ends a subscription. Returns false if the session has no subscription with this key.
    pub(super) fn end_subscription(
        &mut self,
        slot: u32,
        key: u64,
        properties: Properties<'_>,
        fx: &mut impl Effects,
    ) -> bool {
        self.subscriptions.end_assignment(slot, key, &mut self.clients, &mut self.sessions);
        self.sessions.session_changed(slot, Changed::Unsubscribing(key), &mut self.clients, &self.subscriptions);
        let client = &mut self.clients[slot];
        if self.subscriptions.selection().wants_event_kind(EventKind::Unsubscribed)
            && let Some(ended) = client.subscription(key)
        {
            fx.report_event(Event::Unsubscribed {
                client: Profile(client),
                filter: &self.subscriptions.filter_text(ended),
                options: ended.options(),
                properties,
            });
        }
        let is_shared = client.subscription(key).is_some_and(|ended| ended.group().is_some());
        let is_ended = self.subscriptions.end_subscription(slot, client, key, fx);
        if is_shared {
            self.redispatch_for_left_groups(slot, fx);
        }
        is_ended
    }

    /// Ends the subscriptions to topics of tenants that a client has inherited, as from a platform client with its client id.
    pub(super) fn end_barred_subscriptions(&mut self, slot: u32, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        let is_barred = |it: &&Subscription| client.is_barred_from(self.subscriptions.index.filter(it.filter));
        let barred = client.subscriptions().iter().filter(is_barred);
        for (key, filter) in Vec::from_iter(barred.map(|it| (it.key(), self.subscriptions.filter_text(*it)))) {
            fx.log_resume(
                &self.clients[slot].id,
                Some(&filter),
                "a subscription ends, as its topics belong to a tenant",
            );
            self.end_subscription(slot, key, Properties::NONE, fx);
            self.sessions.session_changed(slot, Changed::Permission, &mut self.clients, &self.subscriptions);
        }
    }

    /// Ends the own subscriptions of one client that the rules do not allow, and those with the `denied` filters. Returns
    /// their filters, or `None` if they stay as a default may have denied them. The client must get no message then.
    pub(super) fn recheck_client(
        &mut self,
        slot: u32,
        denied: &[String],
        now: Now,
        fx: &mut impl Effects,
    ) -> Option<Vec<String>> {
        let client = &self.clients[slot];
        let present = self.permissions.approval(&client.acl_subject(), &client.zone);
        let is_kept = client.info.approval.predates(present, &client.zone);
        let filter = |filter| client.strip_mountpoint(self.subscriptions.index.filter(filter)).to_owned();
        let each = |s: &Subscription| (s.key(), s.options().acl_operation(), filter(s.filter));
        // Only the client can have made a subscription exclusive.
        let is_own = |s: &&Subscription| {
            !self.subscriptions.assignments.contains(slot, s.key())
                || (s.group().is_none() && self.subscriptions.is_exclusive(slot, s.filter))
        };
        let all: Vec<_> = client.subscriptions().iter().filter(is_own).map(each).collect();
        let mut ended = Vec::new();
        for (key, operation, filter) in all {
            let (catalog, mount) = (&self.subscriptions.streams.catalog, self.clients[slot].mountpoint());
            let is_denied = catalog.rights(mount, &filter).any(|right| denied.iter().any(|it| *it == right));
            if is_denied || !self.acl().still_may_subscribe(slot, operation, &filter, now, fx) {
                if is_kept {
                    if self.clients[slot].is_connected() && self.clients[slot].expiry > 0 {
                        fx.report_cut_off(&self.clients[slot].id, operation, &filter);
                    }
                    return None;
                }
                self.end_subscription(slot, key, Properties::NONE, fx);
                self.sessions.session_changed(slot, Changed::Permission, &mut self.clients, &self.subscriptions);
                ended.push(filter);
            }
        }
        let client = &mut self.clients[slot];
        if client.is_connected() && present == Approval::Closed {
            client.info.approval = present;
        }
        Some(ended)
    }
}

impl Subscriptions {
    #[cold]
    fn report_unsubscribing(&self, slot: u32, packet: &Unsubscribe<'_>, clients: &Directory, fx: &mut impl Effects) {
        let key = |text| {
            let text = plain_spelling(text);
            let rewritten = self.rewritten_filter(slot, &text, clients, fx).ok().flatten();
            ParsedFilter::parse(rewritten.as_deref().unwrap_or(&text), None).map(filter_for_event)
        };
        let keys: Vec<_> = packet.filters().filter_map(key).collect();
        let filters: Vec<_> = keys.iter().map(String::as_str).collect();
        let client = Profile(&clients[slot]);
        fx.report_event(Event::Unsubscribing { client, filters: &filters, properties: packet.properties });
    }

    fn end_assignment(&mut self, slot: u32, key: u64, clients: &mut Directory, sessions: &mut ShardSessions) {
        if self.assignments.contains(slot, key) {
            sessions.session_changed(slot, Changed::Unassigning(key), clients, self);
            self.assignments.remove(slot, key);
        }
    }

    /// Turns the subscriptions that were assigned to another login into ordinary ones. Returns true if there were any.
    pub(super) fn end_foreign_assignments(
        &mut self,
        slot: u32,
        clients: &mut Directory,
        sessions: &mut ShardSessions,
    ) -> bool {
        let assignments = &self.assignments;
        if !assignments.has_session(slot) {
            return false;
        }
        let own = clients[slot].login_digest();
        let foreign: Vec<_> = assignments.of_session(slot).filter(|(_, login)| *login != own).collect();
        foreign.iter().for_each(|(key, _)| self.end_assignment(slot, *key, clients, sessions));
        !foreign.is_empty()
    }

    /// Lets the subscriptions with these filters count as those of an operator.
    pub(super) fn assign_filters(
        &mut self,
        slot: u32,
        filters: &[String],
        clients: &mut Directory,
        sessions: &mut ShardSessions,
        fx: &mut impl Effects,
    ) {
        let (client, login) = (&clients[slot], clients[slot].login_digest());
        let each = |it: &Subscription| {
            let (own, text) = (client.strip_mountpoint(self.index.filter(it.filter)), self.filter_text(*it));
            (filters.iter().any(|filter| filter == own) && text.len() <= ASSIGNED_BYTES_MAX).then_some((it.key(), text))
        };
        for (key, filter) in Vec::from_iter(client.subscriptions().iter().filter_map(each)) {
            fx.log_resume(
                &clients[slot].id,
                Some(&filter),
                "a subscription from release 0.4 stays, although no back end allows it",
            );
            self.assignments.insert(slot, key, login);
            sessions.session_changed(slot, Changed::Assigned(key), clients, self);
        }
    }
}

impl Directory {
    pub(crate) fn answer_unsubscribe(
        &mut self,
        slot: u32,
        conn: ConnId,
        packet_id: u16,
        codes: &[u8],
        stats: &mut Stats,
        fx: &mut impl Effects,
    ) {
        let State::Connected { session, .. } = &mut self[slot].state else { return };
        session.send_unsuback(packet_id, codes, fx.out(conn));
        stats.packets_unsuback_sent += 1;
        stats.packets_sent += 1;
        self[slot].count_control_packet();
    }
}
