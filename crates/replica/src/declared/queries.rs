//! Answers the queries of [`streams::log`].

use std::collections::BTreeMap;

use consensus::{BlobContents, Now, codec};
use model::routing::groups::group_tag;
use model::timing::replica::POLL_MS;
use streams::declaration::Kind;
use streams::index::INDEX_BLOCKS;
use streams::log::{Amount, Answer, Audience, Contents, Excerpt, Form, Horizon, Item, Query, Status, Survey, Wanted};

use super::Declared;
use crate::buffer_query::BufferAnswer;
use crate::buffers::Asker;
use crate::instance::{ProposalOrigin, Replica};
use crate::notice::ReplicaMode;
use crate::queues::item::QueueItem;
use crate::queues::packed::SessionQueue;
use crate::queues::queue::Queue;
use crate::queues::walk::QueueOwner;
use crate::request::{DeclaredRequest, Extension};
use crate::sessions::Sessions;

/// Maximum size and number of the items of one read. Its last item may exceed the size.
const READ_BYTES: u64 = 1 << 20;
const READ_ITEMS: usize = 8_192;

#[derive(Default)]
pub(crate) struct DeclaredReads {
    /// The reads that wait for a new message, each with the time at which it is answered anyway.
    waiting: Vec<(Asker, String, (u64, usize), u64)>,
    /// Disk reads in progress, by ticket. Their items still lack the bytes.
    loads: BTreeMap<u64, (Asker, String, Excerpt)>,
}

impl DeclaredReads {
    pub fn len(&self) -> usize {
        self.waiting.len() + self.loads.len()
    }

    pub fn take_askers(&mut self) -> Vec<Asker> {
        let loading = std::mem::take(&mut self.loads).into_values().map(|load| load.0);
        loading.chain(self.waiting.drain(..).map(|wait| wait.0)).collect()
    }
}

impl Replica {
    pub(crate) fn query_declared(&mut self, asker: Asker, query: Query, now: Now) {
        let is_usable = self.mode != ReplicaMode::Off && self.group.has_caught_up_since_start();
        let leads = self.group.leader(now) == Some(self.node) && self.mode == ReplicaMode::Ready;
        let clocks = self.group.leader_clocks(now);
        let answer = match (query, asker) {
            (Query::Change(change), Asker::Own(query)) if self.has_log() => {
                let mut request = Vec::new();
                if let Some((change, condition, pacing)) = codec::take(&mut &change[..]) {
                    Extension::Declared(DeclaredRequest::Change(change, condition, pacing)).encode_into(&mut request);
                }
                return self.group.propose(ProposalOrigin::Declared(query), request);
            }
            (Query::Change(_), _) => None,
            (Query::Survey(Audience::Keeper), _) if !leads => None,
            (Query::SurveyOf(_), Asker::Own(number)) if self.is_guest() => {
                return self.forward_declared_query(number, Query::Survey(Audience::Operator), now);
            }
            (query, Asker::Own(number)) if self.is_guest() => return self.forward_declared_query(number, query, now),
            _ if !is_usable => None,
            (Query::Survey(_), _) => {
                let all = self.sessions().declared.by_slot.iter().map(|(slot, own)| (*slot, own));
                self.survey(self.sessions().statuses(all, clocks), now)
            }
            (Query::SurveyOf(ids), _) => {
                let named = ids.iter().filter_map(|id| self.sessions().find_declared(id));
                self.survey(self.sessions().statuses(named, clocks), now)
            }
            (Query::Excess(id, terms), _) => {
                let (sessions, found) = (self.sessions(), self.sessions().find_declared(&id));
                Some(Answer::Count(found.map_or(0, |(slot, own)| sessions.excess(slot, own, terms, clocks))))
            }
            (Query::Read(id, Wanted::Next(from, count)), _) => {
                self.consumers.needs_turn = true;
                return self.consumers.declared.waiting.push((asker, id, (from, count), now.at + POLL_MS));
            }
            (Query::Read(id, wanted), _) => return self.read_declared(asker, id, &wanted, now),
        };
        self.answer_declared(asker, answer);
    }

