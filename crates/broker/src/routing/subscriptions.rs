//! The subscriptions of a shard's sessions: an index from filters to sessions and shared groups. Changes that other destinations
//! have to know go out as [`InterestChange`]s.

use std::collections::BTreeMap;
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use model::assignment::parse_marker;
use model::collections::shrink::Shrink;
use model::list_index::{BucketCounts, bucket_of};
use model::routing::groups::{Group, GroupRules, Groups, shared_key};
use model::routing::routes::{FilterId, GroupCount, Member, Set, Table, split_shared_filter};
use model::routing::subscription::{Subscription, Target};
use model::{Destination, Options};

use crate::clients::client::Client;
use crate::routing::assignments::{Assignments, Via};
use crate::routing::stream_reads::StreamReads;
use crate::sessions::handoff::holders::{ClientIdHash, HolderChange, SessionLifetime};
use crate::{Effects, InterestChange, Selection, Ticket};

/// The subscriptions of one shard.
pub struct Subscriptions {
    /// This shard as a routing destination.
    pub(crate) destination: Destination,
    /// See [`crate::ShardConfig::node_key`].
    pub(crate) node_key: u64,
    pub(crate) index: Table<Target>,
    pub(crate) groups: Groups,
    rules: GroupRules,
    /// The events and filters that observers want. They are looked up together with the subscriptions, so that the route
    /// caches of publishers include the result.
    selection: Selection,
    /// Incremented when group members, the group rules or the observers' selection change.
    groups_version: u64,
    /// Counts the QoS 1 and 2 subscriptions of persistent sessions, by [`Subscription::key`]. Other nodes keep messages for
    /// these subscriptions while this node is unreachable.
    persistent: HashMap<u64, u32, FixedState>,
    /// The plain filters with subscriptions that [the Raft log serves](Client::is_served_by_log), by filter id.
    served: HashMap<u32, ServedFilter, FixedState>,
    /// Exclusive subscriptions by filter and session slot, each with the ticket of its request. Two sessions may have the
    /// same filter until the later request is answered.
    exclusive: BTreeMap<(FilterId, u32), Ticket>,
    pub(crate) assignments: Assignments,
    pub(crate) streams: StreamReads,
    /// The numbers of all subscriptions.
    pub(crate) counts: BucketCounts,
    /// Number of shared subscriptions, which are included in `counts`.
    pub(crate) shared_count: u64,
    /// True if a filter was announced after the last SUBACK began to wait for route synchronization. Other shards and nodes
    /// may not know that filter yet, so the next SUBACK must wait even if it announces nothing.
    pub(crate) has_unawaited_routes: bool,
}

/// The subscriptions of one filter that get QoS 1 and 2 messages from the Raft log.
#[derive(Default)]
struct ServedFilter {
    count: u32,
    /// True if the filter has no other subscriptions, and was announced with [`InterestChange::AddQos0`].
    is_qos0_only: bool,
}

/// The result of [`Subscriptions::add`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AddOutcome {
    /// True if the session did not have this subscription before.
    pub(crate) is_new: bool,
    /// True if the subscription was announced to the other shards and nodes.
    pub(crate) is_announced: bool,
}

impl Subscriptions {
    /// Creates an empty index. `index_seed` is the hash seed for filters, and `group_seed` that for shared groups.
    pub(crate) fn new(
        destination: Destination,
        node_key: u64,
        index_seed: u64,
        group_seed: u64,
        rules: GroupRules,
    ) -> Subscriptions {
        Subscriptions {
            destination,
            node_key,
            index: Table::new(index_seed),
            groups: Groups::new(group_seed),
            rules,
            selection: Selection::default(),
            groups_version: 0,
            persistent: HashMap::with_hasher(FixedState::with_seed(0)),
            served: HashMap::with_hasher(FixedState::with_seed(0)),
            exclusive: BTreeMap::new(),
            assignments: Assignments::default(),
            streams: StreamReads::default(),
            counts: BucketCounts::default(),
            shared_count: 0,
            has_unawaited_routes: false,
        }
    }

