//! Lists of offline replicated sessions, for operators. No shard has these sessions. Exactly one node lists each session, if
//! possible the node of its last connection. In a divided cluster that node must be a voter of the session's subgroup.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use consensus::{NodeKey, codec};
use model::assignment::{ASSIGNED_BYTES_MAX, LoginDigest, is_marker, parse_marker};
use model::list_index::{BucketCounts, ListItem, ListStep, Sieve};
use model::routing::groups::shared_key;
use model::routing::linked::{FilterPage, PAGE_FILTERS, is_cluster_link};
use model::routing::routes::split_shared_filter;
use model::tenant_limits::sampled_mean;
use model::{
    ClientIdentity, ClientInfo, ClientListFields, CountedSession, Gateway, Gauges, Options, Protocol, SubscriptionInfo,
};
use mqtt::packet::SubscriptionOptions;
use mqtt::topic::ParsedFilter;

use crate::declared::Declared;
use crate::instance::ProposalOrigin;
use crate::kind::Kind;
use crate::queues::queue::Queue;
use crate::request::{ConnectionFacts, Extension, Request, SessionUpdate, Subscription};
use crate::session::{Session, SessionPresence, client_limits};
use crate::sessions::Sessions;
use crate::{Replica, Replicas, SessionGroup};

/// Maximum number of sessions that one proposal ends. With the longest client ids such a proposal has 16 MiB.
const ENDS_A_PROPOSAL: usize = 256;

/// Selects topic filters.
pub type FilterTest = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// A session that this node lists.
struct ListedSession<'a> {
    session: &'a Session,
    facts: ConnectionFacts<'a>,
    disconnected_at: Option<u64>,
    /// Number and bytes of the messages queued for the session's shared groups. A group without connected members is counted
    /// for its first member.
    of_groups: (u64, u64),
}

fn index_entry(session: &Session) -> (Arc<str>, usize) {
    (Arc::from(&*session.id), session.subscription_count())
}

impl<'a> ListedSession<'a> {
    fn into_index_entry(self) -> (Arc<str>, usize) {
        index_entry(self.session)
    }

    /// It may have to be unpacked, so a caller keeps it.
    fn queue(&self) -> Cow<'a, Queue> {
        self.session.queue.view(|| client_limits(self.session.rules, &self.facts))
    }

    fn list_fields(&self) -> ClientListFields<'a> {
        let (ListedSession { session, facts, disconnected_at, of_groups }, queue) = (self, self.queue());
        let is_member = || session.subscriptions.iter().any(|it| split_shared_filter(&it.filter).is_some());
        let returned = if queue.shared_group_count() > 0 && is_member() { queue.shared_group_count() } else { 0 };
        ClientListFields {
            identity: ClientIdentity { client_id: &session.id, username: facts.username, peer: facts.peer },
            protocol: Protocol::new(facts.level, Gateway::from_listener_id(facts.listener)),
            zone: facts.zone,
            connected: disconnected_at.is_none(),
            clean_start: facts.clean_start,
            created_at: session.created_at,
            connected_at: facts.connected_at,
            disconnected_at: *disconnected_at,
            subscriptions: session.subscription_count(),
            mqueue_len: (queue.len() + of_groups.0) as usize,
            mqueue_bytes: queue.backlog.bytes + of_groups.1,
            mqueue_dropped: session.dropped.into(),
            waiting: queue.len().saturating_sub(returned) as usize,
            is_persistent: true,
            is_replicated: true,
        }
    }

    /// Returns the filter as the session would store it, with the session's mountpoint.
    fn mounted_filter(&self, text: &str) -> Option<String> {
        let text = streams::catalog::plain_spelling(text);
        let parsed = ParsedFilter::parse(&text, None)?;
        let filter = format!("{}{}", self.facts.mount, parsed.filter());
        Some(if let ParsedFilter::Shared { group, .. } = parsed { shared_key(group, &filter) } else { filter })
    }
}

