//! All replicated sessions, by slot and by client id. They are stored in copy-on-write pages, so a snapshot is taken at
//! once.

use std::collections::BTreeSet;
use std::ops::{Index, IndexMut};
use std::sync::{Arc, LazyLock};

use foldhash::fast::FixedState;
use hashbrown::HashTable;
use model::collections::shrink::remove_and_shrink;

use crate::id_filter::IdFilterWriter;
use crate::session::Session;

/// Sessions per page. With its two reference counts a page just fits into 5 KiB, which is a size class of the allocator.
const PAGE_SLOTS: usize = 30;
const _: () = assert!(16 + size_of::<[Option<Session>; PAGE_SLOTS]>() <= 5 << 10);

/// The shared page that replaces every page without a session.
static EMPTY_PAGE: LazyLock<Arc<[Option<Session>; PAGE_SLOTS]>> = LazyLock::new(Arc::default);

#[derive(Clone, Default)]
pub(crate) struct SessionPages(Vec<Arc<[Option<Session>; PAGE_SLOTS]>>);

impl SessionPages {
    pub fn get(&self, slot: u32) -> Option<&Session> {
        self.0.get(slot as usize / PAGE_SLOTS)?[slot as usize % PAGE_SLOTS].as_ref()
    }

    pub fn iter(&self) -> impl Iterator<Item = (u32, &Session)> {
        (0..self.slot_end()).filter_map(|slot| Some((slot, self.get(slot)?)))
    }

    /// The exclusive upper bound of the slots in use.
    pub fn slot_end(&self) -> u32 {
        (self.0.len() * PAGE_SLOTS) as u32
    }

    /// Drops the page of slot `last` from this snapshot if slot `next` is on a later page. A snapshot that is read in order
    /// thus does not keep the memory of sessions that have ended meanwhile.
    pub fn release_page_if_passed(&mut self, last: u32, next: u32) {
        let (last, next) = (last as usize / PAGE_SLOTS, next as usize / PAGE_SLOTS);
        if last < next {
            self.0[last] = EMPTY_PAGE.clone();
        }
    }

    fn entry(&mut self, slot: u32) -> &mut Option<Session> {
        while self.slot_end() <= slot {
            self.0.push(Arc::default());
        }
        &mut Arc::make_mut(&mut self.0[slot as usize / PAGE_SLOTS])[slot as usize % PAGE_SLOTS]
    }
}

impl FromIterator<Session> for SessionPages {
    fn from_iter<I: IntoIterator<Item = Session>>(sessions: I) -> SessionPages {
        let mut pages = SessionPages::default();
        (0..).zip(sessions).for_each(|(slot, session)| *pages.entry(slot) = Some(session));
        pages
    }
}

#[derive(Default)]
pub(crate) struct SessionTable {
    pub pages: SessionPages,
    /// The slots with the hashes of their client ids, so that the table can grow without reading the sessions.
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
        self.pages.iter()
    }

    pub fn find(&self, id: &str) -> Option<u32> {
        self.ids.find(widen_hash(self.hash(id)), |(slot, _)| *self[*slot].id == *id).map(|(slot, _)| *slot)
    }

    /// The lowest free slot, which is the same on all nodes whatever their history.
    pub fn lowest_free_slot(&self) -> u32 {
        debug_assert!(self.len() + self.free.len() == self.used as usize, "each slot is either free or has a session");
        self.free.first().copied().unwrap_or(self.used)
    }

    pub fn insert(&mut self, slot: u32, session: Session) {
        debug_assert!(self.pages.get(slot).is_none(), "a new session gets a free slot");
        self.free.remove(&slot);
        self.free.extend(self.used..slot);
        self.used = self.used.max(slot + 1);
        let hash = self.hash(&session.id);
        self.ids.insert_unique(widen_hash(hash), (slot, hash), |(_, hash)| widen_hash(*hash));
        self.known.insert(hash, self.ids.iter().map(|(_, hash)| *hash));
        *self.pages.entry(slot) = Some(session);
    }

    pub fn remove(&mut self, slot: u32) -> Session {
        let session = self.pages.entry(slot).take().expect("the slot has a session");
        let hash = widen_hash(self.hash(&session.id));
        remove_and_shrink(&mut self.ids, hash, |(other, _)| *other == slot, |(_, hash)| widen_hash(*hash));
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

/// Repeats a 32-bit hash in both halves, as the hash table uses both the high and the low bits.
fn widen_hash(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}
