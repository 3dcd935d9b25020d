//! A QoS 2 message of a replicated session waits while the routes are not current (ADR 0113). Its packet identifier must be in
//! one commit with all its deliveries, because a repeated PUBLISH delivers nothing.

use mqtt::Now;

use crate::effects::Effects;
use crate::observers::review::{PostponedPacket, UnroutedPublish};
use crate::replica::SessionGroups;
use crate::replica::notice::ReplicaMode;
use crate::sessions::quorum::wait::AfterCommit;
use crate::shard::Shard;

impl Shard {
    /// The groups for whose routes a QoS 2 message of this client has to wait. There are none if the message will be refused.
    #[inline(never)]
    pub(crate) fn routes_awaited_by(&mut self, slot: u32, now: Now, fx: &impl Effects) -> Option<SessionGroups> {
        let outbox = &mut self.sessions.outbox;
        let groups = Some(fx.interest().knowledge().incomplete()).filter(|groups| !groups.is_empty())?;
        let (own, groups) = (outbox.attachment_mut(slot)?.group, outbox.resolve(groups));
        let refuses = |group| !outbox[group].patience.may_wait_longer(now, now) || outbox[group].is_unavailable();
        (!groups.without(own.into()).iter().any(refuses)).then_some(groups)
    }

    /// Pauses the publisher until the next of the awaited groups has committed a batch, and the routes up to there are in force.
    /// Returns the message if it has no more to wait for.
    pub(crate) fn await_routes(
        &mut self,
        mut publish: Box<UnroutedPublish>,
        now: Now,
        fx: &mut impl Effects,
    ) -> Option<Box<UnroutedPublish>> {
        let (PostponedPacket { conn, slot, serial, .. }, outbox) = (publish.packet, &mut self.sessions.outbox);
        let incomplete = outbox.resolve(fx.interest().knowledge().incomplete());
        let awaited = outbox.resolve(publish.awaited);
        // The records of the message need a leader in its own group. A division or an election may have begun during the wait.
        let own =
            outbox.attachment_mut(slot).map(|own| own.group).filter(|own| outbox[*own].mode == ReplicaMode::Waiting);
        let Some(group) = awaited.iter().find(|group| incomplete.contains(*group)).or(own) else {
            return Some(publish);
        };
        publish.awaited = awaited.without(group.into());
        fx.pause(conn);
        outbox.pause(serial, group, serial);
        self.wait_for_log(group, slot, serial, AfterCommit::Dispatch(publish), now);
        None
    }
}
