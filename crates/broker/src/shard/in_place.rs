//! A large PUBLISH whose payload the driver reads straight into the buffer of its message (decisions/speed.md#large-payloads-are-read-in-place).

use model::ConnId;
use mqtt::packet::{Packet, Publish};
use mqtt::{Epoch, Message, Now};

use crate::clients::client::State;
use crate::{Directory, Effects, PacketInput, Shard};

impl Shard {
    /// Handles a PUBLISH whose payload is already in `message`. Subscribers share that buffer, unless the topic or other
    /// header fields of the message change.
    pub fn handle_publish_in_place(
        &mut self,
        conn: ConnId,
        publish: Publish<'_>,
        message: &Message,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let packet = Packet::Publish(Publish { payload: message.payload(), ..publish });
        self.buffers.encode_cache.get_or_insert_default().set_reusable_buffer(Some(message.clone()));
        self.handle_packets(conn, packet, PacketInput::default(), now, fx);
        self.buffers.encode_cache.get_or_insert_default().set_reusable_buffer(None);
    }
}

impl Directory {
    /// Encodes the message that a PUBLISH would become now, without its payload. Returns `None` if the PUBLISH is invalid.
    pub fn message_head(&self, conn: ConnId, publish: &Publish<'_>, epoch: Epoch) -> Option<Vec<u8>> {
        let client = &self[self.slot_of_conn(conn)?];
        let State::Connected { session, .. } = &client.state else { return None };
        session.encode_message_head(publish, client.mountpoint(), client.id.as_bytes(), epoch)
    }
}
