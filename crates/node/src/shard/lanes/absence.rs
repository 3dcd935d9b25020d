//! Outgoing lanes without a connection. Such a lane pauses no publisher: it is a queue that drops its oldest messages.

use std::cmp::Ordering;

use broker::registry::Absence;
use broker::routes::Destination;
use broker::{DropReason, Drops, frame_has_picks, frame_is_regrouped};
use cluster::Incarnation;

use super::Lanes;
use super::data_lane::DataLane;
use super::kinds::FORWARD;

/// Messages for peers that were dropped after they had waited.
#[derive(Default)]
pub(super) struct Dropped {
    /// Since the start.
    total: u64,
    /// Since the last report, by the name of the peer.
    recent: Drops,
}

impl Lanes {
    pub fn name_peer(&mut self, peer: Destination, name: String) {
        let at = self.outgoing_or_new(peer);
        self.lanes[at].name = name;
    }

    /// The peer counts as down: publishers do not wait for it. The lane keeps its frames for the next connection.
    pub fn peer_down(&mut self, peer: Destination, absence: Absence) {
        let Some(lane) = self.outgoing(peer).map(|at| &mut self.lanes[at]) else { return };
        lane.wire = None;
        lane.lane.disconnected();
        if lane.absence.is_none() {
            lane.absence = Some(absence);
            let of_groups =
                lane.lane.frames().filter(|(kind, body)| *kind == FORWARD && frame_has_picks(body[0]));
            self.orphans.extend(of_groups.map(|(_, body)| (peer, body.concat())));
        }
    }

    /// Prepares a lane without a connection for a frame, which may displace the oldest ones.
    #[cold]
    pub(super) fn prepare_unconnected(&mut self, at: usize, frame: [&[u8]; 2]) {
        let lane = &mut self.lanes[at];
        let (peer, mut dropped) = (lane.peer, 0);
        // A shard hears that a peer is down a moment before its routes say so. The picks are in the first piece.
        if lane.absence.is_some() && frame_has_picks(frame[0]) {
            self.orphans.push((peer, frame.concat()));
        }
        while !lane.lane.has_capacity_for(frame[0].len() + frame[1].len())
            && let Some(kind) = lane.lane.drop_oldest()
        {
            dropped += u64::from(kind == FORWARD);
        }
        self.count_dropped(peer, DropReason::NodeQueueFull, dropped);
    }

    /// Notes the process in which the peer of a lane runs; frames for an earlier one are dropped. Returns false if that process has
    /// ended.
    pub(super) fn renew(&mut self, at: usize, run: Incarnation) -> bool {
        let lane = &mut self.lanes[at];
        let (peer, kept) = (lane.peer, lane.kept_messages());
        let order = lane.lane.renew(run);
        if order == Ordering::Greater {
            lane.wire = None;
            self.count_dropped(peer, DropReason::NodeGone, kept);
        }
        order != Ordering::Less
    }

    pub fn has_orphans(&self) -> bool {
        !self.orphans.is_empty()
    }

    /// Takes the frames for members of shared groups that peers which are down have not acknowledged.
    pub fn take_orphans(&mut self) -> Vec<(Destination, Vec<u8>)> {
        std::mem::take(&mut self.orphans)
    }

    /// Counts messages that waited for a peer and are dropped.
    pub fn count_dropped(&mut self, peer: Destination, reason: DropReason, count: u64) {
        let name = self.outgoing(peer).map_or("", |at| &self.lanes[at].name);
        self.dropped.total += count;
        self.dropped.recent.add(name, reason, count);
    }

    /// Reports the messages that still wait for silent peers when this node has stopped.
    pub fn abandon(&mut self) {
        let kept: Vec<_> = self.lanes.iter().map(|(_, lane)| (lane.peer, lane.kept_messages())).collect();
        kept.into_iter().for_each(|(peer, count)| self.count_dropped(peer, DropReason::NodeStopped, count));
    }

    /// The number of those messages since the start.
    pub fn dropped(&self) -> u64 {
        self.dropped.total
    }

    /// Takes those since the last call, by the name of the peer.
    pub fn take_drops(&mut self) -> Drops {
        std::mem::take(&mut self.dropped.recent)
    }
}

impl DataLane {
    /// The number of messages that wait for sessions of a silent peer. QoS 1 messages of shared groups go to other members.
    pub(super) fn kept_messages(&self) -> u64 {
        if self.absence != Some(Absence::OutOfReach) {
            return 0;
        }
        self.lane.frames().filter(|(kind, body)| *kind == FORWARD && !frame_is_regrouped(*body)).count()
            as u64
    }
}
