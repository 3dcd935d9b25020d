//! Streams of tables and maps to the peers, and the digests that find the differences.

use super::*;
use crate::maps::{CHUNK_BYTES, Holders, MapTransfer, merge, purge, read_entries};
use crate::table::{CopyUpdate, PeerCursor};
use crate::wire::{ByteReader, as_u64, fields, put, put_bytes, put_u64};

/// A difference of two clocks from which it is reported, and the time for which it has to last. A late frame looks like a slow clock.
const CLOCK_SKEW_MS: u64 = 2_000;
const CLOCK_SKEW_LASTS_MS: u64 = 10_000;

impl Machine {
    pub(super) fn send_table_position(&mut self, id: NodeId) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let (incarnation, seq, is_complete) = peer.copy.report_position();
        let body = [&incarnation.to_be_bytes()[..], &seq.to_be_bytes(), &[u8::from(is_complete)]].concat();
        // If the lane is full, the next exchange of digests, a second later, finds the difference.
        let _ = self.send(id, frame::TABLE_POSITION, &body);
    }

    pub(super) fn handle_table_position(&mut self, from: NodeId, body: &[u8]) {
        let mut reader = ByteReader(body);
        let (Some(incarnation), Some(seq), Some(is_complete)) = (reader.u64(), reader.u64(), reader.byte()) else {
            return;
        };
        let feed = self.owner.cursor_for_peer(incarnation, seq, is_complete != 0);
        if self.owner.synced_sequence(&feed).is_some() || matches!(feed, PeerCursor::Live { snapshot: None, .. }) {
            // Confirms the position, so that the peer accepts the stream again, even if there are no changes.
            let _ = self.send(from, frame::CHANGES, &[seq.to_be_bytes(), seq.to_be_bytes()].concat());
        }
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.feed = feed;
        }
    }

    pub(super) fn handle_table_frame(&mut self, from: NodeId, kind: u8, body: &[u8], fx: &mut dyn Effects) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let update = match kind {
            frame::CHANGES => peer.copy.apply_changes(from, body, fx),
            frame::SNAPSHOT => peer.copy.begin_snapshot(from, body, fx),
            frame::SNAPSHOT_CHUNK => peer.copy.apply_snapshot_chunk(from, body, fx),
            _ => peer.copy.end_snapshot(from, body, fx),
        };
        if update != CopyUpdate::Applied {
            self.send_table_position(from);
        }
    }

    pub(super) fn handle_repair(&mut self, from: NodeId, body: &[u8]) {
        let tables: Vec<_> = body.iter().map(|table| TableId(*table)).collect();
        if let Some(peer) = self.peers.get_mut(&from) {
            self.owner.schedule_repair(&mut peer.feed, &tables);
        }
    }

    pub(super) fn send_digests(&mut self, fx: &mut dyn Effects) {
        for id in self.cluster_peers() {
            if let Some(peer) = self.peers.get_mut(&id).filter(|peer| peer.running) {
                // The peer reported its table position before this node counted it as a member, so ask for the position
                // again.
                let ask_position = matches!(peer.feed, PeerCursor::Unknown);
                self.send_digests_to(id, ask_position, fx);
            }
        }
    }

    pub(super) fn send_digests_to(&mut self, id: NodeId, ask_position: bool, fx: &mut dyn Effects) {
        let Some(peer) = self.peers.get(&id) else { return };
        let mut body = Vec::new();
        if let Some(seq) = self.owner.synced_sequence(&peer.feed) {
            put_u64(&mut body, 1, seq);
            for (table, digest) in self.owner.digests() {
                let entry = [&[table.0][..], &digest.sum.to_be_bytes(), &digest.count.to_be_bytes()].concat();
                put(&mut body, 2, &entry);
            }
        }
        for id in self.maps.keys() {
            if let Some(records) = fx.records(*id) {
                let digest = records.buckets().digest();
                put(&mut body, 3, &[&[id.0][..], &digest.sum.to_be_bytes(), &digest.count.to_be_bytes()].concat());
            }
        }
        put_u64(&mut body, 4, self.local.members.digest().sum);
        if ask_position {
            put_u64(&mut body, 5, 1);
        }
        put_u64(&mut body, 6, self.now.unix);
        // A failed send is harmless: digests are sent again a second later.
        let _ = self.send(id, frame::DIGESTS, &body);
    }

    pub(super) fn handle_digests(&mut self, from: NodeId, body: &[u8], fx: &mut dyn Effects) {
        self.is_accepted = true;
        let (mut seq, mut tables, mut members) = (None, Vec::new(), None);
        for (number, content) in fields(body) {
            let mut inner = ByteReader(content);
            match number {
                1 => seq = as_u64(content),
                2 => {
                    if let (Some(table), Some(sum), Some(count)) = (inner.byte(), inner.u64(), inner.u64()) {
                        tables.push((TableId(table), Digest { sum, count }));
                    }
                }
                3 => {
                    if let (Some(map), Some(root), Some(count)) = (inner.byte(), inner.u64(), inner.u64()) {
                        self.repairs.record_map_size(MapId(map), count);
                        self.compare_map(from, MapId(map), root, fx);
                    }
                }
                4 => members = as_u64(content),
                5 => self.send_table_position(from),
                6 => self.check_clock_skew(from, content, fx),
                _ => {}
            }
        }
        if members.is_some_and(|sum| sum != self.local.members.digest().sum) {
            self.send_members_to(from);
        }
        let Some(peer) = self.peers.get(&from) else { return };
        let wrong = seq.map(|seq| peer.copy.differing_tables(seq, &tables)).unwrap_or_default();
        if !wrong.is_empty() {
            for table in &wrong {
                fx.report_event(Event::Repair { node: from, table: *table });
            }
            let _ = self.send(from, frame::REPAIR, &wrong.iter().map(|table| table.0).collect::<Vec<_>>());
        }
    }

    fn check_clock_skew(&mut self, from: NodeId, theirs: &[u8], fx: &mut dyn Effects) {
        let (Some(theirs), Some(peer)) = (as_u64(theirs), self.peers.get_mut(&from)) else { return };
        peer.clock_ahead = theirs.wrapping_sub(self.now.unix).cast_signed();
        let (difference, now) = (peer.clock_ahead.unsigned_abs(), self.now.at);
        peer.clocks_differ_since = (difference >= CLOCK_SKEW_MS).then(|| peer.clocks_differ_since.unwrap_or(now));
        let is_wrong =
            difference > SKEW_MAX || peer.clocks_differ_since.is_some_and(|since| now >= since + CLOCK_SKEW_LASTS_MS);
        if !std::mem::replace(&mut peer.has_clock_skew, is_wrong) && is_wrong {
            fx.report_event(Event::ClocksApart { name: peer.name.clone(), ahead: peer.clock_ahead });
        }
    }

    /// Compares the digest of a map. On the first comparison, or if it differs twice in a row (writes may be in
    /// transit), the node with the smaller identity sends its digests by bucket.
    fn compare_map(&mut self, from: NodeId, id: MapId, sum: u64, fx: &mut dyn Effects) {
        if !self.maps.contains_key(&id) || self.is_fetching_maps() {
            return;
        }
        let Some(records) = fx.records(id) else { return };
        let own = records.buckets().digest();
        let differs = own.sum != sum;
        self.repairs.record_map_size(id, own.count);
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let first = !peer.mismatches.contains_key(&id);
        let count = peer.mismatches.entry(id).or_default();
        *count = if differs { *count + 1 } else { 0 };
        let is_due = differs && (first || *count >= 2) && self.local.id < from && peer.map_sync.is_empty();
        if is_due && self.repairs.try_begin(id, from, self.now.at) {
            let mut body = vec![id.0];
            records.buckets().write(&mut body);
            let _ = self.send(from, frame::MAP_BUCKETS, &body);
        }
    }

    pub(super) fn handle_map_sync(&mut self, from: NodeId, kind: u8, body: &[u8], fx: &mut dyn Effects) {
        let Some((id, rest)) = body.split_first().map(|(id, rest)| (MapId(*id), rest)) else { return };
        let Some(records) = fx.records(id) else { return };
        if kind != frame::MAP_BUCKETS {
            self.repairs.extend(id, from, self.now.at);
        } else if self.is_fetching_maps()
            || self.is_sending_map(id, from)
            || !self.repairs.try_begin(id, from, self.now.at)
        {
            // Ignore the repair request. The peer asks again after its next comparison of digests.
            return;
        }
        let mut wanted = Vec::new();
        let transfer = match kind {
            frame::MAP_BUCKETS => records
                .buckets()
                .differing_buckets(rest)
                .filter(|buckets| buckets.iter().any(|bits| *bits != 0))
                .map(|buckets| MapTransfer::Summary { map: id, buckets, after: None }),
            frame::MAP_SUMMARY => {
                let compared = MapTransfer::compare_summary(id, &*records, rest);
                compared.map(|(keys, transfer)| {
                    wanted = keys;
                    transfer
                })
            }
            _ => {
                let (mut reader, mut keys) = (ByteReader(rest), Vec::new());
                while let Some(key) = reader.varint_bytes() {
                    keys.push(key.to_vec());
                }
                Some(MapTransfer::Wanted { map: id, keys })
            }
        };
        let Some(peer) = self.peers.get_mut(&from) else { return };
        peer.map_sync.extend(transfer);
        if !wanted.is_empty() {
            let mut body = vec![id.0];
            for key in &wanted {
                put_bytes(&mut body, key);
            }
            // If the lane is full, the digests find the difference again.
            let _ = self.send(from, frame::MAP_REQUEST, &body);
        }
    }

    fn is_sending_map(&self, map: MapId, to: NodeId) -> bool {
        self.peers.get(&to).is_some_and(|peer| peer.map_sync.iter().any(|transfer| transfer.map() == map))
    }

    pub(super) fn handle_map_records(&mut self, from: NodeId, body: &[u8], fx: &mut dyn Effects) {
        self.extend_fetch_deadline(from);
        let Some((map, count)) = self.merge_map_records(body, fx) else { return };
        // A new write arrives as a single small record. More data means that a repair is running, so extend its deadline.
        if count > 1 || body.len() >= CHUNK_BYTES {
            self.repairs.extend(map, from, self.now.at);
        }
    }

    /// Encodes the current records of the first keys for a peer, and returns the number of these keys. `None` if its lane has no
    /// capacity for bulk data.
    pub fn encode_map_records(
        &self,
        to: NodeId,
        map: MapId,
        keys: &[Box<[u8]>],
        fx: &mut dyn Effects,
    ) -> Option<(Vec<u8>, usize)> {
        self.peers.get(&to).filter(|peer| peer.lane.capacity() > BULK_RESERVE)?;
        let (records, mut body, mut count) = (fx.records(map)?, vec![map.0], 0);
        while let Some(key) = keys.get(count).filter(|_| body.len() < 16 * CHUNK_BYTES) {
            records.read(key, &mut |stamp, value| put_entry(&mut body, key, stamp, value));
            count += 1;
        }
        Some((body, count))
    }

    /// Applies the encoded records of a peer. Returns their map and their number.
    pub fn merge_map_records(&mut self, body: &[u8], fx: &mut dyn Effects) -> Option<(MapId, usize)> {
        let (id, entries) = body.split_first()?;
        let records = fx.records(MapId(*id))?;
        let (clock, now, mut count) = (&mut self.clock, self.now, 0);
        read_entries(entries, |key, stamp, value| {
            clock.observe(stamp, now);
            merge(records, key, stamp, value, Origin::Peer, now.unix);
            count += 1;
        });
        Some((MapId(*id), count))
    }

    pub(super) fn send_swim(&mut self) {
        for (to, message) in std::mem::take(&mut self.swim_out) {
            if self.is_cluster_peer(to) && self.peers.get(&to).is_some_and(|peer| peer.running && peer.link.is_some()) {
                // The failure detector tolerates lost messages.
                let _ = self.send(to, frame::SWIM, &message);
            }
        }
        self.flush_due = false;
    }

    /// Sends changes and snapshots of the tables, and transfers of the maps, as far as the lanes have capacity.
    pub(super) fn send_bulk(&mut self, fx: &mut dyn Effects) {
        let mut body = std::mem::take(&mut self.scratch);
        for peer in self.peers.values_mut().filter(|peer| peer.running && peer.lane.is_up()) {
            let mut frames = 0;
            while peer.lane.capacity() > BULK_RESERVE {
                if frames == BULK_FRAMES_MAX {
                    self.flush_due = true;
                    break;
                }
                frames += 1;
                let kind = match self.owner.next_frame(&mut peer.feed, fx, &mut body) {
                    Some(kind) => Some(kind),
                    None => match peer.map_sync.front_mut() {
                        Some(transfer) => {
                            let (kind, done) = match fx.records(transfer.map()) {
                                Some(records) => transfer.next_chunk(&*records, &mut body),
                                None => (None, true),
                            };
                            if done {
                                peer.map_sync.pop_front();
                            }
                            kind
                        }
                        None if std::mem::take(&mut peer.wants_all_maps) => {
                            body.clear();
                            Some(frame::MAPS_DONE)
                        }
                        None => break,
                    },
                };
                if let Some(kind) = kind {
                    // A record that exceeds the frame limit cannot be sent. The digests will keep differing.
                    let _ = peer.lane.push(kind, &body);
                }
            }
        }
        self.scratch = body;
    }

    /// Reports whether a node that was never a member may bring older versions of this node's records.
    pub fn set_expects_records(&mut self, expects_records: bool) {
        self.expects_records = expects_records;
    }

    /// Purges tombstones that are no longer needed: old ones, or all of them if no other node can have their records.
    pub(super) fn purge_tombstones(&mut self, fx: &mut dyn Effects) {
        let has_others = self.expects_records || self.local.members.all().nth(1).is_some();
        let holders = if has_others { Holders::Others } else { Holders::Nobody };
        for (id, upto) in &mut self.maps {
            if let Some(records) = fx.records(*id) {
                *upto = purge(records, upto.as_deref(), holders, self.now.unix);
            }
        }
    }
}
