//! SUBSCRIBE and UNSUBSCRIBE.

use std::borrow::Cow;
use std::sync::Arc;

use config::{DenyAction, Zone};
use mqtt::packet::{RetainHandling, Subscribe, SubscribeFilter, SubscriptionOptions, Unsubscribe};
use mqtt::topic::{ParsedFilter, has_wildcard};
use mqtt::{Now, Properties, QoS, Reason, Version};

use super::Shard;
use crate::access::{Operation, Verdict};
use crate::clients::client::{ConnId, State};
use crate::clients::pending::{ExclusiveFilter, ExclusiveSubscribe, PendingAction};
use crate::effects::{AllowedPackets, Effects, Pressure, RouteSyncScope};
use crate::observers::event::{Event, EventKind, Profile, SubscribeDetails};
use crate::replica::request::SessionUpdate;
use crate::routing::groups::shared_key;
use crate::routing::subscription::Options;
use crate::routing::subscriptions::AddOutcome;
use crate::sessions::quorum::wait::AfterCommit;

/// The events of a SUBSCRIBE. They are reported after all filters are checked, as the first event lists all allowed filters.
#[derive(Default)]
struct SubscribeEvents<'a> {
    allowed: Vec<(String, SubscriptionOptions)>,
    made: Vec<(String, Options, SubscribeDetails<'a>)>,
}

impl SubscribeEvents<'_> {
    #[cold]
    fn report(self, client: Profile<'_>, properties: Properties<'_>, fx: &mut impl Effects) {
        let filters: Vec<_> =
            self.allowed.iter().map(|(filter, options)| SubscribeFilter { filter, options: *options }).collect();
        fx.report_event(Event::Subscribing { client, filters: &filters, properties });
        for (filter, options, request) in self.made {
            fx.report_event(Event::Subscribed { client, filter: &filter, options, request });
        }
    }
}

impl Shard {
    pub(crate) fn handle_subscribe(
        &mut self,
        slot: u32,
        conn: ConnId,
        packet: &Subscribe<'_>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        self.stats.client_subscribe += 1;
        let client = &self.clients[slot];
        let (packet_id, serial) = (packet.packet_id, client.serial);
        let (codes, is_announced, wanted) = (Vec::new(), false, Vec::new());
        let mut answer = ExclusiveSubscribe { slot, serial, packet_id, codes, is_announced, wanted };
        let is_observed = self.wants_event(EventKind::Subscribing) || self.wants_event(EventKind::Subscribed);
        let mut events = is_observed.then(SubscribeEvents::default);
        for wanted in packet.filters() {
            let code = self.subscribe_filter(packet, &wanted, &mut answer, &mut events, now, fx);
            answer.codes.push(code.unwrap_or_else(|reason| {
                self.stats.packets_subscribe_error += 1;
                reason.code()
            }));
        }
        if let Some(events) = events {
            events.report(Profile(&self.clients[slot]), packet.properties, fx);
        }
        self.clients.mark_changed_awaiting_disk(slot);
        let is_denied = answer.codes.contains(&Reason::NotAuthorized.code());
        let client = &mut self.clients[slot];
        if is_denied && client.zone.acl_deny_action == DenyAction::Disconnect {
            if let State::Connected { session, .. } = &mut client.state {
                session.close(Reason::NotAuthorized, fx.out(conn));
            }
            return;
        }
        if !answer.wanted.is_empty() {
            fx.pause(conn);
            self.request_exclusive_filters(answer, fx);
        } else if self.delays_suback(&answer) {
            fx.hold_back_input(conn, AllowedPackets::Subscriptions);
            self.suback_when_routes_known(answer, now, fx);
        } else {
            self.answer_subscribe(slot, conn, packet_id, &answer.codes, fx);
        }
    }

