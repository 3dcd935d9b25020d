//! SUBSCRIBE, and the time of its SUBACK.

use std::borrow::Cow;
use std::sync::Arc;

use config::{DenyAction, Zone};
use model::access::{Operation, Verdict, is_checked_at_subscribe};
use model::assignment::ASSIGNED_BYTES_MAX;
use model::routing::groups::shared_key;
use model::{ConnId, Options};
use mqtt::packet::{RetainHandling, Subscribe, SubscribeFilter, SubscriptionOptions};
use mqtt::topic::{ParsedFilter, has_wildcard};
use mqtt::{Now, Properties, Reason, Version};
use streams::catalog::plain_spelling;

use crate::clients::client::{Client, State};
use crate::clients::pending::{ExclusiveFilter, ExclusiveSubscribe, PendingAction, PendingAnswers};
use crate::routing::subscriptions::{AddOutcome, Subscriptions};
use crate::sessions::{Changed, HeldAnswer};
use crate::shard::access::AclCheck;
use crate::{
    AllowedPackets, Completion, Directory, Effects, Event, EventKind, Pressure, Profile, RouteSyncScope, Shard,
    SubscribeDetails,
};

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
    pub(super) fn handle_subscribe(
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
        let is_observed = self.subscriptions.wants_event(EventKind::Subscribing)
            || self.subscriptions.wants_event(EventKind::Subscribed);
        let mut events = is_observed.then(SubscribeEvents::default);
        for wanted in packet.filters() {
            let wanted = SubscribeFilter { filter: &plain_spelling(wanted.filter), ..wanted };
            let code = self.subscribe_filter(packet, &wanted, &mut answer, &mut events, now, fx);
            answer.codes.push(code.unwrap_or_else(|reason| {
                self.stats.packets_subscribe_error += 1;
                reason.code()
            }));
        }
        if let Some(events) = events {
            events.report(Profile(&self.clients[slot]), packet.properties, fx);
        }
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
            self.pending.request_exclusive_filters(answer, &self.clients, fx);
        } else if !self.delay_suback(&mut answer, |fx| fx.hold_back_input(conn, AllowedPackets::Subscriptions), now, fx)
        {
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
        let rewritten = self
            .subscriptions
            .rewritten_filter(slot, wanted.filter, &self.clients, fx)
            .map_err(|_| Reason::TopicFilterInvalid)?;
        let allowed = self.acl().may_subscribe(slot, wanted, rewritten.as_deref(), answer.wanted.len(), now, fx);
        if allowed == Err(Reason::NotAuthorized) {
            let client = Profile(&self.clients[slot]);
            let operation = Operation::Subscribe { qos: wanted.options.qos };
            fx.report_event(Event::Denied { client, operation, topic: wanted.filter });
        }
        let subscribed = allowed?;
        let (who, qos) = ((slot, &self.clients[slot], &self.sessions), wanted.options.qos as u8);
        let reader = self.subscriptions.streams.check_declared(who, (subscribed, qos), packet.properties, fx)?;
        if let Some(events) = events {
            events.allowed.push((filter_for_event(subscribed), wanted.options));
        }
        let is_new = || !self.subscriptions.has_subscribed(slot, subscribed, &self.clients);
        if (fx.pressure() >= Pressure::Refuse && is_new()) || !fx.admit_subscription(&self.clients[slot].id, is_new) {
            self.stats.overload_refused += 1;
            return Err(Reason::QuotaExceeded);
        }
        let options = self.clients.subscription_options(slot, wanted, packet.subscription_id().unwrap_or(0));
        let (group, filter) = self.clients[slot].group_and_mounted_filter(subscribed);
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
        self.session_subscribed(slot, group.as_deref(), &filter, fx);
        if let Some(events) = events {
            let request = SubscribeDetails { is_new: added.is_new, retain_handling, properties: packet.properties };
            events.made.push((filter_with_group(group.as_deref(), &filter), options, request));
        }
        if let Some(cursor) = reader {
            self.begin_reader(slot, cursor, fx);
        } else if group.is_none() && should_send_retained(retain_handling, added) {
            self.clients.schedule_retained_replay(slot, &filter, options, &self.settings);
        }
        Ok(options.qos)
    }

    /// Adds the automatic subscriptions of [`crate::ObserverEffects::auto_subscriptions`]. The client is not read until they are in force:
    /// they wait like a SUBSCRIBE without reason codes.
    #[cold]
    pub(super) fn subscribe_at_connect<E: Effects>(&mut self, slot: u32, conn: ConnId, now: Now, fx: &mut E) {
        let all = fx.auto_subscriptions(Profile(&self.clients[slot]));
        if all.is_empty() {
            return;
        }
        let mut is_announced = false;
        for (text, asked) in all {
            let is_open = |it: &ParsedFilter<'_>| !self.clients[slot].is_barred_from_unmounted(it.filter());
            let text = plain_spelling(&text);
            let Some(parsed) = ParsedFilter::parse(&text, None).filter(is_open) else { continue };
            let (who, streams) = ((slot, &self.clients[slot], &self.sessions), &mut self.subscriptions.streams);
            let Ok(reader) = streams.check_declared(who, (parsed, asked.qos as u8), Properties::NONE, fx) else {
                continue;
            };
            let options =
                self.clients.subscription_options(slot, &SubscribeFilter { filter: &text, options: asked }, 0);
            let (group, filter) = self.clients[slot].group_and_mounted_filter(parsed);
            let added = self.subscriptions.add(slot, &mut self.clients[slot], group.as_deref(), &filter, options, fx);
            is_announced |= added.is_announced;
            let retain_handling = asked.retain_handling;
            let request = SubscribeDetails { is_new: added.is_new, retain_handling, ..SubscribeDetails::default() };
            self.announce_subscription(slot, group.as_deref(), &filter, options, request, fx);
            if let Some(cursor) = reader {
                self.begin_reader(slot, cursor, fx);
            } else if group.is_none() && should_send_retained(retain_handling, added) {
                self.clients.schedule_retained_replay(slot, &filter, options, &self.settings);
            }
        }
        let (serial, codes, wanted) = (self.clients[slot].serial, Vec::new(), Vec::new());
        let mut answer = ExclusiveSubscribe { slot, serial, packet_id: 0, codes, is_announced, wanted };
        let hold = |fx: &mut E| {
            fx.hold_until_routed(conn);
            fx.pause(conn);
        };
        if !self.delay_suback(&mut answer, hold, now, fx) {
            self.start_retained_replay(slot, fx);
        }
    }

    /// Reports a new or changed subscription to its session and to the observers.
    pub(super) fn announce_subscription(
        &mut self,
        slot: u32,
        group: Option<&str>,
        filter: &str,
        options: Options,
        request: SubscribeDetails<'_>,
        fx: &mut impl Effects,
    ) {
        self.session_subscribed(slot, group, filter, fx);
        if self.subscriptions.wants_event(EventKind::Subscribed) {
            let filter = &filter_with_group(group, filter);
            fx.report_event(Event::Subscribed { client: Profile(&self.clients[slot]), filter, options, request });
        }
    }

    /// Returns true if a SUBACK has to wait for its session or for routes. `hold` then holds the connection back.
    pub(super) fn delay_suback<E: Effects>(
        &mut self,
        answer: &mut ExclusiveSubscribe,
        hold: impl FnOnce(&mut E),
        now: Now,
        fx: &mut E,
    ) -> bool {
        let ExclusiveSubscribe { slot, serial, packet_id, is_announced, .. } = *answer;
        if self.hold_answer(slot, HeldAnswer::Suback, packet_id, &mut answer.codes, now, fx) {
            hold(fx);
            return true;
        }
        let waits = is_announced || self.subscriptions.has_unawaited_routes || self.pending.delays_suback(serial);
        if waits {
            hold(fx);
            self.pending.add_suback(serial);
            self.suback_when_routes_known(slot, serial, packet_id, std::mem::take(&mut answer.codes), now, fx);
        }
        waits
    }

    /// Sends a SUBACK once all nodes know the routes: only then does the client get every message that is published from now on.
    pub(crate) fn suback_when_routes_known(
        &mut self,
        slot: u32,
        serial: u64,
        packet_id: u16,
        codes: Vec<u8>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        self.subscriptions.has_unawaited_routes = false;
        let ticket = self.pending.next_ticket();
        match fx.await_route_sync(RouteSyncScope::Cluster, ticket) {
            Completion::Over => self.finish_subscribe(slot, serial, packet_id, &codes, now, fx),
            Completion::Later => {
                self.pending.insert(ticket, PendingAction::Subscribe { slot, serial, packet_id, codes })
            }
        }
    }

    /// Sends a SUBACK that has waited, if its connection still exists.
    pub(super) fn finish_subscribe(
        &mut self,
        slot: u32,
        serial: u64,
        packet_id: u16,
        codes: &[u8],
        now: Now,
        fx: &mut impl Effects,
    ) {
        self.pending.remove_suback(serial);
        if let Some(conn) = self.clients.conn_with_serial(slot, serial) {
            self.pending.resume_reading(slot, conn, &self.clients, fx);
            self.answer_subscribe(slot, conn, packet_id, codes, fx);
            self.end_if_closing(slot, conn, now, fx);
        }
    }

    pub(super) fn answer_subscribe(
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

    /// Subscribes a client to a filter at an operator's request, whatever the ACL says. Returns false if there is no such client, or
    /// the filter is invalid or exclusive: only the client itself can subscribe an exclusive filter.
    pub fn subscribe_for_client(
        &mut self,
        client: &str,
        text: &str,
        wanted: SubscriptionOptions,
        fx: &mut impl Effects,
    ) -> bool {
        let text = plain_spelling(text);
        let (Some(slot), Some(subscribed)) = (self.clients.find(client), ParsedFilter::parse(&text, None)) else {
            return false;
        };
        if matches!(subscribed, ParsedFilter::Exclusive(_)) || !self.clients[slot].accepts_subscriptions() {
            return false;
        }
        let (who, streams) = ((slot, &self.clients[slot], &self.sessions), &mut self.subscriptions.streams);
        let Ok(reader) = streams.check_declared(who, (subscribed, wanted.qos as u8), Properties::NONE, fx) else {
            return false;
        };
        let (group, filter) = self.clients[slot].group_and_mounted_filter(subscribed);
        if filter_with_group(group.as_deref(), &filter).len() > ASSIGNED_BYTES_MAX
            || self.clients[slot].is_barred_from(&filter)
        {
            return false;
        }
        let SubscriptionOptions { qos, no_local, retain_as_published, retain_handling } = wanted;
        let options = Options { qos: qos as u8, no_local, retain_as_published, identifier: 0 };
        let client = &mut self.clients[slot];
        let added = self.subscriptions.add(slot, client, group.as_deref(), &filter, options, fx);
        if let Some(key) = self.subscriptions.subscription_key(group.as_deref(), &filter) {
            self.subscriptions.assignments.insert(slot, key, client.login_digest());
            self.sessions.session_changed(slot, Changed::Assigned(key), &mut self.clients, &self.subscriptions);
        }
        let request = SubscribeDetails { is_new: added.is_new, ..SubscribeDetails::default() };
        self.announce_subscription(slot, group.as_deref(), &filter, options, request, fx);
        if let Some(cursor) = reader {
            self.begin_reader(slot, cursor, fx);
            self.start_retained_replay(slot, fx);
        } else if group.is_none() && added.is_new && retain_handling != RetainHandling::Never {
            self.clients.schedule_retained_replay(slot, &filter, options, &self.settings);
            self.start_retained_replay(slot, fx);
        }
        true
    }
}

