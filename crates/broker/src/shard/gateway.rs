//! The requests of gateways for which MQTT has no packet, and the PINGRESP that a waking client relies on (ADR 0055).

use std::net::SocketAddr;
use std::sync::Arc;

use mqtt::gateway::{Access, Control, End, Loss};
use mqtt::packet::{self, Ack, AckKind};
use mqtt::session::check_will;
use mqtt::topic::valid_name;
use mqtt::{MessageRef, Now, Packet, Properties, QoS, Reason, Version};

use super::{Shard, check_filter};
use crate::access::{Operation, Verdict, Verdicts};
use crate::client::{Client, ConnId, State};
use crate::drops::DropReason;
use crate::effects::Effects;
use crate::event::{Cause, Event, Profile};
use crate::replicated::notice::Mode;
use crate::replicated::request::Change;
use crate::replicated::wait::Pings;
use crate::will::Will;

impl Shard {
    /// Takes a request of a gateway, under the same conditions as [`Shard::packet`]. It ends the connection of any other client.
    #[cold]
    pub fn control(&mut self, conn: ConnId, control: Control<'_>, now: Now, fx: &mut impl Effects) {
        let Some(slot) = self.clients.at(conn).filter(|slot| self.clients[*slot].is_connected()) else {
            return;
        };
        let Some(gateway) = self.clients[slot].info.listener.gateway else {
            return self.malformed(conn, Reason::ProtocolError, now, fx);
        };
        match control {
            Control::Authorize { packet_id, topic, access } => {
                let ack = Ack::new(AckKind::Puback, packet_id, self.ask_acl(slot, topic, access, now, fx));
                fx.out(conn).packet(|bytes| ack.encode(Version::V5, bytes));
            }
            Control::SetWill(will) => match will.map(|will| check_will(&will, &self.clients[slot].zone)) {
                Some(Err(reason)) => self.malformed(conn, reason, now, fx),
                _ => self.set_will(slot, will, now, fx),
            },
            Control::Moved(peer) => self.set_peer(slot, peer, now, fx),
            Control::Dropped { topic, qos, loss } => self.dropped_by_gateway(slot, topic, qos, loss, fx),
            Control::End(end) => {
                let keeps_will = !matches!(end, End::Normal | End::Unwanted);
                self.prepare_disconnect(slot, keeps_will, (end == End::Unwanted).then_some(0), fx);
                self.end_connection(slot, Cause::Gateway(gateway.kind, end), now, fx);
            }
        }
    }

    /// Like [`Shard::missing_verdicts`], for a request of a gateway.
    pub fn missing_verdicts_of_control(
        &mut self,
        conn: ConnId,
        control: &Control<'_>,
        now: Now,
    ) -> Vec<(Operation, String)> {
        self.missing_among(conn, now, |client, need| match *control {
            Control::Authorize { topic, access, .. } => {
                if let Some((operation, topic)) = permission(client, topic, access) {
                    need(operation, topic);
                }
            }
            Control::SetWill(Some(will)) => {
                need(Operation::Publish { qos: will.qos, retain: will.retain }, will.topic)
            }
            _ => {}
        })
    }

    fn ask_acl(&mut self, slot: u32, topic: &str, access: Access, now: Now, fx: &mut impl Effects) -> Reason {
        let Some((operation, topic)) = permission(&self.clients[slot], topic, access) else {
            return Reason::TopicNameInvalid;
        };
        if self.authorize(slot, operation, topic, now, fx) == Verdict::Allow {
            return Reason::Success;
        }
        fx.event(Event::Denied { client: Profile(&self.clients[slot]), operation, topic });
        Reason::NotAuthorized
    }

    fn set_will(&mut self, slot: u32, will: Option<packet::Will<'_>>, now: Now, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        client.will = will.map(|will| Box::new(Will::new(&will, client.mount(), &client.id, fx.epoch())));
        if let Some(will) = will {
            self.keep_will_verdict(slot, &will, now);
            self.note_will(slot);
        } else {
            self.remove_will_copy(slot);
        }
        if self.clients[slot].is_replicated {
            let will = self.will_for_log(slot, now, fx);
            self.outbox.change(slot, Change::Will(will));
        }
        self.session_log.renew_header(slot);
        self.clients.note_awaited_change(slot);
    }

