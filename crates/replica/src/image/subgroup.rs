//! The images of the twelve subgroups, made from the last state of the undivided group (decisions/replication.md#twelve-session-groups).

use std::collections::BTreeMap;
use std::sync::Arc;

use consensus::{Blob, NodeKey};
use model::SessionGroup;
use model::delayed::group_of;

use super::{ImageRecord, SessionsImage};
use crate::division::DivisionProgress;
use crate::kind::Kind;
use crate::paged::PagedMap;
use crate::queues::packed::SessionQueue;
use crate::queues::walk::{QueueWalk, WorkQueues};
use crate::session::Session;
use crate::sessions::buffers::facts_in_subgroup;
use crate::sessions::delayed::{DelayedRecord, MapByOwner};
use crate::sessions::wills::{WillCopy, WillRecord};
use crate::sessions::{Counters, Sessions};
use crate::table::SessionPages;

/// The last state of the undivided group. It shares its pages with that state, so it is taken at once.
pub(crate) struct FinalState {
    counters: Counters,
    pages: SessionPages,
    work_queues: BTreeMap<SessionGroup, WorkQueues>,
    will_copies: PagedMap<u8, Arc<str>, WillCopy>,
    published_wills: Vec<(NodeKey, u64)>,
    delayed_copies: MapByOwner<Blob>,
    tombstones: MapByOwner<()>,
    lost_nodes: BTreeMap<NodeKey, u64>,
}

impl FinalState {
    pub fn new(undivided: &Sessions) -> FinalState {
        let mut work_queues: BTreeMap<SessionGroup, WorkQueues> = BTreeMap::new();
        for (key, queue) in &undivided.work_queues {
            work_queues.entry(undivided.subgroup_of_work_queue(key)).or_default().insert(key.clone(), queue.clone());
        }
        let published =
            |record| if let WillRecord::Published(node, stamp) = record { Some((node, stamp)) } else { None };
        FinalState {
            // Close an open fork here. No node of a divided cluster runs alone, so no later event would close it.
            counters: Counters {
                forked_until: undivided.counters.forked_until.min(undivided.at.index),
                ..undivided.counters
            },
            pages: undivided.table.pages.clone(),
            work_queues,
            will_copies: undivided.wills.copies.clone(),
            published_wills: undivided.wills.image_records().map_while(published).collect(),
            delayed_copies: undivided.delayed.copies.clone(),
            tombstones: undivided.delayed.tombstones.clone(),
            lost_nodes: undivided.delayed.lost.clone(),
        }
    }

    /// The image of one subgroup. Its sessions keep their order, and get new slots without gaps.
    pub fn image_of(&self, subgroup: SessionGroup) -> SessionsImage {
        debug_assert!(subgroup.is_subgroup(), "sessions are divided only among the subgroups");
        let pages = self.pages.iter().filter_map(|(_, session)| session_in_subgroup(session, subgroup)).collect();
        let walk = QueueWalk::over(pages, self.work_queues.get(&subgroup).cloned().unwrap_or_default());
        let copies = self.will_records(subgroup).map(ImageRecord::Will);
        let copies = copies.chain(self.delayed_records(subgroup).map(ImageRecord::Delayed));
        let progress = DivisionProgress::Subgroup { group: subgroup, last_attachment: self.counters.attachments };
        SessionsImage::from_contents(self.counters, progress, walk, Box::new(copies))
    }

    fn will_records(&self, subgroup: SessionGroup) -> impl Iterator<Item = WillRecord> + use<> {
        let published =
            self.published_wills.clone().into_iter().map(|(node, stamp)| WillRecord::Published(node, stamp));
        let copies = self
            .will_copies
            .snapshot_iter()
            .filter(move |(id, _)| SessionGroup::subgroup_for(id.as_bytes()) == subgroup);
        published.chain(copies.map(|(id, copy)| WillRecord::Copy(Box::from(&*id), copy)))
    }

    fn delayed_records(&self, subgroup: SessionGroup) -> impl Iterator<Item = DelayedRecord> + use<> {
        let copies = self.delayed_copies.snapshot_iter().filter(move |((_, key), _)| group_of(*key, true) == subgroup);
        let tombstones = self.tombstones.snapshot_iter().filter(move |((_, key), ())| group_of(*key, true) == subgroup);
        copies
            .map(|(id, Blob { address, len, sum })| DelayedRecord::Copy { id, address, len, sum })
            .chain(tombstones.map(|(id, ())| DelayedRecord::Tombstone(id)))
            .chain(self.lost_nodes.clone().into_iter().map(|(node, unix)| DelayedRecord::Lost(node, unix)))
    }
}

/// A client's session or a stream belongs to one subgroup. The others get only the terms of a declared queue. A buffer may exist in all
/// subgroups, but only the first one has its records.
fn session_in_subgroup(session: &Session, subgroup: SessionGroup) -> Option<Session> {
    let is_home = || SessionGroup::subgroup_for(session.id.as_bytes()) == subgroup;
    match session.kind() {
        Kind::Client | Kind::Stream => is_home().then(|| session.clone()),
        Kind::Queue if is_home() => Some(session.clone()),
        Kind::Queue => {
            Some(Session { subscriptions: Box::default(), queue: SessionQueue::default(), ..session.clone() })
        }
        Kind::Buffer | Kind::DeadLetters | Kind::Relay => {
            let mut buffer = Session { facts: facts_in_subgroup(session, subgroup)?, ..session.clone() };
            if subgroup != SessionGroup::FIRST {
                buffer.queue = SessionQueue::default();
            }
            Some(buffer)
        }
    }
}