    fn survey(&self, all: Vec<Status>, now: Now) -> Option<Answer> {
        let is_stale = self.mode != ReplicaMode::Ready || self.group.leader(now).is_none();
        let pacings = self.sessions().has_version_6().then(|| all.iter().map(|it| it.declaration.pacing()).collect());
        Some(Answer::Survey(Survey { takes_declarations: true, all, is_stale, pacings }))
    }

    fn answer_declared(&mut self, asker: Asker, answer: Option<Answer>) {
        match asker {
            Asker::Own(query) => {
                self.consumers.answers.push((query, answer.map_or(BufferAnswer::Unavailable, BufferAnswer::Declared)))
            }
            Asker::Guest { node, number, .. } => self.send_declared_answer(node, number, answer),
        }
    }

    /// Answers the waiting reads whose stream has a new message, or whose time is over.
    #[inline]
    pub(crate) fn serve_waiting_reads(&mut self, now: Now) {
        for (asker, id, (from, count), until) in std::mem::take(&mut self.consumers.declared.waiting) {
            let queue = self.sessions().find_declared(&id).map(|(slot, _)| self.sessions().table[slot].queue());
            if now.at < until && queue.is_some_and(|it| it.next <= from || it.iter_from_position(from).next().is_none())
            {
                self.consumers.declared.waiting.push((asker, id, (from, count), until));
            } else {
                self.read_declared(asker, id, &Wanted::From(from, count), now);
            }
        }
    }

    fn read_declared(&mut self, asker: Asker, id: String, wanted: &Wanted, now: Now) {
        let sessions = self.sessions();
        let Some((slot, own)) = sessions.find_declared(&id) else {
            return self.answer_declared(asker, (!self.is_guest()).then_some(Answer::Excerpt(None)));
        };
        let queue = sessions.table[slot].queue();
        let (items, has_more) = select_items(&queue, own, wanted);
        let (history, is_forked) = (own.history, sessions.counters.forked_until == u64::MAX);
        let horizon = Horizon { trimmed_until: own.extent.trimmed_until, end: queue.next, history, is_forked };
        let unread = |it: &QueueItem| Some((Item { id: it.item_id(), form: it.form(), bytes: None }, it.stored?.blob));
        let (items, blobs): (_, Vec<_>) = items.iter().filter_map(unread).unzip();
        let excerpt = Excerpt { horizon, items, has_more, now: Some(self.group.leader_clocks(now).1) };
        if blobs.is_empty() {
            return self.answer_declared(asker, Some(Answer::Excerpt(Some(excerpt))));
        }
        self.consumers.declared.loads.insert(self.group.load_blobs(Some(slot), blobs), (asker, id, excerpt));
        self.consumers.needs_turn = true;
    }

    pub(crate) fn on_declared_loaded(&mut self, ticket: u64, contents: &BlobContents) {
        let Some((asker, id, mut excerpt)) = self.consumers.declared.loads.remove(&ticket) else { return };
        excerpt.items.iter_mut().zip(contents).for_each(|(item, bytes)| item.bytes = bytes.clone().map(Contents));
        // An item without bytes is lost only if it has not been sealed or dropped meanwhile.
        let queue = self.sessions().find_declared(&id).map(|(slot, _)| self.sessions().table[slot].queue());
        let exists = |item: &Item| {
            queue.iter().any(|it| it.iter_from_position(item.id.position).take(2).any(|it| it.item_id() == item.id))
        };
        let is_valid = excerpt.items.iter().all(|item| item.bytes.is_some() || exists(item));
        self.answer_declared(asker, is_valid.then_some(Answer::Excerpt(Some(excerpt))));
    }
}

