//! The frames of other shards and nodes, and the changes of the lanes to those nodes.

use super::*;

impl Worker {
    pub(super) fn apply_control_input(&mut self, input: &ShardInput, now: Now) {
        let fx = &mut self.effects;
        match *input {
            ShardInput::Masked(peer, absence) => fx.lanes.handle_peer_down(peer, absence),
            ShardInput::Unmasked(peer, incarnation) => fx.lanes.handle_peer_up(peer, incarnation),
            ShardInput::Named(peer, ref name, _) => fx.lanes.set_peer_name(peer, name.clone()),
            ShardInput::ReceiptsNeeded(are_needed) => fx.needs_receipts = are_needed,
            ShardInput::AskAlive(peer) => fx.lanes.probe_liveness(peer),
            ShardInput::AwaitFlush(query) => fx.lanes.await_flush(query),
            ShardInput::RoutesIn(ticket) => {
                fx.observers.unrouted.retain(|(other, _)| *other != ticket);
                if fx.release_output(ticket) {
                    return;
                }
            }
            _ => {}
        }
        input.apply(&mut self.shard, now, fx);
        if let ShardInput::Forgotten(peer) = *input {
            fx.lanes.remove_peer(peer);
        }
    }

    /// Handles frames from another shard or node. The state machine forwards a peer's frames to the sibling shards that want
    /// them.
    pub(super) fn handle_frames(&mut self, from: Destination, frames: &mut FrameBatch) {
        let (frame_bytes, sent) = (frames.bytes(), self.shard.stats().messages_sent);
        frames.drain(|bytes, shared| match shared {
            None => self.shard.handle_forwarded(from, bytes, &mut self.effects),
            Some(message) => self.shard.handle_forwarded_by_ref(from, bytes, &message, &mut self.effects),
        });
        self.bulk.record_forwarded_frames(frame_bytes, self.shard.stats().messages_sent - sent);
    }

    pub(super) fn read_lanes(&mut self, now: Now) -> bool {
        let (mut lost, mut alive) = (Vec::new(), Vec::new());
        let at = self.cluster_now(now);
        let mut received = std::mem::take(&mut self.received_frames);
        // Do not read frames while a sibling shard is behind, because they may have to be forwarded to it.
        let with_frames = !self.effects.siblings_are_behind;
        let more = self.effects.lanes.read(with_frames, at, &mut received, &mut lost, &mut alive);
        self.effects.notes.extend(alive.into_iter().map(|peer| ShardNotification::Alive { peer }));
        received.drain(|peer, frames| self.handle_frames(peer, frames));
        self.received_frames = received;
        self.report_lost_lanes(lost);
        more
    }

    /// Redirects messages for shared group members on a lost peer to other members of their groups.
    #[cold]
    pub(super) fn redirect_group_messages(&mut self) {
        for (peer, frame) in self.effects.lanes.take_group_frames_to_redirect() {
            self.shard.redispatch_unacked_frame(peer, &frame, &mut self.effects);
        }
    }

    pub(super) fn report_lost_lanes(&mut self, lost: Vec<Destination>) {
        self.effects.notes.extend(lost.into_iter().map(|peer| ShardNotification::LaneLost { peer }));
    }

    pub(super) fn cluster_now(&self, now: Now) -> cluster::Now {
        cluster::Now::new(now.0, self.effects.epoch.0)
    }
}
