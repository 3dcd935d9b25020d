//! The replicated machine. Its state depends on the log alone: not on settings, clocks or the order of a hash table. A change of what
//! a request does needs a new version of the rules: [`Sessions::RULES`].

mod contents;
mod groups;
mod messages;
mod presence;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::iter::{from_fn, once};

use consensus::{Machine, NodeKey, Position, Size};
use mqtt::Message;

use super::filters::{Filters, Subscriber};
use super::image::{Image, Loader};
use super::notice::Notice;
use super::queue::Item;
use super::request::{Change, Handle, Request, Subscription};
use super::run::Requests;
use super::session::{Parting, Presence, Session};
use super::table::SessionTable;
use crate::Cause;
use crate::subscription::Target;

/// Sessions whose will or end one entry brings about. The others follow in the next ones.
const DUE_MAX: usize = 1_000;
/// From these rules on, a shared group also gets the messages back of a member that has unsubscribed, and its unsent QoS 2 messages.
const RULES_GROUPS: u8 = 1;

/// A session with its [`Session::due_at`]. Most offline sessions have one, so it has no padding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C, packed(4))]
struct Timer {
    at: u64,
    slot: u32,
}

/// All replicated sessions of a cluster.
pub struct Sessions {
    seed: u64,
    pub(super) table: SessionTable,
    pub(super) filters: Filters,
    timers: BTreeSet<Timer>,
    /// Sessions with a connection, by its node.
    pub(super) attached: BTreeSet<(NodeKey, u32)>,
    /// The numbers of the other sessions and of their subscriptions, by the node of the last connection.
    pub(super) detached: BTreeMap<NodeKey, (usize, usize)>,
    /// The number of attachments so far.
    pub(super) attachments: u64,
    /// The last entry with a new subscription.
    pub(super) subscribed_in: u64,
    /// Messages in all queues.
    pub(super) queued: u64,
    /// Messages that this process has seen dropped from full queues.
    pub(super) dropped: u64,
    /// The same by client, until the driver takes them.
    pub(super) drops: crate::Drops,
    /// The entry that is being applied.
    at: Position,
    /// For each shard of this node.
    pub(super) notices: Vec<Vec<Notice>>,
    work: usize,
    /// Empty between requests.
    targets: Vec<Target>,
    messages: Vec<Message>,
}

impl Sessions {
    /// The latest version of the rules, for [`consensus::Setup::rules`].
    pub const RULES: u8 = RULES_GROUPS;

    /// No sessions, on a node with so many shards. `seed` decides how client ids and filters are hashed.
    pub fn new(shards: usize, seed: u64) -> Sessions {
        Sessions {
            seed,
            table: SessionTable::new(seed),
            filters: Filters::new(seed),
            timers: BTreeSet::new(),
            attached: BTreeSet::new(),
            detached: BTreeMap::new(),
            attachments: 0,
            subscribed_in: 0,
            queued: 0,
            dropped: 0,
            drops: crate::Drops::default(),
            at: Position::default(),
            notices: (0..shards).map(|_| Vec::new()).collect(),
            work: 0,
            targets: Vec::new(),
            messages: Vec::new(),
        }
    }

    pub fn len(&self) -> usize {
        self.table.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn emptied(&self) -> Sessions {
        Sessions::new(self.notices.len(), self.seed)
    }

    pub(super) fn tell(&mut self, shard: u16, notice: Notice) {
        if let Some(notices) = self.notices.get_mut(usize::from(shard)) {
            notices.push(notice);
        }
    }

    /// The state differs from that which earlier rules make of this entry. An earlier version must find it in a checkpoint.
    fn note_later_rule(&mut self) {
        self.work = self.work.max(usize::MAX / 2);
    }

    /// Applies a request, and takes its run from `others`.
    fn request<'a>(&mut self, from: NodeKey, seen: u64, request: Request<'a>, others: &mut Requests<'a>) {
        match request {
            Request::Publish { by, frame } => self.publish(from, seen, by, frame.0, others),
            Request::Session(handle, Change::Taken(id)) if self.holds(from, handle) => {
                self.remove_taken(handle.slot, once(id).chain(from_fn(|| others.take_id_like(id))));
            }
            Request::Session(handle, change) => {
                if self.holds(from, handle) {
                    self.change(handle.slot, change);
                }
            }
            Request::Attach(attach) => self.attach(from, seen, attach),
            Request::Absent(id, change) => {
                let is_absent =
                    |slot: &u32| !self.table[*slot].is_attached() && self.table[*slot].attached_in <= seen;
                if let Some(slot) = self.table.find(id).filter(is_absent) {
                    self.change(slot, change);
                }
            }
            Request::Prepare(terms, subscriptions) => _ = self.prepare(from, terms, subscriptions),
            Request::Adopt(adopted) => self.adopt(from, *adopted),
            Request::Unprepare(id) => {
                if let Some(slot) = self.table.find(id).filter(|slot| self.table[*slot].is_prepared()) {
                    self.end(slot);
                }
            }
            Request::Reset => self.lose(from, self.at),
        }
    }

    /// True if a connection still has its session.
    fn holds(&self, from: NodeKey, handle: Handle) -> bool {
        let presence = self
            .table
            .pages
            .get(handle.slot)
            .filter(|session| session.node == from)
            .map(|session| session.presence);
        matches!(presence, Some(Presence::Attached { attachment, .. }) if attachment == handle.attachment)
    }

