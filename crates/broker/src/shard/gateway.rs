//! Gateway requests that have no MQTT packet (decisions/gateways.md#gateways-are-clients-of-the-node).

use std::net::SocketAddr;

use config::ReadCheck;
use model::access::{AllTopicsVerdicts, Operation, Verdict};
use model::ending::zone_expiry_secs;
use model::{ConnId, ConnectionEndCause, DropReason};
use mqtt::gateway::{Access, Control, EndReason, LossReason};
use mqtt::packet::{self, Ack, AckKind};
use mqtt::session::check_will;
use mqtt::topic::valid_name;
use mqtt::{MessageRef, Now, Properties, QoS, Reason, Version};

use super::check_filter;
use crate::clients::client::Client;
use crate::clients::will::{Will, WillPermission};
use crate::sessions::Changed;
use crate::shard::access::AclCheck;
use crate::shard::events::Reporter;
use crate::{Effects, Event, Profile, Shard};

impl Shard {
    /// Handles a gateway request, under the same conditions as [`Shard::handle_packet`]. A client that is not behind a gateway is
    /// disconnected.
    #[cold]
    pub fn handle_gateway_control(&mut self, conn: ConnId, control: Control<'_>, now: Now, fx: &mut impl Effects) {
        let Some(slot) = self.clients.slot_of_conn(conn).filter(|slot| self.clients[*slot].is_connected()) else {
            return;
        };
        let Some(gateway) = self.clients[slot].info.listener.gateway else {
            return self.handle_malformed_packet(conn, Reason::ProtocolError, now, fx);
        };
        match control {
            Control::Authorize { packet_id, topic, access } => {
                let ack = Ack::new(
                    AckKind::Puback,
                    packet_id,
                    self.acl().authorize_gateway_request(slot, topic, access, now, fx),
                );
                fx.out(conn).append_packet(|bytes| ack.encode(Version::V5, bytes));
            }
            Control::SetWill(will) => match will.map(|will| check_will(&will, &self.clients[slot].zone)) {
                Some(Err(reason)) => self.handle_malformed_packet(conn, reason, now, fx),
                _ => self.set_will(slot, will, now, fx),
            },
            Control::Moved(peer) => self.set_client_address(slot, peer, now, fx),
            Control::Dropped { topic, qos, loss } => self.reporter().record_gateway_drop(slot, topic, qos, loss, fx),
            Control::KeepSession(secs) => self.keep_session(slot, secs, fx),
            Control::End(end) => {
                let keeps_will = !matches!(end, EndReason::Normal | EndReason::Unwanted);
                self.prepare_disconnect(slot, keeps_will, (end == EndReason::Unwanted).then_some(0), fx);
                self.end_connection(slot, ConnectionEndCause::Gateway(gateway.kind, end), now, fx);
            }
        }
    }

    fn set_will(&mut self, slot: u32, will: Option<packet::Will<'_>>, now: Now, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        client.will = will.map(|will| Box::new(Will::new(&will, client.mountpoint(), &client.id, fx.epoch())));
        if let Some(will) = will {
            self.acl().keep_will_verdict(slot, &will, now);
            self.drop_will_denied_by_attributes(slot, now, fx);
        }
        self.will_replaced(slot, now, fx);
    }

    /// Sets the expiry of a persistent session to that of its zone, but at least to `secs`.
    fn keep_session(&mut self, slot: u32, secs: u32, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        let expiry = secs.max(zone_expiry_secs(&client.zone));
        if client.expiry == 0 || client.expiry == expiry {
            return;
        }
        self.sessions.session_changed(slot, Changed::Expiry(expiry), &mut self.clients, &self.subscriptions);
        self.sessions.set_expiry(slot, expiry, &mut self.clients, &mut self.subscriptions, &self.settings, fx);
    }

    fn set_client_address(&mut self, slot: u32, peer: SocketAddr, now: Now, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        let before = SocketAddr::from(std::mem::replace(&mut client.info.peer, peer.into()));
        if before.ip() != peer.ip() {
            // ACL rules may depend on the IP address, so the cached verdicts are discarded.
            (client.verdicts, client.acl_cache) = (AllTopicsVerdicts::default(), None);
            if client.zone.checks_deliveries() {
                self.sessions.session_changed(slot, Changed::Subject, &mut self.clients, &self.subscriptions);
            }
            if self.recheck_client(slot, &[], now, fx).is_none()
                && let Some(conn) = self.clients.cut_off(slot, fx)
            {
                self.end_if_closing(slot, conn, now, fx);
            }
        }
    }
}

