//! Passes each notice of the replica to the step of the shard that handles it.

use std::collections::BTreeSet;

use model::routing::groups::Rng;
use model::{ConnectionEndCause, DropReason, Options};
use mqtt::{Now, Properties, Reason};
use replica::division::DivisionAck;
use replica::notice::{AttachAnswer, CountedSessionEvent, Notice, OF_RUNNING_NODES, ResyncedSession, SessionEvent};
use replica::queues::queue::packet_id;
use replica::request::{self, ConnAddress, SessionUpdate};
use replica::{Notices, SessionGroup, SessionGroups};

use crate::clients::client::State;
use crate::sessions::quorum::attachment::{Attachment, UnopenedSession};
use crate::sessions::quorum::hold_state::MarkedBy;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::{Directory, Effects, Event, OwnedProfile, Profile, Shard, SubscribeDetails};

impl Shard {
    pub fn handle_notices(&mut self, notices: Notices, now: Now, fx: &mut impl Effects) {
        let group = notices.group();
        if group.is_subgroup() {
            self.end_undivided(now, fx);
            self.sessions.outbox[group].end_inheritance();
        }
        for notice in notices.list {
            match notice {
                Notice::Dividing => self.sessions.outbox.on_dividing(now, &mut self.clients, &mut self.rng, fx),
                Notice::Divided => {
                    self.end_undivided(now, fx);
                    self.sessions.outbox.undivided.acknowledge(DivisionAck::Divided);
                }
                Notice::Undivided => self.on_undivided(now, fx),
                _ if self.sessions.outbox.has_undivided_ended && !group.is_subgroup() => {}
                notice => self.receive_notice(group, notice, now, fx),
            }
        }
        self.feed_touched_mailboxes(fx);
        self.sessions.outbox.answer_pings(now, &mut self.clients, fx);
        self.advance_relays(now, fx);
        self.sessions.outbox.end_second_commits();
        self.sessions.outbox.remove_ended_will_copies(false);
    }

