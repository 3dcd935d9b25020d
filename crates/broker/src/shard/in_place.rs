//! A large PUBLISH whose payload the driver reads straight into the buffer of its message (ADR 0050).

use mqtt::packet::{Packet, Publish};
use mqtt::{Epoch, Message, Now};

use super::{Input, Shard};
use crate::client::{ConnId, State};
use crate::effects::Effects;

impl Shard {
    /// Returns the encoding, without the payload, of the message that a PUBLISH would become now; `None` if it is not valid.
    pub fn message_head(&self, conn: ConnId, publish: &Publish<'_>, epoch: Epoch) -> Option<Vec<u8>> {
        let client = &self.clients[self.clients.at(conn)?];
        let State::Connected { session, .. } = &client.state else { return None };
        session.message_head(publish, client.mount(), client.id.as_bytes(), epoch)
    }

    /// Handles a PUBLISH that has the payload of `message`. Subscribers share that buffer, unless the message gets another head.
    pub fn publish_in_place(
        &mut self,
        conn: ConnId,
        publish: Publish<'_>,
        message: &Message,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let packet = Packet::Publish(Publish { payload: message.payload(), ..publish });
        self.buffers.encode_cache.get_or_insert_default().offer(Some(message.clone()));
        self.packets(conn, packet, Input::default(), now, fx);
        self.buffers.encode_cache.get_or_insert_default().offer(None);
    }
}