    pub(crate) fn rules(&self) -> &GroupRules {
        &self.rules
    }

    pub(crate) fn set_rules(&mut self, rules: GroupRules) {
        self.rules = rules;
        // Invalidate cached targets, which hold the old dispatch strategies.
        self.groups_version += 1;
    }

    #[inline(always)]
    pub(crate) fn selection(&self) -> &Selection {
        &self.selection
    }

    pub(crate) fn set_selection(&mut self, selection: Selection) {
        self.selection = selection;
        self.groups_version += 1;
    }

    pub(crate) fn set_catalog(&mut self, catalog: Arc<streams::catalog::Catalog>) {
        self.streams.catalog = catalog;
        self.groups_version += 1;
    }

    /// A number that changes with every change of the index, the groups or the rules. Cached targets of another version are
    /// outdated.
    #[inline]
    pub(crate) fn version(&self) -> u64 {
        self.index.version() + self.groups_version
    }

    /// Adds a subscription to a session, or changes its options.
    pub(crate) fn add(
        &mut self,
        slot: u32,
        client: &mut Client,
        group: Option<&str>,
        filter: &str,
        options: Options,
        fx: &mut impl Effects,
    ) -> AddOutcome {
        let (subscription, added) = match group {
            None => self.add_plain(slot, client, filter, options, fx),
            Some(name) => self.add_member(slot, client, name, filter, options, fx),
        };
        self.counts.add(bucket_of(&client.id), added.is_new.into());
        client.verdicts.reads_all = false;
        let before = match &mut client.subscriptions {
            Some(subscriptions) => subscriptions.insert(subscription),
            none => {
                *none = Some(Set::One(subscription));
                client.announce_lifetime(fx);
                None
            }
        };
        if before != Some(subscription) {
            client.mark_resubscribed();
        }
        added
    }

    fn add_plain(
        &mut self,
        slot: u32,
        client: &Client,
        filter: &str,
        options: Options,
        fx: &mut impl Effects,
    ) -> (Subscription, AddOutcome) {
        let inserted = self.index.insert(filter, Target::new(slot, options.pack()));
        let before = inserted.replaced.map(|t| Subscription::new(inserted.id, None, t.options()));
        let subscription = Subscription::new(inserted.id, None, options);
        self.update_persistent_counts(client, before, Some(subscription), filter, fx);
        let is_new = inserted.replaced.is_none();
        let is_served = |own: &Subscription| i32::from(client.is_served_by_log(own));
        let served = is_served(&subscription) - before.as_ref().map_or(0, is_served);
        (subscription, AddOutcome { is_new, is_announced: self.announce_plain(inserted.id, is_new, served, fx) })
    }

    /// Tells the other destinations of a filter that has got its first plain subscriber, or has another demand now. `served`
    /// is the change in the number of its subscriptions that the Raft log serves. Returns true if it wants more messages.
    #[inline]
    fn announce_plain(&mut self, id: FilterId, is_new: bool, served: i32, fx: &mut impl Effects) -> bool {
        let is_first = is_new && self.index.members(id).iter().filter(|t| t.group().is_none()).take(2).count() == 1;
        let (was_qos0_only, is_qos0_only) =
            if served == 0 && self.served.is_empty() { (false, false) } else { self.count_served(id, served) };
        if (is_first || was_qos0_only != is_qos0_only)
            && let Some(filter) = self.index.filter_arc(id)
        {
            fx.interest_changed(if is_qos0_only {
                InterestChange::AddQos0(filter)
            } else {
                InterestChange::Add(filter)
            });
        }
        let wants_more = is_first || (was_qos0_only && !is_qos0_only);
        self.has_unawaited_routes |= wants_more;
        wants_more
    }

