//! The state that this node keeps of another node.

use std::collections::{BTreeMap, VecDeque};

use super::flapping::FlapDetector;
use crate::bus::handshake::{self, Trust};
use crate::bus::lane::{Lane, LaneLimits};
use crate::effects::{DownReason, LinkId, MapId};
use crate::id::{ClusterId, Incarnation, NodeId, Secret};
use crate::maps::MapTransfer;
use crate::name::NodeName;
use crate::table::{PeerCursor, TableCopy};

/// Times of silence after which a peer counts as down, in milliseconds.
const SILENCE: SilenceLimits = SilenceLimits { unconfirmed: 1_650, confirmed: 1_200, without_link: 1_500 };
/// The silence limits for a link that loses packets. They are long, because on such a link both the heartbeats and the
/// failure detector are often wrong.
const SILENCE_LOSSY: SilenceLimits = SilenceLimits { unconfirmed: 8_000, confirmed: 6_000, without_link: 8_000 };
/// The silence limits on a flapping link.
const SILENCE_FLAPPING: SilenceLimits = SilenceLimits { unconfirmed: 2_000, confirmed: 2_000, without_link: 2_000 };
/// Milliseconds of silence that indicate packet loss or an outage, as heartbeats arrive every 400 ms. The [`FlapDetector`]
/// tells the two causes apart.
const LOSSY_SILENCE: u64 = 700;
/// Milliseconds that a link counts as lossy after `LOSSY_SILENCE` without input.
const LOSSY_FOR: u64 = 60_000;
/// Limits of a control lane. Bulk transfers leave [`super::BULK_RESERVE`] of the buffer free.
const LIMITS: LaneLimits = LaneLimits { buffer_bytes_max: 8 * 1024 * 1024, frame_bytes_max: 32 * 1024 * 1024 };

/// Times of silence after which a peer counts as down: `unconfirmed` without any other sign, `confirmed` if the failure
/// detector has no answer from the peer either, and `without_link` if the peer has no link.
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
    /// The trust of the last link.
    pub trust: Trust,
    /// True if the last link has the capability [`handshake::ENCRYPTS`].
    pub encrypts: bool,
    /// The secret that the peer has sent on the last link, and whether it has sent one or said that it has none.
    pub told_secret: Option<Secret>,
    pub has_told_secret: bool,
    /// Whether the peer is running, as far as this node knows.
    pub running: bool,
    /// True if the peer was sent the initial frames that every node gets once per connection, even if it is not a member.
    pub is_introduced: bool,
    /// True if the exchange of member sets and table positions with this peer has started on the current lane.
    pub is_greeted: bool,
    /// Whether one-way messages on the current lane were dropped, because the peer did not count as a member.
    pub has_dropped_casts: bool,
    /// True if the peer is reachable again after a network partition, but waits for an operator's `cluster heal`.
    pub is_apart: bool,
    /// Whether the peer has announced its stop.
    pub is_stopping: bool,
    /// The time at which a connection from an older, still running process of this peer was last refused.
    pub duplicate_at: Option<u64>,
    /// Number of consecutive connections that the peer closed before it sent a frame.
    pub early_closes: u32,
    pub down_reason: Option<DownReason>,
    /// Whether the peer's process is known to have ended: after a silence, its host refused a connection.
    pub has_ended: bool,
    /// Time at which the link was lost or the peer counted as down.
    pub lost_at: u64,
    /// Time at which the peer was last heard, on its control link or on another connection.
    pub heard_at: u64,
    /// Time of the last input on the peer's control link.
    pub link_heard_at: u64,
    pub sent_at: u64,
    /// Milliseconds by which the peer's wall clock is ahead of this node's.
    pub clock_ahead: i64,
    /// The time since which the two clocks seem to differ, and whether that has lasted too long for a mere delay.
    pub clocks_differ_since: Option<u64>,
    pub has_clock_skew: bool,
    /// Time of the last heartbeat sent to the peer.
    pub heartbeat_at: u64,
    pub flaps: FlapDetector,
    /// The time until which the link counts as lossy.
    lossy_until: u64,
    pub feed: PeerCursor,
    pub copy: TableCopy,
    pub map_sync: VecDeque<MapTransfer>,
    /// Whether the peer has requested all maps and waits for the end marker.
    pub wants_all_maps: bool,
    /// Number of consecutive comparisons in which the digests of a map differed.
    pub mismatches: BTreeMap<MapId, u32>,
    /// Time at which the link is closed if neither a member nor a join needs it.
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
            trust: peer.trust,
            encrypts: false,
            told_secret: None,
            has_told_secret: false,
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
            clocks_differ_since: None,
            has_clock_skew: false,
            heartbeat_at: at,
            flaps: FlapDetector::default(),
            lossy_until: 0,
            feed: PeerCursor::default(),
            copy: TableCopy::default(),
            map_sync: VecDeque::new(),
            wants_all_maps: false,
            mismatches: BTreeMap::new(),
            linger_until: 0,
        }
    }

    pub fn is_guest(&self) -> bool {
        self.trust == Trust::Guest
    }

    /// Forgets everything that was sent to the peer, because it has restarted or was down.
    pub fn reset_lane(&mut self, epoch: u64) {
        self.lane = Lane::new(epoch, LIMITS);
        self.is_greeted = false;
        self.has_dropped_casts = false;
        self.is_stopping = false;
        self.feed = PeerCursor::default();
        self.map_sync.clear();
        self.wants_all_maps = false;
        self.mismatches.clear();
    }

    /// Whether the peer counts as down, but may still be running out of reach.
    pub fn may_be_alive(&self) -> bool {
        !self.running && self.link.is_none() && self.down_reason == Some(DownReason::Silent) && !self.has_ended
    }

    pub fn record_activity(&mut self, at: u64) {
        let gap = at.saturating_sub(self.heard_at);
        if gap > LOSSY_SILENCE {
            self.flaps.silence_ended(gap, at, at >= self.lossy_until);
            self.lossy_until = at + LOSSY_FOR;
        }
        self.heard_at = at;
    }

    pub fn record_link_activity(&mut self, at: u64) {
        self.record_activity(at);
        if at.saturating_sub(std::mem::replace(&mut self.link_heard_at, at)) > LOSSY_SILENCE {
            self.flaps.link_resumed(at);
        }
    }

    /// Whether the peer has been silent for so long that it counts as down. `detected_alive` is the view of the failure
    /// detector.
    pub fn is_silent(&self, at: u64, detected_alive: Option<bool>) -> bool {
        let limits = if at >= self.lossy_until {
            // Short outages delay heartbeats just as steady loss does, so the long limits need a silence as well.
            if self.flaps.has_steady_loss(at) { &SILENCE_FLAPPING } else { &SILENCE }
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
