//! One QoS 0 message for many sessions. Most of them get a copy of the same packet, and need none of the steps in `deliver.rs`.

use model::routing::subscription::Target;
use mqtt::session::EncodeCache;
use mqtt::{MessageRef, QoS};

use super::deliver::{MessageOrigin, OUTPUT_HIGH_BYTES};
use crate::clients::client::State;
use crate::sessions::BurstDelivery;
use crate::shard::events::Reporter;
use crate::{Effects, Shard};

/// Number of targets from which on the call pays off.
const TARGETS_MIN: usize = 4;

impl Shard {
    /// Delivers a message to the first targets, as long as they take the same packet. Returns the other targets.
    #[inline(always)]
    pub(super) fn fan_out<'t>(
        &mut self,
        targets: &'t [Target],
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
        origin: MessageOrigin,
        fx: &mut impl Effects,
    ) -> &'t [Target] {
        if targets.len() < TARGETS_MIN || message.qos > QoS::AtMostOnce || origin.is_observed || origin.is_ordered {
            return targets;
        }
        self.copy_first_packet(targets, message, cache, origin, fx)
    }

    #[inline(never)]
    fn copy_first_packet<'t>(
        &mut self,
        targets: &'t [Target],
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
        origin: MessageOrigin,
        fx: &mut impl Effects,
    ) -> &'t [Target] {
        let is_publisher = |target: Target| origin.from.is_some_and(|slot| target.is_session(slot));
        let Some((first, mut rest)) = targets.split_first().filter(|(first, _)| !is_publisher(**first)) else {
            return targets;
        };
        self.deliver(*first, message, cache, origin, fx);
        while let [next, others @ ..] = rest
            && !is_publisher(*next)
            && self.copy_packet(*next, message, cache, fx)
        {
            rest = others;
        }
        self.reporter().count_qos0_deliveries((targets.len() - 1 - rest.len()) as u64);
        rest
    }

    /// Returns false if the session needs more than a copy of the cached packet; nothing has changed then.
    #[inline(always)]
    fn copy_packet(
        &mut self,
        target: Target,
        message: &MessageRef<'_>,
        cache: &EncodeCache,
        fx: &mut impl Effects,
    ) -> bool {
        let (options, Some(client)) = (target.options(), self.clients.get_mut(target.session())) else { return false };
        let is_plain = options.identifier == 0
            && !options.no_local
            && !client.zone.upgrade_qos
            && client.verdicts.reads_all
            && !client.mailbox.may_need_to_queue_qos0()
            && matches!(self.sessions.burst_delivery(target, client, QoS::AtMostOnce), BurstDelivery::Direct);
        let (true, State::Connected { conn, session }) = (is_plain, &client.state) else { return false };
        let (out, retain) = (fx.out(*conn), options.retain_as_published & message.retain);
        let is_sent = out.len() <= OUTPUT_HIGH_BYTES && session.deliver_cached_qos0(message, cache, retain, out);
        client.info.counts.count_sent_qos0(is_sent.into());
        is_sent
    }
}

impl Reporter<'_> {
    #[inline]
    pub(super) fn count_qos0_deliveries(&mut self, count: u64) {
        self.stats.messages_delivered += count;
        self.stats.messages_sent += count;
        self.stats.packets_sent += count;
        self.stats.packets_publish_sent += count;
        self.stats.messages_qos0_sent += count;
    }
}
