//! Outgoing lanes without a connection. Such a lane never pauses publishers: it drops its oldest messages when it is full.

use std::cmp::Ordering;

use broker::routing::routes::Destination;
use broker::sessions::handoff::registry::AbsenceReason;
use broker::{DropReason, Drops, frame_has_picks, frame_is_regrouped};
use cluster::Incarnation;

use super::Lanes;
use super::data_lane::DataLane;
use control::wire_ids::FRAME_FORWARD;

/// Counts of the messages that were queued for peers and then dropped.
#[derive(Default)]
pub(super) struct LaneDropCounts {
    /// Number of dropped messages since the start of the node.
    total: u64,
    /// Messages dropped since the last report, by the name of the peer.
    recent: Drops,
}

impl Lanes {
    pub fn set_peer_name(&mut self, peer: Destination, name: String) {
        let at = self.outgoing_index_or_insert(peer);
        self.lanes[at].name = name;
    }

    /// Marks a peer as down, so that publishers do not wait for it. The lane keeps its frames for the next connection.
    pub fn handle_peer_down(&mut self, peer: Destination, absence: AbsenceReason) {
        let Some(lane) = self.outgoing_index(peer).map(|at| &mut self.lanes[at]) else { return };
        lane.wire = None;
        lane.lane.disconnected();
        if lane.absence.is_none() {
            lane.absence = Some(absence);
            let of_groups =
                lane.lane.frames().filter(|(kind, body)| *kind == FRAME_FORWARD && frame_has_picks(body[0]));
            self.orphans.extend(of_groups.map(|(_, body)| (peer, body.concat())));
        }
    }

    /// Makes room for a frame in a lane without a connection, by dropping the oldest frames if necessary.
    #[cold]
    pub(super) fn make_room_while_disconnected(&mut self, at: usize, frame: [&[u8]; 2]) {
        let lane = &mut self.lanes[at];
        let (peer, mut dropped) = (lane.peer, 0);
        // Routing may still choose shared group members on a peer that has just gone down. Redirect such messages to other
        // members. `frame[0]` lists the chosen members.
        if lane.absence.is_some() && frame_has_picks(frame[0]) {
            self.orphans.push((peer, frame.concat()));
        }
        while !lane.lane.has_capacity_for(frame[0].len() + frame[1].len())
            && let Some(kind) = lane.lane.drop_oldest()
        {
            dropped += u64::from(kind == FRAME_FORWARD);
        }
        self.count_dropped(peer, DropReason::NodeQueueFull, dropped);
    }

    /// Records the incarnation (process) of a lane's peer, and drops frames for an earlier incarnation. Returns false if
    /// `run` is older than the known incarnation.
    pub(super) fn set_peer_incarnation(&mut self, at: usize, run: Incarnation) -> bool {
        let lane = &mut self.lanes[at];
        let (peer, kept) = (lane.peer, lane.queued_for_unreachable_peer());
        let order = lane.lane.update_peer_incarnation(run);
        if order == Ordering::Greater {
            lane.wire = None;
            self.count_dropped(peer, DropReason::NodeGone, kept);
        }
        order != Ordering::Less
    }

    pub fn has_group_frames_to_redirect(&self) -> bool {
        !self.orphans.is_empty()
    }

    /// Takes the unacknowledged frames for shared group members on peers that are down.
    pub fn take_group_frames_to_redirect(&mut self) -> Vec<(Destination, Vec<u8>)> {
        std::mem::take(&mut self.orphans)
    }

    /// Counts messages that waited for a peer and are dropped.
    pub fn count_dropped(&mut self, peer: Destination, reason: DropReason, count: u64) {
        let name = self.outgoing_index(peer).map_or("", |at| &self.lanes[at].name);
        self.dropped.total += count;
        self.dropped.recent.add(name, reason, count);
    }

    /// Counts the messages that are still queued for unreachable peers as dropped. Called when this node stops.
    pub fn count_queued_as_dropped(&mut self) {
        let kept: Vec<_> = self.lanes.iter().map(|(_, lane)| (lane.peer, lane.queued_for_unreachable_peer())).collect();
        kept.into_iter().for_each(|(peer, count)| self.count_dropped(peer, DropReason::NodeStopped, count));
    }

    /// Returns the number of queued messages for peers that were dropped since the start of the node.
    pub fn dropped_total(&self) -> u64 {
        self.dropped.total
    }

    /// Takes the drop counts since the last call, by the name of the peer.
    pub fn take_drops(&mut self) -> Drops {
        std::mem::take(&mut self.dropped.recent)
    }
}

impl DataLane {
    /// Returns the number of messages queued for an unreachable peer, except QoS 1 messages of shared groups, which are
    /// redirected.
    pub(super) fn queued_for_unreachable_peer(&self) -> u64 {
        if self.absence != Some(AbsenceReason::OutOfReach) {
            return 0;
        }
        self.lane.frames().filter(|(kind, body)| *kind == FRAME_FORWARD && !frame_is_regrouped(*body)).count() as u64
    }
}
