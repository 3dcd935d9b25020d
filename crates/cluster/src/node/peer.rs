//! The state that this node keeps of another node.

use std::collections::{BTreeMap, VecDeque};

use super::flapping::FlapDetector;
use crate::bus::handshake;
use crate::bus::lane::{Lane, Limits};
use crate::effects::{DownReason, LinkId, MapId};
use crate::id::{ClusterId, Incarnation, NodeId};
use crate::name::NodeName;
use crate::replica::MapTransfer;
use crate::table::{Feed, TableCopy};

/// Times of silence after which a peer counts as down, in milliseconds.
const SILENCE: SilenceLimits = SilenceLimits { unconfirmed: 1_650, confirmed: 1_200, without_link: 1_500 };
/// The same on a link that loses packets. There both the link and the failure detector are often wrong, and a late
/// decision is better than a wrong one.
const SILENCE_LOSSY: SilenceLimits =
    SilenceLimits { unconfirmed: 8_000, confirmed: 6_000, without_link: 8_000 };
/// The same on a flapping link.
const SILENCE_FLAPPING: SilenceLimits =
    SilenceLimits { unconfirmed: 2_000, confirmed: 2_000, without_link: 2_000 };
/// Heartbeats arrive every 400 ms. A longer silence than this is packet loss or an outage, and the [`FlapDetector`]
/// tells which.
const LOSSY_SILENCE: u64 = 700;
/// Time for which a link counts as lossy after such a silence. With 30 % loss there is one about every ten seconds.
const LOSSY_FOR: u64 = 60_000;
/// Limits of a control lane. Bulk transfers leave [`super::BULK_RESERVE`] of the buffer free.
const LIMITS: Limits = Limits { buffer_bytes_max: 8 * 1024 * 1024, frame_bytes_max: 32 * 1024 * 1024 };

/// Times of silence after which a peer counts as down: without any hint, if the failure detector has no answer from it
/// either, and if it has no link.
struct SilenceLimits {
    unconfirmed: u64,
    confirmed: u64,
    without_link: u64,
}

/// A connection with a peer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Link {
    pub id: LinkId,
    pub since: u64,
    pub dialled_by: NodeId,
}

/// Another node that is or was connected.
#[derive(Debug)]
pub(crate) struct Peer {
    pub name: NodeName,
    pub incarnation: Incarnation,
    pub cluster: ClusterId,
    pub lane: Lane,
    pub link: Option<Link>,
    /// Whether it serves, as far as this node knows.
    pub running: bool,
    /// Whether it has been sent the frames that even nodes outside the cluster get once per connection.
    pub is_introduced: bool,
    /// Whether the exchange between members has started on the current lane.
    pub is_greeted: bool,
    /// Whether casts on the current lane were dropped, as it did not count as a member.
    pub has_dropped_casts: bool,
    /// Whether it stays apart after a partition.
    pub is_apart: bool,
    /// Whether it has announced that it stops.
    pub is_stopping: bool,
    /// Time at which an earlier incarnation that still runs was last refused.
    pub duplicate_at: Option<u64>,
    /// Number of consecutive connections that it closed before it sent a frame.
    pub early_closes: u32,
    pub down_reason: Option<DownReason>,
    /// Whether its process is known to have ended: after a silence, its host refused a connection.
    pub has_ended: bool,
    /// Time at which the link was lost or the peer counted as down.
    pub lost_at: u64,
    /// Time at which it was last heard, on its link or otherwise.
    pub heard_at: u64,
    /// Time of the last input on its link.
    pub link_heard_at: u64,
    pub sent_at: u64,
    /// Milliseconds by which its wall clock is ahead of this node's.
    pub clock_ahead: i64,
    /// Time of the last heartbeat sent to it.
    pub heartbeat_at: u64,
    pub flaps: FlapDetector,
    /// The link counts as lossy until then.
    lossy_until: u64,
    pub feed: Feed,
    pub copy: TableCopy,
    pub map_sync: VecDeque<MapTransfer>,
    /// Whether it has requested all maps and waits for the end marker.
    pub wants_all_maps: bool,
    /// Number of consecutive comparisons in which the digests of a map differed.
    pub mismatches: BTreeMap<MapId, u32>,
    /// Time at which a link without a purpose is closed.
    pub linger_until: u64,
}

impl Peer {
    pub fn new(peer: &handshake::Peer, epoch: u64, at: u64) -> Self {
        Self {
            name: peer.name.clone(),
            incarnation: peer.incarnation,
            cluster: peer.cluster,
            lane: Lane::new(epoch, LIMITS),
            link: None,
            running: false,
            is_introduced: false,
            is_greeted: false,
            has_dropped_casts: false,
            is_apart: false,
            is_stopping: false,
            duplicate_at: None,
            early_closes: 0,
            down_reason: None,
            has_ended: false,
            lost_at: at,
            heard_at: at,
            link_heard_at: at,
            sent_at: at,
            clock_ahead: 0,
            heartbeat_at: at,
            flaps: FlapDetector::default(),
            lossy_until: 0,
            feed: Feed::default(),
            copy: TableCopy::default(),
            map_sync: VecDeque::new(),
            wants_all_maps: false,
            mismatches: BTreeMap::new(),
            linger_until: 0,
        }
    }

    /// Forgets everything that was sent to it, because its process is a new one or was down.
    pub fn start_over(&mut self, epoch: u64) {
        self.lane = Lane::new(epoch, LIMITS);
        self.is_greeted = false;
        self.has_dropped_casts = false;
        self.is_stopping = false;
        self.feed = Feed::default();
        self.map_sync.clear();
        self.wants_all_maps = false;
        self.mismatches.clear();
    }

    /// Whether it does not serve but may still be running, out of reach.
    pub fn may_be_alive(&self) -> bool {
        !self.running
            && self.link.is_none()
            && self.down_reason == Some(DownReason::Silent)
            && !self.has_ended
    }

    pub fn heard(&mut self, at: u64) {
        let gap = at.saturating_sub(self.heard_at);
        if gap > LOSSY_SILENCE {
            self.flaps.silence_ended(gap, at, at >= self.lossy_until);
            self.lossy_until = at + LOSSY_FOR;
        }
        self.heard_at = at;
    }

    pub fn heard_on_link(&mut self, at: u64) {
        self.heard(at);
        if at.saturating_sub(std::mem::replace(&mut self.link_heard_at, at)) > LOSSY_SILENCE {
            self.flaps.link_resumed(at);
        }
    }

    /// Whether it has been silent for so long that it counts as down. `detected_alive`: the view of the failure
    /// detector.
    pub fn is_silent(&self, at: u64, detected_alive: Option<bool>) -> bool {
        let limits = if at >= self.lossy_until {
            &SILENCE
        } else if self.flaps.may_lose_packets(at) {
            &SILENCE_LOSSY
        } else {
            &SILENCE_FLAPPING
        };
        let silence = at.saturating_sub(self.heard_at);
        if self.link.is_none() {
            return self.running && silence.min(at.saturating_sub(self.lost_at)) > limits.without_link;
        }
        silence > limits.unconfirmed || (silence > limits.confirmed && detected_alive == Some(false))
    }
}