    #[inline(always)]
    fn receive_notice(&mut self, group: SessionGroup, notice: Notice, now: Now, fx: &mut impl Effects) {
        match notice {
            Notice::Confirmed(batch) => {
                self.sessions.outbox.mark_confirmed(group, batch);
                while let Some(wait) = self.sessions.outbox[group].waits.pop_front_if(|wait| wait.batch <= batch) {
                    self.finish_committed_wait(group, wait, now, fx);
                }
            }
            Notice::Routed(batch) => {
                self.sessions.outbox[group].unapplied_weight = 0;
                self.sessions.outbox[group].reserved_until.take_if(|until| *until <= batch);
                while let Some(wait) = self.sessions.outbox[group].unrouted.pop_front_if(|wait| wait.batch <= batch) {
                    self.finish_routed_wait(group, wait, now, fx);
                }
            }
            Notice::Reset => {
                let outbox = &mut self.sessions.outbox;
                outbox.resolve(group.into()).iter().for_each(|heir| outbox[heir].disturbed_at = now);
                self.resync_with_replica(group, Vec::new(), now, fx)
            }
            Notice::Resync(held) => self.resync_with_replica(group, held, now, fx),
            Notice::Answer(ConnAddress { slot, serial, .. }, AttachAnswer::Attached(attached)) => {
                self.sessions
                    .outbox
                    .unopened
                    .insert(serial, UnopenedSession { group, slot, attached, items: Vec::new() });
            }
            Notice::Answer(to, answer) => self.on_attach_answer(group, to.slot, to.serial, answer, now, fx),
            Notice::Owner(serial, facts) => self.receive_owner_from_replica(serial, &facts, now, fx),
            Notice::Inherits(to) => self.clients.raise_mailbox_limit(to.slot),
            Notice::Deliver(to, item) => self.deliver_from_raft_log(to.slot, to.serial, item, fx),
            Notice::Displaced(to, cause) => self.close_displaced(to, cause, now, fx),
            Notice::ReplayedWill(will) => self.retain_replayed_will(&will, fx),
            Notice::Will(mut will) => {
                if will.is_in_charge && group.is_subgroup() {
                    self.sessions.outbox.paths.record_relays(group, SessionGroups::SUBGROUPS);
                }
                self.close_if_will_is_late(&will, now, fx);
                self.source.will_of = will.owner.take().map(|client| (*client).into());
                self.deliver_will(*will, now, fx);
                self.source.will_of = None;
            }
            // A start replays old entries, and the tombstone of such a message may be gone.
            Notice::Retain(message, stamp) => {
                if self.settings.retains && fx.epoch().0 < stamp.unix_millis() + cluster::maps::TOMBSTONE_KEEP {
                    fx.retained_by_peer(&message, stamp);
                }
            }
            Notice::QueuedWill(to, client, end) => {
                self.sessions.outbox.record_queued_will(to, client, end, &mut self.clients)
            }
            Notice::Event(client, event) => report_replicated_event(OwnedProfile::from(*client).view(), &event, fx),
            Notice::Backlog(to, backlog) => self.sessions.outbox.update_backlog(to.slot, to.serial, backlog),
            Notice::Moved(to, end) => self.sessions.outbox.record_inflight_moved(to.slot, to.serial, end),
            Notice::Fetched(number, contents) => self.handle_fetch_result(group, number, contents, fx),
            Notice::Expired(count) => self.reporter().record_drops(None, count as usize, DropReason::Expired, fx),
            Notice::Denied(count) => {
                self.reporter().record_drops(None, count as usize, DropReason::DeliveryNotAuthorized, fx)
            }
            Notice::Count(CountedSessionEvent::TakenOver) => self.stats.session_takeovered += 1,
            Notice::Count(CountedSessionEvent::Discarded) => self.stats.session_discarded += 1,
            Notice::Count(CountedSessionEvent::Terminated) => self.stats.session_terminated += 1,
            Notice::ReadTask(task) => self.run_or_queue_read_task(group, task.0.convert(), task.1, fx),
            Notice::RenewWills => self.sessions.outbox.schedule_all_will_copies(group, &self.clients),
            Notice::WillPublished(id, stamp) => {
                let is_copy = |slot: &u32| self.sessions.outbox.wills.stamps.get(slot) == Some(&stamp);
                if let Some(slot) = self.clients.find(&id).filter(is_copy) {
                    self.will_was_published(slot, now, fx);
                }
            }
            // During the division, the undivided group takes no more requests for its work queues.
            Notice::Offer { .. } if !self.sessions.outbox.groups().contains(group) => {}
            Notice::Offer { key, is_in_charge } => self.quorum().on_work_offered(group, &key, is_in_charge, now, fx),
            Notice::Relay(notice) => self.quorum().on_relay_notice(group, *notice, fx),
            Notice::RelaysDrained(number) => {
                self.sessions.outbox.confirm_relayed_flush(number);
                if let Some(wait) = self.sessions.relays.waits.remove(&number) {
                    self.end_relay_wait(number, wait, now, fx);
                }
            }
            Notice::DirectQos0(to, end) => self.sessions.outbox.open_direct_path(to.slot, to.serial, end),
            Notice::Flush { index, shards } => {
                self.sessions.outbox.confirm_flush(group, index, shards, &mut self.clients)
            }
            Notice::Flushed(round @ OF_RUNNING_NODES.., _) => self.on_paths_flushed(group, round, now, fx),
            Notice::Flushed(round, queued) => self.on_group_flushed(group, round, queued, now, fx),
            state => self.sessions.outbox.record_group_state(group, state, now, &mut self.clients, &mut self.rng, fx),
        }
    }

    fn close_displaced(&mut self, to: ConnAddress, cause: ConnectionEndCause, now: Now, fx: &mut impl Effects) {
        self.open_session_by_serial(to.serial, now, fx);
        if self.sessions.outbox.attachment_mut(to.slot).is_some_and(|own| own.serial == to.serial) {
            let reason = match cause {
                ConnectionEndCause::NoQuorum => Reason::ServerBusy,
                ConnectionEndCause::AckTimeout => Reason::AdministrativeAction,
                _ => Reason::SessionTakenOver,
            };
            self.acl().leave_will_to_log(to.slot, now, fx);
            self.disconnect_with_reason(to.slot, reason, cause, now, fx);
        }
    }

