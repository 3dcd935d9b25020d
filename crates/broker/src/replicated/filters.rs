//! The index of the subscriptions of replicated sessions, and the routes to the Raft log that follow from it.
//!
//! A delivery with QoS 1 or 2 goes through the Raft log. One with QoS 0 does so only if the client is away or the subscription is shared:
//! otherwise the shard of the connection makes it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::admission::weight_of;
use super::request::Subscription;
use super::session::Session;
use crate::Options;
use crate::routes::{Destination, GroupCount, Table, shared};
use crate::slots::Slots;
use crate::subscription::Target;

/// A change of the routes to the Raft log.
#[derive(Debug)]
pub(super) enum Route {
    Plain { filter: Arc<str>, was: Option<Destination>, is: Option<Destination> },
    Shared { key: Arc<str>, count: GroupCount },
}

/// The members of a shared group, each list sorted by slot.
#[derive(Default)]
pub(super) struct Members {
    attached: Vec<Target>,
    pub detached: Vec<Target>,
}

impl Members {
    /// Counts through the members, the connected ones first.
    pub fn nth(&self, n: u64) -> Target {
        let n = (n % u64::from(self.count().members)) as usize;
        self.attached.get(n).copied().unwrap_or_else(|| self.detached[n - self.attached.len()])
    }

    /// The same among the connected ones, if there are any.
    pub fn nth_connected(&self, n: u64) -> Target {
        self.nth(n.checked_rem(self.attached.len() as u64).unwrap_or(n))
    }

    /// The connected members in a circle, from the n-th on.
    pub fn connected_from(&self, n: u32) -> impl Iterator<Item = Target> {
        let (earlier, later) = self.attached.split_at(n as usize % self.attached.len().max(1));
        later.iter().chain(earlier).copied()
    }

    pub fn count(&self) -> GroupCount {
        let online = self.attached.len() as u32;
        GroupCount { members: online + self.detached.len() as u32, online }
    }
}

/// The numbers of a filter's subscriptions that need messages of QoS 1 and 2 in the Raft log, and that need all; and those with a
/// connection.
#[derive(Clone, Copy, Default)]
struct Demand {
    acknowledged: u32,
    all: u32,
    attached: u32,
}

impl Demand {
    fn destination(self) -> Option<Destination> {
        if self.all > 0 {
            Some(Destination::LOG)
        } else {
            (self.acknowledged > 0).then_some(Destination::LOG_ACKNOWLEDGED)
        }
    }
}

/// The facts of a session on which its routes depend.
#[derive(Clone, Copy)]
pub(super) struct Subscriber {
    slot: u32,
    is_attached: bool,
    keeps_qos0: bool,
    upgrades_qos: bool,
}

impl Subscriber {
    pub fn of(slot: u32, session: &Session) -> Subscriber {
        let (keeps_qos0, upgrades_qos) = (session.rules.keeps_qos0, session.rules.upgrades_qos);
        Subscriber { slot, is_attached: session.is_attached(), keeps_qos0, upgrades_qos }
    }

    fn demand(self, options: u32) -> Demand {
        let is_acknowledged = Options::unpack(options).qos > 0;
        let all = (self.keeps_qos0 && !self.is_attached) || (self.upgrades_qos && is_acknowledged);
        Demand {
            acknowledged: u32::from(is_acknowledged || self.upgrades_qos),
            all: u32::from(all),
            attached: self.is_attached.into(),
        }
    }
}

/// A subscription, and the session that has it.
pub(super) type Subscribed<'a> = Option<(Subscriber, &'a Subscription)>;

pub(super) struct Filters {
    pub plain: Table<Target>,
    /// By the id of the filter.
    demands: Slots<Demand>,
    /// The number of plain filters that a connection has.
    attached: usize,
    /// By `$share/<group>/<filter>` or `$queue/<filter>`.
    pub groups: BTreeMap<Arc<str>, Members>,
    /// The plain filters that have a weight, each with that, and whether the shards know that.
    pub weights: BTreeMap<Arc<str>, u32>,
    pub has_told_weights: bool,
    /// Changes that the shards do not know. `None`: they need all routes anew.
    pub changes: Option<VecDeque<Route>>,
}

