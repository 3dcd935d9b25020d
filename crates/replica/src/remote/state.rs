//! The state of one participant as a guest and as an upstream. `source`, `intake`, `calls` and `upstream` change it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use consensus::{Effect, NodeKey, Position};
use model::delayed::Key;

use super::wire::{Call, CopyFlags, Frame, GroupTotals, GuestSettings, RecentKey};
use crate::filters::RouteChange;
use crate::id_filter::IdFilterWriter;
use crate::notice::ResyncedSession;
use crate::request::ConnAddress;

pub(crate) struct Remote {
    /// The number of this process, see [`consensus::Setup::run`].
    pub(super) run: u64,
    /// The id of the last subscription. It begins at random, so that frames for an earlier process do not match.
    pub(super) last_id: u32,
    /// `Some` while the shards do not follow the node's own replica.
    pub guest: Option<Box<GuestState>>,
    /// Reads for guests, by ticket.
    pub(super) loads: BTreeMap<u64, GuestLoad>,
    /// The position of the local replica at the last turn that ended between two entries.
    pub(super) position: Option<Position>,
    /// The time of the last periodic work.
    pub(super) stepped_at: u64,
    pub out: Vec<Effect>,
}

impl Remote {
    pub fn new(run: u64, seed: u64) -> Remote {
        let (guest, loads, position, stepped_at, out) = Default::default();
        Remote { run, last_id: (seed ^ (seed >> 32) ^ run) as u32 >> 11, guest, loads, position, stepped_at, out }
    }

    pub(super) fn send(&mut self, to: NodeKey, frame: &Frame) {
        self.out.push(Effect::Send(to, frame.encode(&[])));
    }
}

pub(super) struct GuestLoad {
    pub node: NodeKey,
    pub id: u32,
    pub call: u64,
    pub bytes: u64,
    /// See [`super::wire::Reply::Loaded`].
    pub keys: Vec<Key>,
    pub rest: Vec<Key>,
}

/// All that a guest knows about its group. It outlasts a change of upstream.
#[derive(Default)]
pub(crate) struct GuestState {
    pub link: Option<UpstreamLink>,
    /// The upstreams that were asked since the last subscription that worked, and the number of such attempts.
    pub(super) tried: Vec<NodeKey>,
    pub(super) attempts: u32,
    pub(super) subscribe_at: u64,
    /// The last time at which an upstream or the local replica was feeding the shards.
    pub served_at: u64,
    /// The index of the last entry of which the shards may have got notices.
    pub(super) reach: u64,
    /// The value of `reach` at the last periodic work. A local replica that has applied this entry has nearly caught up.
    pub(super) earlier_reach: u64,
    pub(super) recent: RecentKey,
    /// The index of the snapshot with which the local replica has begun. It has no wills and read tasks from up to there.
    pub snapshot_index: u64,
    /// Route changes that the shards have not got yet; `None` while the node has no complete routes of the group.
    pub routes: Option<VecDeque<RouteChange>>,
    /// True if `routes` replaces all earlier routes.
    pub are_routes_new: bool,
    pub subscribed_in: u64,
    pub ids: Option<IdFilterWriter>,
    /// True if the node has just lost its replica. Any client id may then have a session, until an upstream has sent the ids.
    pub had_replica: bool,
    /// The filters that the shards refuse for this group.
    pub refusing: BTreeSet<Arc<str>>,
    pub copies: CopyFlags,
    /// True once this node has been asked to send its delayed messages again.
    pub are_delayed_renewed: bool,
    pub totals: GroupTotals,
    pub calls: PendingCalls,
}

/// A subscription at an upstream.
pub(crate) struct UpstreamLink {
    pub upstream: NodeKey,
    pub(super) id: u32,
    /// The routes and refused filters so far; `None` once the state is complete.
    pub(super) incoming: Option<IncomingState>,
    pub(super) resynced: Vec<ResyncedSession>,
    /// True once the connections get their notices from this upstream.
    pub is_open: bool,
    pub(super) received: u64,
    pub(super) unconfirmed_bytes: usize,
    pub(super) heard_at: u64,
    pub(super) sent_at: u64,
    pub(super) call_frames: u64,
    pub(super) settings: GuestSettings,
    /// The time since which another replica looks like a better upstream.
    pub(super) unfit_since: Option<u64>,
    /// An index that another replica has applied and the feed has not reached, and the time since when.
    pub(super) behind: Option<(u64, u64)>,
}

#[derive(Default)]
pub(super) struct IncomingState {
    pub routes: VecDeque<RouteChange>,
    pub refusing: BTreeSet<Arc<str>>,
}

impl UpstreamLink {
    pub(super) fn new(upstream: NodeKey, id: u32, settings: GuestSettings, now: u64) -> UpstreamLink {
        UpstreamLink {
            upstream,
            id,
            incoming: Some(IncomingState::default()),
            resynced: Vec::new(),
            is_open: false,
            received: 0,
            unconfirmed_bytes: 0,
            heard_at: now,
            sent_at: now,
            call_frames: 0,
            settings,
            unfit_since: None,
            behind: None,
        }
    }

    pub fn has_state(&self) -> bool {
        self.incoming.is_none()
    }

    pub fn is_receiving_state(&self) -> bool {
        self.received > 0 && !self.has_state()
    }
}

impl GuestState {
    /// Forgets the subscription. Its unanswered calls go to the next source.
    pub(super) fn take_link(&mut self) -> Option<UpstreamLink> {
        let calls = &mut self.calls;
        std::mem::take(&mut calls.sent).into_values().rev().for_each(|call| calls.unsent.push_front(call));
        calls.sent_blobs = 0;
        self.link.take()
    }
}

/// The calls of a guest. The shards limit their number: each belongs to a waiting connection, or to a read.
#[derive(Default)]
pub(crate) struct PendingCalls {
    pub unsent: VecDeque<PendingCall>,
    pub sent: BTreeMap<u64, PendingCall>,
    pub(super) sent_blobs: usize,
    pub(super) last: u64,
}

impl PendingCalls {
    pub fn iter(&self) -> impl Iterator<Item = &PendingCall> {
        self.sent.values().chain(&self.unsent)
    }

    /// Removes the calls that match, and returns their callers.
    pub fn remove_if(&mut self, matches: impl Fn(&PendingCall) -> bool) -> Vec<Caller> {
        let callers = self.iter().filter(|call| matches(call)).map(|call| call.caller).collect();
        self.unsent.retain(|call| !matches(call));
        self.sent.retain(|_, call| !matches(call));
        self.sent_blobs = self.sent.values().map(|pending| pending.call.blob_count()).sum();
        callers
    }
}

pub(crate) struct PendingCall {
    pub call: Call,
    pub caller: Caller,
    pub since: u64,
}

/// The receiver of the answer to a call.
#[derive(Clone, Copy)]
pub(crate) enum Caller {
    /// A shard, with its own number for the read.
    Fetch(u16, u64),
    Probe(ConnAddress),
    Owner(ConnAddress),
    /// The number of a query about delayed messages.
    Copies(u64),
}