    /// Returns whether the Raft log served all subscriptions of a filter before this change, and whether it does now. A
    /// shared group counts as another subscription, because telling them apart would take a pass through all.
    fn count_served(&mut self, id: FilterId, change: i32) -> (bool, bool) {
        if change > 0 {
            self.served.entry(id.0).or_default();
        }
        let Some(filter) = self.served.get_mut(&id.0) else { return (false, false) };
        filter.count = filter.count.saturating_add_signed(change);
        let is = filter.count > 0 && filter.count as usize == self.index.members(id).len();
        let was = std::mem::replace(&mut filter.is_qos0_only, is);
        if filter.count == 0 {
            self.served.remove(&id.0);
        }
        (was, is)
    }

    /// Updates the routes of a replicated session after it has begun or ceased to rely on the Raft log alone.
    pub(crate) fn set_served_by_log(&mut self, client: &Client, is_served: bool, fx: &mut impl Effects) {
        for own in client.subscriptions().iter().filter(|own| own.group().is_none() && own.options().qos > 0) {
            self.announce_plain(own.filter, false, if is_served { 1 } else { -1 }, fx);
        }
    }

    fn add_member(
        &mut self,
        slot: u32,
        client: &Client,
        name: &str,
        filter: &str,
        options: Options,
        fx: &mut impl Effects,
    ) -> (Subscription, AddOutcome) {
        let number = self.groups.find(name, filter).unwrap_or_else(|| self.groups.create(name, filter));
        let id = self.index.insert(filter, Target::for_group(number)).id;
        let member = Target::new(slot, options.pack());
        let is_new = self.groups.group_mut(number).is_some_and(|group| client.join_group(group, member));
        let subscription = Subscription::new(id, Some(number), options);
        let before = client.subscriptions.as_ref().and_then(|own| own.find(subscription.key())).copied();
        if is_new {
            self.announce_members(number, fx);
            self.shared_count += 1;
        }
        let key = shared_key(name, filter);
        self.update_persistent_counts(client, before, Some(subscription), &key, fx);
        (subscription, AddOutcome { is_new, is_announced: is_new })
    }

    /// Ends the subscription with this key. Returns false if there is none.
    pub(crate) fn end_subscription(&mut self, slot: u32, client: &mut Client, key: u64, fx: &mut impl Effects) -> bool {
        let Some(subscriptions) = &mut client.subscriptions else { return false };
        let ended = match subscriptions.remove(key) {
            Ok(None) => return false,
            Ok(Some(ended)) => ended,
            Err(last) => {
                client.subscriptions = None;
                client.announce_lifetime(fx);
                last
            }
        };
        if ended.group().is_none() {
            client.mailbox.end_replays(self.index.filter(ended.filter));
        }
        client.mark_resubscribed();
        self.remove_from_index(slot, client, ended, fx);
        true
    }

    /// Removes a subscription from the index, after it was removed from its session.
    pub(crate) fn remove_from_index(&mut self, slot: u32, client: &Client, ended: Subscription, fx: &mut impl Effects) {
        self.counts.subtract(bucket_of(&client.id), 1);
        self.assignments.remove(slot, ended.key());
        let Some(number) = ended.group() else {
            let Some(filter) = self.index.filter_arc(ended.filter).cloned() else { return };
            self.release_exclusive(slot, ended.filter, fx);
            self.streams.cancel(slot, &filter, fx);
            self.streams.seeks.forget(slot, &filter);
            self.remove_plain(slot, ended.filter, &filter, -i32::from(client.is_served_by_log(&ended)), fx);
            self.update_persistent_counts(client, Some(ended), None, &filter, fx);
            return;
        };
        self.shared_count -= 1;
        let key = self.groups.group(number).map(Group::key).unwrap_or_default();
        self.update_persistent_counts(client, Some(ended), None, &key, fx);
        self.remove_member(slot, ended.filter, number, fx);
    }

