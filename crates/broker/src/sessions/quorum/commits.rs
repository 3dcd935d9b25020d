//! Ends the waits for the Raft log: after the commit, after all nodes have applied it, or after a timeout.

use std::collections::BTreeSet;

use model::{ConnectionEndCause, DropReason};
use mqtt::packet::Ack;
use mqtt::{Now, Reason};
use replica::notice::AttachAnswer;
use replica::{SessionGroup, SessionGroups};

use crate::clients::tickets::DeferredAck;
use crate::routing::targets::Targets;
use crate::sessions::calls::connection::forget_uncommitted_qos2;
use crate::sessions::quorum::missed::KeptKey;
use crate::sessions::quorum::wait::{AfterCommit, CommitWait};
use crate::sessions::step::SessionStep;
use crate::{Effects, RouteSyncScope, Shard};

impl Shard {
    pub(super) fn finish_committed_wait(
        &mut self,
        group: SessionGroup,
        wait: CommitWait,
        now: Now,
        fx: &mut impl Effects,
    ) {
        if wait.then.waits_for_all_nodes(group) {
            return self.sessions.outbox[group].unrouted.push_back(wait);
        }
        let CommitWait { slot, serial, .. } = wait;
        let conn = self.clients.conn_with_serial(slot, serial);
        match (wait.then, conn) {
            (AfterCommit::Release(id), _) => {
                self.sessions.outbox.release_claim(group, &id, serial, &self.clients, &self.settings, fx)
            }
            (AfterCommit::Attach, _) if self.sessions.outbox.unopened.contains_key(&serial) => {}
            (AfterCommit::Attach, _) if !self.sessions.outbox.has_raft_log() => {
                self.on_attach_answer(group, slot, serial, AttachAnswer::NoSession, now, fx)
            }
            // The answer to the attach request was lost in a Raft snapshot.
            (AfterCommit::Attach, _) => self.judge_waiting_connect(slot, serial, None, now, fx),
            (AfterCommit::Publish { ticket, .. }, _) => _ = self.end_ack_wait(ticket, Reason::Success, fx),
            (AfterCommit::Ack { kind, id }, Some(_)) => {
                self.apply_replicated_acks(slot, [Ack::new(kind, id, Reason::Success)], now, fx)
            }
            (AfterCommit::Unsuback { id, codes }, _) => {
                return self.send_held_unsuback(slot, serial, id, &codes, now, fx);
            }
            (AfterCommit::DirectQos0, _) => {
                self.sessions.outbox.on_direct_path_committed(slot, serial);
                self.after_routes_synced(RouteSyncScope::Delivered, SessionStep::Overlap { slot, serial }, now, fx)
            }
            (AfterCommit::HeldQos0(slots), _) => self.release_direct_messages(&slots, serial, fx),
            (AfterCommit::Retained, _) => self.resume_after_retained_commit(slot, serial, fx),
            _ => {}
        }
        if let Some(conn) = conn {
            self.resume_after_ack(slot, conn, now, fx);
        }
    }

    fn send_held_unsuback(&mut self, slot: u32, serial: u64, id: u16, codes: &[u8], now: Now, fx: &mut impl Effects) {
        self.pending.remove_suback(serial);
        if let Some(conn) = self.clients.conn_with_serial(slot, serial) {
            self.clients.answer_unsubscribe(slot, conn, id, codes, &mut self.stats, fx);
            self.send_queued(slot, fx);
            self.resume_after_ack(slot, conn, now, fx);
        }
    }

    fn resume_after_retained_commit(&mut self, slot: u32, serial: u64, fx: &mut impl Effects) {
        if self.clients.conn_with_serial(slot, serial).is_some()
            && let Some(attachment) = self.sessions.outbox.attachment_mut(slot)
        {
            attachment.awaits_retained = false;
            self.send_queued(slot, fx);
        }
    }