impl PendingAnswers {
    /// Reads from a client again unless more answers are outstanding.
    pub(super) fn resume_reading(&self, slot: u32, conn: ConnId, clients: &Directory, fx: &mut impl Effects) {
        let client = &clients[slot];
        if let State::Connected { session, .. } = &client.state
            && !session.has_pending_acks()
            && !self.has_suback(client.serial)
        {
            fx.resume(conn);
        }
    }
}

impl AclCheck<'_> {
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
        let stored_bytes = client.mountpoint().len() + rewritten.unwrap_or(wanted.filter).len();
        if stored_bytes > usize::from(u16::MAX) && mqtt::tenant::is_reserved(&client.id) {
            return Err(Reason::TopicFilterInvalid);
        }
        if let Some(max) = zone.max_subscriptions
            && client.subscriptions().len() + asked >= max
            && !self.subscriptions.has_subscribed(slot, subscribed, self.clients)
        {
            return Err(Reason::QuotaExceeded);
        }
        let operation = Operation::Subscribe { qos: wanted.options.qos };
        let mut rights = self.subscriptions.rights_at_subscribe(client, original);
        if client.is_barred_from_unmounted(subscribed.filter())
            || rights.any(|filter| self.authorize(slot, operation, &filter, now, fx) == Verdict::Deny)
            || self.permissions.denies_membership(slot, subscribed, wanted.options.qos, self.clients)
            || self.denies_gateway_read(slot, original.filter(), wanted.options.qos, fx)
        {
            self.stats.packets_subscribe_auth_error += 1;
            return Err(Reason::NotAuthorized);
        }
        Ok(subscribed)
    }
}

