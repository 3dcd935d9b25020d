//! The persistent sessions of one peer, and the routes that these sessions keep alive while the peer is unreachable.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use model::collections::sorted::SortedSet;
use model::ending::NEVER;
use mqtt::Now;

use super::{ClientIdHash, ClientMove, HolderEntry, HolderKey, SESSION, SessionLifetime, filter_hash};

/// After a client of an unreachable node resumes elsewhere, its old routes stay until this many more bytes are buffered for
/// that node. This covers the time until the client has resubscribed, without displacing the messages of other sessions.
pub(super) const AFTER_MOVE_BYTES: usize = 2 << 20;

/// The copy of one peer's table of persistent sessions, and the moves of that peer's clients to other nodes.
#[derive(Default)]
pub(super) struct PeerHolders {
    pub(super) node_key: u64,
    /// True if the copy has all entries. Until then, no route of the peer is abandoned.
    pub(super) is_complete: bool,
    entries: SortedSet<HolderEntry>,
    /// Subscriptions that need no more messages. Another node may report a client's move before this node sees the peer as
    /// unreachable.
    released: BTreeSet<HolderKey>,
    /// Clients that have resumed on another node, each with the bytes that may still be buffered before its old routes end.
    resumed: BTreeMap<ClientIdHash, usize>,
    absence: Option<AbsentPeerState>,
}

/// The state that exists only while the peer is unreachable.
#[derive(Default)]
struct AbsentPeerState {
    /// Each filter with its number of persistent subscribers, by the hash of the filter.
    routes: HashMap<u64, (Option<Arc<str>>, u32), FixedState>,
    /// The expiry times of the sessions, sorted with the earliest last.
    expiries: Vec<(Now, ClientIdHash)>,
    abandoned: Vec<Arc<str>>,
}

impl PeerHolders {
    pub(super) fn set(&mut self, key: HolderKey, lifetime: Option<SessionLifetime>, now: Now) {
        match lifetime {
            Some(lifetime) => {
                let since_secs = u32::try_from(now.0.div_ceil(1000)).unwrap_or(u32::MAX);
                self.entries.replace(HolderEntry { key: key.encode(), lifetime, since_secs })
            }
            None => self.entries.take(&key.encode()),
        };
        // The peer is sending again, so the subscriber counts and the recorded moves of this client are outdated.
        self.absence = None;
        self.resumed.remove(&key.holder);
        let of_holder = key.holder.session_key()..=HolderKey { filter: u64::MAX, ..key };
        while let Some(released) = self.released.range(of_holder.clone()).next().copied() {
            self.released.remove(&released);
        }
    }

    pub(super) fn reset(&mut self) {
        *self = PeerHolders { node_key: self.node_key, ..PeerHolders::default() };
    }

    pub(super) fn begin_absence<'a>(&mut self, filters: impl Iterator<Item = &'a Arc<str>>, now: Now) {
        if !self.is_complete || self.entries.is_empty() {
            return;
        }
        let mut absence = AbsentPeerState::default();
        for entry in self.entries.iter_from(Bound::Unbounded) {
            let Some(key) = HolderKey::decode(&entry.key) else { continue };
            let SessionLifetime { expiry_secs, is_connected } = entry.lifetime;
            if key.filter != SESSION {
                absence.routes.entry(key.filter).or_default().1 += u32::from(!self.released.contains(&key));
            } else if expiry_secs != NEVER {
                let disconnected = if is_connected { now } else { Now(u64::from(entry.since_secs) * 1000) };
                absence.expiries.push((disconnected.plus(u64::from(expiry_secs) * 1000), key.holder));
            }
        }
        absence.expiries.sort_unstable_by(|a, b| b.cmp(a));
        for filter in filters {
            match absence.routes.get_mut(&filter_hash(filter)) {
                Some((_, 0)) => absence.abandoned.push(Arc::clone(filter)),
                Some((name, _)) => *name = Some(Arc::clone(filter)),
                None => {}
            }
        }
        self.absence = Some(absence);
    }

    pub(super) fn end_absence(&mut self) {
        self.absence = None;
        self.released.clear();
        self.resumed.clear();
    }

    pub(super) fn record_client_move(&mut self, ClientMove { key, ends_older, .. }: ClientMove) {
        if self.entries.get(&key.encode()).is_none() {
            return;
        }
        if key.filter != SESSION {
            self.release_subscription(key);
        } else if ends_older {
            self.release_all_subscriptions(key.holder);
        } else {
            self.resumed.entry(key.holder).or_insert(AFTER_MOVE_BYTES);
        }
    }

    /// Counts bytes that were buffered for the peer, and releases the routes of moved clients that have used up their
    /// allowance.
    pub(super) fn count_queued_bytes(&mut self, bytes: usize) {
        let mut used_up = Vec::new();
        self.resumed.retain(|holder, left| {
            *left = left.saturating_sub(bytes);
            used_up.extend((*left == 0).then_some(*holder));
            *left > 0
        });
        used_up.into_iter().for_each(|holder| self.release_all_subscriptions(holder));
    }

    /// Ends the sessions that have expired. Returns the filters that have lost their last persistent session since the last
    /// call.
    pub(super) fn take_abandoned_filters(&mut self, now: Now) -> Vec<Arc<str>> {
        while let Some((_, holder)) = self.absence.as_mut().and_then(|a| a.expiries.pop_if(|e| e.0 <= now)) {
            self.release_all_subscriptions(holder);
        }
        self.absence.as_mut().map(|absence| std::mem::take(&mut absence.abandoned)).unwrap_or_default()
    }

    pub(super) fn wake_at(&self) -> Option<Now> {
        self.absence.as_ref()?.expiries.last().map(|(at, _)| *at)
    }

    fn release_all_subscriptions(&mut self, holder: ClientIdHash) {
        let after = self.entries.iter_from(Bound::Excluded(&holder.session_key().encode()));
        let keys = after.map_while(|entry| HolderKey::decode(&entry.key).filter(|key| key.holder == holder));
        for key in keys.collect::<Vec<_>>() {
            self.release_subscription(key);
        }
    }

    fn release_subscription(&mut self, key: HolderKey) {
        if self.released.insert(key)
            && let Some(absence) = &mut self.absence
            && let Some((filter, holders)) = absence.routes.get_mut(&key.filter)
        {
            *holders -= 1;
            absence.abandoned.extend(filter.take_if(|_| *holders == 0));
        }
    }
}