    /// Adds a new subscription of a feature, such as a bridge. The subscription has no session, and is not counted.
    pub(crate) fn add_feature(&mut self, slot: u32, group: Option<&str>, filter: &str, fx: &mut impl Effects) {
        let target = Target::new(slot, Options { qos: 2, ..Options::default() }.pack());
        let Some(name) = group else {
            let id = self.index.insert(filter, target).id;
            self.announce_plain(id, true, 0, fx);
            return;
        };
        let number = self.groups.find(name, filter).unwrap_or_else(|| self.groups.create(name, filter));
        self.index.insert(filter, Target::for_group(number));
        if self.groups.group_mut(number).is_some_and(|group| group.insert(target, true)) {
            self.announce_members(number, fx);
        }
    }

    pub(crate) fn remove_feature(&mut self, slot: u32, group: Option<&str>, filter: &str, fx: &mut impl Effects) {
        let Some(id) = self.index.find(filter) else { return };
        match group.and_then(|name| self.groups.find(name, filter)) {
            Some(number) => self.remove_member(slot, id, number, fx),
            None => self.remove_plain(slot, id, &filter.into(), 0, fx),
        }
    }

    #[inline]
    /// Copies a plain subscription of a replicated session to its stand-in, so that the routes stay when the client leaves.
    pub(crate) fn add_stand_in(&mut self, slot: u32, own: Subscription, fx: &mut impl Effects) {
        let Some(filter) = self.index.filter_arc(own.filter).cloned() else { return };
        self.index.insert(filter, Target::new(slot, own.options().pack()));
        self.announce_plain(own.filter, true, i32::from(own.options().qos > 0), fx);
    }

    pub(crate) fn remove_stand_in(&mut self, slot: u32, own: Subscription, fx: &mut impl Effects) {
        let Some(filter) = self.index.filter_arc(own.filter).cloned() else { return };
        self.remove_plain(slot, own.filter, &filter, -i32::from(own.options().qos > 0), fx);
    }

    fn remove_plain(&mut self, slot: u32, id: FilterId, filter: &Arc<str>, served: i32, fx: &mut impl Effects) {
        self.index.remove(id, Target::key_of_session(slot));
        if self.index.members(id).iter().any(|t| t.group().is_none()) {
            self.announce_plain(id, false, served, fx);
            return;
        }
        if served != 0 {
            self.served.remove(&id.0);
        }
        fx.interest_changed(InterestChange::Remove(filter));
    }

    fn remove_member(&mut self, slot: u32, id: FilterId, number: u32, fx: &mut impl Effects) {
        if let Some(group) = self.groups.group_mut(number) {
            group.remove(slot);
            let is_empty = group.is_empty();
            self.announce_members(number, fx);
            if is_empty {
                self.index.remove(id, Target::key_of_group(number));
                self.groups.remove(number);
            }
        }
    }

    /// The marker of a subscription, if it is assigned.
    pub(crate) fn marker(&self, slot: u32, own: Subscription) -> Option<String> {
        Some(self.assignments.login(slot, own.key())?.marker(&self.filter_text(own)))
    }

    pub(crate) fn markers(&self, slot: u32, client: &Client) -> impl Iterator<Item = String> {
        self.assignments.of_session(slot).filter_map(move |(key, _)| self.marker(slot, client.subscription(key)?))
    }

    /// Restores an assignment. Returns false if the session lacks its subscription.
    pub(crate) fn restore_marker(&mut self, slot: u32, client: &Client, marker: &str) -> bool {
        let Some((login, text)) = parse_marker(marker) else { return false };
        let (group, filter) = split_shared_filter(text).map_or((None, text), |(group, filter)| (Some(group), filter));
        let key = self.subscription_key(group, filter).filter(|key| client.subscription(*key).is_some());
        key.inspect(|key| self.assignments.insert(slot, *key, login)).is_some()
    }

    /// True if an operator has assigned this plain filter to the session.
    pub(crate) fn is_filter_assigned(&self, slot: u32, filter: &str) -> bool {
        self.assignments.has_session(slot)
            && self.subscription_key(None, filter).is_some_and(|key| self.assignments.contains(slot, key))
    }

