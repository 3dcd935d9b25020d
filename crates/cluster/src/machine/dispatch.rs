//! Incoming frames of the control lanes, and the exchange that starts when a lane comes up.

use super::*;
use crate::bus::lane::{FrameSink, ResumeInfo};
use crate::maps::MapTransfer;
use crate::wire::ByteReader;

/// Maximum number of map transfers queued for one peer.
const MAP_TRANSFERS_MAX: usize = 1_000;

/// The frames of one input, copied out of the lane.
#[derive(Default)]
struct Inbox {
    bytes: Vec<u8>,
    frames: Vec<(u8, usize, usize)>,
    fresh: bool,
    resumed: bool,
}

impl FrameSink for Inbox {
    fn frame(&mut self, kind: u8, body: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(body);
        self.frames.push((kind, start, self.bytes.len()));
    }

    fn resumed(&mut self, resumed: ResumeInfo) {
        self.resumed = true;
        self.fresh |= resumed.fresh;
    }
}

impl Machine {
    /// Processes bytes that have arrived on a link.
    pub fn receive(&mut self, link: LinkId, bytes: &[u8], now: Now, fx: &mut dyn Effects) {
        self.now = now;
        let Some(id) = self.links.get(&link).copied() else { return };
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.record_link_activity(now.at);
        let mut inbox = Inbox::default();
        let sound = peer.lane.receive(bytes, now, &mut inbox).is_ok();
        if inbox.resumed {
            peer.is_greeted &= !inbox.fresh;
            if inbox.fresh {
                self.link_lost(id, fx);
                if self.is_running(id) {
                    fx.one_way_messages_lost(id);
                }
            }
            self.greet_peers(fx);
            if inbox.fresh {
                self.repeat_or_fail_requests_to(id, fx);
            }
        }
        for (kind, start, end) in inbox.frames {
            // A frame may have closed the link or ended this node's membership.
            if self.links.get(&link) != Some(&id) {
                break;
            }
            self.dispatch(id, kind, &inbox.bytes[start..end], fx);
        }
        if !sound && self.links.get(&link) == Some(&id) {
            self.close_link(id, fx);
            self.link_lost(id, fx);
            self.topology_changed = true;
        }
        self.finish_input(fx);
    }

    fn dispatch(&mut self, from: NodeId, kind: u8, body: &[u8], fx: &mut dyn Effects) {
        let is_guest = self.is_guest(from);
        match kind {
            frame::JOIN_REQUEST | frame::JOIN_COMMIT if is_guest => self.turn_guest_away(from, fx),
            _ if is_guest && !self.heeds_guest(kind) => {}
            frame::MEMBERS => self.handle_members(from, body, fx),
            frame::MEMBER_LIST => self.handle_member_list(from, body, fx),
            frame::JOIN_REQUEST => self.answer_join(from, body.first() == Some(&1), fx),
            frame::JOIN_GRANT => self.handle_join_grant(from, body, fx),
            frame::JOIN_REFUSE => self.handle_join_refusal(from, body, fx),
            frame::JOIN_COMMIT => self.handle_join_commit(from, fx),
            frame::JOINED => self.handle_joined(from, body, fx),
            frame::LEAVE_NOTICE => self.handle_leave_notice(from, body, fx),
            frame::LEAVE_NOTICE_ACK => self.handle_leave_notice_ack(from, body),
            frame::HEARTBEAT => {
                if let (Some(peer), Some(sent_at)) = (self.peers.get_mut(&from), ByteReader(body).u64()) {
                    peer.flaps.record_heartbeat(sent_at, self.now.at);
                }
            }
            frame::STOPPING => {
                if let Some(peer) = self.peers.get_mut(&from) {
                    peer.is_stopping = true;
                }
            }
            _ if !self.is_cluster_peer(from) => {
                if let Some(peer) = self.peers.get_mut(&from) {
                    peer.has_dropped_casts |= kind == frame::CAST;
                }
            }
            frame::STAY_APART => {
                if let Some(peer) = self.peers.get_mut(&from) {
                    peer.is_apart = true;
                }
                // Autoheal is off there. The link remains, so that an operator's `cluster heal` arrives.
                self.report_down(from, DownReason::Silent, fx);
                self.update_partition(fx);
            }
            frame::HEAL => {
                self.heal_partition_with(from);
                // Pass the heal command on, so that the other nodes on this side of the partition merge as well.
                if self.peers.values().any(|peer| peer.is_apart) {
                    self.heal_partition();
                }
            }
            _ if self.peers.get(&from).is_some_and(|peer| peer.is_apart) => {}
            _ => self.dispatch_from_member(from, kind, body, fx),
        }
        self.flush_due = true;
    }