impl Directory {
    /// The options of a new subscription, within the rules of the client's zone.
    fn subscription_options(&self, slot: u32, wanted: &SubscribeFilter<'_>, identifier: u32) -> Options {
        let client = &self[slot];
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
}

impl Subscriptions {
    /// The filters that the ACL has to allow at a SUBSCRIBE. No check of a delivery covers the right to the history of a stream.
    #[inline]
    pub(super) fn rights_at_subscribe<'a>(
        &self,
        client: &Client,
        wanted: ParsedFilter<'a>,
    ) -> impl Iterator<Item = Cow<'a, str>> + use<'a> {
        let (catalog, is_checked) = (&self.streams.catalog, is_checked_at_subscribe(wanted, &client.zone));
        let count = if is_checked { 2 } else { catalog.address(client.mountpoint(), wanted.filter()).iter().count() };
        catalog.rights(client.mountpoint(), wanted.filter()).take(count)
    }

    /// True if a SUBSCRIBE would only change the options of a subscription.
    fn has_subscribed(&self, slot: u32, subscribed: ParsedFilter<'_>, clients: &Directory) -> bool {
        let (group, filter) = clients[slot].group_and_mounted_filter(subscribed);
        let key = self.subscription_key(group.as_deref(), &filter);
        let own = clients[slot].subscriptions.as_ref();
        key.zip(own).is_some_and(|(key, own)| own.find(key).is_some())
    }
}

/// A filter as events name it: with its group, and without `$exclusive/`.
pub(super) fn filter_for_event(parsed: ParsedFilter<'_>) -> String {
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
pub(super) fn should_send_retained(handling: RetainHandling, added: AddOutcome) -> bool {
    match handling {
        RetainHandling::Always => true,
        RetainHandling::IfNew => added.is_new,
        RetainHandling::Never => false,
    }
}

impl Client {
    /// Returns the name of the shared group, if any, and the filter with the client's mountpoint.
    pub(super) fn group_and_mounted_filter<'a>(&self, subscribed: ParsedFilter<'a>) -> (Option<String>, Cow<'a, str>) {
        let filter = match self.mountpoint() {
            "" => Cow::Borrowed(subscribed.filter()),
            mount => Cow::Owned([mount, subscribed.filter()].concat()),
        };
        match subscribed {
            ParsedFilter::Shared { group, .. } => (Some(group.to_owned()), filter),
            ParsedFilter::Plain(_) | ParsedFilter::Exclusive(_) => (None, filter),
        }
    }
}
