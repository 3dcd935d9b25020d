//! An operator gives up a message in flight, on which its client has stalled.

use model::queue_view::checksum;
use mqtt::packet::{Ack, AckKind};
use mqtt::{Now, QoS, Reason};

use super::queue_view::inflight;
use crate::clients::client::{Client, State};
use crate::sessions::ShardSessions;
use crate::{Directory, Effects, Shard};

/// Number of removals that a shard remembers.
const GIVEN_UP_MAX: usize = 32;

impl Shard {
    /// Gives up the message in flight with this [`checksum`], as if its client had received it. Returns false if there is none.
    pub fn remove_inflight(&mut self, client_id: &str, sum: u64, now: Now, fx: &mut impl Effects) -> bool {
        let given_up = &mut self.sessions.given_up;
        if !given_up.iter().any(|(client, other)| (&**client, *other) == (client_id, sum)) {
            given_up.truncate(GIVEN_UP_MAX - 1);
            given_up.push_front((client_id.into(), sum));
        }
        let Some(slot) = self.clients.find(client_id) else { return false };
        let Some((id, qos)) = find_inflight(&self.clients[slot], sum) else { return false };
        if let State::Disconnected(kept) = &mut self.clients[slot].state {
            kept.inflight.withdraw(id);
        } else {
            let kind = if qos == QoS::ExactlyOnce { AckKind::Pubrec } else { AckKind::Puback };
            self.session_acknowledged(slot, Ack::new(kind, id, Reason::Success), &[], now, fx);
        }
        true
    }
}

impl ShardSessions {
    /// A shared group takes its QoS 1 messages back when a connection ends. One that an operator has given up meanwhile must not return.
    pub(super) fn drop_given_up(&mut self, slot: u32, clients: &mut Directory) {
        let client = &mut clients[slot];
        let own = Vec::from_iter(self.given_up.iter().filter(|(id, _)| **id == *client.id).map(|it| it.1));
        for sum in own {
            if let (Some((id, QoS::AtLeastOnce)), State::Connected { session, .. }) =
                (find_inflight(client, sum), &mut client.state)
            {
                session.withdraw(id);
                if client.is_replicated() {
                    self.outbox.push_taken(slot, &[id]);
                }
            }
        }
    }
}

/// Returns the packet identifier and the QoS of the message in flight with this [`checksum`].
fn find_inflight(client: &Client, sum: u64) -> Option<(u16, QoS)> {
    let (entry, _) = inflight(client).find(|(_, message)| checksum(message.as_bytes()) == sum)?;
    Some((entry.packet_id(), entry.options().qos))
}