    /// Subscribes one filter of a SUBSCRIBE, and returns its reason code. A new exclusive filter is only added to `answer`,
    /// to be requested later.
    fn subscribe_filter<'a>(
        &mut self,
        packet: &Subscribe<'a>,
        wanted: &SubscribeFilter<'_>,
        answer: &mut ExclusiveSubscribe,
        events: &mut Option<SubscribeEvents<'a>>,
        now: Now,
        fx: &mut impl Effects,
    ) -> Result<u8, Reason> {
        let slot = answer.slot;
        let rewritten = self.rewritten_filter(slot, wanted.filter, fx).map_err(|_| Reason::TopicFilterInvalid)?;
        let allowed = self.may_subscribe(slot, wanted, rewritten.as_deref(), answer.wanted.len(), now, fx);
        if allowed == Err(Reason::NotAuthorized) {
            let client = Profile(&self.clients[slot]);
            let operation = Operation::Subscribe { qos: wanted.options.qos };
            fx.report_event(Event::Denied { client, operation, topic: wanted.filter });
        }
        let subscribed = allowed?;
        if let Some(events) = events {
            events.allowed.push((filter_for_event(subscribed), wanted.options));
        }
        if fx.pressure() >= Pressure::Refuse && !self.has_subscribed(slot, subscribed) {
            self.stats.overload_refused += 1;
            return Err(Reason::QuotaExceeded);
        }
        let options = self.subscription_options(slot, wanted, packet.subscription_id().unwrap_or(0));
        let (group, filter) = self.group_and_mounted_filter(slot, subscribed);
        let retain_handling = wanted.options.retain_handling;
        if self.subscriptions.has_exclusive() || matches!(subscribed, ParsedFilter::Exclusive(_)) {
            let held = self.subscriptions.index.find(&filter);
            let held = held.filter(|id| self.subscriptions.is_exclusive(slot, *id));
            match (subscribed, held) {
                (ParsedFilter::Exclusive(_), None) => {
                    let (at, filter) = (answer.codes.len(), Arc::from(filter));
                    let properties = events.as_ref().map(|_| packet.properties.raw().into()).unwrap_or_default();
                    answer.wanted.push(ExclusiveFilter { at, filter, options, retain_handling, properties });
                    return Ok(options.qos);
                }
                // A session has one subscription to a filter. The last SUBSCRIBE decides whether it is exclusive.
                (ParsedFilter::Plain(_), Some(id)) => self.subscriptions.release_exclusive(slot, id, fx),
                _ => {}
            }
        }
        let client = &mut self.clients[slot];
        let added = self.subscriptions.add(slot, client, group.as_deref(), &filter, options, fx);
        answer.is_announced |= added.is_announced;
        self.propagate_subscription(slot, group.as_deref(), &filter, fx);
        if let Some(events) = events {
            let request = SubscribeDetails { is_new: added.is_new, retain_handling, properties: packet.properties };
            events.made.push((filter_with_group(group.as_deref(), &filter), options, request));
        }
        if group.is_none() && should_send_retained(retain_handling, added) {
            self.schedule_retained_replay(slot, &filter, options);
        }
        Ok(options.qos)
    }

    /// Adds the automatic subscriptions of [`crate::ObserverEffects::auto_subscriptions`]. The client is not read until they are in force:
    /// they wait like a SUBSCRIBE without reason codes.
    #[cold]
    pub(crate) fn subscribe_at_connect(&mut self, slot: u32, conn: ConnId, now: Now, fx: &mut impl Effects) {
        let all = fx.auto_subscriptions(Profile(&self.clients[slot]));
        if all.is_empty() {
            return;
        }
        let mut is_announced = false;
        for (text, asked) in all {
            let Some(parsed) = ParsedFilter::parse(&text, None) else { continue };
            let options = self.subscription_options(slot, &SubscribeFilter { filter: &text, options: asked }, 0);
            let (group, filter) = self.group_and_mounted_filter(slot, parsed);
            let added = self.subscriptions.add(slot, &mut self.clients[slot], group.as_deref(), &filter, options, fx);
            is_announced |= added.is_announced;
            let retain_handling = asked.retain_handling;
            let request = SubscribeDetails { is_new: added.is_new, retain_handling, ..SubscribeDetails::default() };
            self.announce_subscription(slot, group.as_deref(), &filter, options, request, fx);
            if group.is_none() && should_send_retained(retain_handling, added) {
                self.schedule_retained_replay(slot, &filter, options);
            }
        }
        self.clients.mark_changed_awaiting_disk(slot);
        let (serial, codes, wanted) = (self.clients[slot].serial, Vec::new(), Vec::new());
        let answer = ExclusiveSubscribe { slot, serial, packet_id: 0, codes, is_announced, wanted };
        if self.delays_suback(&answer) {
            fx.hold_until_routed(conn);
            fx.pause(conn);
            self.suback_when_routes_known(answer, now, fx);
        } else {
            self.start_retained_replay(slot, fx);
        }
    }

    /// Reports a new or changed subscription to the Raft log, to the table of persistent sessions per route, and to the
    /// observers.
    pub(crate) fn announce_subscription(
        &mut self,
        slot: u32,
        group: Option<&str>,
        filter: &str,
        options: Options,
        request: SubscribeDetails<'_>,
        fx: &mut impl Effects,
    ) {
        self.propagate_subscription(slot, group, filter, fx);
        if self.wants_event(EventKind::Subscribed) {
            let filter = &filter_with_group(group, filter);
            fx.report_event(Event::Subscribed { client: Profile(&self.clients[slot]), filter, options, request });
        }
    }

    /// Reports a new or changed subscription to the Raft log and to the table of persistent sessions per route.
    fn propagate_subscription(&mut self, slot: u32, group: Option<&str>, filter: &str, fx: &mut impl Effects) {
        self.log_subscription(slot, group, filter);
        self.report_subscribed(slot, group, filter, fx);
    }

    pub(crate) fn delays_suback(&self, answer: &ExclusiveSubscribe) -> bool {
        answer.is_announced
            || self.clients[answer.slot].is_replicated
            || self.subscriptions.has_unawaited_routes
            || self.pending.delays_suback(answer.serial)
    }

    /// Sends a SUBACK once all nodes know the routes: only then does the client get every message that is published from now on.
    pub(crate) fn suback_when_routes_known(&mut self, answer: ExclusiveSubscribe, now: Now, fx: &mut impl Effects) {
        let ExclusiveSubscribe { slot, serial, packet_id, codes, .. } = answer;
        self.pending.add_suback(serial);
        if self.clients[slot].is_replicated {
            return self.answer_after_log(slot, AfterCommit::Suback { id: packet_id, codes }, now, fx);
        }
        let pending = PendingAction::Subscribe { slot, serial, packet_id, codes };
        self.after_routes_synced(RouteSyncScope::Cluster, pending, now, fx);
    }

    pub(crate) fn answer_subscribe(
        &mut self,
        slot: u32,
        conn: ConnId,
        packet_id: u16,
        codes: &[u8],
        fx: &mut impl Effects,
    ) {
        let State::Connected { session, .. } = &mut self.clients[slot].state else { return };
        if codes.is_empty() {
            // These are automatic subscriptions, which get no SUBACK; see `subscribe_at_connect`.
            return self.start_retained_replay(slot, fx);
        }
        session.send_suback(packet_id, codes, fx.out(conn));
        self.stats.packets_suback_sent += 1;
        self.stats.packets_sent += 1;
        self.clients[slot].count_control_packet();
        self.start_retained_replay(slot, fx);
    }

    pub(crate) fn handle_unsubscribe(
        &mut self,
        slot: u32,
        conn: ConnId,
        packet: &Unsubscribe<'_>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        self.stats.client_unsubscribe += 1;
        if self.wants_event(EventKind::Unsubscribing) {
            self.report_unsubscribing(slot, packet, fx);
        }
        let mut codes = Vec::new();
        for text in packet.filters() {
            // The subscription may be older than the rewrite rule.
            let rewritten = self.rewritten_filter(slot, text, fx).ok().flatten();
            let is_ended = rewritten.is_some_and(|new| self.unsubscribe(slot, &new, packet.properties, fx))
                || self.unsubscribe(slot, text, packet.properties, fx);
            codes.push(if is_ended { Reason::Success } else { Reason::NoSubscriptionExisted }.code());
        }
        let client = &mut self.clients[slot];
        if let (None, Some(cache)) = (&client.subscriptions, &mut client.acl_cache) {
            cache.drop_excess_filter_entries();
        }
        if !client.is_replicated {
            return self.answer_unsubscribe(slot, conn, packet.packet_id, &codes, fx);
        }
        fx.pause(conn);
        self.pending.add_suback(self.clients[slot].serial);
        self.answer_after_log(slot, AfterCommit::Unsuback { id: packet.packet_id, codes }, now, fx);
    }

    #[cold]
    fn report_unsubscribing(&self, slot: u32, packet: &Unsubscribe<'_>, fx: &mut impl Effects) {
        let key = |text| {
            let rewritten = self.rewritten_filter(slot, text, fx).ok().flatten();
            ParsedFilter::parse(rewritten.as_deref().unwrap_or(text), None).map(filter_for_event)
        };
        let keys: Vec<_> = packet.filters().filter_map(key).collect();
        let filters: Vec<_> = keys.iter().map(String::as_str).collect();
        let client = Profile(&self.clients[slot]);
        fx.report_event(Event::Unsubscribing { client, filters: &filters, properties: packet.properties });
    }

    pub(crate) fn answer_unsubscribe(
        &mut self,
        slot: u32,
        conn: ConnId,
        packet_id: u16,
        codes: &[u8],
        fx: &mut impl Effects,
    ) {
        let State::Connected { session, .. } = &mut self.clients[slot].state else { return };
        session.send_unsuback(packet_id, codes, fx.out(conn));
        self.stats.packets_unsuback_sent += 1;
        self.stats.packets_sent += 1;
        self.clients[slot].count_control_packet();
    }

    /// Ends a subscription whose filter is written as the client wrote it. Returns false if there is none.
    fn unsubscribe(&mut self, slot: u32, text: &str, properties: Properties<'_>, fx: &mut impl Effects) -> bool {
        let Some(subscribed) = ParsedFilter::parse(text, None) else { return false };
        let (group, filter) = self.group_and_mounted_filter(slot, subscribed);
        let Some(key) = self.subscriptions.key(group.as_deref(), &filter) else { return false };
        self.clients.mark_changed_awaiting_disk(slot);
        self.end_subscription(slot, key, properties, fx)
    }

    /// Ends a subscription. Returns false if the session has no subscription with this key.
    pub(crate) fn end_subscription(
        &mut self,
        slot: u32,
        key: u64,
        properties: Properties<'_>,
        fx: &mut impl Effects,
    ) -> bool {
        let client = &mut self.clients[slot];
        if client.is_replicated
            && let Some(ended) = client.subscription(key)
        {
            self.outbox.push_session_change(slot, SessionUpdate::Unsubscribe(&self.subscriptions.filter_text(ended)));
        }
        if self.subscriptions.selection().has(EventKind::Unsubscribed)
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
        let is_ended = self.subscriptions.end(slot, client, key, fx);
        if is_shared {
            self.give_back_to_left_groups(slot, fx);
        }
        is_ended
    }

    /// Checks one filter of a SUBSCRIBE. `asked` is the number of exclusive filters of the packet that are not granted yet;
    /// they count as subscriptions.
    fn may_subscribe<'a>(
        &mut self,
        slot: u32,
        wanted: &SubscribeFilter<'a>,
        rewritten: Option<&'a str>,
        asked: usize,
        now: Now,
        fx: &mut impl Effects,
    ) -> Result<ParsedFilter<'a>, Reason> {
        let client = &self.clients[slot];
        let zone = &client.zone;
        let original = check_filter(wanted.filter, zone)?;
        let subscribed = rewritten.and_then(|text| ParsedFilter::parse(text, None)).unwrap_or(original);
        if let Some(max) = zone.max_subscriptions
            && client.subscriptions().len() + asked >= max
            && !self.has_subscribed(slot, subscribed)
        {
            return Err(Reason::QuotaExceeded);
        }
        let operation = Operation::Subscribe { qos: wanted.options.qos };
        if self.authorize(slot, operation, original.filter(), now, fx) == Verdict::Deny {
            self.stats.packets_subscribe_auth_error += 1;
            return Err(Reason::NotAuthorized);
        }
        Ok(subscribed)
    }

    /// The options of a new subscription, within the rules of the client's zone.
    fn subscription_options(&self, slot: u32, wanted: &SubscribeFilter<'_>, identifier: u32) -> Options {
        let client = &self.clients[slot];
        let (zone, asked) = (&client.zone, wanted.options);
        let is_v5 = client.info.version == Version::V5;
        // MQTT 5.0 has No Local and Retain As Published. An MQTT 3.x bridge cannot request them, and always gets both.
        let is_old_bridge = client.info.is_bridge && !is_v5;
        let follows_zone =
            !is_v5 || client.protocol().gateway.is_some_and(|kind| kind.properties().obeys_ignore_loop_deliver);
        Options {
            qos: (asked.qos as u8).min(zone.max_qos_allowed),
            no_local: asked.no_local || is_old_bridge || (follows_zone && zone.ignore_loop_deliver),
            retain_as_published: asked.retain_as_published || is_old_bridge,
            identifier,
        }
    }

    /// True if a SUBSCRIBE would only change the options of a subscription.
    fn has_subscribed(&self, slot: u32, subscribed: ParsedFilter<'_>) -> bool {
        let (group, filter) = self.group_and_mounted_filter(slot, subscribed);
        let key = self.subscriptions.key(group.as_deref(), &filter);
        let own = self.clients[slot].subscriptions.as_ref();
        key.zip(own).is_some_and(|(key, own)| own.find(key).is_some())
    }

    /// Returns the name of the shared group, if any, and the filter with the client's mountpoint.
    fn group_and_mounted_filter<'a>(&self, slot: u32, subscribed: ParsedFilter<'a>) -> (Option<String>, Cow<'a, str>) {
        let filter = match self.clients[slot].mountpoint() {
            "" => Cow::Borrowed(subscribed.filter()),
            mount => Cow::Owned([mount, subscribed.filter()].concat()),
        };
        match subscribed {
            ParsedFilter::Shared { group, .. } => (Some(group.to_owned()), filter),
            ParsedFilter::Plain(_) | ParsedFilter::Exclusive(_) => (None, filter),
        }
    }

    /// Subscribes a client to a filter at an operator's request. Returns false if there is no such client, or the filter is
    /// invalid or exclusive: only the client itself can subscribe an exclusive filter.
    pub fn subscribe_for_client(&mut self, client: &str, text: &str, qos: QoS, fx: &mut impl Effects) -> bool {
        let (Some(slot), Some(subscribed)) = (self.clients.find(client), ParsedFilter::parse(text, None)) else {
            return false;
        };
        if matches!(subscribed, ParsedFilter::Exclusive(_)) || matches!(self.clients[slot].state, State::Attaching(_)) {
            return false;
        }
        let (group, filter) = self.group_and_mounted_filter(slot, subscribed);
        let options = Options { qos: qos as u8, ..Options::default() };
        let client = &mut self.clients[slot];
        let added = self.subscriptions.add(slot, client, group.as_deref(), &filter, options, fx);
        self.clients.mark_changed(slot);
        let request = SubscribeDetails { is_new: added.is_new, ..SubscribeDetails::default() };
        self.announce_subscription(slot, group.as_deref(), &filter, options, request, fx);
        if group.is_none() && added.is_new {
            self.schedule_retained_replay(slot, &filter, options);
            self.start_retained_replay(slot, fx);
        }
        true
    }

    /// Unsubscribes a client from a filter at an operator's request. Returns false if there is no such client or
    /// subscription.
    pub fn unsubscribe_for_client(&mut self, client: &str, text: &str, fx: &mut impl Effects) -> bool {
        self.clients.find(client).is_some_and(|slot| self.unsubscribe(slot, text, Properties::NONE, fx))
    }

    /// The sorted QoS 1 and 2 filters of persistent sessions, including shared ones. The driver restores its tables from
    /// them.
    pub fn persistent_filters(&self) -> Vec<String> {
        let all = self.clients.iter().flat_map(|(_, client)| client.subscriptions());
        let persistent = all.filter(|s| self.subscriptions.is_persistent(**s));
        let mut filters: Vec<String> = persistent.map(|s| self.subscriptions.filter_text(*s)).collect();
        filters.sort();
        filters.dedup();
        filters
    }
}

