//! Delivers shared group messages from the Raft log to members that have no replicated session
//! (decisions/replication.md#shared-groups-are-work-queues), and moves them to members in other session groups (decisions/replication.md#relay-queues).

use std::sync::Arc;

use config::SharedStrategy;
use model::routing::frame::HOPS_MAX;
use model::routing::groups::{GroupTargets, PassStep};
use model::routing::routes::split_shared_filter;
use model::routing::subscription::Target;
use model::timing::shard::{OFFER_GAP_MS, WORK_WAIT_MS};
use model::{Destination, DropReason};
use mqtt::Now;
use replica::notice::FetchPurpose;
use replica::queues::item::Delivery;
use replica::relays::formats::RelayRequest;
use replica::request::{Extension, Request, SessionUpdate};
use replica::{LogPosition, SessionGroup};

use crate::clients::client::State;
use crate::clients::mailbox::QueuedMessage;
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::quorum::relay_state::ShardRelays;
use crate::shard::deliver::delivery_qos;
use crate::{Directory, Effects, Event, OwnedProfile, Pressure, Quorum, Shard};

impl Shard {
    pub(super) fn run_read_task(
        &mut self,
        group: SessionGroup,
        task: FetchPurpose<OwnedProfile>,
        next: Delivery,
        fx: &mut impl Effects,
    ) {
        let affinity = next.item.affinity;
        let next = if task.is_for_observers() { next } else { next.with_gap_told() };
        let Some(queued) = QueuedMessage::from_delivery(next) else {
            let count = usize::from(!task.is_for_observers());
            return self.reporter().record_group_drops("", count, DropReason::Damaged, fx);
        };
        match task {
            FetchPurpose::Orphan { key, hops } => self.redispatch_to_group(&key, &queued.message, hops, fx),
            FetchPurpose::Yielded(key) => match self.subscriptions.least_loaded_member(&key, &self.clients) {
                // The replicated member for which this message was meant has not checked it, so the same step is repeated.
                Some((member, _)) if self.acl().denies_member(member, &queued.message.view(), fx) => {
                    let step = PassStep::from_affinity(affinity).unwrap_or_default();
                    self.pass_on_denied(Some(member.session()), &queued, step, fx);
                }
                Some((member, _)) => {
                    let (view, mut options) = (queued.message.view(), member.options());
                    options.qos = delivery_qos(options.qos, view.qos, &self.clients[member.session()].zone);
                    options.retain_as_published &= view.retain;
                    self.stats.messages_delivered += 1;
                    self.enqueue_held_message(
                        member.session(),
                        QueuedMessage::new(queued.message, options, queued.group),
                        fx,
                    );
                }
                None => self.redispatch_to_group(&key, &queued.message, HOPS_MAX, fx),
            },
            FetchPurpose::Dropped(client, reason) => {
                fx.report_event(Event::DroppedOnDisk { client: client.view(), message: &queued.message.view(), reason })
            }
            FetchPurpose::Traced(step) => {
                fx.report_event(Event::QueueStep { message: &queued.message.view(), step: &step })
            }
            FetchPurpose::Denied(step) => self.pass_on_denied(None, &queued, step, fx),
            FetchPurpose::Stray => _ = self.return_message_to_group(&queued, fx),
            FetchPurpose::Left(id) => {
                if let Some(key) = self.subscriptions.group_key(&queued, fx) {
                    self.sessions.outbox.push_request(group, &Request::Absent(&id, SessionUpdate::Unsubscribe(&key)));
                }
            }
        }
    }
}