    /// Handles the frames that only members on the same side of a partition exchange.
    fn dispatch_from_member(&mut self, from: NodeId, kind: u8, body: &[u8], fx: &mut dyn Effects) {
        match kind {
            frame::SWIM => self.swim.receive(body, self.now.at, &mut self.swim_out),
            frame::CAST => self.handle_one_way_message(from, body, fx),
            frame::REQUEST => self.handle_request(from, body, fx),
            frame::RESPONSE => self.handle_response(from, body, fx),
            frame::TABLE_POSITION => self.handle_table_position(from, body),
            frame::CHANGES | frame::SNAPSHOT | frame::SNAPSHOT_CHUNK | frame::SNAPSHOT_END => {
                self.handle_table_frame(from, kind, body, fx);
            }
            frame::DIGESTS => self.handle_digests(from, body, fx),
            frame::REPAIR => self.handle_repair(from, body),
            frame::MAP_WRITE => self.handle_map_records(from, body, fx),
            frame::MAP_LAST => {
                self.handle_map_records(from, body, fx);
                if let Some(map) = body.first() {
                    self.mark_map_fetched(from, MapId(*map));
                }
            }
            // A peer must not fill the memory with requests. Anti-entropy makes up for the dropped ones.
            frame::MAP_BUCKETS..=frame::MAPS_REQUEST if self.has_full_map_queue(from) => {}
            frame::MAP_BUCKETS | frame::MAP_SUMMARY | frame::MAP_REQUEST => self.handle_map_sync(from, kind, body, fx),
            frame::MAPS_REQUEST => {
                let mut maps: Vec<_> = self.maps.keys().copied().collect();
                // Send small maps first: the joining node can admit clients as soon as it has the map with users and bans.
                maps.sort_by_key(|map| fx.records(*map).map(|records| records.buckets().digest().count));
                if let Some(peer) = self.peers.get_mut(&from) {
                    peer.map_sync.extend(maps.into_iter().map(|map| MapTransfer::Full { map, after: None }));
                    peer.wants_all_maps = true;
                }
            }
            frame::MAPS_DONE => self.handle_maps_done(from, fx),
            _ => {}
        }
    }

    fn has_full_map_queue(&self, to: NodeId) -> bool {
        self.peers.get(&to).is_some_and(|peer| peer.map_sync.len() >= MAP_TRANSFERS_MAX)
    }

    /// Starts the exchange with each peer whose lane has come up. Members count as running from then on.
    pub(super) fn greet_peers(&mut self, fx: &mut dyn Effects) {
        let ready: Vec<_> =
            self.peers.iter().filter(|(_, peer)| peer.lane.is_up() && !peer.is_greeted).map(|(id, _)| *id).collect();
        for id in ready {
            self.continue_join_with(id);
            let Some(peer) = self.peers.get_mut(&id) else { continue };
            if !std::mem::replace(&mut peer.is_introduced, true) {
                self.send_leave_notice(id);
                self.send_member_list(id);
                self.send_members_to(id);
            }
            if self.is_cluster_peer(id) {
                self.start_exchange_with(id, fx);
            }
        }
    }

    fn start_exchange_with(&mut self, id: NodeId, fx: &mut dyn Effects) {
        let autoheal = self.autoheal;
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.is_greeted = true;
        if !autoheal && !peer.running && peer.down_reason == Some(DownReason::Silent) {
            peer.is_apart = true;
            fx.report_event(Event::Healed { together: false });
        }
        if peer.is_apart {
            // The send cannot fail, because a new lane has capacity.
            let _ = self.send(id, frame::STAY_APART, &[]);
            return;
        }
        self.send_members_to(id);
        self.send_table_position(id);
        self.send_digests_to(id, false, fx);
        self.resume_fetch_from(id);
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let incarnation = peer.incarnation;
        self.swim.announce_to(id, incarnation, self.now.at, &mut self.swim_out);
        if !peer.running {
            peer.running = true;
            peer.down_reason = None;
            let name = peer.name.clone();
            fx.node_up(id, incarnation);
            fx.report_event(Event::Up { id, name, incarnation });
            self.update_partition(fx);
        }
    }
}