    pub(super) fn finish_routed_wait(
        &mut self,
        group: SessionGroup,
        CommitWait { batch, slot, serial, then, .. }: CommitWait,
        now: Now,
        fx: &mut impl Effects,
    ) {
        match then {
            AfterCommit::Suback { id, codes } => self.suback_when_routes_known(slot, serial, id, codes, now, fx),
            AfterCommit::Unsuback { id, codes } => self.send_held_unsuback(slot, serial, id, &codes, now, fx),
            AfterCommit::ReleaseApplied(id) => {
                // A connection that has waited for the release is not open yet, and ignores the report.
                if self.sessions.outbox.is_claimed_for_will(&id) {
                    self.sessions.registry.report_will_to_owner(&id, fx);
                }
                self.sessions.outbox.release_claim(group, &id, serial, &self.clients, &self.settings, fx)
            }
            AfterCommit::LateWill(id) => {
                self.after_routes_synced(RouteSyncScope::Cluster, SessionStep::LateWill(id), now, fx)
            }
            AfterCommit::Read(of_client) => {
                self.sessions.outbox.resume(of_client, group, serial);
                self.resume_if_connected(slot, of_client, now, fx);
            }
            AfterCommit::Dispatch(publish) => {
                self.sessions.outbox.resume(serial, group, serial);
                if self.clients.conn_with_serial(slot, serial).is_some() {
                    self.publish_when_routed(publish, now, fx);
                    self.resume_if_connected(slot, serial, now, fx);
                }
            }
            AfterCommit::MissedGroups(key) => self.serve_missed_groups(key, group, batch, now, fx),
            AfterCommit::StandIn => {
                self.after_routes_synced(RouteSyncScope::Delivered, SessionStep::StandIn(slot), now, fx)
            }
            _ => self.after_routes_synced(RouteSyncScope::Delivered, SessionStep::Adopt { slot, serial }, now, fx),
        }
    }

    /// Gives a kept message to the shared groups that are known by now.
    fn serve_missed_groups(&mut self, key: KeptKey, group: SessionGroup, batch: u64, now: Now, fx: &mut impl Effects) {
        let Some(mut kept) = self.sessions.outbox.missed.end_wait(key, group.into()) else { return };
        if kept.answer.is_some_and(|(_, ticket)| !self.tickets.has_pending_waits(ticket)) {
            return;
        }
        let (mut targets, mut deliveries) = (Targets::default(), Vec::new());
        self.targets.look_up_targets(&mut targets, kept.message.view().topic, &self.subscriptions, fx);
        kept.serve(&targets, &mut deliveries);
        self.deliver_missed(deliveries, fx);
        let Some((DeferredAck { slot, serial, ack, .. }, ticket)) = kept.answer else {
            let second = (!kept.repeated_in.is_empty()).then(|| self.sessions.outbox.latest_position(kept.repeated_in));
            return self.sessions.outbox[group].second_commits.extend(second.map(|position| (batch, position)));
        };
        let conn = self.clients.conn_with_serial(slot, serial);
        for group in self.sessions.outbox.resolve(kept.repeated_in).iter().filter(|_| conn.is_some()) {
            let ticket = self.tickets.add_hold(Some(ticket));
            let then = AfterCommit::Publish { ack, ticket };
            self.sessions.outbox.wait_for_log(group, slot, serial, then, now, &self.clients);
        }
        if let Some((slot, conn)) = self.end_ack_wait(ticket, Reason::Success, fx) {
            self.resume_after_ack(slot, conn, now, fx);
        }
    }

    pub(in crate::sessions) fn expire_waits(&mut self, now: Now, fx: &mut impl Effects) {
        if self.sessions.outbox.start_sweep_if_due(now) {
            for group in self.sessions.outbox.groups().union(SessionGroups::UNDIVIDED).iter() {
                self.end_expired_leases(group, now, fx);
                let serials = self.sessions.outbox[group].overdue_serials(now);
                if !serials.is_empty() {
                    let overdue = self.sessions.outbox.withdraw(group, &serials);
                    self.refuse_waits(overdue.into_iter().map(|wait| (group, wait)).collect(), now, fx);
                }
            }
            self.sessions.outbox.answer_pings(now, &mut self.clients, fx);
            self.sessions.outbox.report_used_up_ids(now, &self.clients);
            self.send_will_copies(now, fx);
            self.sweep_path_changes(now, fx);
            self.start_next_adoptions(now, fx);
        }
    }