/// These methods mirror the methods of `Shard` for operators.
impl Replicas {
    fn all_participants(&self) -> impl Iterator<Item = &Replica> {
        self.participants().map(|(_, participant)| participant)
    }

    /// Returns a value that changes whenever [`Replicas::filter_page`] does.
    pub fn filters_version(&self) -> [u64; 3] {
        let mix = |all: [u64; 3], participant: [u64; 3]| {
            [0, 1, 2].map(|n| all[n].wrapping_mul(31).wrapping_add(participant[n]))
        };
        self.all_participants().map(Replica::filters_version).fold([0; 3], mix)
    }

    /// Returns one page of the filters of the sessions of which this node has a replica.
    pub fn filter_page(&self, number: usize) -> FilterPage {
        let count = self.groups().iter().count();
        let ids = number * (PAGE_FILTERS / count)..(number + 1) * (PAGE_FILTERS / count);
        let mut all = FilterPage::default();
        for page in self.all_participants().map(|participant| participant.filter_page(ids.clone())) {
            all.filters.extend(page.filters);
            all.has_more |= page.has_more;
        }
        all
    }

    /// Adds the sessions that this node lists. It omits the routes of subgroups: they overlap, so the driver counts them.
    pub fn add_gauges(&self, gauges: &mut Gauges) {
        self.all_participants().for_each(|participant| participant.add_gauges(gauges));
    }