/// Returns the first wanted items, and whether there are more.
fn select_items(queue: &Queue, own: &Declared, wanted: &Wanted) -> (Vec<QueueItem>, bool) {
    let is_index = |item: &QueueItem| item.form() == Form::Index;
    match *wanted {
        Wanted::IndexOr(from, _)
            if from < own.extent.indexed_until
                && let Some(index) = queue.iter_from_position(from).take(INDEX_BLOCKS + 1).find(is_index) =>
        {
            (vec![index], false)
        }
        Wanted::From(from, count) | Wanted::Next(from, count) | Wanted::IndexOr(from, count) => {
            take_some(queue.iter_from_position(from).filter(|item| !is_index(item)), count)
        }
        Wanted::Blocks(ref positions) => {
            let find = |at: &u64| queue.iter_from_position(*at).next().filter(|it| it.position == *at && !is_index(it));
            take_some(positions.iter().filter_map(find), usize::MAX)
        }
    }
}

fn take_some(mut all: impl Iterator<Item = QueueItem>, messages_max: usize) -> (Vec<QueueItem>, bool) {
    let (mut items, mut bytes, mut messages) = (Vec::new(), 0, 0);
    while bytes < READ_BYTES
        && messages < messages_max
        && items.len() < READ_ITEMS
        && let Some(item) = all.next()
    {
        bytes += item.bytes();
        messages += if let Form::Block(count) = item.form() { usize::from(count) } else { 1 };
        items.push(item);
    }
    (items, all.next().is_some())
}

impl Sessions {
    pub(crate) fn statuses<'a>(
        &self,
        of: impl IntoIterator<Item = (u32, &'a Declared)>,
        clocks: (u64, u64),
    ) -> Vec<Status> {
        let jobs = self.count_shared_in_flight();
        of.into_iter().map(|(slot, own)| self.status(slot, own, &jobs, clocks)).collect()
    }

    /// Counts the unacknowledged messages by the tag of their shared group. A job is never in a backlog, and a packed queue has no window.
    fn count_shared_in_flight(&self) -> BTreeMap<u32, u64> {
        let mut counts = BTreeMap::new();
        for (_, session) in self.holders() {
            if let SessionQueue::Open(queue) = &session.queue {
                let shared = queue.window.iter().filter(|item| item.group != 0 && item.stored.is_some());
                shared.for_each(|item| *counts.entry(item.group).or_default() += 1);
            }
        }
        counts
    }

    fn status(&self, slot: u32, own: &Declared, jobs: &BTreeMap<u32, u64>, clocks: (u64, u64)) -> Status {
        let Declared { declaration, extent, .. } = own;
        let (queue, key) = (self.table[slot].queue(), declaration.subscription());
        let key = if declaration.kind() == Kind::Queue { key.as_str() } else { "" };
        let waiting = self.work_queues.get(key);
        let time = |item: QueueItem| item.stored_at(clocks).saturating_mul(1_000);
        let is_full = |owner| self.crowded.get(&owner).is_some_and(Option::is_some);
        Status {
            declaration: declaration.clone(),
            extent: *extent,
            head: Amount { count: queue.len() - extent.items.count, bytes: queue.bytes() - extent.items.bytes },
            first_in_head: queue.iter_from_position(extent.sealed_until).next().map(time),
            first_block: queue.backlog.front().filter(|_| extent.items.count > 0).map(time),
            is_full: is_full(QueueOwner::Session(slot)) || is_full(QueueOwner::Group(key.into())),
            waiting: waiting.map_or(Amount::default(), |it| Amount { count: it.len(), bytes: it.bytes() }),
            waiting_since: waiting.and_then(|it| Some(it.backlog.front()?.stored?.created)),
            working: jobs.get(&group_tag(key)).copied().filter(|_| !key.is_empty()).unwrap_or(0),
            workers: self.workers(key, 0).count() as u32,
        }
    }
}
