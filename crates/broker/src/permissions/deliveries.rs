//! The ACL for the messages to a client (decisions/access.md#the-acl-at-delivery). Most clients need no check, and learn that at their first message.

use config::ReadCheck;
use model::access::cache::{KnownReads, ReadCache};
use model::access::{AclSubject, Denials, Operation, ReadRules, Verdict};
use model::device_records;
use mqtt::{Epoch, QoS};

use super::Permissions;
use crate::clients::client::Client;
use crate::routing::subscriptions::Subscriptions;

/// Maximum number of subscriptions that are compared with the denials of a client. One with more gets its deliveries checked.
const COMPARED_MAX: usize = 16;

impl Permissions {
    /// True if a client may not receive a message with this QoS. The topic is named with the mountpoint.
    #[inline(always)]
    pub(crate) fn denies_delivery(
        &self,
        client: &mut Client,
        subscriptions: &Subscriptions,
        topic: &str,
        qos: u8,
        epoch: Epoch,
    ) -> bool {
        !client.verdicts.reads_all && self.check_delivery(client, subscriptions, topic, qos, epoch) == Verdict::Deny
    }

    #[inline(never)]
    fn check_delivery(
        &self,
        client: &mut Client,
        subscriptions: &Subscriptions,
        topic: &str,
        qos: u8,
        epoch: Epoch,
    ) -> Verdict {
        let (qos, version) = (QoS::from_bits(qos).unwrap_or_default(), self.rules.version());
        let cached = client.acl_cache.as_ref().and_then(|cache| cache.reading.as_deref());
        let cached = cached.filter(|it| it.version == version);
        if self.records_devices
            && client.strip_mountpoint(topic).starts_with(device_records::PREFIX)
            && has_open_filter(client, subscriptions)
        {
            let names_it = |it: &str| client.strip_mountpoint(it).starts_with('$') && mqtt::topic::matches(it, topic);
            if !client.subscriptions().iter().any(|it| names_it(subscriptions.index.filter(it.filter))) {
                return Verdict::Deny;
            }
        }
        // A restored session has lost the permissions of its login, and the next login may bring a new token. The message is
        // queued then, and checked when it is sent.
        if !client.is_connected() && (client.serial == 0 || client.grant().is_some_and(|grant| grant.acl.is_some()))
            || (cached.is_none() && !self.needs_delivery_checks(client, subscriptions))
        {
            client.verdicts.reads_all = !(self.records_devices && has_open_filter(client, subscriptions));
            return Verdict::Allow;
        }
        let own = client.strip_mountpoint(topic);
        let verdict = cached.and_then(|it| it.find(own, qos, epoch));
        match verdict.unwrap_or_else(|| self.check_delivery_uncached(client, own, qos, epoch, version)) {
            Verdict::Deny if client.zone.checks_deliveries() => Verdict::Deny,
            Verdict::Deny if self.denies_within_subscriptions(client, subscriptions, topic, qos) => Verdict::Deny,
            _ => Verdict::Allow,
        }
    }

    #[inline(never)]
    fn needs_delivery_checks(&self, client: &Client, subscriptions: &Subscriptions) -> bool {
        if !client.zone.enable_acl || client.zone.acl_read_check != ReadCheck::Auto {
            return client.zone.checks_deliveries();
        }
        let who = client.acl_subject();
        let denies = |denials, filter: &str| {
            let all = [QoS::AtMostOnce, QoS::AtLeastOnce, QoS::ExactlyOnce];
            all.into_iter().any(|qos| self.rules.has_denial(&AclSubject { denials, ..who }, qos, filter))
        };
        let mut filters =
            client.subscriptions().iter().map(|it| client.strip_mountpoint(subscriptions.index.filter(it.filter)));
        // A stream has other topics than its filter, and below a mountpoint a wildcard also matches topics with `$`.
        let is_plain = |filter: &str| {
            !filter.starts_with('$') && (client.mountpoint().is_empty() || !filter.starts_with(['+', '#']))
        };
        // The queue of a persistent session may have messages of subscriptions that have ended.
        let is_comparable = client.info.clean_start && client.expiry == 0 && filters.len() <= COMPARED_MAX;
        denies(Denials::Partial, "")
            && (!is_comparable || filters.any(|filter| !is_plain(filter) || denies(Denials::Within(filter), filter)))
    }

    /// True if a rule takes the topic out of each subscription that matches it. A subscription that the same rule denies wholly
    /// has been granted in another way, as by a back end, a rule with `eq`, or the server.
    #[inline(never)]
    fn denies_within_subscriptions(&self, client: &Client, all: &Subscriptions, topic: &str, qos: QoS) -> bool {
        let denies = |granted| {
            let who = AclSubject { denials: Denials::Within(granted), ..client.acl_subject() };
            self.rules.has_denial(&who, qos, client.strip_mountpoint(topic))
        };
        let filters = client.subscriptions().iter().map(|it| all.index.filter(it.filter));
        denies("#")
            && filters.filter(|it| mqtt::topic::matches(it, topic)).all(|it| denies(client.strip_mountpoint(it)))
    }

    #[inline(never)]
    fn check_delivery_uncached(
        &self,
        client: &mut Client,
        topic: &str,
        qos: QoS,
        epoch: Epoch,
        version: u32,
    ) -> Verdict {
        let before = client.acl_cache.as_mut().and_then(|cache| cache.reading.take());
        let mut who = client.acl_subject();
        if !client.zone.checks_deliveries() {
            (who.denials, who.no_match) = (Denials::Within("#"), Some(Verdict::Allow));
        }
        let rules = if before.is_some_and(|it| it.version == version) { None } else { self.rules.read_rules(&who) };
        let last = || {
            let verdict = self.rules.check_permission(&who, Operation::Receive { qos }, topic);
            KnownReads::Last { topic: topic.to_owned(), qos, verdict }
        };
        let known = rules.filter(ReadRules::are_few).map_or_else(last, KnownReads::Rules);
        let token = who.grant.filter(|grant| !grant.is_superuser).and_then(|grant| grant.acl.as_ref());
        let expires_at = Epoch(token.and_then(|acl| acl.expires_at).map_or(u64::MAX, |secs| (secs * 1_000.0) as u64));
        let reading =
            client.acl_cache.get_or_insert_default().reading.insert(Box::new(ReadCache { version, expires_at, known }));
        reading.find(topic, qos, epoch).unwrap_or(Verdict::Deny)
    }

    /// True if a client may receive no topic of a filter, which is named without the mountpoint. A client with too many rules
    /// to tell may use any filter with wildcards.
    pub(crate) fn denies_all_of(&self, client: &Client, filter: &str, qos: QoS) -> bool {
        let who = client.acl_subject();
        match self.rules.read_rules(&who) {
            Some(rules) => !rules.allow_any_of(filter, qos),
            None if mqtt::topic::has_wildcard(filter) => false,
            None => self.rules.check_permission(&who, Operation::Receive { qos }, filter) == Verdict::Deny,
        }
    }
}

/// True for the client of a tenant with a filter that begins with a wildcard. Below the tenant's prefix that also matches the
/// records of its devices, although the ACL of `$SYS` has not been asked.
fn has_open_filter(client: &Client, all: &Subscriptions) -> bool {
    let is_open = |filter: &str| client.strip_mountpoint(filter).starts_with(['+', '#']);
    mqtt::tenant::is_reserved(&client.id)
        && client.subscriptions().iter().any(|it| is_open(all.index.filter(it.filter)))
}