impl Filters {
    pub fn new(seed: u64) -> Filters {
        Filters {
            plain: Table::new(seed),
            demands: Slots::default(),
            attached: 0,
            groups: BTreeMap::new(),
            weights: BTreeMap::new(),
            has_told_weights: false,
            changes: None,
        }
    }

    /// The plain subscriptions to a topic. If a session has several, their order does not depend on the history of the index.
    /// Returns the number of their filters.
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
    pub fn count(&self, topic: &str) -> usize {
        let mut count = 0;
        self.plain.matches(topic, |_, targets| count += targets.len());
        count
    }

    /// The number of filters for which no shard has a route.
    pub fn unrouted(&self) -> usize {
        self.plain.len() - self.attached + self.groups.len()
    }

    /// The copy of a filter's text that the index has, so that many sessions share it.
    pub fn intern(&self, filter: &mut Arc<str>) {
        if let Some(known) = self.plain.find(filter).and_then(|id| self.plain.shared_filter(id)) {
            *filter = Arc::clone(known);
        }
    }

    /// A subscription has begun, ended or changed, or its session has changed.
    pub fn change(&mut self, was: Subscribed<'_>, is: Subscribed<'_>) {
        let Some((Subscriber { slot, .. }, Subscription { filter, .. })) = is.or(was) else { return };

        let route = match shared(filter) {
            Some(_) => Some(self.change_member(slot, filter, is)),
            None => self.change_plain(slot, filter, was, is),
        };
        if let Some(changes) = &mut self.changes {
            changes.extend(route);
        }
    }

    fn change_plain(
        &mut self,
        slot: u32,
        filter: &Arc<str>,
        was: Subscribed<'_>,
        is: Subscribed<'_>,
    ) -> Option<Route> {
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
            self.demands.replace(id.0 as usize, Demand::default());
        }
        let [less, more] = [was, is].map(|side| side.map(|(by, s)| by.demand(s.options)).unwrap_or_default());
        let demand = &mut self.demands[id.0 as usize];
        let was = demand.destination();
        demand.acknowledged = demand.acknowledged + more.acknowledged - less.acknowledged;
        self.attached -= usize::from(demand.attached > 0);
        demand.attached = demand.attached + more.attached - less.attached;
        self.attached += usize::from(demand.attached > 0);
        demand.all = demand.all + more.all - less.all;
        let is = demand.destination();
        let count = self.plain.members(id).len() as u64;
        if count == 0 {
            self.demands.remove(id.0 as usize);
        }
        let weight = weight_of(filter, count);
        if change != 0 && weight != weight_of(filter, count.saturating_add_signed(-change)) {
            self.weights.remove(filter);
            self.weights.extend((weight > 0).then(|| (Arc::clone(filter), weight)));
            self.has_told_weights = false;
        }
        (is != was).then(|| Route::Plain { filter: Arc::clone(filter), was, is })
    }

    fn change_member(&mut self, slot: u32, key: &Arc<str>, is: Subscribed<'_>) -> Route {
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
        Route::Shared { key: Arc::clone(key), count }
    }

    /// Queues all routes. The first are those for which `#` cannot stand in.
    pub fn announce_all(&mut self) {
        let groups =
            self.groups.iter().map(|(key, of)| Route::Shared { key: Arc::clone(key), count: of.count() });
        let mut all: VecDeque<Route> = groups.collect();
        for (id, text, _) in self.plain.iter() {
            let Some(filter) = self.plain.shared_filter(id).cloned() else { continue };
            let route = Route::Plain { filter, was: None, is: self.demands[id.0 as usize].destination() };
            if text.starts_with('$') { all.push_front(route) } else { all.push_back(route) }
        }
        self.changes = Some(all);
    }
}