    /// Gives the connections of a group the messages that they have missed, and ends those that have lost their session.
    pub(super) fn resync_with_replica(
        &mut self,
        group: SessionGroup,
        held: Vec<ResyncedSession>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        while self.open_next_session(now, fx) {}
        let groups = self.sessions.outbox.resolve(group.into());
        let mut kept = BTreeSet::new();
        for ResyncedSession { address: ConnAddress { slot, serial, .. }, handle, expiry, items } in held {
            // Compare the attachment number and the group. The slot changes at the division, and each group has its own numbers.
            let is_same =
                |own: &&mut Attachment| groups.contains(own.group) && own.handle.attachment == handle.attachment;
            let Some(own) = self.sessions.outbox.attachment_mut(slot).filter(is_same) else {
                // The connection does not know that it is attached to this session, or has already detached.
                let detach = SessionUpdate::Detach { sent: u64::MAX, expiry, will: None };
                self.sessions.outbox.push_to_heirs(group, &request::Request::Session(handle, detach));
                // The detach has removed the will, so a second attach can safely replace the first one.
                if self.clients.attaching_state(slot, serial).is_some_and(|attaching| attaching.waiting.is_some()) {
                    self.send_attach_request(slot, now, fx);
                }
                continue;
            };
            (own.handle, own.is_slot_outdated) = (handle, own.group != group);
            let received = own.received;
            kept.insert(slot);
            for item in items.into_iter().filter(|item| item.position >= received) {
                match &self.clients[slot].state {
                    State::Connected { session, .. } if session.inflight_entry(packet_id(item.position)).is_some() => {
                        self.sessions.outbox.record_inflight_moved(slot, serial, item.position + 1)
                    }
                    _ => self.deliver_from_raft_log(slot, serial, item.into(), fx),
                }
            }
        }
        for slot in self.clients.slots() {
            if self.sessions.outbox.attachment_mut(slot).is_some_and(|own| groups.contains(own.group))
                && !kept.contains(&slot)
            {
                self.disconnect_with_reason(slot, Reason::ServerBusy, ConnectionEndCause::NoQuorum, now, fx);
            }
        }
    }

    #[cfg(test)]
    pub(crate) fn set_replica_mode(&mut self, mode: replica::notice::ReplicaMode) {
        self.sessions.outbox.undivided.mode = mode;
    }
}

impl RaftOutbox {
    #[inline(never)]
    fn record_group_state(
        &mut self,
        group: SessionGroup,
        notice: Notice,
        now: Now,
        clients: &mut Directory,
        rng: &mut Rng,
        fx: &mut impl Effects,
    ) {
        match notice {
            Notice::Mode(mode) => {
                self[group].set_mode(mode, now);
                if self.wills.started == Default::default() {
                    (self.wills.started, self[group].outage.0) = (fx.next_stamp(), now);
                }
            }
            Notice::Alone(is_alone) if !self.is_divided() => {
                if self.is_alone && !is_alone {
                    self.wills.reunited_serial = clients.next_serial();
                }
                self.is_alone = is_alone;
            }
            // The subgroups get the outlook of the undivided group too, because they open only after it has committed its end.
            Notice::Outlook(outlook) => {
                let groups = self.resolve(group.into()).union(group.into());
                groups.iter().for_each(|group| self[group].quorum_timeout.set_outlook(outlook, now));
            }
            Notice::Scarcity(scarcity) => self[group].scarcity = scarcity,
            Notice::Weights(weights) => {
                self[group].weights = weights;
                self.update_may_postpone();
            }
            Notice::Allowance(allowance) => self[group].allowance = allowance,
            Notice::DiskShare(share) => self[group].disk_share = share,
            Notice::LaggingVoter(lags) => self[group].set_lagging_voter(lags),
            Notice::Refusing(text, is_set) => {
                self[group].set_mark(MarkedBy::parse(&text), is_set, rng.next_u64());
                self.holds.changed_at = now;
                self.update_may_postpone();
            }
            Notice::FullBuffers(ids) => self.full_buffers = ids,
            Notice::Ids(ids) => self[group].ids = ids,
            Notice::Knowledge(knowledge) => self[group].knowledge = knowledge,
            Notice::Unwanted(true) if self.groups().contains(group) => self.switch_back.wanted.insert(group),
            Notice::Unwanted(_) => self.switch_back.wanted.remove(group),
            other => debug_assert!(matches!(other, Notice::Alone(_)), "no arm takes {other:?}"),
        }
    }
}

/// Reports an event of a replicated session that is not attached to any shard.
#[cold]
fn report_replicated_event(client: Profile<'_>, event: &SessionEvent, fx: &mut impl Effects) {
    fx.report_event(match event {
        SessionEvent::Changed(change) => Event::Session { client, change: *change },
        SessionEvent::Subscribed { subscription, is_new } => Event::Subscribed {
            client,
            filter: &subscription.filter,
            options: Options::unpack(subscription.options),
            request: SubscribeDetails { is_new: *is_new, ..SubscribeDetails::default() },
        },
        SessionEvent::Unsubscribed(ended) => Event::Unsubscribed {
            client,
            filter: &ended.filter,
            options: Options::unpack(ended.options),
            properties: Properties::NONE,
        },
    });
}
