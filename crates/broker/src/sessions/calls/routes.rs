//! A QoS 2 message of a replicated session waits while the routes are not current (decisions/replication.md#a-node-with-outdated-routes-waits). Its
//! packet identifier must be in one commit with all its deliveries, because a repeated PUBLISH delivers nothing. A broadcast waits in the same way while it
//! does not fit (decisions/memory.md#broadcasts-are-weighed-before-their-commit).

use mqtt::Now;
use replica::notice::ReplicaMode;
use replica::request::Extension;
use replica::{SessionGroup, SessionGroups};

use crate::observers::review::{PostponedPacket, UnroutedPublish};
use crate::routing::lookup::ShardTargetCache;
use crate::routing::subscriptions::Subscriptions;
use crate::routing::targets::Targets;
use crate::sessions::ShardSessions;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::quorum::wait::AfterCommit;
use crate::{Directory, Effects};

/// Number of commits for which one broadcast holds up the others. Wills and QoS 0 do not wait, so it may never fit.
const TURNS_MAX: u8 = 8;

impl ShardSessions {
    /// The groups for whose routes a QoS 2 message of this client has to wait. There are none if the message will be refused.
    #[inline(never)]
    pub(crate) fn routes_awaited_by(&mut self, slot: u32, now: Now, fx: &impl Effects) -> Option<SessionGroups> {
        let outbox = &mut self.outbox;
        let groups = Some(fx.interest().knowledge().incomplete()).filter(|groups| !groups.is_empty())?;
        let (own, groups) = (outbox.attachment_mut(slot)?.group, outbox.resolve(groups));
        let refuses = |group| !outbox[group].quorum_timeout.may_wait_longer(now, now) || outbox[group].is_unavailable();
        (!groups.without(own.into()).iter().any(refuses)).then_some(groups)
    }

    /// False if no message has a weight, or has to wait for a full queue.
    #[inline(always)]
    pub(crate) fn may_postpone(&self) -> bool {
        self.outbox.is_divided() || self.outbox.holds.may_postpone
    }

    /// False if a QoS 2 message of this client can neither wait nor be refused before its dispatch.
    #[inline(always)]
    pub(crate) fn may_hold_qos2(&self, slot: u32, clients: &Directory) -> bool {
        clients[slot].is_replicated() || self.outbox.attachment(slot).is_some() || self.may_postpone()
    }

    /// True if a message of QoS 1 or 2 has to wait because of its weight.
    pub(crate) fn delays_broadcast(
        &self,
        topic: &str,
        targets: &mut Targets,
        subscriptions: &Subscriptions,
        cache: &mut ShardTargetCache,
        fx: &impl Effects,
    ) -> bool {
        let outbox = &self.outbox;
        outbox.groups().iter().any(|group| outbox[group].weights.is_some()) && {
            cache.look_up_targets(targets, topic, subscriptions, fx);
            let outbox = &self.outbox;
            outbox.resolve(targets.logs.plain).iter().any(|group| outbox[group].delays_broadcast(topic))
        }
    }

    /// Pauses the publisher until the next of the awaited groups has committed a batch, and the routes up to there are in force.
    /// Returns the message if it has no more to wait for.
    pub(crate) fn await_routes(
        &mut self,
        mut publish: Box<UnroutedPublish>,
        now: Now,
        clients: &Directory,
        fx: &mut impl Effects,
    ) -> Option<Box<UnroutedPublish>> {
        let (PostponedPacket { conn, slot, serial, ack, .. }, outbox) = (publish.packet, &mut self.outbox);
        let incomplete = outbox.resolve(fx.interest().knowledge().incomplete());
        let awaited = outbox.resolve(publish.awaited);
        // The records of the message need a leader in its own group. A division or an election may have begun during the wait.
        let own = ack.qos2_packet_id().and(outbox.attachment_mut(slot)).map(|own| own.group);
        let own = own.filter(|own| outbox[*own].mode == ReplicaMode::Waiting);
        let for_routes = awaited.iter().find(|group| incomplete.contains(*group)).or(own);
        let for_quorum = self.awaited_group(&clients[slot], &publish.message.view(), fx);
        let Some(group) = for_routes.or(for_quorum).or_else(|| self.outbox.prepare_broadcast_wait(&mut publish)) else {
            return Some(publish);
        };
        publish.awaited = awaited.without(group.into());
        fx.pause(conn);
        self.outbox.pause(serial, group, serial);
        self.outbox.wait_for_log(group, slot, serial, AfterCommit::Dispatch(publish), now, clients);
        None
    }
}

impl RaftOutbox {
    /// Prepares the next wait of a broadcast, and returns its group. `None` if the message fits, or will be refused.
    fn prepare_broadcast_wait(&mut self, publish: &mut UnroutedPublish) -> Option<SessionGroup> {
        let topic = publish.message.view().topic;
        let group = self.groups().iter().find(|group| self[*group].delays_broadcast(topic))?;
        if self[group].allowance.admits(self[group].fan_out_weight(topic), 0) {
            let batch = self.next_batch();
            let outbox = &mut self[group];
            if outbox.reserved_until.is_none() && !outbox.admits_weight(outbox.fan_out_weight(topic)) {
                publish.turns += 1;
                if publish.turns > TURNS_MAX {
                    return None;
                }
                outbox.reserved_until = Some(batch);
            }
        } else if publish.measured.contains(group) {
            return None;
        } else {
            // The allowance may rest on old statuses. Each node confirms the barrier by a status with its free memory.
            self.push_extension(group, &Extension::Barrier);
            publish.measured.insert(group);
        }
        Some(group)
    }
}
