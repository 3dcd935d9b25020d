//! The index of the subscriptions of replicated sessions, and the routes to the Raft log that follow from it.
//!
//! A delivery with QoS 1 or 2 goes through the Raft log. A delivery with QoS 0 does so only if the client is offline, has just
//! resumed, or the subscription is shared. Otherwise the shard of the connection delivers it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use model::assignment::is_marker;
use model::collections::slots::Slots;
use model::routing::routes::{GroupCount, Table, split_shared_filter};
use model::routing::subscription::Target;
use model::{Options, SessionGroup};
use serde::{Deserialize, Serialize};

use crate::request::Subscription;
use crate::session::Session;
use crate::shortage::admission::filter_weight;

/// The messages that the subscribers of a filter need in the Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Demand {
    /// Only those of QoS 1 and 2.
    Acknowledged,
    All,
}

/// A change of the routes to the Raft log.
#[derive(Clone, Debug)]
pub(crate) enum RouteChange {
    Plain { filter: Arc<str>, was: Option<Demand>, is: Option<Demand> },
    Shared { key: Arc<str>, count: GroupCount },
}

/// The members of a shared group, each list sorted by slot.
#[derive(Default)]
pub(crate) struct GroupMembers {
    attached: Vec<Target>,
    pub detached: Vec<Target>,
}

impl GroupMembers {
    /// Returns the member with index `n` modulo the member count. Connected members come first.
    pub fn nth(&self, n: u64) -> Target {
        debug_assert!(self.count().members > 0, "a shared group without members is not in the index");
        let n = (n % u64::from(self.count().members)) as usize;
        self.attached.get(n).copied().unwrap_or_else(|| self.detached[n - self.attached.len()])
    }

    /// Returns the connected member with index `n` modulo their count, or any member if none is connected.
    pub fn nth_connected(&self, n: u64) -> Target {
        self.nth(n.checked_rem(self.attached.len() as u64).unwrap_or(n))
    }

    /// Iterates once over all connected members, starting at index `n` and wrapping around.
    pub fn connected_from(&self, n: u32) -> impl Iterator<Item = Target> {
        let (earlier, later) = self.attached.split_at(n as usize % self.attached.len().max(1));
        later.iter().chain(earlier).copied()
    }

    pub fn count(&self) -> GroupCount {
        let online = self.attached.len() as u32;
        GroupCount { members: online + self.detached.len() as u32, online }
    }
}

/// Counts of a filter's subscriptions: those that need QoS 1 and 2 messages in the Raft log, those that need all messages
/// there, and those whose client is connected.
#[derive(Clone, Copy, Default)]
struct SubscriptionCounts {
    acknowledged: u32,
    all: u32,
    attached: u32,
}

impl SubscriptionCounts {
    fn demand(self) -> Option<Demand> {
        if self.all > 0 { Some(Demand::All) } else { (self.acknowledged > 0).then_some(Demand::Acknowledged) }
    }
}

/// The properties of a session on which its routes depend.
#[derive(Clone, Copy)]
pub(crate) struct Subscriber {
    slot: u32,
    is_attached: bool,
    queues_qos0: bool,
    upgrades_qos: bool,
}

impl Subscriber {
    pub fn from_session(slot: u32, session: &Session) -> Subscriber {
        let (is_attached, rules) = (session.is_attached(), session.rules);
        let queues_qos0 = rules.keeps_qos0 && (!is_attached || session.qos0_since().is_some());
        Subscriber { slot, is_attached, queues_qos0, upgrades_qos: rules.upgrades_qos }
    }

    fn subscription_counts(self, options: u32) -> SubscriptionCounts {
        let is_acknowledged = Options::unpack(options).qos > 0;
        let all = self.queues_qos0 || (self.upgrades_qos && is_acknowledged);
        SubscriptionCounts {
            acknowledged: u32::from(is_acknowledged || self.upgrades_qos),
            all: u32::from(all),
            attached: self.is_attached.into(),
        }
    }
}

/// A subscription, and the session that has it.
pub(crate) type SessionSubscription<'a> = Option<(Subscriber, &'a Subscription)>;

#[derive(Default)]
pub(crate) struct SubscriptionIndex {
    pub plain: Table<Target>,
    /// The subscription counts of each plain filter, by filter id.
    demands: Slots<SubscriptionCounts>,
    /// The number of plain filters to which at least one connected client subscribes.
    attached: usize,
    /// The members of each shared group, by `$share/<group>/<filter>` or `$queue/<filter>`.
    pub groups: BTreeMap<Arc<str>, GroupMembers>,
    /// The non-zero admission weights of plain filters. `has_told_weights` is true if the shards know the current values.
    pub weights: BTreeMap<Arc<str>, u32>,
    pub has_told_weights: bool,
    /// Route changes that the shards have not got yet. `None` means that the shards need all routes again.
    pub changes: Option<VecDeque<RouteChange>>,
    /// The route changes of this turn, while the replica has guests.
    pub guest_changes: Option<Vec<RouteChange>>,
}

impl SubscriptionIndex {
    pub fn new(seed: u64) -> SubscriptionIndex {
        SubscriptionIndex { plain: Table::new(seed), ..Default::default() }
    }