    /// True if an assigned subscription brings this topic to the client. All its matching shared subscriptions have to be
    /// assigned, or it could take the messages of another group.
    #[inline(never)]
    pub(crate) fn is_topic_assigned(&self, slot: u32, client: &Client, topic: &str, via: Via) -> bool {
        let brings = |own: &Subscription| {
            own.group().is_some() == (via == Via::Shared) && mqtt::topic::matches(self.index.filter(own.filter), topic)
        };
        self.assignments.of_session(slot).filter_map(|(key, _)| client.subscription(key)).any(|own| brings(&own))
            && (via == Via::Plain
                || client.subscriptions().iter().all(|own| !brings(own) || self.assignments.contains(slot, own.key())))
    }

    /// The key that a subscription has or would have; `None`: the filter has no subscribers here.
    pub(crate) fn subscription_key(&self, group: Option<&str>, filter: &str) -> Option<u64> {
        let number = match group {
            None => None,
            Some(name) => Some(self.groups.find(name, filter)?),
        };
        Some(Subscription::key_of(self.index.find(filter)?, number))
    }

    /// The filter of a subscription as it is announced to other nodes: with `$share/…` or `$queue/…` if it is shared.
    pub(crate) fn filter_text(&self, subscription: Subscription) -> String {
        match subscription.group().and_then(|number| self.groups.group(number)) {
            Some(group) => group.key(),
            None => self.index.filter(subscription.filter).to_owned(),
        }
    }

    /// Makes a connected client an ordinary local member of its shared groups, after its session has stopped being
    /// replicated.
    pub(crate) fn make_local_group_member(&mut self, slot: u32, client: &Client, fx: &mut impl Effects) {
        for own in client.subscriptions() {
            let Some(number) = own.group() else { continue };
            if let Some(group) = self.groups.group_mut(number) {
                group.remove(slot);
                group.insert(Target::new(slot, own.options().pack()), true);
            }
            self.announce_members(number, fx);
        }
    }

    /// Records that a member of these shared groups has connected or disconnected.
    pub(crate) fn set_connected(&mut self, slot: u32, groups: &[u32], is_connected: bool, fx: &mut impl Effects) {
        for number in groups {
            if let Some(group) = self.groups.group_mut(*number) {
                group.set_connected(slot, is_connected);
            }
            if self.rules.connected_first {
                self.announce_members(*number, fx);
            }
        }
    }

    /// Tells the other destinations how many members a group has here.
    fn announce_members(&mut self, number: u32, fx: &mut impl Effects) {
        self.groups_version += 1;
        if let Some(group) = self.groups.group(number) {
            let count = group.member_counts(self.rules.connected_first);
            fx.interest_changed(InterestChange::Members(&group.key(), count));
        }
    }

    /// Everything that was announced to other destinations: plain filters, and shared groups with their member counts.
    pub fn announced_interest(&self) -> (Vec<&str>, Vec<(String, GroupCount)>) {
        let has_plain = |targets: &[Target]| targets.iter().any(|t| t.group().is_none());
        let plain = self.index.iter().filter(|(_, _, targets)| has_plain(targets)).map(|(_, f, _)| f);
        let groups = self.groups.iter().map(|g| (g.key(), g.member_counts(self.rules.connected_first)));
        (plain.collect(), groups.collect())
    }

    /// The plain filters that were announced with [`InterestChange::AddQos0`].
    #[cfg(test)]
    pub(crate) fn qos0_only_filters(&self) -> Vec<&str> {
        let all = self.index.iter().filter(|(id, ..)| self.served.get(&id.0).is_some_and(|it| it.is_qos0_only));
        all.map(|(_, filter, _)| filter).collect()
    }

    /// Frees unused capacity after a load peak.
    pub(crate) fn shrink(&mut self) {
        self.persistent.shrink();
        self.served.shrink();
    }
}