    /// A session that the Raft log has attached to this node. No list has it from the end of its connection until that is committed.
    pub fn attached_here(&self, id: &str) -> Option<ClientListFields<'_>> {
        let replica = self.participant_for(id);
        let table = &replica.sessions().table;
        let session = table.pages.get(table.find(id)?).filter(|it| it.is_attached() && it.node == replica.node)?;
        let facts = codec::take(&mut &*session.facts)?;
        Some(ListedSession { session, facts, disconnected_at: None, of_groups: (0, 0) }.list_fields())
    }

    pub fn index_entry(&self, id: &str) -> Option<(Arc<str>, usize)> {
        self.participant_for(id).find_listed_session(id).map(ListedSession::into_index_entry)
    }

    /// Examines `limit` slots, spread over all groups. Returns the matching sessions, and the next value of `from`.
    pub fn scan_clients(
        &self,
        from: u32,
        limit: u32,
        mut matches: impl FnMut(&ClientListFields<'_>) -> bool,
    ) -> ListStep {
        let (count, next) = (self.groups().iter().count() as u32, from.saturating_add(limit));
        let (mut found, mut has_more) = (Vec::new(), false);
        for participant in self.all_participants() {
            let end = participant.sessions().table.pages.slot_end();
            let listed = (from / count..end.min(next / count)).filter_map(|slot| participant.listed_session_at(slot));
            found.extend(listed.filter(|listed| matches(&listed.list_fields())).map(ListedSession::into_index_entry));
            has_more |= next / count < end;
        }
        (found, has_more.then_some(next))
    }

    /// Like [`Replicas::scan_clients`], for the sessions of the `group`th group that pass a sieve. `None` behind the last group.
    pub fn sift_clients(
        &self,
        group: usize,
        from: u32,
        sieve: &Sieve,
        matches: Option<&dyn Fn(&ClientListFields<'_>) -> bool>,
    ) -> Option<ListStep> {
        let participant = self.all_participants().nth(group)?;
        let (slots, next) = participant.sessions().detached_tags.sift(from, sieve);
        let passes = |slot: &u32| {
            matches.is_none_or(|test| participant.listed_session_at(*slot).is_some_and(|it| test(&it.list_fields())))
        };
        let listed = slots.into_iter().filter(passes).filter_map(|slot| participant.listed_client_at(slot));
        Some((listed.map(index_entry).collect(), next))
    }

    /// Adds the items that this node lists.
    pub fn add_bucket_counts(&self, item: ListItem, sum: &mut BucketCounts) {
        for (sessions, subscriptions) in self.all_participants().flat_map(Replica::listed_counts) {
            sum.add_all(if item == ListItem::Clients { sessions } else { subscriptions });
        }
    }

    /// Calls `count` for the sessions of tenants that this node answers for, connected ones too. `slots` are spread over all
    /// groups. Returns true if higher slots remain.
    pub fn count_tenant_sessions(&self, slots: Range<u32>, mut count: impl FnMut(CountedSession<'_>)) -> bool {
        let (groups, mut has_more) = (self.groups().iter().count() as u32, false);
        for participant in self.all_participants() {
            let pages = &participant.sessions().table.pages;
            let own = slots.start / groups..pages.slot_end().min(slots.end / groups);
            has_more |= own.end < pages.slot_end();
            for session in own.filter_map(|slot| pages.get(slot)) {
                let declared = streams::declaration::split_id(&session.id).map(|(_, name)| name);
                if let Some(tenant) = mqtt::tenant::of(declared.unwrap_or(&session.id))
                    && (session.is_attached() || session.is_offline_client() || declared.is_some())
                    && participant.lists_sessions_of(session.node)
                {
                    // The shard of a connected client counts its subscriptions.
                    let subscriptions = if session.is_offline_client() { session.subscription_count() } else { 0 };
                    let key = Declared::decode(&session.facts).map(|it| it.declaration.subscription());
                    let jobs = key.and_then(|key| participant.sessions().work_queues.get(&*key));
                    count(CountedSession {
                        tenant,
                        is_persistent: session.rules.expiry > 0 && declared.is_none(),
                        subscriptions,
                        filter_bytes: sampled_mean(session.subscriptions.iter().map(|it| it.filter.len())),
                        mailbox_bytes: 0,
                        replicated_bytes: session.queue().bytes() + jobs.map_or(0, |it| it.bytes()),
                    });
                }
            }
            // The queue of a shared subscription has no node, so the first one counts it.
            let counts_groups = slots.start == 0 && participant.lists_sessions_of(NodeKey::from_uuid([0; 16]));
            for (key, queue) in participant.sessions().work_queues.iter().filter(|_| counts_groups) {
                if let Some(tenant) = mqtt::tenant::reserved_target(key).and_then(mqtt::tenant::of) {
                    count(CountedSession { tenant, replicated_bytes: queue.bytes(), ..CountedSession::default() });
                }
            }
        }
        has_more
    }

    /// Returns whether the session exists, whichever node lists it. A guest of its group only knows whether it may exist.
    pub fn knows_session(&self, id: &str) -> bool {
        let participant = self.participant_for(id);
        if participant.is_guest() {
            participant.may_have_session(id)
        } else {
            participant.sessions().table.find(id).is_some()
        }
    }

    /// Returns whether a replica of this node has the session, and no longer waits for it to come from memory.
    pub fn is_adopted(&self, id: &str) -> bool {
        let table = &self.participant_for(id).sessions().table;
        table.find(id).is_some_and(|slot| !table[slot].is_still_in_node_memory())
    }

    pub fn client(&self, id: &str) -> Option<ClientInfo> {
        let listed = self.participant_for(id).find_listed_session(id)?;
        let (queue, ListedSession { session, facts, disconnected_at, of_groups }) = (listed.queue(), listed);
        Some(ClientInfo {
            client_id: id.to_owned(),
            username: facts.username.map(str::to_owned),
            protocol: Protocol::new(facts.level, Gateway::from_listener_id(facts.listener)),
            peer: facts.peer,
            listener: facts.listener_id().to_owned(),
            zone: facts.zone.to_owned(),
            mountpoint: facts.mount.to_owned(),
            grant: None,
            is_bridge: facts.is_bridge,
            connected: false,
            created_at: session.created_at,
            connected_at: facts.connected_at,
            disconnected_at,
            clean_start: facts.clean_start,
            keepalive: facts.keepalive,
            expiry_interval: session.rules.expiry,
            subscriptions: session.subscription_count(),
            subscriptions_max: 0,
            inflight: queue.window.len(),
            inflight_max: 0,
            mqueue_len: (queue.backlog.len + of_groups.0) as usize,
            mqueue_bytes: queue.backlog.bytes + of_groups.1,
            mqueue_max: client_limits(session.rules, &facts).count_max() as usize,
            mqueue_dropped: session.dropped.into(),
            awaiting_rel: session.awaiting_rel.ids.len(),
            awaiting_rel_max: 0,
            packets_in: 0,
            packets_out: 0,
            messages_in: Default::default(),
            messages_out: Default::default(),
            conn: None,
        })
    }

    pub fn list_fields(&self, id: &str) -> Option<ClientListFields<'_>> {
        self.participant_for(id).find_listed_session(id).map(|listed| listed.list_fields())
    }

    /// Counts the messages of the shared groups that would have no member left if the matching sessions ended. One node
    /// answers for each session group. The jobs of declared queues stay.
    pub fn orphaned_group_messages(&self, matches: impl Fn(&ClientListFields<'_>) -> bool) -> u64 {
        let counting = self.all_participants().filter(|it| it.lists_sessions_of(NodeKey::from_uuid([0; 16])));
        counting.map(|participant| participant.orphaned_group_messages(&matches)).sum()
    }

    pub fn client_subscriptions(&self, id: &str) -> Option<Vec<SubscriptionInfo>> {
        let info = |s: &Subscription| SubscriptionInfo {
            client_id: id.to_owned(),
            filter: s.filter.to_string(),
            qos: Options::unpack(s.options).qos,
            no_local: Options::unpack(s.options).no_local,
            retain_as_published: Options::unpack(s.options).retain_as_published,
        };
        let participant = self.participant_for(id);
        let session = participant.listed_client_at(participant.sessions().table.find(id)?)?;
        Some(session.subscriptions.iter().filter(|s| !is_marker(&s.filter)).map(info).collect())
    }

    /// The filters for which no shard has a route, each with the last node of its session. In a divided cluster they are those of
    /// the sessions that this node lists. The iterator may run on another thread, and has only the filters that are `wanted`.
    pub fn routes(&self, wanted: FilterTest) -> impl Iterator<Item = (Arc<str>, NodeKey)> + Send + use<> {
        Vec::from_iter(self.all_participants().map(|it| it.routes(wanted.clone()))).into_iter().flatten()
    }

    /// The keys of the shared groups that have members in the replicas of this node. A key may occur several times.
    pub fn shared_groups(&self) -> Vec<Arc<str>> {
        self.all_participants().flat_map(|participant| participant.sessions().filters.groups.keys().cloned()).collect()
    }

    /// Lists the offline members of a shared group. The shards list the connected members.
    pub fn group_members(&self, key: &str, limit: usize) -> Vec<(String, bool)> {
        self.all_participants().flat_map(|participant| participant.group_members(key, limit)).take(limit).collect()
    }

    pub fn kick(&mut self, id: &str) -> bool {
        let replica = self.participant_for_mut(id);
        let change = replica.find_listed_session(id).map(|_| SessionUpdate::End);
        replica.propose_offline_change(id, change)
    }

    /// Proposes to end these offline sessions. Returns the ids of the sessions for which it has done so.
    pub fn end_offline_sessions(&mut self, ids: &[Arc<str>]) -> Vec<Arc<str>> {
        self.participants_mut().flat_map(|participant| participant.end_offline_sessions(ids)).collect()
    }

    /// Proposes to remove the waiting wills of banned clients, which the end of their sessions would publish. Returns the wills.
    pub fn withdraw_banned_wills(
        &mut self,
        id: Option<&str>,
        matches: impl Fn(&ClientIdentity<'_>) -> bool,
    ) -> Vec<mqtt::Message> {
        self.participants_mut().flat_map(|participant| participant.withdraw_banned_wills(id, &matches)).collect()
    }

    pub fn end_banned_sessions(&mut self, id: Option<&str>, matches: impl Fn(&ClientIdentity<'_>) -> bool) {
        for participant in self.participants_mut() {
            participant.end_offline_sessions(&participant.banned_ids(id, &matches));
        }
    }

    pub fn subscribe_for(&mut self, id: &str, text: &str, wanted: SubscriptionOptions) -> bool {
        let replica = self.participant_for_mut(id);
        let Some(listed) = replica.find_listed_session(id).filter(|_| !text.starts_with("$exclusive/")) else {
            return false;
        };
        let Some(filter) = listed.mounted_filter(text).filter(|it| it.len() <= ASSIGNED_BYTES_MAX) else {
            return false;
        };
        let SubscriptionOptions { qos, no_local, retain_as_published, .. } = wanted;
        let options = Options { qos: qos as u8, no_local, retain_as_published, identifier: 0 }.pack();
        let (facts, mut bytes) = (&listed.facts, Vec::new());
        let login = LoginDigest::new(facts.zone, facts.username, facts.tenant.unwrap_or_default().0);
        let marker = Subscription::from_marker(login.marker(&filter));
        for new in [marker, Subscription { filter: filter.into(), options, is_exclusive: false }] {
            codec::put(&mut bytes, &Request::Absent(id, SessionUpdate::Subscribe(new)));
        }
        if facts.reader.is_some() || !facts.reader_grant.0.is_empty() {
            // The stored read rules may deny the new topics. The leader replaces the empty ones.
            Extension::ReadRules { id, attached_in: listed.session.attached_in, rules: codec::Raw::default() }
                .encode_into(&mut bytes);
        }
        replica.group.propose(ProposalOrigin::Replica, bytes);
        true
    }

    pub fn unsubscribe_for(&mut self, id: &str, text: &str) -> bool {
        let replica = self.participant_for_mut(id);
        let Some(listed) = replica.find_listed_session(id) else { return false };
        let has = |filter: &String| listed.session.subscriptions.iter().any(|s| *s.filter == **filter);
        let Some(filter) = listed.mounted_filter(text).filter(has) else { return false };
        let (markers, mut bytes) = (listed.session.markers().iter().map(|it| &*it.filter), Vec::new());
        for ended in markers.filter(|it| parse_marker(it).is_some_and(|(_, of)| of == filter)).chain([&*filter]) {
            codec::put(&mut bytes, &Request::Absent(id, SessionUpdate::Unsubscribe(ended)));
        }
        replica.group.propose(ProposalOrigin::Replica, bytes);
        true
    }

    /// Like `Shard::remove_inflight`, for an absent client.
    pub fn remove_inflight(&mut self, id: &str, sum: u64) -> bool {
        let replica = self.participant_for_mut(id);
        let found = replica.find_listed_session(id).and_then(|listed| listed.session.queue().find_in_flight(sum));
        let change = |(id, qos)| if qos == 2 { SessionUpdate::Received(id) } else { SessionUpdate::Taken(id) };
        replica.propose_offline_change(id, found.map(change))
    }
}

/// True if the node `own` lists the offline sessions that were last connected to `node`. `others` are the other nodes that list
/// sessions. If `node` is not among them, the node with the lowest key stands in for it.
fn is_listed_by(own: NodeKey, node: NodeKey, mut others: impl Iterator<Item = NodeKey>) -> bool {
    node == own || others.all(|other| other != node && other > own)
}

impl Replica {
    /// True if this node shows, in client lists, the offline sessions that were last connected to `node`.
    fn lists_sessions_of(&self, node: NodeKey) -> bool {
        if self.session_group == SessionGroup::UNDIVIDED {
            return is_listed_by(self.node, node, self.running.iter().copied());
        }
        self.is_voter() && is_listed_by(self.node, node, self.other_running_voters())
    }

    fn is_voter(&self) -> bool {
        self.group.voter_nodes().any(|voter| voter == self.node)
    }

    fn other_running_voters(&self) -> impl Iterator<Item = NodeKey> {
        self.group.voter_nodes().filter(|voter| self.running.contains(voter))
    }

    fn listed_client_at(&self, slot: u32) -> Option<&Session> {
        let session = self.sessions().table.pages.get(slot)?;
        (!session.is_attached() && session.kind() == Kind::Client && self.lists_sessions_of(session.node))
            .then_some(session)
    }

    fn listed_session_at(&self, slot: u32) -> Option<ListedSession<'_>> {
        let session = self.listed_client_at(slot)?;
        let SessionPresence::Detached { unix, .. } = session.presence else { return None };
        let Sessions { filters, work_queues, .. } = self.sessions();
        let is_first = |key: &str| filters.groups.get(key).is_some_and(|all| all.nth(0).is_session(slot));
        let queues =
            session.subscriptions.iter().filter_map(|s| work_queues.get(&s.filter).filter(|_| is_first(&s.filter)));
        let of_groups = queues.fold((0, 0), |(len, bytes), queue| (len + queue.len(), bytes + queue.bytes()));
        let facts = codec::take(&mut &*session.facts)?;
        Some(ListedSession { session, facts, disconnected_at: Some(unix), of_groups })
    }

    fn orphaned_group_messages(&self, matches: impl Fn(&ClientListFields<'_>) -> bool) -> u64 {
        let Sessions { table, filters, work_queues, declared, .. } = self.sessions();
        let ends = |session: &Session| {
            let disconnected_at =
                if let SessionPresence::Detached { unix, .. } = session.presence { Some(unix) } else { None };
            let listed = |facts| ListedSession { session, facts, disconnected_at, of_groups: (0, 0) };
            session.kind() == Kind::Client
                && codec::take(&mut &*session.facts).is_some_and(|it| matches(&listed(it).list_fields()))
        };
        let (mut count, mut members) = (0, BTreeSet::new());
        for (key, all) in filters.groups.iter().filter(|(key, _)| declared.queue(key).is_none()) {
            let slots = || all.connected_from(0).chain(all.detached.iter().copied()).map(|member| member.session());
            if slots().all(|slot| ends(&table[slot])) {
                count += work_queues.get(key).map_or(0, |queue| queue.len());
                members.extend(slots());
            }
        }
        count + members.into_iter().map(|slot| table[slot].queue().shared_group_count()).sum::<u64>()
    }

    fn find_listed_session(&self, id: &str) -> Option<ListedSession<'_>> {
        self.listed_session_at(self.sessions().table.find(id)?)
    }

    fn filters_version(&self) -> [u64; 3] {
        let (filters, counters) = (&self.sessions().filters, &self.sessions().counters);
        [filters.plain.version(), filters.groups.len() as u64, counters.subscribed_in]
    }

    fn filter_page(&self, ids: Range<usize>) -> FilterPage {
        let sessions = self.sessions();
        let (plain, groups) = (&sessions.filters.plain, &sessions.filters.groups);
        let (mut filters, has_more) =
            plain.filters_with(ids.clone(), |target| !is_cluster_link(&sessions.table[target.session()].id));
        filters.extend(
            groups.keys().take(ids.end).skip(ids.start).filter_map(|key| Some(split_shared_filter(key)?.1.into())),
        );
        FilterPage { filters, has_more: has_more || ids.end < groups.len() }
    }

    fn add_gauges(&self, gauges: &mut Gauges) {
        if !self.session_group.is_subgroup() {
            gauges.replicated_routes += self.sessions().filters.unrouted_filter_count() as u64;
        }
        for (sessions, subscriptions) in self.listed_counts() {
            gauges.sessions += sessions.total() as u64;
            gauges.subscriptions += subscriptions.total() as u64;
        }
    }

    fn listed_counts(&self) -> impl Iterator<Item = &(BucketCounts, BucketCounts)> {
        self.sessions().detached.iter().filter(|(node, _)| self.lists_sessions_of(**node)).map(|(_, counts)| counts)
    }

    fn routes(&self, wanted: FilterTest) -> impl Iterator<Item = (Arc<str>, NodeKey)> + Send + use<> {
        let (pages, own, is_subgroup) =
            (self.sessions().table.pages.clone(), self.node, self.session_group.is_subgroup());
        let others: Vec<NodeKey> = self.other_running_voters().collect();
        let end = if is_subgroup && !self.is_voter() { 0 } else { pages.slot_end() };
        (0..end).flat_map(move |slot| {
            let session =
                pages.get(slot).filter(|it| !is_subgroup || is_listed_by(own, it.node, others.iter().copied()));
            let Some(session) = session else { return Vec::new() };
            let unrouted = session
                .subscriptions
                .iter()
                .filter(|s| !session.is_attached() || split_shared_filter(&s.filter).is_some());
            unrouted
                .filter(|s| wanted(&s.filter) && !is_marker(&s.filter))
                .map(|s| (s.filter.clone(), session.node))
                .collect()
        })
    }

    fn group_members(&self, key: &str, limit: usize) -> Vec<(String, bool)> {
        let members = self.sessions().filters.groups.get(key).into_iter().flat_map(|all| &all.detached);
        let listed = members.filter_map(|member| self.listed_session_at(member.session()));
        listed.take(limit).map(|listed| (listed.session.id.to_string(), false)).collect()
    }

    fn end_offline_sessions(&mut self, ids: &[Arc<str>]) -> Vec<Arc<str>> {
        let ids: Vec<_> = ids.iter().filter(|id| self.find_listed_session(id).is_some()).cloned().collect();
        self.propose_for_each(&ids, || SessionUpdate::End);
        ids
    }

    pub(crate) fn propose_for_each(&mut self, ids: &[Arc<str>], change: impl Fn() -> SessionUpdate<'static>) {
        for some in ids.chunks(ENDS_A_PROPOSAL) {
            let mut requests = Vec::new();
            some.iter().for_each(|id| codec::put(&mut requests, &Request::Absent(id, change())));
            self.group.propose(ProposalOrigin::Replica, requests);
        }
    }

    fn withdraw_banned_wills(
        &mut self,
        id: Option<&str>,
        matches: impl Fn(&ClientIdentity<'_>) -> bool,
    ) -> Vec<mqtt::Message> {
        let with_will =
            |id: Arc<str>| Some((self.find_listed_session(&id)?.session.will.as_ref()?.message.0.clone(), id));
        let (wills, ids): (Vec<_>, Vec<_>) = self.banned_ids(id, matches).into_iter().filter_map(with_will).unzip();
        self.propose_for_each(&ids, || SessionUpdate::Will(None));
        wills
    }

    fn banned_ids(&self, id: Option<&str>, matches: impl Fn(&ClientIdentity<'_>) -> bool) -> Vec<Arc<str>> {
        let all = id.is_none().then(|| 0..self.sessions().table.pages.slot_end());
        let listed = all.into_iter().flatten().filter_map(|slot| self.listed_session_at(slot));
        let listed = listed.chain(id.and_then(|id| self.find_listed_session(id)));
        let banned = listed.filter(|listed| listed.facts.can_be_banned && matches(&listed.list_fields().identity));
        banned.map(|listed| listed.into_index_entry().0).collect()
    }

    fn propose_offline_change(&mut self, id: &str, change: Option<SessionUpdate<'_>>) -> bool {
        change.map(|change| self.propose(&Request::Absent(id, change))).is_some()
    }
}
