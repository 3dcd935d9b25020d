//! Replicated sessions without a connection, for operators. No shard has them. Every node knows them, and lists those of its own clients.

use std::sync::Arc;

use consensus::{NodeKey, codec};
use mqtt::QoS;
use mqtt::topic::ParsedFilter;

use super::Replica;
use super::replica::Tag;
use super::request::{Change, Facts, Request, Subscription};
use super::session::{Presence, Session};
use super::sessions::Sessions;
use crate::groups::shared_key;
use crate::linked::{FilterPage, PAGE_FILTERS, is_link};
use crate::routes::shared;
use crate::stats::Gauges;
use crate::{ClientFacts, ClientIdentity, ClientInfo, Gateway, Options, Protocol, SubscriptionInfo};

/// With the longest client ids that is 16 MiB.
const ENDS_A_PROPOSAL: usize = 256;

/// A session that this node lists.
struct Listed<'a> {
    session: &'a Session,
    facts: Facts<'a>,
    disconnected_at: u64,
    /// The messages and bytes that wait for its groups. A group without a connection has them listed with its first member.
    of_groups: (u64, u64),
}

impl<'a> Listed<'a> {
    fn entry(self) -> (Arc<str>, usize) {
        (Arc::from(&*self.session.id), self.session.subscriptions.len())
    }

    fn facts(&self) -> ClientFacts<'a> {
        let Listed { session, facts, disconnected_at, of_groups } = self;
        let queue = session.queue();
        ClientFacts {
            identity: ClientIdentity { client_id: &session.id, username: facts.username, peer: facts.peer },
            protocol: Protocol::new(facts.level, Gateway::of_listener(facts.listener)),
            zone: facts.zone,
            connected: false,
            clean_start: facts.clean_start,
            created_at: session.created_at,
            connected_at: facts.connected_at,
            disconnected_at: Some(*disconnected_at),
            subscriptions: session.subscriptions.len(),
            mqueue_len: (queue.backlog.len + of_groups.0) as usize,
            mqueue_bytes: queue.backlog.bytes + of_groups.1,
            mqueue_dropped: session.dropped.into(),
        }
    }

    /// A filter as the session would have it.
    fn mounted(&self, text: &str) -> Option<String> {
        let parsed = ParsedFilter::parse(text, None)?;
        let filter = format!("{}{}", self.facts.mount, parsed.filter());
        Some(if let ParsedFilter::Shared { group, .. } = parsed {
            shared_key(group, &filter)
        } else {
            filter
        })
    }
}

/// The methods are those of [`crate::Shard`].
impl Replica {
    /// Whether this node lists the sessions whose last connection was on that one. The first node stands in for those that are down.
    fn lists(&self, node: NodeKey) -> bool {
        node == self.node || self.running.iter().all(|other| *other != node && *other > self.node)
    }

