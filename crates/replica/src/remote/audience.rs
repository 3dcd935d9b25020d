//! The guests that a replica feeds, and its recent wills and read tasks. A guest that changes its upstream gets these again. This
//! state is not replicated.

use std::collections::VecDeque;
use std::sync::Arc;

use consensus::{Blob, EntryInfo, NodeKey, Position};
use model::timing::replica::RECENT_MS;

use super::feed::Feed;
use super::notices::WireWill;
use super::wire::{Call, CopyFlags, FeedItem, GroupTotals, GuestSettings, RecentKey, Subscribe};
use crate::buffer_query::BufferSizes;
use crate::id_filter::portable_hash;
use crate::notice::LoggedWill;
use crate::queues::item::QueueItem;

/// Maximum memory for the wills and read tasks of the last [`RECENT_MS`].
const RECENT_BYTES_MAX: usize = 16 << 20;

#[derive(Default)]
pub(crate) struct Audience {
    /// True while an upstream feeds the shards of this node. A local replica then sends them no notices.
    pub is_served: bool,
    /// The other nodes that are running.
    pub running: Vec<NodeKey>,
    pub guests: Vec<Guest>,
    /// True if a session was attached or detached. The guests then get the applied index at once, because an attach request fails
    /// if its node has not seen the previous one.
    pub has_presence_changed: bool,
    /// The hashes of the client ids that have got a session or a will copy in this turn.
    pub(super) new_ids: Vec<u8>,
    recent: VecDeque<Recent>,
    recent_bytes: usize,
    last_key: RecentKey,
}

/// A node that has subscribed at this replica.
pub(crate) struct Guest {
    pub node: NodeKey,
    pub feed: Feed,
    pub(super) stage: GuestStage,
    pub(super) subscription: Subscribe,
    pub(super) heard_at: u64,
    pub(super) sent_at: u64,
    /// The number of the guest's frames that had calls or settings.
    pub(super) call_frames: u64,
    /// Calls that have not been started. `loading_bytes` is the total size of the running reads.
    pub(super) calls: VecDeque<(u64, Call)>,
    pub(super) loading_bytes: u64,
    /// The number of further ids that the guest's Bloom filter can take.
    pub(super) ids_left: usize,
    pub(super) told: ToldState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum GuestStage {
    /// The feed cannot begin yet: this replica is behind the guest, or in the middle of an entry.
    Waiting,
    /// The guest has got the routes and the state, but not its sessions. These may still be attached to its previous process.
    HasState,
    Open,
    /// The subscription ends with this turn.
    Closing,
}

/// The values that a guest has last got.
#[derive(Default)]
pub(super) struct ToldState {
    pub progress: Option<(Position, u64)>,
    pub copies: CopyFlags,
    pub totals: GroupTotals,
    pub sizes: Option<BufferSizes>,
}

/// A will or a read task that is kept for repetition. A `Resync` would not bring it, as it is in no queue of a connection.
pub(super) struct Recent {
    key: RecentKey,
    time: u64,
    pub what: RecentNotice,
}

pub(super) enum RecentNotice {
    /// A will, and whether this node is the one to report it.
    Will(WireWill, bool),
    Yielded {
        node: NodeKey,
        shard: u16,
        key: Arc<str>,
        items: Vec<QueueItem>,
    },
}

impl Guest {
    pub(super) fn new(node: NodeKey, subscription: Subscribe, now: u64) -> Guest {
        Guest {
            node,
            feed: Feed::default(),
            stage: GuestStage::Waiting,
            subscription,
            heard_at: now,
            sent_at: now,
            call_frames: 0,
            calls: VecDeque::new(),
            loading_bytes: 0,
            ids_left: 0,
            told: ToldState::default(),
        }
    }

    pub fn has_state(&self) -> bool {
        matches!(self.stage, GuestStage::HasState | GuestStage::Open)
    }