/// Subscriptions of persistent sessions. Other nodes are told of them, and keep acknowledged messages for them while this
/// node is out of reach.
impl Subscriptions {
    /// Updates the counts when the session of a client becomes persistent, or stops being persistent.
    pub(crate) fn set_persistent(&mut self, client: &Client, is_persistent: bool, fx: &mut impl Effects) {
        for subscription in client.subscriptions() {
            if subscription.options().qos > 0 {
                let text = self.filter_text(*subscription);
                self.count_persistent(client, subscription.key(), &text, is_persistent, fx);
            }
        }
        if !is_persistent && client.subscriptions.is_some() {
            fx.holders_changed(HolderChange::Entry(ClientIdHash::from_client_id(&client.id).session_key(), None));
        }
    }

    /// True if a persistent session has this subscription with QoS 1 or 2.
    #[cfg(test)]
    pub(crate) fn is_persistent(&self, subscription: Subscription) -> bool {
        self.persistent.contains_key(&subscription.key())
    }

    /// Updates the persistent counts for a subscription that changes from `before` to `after`. `text` is from
    /// [`Subscriptions::filter_text`].
    fn update_persistent_counts(
        &mut self,
        client: &Client,
        before: Option<Subscription>,
        after: Option<Subscription>,
        text: &str,
        fx: &mut impl Effects,
    ) {
        let counts = |s: &Subscription| client.needs_persistent_route(s);
        let (before, after) = (before.filter(counts), after.filter(counts));
        if before.is_some() != after.is_some()
            && let Some(changed) = before.or(after)
        {
            self.count_persistent(client, changed.key(), text, after.is_some(), fx);
        }
    }

    fn count_persistent(&mut self, client: &Client, key: u64, text: &str, is_added: bool, fx: &mut impl Effects) {
        let held = ClientIdHash::from_client_id(&client.id).subscription_key(text);
        fx.holders_changed(HolderChange::Entry(held, is_added.then(SessionLifetime::default)));
        let count = self.persistent.entry(key).or_default();
        let before = *count;
        *count = if is_added { before + 1 } else { before.saturating_sub(1) };
        let after = *count;
        if after == 0 {
            self.persistent.remove(&key);
        }
        if (before == 0) != (after == 0) {
            fx.interest_changed(InterestChange::Persistent(text, is_added));
        }
    }
}

/// Filters that a session has exclusively (`$exclusive/…`).
impl Subscriptions {
    /// True if any session here has a filter exclusively.
    pub(crate) fn has_exclusive(&self) -> bool {
        !self.exclusive.is_empty()
    }

    /// True if the session has the filter exclusively.
    pub(crate) fn is_exclusive(&self, slot: u32, filter: FilterId) -> bool {
        self.exclusive.contains_key(&(filter, slot))
    }

    /// Marks a subscribed filter as exclusive to the session. `ticket` identifies the request for the filter.
    pub(crate) fn mark_exclusive(&mut self, slot: u32, filter: &str, ticket: Ticket) {
        if let Some(id) = self.index.find(filter) {
            self.exclusive.insert((id, slot), ticket);
        }
    }

    /// Releases a filter in the cluster if the session has it exclusively.
    pub(crate) fn release_exclusive(&mut self, slot: u32, filter: FilterId, fx: &mut impl Effects) {
        if let Some(ticket) = self.exclusive.remove(&(filter, slot)) {
            fx.release_exclusive(self.index.filter(filter), ticket);
        }
    }

    /// Revokes the exclusive filter that was granted with this ticket, because a client of another node has it. Returns the
    /// slot of the local session that had it, and the key of its subscription.
    pub(crate) fn revoke_exclusive(&mut self, filter: &str, ticket: Ticket) -> Option<(u32, u64)> {
        let id = self.index.find(filter)?;
        let mut sessions = self.exclusive.range((id, 0)..=(id, u32::MAX));
        let (_, slot) = *sessions.find(|(_, of)| **of == ticket)?.0;
        self.exclusive.remove(&(id, slot));
        Some((slot, Subscription::key_of(id, None)))
    }

    /// The filters that sessions have exclusively, with their slots.
    pub(crate) fn exclusive_filters(&self) -> impl Iterator<Item = (&str, u32)> {
        self.exclusive.keys().map(|(id, slot)| (self.index.filter(*id), *slot))
    }
}