/// A filter as events name it: with its group, and without `$exclusive/`.
fn filter_for_event(parsed: ParsedFilter<'_>) -> String {
    let group = if let ParsedFilter::Shared { group, .. } = parsed { Some(group) } else { None };
    filter_with_group(group, parsed.filter())
}

fn filter_with_group(group: Option<&str>, filter: &str) -> String {
    group.map_or_else(|| filter.to_owned(), |group| shared_key(group, filter))
}

/// Checks a filter against the rules of a zone. Does not check the permissions of the client.
///
/// # Errors
/// The reason code for the SUBACK.
pub fn check_filter<'a>(text: &'a str, zone: &Zone) -> Result<ParsedFilter<'a>, Reason> {
    let subscribed = ParsedFilter::parse(text, zone.max_topic_levels).ok_or(Reason::TopicFilterInvalid)?;
    match subscribed {
        ParsedFilter::Exclusive(_) if !zone.exclusive_subscription => Err(Reason::TopicFilterInvalid),
        ParsedFilter::Shared { .. } if !zone.shared_subscription => Err(Reason::SharedNotSupported),
        _ if !zone.wildcard_subscription && has_wildcard(subscribed.filter()) => Err(Reason::WildcardsNotSupported),
        _ => Ok(subscribed),
    }
}

/// Whether a subscription gets the retained messages. [MQTT-3.3.1-9, -10, -11]
pub(crate) fn should_send_retained(handling: RetainHandling, added: AddOutcome) -> bool {
    match handling {
        RetainHandling::Always => true,
        RetainHandling::IfNew => added.is_new,
        RetainHandling::Never => false,
    }
}
