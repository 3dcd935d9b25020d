//! All replicated sessions, by slot and by client id. They lie in pages that are copied on write, so an image is taken at once.

use std::collections::BTreeSet;
use std::ops::{Index, IndexMut};
use std::sync::{Arc, LazyLock};

use foldhash::fast::FixedState;
use hashbrown::HashTable;

use super::id_filter::IdFilterWriter;
use super::session::Session;
use crate::shrink::remove_and_shrink;

/// With its two counters a page just fits into 5 KiB, a size that the allocator has.
const PAGE_SLOTS: usize = 30;
const _: () = assert!(16 + size_of::<[Option<Session>; PAGE_SLOTS]>() <= 5 << 10);

/// Stands in for all pages without a session.
static EMPTY_PAGE: LazyLock<Arc<[Option<Session>; PAGE_SLOTS]>> = LazyLock::new(Arc::default);

#[derive(Clone, Default)]
pub(super) struct Pages(Vec<Arc<[Option<Session>; PAGE_SLOTS]>>);

impl Pages {
    pub fn get(&self, slot: u32) -> Option<&Session> {
        self.0.get(slot as usize / PAGE_SLOTS)?[slot as usize % PAGE_SLOTS].as_ref()
    }

    /// No session has this slot or a higher one.
    pub fn end(&self) -> u32 {
        (self.0.len() * PAGE_SLOTS) as u32
    }

    /// A copy that is read in order lets go of the page of the `last` slot, if the `next` one is on a later page. So it keeps no
    /// memory that the sessions have freed meanwhile.
    pub fn release(&mut self, last: u32, next: u32) {
        let (last, next) = (last as usize / PAGE_SLOTS, next as usize / PAGE_SLOTS);
        if last < next {
            self.0[last] = EMPTY_PAGE.clone();
        }
    }

    fn entry(&mut self, slot: u32) -> &mut Option<Session> {
        while self.end() <= slot {
            self.0.push(Arc::default());
        }
        &mut Arc::make_mut(&mut self.0[slot as usize / PAGE_SLOTS])[slot as usize % PAGE_SLOTS]
    }
}

pub(super) struct SessionTable {
    pub pages: Pages,
    /// Slots, with the hashes of their client ids: the table grows without a look at the sessions.
    ids: HashTable<(u32, u32)>,
    pub known: IdFilterWriter,
    /// The free slots below `used`.
    free: BTreeSet<u32>,
    used: u32,
}

impl Index<u32> for SessionTable {
    type Output = Session;

    fn index(&self, slot: u32) -> &Session {
        self.pages.get(slot).expect("the slot has a session")
    }
}

impl IndexMut<u32> for SessionTable {
    fn index_mut(&mut self, slot: u32) -> &mut Session {
        self.pages.entry(slot).as_mut().expect("the slot has a session")
    }
}

impl SessionTable {
    pub fn new(seed: u64) -> SessionTable {
        let (pages, ids, free) = Default::default();
        SessionTable { pages, ids, known: IdFilterWriter::new(FixedState::with_seed(seed), 0), free, used: 0 }
    }

    pub fn len(&self) -> usize {
        self.ids.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = (u32, &Session)> {
        (0..self.pages.end()).filter_map(|slot| Some((slot, self.pages.get(slot)?)))
    }

    pub fn find(&self, id: &str) -> Option<u32> {
        self.ids.find(widen(self.hash(id)), |(slot, _)| *self[*slot].id == *id).map(|(slot, _)| *slot)
    }

    /// The lowest free slot, which is the same on all nodes whatever their history.
    pub fn vacant(&self) -> u32 {
        self.free.first().copied().unwrap_or(self.used)
    }

    pub fn insert(&mut self, slot: u32, session: Session) {
        self.free.remove(&slot);
        self.free.extend(self.used..slot);
        self.used = self.used.max(slot + 1);
        let hash = self.hash(&session.id);
        self.ids.insert_unique(widen(hash), (slot, hash), |(_, hash)| widen(*hash));
        self.known.insert(hash, self.ids.iter().map(|(_, hash)| *hash));
        *self.pages.entry(slot) = Some(session);
    }

    pub fn remove(&mut self, slot: u32) -> Session {
        let session = self.pages.entry(slot).take().expect("the slot has a session");
        let hash = widen(self.hash(&session.id));
        remove_and_shrink(&mut self.ids, hash, |(other, _)| *other == slot, |(_, hash)| widen(*hash));
        let page = &mut self.pages.0[slot as usize / PAGE_SLOTS];
        if page.iter().all(Option::is_none) {
            *page = EMPTY_PAGE.clone();
        }
        self.free.insert(slot);
        session
    }

    fn hash(&self, id: &str) -> u32 {
        self.known.filter.hash(id)
    }
}

/// The hash table uses both ends of a hash.
fn widen(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}