    /// Back ends have just answered. They cannot be asked when the will is due.
    fn keep_will_verdict(&mut self, slot: u32, will: &packet::Will<'_>, now: Now) {
        let operation = Operation::Publish { qos: will.qos, retain: will.retain };
        let mut topics = [Some(will.topic), crate::delayed::target(will.topic)].into_iter().flatten();
        if topics.any(|topic| self.permissions.depends_on_back_end(&self.clients[slot], operation, topic)) {
            let verdict = self.may_publish(slot, operation, will.topic, now);
            if let Some(will) = &mut self.clients[slot].will {
                will.verdict = Some(Arc::new(verdict.into()));
            }
        }
    }

    fn set_peer(&mut self, slot: u32, peer: SocketAddr, now: Now, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        let before = SocketAddr::from(std::mem::replace(&mut client.info.peer, peer.into()));
        if before.ip() != peer.ip() {
            // Rules of the ACL may name addresses.
            (client.verdicts, client.acl_cache) = (Verdicts::default(), None);
            self.recheck_client(slot, now, fx);
        }
        self.session_log.renew_header(slot);
        self.clients.note_change(slot);
    }

    /// The gateway knows only the topic and the QoS of the message.
    fn dropped_by_gateway(&mut self, slot: u32, topic: &str, qos: QoS, loss: Loss, fx: &mut impl Effects) {
        let reason = match loss {
            Loss::QueueFull => DropReason::QueueFull,
            Loss::TooLarge => DropReason::TooLarge,
            Loss::Expired => DropReason::Expired,
            Loss::Rejected => DropReason::Rejected,
        };
        let topic = &[self.clients[slot].mount(), topic].concat();
        let (properties, created) = (Properties::NONE, fx.epoch());
        let message = MessageRef {
            topic,
            payload: &[],
            properties,
            qos,
            retain: false,
            created,
            expiry: None,
            publisher: &[],
        };
        self.dropped(Some(slot), &message, reason, fx);
    }
}

/// The next message of a replicated session may come from the Raft log long after the acknowledgement that has released it. The PINGRESP
/// waits for that message, because the gateway then sends its client back to sleep.
impl Shard {
    #[cold]
    pub(super) fn defer_pingresp(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        self.outbox.hurry();
        let (client, batch) = (&self.clients[slot], self.outbox.latest_batch());
        let until = now.plus(crate::replicated::short_wait_ms(client.zone.session_quorum_wait));
        let first = Pings { slot, batch, until, count: 0 };
        let earlier = self.outbox.pings.remove(&client.serial).unwrap_or(first);
        self.answer_or_keep(client.serial, Pings { batch, count: earlier.count + 1, ..earlier }, now, fx);
    }

    #[inline]
    pub(super) fn answer_pings(&mut self, now: Now, fx: &mut impl Effects) {
        if !self.outbox.pings.is_empty() {
            for (serial, pings) in std::mem::take(&mut self.outbox.pings) {
                self.answer_or_keep(serial, pings, now, fx);
            }
        }
    }

    #[cold]
    fn answer_or_keep(&mut self, serial: u64, pings: Pings, now: Now, fx: &mut impl Effects) {
        let Some(client) = self.clients.get_mut(pings.slot).filter(|client| client.serial == serial) else {
            return;
        };
        let State::Connected { conn, session } = &mut client.state else { return };
        let may_get_more = session.has_capacity()
            && (client.mailbox.waiting() > 0 || !self.outbox.is_confirmed(pings.batch));
        if may_get_more && self.outbox.mode == Mode::Ready && now < pings.until {
            self.outbox.pings.insert(serial, pings);
            return;
        }
        for _ in 0..pings.count {
            session.receive(Packet::Pingreq, now, fx.out(*conn));
        }
    }
}

/// The operation and the topic that the ACL is asked about; `None` if the topic is not valid for the client.
fn permission<'a>(client: &Client, topic: &'a str, access: Access) -> Option<(Operation, &'a str)> {
    match access {
        Access::Publish => {
            let operation = Operation::Publish { qos: client.message_qos(QoS::AtLeastOnce), retain: false };
            valid_name(topic, client.zone.max_topic_levels).then_some((operation, topic))
        }
        Access::Subscribe => Some((
            Operation::Subscribe { qos: QoS::AtMostOnce },
            check_filter(topic, &client.zone).ok()?.filter(),
        )),
    }
}
