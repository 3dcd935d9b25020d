//! The input for the notices of the replica.

use std::collections::BTreeSet;

use mqtt::{Now, Properties, Reason};

use crate::clients::client::State;
use crate::drops::DropReason;
use crate::effects::Effects;
use crate::observers::event::{ConnectionEndCause, Event, Profile, SubscribeDetails};
use crate::replica::Notices;
use crate::replica::notice::{AttachAnswer, CountedSessionEvent, Notice, ReplicaMode, ResyncedSession, SessionEvent};
use crate::replica::queue::packet_id;
use crate::replica::request::{self, ConnAddress, Extension, SessionUpdate};
use crate::routing::subscription::Options;
use crate::sessions::quorum::attachment::UnopenedSession;
use crate::shard::Shard;

impl Shard {
    pub fn receive_notices(&mut self, notices: Notices, now: Now, fx: &mut impl Effects) {
        for notice in notices.0 {
            match notice {
                Notice::Mode(mode) => self.change_mode(mode, now, fx),
                Notice::History { has_rules_3, is_alone } => {
                    (self.sessions.outbox.has_rules_3, self.sessions.outbox.is_alone) = (has_rules_3, is_alone)
                }
                Notice::Outlook(outlook) => self.sessions.outbox.patience.set_outlook(outlook, now),
                Notice::Scarcity(scarcity) => self.sessions.outbox.scarcity = scarcity,
                Notice::Weights(weights) => self.sessions.outbox.weights = weights,
                Notice::Allowance(allowance) => self.sessions.outbox.allowance = allowance,
                Notice::Reset => {
                    self.sessions.outbox.disturbed_at = now;
                    self.resync_with_replica(Vec::new(), now, fx)
                }
                Notice::Resync(held) => self.resync_with_replica(held, now, fx),
                Notice::Confirmed(batch) => {
                    self.sessions.outbox.mark_confirmed(batch);
                    while let Some(wait) = self.sessions.outbox.waits.pop_front_if(|wait| wait.batch <= batch) {
                        self.finish_committed_wait(wait, now, fx);
                    }
                }
                Notice::Routed(batch) => {
                    while let Some(wait) = self.sessions.outbox.unrouted.pop_front_if(|wait| wait.batch <= batch) {
                        self.finish_routed_wait(wait, now, fx);
                    }
                }
                Notice::Answer(ConnAddress { slot, serial, .. }, AttachAnswer::Attached(attached)) => {
                    self.sessions.outbox.unopened.insert(serial, UnopenedSession { slot, attached, items: Vec::new() });
                }
                Notice::Answer(to, answer) => self.on_attach_answer(to.slot, to.serial, answer, now, fx),
                Notice::Owner(serial, facts) => self.receive_owner_from_replica(serial, &facts, now, fx),
                Notice::Inherits(to) => self.raise_mailbox_limit(to.slot),
                Notice::Deliver(to, item) => self.deliver_from_raft_log(to.slot, to.serial, item, fx),
                Notice::Displaced(to, cause) => {
                    self.open_session_by_serial(to.serial, now, fx);
                    if self
                        .sessions
                        .outbox
                        .attachment_mut(to.slot)
                        .is_some_and(|attachment| attachment.serial == to.serial)
                    {
                        let reason = if cause == ConnectionEndCause::NoQuorum {
                            Reason::ServerBusy
                        } else {
                            Reason::SessionTakenOver
                        };
                        self.disconnect_with_reason(to.slot, reason, cause, now, fx);
                    }
                }
                Notice::Will(mut will) => {
                    self.source.will_of = will.owner.take();
                    self.deliver_will(*will, now, fx);
                    self.source.will_of = None;
                }
                Notice::QueuedWill(to, client, end) => self.record_queued_will(to, client, end),
                Notice::Event(client, event) => report_replicated_event(client.view(), &event, fx),
                Notice::Backlog(to, backlog) => self.update_backlog(to.slot, to.serial, backlog),
                Notice::Moved(to, end) => self.record_inflight_moved(to.slot, to.serial, end),
                Notice::Fetched(number, contents) => self.handle_fetch_result(number, contents, fx),
                Notice::Refusing(filter, refuses) => {
                    self.sessions.outbox.set_filter_refused(filter, refuses, self.rng.next())
                }
                Notice::FullBuffers(ids) => self.sessions.outbox.full_buffers = ids,
                Notice::Expired(count) => self.record_drops(None, count as usize, DropReason::Expired, fx),
                Notice::Count(CountedSessionEvent::TakenOver) => self.stats.session_takeovered += 1,
                Notice::Count(CountedSessionEvent::Discarded) => self.stats.session_discarded += 1,
                Notice::Count(CountedSessionEvent::Terminated) => self.stats.session_terminated += 1,
                Notice::Errand(errand) => self.run_or_queue_errand(errand.0, errand.1, fx),
                Notice::RenewWills => self.schedule_all_will_copies(),
                Notice::WillPublished(id, stamp) => {
                    let is_copy = |slot: &u32| self.sessions.outbox.wills.stamps.get(slot) == Some(&stamp);
                    if let Some(slot) = self.clients.find(&id).filter(is_copy) {
                        self.will_was_published(slot, now, fx);
                    }
                }
                Notice::Offer { key, is_in_charge } => {
                    self.request_group_messages(&key, fx);
                    if is_in_charge {
                        self.abandon_memberless_queue(&key, fx);
                    }
                }
                Notice::Unwanted(is_unwanted) => self.sessions.outbox.switch_back.is_wanted = is_unwanted,
                Notice::Flush { index, shards } => {
                    let shard = self.subscriptions.destination.number();
                    self.sessions.outbox.push_extension(&Extension::Flushed { index, shard, shards });
                }
                Notice::Flushed(round, queued) => self.finish_switch_back_flush(round, &queued, now, fx),
                Notice::Ids(ids) => self.sessions.outbox.ids = ids,
            }
        }
        self.feed_touched_mailboxes(fx);
        self.answer_pings(now, fx);
    }

