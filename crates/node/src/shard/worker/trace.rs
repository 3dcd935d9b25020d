//! Input of the tracer, while there is one.

use broker::ClientIdentity;
use mqtt::Frame;
use mqtt::packet::Connect;

use super::*;
use crate::follow::{Follower, Following};
use crate::measure::{Measures, Measuring};
use crate::shard::tracer::Direction;
use crate::trace::Trace;

impl Worker {
    /// Replaces the node's traces, the messages that an operator follows, and what is measured.
    pub(super) fn trace(
        &mut self,
        traces: &[Arc<Trace>],
        following: Option<Arc<Following>>,
        measuring: Arc<Measuring>,
    ) {
        if traces.is_empty() && following.is_none() && measuring.is_empty() {
            self.effects.tracer = None;
            return;
        }
        let is_new = self.effects.tracer.is_none();
        let tracer = self.effects.tracer.get_or_insert_default();
        tracer.set_traces(traces);
        tracer.follower = following.map(Follower::new);
        let before = tracer.measures.take();
        tracer.measures = (!measuring.is_empty()).then(|| Measures::new(measuring, before));
        for at in self.conns.iter().map(|(at, _)| at as u32) {
            if let Some(who) = self.shard.client_at(ConnId(at)) {
                tracer.connected(at, &who);
            }
            if is_new {
                // The waiting output may begin in the middle of a packet, so it is not traced.
                tracer.output_traced(at, self.effects.outs[at as usize].out.len());
            }
        }
    }

    /// The measurements of this shard, while there are any.
    pub(super) fn measures(&mut self) -> Option<&mut Measures> {
        self.effects.tracer.as_mut()?.measures.as_mut()
    }

    /// Traces a CONNECT after it was accepted or refused. `client_id` is the id that the client has got, which may differ from
    /// the one in the packet.
    pub(super) fn trace_connect(&mut self, at: u32, bytes: &[u8], client_id: Option<&str>) {
        let Some(tracer) = &mut self.effects.tracer else { return };
        let Some(conn) = self.conns.get_mut(at as usize) else { return };
        let Some(peer) = conn.pending().map(|pending| pending.peer) else { return };
        let Ok(Some(frame)) = mqtt::frame_of(Version::V31, bytes, usize::MAX) else {
            tracer.connected_unknown(at, peer);
            return;
        };
        let connect = Connect::decode(frame.body).ok();
        // The answer has this version, also if the CONNECT is refused.
        conn.version = connect.as_ref().map_or(conn.version, |connect| connect.version);
        let said = connect.as_ref().map(|connect| connect.client_id);
        let who = ClientIdentity { client_id: client_id.or(said).unwrap_or_default(), username: None, peer };
        tracer.connected(at, &who);
        tracer.packets(&who, conn.version, Direction::Received, &bytes[..frame.length]);
    }

    /// Traces a packet of a client.
    pub(super) fn trace_received(&mut self, at: u32, version: Version, frame: &Frame<'_>, bytes: &[u8]) {
        let Some(tracer) = &mut self.effects.tracer else { return };
        match frame.kind {
            kind::PUBLISH => {
                if let Some(follower) = &mut tracer.follower {
                    self.effects.epoch = follower.distinct_time(self.effects.epoch);
                }
            }
            kind::PUBACK | kind::PUBREC if tracer.awaits_acknowledgements() => {
                if let Ok(Packet::Ack(ack)) = Packet::decode_from_client(version, frame)
                    && let Some((client, message)) = self.shard.unacknowledged(ConnId(at), ack.packet_id)
                {
                    tracer.acknowledged(client, &message.view(), &ack, self.effects.epoch);
                }
            }
            _ => {}
        }
        if tracer.is_relevant(at)
            && let Some(who) = self.shard.client_at(ConnId(at))
        {
            tracer.packets(&who, version, Direction::Received, bytes);
        }
    }

    /// Traces the output that is about to be sent.
    pub(super) fn trace_sent(&mut self, at: u32) {
        let Some(tracer) = &mut self.effects.tracer else { return };
        let Some(conn) = self.conns.get(at as usize).filter(|_| tracer.is_relevant(at)) else { return };
        let fresh = tracer.new_output(at, &self.effects.outs[at as usize].out);
        if let Some(who) = tracer.client(at).or_else(|| self.shard.client_at(ConnId(at))) {
            tracer.packets(&who, conn.version, Direction::Sent, &fresh);
        }
    }
}