    fn listed_at(&self, slot: u32) -> Option<Listed<'_>> {
        let session = self.sessions().table.pages.get(slot).filter(|session| self.lists(session.node))?;
        let Presence::Detached { unix, .. } = session.presence else { return None };
        let Sessions { filters, work_queues, .. } = self.sessions();
        let is_first = |key: &str| filters.groups.get(key).is_some_and(|all| all.nth(0).is_session(slot));
        let queues = session
            .subscriptions
            .iter()
            .filter_map(|s| work_queues.get(&s.filter).filter(|_| is_first(&s.filter)));
        let of_groups = queues.fold((0, 0), |(len, bytes), queue| (len + queue.len(), bytes + queue.bytes()));
        Some(Listed { session, facts: codec::take(&mut &*session.facts)?, disconnected_at: unix, of_groups })
    }

    fn listed(&self, id: &str) -> Option<Listed<'_>> {
        self.listed_at(self.sessions().table.find(id)?)
    }

    pub fn filters_version(&self) -> [u64; 3] {
        let (filters, counters) = (&self.sessions().filters, &self.sessions().counters);
        [filters.plain.version(), filters.groups.len() as u64, counters.subscribed_in]
    }

    /// Of the replicated sessions of all nodes.
    pub fn filter_page(&self, number: usize) -> FilterPage {
        let (sessions, ids) = (self.sessions(), number * PAGE_FILTERS..(number + 1) * PAGE_FILTERS);
        let (plain, groups) = (&sessions.filters.plain, &sessions.filters.groups);
        let (mut filters, has_more) =
            plain.filters_with(ids.clone(), |target| !is_link(&sessions.table[target.session()].id));
        filters.extend(
            groups.keys().take(ids.end).skip(ids.start).filter_map(|key| Some(shared(key)?.1.into())),
        );
        FilterPage { filters, has_more: has_more || ids.end < groups.len() }
    }

    pub fn add_gauges(&self, gauges: &mut Gauges) {
        gauges.replicated_routes += self.sessions().filters.unrouted() as u64;
        for (_, (sessions, subscriptions)) in
            self.sessions().detached.iter().filter(|(node, _)| self.lists(**node))
        {
            gauges.sessions += *sessions as u64;
            gauges.subscriptions += *subscriptions as u64;
        }
    }

    pub fn index_entry(&self, id: &str) -> Option<(Arc<str>, usize)> {
        self.listed(id).map(Listed::entry)
    }

    pub fn index(
        &self,
        from: u32,
        limit: u32,
        mut matches: impl FnMut(&ClientFacts<'_>) -> bool,
    ) -> (Vec<(Arc<str>, usize)>, Option<u32>) {
        let (next, end) = (from.saturating_add(limit), self.sessions().table.pages.end());
        let listed = (from..next.min(end)).filter_map(|slot| self.listed_at(slot));
        (
            listed.filter(|listed| matches(&listed.facts())).map(Listed::entry).collect(),
            (next < end).then_some(next),
        )
    }

    /// Returns whether the session exists, whichever node lists it.
    pub fn knows_session(&self, id: &str) -> bool {
        self.sessions().table.find(id).is_some()
    }

    pub fn client(&self, id: &str) -> Option<ClientInfo> {
        let listed = self.listed(id)?;
        let ClientFacts { protocol, mqueue_len, mqueue_bytes, mqueue_dropped, .. } = listed.facts();
        let Listed { session, facts, disconnected_at, .. } = listed;
        Some(ClientInfo {
            client_id: id.to_owned(),
            username: facts.username.map(str::to_owned),
            protocol,
            peer: facts.peer,
            listener: facts.listener.to_owned(),
            zone: facts.zone.to_owned(),
            mountpoint: facts.mount.to_owned(),
            grant: None,
            is_bridge: facts.is_bridge,
            connected: false,
            created_at: session.created_at,
            connected_at: facts.connected_at,
            disconnected_at: Some(disconnected_at),
            clean_start: facts.clean_start,
            keepalive: facts.keepalive,
            expiry_interval: session.rules.expiry,
            subscriptions: session.subscriptions.len(),
            subscriptions_max: 0,
            inflight: session.queue().window.len(),
            inflight_max: 0,
            mqueue_len,
            mqueue_bytes,
            mqueue_max: session.limits().count as usize,
            mqueue_dropped,
            awaiting_rel: session.awaiting_rel.ids.len(),
            awaiting_rel_max: 0,
            packets_in: 0,
            packets_out: 0,
            messages_in: Default::default(),
            messages_out: Default::default(),
            conn: None,
        })
    }

    pub fn client_subscriptions(&self, id: &str) -> Option<Vec<SubscriptionInfo>> {
        let info = |s: &Subscription| SubscriptionInfo {
            client_id: id.to_owned(),
            filter: s.filter.to_string(),
            qos: Options::unpack(s.options).qos,
        };
        Some(self.listed(id)?.session.subscriptions.iter().map(info).collect())
    }

    /// The filters for which no shard has a route, each with the last node of its session. Another thread may go through them.
    pub fn routes(&self) -> impl Iterator<Item = (Arc<str>, NodeKey)> + Send + use<> {
        let pages = self.sessions().table.pages.clone();
        (0..pages.end()).flat_map(move |slot| {
            let Some(session) = pages.get(slot) else { return Vec::new() };
            let unrouted = session
                .subscriptions
                .iter()
                .filter(|s| !session.is_attached() || shared(&s.filter).is_some());
            unrouted.map(|s| (s.filter.clone(), session.node)).collect()
        })
    }

    /// The keys of the shared groups with replicated members.
    pub fn shared_groups(&self) -> Vec<Arc<str>> {
        self.sessions().filters.groups.keys().cloned().collect()
    }

    /// Only the members without a connection.
    pub fn group_members(&self, key: &str, limit: usize) -> Vec<(String, bool)> {
        let members = self.sessions().filters.groups.get(key).into_iter().flat_map(|all| &all.detached);
        let listed = members.filter_map(|member| self.listed_at(member.session()));
        listed.take(limit).map(|listed| (listed.session.id.to_string(), false)).collect()
    }

    pub fn kick(&mut self, id: &str) -> bool {
        let change = self.listed(id).map(|_| Change::End);
        self.change(id, change)
    }

    /// Returns the ids of the sessions whose end is proposed.
    pub fn end_absent(&mut self, ids: &[Arc<str>]) -> Vec<Arc<str>> {
        let ids: Vec<_> = ids.iter().filter(|id| self.listed(id).is_some()).cloned().collect();
        for some in ids.chunks(ENDS_A_PROPOSAL) {
            let mut requests = Vec::new();
            some.iter().for_each(|id| codec::put(&mut requests, &Request::Absent(id, Change::End)));
            self.group.propose(Tag::Replica, requests);
        }
        ids
    }

    pub fn ban(&mut self, id: Option<&str>, matches: impl Fn(&ClientIdentity<'_>) -> bool) {
        let all = id.is_none().then(|| 0..self.sessions().table.pages.end());
        let listed = all.into_iter().flatten().filter_map(|slot| self.listed_at(slot));
        let listed = listed.chain(id.and_then(|id| self.listed(id)));
        let banned = listed.filter(|listed| listed.facts.can_be_banned && matches(&listed.facts().identity));
        self.end_absent(&banned.map(|listed| listed.entry().0).collect::<Vec<_>>());
    }

    pub fn subscribe_for(&mut self, id: &str, text: &str, qos: QoS) -> bool {
        let filter = self.listed(id).and_then(|listed| listed.mounted(text));
        let options = Options { qos: qos as u8, ..Options::default() }.pack();
        let subscribe = |filter: String| {
            Change::Subscribe(Subscription { filter: filter.into(), options, is_exclusive: false })
        };
        self.change(id, filter.filter(|_| !text.starts_with("$exclusive/")).map(subscribe))
    }

    pub fn unsubscribe_for(&mut self, id: &str, text: &str) -> bool {
        let filter = self.listed(id).and_then(|listed| {
            listed
                .mounted(text)
                .filter(|filter| listed.session.subscriptions.iter().any(|s| *s.filter == *filter))
        });
        self.change(id, filter.as_deref().map(Change::Unsubscribe))
    }

    fn change(&mut self, id: &str, change: Option<Change<'_>>) -> bool {
        change.map(|change| self.propose(&Request::Absent(id, change))).is_some()
    }
}