    fn change_mode(&mut self, mode: ReplicaMode, now: Now, fx: &mut impl Effects) {
        match (self.sessions.outbox.is_ready(), mode == ReplicaMode::Ready) {
            (true, false) => self.sessions.outbox.wills.outage = (now, None),
            (false, true) => self.sessions.outbox.wills.outage.1 = Some(now),
            _ => {}
        }
        (self.sessions.outbox.mode, self.sessions.outbox.disturbed_at) = (mode, now);
        if self.sessions.outbox.wills.started == Default::default() {
            (self.sessions.outbox.wills.started, self.sessions.outbox.wills.outage.0) = (fx.next_stamp(), now);
        }
    }

    /// Gives connections the messages that they have missed, and ends the connections that have lost their replicated
    /// session.
    fn resync_with_replica(&mut self, held: Vec<ResyncedSession>, now: Now, fx: &mut impl Effects) {
        while self.open_next_session(now, fx) {}
        let mut kept = BTreeSet::new();
        for ResyncedSession { address: ConnAddress { slot, serial, .. }, handle, expiry, items } in held {
            let Some(own) = self.sessions.outbox.attachment_mut(slot).filter(|own| own.handle == handle) else {
                // The connection does not know that it is attached to this session, or has already detached.
                let detach = SessionUpdate::Detach { sent: u64::MAX, expiry, will: None };
                self.sessions.outbox.push_request(&request::Request::Session(handle, detach));
                // The detach has removed the will, so a second attach can safely replace the first one.
                if self.attaching_state(slot, serial).is_some_and(|attaching| attaching.waiting.is_some()) {
                    self.send_attach_request(slot, now, fx);
                }
                continue;
            };
            let received = own.received;
            kept.insert(slot);
            for item in items.into_iter().filter(|item| item.position >= received) {
                match &self.clients[slot].state {
                    State::Connected { session, .. } if session.inflight_entry(packet_id(item.position)).is_some() => {
                        self.record_inflight_moved(slot, serial, item.position + 1)
                    }
                    _ => self.deliver_from_raft_log(slot, serial, item.into(), fx),
                }
            }
        }
        for slot in self.clients.slots() {
            if self.sessions.outbox.attachment_mut(slot).is_some() && !kept.contains(&slot) {
                self.disconnect_with_reason(slot, Reason::ServerBusy, ConnectionEndCause::NoQuorum, now, fx);
            }
        }
    }

    #[cfg(test)]
    pub(crate) fn set_replica_mode(&mut self, mode: ReplicaMode) {
        self.sessions.outbox.mode = mode;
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