impl Quorum<'_> {
    /// The session group of an idle replicated member on this shard: it has capacity, and no message is queued for it.
    fn group_of_idle_member(&mut self, members: &GroupTargets, key: &Arc<str>, now: Now) -> Option<SessionGroup> {
        let groups = &self.subscriptions.groups;
        let slots = groups.group(groups.find(&members.name, &members.filter)?)?.replicated();
        let (earlier, later) = slots.split_at(self.rng.below(slots.len().max(1) as u64) as usize);
        later.iter().chain(earlier).find_map(|slot| {
            let (group, client) = (self.outbox.attachment_mut(*slot)?.group, &self.clients[*slot]);
            let offered = self.relays.offered_work.get(&(group, Arc::clone(key)));
            let has_work =
                offered.is_some_and(|(_, last)| now.since(*last) < OFFER_GAP_MS) || !client.mailbox.is_empty();
            let has_capacity =
                matches!(&client.state, State::Connected { session, .. } if session.has_inflight_capacity());
            (has_capacity && !has_work && self.outbox[group].is_ready()).then_some(group)
        })
    }

    /// Handles the notice that a session group has messages in the work queue of a shared group.
    pub(super) fn on_work_offered(
        &mut self,
        source: SessionGroup,
        key: &Arc<str>,
        is_in_charge: bool,
        now: Now,
        fx: &impl Effects,
    ) {
        self.outbox.request_group_messages(source, key, self.clients, self.subscriptions, fx);
        let has_waited = source.is_subgroup() && self.relays.record_work_offer(source, key, now);
        let members = (is_in_charge || has_waited).then(|| self.subscriptions.group_targets_by_key(key, fx.interest()));
        let Some(members) = members.flatten() else { return };
        let own = members.candidates.iter().find(|it| it.destination == Destination::log(source)).map(|it| it.count);
        let to = if members.candidates.is_empty() {
            if is_in_charge && (!source.is_subgroup() || fx.interest().knowledge().incomplete().is_empty()) {
                self.outbox.push_extension(source, &Extension::Abandon(key));
            }
            None
        } else if own.is_some_and(|count| count.online > 0) {
            let keeps_order = matches!(
                members.strategy,
                SharedStrategy::HashClientId | SharedStrategy::HashTopic | SharedStrategy::Sticky
            );
            (has_waited && !keeps_order).then(|| self.group_of_idle_member(&members, key, now)).flatten()
        } else {
            // Move messages to offline members only if their present session group has no members at all.
            let (token, is_memberless) = (self.rng.next_u64(), own.is_none());
            let is_better = |to: &SessionGroup| {
                let is_online =
                    members.candidates.iter().any(|it| it.destination == Destination::log(*to) && it.count.online > 0);
                is_in_charge && source.is_subgroup() && self.outbox[*to].is_ready() && (is_online || is_memberless)
            };
            self.outbox.choose_session_group(&members, token).filter(is_better)
        };
        if let Some(to) = to {
            self.outbox.push_relay_request(source, RelayRequest::Move { key, to });
        }
    }
}

impl ShardRelays {
    /// Returns true if the queue has had messages for a while.
    fn record_work_offer(&mut self, source: SessionGroup, key: &Arc<str>, now: Now) -> bool {
        if now.since(self.offers_pruned_at) >= WORK_WAIT_MS {
            self.offered_work.retain(|_, (_, last)| now.since(*last) < OFFER_GAP_MS);
            self.offers_pruned_at = now;
        }
        let (first, last) = self.offered_work.entry((source, Arc::clone(key))).or_insert((now, now));
        if now.since(std::mem::replace(last, now)) >= OFFER_GAP_MS {
            *first = now;
        }
        now.since(*first) >= WORK_WAIT_MS
    }
}

impl RaftOutbox {
    /// Requests messages from a shared group's queue in the Raft log, if a member without a replicated session has an empty
    /// mailbox.
    fn request_group_messages(
        &mut self,
        group: SessionGroup,
        key: &str,
        clients: &Directory,
        subscriptions: &Subscriptions,
        fx: &impl Effects,
    ) {
        let last = self[group].last_yield;
        let has_work = self[group].reads.tasks.iter().any(|(task, _)| !task.is_for_observers());
        let is_idle = !has_work
            && (self.is_being_filled(group, last)
                || self.is_committed(LogPosition { groups: group.into(), batch: last }));
        if is_idle
            && !subscriptions.streams.catalog.needs_persistent_workers(key)
            && fx.pressure() == Pressure::None
            && matches!(subscriptions.least_loaded_member(key, clients), Some((.., 0)))
        {
            self.push_extension(group, &Extension::Yield(key, subscriptions.destination.number()));
            self[group].last_yield = self.next_batch();
        }
    }
}

impl Subscriptions {
    /// Returns the connected local member of a shared group that has the fewest queued messages, and their number.
    fn least_loaded_member(&self, key: &str, clients: &Directory) -> Option<(Target, usize)> {
        let group = split_shared_filter(key).and_then(|(name, filter)| self.groups.find(name, filter))?;
        let members = self.groups.group(group)?.connected().iter();
        members.map(|member| (*member, clients[member.session()].mailbox.len())).min_by_key(|(_, waiting)| *waiting)
    }
}