    fn change(&mut self, slot: u32, change: Change<'_>) {
        match change {
            Change::Taken(id) => self.remove_taken(slot, once(id)),
            Change::Received(id) => self.table[slot].queue.release(id),
            Change::Released(id) => self.table[slot].awaiting_rel.retain(|other| *other != id),
            Change::Subscribe(subscription) => self.subscribe(slot, subscription),
            Change::Unsubscribe(filter) => {
                let is_repeated = self.table[slot].subscriptions.iter().all(|own| *own.filter != *filter);
                self.set_subscription(slot, filter, None);
                self.give_back_left(slot, is_repeated.then_some(filter));
            }
            Change::Retained { message, options, since } => {
                self.queue_retained(slot, message.0, options, since)
            }
            Change::Will(will) => self.update(slot, |session| session.will = will.map(Box::new)),
            Change::Detach { sent, expiry, will } => self.detach(slot, Parting::Disconnected, |session| {
                session.queue.handed = session.queue.handed.min(sent);
                (session.rules.expiry, session.will) = (expiry, will.map(Box::new));
            }),
            Change::End => self.end(slot),
        }
    }

    fn subscribe(&mut self, slot: u32, mut new: Subscription) {
        self.filters.intern(&mut new.filter);
        self.set_subscription(slot, &new.filter, Some(&new));
        self.subscribed_in = self.at.index;
    }

    fn set_subscription(&mut self, slot: u32, filter: &str, new: Option<&Subscription>) {
        self.unlist(slot);
        let session = &mut self.table[slot];
        let (old, by) = (session.set_subscription(filter, new.cloned()), Subscriber::of(slot, session));
        self.filters.change(old.as_ref().map(|old| (by, old)), new.map(|new| (by, new)));
        self.list(slot);
    }

    pub(super) fn insert(&mut self, slot: u32, mut session: Session) {
        let by = Subscriber::of(slot, &session);
        for subscription in &mut session.subscriptions {
            self.filters.intern(&mut subscription.filter);
            self.filters.change(None, Some((by, subscription)));
        }
        self.table.insert(slot, session);
        self.list(slot);
    }

    fn remove(&mut self, slot: u32) -> Session {
        self.unlist(slot);
        let session = self.table.remove(slot);
        for subscription in &session.subscriptions {
            self.filters.change(Some((Subscriber::of(slot, &session), subscription)), None);
        }
        self.work += size_of::<Session>() + session.queue.items.iter().map(Item::bytes).sum::<usize>();
        self.queued -= session.queue.items.len() as u64;
        session
    }

    /// Changes presence, rules or will of a session, and with them its timer and its routes.
    fn update<R>(&mut self, slot: u32, change: impl FnOnce(&mut Session) -> R) -> R {
        self.unlist(slot);
        let session = &mut self.table[slot];
        let was = Subscriber::of(slot, session);
        let result = change(session);
        let is = Subscriber::of(slot, session);
        for subscription in &session.subscriptions {
            self.filters.change(Some((was, subscription)), Some((is, subscription)));
        }
        self.work += 32 * session.subscriptions.len();
        self.list(slot);
        result
    }

    fn list(&mut self, slot: u32) {
        let session = &self.table[slot];
        if session.is_attached() {
            self.attached.insert((session.node, slot));
            return;
        }
        self.timers.extend(session.due_at().map(|at| Timer { at, slot }));
        let (sessions, subscriptions) = self.detached.entry(session.node).or_default();
        (*sessions, *subscriptions) = (*sessions + 1, *subscriptions + session.subscriptions.len());
    }

    fn unlist(&mut self, slot: u32) {
        let session = &self.table[slot];
        if session.is_attached() {
            self.attached.remove(&(session.node, slot));
            return;
        }
        if let Some(at) = session.due_at() {
            self.timers.remove(&Timer { at, slot });
        }
        if let Some((sessions @ 2.., subscriptions)) = self.detached.remove(&session.node) {
            self.detached.insert(session.node, (sessions - 1, subscriptions - session.subscriptions.len()));
        }
    }
}

impl Machine for Sessions {
    type Image = Image;
    type Loader = Loader;

    fn apply(&mut self, from: NodeKey, seen: u64, proposal: &[u8], position: Position) {
        self.at = position;
        let mut requests = Requests::new(proposal);
        while let Some(request) = requests.take() {
            self.request(from, seen, request, &mut requests);
        }
    }

    fn lose(&mut self, node: NodeKey, position: Position) {
        self.at = position;
        while let Some(&(_, slot)) = self.attached.range((node, 0)..=(node, u32::MAX)).next() {
            self.displace(slot, Cause::NoQuorum, Parting::NodeLost);
        }
    }

    fn expire(&mut self, position: Position) {
        self.at = position;
        for _ in 0..DUE_MAX {
            let Some(timer) = self.timers.first().filter(|timer| timer.at <= position.time) else { return };
            self.expire_session(timer.slot);
        }
    }

    fn due_at(&self) -> Option<u64> {
        self.timers.first().map(|timer| timer.at)
    }

    fn take_work(&mut self) -> usize {
        std::mem::take(&mut self.work)
    }

    fn size(&self) -> Size {
        self.measure()
    }

    fn salvage(&self) -> Vec<Vec<u8>> {
        self.adoptions()
    }

    fn image(&self) -> Image {
        Image::new(self)
    }

    fn loader(&self) -> Loader {
        Loader::new(self.emptied())
    }

    fn load(loader: &mut Loader, piece: &[u8]) -> bool {
        loader.load(piece).is_some()
    }

    fn install(&mut self, loader: Loader) {
        *self =
            Sessions { notices: std::mem::take(&mut self.notices), dropped: self.dropped, ..loader.sessions };
    }
}
