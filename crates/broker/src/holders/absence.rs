//! The holders of one peer, and the routes that they still hold while the peer is silent.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use mqtt::Now;

use super::{Entry, Holder, Key, Lifetime, Move, SESSION, filter_hash};
use crate::client::NEVER;
use crate::sorted::Sorted;

/// A client that resumes on another node holds its old routes until so many more bytes wait for the silent node. This covers the time
/// until it has subscribed again, and is too little to displace the messages of other sessions.
pub(super) const AFTER_MOVE_BYTES: usize = 2 << 20;

/// The copy of one peer's table, and the moves of its clients.
#[derive(Default)]
pub(super) struct PeerHolders {
    pub(super) node_key: u64,
    /// The copy has all entries. It has none if the peer is of an earlier release: its routes are then never abandoned.
    pub(super) is_complete: bool,
    entries: Sorted<Entry>,
    /// Subscriptions that need no more messages. Another node may report a move before this one counts the peer as silent.
    released: BTreeSet<Key>,
    /// Clients that have resumed on another node, with the bytes that their routes may still queue.
    resumed: BTreeMap<Holder, usize>,
    absence: Option<Absence>,
}

/// The state that exists only while the peer is silent.
#[derive(Default)]
struct Absence {
    /// The filter and the number of holders, by the hash of the filter.
    routes: HashMap<u64, (Option<Arc<str>>, u32), FixedState>,
    /// The ends of the sessions, the earliest last.
    expiries: Vec<(Now, Holder)>,
    abandoned: Vec<Arc<str>>,
}

impl PeerHolders {
    pub(super) fn set(&mut self, key: Key, lifetime: Option<Lifetime>, now: Now) {
        match lifetime {
            Some(lifetime) => {
                let since_secs = u32::try_from(now.0.div_ceil(1000)).unwrap_or(u32::MAX);
                self.entries.replace(Entry { key: key.encode(), lifetime, since_secs })
            }
            None => self.entries.take(&key.encode()),
        };
        // The peer is heard again, so the counts are outdated. So are the moves of this client.
        self.absence = None;
        self.resumed.remove(&key.holder);
        let of_holder = key.holder.session()..=Key { filter: u64::MAX, ..key };
        while let Some(released) = self.released.range(of_holder.clone()).next().copied() {
            self.released.remove(&released);
        }
    }

    pub(super) fn reset(&mut self) {
        *self = PeerHolders { node_key: self.node_key, ..PeerHolders::default() };
    }

    pub(super) fn begin_absence<'a>(&mut self, filters: impl Iterator<Item = &'a Arc<str>>, now: Now) {
        if !self.is_complete || self.entries.len() == 0 {
            return;
        }
        let mut absence = Absence::default();
        for entry in self.entries.from(Bound::Unbounded) {
            let Some(key) = Key::decode(&entry.key) else { continue };
            let Lifetime { expiry_secs, is_connected } = entry.lifetime;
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

    pub(super) fn moved(&mut self, Move { key, ends_older, .. }: Move) {
        if self.entries.get(&key.encode()).is_none() {
            return;
        }
        if key.filter != SESSION {
            self.release(key);
        } else if ends_older {
            self.release_all(key.holder);
        } else {
            self.resumed.entry(key.holder).or_insert(AFTER_MOVE_BYTES);
        }
    }

    /// More bytes wait for the peer.
    pub(super) fn queued(&mut self, bytes: usize) {
        let mut used_up = Vec::new();
        self.resumed.retain(|holder, left| {
            *left = left.saturating_sub(bytes);
            used_up.extend((*left == 0).then_some(*holder));
            *left > 0
        });
        used_up.into_iter().for_each(|holder| self.release_all(holder));
    }

    /// Ends the sessions that have expired. Returns the filters that have lost their last holder since the last call.
    pub(super) fn take_abandoned(&mut self, now: Now) -> Vec<Arc<str>> {
        while let Some((_, holder)) = self.absence.as_mut().and_then(|a| a.expiries.pop_if(|e| e.0 <= now)) {
            self.release_all(holder);
        }
        self.absence.as_mut().map(|absence| std::mem::take(&mut absence.abandoned)).unwrap_or_default()
    }

    pub(super) fn wake_at(&self) -> Option<Now> {
        self.absence.as_ref()?.expiries.last().map(|(at, _)| *at)
    }

    fn release_all(&mut self, holder: Holder) {
        let after = self.entries.from(Bound::Excluded(&holder.session().encode()));
        let keys = after.map_while(|entry| Key::decode(&entry.key).filter(|key| key.holder == holder));
        for key in keys.collect::<Vec<_>>() {
            self.release(key);
        }
    }

    fn release(&mut self, key: Key) {
        if self.released.insert(key)
            && let Some(absence) = &mut self.absence
            && let Some((filter, holders)) = absence.routes.get_mut(&key.filter)
        {
            *holders -= 1;
            absence.abandoned.extend(filter.take_if(|_| *holders == 0));
        }
    }
}
