//! The check of the messages that have waited for a session, when a client resumes it: their publisher may be banned by now
//! (decisions/sessions.md#the-right-to-publish-a-will), or they were queued for a login with other rights (decisions/access.md#resumed-sessions).

use model::access::SessionRights;
use model::routing::subscription::Subscription;
use model::{DropReason, Options, Settings};
use mqtt::{Message, QoS};

use crate::clients::client::State;
use crate::clients::mailbox::QueuedMessage;
use crate::routing::assignments::Via;
use crate::shard::access::AclCheck;
use crate::{Directory, Effects};

impl AclCheck<'_> {
    /// Returns the reason why a client must not get a message that has waited for it with this QoS.
    #[inline(never)]
    pub(crate) fn withholding_reason(
        &self,
        slot: u32,
        message: &Message,
        qos: u8,
        rights: SessionRights,
        fx: &impl Effects,
    ) -> Option<DropReason> {
        let (client, message) = (&self.clients[slot], message.view());
        if client.is_barred_from(message.topic) {
            return Some(DropReason::DeliveryNotAuthorized);
        }
        if self.settings.rechecks_publishers && fx.is_publisher_banned(&message) {
            return Some(DropReason::PublisherBanned);
        }
        // A message may outlive its subscription, and the session does not record the attributes that had allowed it.
        let is_doubtful = rights == SessionRights::Reduced
            || (client.grant().is_some_and(|it| !it.attributes.is_empty())
                && self.permissions.denies_subscription(
                    client,
                    message.topic,
                    QoS::from_bits(qos).unwrap_or_default(),
                ));
        let matches =
            |it: &Subscription| mqtt::topic::matches(self.subscriptions.index.filter(it.filter), message.topic);
        let is_read = || {
            let readers = self.subscriptions.streams.cursors_of(slot, client);
            readers.iter().any(|it| mqtt::topic::matches(&it.filter, message.topic))
        };
        (is_doubtful && !client.subscriptions().iter().any(matches) && !is_read())
            .then_some(DropReason::DeliveryNotAuthorized)
    }

    /// Like [`AclCheck::withholding_reason`], with the ACL for deliveries.
    pub(crate) fn reason_not_to_resend(
        &mut self,
        slot: u32,
        message: &Message,
        qos: u8,
        via: Via,
        rights: SessionRights,
        fx: &impl Effects,
    ) -> Option<DropReason> {
        self.withholding_reason(slot, message, qos, rights, fx).or_else(|| {
            let (client, topic) = (&mut self.clients[slot], message.view().topic);
            let is_denied = self.permissions.denies_delivery(client, self.subscriptions, topic, qos, fx.epoch())
                && !self.subscriptions.is_topic_assigned(slot, client, topic, via);
            is_denied.then_some(DropReason::DeliveryNotAuthorized)
        })
    }

    #[cold]
    fn check_resumed_inflight(
        &mut self,
        slot: u32,
        rights: SessionRights,
        fx: &impl Effects,
    ) -> Vec<(QueuedMessage, DropReason)> {
        let State::Connected { session, .. } = &self.clients[slot].state else { return Vec::new() };
        let entries: Vec<_> = session.inflight_entries().cloned().collect();
        let mut withheld = Vec::new();
        for entry in entries {
            let options = entry.options();
            if let Some(message) = entry.message()
                && let Some(reason) =
                    self.reason_not_to_resend(slot, message, options.qos as u8, Via::from_tag(options.tag), rights, fx)
                && let State::Connected { session, .. } = &mut self.clients[slot].state
            {
                session.withdraw(entry.packet_id());
                // A QoS 2 message that may have been sent goes to no other member of its group [MQTT-4.8.2-5].
                let group = if options.qos == QoS::ExactlyOnce { 0 } else { options.tag };
                let options = Options { qos: options.qos as u8, ..Options::default() };
                withheld.push((QueuedMessage::new(message.clone(), options, group), reason));
            }
        }
        withheld
    }

    /// Takes the messages that a client must not get out of its inflight window and its mailbox. The caller gives them to
    /// [`crate::Shard::withhold`].
    pub(super) fn check_resumed_queue(
        &mut self,
        slot: u32,
        rights: SessionRights,
        fx: &impl Effects,
    ) -> Vec<(QueuedMessage, DropReason)> {
        let is_checked = rights == SessionRights::Reduced
            || self.clients.needs_resume_check(slot, self.settings)
            || self.clients.has_barred_messages(slot);
        if !is_checked && !self.clients[slot].zone.enable_acl {
            return Vec::new();
        }
        let mut withheld = self.check_resumed_inflight(slot, rights, fx);
        if is_checked {
            let mut mailbox = std::mem::take(&mut self.clients[slot].mailbox);
            let reason = |it: &QueuedMessage| self.withholding_reason(slot, &it.message, it.options().qos, rights, fx);
            for queued in mailbox.extract(|queued| reason(queued).is_some()) {
                // Only a ban can have ended since the first call.
                let reason = reason(&queued).unwrap_or(DropReason::PublisherBanned);
                mailbox.pass_gap_on(&queued.message);
                withheld.push((queued, reason));
            }
            self.clients[slot].mailbox = mailbox;
        }
        withheld
    }
}

impl Directory {
    /// True if waiting messages may be withheld from a client that has kept all its subscriptions.
    pub(crate) fn needs_resume_check(&self, slot: u32, settings: &Settings) -> bool {
        settings.rechecks_publishers || self[slot].grant().is_some_and(|it| !it.attributes.is_empty())
    }

    /// True if a client has inherited messages of tenants. Their subscription may have ended long ago.
    fn has_barred_messages(&self, slot: u32) -> bool {
        let client = &self[slot];
        let State::Connected { session, .. } = &client.state else { return false };
        let is_barred = |message: &Message| client.is_barred_from_message(message);
        session.inflight_entries().filter_map(|entry| entry.message()).any(is_barred)
            || client.mailbox.iter().any(|queued| is_barred(&queued.message))
    }
}