    /// Fails waits that were removed from their outboxes. A PUBLISH is refused once, however many groups it waits for.
    pub(super) fn refuse_waits(&mut self, mut waits: Vec<(SessionGroup, CommitWait)>, now: Now, fx: &mut impl Effects) {
        let mut tickets = BTreeSet::new();
        for (_, wait) in &mut waits {
            if matches!(wait.then, AfterCommit::Publish { ticket, .. } if !tickets.insert(ticket.0)) {
                wait.then = AfterCommit::Refused;
            }
            // Forget all QoS 2 packet ids first, because the first refusal may close the connection.
            self.clients.get_mut(wait.slot).into_iter().for_each(|client| forget_uncommitted_qos2(client, [&*wait]));
        }
        for other in self.sessions.outbox.subgroups.iter_mut().flat_map(|subgroup| &mut subgroup.waits) {
            if matches!(other.then, AfterCommit::Publish { ticket, .. } if tickets.contains(&ticket.0)) {
                other.then = AfterCommit::Refused;
            }
        }
        let serials = waits.iter().map(|(_, wait)| wait.serial).collect();
        waits.into_iter().for_each(|(group, wait)| self.refuse_overdue(group, wait, now, fx));
        self.release_held_messages_of(&serials, now, fx);
    }

    /// Fails a request that no quorum has confirmed in time. The request may still be committed if the leader has got it.
    fn refuse_overdue(
        &mut self,
        group: SessionGroup,
        CommitWait { slot, serial, until, then, .. }: CommitWait,
        now: Now,
        fx: &mut impl Effects,
    ) {
        match &then {
            AfterCommit::Release(id) => {
                return self.sessions.outbox.release_claim(group, id, serial, &self.clients, &self.settings, fx);
            }
            AfterCommit::ReleaseApplied(id) => {
                let wills = &mut self.sessions.published_wills;
                wills.await_late_will(group, id, now, &mut self.clients, &mut self.sessions.outbox);
                return self.sessions.outbox.release_claim(group, id, serial, &self.clients, &self.settings, fx);
            }
            AfterCommit::LateWill(id) => {
                return self.sessions.published_wills.report_late_will(id, &self.sessions.registry, fx);
            }
            &AfterCommit::Read(of_client) => {
                self.sessions.outbox.resume(of_client, group, serial);
                return self.resume_if_connected(slot, of_client, now, fx);
            }
            AfterCommit::MissedGroups(key) => return drop(self.sessions.outbox.missed.end_wait(*key, group.into())),
            AfterCommit::Refused => return self.resume_if_connected(slot, serial, now, fx),
            AfterCommit::StandIn => return self.end_stand_in(slot, now, fx),
            AfterCommit::DirectQos0 => {
                if until <= now && self.sessions.outbox.force_direct_path(slot, serial) {
                    self.feed_touched_mailboxes(fx);
                }
                return self.sessions.outbox.request_direct_path(slot, serial, now);
            }
            AfterCommit::HeldQos0(slots) => return self.release_direct_messages(slots, serial, fx),
            AfterCommit::Adopt => return self.give_up_adopting(slot, serial, now, fx),
            AfterCommit::Attach if self.clients.attaching_state(slot, serial).is_some() => {
                self.give_up_attaching(slot, Reason::QuotaExceeded, fx)
            }
            AfterCommit::Suback { .. } | AfterCommit::Unsuback { .. } => self.pending.remove_suback(serial),
            AfterCommit::Retained => return self.resume_after_retained_commit(slot, serial, fx),
            _ => {}
        }
        let ack = match then {
            AfterCommit::Publish { ack, ticket } => {
                self.tickets.cancel(ticket);
                Some(ack)
            }
            AfterCommit::Dispatch(publish) => Some(publish.packet.ack),
            _ => None,
        };
        if let Some(ack) = ack {
            let client = self.clients.get(slot).filter(|client| client.serial == serial).map(|_| slot);
            self.reporter().record_drops(client, ack.message_count(), DropReason::NoQuorum, fx);
        } else {
            self.stats.durable_refused += 1;
        }
        let Some(conn) = self.clients.conn_with_serial(slot, serial) else { return };
        let client = &mut self.clients[slot];
        client.publisher.iter_mut().for_each(|publisher| publisher.routes.trail.clear());
        match ack {
            // Refuse by reason code, except QoS 2 in a replicated session: the client must resend the same packet id.
            Some(ack) if client.info.version.is_v5() && !(client.is_replicated() && ack.qos2_packet_id().is_some()) => {
                self.clients.refuse_publish(slot, conn, ack, fx);
                self.resume_after_ack(slot, conn, now, fx);
            }
            _ => self.disconnect_with_reason(slot, Reason::QuotaExceeded, ConnectionEndCause::NoQuorum, now, fx),
        }
    }

    fn resume_if_connected(&mut self, slot: u32, serial: u64, now: Now, fx: &mut impl Effects) {
        if let Some(conn) = self.clients.conn_with_serial(slot, serial) {
            self.resume_after_ack(slot, conn, now, fx);
        }
    }
}