impl AclCheck<'_> {
    fn authorize_gateway_request(
        &mut self,
        slot: u32,
        topic: &str,
        access: Access,
        now: Now,
        fx: &mut impl Effects,
    ) -> Reason {
        let Some((operation, topic)) = acl_request_for(&self.clients[slot], topic, access) else {
            return Reason::TopicNameInvalid;
        };
        let is_checked = is_checked_for_gateway(&self.clients[slot], operation);
        if (!is_checked || self.authorize(slot, operation, topic, now, fx) == Verdict::Allow)
            && !self.clients[slot].is_barred_from_unmounted(topic)
            && !(operation.is_publish() && self.clients[slot].is_barred_from_publishing(topic))
            && (operation.is_publish() || !self.denies_gateway_read(slot, topic, operation.qos(), fx))
        {
            return Reason::Success;
        }
        fx.report_event(Event::Denied { client: Profile(&self.clients[slot]), operation, topic });
        Reason::NotAuthorized
    }

    /// Stores the ACL verdict that back ends have just given for a will. After a failure they are asked again.
    fn keep_will_verdict(&mut self, slot: u32, will: &packet::Will<'_>, now: Now) {
        let operation = Operation::Publish { qos: will.qos, retain: will.retain };
        let mut topics = self.settings.acl_topics(will.topic);
        let has_failed = self.clients[slot].acl_cache.as_ref().is_some_and(|cache| cache.has_failure());
        if !has_failed
            && topics.any(|topic| self.permissions.depends_on_back_end(&self.clients[slot], operation, &topic))
        {
            let verdict = self.may_publish(slot, operation, will.topic, now);
            if let Some(will) = &mut self.clients[slot].will {
                will.permission = WillPermission::Answered(verdict);
            }
        }
    }

    /// Returns the ACL checks of a gateway request that have no verdict yet, like [`AclCheck::missing_verdicts`].
    pub fn missing_gateway_verdicts(
        &mut self,
        conn: ConnId,
        control: &Control<'_>,
        now: Now,
    ) -> Vec<(Operation, String)> {
        self.collect_missing_verdicts(conn, now, |client, need| match *control {
            Control::Authorize { topic, access, .. } => {
                if let Some((operation, topic)) = acl_request_for(client, topic, access)
                    && is_checked_for_gateway(client, operation)
                {
                    need(operation, topic);
                }
            }
            Control::SetWill(Some(will)) => need(Operation::Publish { qos: will.qos, retain: will.retain }, will.topic),
            _ => {}
        })
    }
}

impl Reporter<'_> {
    /// Counts a message that a gateway has dropped. The gateway knows only its topic and its QoS.
    fn record_gateway_drop(&mut self, slot: u32, topic: &str, qos: QoS, loss: LossReason, fx: &mut impl Effects) {
        let reason = match loss {
            LossReason::QueueFull => DropReason::QueueFull,
            LossReason::TooLarge => DropReason::TooLarge,
            LossReason::Expired => DropReason::Expired,
            LossReason::Rejected => DropReason::Rejected,
        };
        let topic = &[self.clients[slot].mountpoint(), topic].concat();
        let (properties, created) = (Properties::NONE, fx.epoch());
        let message =
            MessageRef { topic, payload: &[], properties, qos, retain: false, created, expiry: None, publisher: &[] };
        self.record_drop(Some(slot), &message, reason, fx);
    }

    /// Counts messages that still waited in a gateway when their sessions ended.
    pub fn count_gateway_drops(&mut self, count: usize, fx: &mut impl Effects) {
        self.record_drops(None, count, DropReason::Expired, fx);
    }
}

/// False for a read in a zone that checks only deliveries.
fn is_checked_for_gateway(client: &Client, operation: Operation) -> bool {
    operation.is_publish() || client.zone.acl_read_check != ReadCheck::Delivery
}

/// The operation and the topic that the ACL is asked about; `None` if the topic is not valid for the client.
fn acl_request_for<'a>(client: &Client, topic: &'a str, access: Access) -> Option<(Operation, &'a str)> {
    match access {
        Access::Publish => {
            let operation = Operation::Publish { qos: client.message_qos(QoS::AtLeastOnce), retain: false };
            valid_name(topic, client.zone.max_topic_levels).then_some((operation, topic))
        }
        Access::Subscribe => {
            Some((Operation::Subscribe { qos: QoS::AtMostOnce }, check_filter(topic, &client.zone).ok()?.filter()))
        }
    }
}