    /// Collects the plain subscriptions that match a topic, and returns the number of matching filters. If a session has
    /// several such subscriptions, their order does not depend on the history of the index.
    pub fn matches(&self, topic: &str, into: &mut Vec<Target>) -> usize {
        let mut filters = 0;
        self.plain.matches(topic, |_, targets| {
            into.extend_from_slice(targets);
            filters += 1;
        });
        if filters > 1 {
            into.sort_unstable_by_key(|target| target.options().pack());
        }
        filters
    }

    /// The number of plain subscriptions to a topic.
    pub fn count_matches(&self, topic: &str) -> usize {
        let mut count = 0;
        self.plain.matches(topic, |_, targets| count += targets.len());
        count
    }

    /// The number of filters that only offline replicated sessions subscribe to, so that no shard has a route for them.
    pub fn unrouted_filter_count(&self) -> usize {
        self.plain.len() - self.attached + self.groups.len()
    }

    /// Replaces `filter` by the index's copy of the same text, so that many sessions share one string.
    pub fn intern(&self, filter: &mut Arc<str>) {
        if let Some(known) = self.plain.find(filter).and_then(|id| self.plain.filter_arc(id)) {
            *filter = Arc::clone(known);
        }
    }

    /// Updates the index after a subscription has begun, ended or changed, or its session has changed.
    pub fn update_subscription(
        &mut self,
        group: SessionGroup,
        was: SessionSubscription<'_>,
        is: SessionSubscription<'_>,
    ) {
        let Some((Subscriber { slot, .. }, Subscription { filter, .. })) = is.or(was) else { return };
        if is_marker(filter) {
            return;
        }
        let route = match split_shared_filter(filter) {
            Some(_) => Some(self.change_member(slot, filter, is)),
            None => self.change_plain(group, slot, filter, was, is),
        };
        if let Some(changes) = &mut self.guest_changes {
            changes.extend(route.clone());
        }
        if let Some(changes) = &mut self.changes {
            changes.extend(route);
        }
    }

    fn change_plain(
        &mut self,
        group: SessionGroup,
        slot: u32,
        filter: &Arc<str>,
        was: SessionSubscription<'_>,
        is: SessionSubscription<'_>,
    ) -> Option<RouteChange> {
        let change = i64::from(is.is_some()) - i64::from(was.is_some());
        let id = match is {
            Some((_, new)) => self.plain.insert(Arc::clone(filter), Target::new(slot, new.options)).id,
            None => {
                let id = self.plain.find(filter)?;
                self.plain.remove(id, Target::key_of_session(slot))?;
                id
            }
        };
        if !self.demands.contains(id.0 as usize) {
            self.demands.replace(id.0 as usize, SubscriptionCounts::default());
        }
        let [less, more] =
            [was, is].map(|side| side.map(|(by, s)| by.subscription_counts(s.options)).unwrap_or_default());
        let demand = &mut self.demands[id.0 as usize];
        let was = demand.demand();
        demand.acknowledged = demand.acknowledged + more.acknowledged - less.acknowledged;
        self.attached -= usize::from(demand.attached > 0);
        demand.attached = demand.attached + more.attached - less.attached;
        self.attached += usize::from(demand.attached > 0);
        demand.all = demand.all + more.all - less.all;
        let is = demand.demand();
        let count = self.plain.members(id).len() as u64;
        if count == 0 {
            debug_assert!(is.is_none() && demand.attached == 0, "a filter without subscriptions has no route");
            self.demands.remove(id.0 as usize);
        }
        let weight = filter_weight(filter, count, group);
        if change != 0 && weight != filter_weight(filter, count.saturating_add_signed(-change), group) {
            self.weights.remove(filter);
            self.weights.extend((weight > 0).then(|| (Arc::clone(filter), weight)));
            self.has_told_weights = false;
        }
        (is != was).then(|| RouteChange::Plain { filter: Arc::clone(filter), was, is })
    }

    fn change_member(&mut self, slot: u32, key: &Arc<str>, is: SessionSubscription<'_>) -> RouteChange {
        let members = self.groups.entry(Arc::clone(key)).or_default();
        for (list, is_attached) in [(&mut members.attached, true), (&mut members.detached, false)] {
            let at = list.partition_point(|member| member.session() < slot);
            let old = usize::from(list.get(at).is_some_and(|member| member.is_session(slot)));
            let new = is.filter(|(by, _)| by.is_attached == is_attached);
            list.splice(at..at + old, new.map(|(_, new)| Target::new(slot, new.options)));
        }
        let count = members.count();
        if count.members == 0 {
            self.groups.remove(key);
        }
        RouteChange::Shared { key: Arc::clone(key), count }
    }

    /// Lists all routes. Shared groups and filters with `$` come first, as incomplete routes serve them worst.
    pub fn all_routes(&self) -> VecDeque<RouteChange> {
        let groups =
            self.groups.iter().map(|(key, of)| RouteChange::Shared { key: Arc::clone(key), count: of.count() });
        let mut all: VecDeque<RouteChange> = groups.collect();
        for (id, text, _) in self.plain.iter() {
            let Some(filter) = self.plain.filter_arc(id).cloned() else { continue };
            let route = RouteChange::Plain { filter, was: None, is: self.demands[id.0 as usize].demand() };
            if text.starts_with('$') && !mqtt::tenant::is_reserved(text) {
                all.push_front(route)
            } else {
                all.push_back(route)
            }
        }
        all
    }
}
