//! The ACL at delivery (decisions/access.md#the-acl-at-delivery). A message is checked before it is sent, and before it is queued where
//! the client's login is known.

use model::DropReason;
use model::routing::groups::PassStep;
use mqtt::topic::{ParsedFilter, has_wildcard};
use mqtt::{MessageRef, QoS};

use crate::clients::mailbox::QueuedMessage;
use crate::permissions::Permissions;
use crate::routing::assignments::Via;
use crate::shard::access::AclCheck;
use crate::shard::events::Reporter;
use crate::{Directory, Effects, Shard};

impl Shard {
    /// Handles a message that has left the queue of a client that may not receive it. A message of a shared group goes to the
    /// members from `step` on, and any other is dropped.
    #[inline(never)]
    pub(crate) fn pass_on_denied(
        &mut self,
        slot: Option<u32>,
        queued: &QueuedMessage,
        step: PassStep,
        fx: &mut impl Effects,
    ) {
        let message = queued.message.view();
        match self.subscriptions.group_with_tag(queued.group, message.topic, fx) {
            Some(group) => self.pass_to_next_members(slot, group, step, &message, fx),
            None => self.reporter().record_drop(slot, &message, DropReason::DeliveryNotAuthorized, fx),
        }
    }

    /// Drops a withheld message. If only this client may not get it, another member of its shared group may.
    pub(crate) fn withhold(
        &mut self,
        slot: u32,
        queued: &QueuedMessage,
        reason: DropReason,
        step: PassStep,
        fx: &mut impl Effects,
    ) {
        match reason {
            DropReason::DeliveryNotAuthorized => self.pass_on_denied(Some(slot), queued, step, fx),
            _ => self.reporter().record_drop(Some(slot), &queued.message.view(), reason, fx),
        }
    }
}

impl AclCheck<'_> {
    /// True if the client in `slot` may not receive a message with this QoS. A feature without a session may receive all.
    #[inline(always)]
    pub(crate) fn denies_delivery(&mut self, slot: u32, topic: &str, qos: u8, via: Via, fx: &impl Effects) -> bool {
        let permissions = &*self.permissions;
        self.clients.get_mut(slot).is_some_and(|client| {
            permissions.denies_delivery(client, self.subscriptions, topic, qos, fx.epoch())
                && !self.subscriptions.is_topic_assigned(slot, client, topic, via)
        })
    }

    /// True if a gateway's client may not read the one topic of a filter. A gateway may answer such a request with a value
    /// that it has stored itself, and which passes no delivery.
    pub(super) fn denies_gateway_read(&mut self, slot: u32, filter: &str, qos: QoS, fx: &impl Effects) -> bool {
        let client = &mut self.clients[slot];
        if client.info.listener.gateway.is_none() || has_wildcard(filter) {
            return false;
        }
        let topic = [client.mountpoint(), filter].concat();
        self.permissions.denies_delivery(client, self.subscriptions, &topic, qos as u8, fx.epoch())
    }
}

impl Reporter<'_> {
    #[inline(always)]
    pub(crate) fn record_denial(&mut self, slot: u32, message: &MessageRef<'_>, fx: &mut impl Effects) {
        self.record_drop(Some(slot), message, DropReason::DeliveryNotAuthorized, fx);
    }
}

impl Permissions {
    /// True if a client may receive no topic of a shared group. As a member it would only pass messages on.
    pub(super) fn denies_membership(&self, slot: u32, filter: ParsedFilter<'_>, qos: QoS, clients: &Directory) -> bool {
        let client = &clients[slot];
        matches!(filter, ParsedFilter::Shared { .. })
            && client.zone.checks_deliveries()
            && self.denies_all_of(client, filter.filter(), qos)
    }
}
