//! A PINGREQ overtakes packets that have waited for [`crate::PING_WAIT_MS`], as its client would otherwise disconnect.

use model::ConnId;
use mqtt::Now;
use mqtt::packet::{Packet, kind};

use crate::{Directory, Effects, Shard};

impl Shard {
    /// Answers the PINGREQs in the waiting input of a connection, which begins with a packet. Returns the other bytes.
    pub fn handle_waiting_pings(&mut self, conn: ConnId, mut input: &[u8], now: Now, fx: &mut impl Effects) -> Vec<u8> {
        let mut others = Vec::with_capacity(input.len());
        while let Ok(Some(frame)) = mqtt::frame(input, usize::MAX)
            && frame.kind != kind::DISCONNECT
            && self.clients.lets_pings_overtake(conn)
        {
            let packet;
            (packet, input) = input.split_at(frame.length);
            if packet == [kind::PINGREQ << 4, 0] {
                self.handle_packet(conn, Packet::Pingreq, now, fx);
            } else {
                others.extend_from_slice(packet);
            }
        }
        others.extend_from_slice(input);
        others
    }
}

impl Directory {
    /// False before the CONNACK, and for a gateway, which learns from a PINGRESP that its earlier packets are done.
    pub fn lets_pings_overtake(&self, conn: ConnId) -> bool {
        let client = self.slot_of_conn(conn).map(|slot| &self[slot]);
        client.is_some_and(|client| client.is_connected() && client.info.listener.gateway.is_none())
    }
}