    pub fn settings(&self) -> &GuestSettings {
        &self.subscription.settings
    }
}

impl Recent {
    /// Adds this notice to the feed of a guest, if it concerns that guest.
    pub fn send_to(&self, guest: NodeKey, feed: &mut Feed) {
        match &self.what {
            RecentNotice::Will(will, _) => feed.push(&FeedItem::Will(self.key, will.clone())),
            RecentNotice::Yielded { node, shard, key, items } if *node == guest => {
                feed.push(&FeedItem::Yielded(self.key, *shard, key, items.clone()))
            }
            RecentNotice::Yielded { .. } => {}
        }
    }

    fn bytes(&self) -> usize {
        size_of::<Recent>()
            + match &self.what {
                RecentNotice::Will(will, _) => will.message.0.as_bytes().len(),
                RecentNotice::Yielded { items, .. } => size_of_val(&**items),
            }
    }
}

impl Audience {
    /// The guest with this node key, if it already gets the notices about its connections.
    #[inline]
    pub fn open_guest(&self, node: NodeKey) -> Option<&Guest> {
        self.guests.iter().find(|guest| guest.node == node && guest.stage == GuestStage::Open)
    }

    #[inline]
    pub fn feed_of(&mut self, node: NodeKey) -> Option<&mut Feed> {
        let guest = self.guests.iter_mut().find(|guest| guest.node == node && guest.stage == GuestStage::Open);
        guest.map(|guest| &mut guest.feed)
    }

    /// Adds a client id to the Bloom filters of the guests.
    #[inline]
    pub fn add_id(&mut self, id: &str) {
        if !self.guests.is_empty() {
            self.new_ids.extend(portable_hash(id).to_le_bytes());
            self.has_presence_changed = true;
        }
    }

    pub fn add_will(&mut self, will: &LoggedWill, at: EntryInfo) {
        self.add_recent(RecentNotice::Will(will.into(), will.is_in_charge), at);
    }

    pub fn add_yielded(&mut self, (node, shard): (NodeKey, u16), key: Arc<str>, items: Vec<QueueItem>, at: EntryInfo) {
        self.add_recent(RecentNotice::Yielded { node, shard, key, items }, at);
    }

    fn add_recent(&mut self, what: RecentNotice, at: EntryInfo) {
        self.last_key = (at.index, if self.last_key.0 == at.index { self.last_key.1 + 1 } else { 0 });
        let recent = Recent { key: self.last_key, time: at.time, what };
        for guest in self.guests.iter_mut().filter(|guest| guest.stage == GuestStage::Open) {
            recent.send_to(guest.node, &mut guest.feed);
        }
        self.forget_old(at.time);
        self.recent_bytes += recent.bytes();
        self.recent.push_back(recent);
    }

    #[inline]
    pub fn forget_old(&mut self, time: u64) {
        while let Some(old) =
            self.recent.pop_front_if(|first| first.time + RECENT_MS < time || self.recent_bytes > RECENT_BYTES_MAX)
        {
            self.recent_bytes -= old.bytes();
        }
        debug_assert!(self.recent.is_empty() == (self.recent_bytes == 0), "the size counts the recent notices");
    }

    pub(super) fn recent_after(&self, key: RecentKey) -> impl Iterator<Item = &Recent> {
        self.recent.range(self.recent.partition_point(|recent| recent.key <= key)..)
    }

    /// The messages that were recently handed from a work queue to a shard. That shard may read them from any replica.
    pub fn yielded_blobs(&self) -> impl Iterator<Item = Blob> {
        let lists = self.recent.iter().filter_map(|recent| match &recent.what {
            RecentNotice::Yielded { items, .. } => Some(items),
            RecentNotice::Will(..) => None,
        });
        lists.flatten().filter_map(|item| Some(item.stored?.blob))
    }

    /// Ends all subscriptions.
    pub fn close_feeds(&mut self) {
        self.guests.iter_mut().for_each(|guest| guest.stage = GuestStage::Closing);
    }

    /// Ends all feeds and forgets the recent notices after the state was replaced, as their journal addresses are invalid.
    pub fn on_state_replaced(&mut self) {
        self.close_feeds();
        (self.recent, self.recent_bytes, self.last_key) = Default::default();
    }
}
