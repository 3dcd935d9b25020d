//! The log of the sessions that are stored on the local disk. Each entry has the difference between the sessions and what
//! the log already says about them. So a change of a session needs no record of its own: the session only has to be marked
//! as changed.
//!
//! An old entry can be removed once all its sessions are written in full in later entries. The session log arranges that by
//! itself.

mod imported;
mod record;
mod stored;

use std::collections::VecDeque;
use std::hash::{BuildHasher, Hash, Hasher};
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use model::Options;
use model::assignment::LoginDigest;
use model::collections::shrink::Shrink;
use model::routing::subscription::Subscription;
use mqtt::Message;
use mqtt::session::InflightEntry;
use record::LogEntryWriter;
use smallvec::SmallVec;

use crate::clients::client::{Client, State};
use crate::clients::mailbox::QueuedMessage;
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::durability::Durability;
use crate::sessions::transit::Transit;
use crate::{Directory, Effects};

pub use imported::ImportedSession;
pub(crate) use stored::{SessionHeader, encode_header};
pub use stored::{StoredSession, StoredSessions};

/// Bytes by which the session log may exceed twice the size of its sessions. It is small because the store's compaction
/// copies kept entries repeatedly: with 64 MiB that took more than half of a busy node's time.
const SPARE_BYTES: usize = 1 << 20;
/// Maximum number of sessions that are rewritten in full in one turn, so that old entries can be removed.
const RENEWED_A_TURN: usize = 64;
/// Bytes of a message in the session log beyond the message itself, roughly.
const MESSAGE_BYTES: usize = 32;

/// The next entry of a shard's log.
#[derive(Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// The sequence number of the entry. Entries are numbered without gaps.
    pub number: u64,
    pub bytes: Vec<u8>,
    /// The entries before this number are not needed any more.
    pub first_needed: u64,
}

/// The session log of a shard's sessions.
#[derive(Default)]
pub(crate) struct SessionLog {
    /// Slots of the stored sessions that may have changed since the last entry, and of those that have ended.
    changed: Vec<u32>,
    /// Counts the changes that have to be on disk before a client is answered.
    pub(crate) awaited_changes: u64,
    /// The sessions as the session log describes them, by slot.
    known: HashMap<u32, LoggedSession, FixedState>,
    /// The number of the entry in which each session was written in full, with the session's slot. Some pairs are outdated.
    whole: VecDeque<(u64, u32)>,
    /// Number of the next entry.
    next: u64,
    /// The sizes of the entries that are still needed.
    sizes: VecDeque<usize>,
    /// The sum of `sizes`.
    bytes: usize,
    /// Bytes that all sessions would take if they were written now, roughly.
    live: usize,
    /// The sessions as all entries so far describe them.
    #[cfg(debug_assertions)]
    described: StoredSessions,
}

/// A session as the session log describes it.
struct LoggedSession {
    id: Arc<str>,
    /// The entry in which the session was last written in full. `bytes` is its size there, without its messages.
    whole_in: u64,
    bytes: usize,
    /// A hash of the session's header, to detect changes.
    header: u64,
    subscriptions: Box<[Subscription]>,
    assignments: Box<[(u64, LoginDigest)]>,
    messages: VecDeque<LoggedMessage>,
    /// True if the last messages are those of a handoff, which may still change their order.
    has_moving: bool,
}

/// A message of a session as the log has it. An unsent message has packet identifier 0; after its PUBREC, `message` is
/// `None`.
struct LoggedMessage {
    message: Option<Message>,
    /// Distinguishes queued copies of the same message that belong to different subscriptions.
    delivery: u32,
    packet_id: u16,
}

impl LoggedMessage {
    fn bytes(&self) -> usize {
        MESSAGE_BYTES + self.message.as_ref().map_or(0, |message| message.as_bytes().len())
    }
}

/// A message that a session has now.
#[derive(Clone, Copy)]
enum CurrentMessage<'a> {
    Sent(&'a InflightEntry),
    Waiting(&'a QueuedMessage),
}

impl<'a> CurrentMessage<'a> {
    fn message(self) -> Option<&'a Message> {
        match self {
            CurrentMessage::Sent(entry) => entry.message(),
            CurrentMessage::Waiting(queued) => Some(&queued.message),
        }
    }

    fn delivery_key(self) -> u32 {
        if let CurrentMessage::Waiting(queued) = self { queued.options ^ queued.group } else { 0 }
    }

    fn packet_id(self) -> u16 {
        if let CurrentMessage::Sent(entry) = self { entry.packet_id() } else { 0 }
    }

    /// True if `known` is the session log's record of this message.
    fn matches_logged(self, known: &LoggedMessage) -> bool {
        match (&known.message, self.message()) {
            // A message that was sent never goes back into the queue, so its packet identifier identifies it.
            _ if known.packet_id != 0 => known.packet_id == self.packet_id(),
            (Some(message), Some(now)) => {
                let is_same = self.packet_id() != 0 || known.delivery == self.delivery_key();
                is_same && std::ptr::eq(message.as_bytes(), now.as_bytes())
            }
            _ => false,
        }
    }
}

impl SessionLog {
    /// Records that a session may have changed, if it is stored. With `is_awaited`, answers to its client wait for the disk.
    #[inline(always)]
    pub(crate) fn mark_changed(&mut self, slot: u32, client: &mut Client, is_awaited: bool) {
        if let Durability::Local { has_changed } = &mut client.durability.0 {
            self.add_change(slot, has_changed, is_awaited);
        }
    }

    #[cold]
    #[inline(never)]
    fn add_change(&mut self, slot: u32, has_changed: &mut bool, is_awaited: bool) {
        self.awaited_changes += u64::from(is_awaited);
        if !std::mem::replace(has_changed, true) {
            self.changed.push(slot);
        }
    }

    /// Records that a client has left the directory.
    pub(crate) fn mark_removed(&mut self, slot: u32, client: &Client) {
        if client.is_stored() {
            self.add_change(slot, &mut false, true);
        }
    }

    /// Holds back the output of a client until its session is on disk, if it is stored. If a crash made the node forget a QoS 2
    /// packet identifier that the client has seen, the client would drop the next message with that identifier.
    #[cold]
    pub(crate) fn store_before_output(&mut self, slot: u32, client: &mut Client, fx: &mut impl Effects) {
        if let State::Connected { conn, .. } = client.state
            && client.is_stored()
        {
            self.mark_changed(slot, client, true);
            fx.hold_until_stored(conn);
        }
    }

    /// Takes the slots for the next entry. A session that no longer belongs on disk is kept in memory from now on.
    pub(crate) fn take_changed(&mut self, clients: &mut Directory) -> Vec<u32> {
        let changed = std::mem::take(&mut self.changed);
        for slot in &changed {
            if let Some(client) = clients.get_mut(*slot).filter(|client| !client.is_replicated()) {
                client.durability.0 = Durability::Memory;
                client.store_if_due();
            }
        }
        changed
    }

    /// Forces the next log entry to rewrite a session's header. Needed because the header hash does not detect a new client
    /// address, or a new will at the memory address of the old will.
    pub(crate) fn invalidate_header(&mut self, slot: u32) {
        if let Some(known) = self.known.get_mut(&slot) {
            known.header = 0;
        }
    }

    /// Builds the next log entry. `changed` has the slots of sessions that may have changed, and `client` looks up the
    /// client of a slot.
    pub(crate) fn build_next_entry<'a>(
        &mut self,
        mut changed: Vec<u32>,
        client: impl Fn(u32) -> Option<&'a Client>,
        subscriptions: &Subscriptions,
    ) -> Option<LogEntry> {
        self.schedule_full_rewrites(&mut changed, &client);
        let mut writer = LogEntryWriter::default();
        for &slot in &changed {
            match client(slot).filter(|client| client.belongs_on_disk()) {
                Some(client) if !is_writable(client) => {}
                Some(client) => self.write_session_changes(slot, client, subscriptions, &mut writer),
                None => {
                    if self.forget(slot) {
                        writer.end_session(slot);
                    }
                }
            }
        }
        let bytes = writer.finish()?;
        #[cfg(debug_assertions)]
        {
            assert!(self.described.apply(&bytes), "an entry fits those before it");
            let present = changed.iter().filter_map(|slot| Some((*slot, client(*slot)?)));
            present.for_each(|(slot, client)| self.assert_matches_session(slot, client, subscriptions));
        }
        let number = self.next;
        self.next += 1;
        self.sizes.push_back(bytes.len());
        self.bytes += bytes.len();
        let first_needed = self.drop_outdated();
        Some(LogEntry { number, bytes, first_needed })
    }

    /// The number of sessions in the session log.
    pub(crate) fn len(&self) -> usize {
        self.known.len()
    }

    /// The total size of the entries that are still needed.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Asserts that the session log describes a session exactly as it is now.
    #[cfg(debug_assertions)]
    pub(crate) fn assert_matches_session(&self, slot: u32, client: &Client, subscriptions: &Subscriptions) {
        if client.belongs_on_disk() && is_writable(client) {
            let (mut whole, mut writer) = (SessionLog::default(), LogEntryWriter::default());
            whole.write_session_changes(slot, client, subscriptions, &mut writer);
            whole.described.apply(&writer.finish().unwrap_or_default());
            let [whole, described] = [&whole, self].map(|log| format!("{:?}", log.described.get(slot)));
            assert_eq!(described, whole, "the log describes the session");
        }
    }

    /// If the session log is too long, marks the sessions with the oldest full records to be written in full again.
    fn schedule_full_rewrites<'a>(&mut self, changed: &mut Vec<u32>, client: impl Fn(u32) -> Option<&'a Client>) {
        if self.bytes <= 2 * self.live + SPARE_BYTES {
            return;
        }
        for _ in 0..RENEWED_A_TURN {
            let Some(&(number, slot)) = self.whole.front() else { return };
            if self.known.get(&slot).is_some_and(|known| known.whole_in == number) {
                match client(slot).filter(|client| client.belongs_on_disk()) {
                    Some(client) if !is_writable(client) => return,
                    Some(_) => {
                        self.forget(slot);
                        changed.push(slot);
                    }
                    // The session has ended, and its end is written in this entry.
                    None => {}
                }
            }
            self.whole.pop_front();
        }
    }

    /// Removes the log's record of a session. Returns false if the session log does not know the session.
    fn forget(&mut self, slot: u32) -> bool {
        let Some(known) = self.known.remove(&slot) else { return false };
        self.live -= known.bytes + known.messages.iter().map(LoggedMessage::bytes).sum::<usize>();
        true
    }

    /// Drops the sizes of the entries that are no longer needed. Returns the number of the first entry that is still needed.
    fn drop_outdated(&mut self) -> u64 {
        let known = &self.known;
        while self.whole.front().is_some_and(|(number, slot)| known.get(slot).is_none_or(|k| k.whole_in != *number)) {
            self.whole.pop_front();
        }
        let first_needed = self.whole.front().map_or(self.next, |(number, _)| *number);
        debug_assert!(self.next - self.sizes.len() as u64 <= first_needed, "a dropped entry is never needed again");
        while self.next - self.sizes.len() as u64 != first_needed {
            self.bytes -= self.sizes.pop_front().unwrap_or_default();
        }
        first_needed
    }

    /// Writes the changes of a session since its last record.
    fn write_session_changes(
        &mut self,
        slot: u32,
        client: &Client,
        subscriptions: &Subscriptions,
        writer: &mut LogEntryWriter,
    ) {
        debug_assert!(is_writable(client), "a session is not written before it has arrived");
        if self.known.get(&slot).is_some_and(|known| !Arc::ptr_eq(&known.id, &client.id)) {
            self.forget(slot);
        }
        let before = writer.len();
        let known = self.known.entry(slot).or_insert_with(|| {
            writer.begin_session(slot, &client.id);
            self.whole.push_back((self.next, slot));
            LoggedSession {
                id: Arc::clone(&client.id),
                whole_in: self.next,
                bytes: 0,
                header: 0,
                subscriptions: Box::default(),
                assignments: Box::default(),
                messages: VecDeque::new(),
                has_moving: false,
            }
        });
        let header = header_hash(client);
        if known.header != header {
            known.header = header;
            writer.write_header(slot, client);
        }
        if *known.subscriptions != *client.subscriptions() {
            write_subscriptions(slot, &known.subscriptions, client.subscriptions(), subscriptions, writer);
            known.subscriptions = client.subscriptions().into();
        }
        if !subscriptions.assignments.of_session(slot).eq(known.assignments.iter().copied()) {
            write_markers(slot, &known.assignments, client, subscriptions, writer);
            known.assignments = subscriptions.assignments.of_session(slot).collect();
        }
        if known.bytes == 0 {
            known.bytes = writer.len() - before;
            self.live += known.bytes;
        }
        let mut messages =
            MessageDiffWriter { slot, known: &mut known.messages, has_moving: known.has_moving, grown: 0, writer };
        messages.write(client);
        known.has_moving = moving_messages(client).next().is_some();
        self.live = self.live.saturating_add_signed(messages.grown);
    }

    /// Frees the memory that is left over from a peak.
    pub(crate) fn shrink(&mut self) {
        self.known.shrink();
        self.whole.shrink();
        self.sizes.shrink();
    }
}

/// False while a session is still to arrive, or moves into the Raft log.
fn is_writable(client: &Client) -> bool {
    matches!(client.state.transit(), None | Some(Transit::Leaving(_)))
}

/// The QoS 1 and 2 messages that wait outside the mailbox until a handoff ends.
fn moving_messages(client: &Client) -> impl Iterator<Item = &QueuedMessage> {
    let queue = match client.state.transit() {
        Some(Transit::Leaving(leaving)) => Some(&leaving.late),
        _ => client.arriving.as_ref().map(|arriving| &arriving.held),
    };
    queue.into_iter().flatten().filter(|queued| queued.options().qos > 0)
}

/// The log has the end of the last connection by the steady clock, so that no jump of the wall clock counts as absence.
fn absent_since(client: &Client) -> u64 {
    match (&client.state, client.state.transit()) {
        (State::Disconnected(kept), _) => kept.absent_since,
        (_, Some(Transit::Leaving(leaving))) => leaving.kept.absent_since,
        _ => 0,
    }
}

/// Hashes the fields of a session's header, to detect changes.
fn header_hash(client: &Client) -> u64 {
    let mut hasher = FixedState::with_seed(1).build_hasher();
    let info = &client.info;
    (client.stamp.time, client.stamp.node, client.expiry, &*client.zone.name).hash(&mut hasher);
    (info.created_at, info.connected_at, absent_since(client), info.discards_older).hash(&mut hasher);
    client.will.as_ref().map(|will| (will.message.as_bytes().as_ptr(), will.lacks_consent())).hash(&mut hasher);
    awaiting_pubrel_ids(client).hash(&mut hasher);
    for replay in client.mailbox.replays() {
        (&replay.filter, replay.options.pack(), &replay.after).hash(&mut hasher);
    }
    hasher.finish()
}

/// Packet identifiers of QoS 2 messages from the client that wait for PUBREL.
fn awaiting_pubrel_ids(client: &Client) -> SmallVec<u16, 8> {
    match &client.state {
        State::Connected { session, .. } if session.awaiting_rel_count() > 0 => session.awaiting_rel_ids().into(),
        State::Disconnected(kept) => kept.inflight.awaiting_rel().into(),
        state => state.transit().and_then(Transit::inflight).map(|it| it.awaiting_rel().into()).unwrap_or_default(),
    }
}

/// Messages that the client has not acknowledged.
fn inflight_entries(client: &Client) -> SmallVec<&InflightEntry, 32> {
    match &client.state {
        State::Connected { session, .. } => session.inflight_entries().collect(),
        State::Disconnected(kept) => kept.inflight.entries().collect(),
        moving @ State::InTransit(_) => {
            moving.transit().and_then(Transit::inflight).map(|it| it.entries().collect()).unwrap_or_default()
        }
    }
}

fn write_subscriptions(
    slot: u32,
    known: &[Subscription],
    now: &[Subscription],
    all: &Subscriptions,
    writer: &mut LogEntryWriter,
) {
    // Both lists have the same order, except for subscriptions that were added or removed.
    let differ = |one: &[Subscription], other: &[Subscription]| -> HashMap<u64, Subscription, FixedState> {
        let of_one = one.iter().enumerate().filter(|(at, s)| other.get(*at) != Some(s));
        of_one.map(|(_, s)| (model::routing::routes::Member::key(s), *s)).collect()
    };
    let (gone, new) = (differ(known, now), differ(now, known));
    for key in gone.keys().filter(|key| !new.contains_key(*key)) {
        writer.unsubscribe(slot, *key);
    }
    for (key, subscription) in new.iter().filter(|(key, s)| gone.get(*key) != Some(s)) {
        writer.subscribe(slot, *key, subscription.options(), &all.filter_text(*subscription));
    }
}

/// Writes the changed markers of assigned subscriptions. `known` is sorted by key.
#[cold]
fn write_markers(
    slot: u32,
    known: &[(u64, LoginDigest)],
    client: &Client,
    all: &Subscriptions,
    writer: &mut LogEntryWriter,
) {
    /// No key of a subscription has this bit.
    const MARKER: u64 = 1 << 63;
    for (key, _) in known.iter().filter(|(key, _)| !all.assignments.contains(slot, *key)) {
        writer.unsubscribe(slot, key | MARKER);
    }
    for (key, login) in all.assignments.of_session(slot) {
        let is_known = known.binary_search_by_key(&key, |(key, _)| *key).is_ok_and(|at| known[at].1 == login);
        if !is_known && let Some(own) = client.subscription(key) {
            writer.subscribe(slot, key | MARKER, Options::default(), &login.marker(&all.filter_text(own)));
        }
    }
}

/// Writes the changes of a session's messages to the session log: first the inflight messages, then the queued messages.
struct MessageDiffWriter<'a> {
    slot: u32,
    known: &'a mut VecDeque<LoggedMessage>,
    has_moving: bool,
    /// The number of bytes by which the session's logged messages have grown.
    grown: isize,
    writer: &'a mut LogEntryWriter,
}

impl MessageDiffWriter<'_> {
    fn write(&mut self, client: &Client) {
        let (sent, queue) = (inflight_entries(client), &client.mailbox);
        for (at, entry) in sent.iter().enumerate() {
            self.write_message_at(at, CurrentMessage::Sent(entry));
        }
        // Usually messages were only appended to the queue. Then the session log already has the front of the queue.
        let rest = self.known.len() - sent.len();
        let is_same = |n: usize| {
            let queued = queue.iter().nth(n).map(CurrentMessage::Waiting);
            queued.is_some_and(|queued| queued.matches_logged(&self.known[sent.len() + n]))
        };
        let count = if rest > 0 && !self.has_moving && is_same(0) && is_same(rest - 1) { rest } else { 0 };
        for (n, queued) in queue.iter().enumerate().skip(count) {
            self.write_message_at(sent.len() + n, CurrentMessage::Waiting(queued));
        }
        let mut end = sent.len() + queue.len();
        for queued in moving_messages(client) {
            self.write_message_at(end, CurrentMessage::Waiting(&queued.clone().clear_id_if_shared()));
            end += 1;
        }
        self.remove(end, self.known.len() - end);
    }

    /// Writes the message at position `at`. The session log is already up to date for the earlier positions.
    fn write_message_at(&mut self, at: usize, present: CurrentMessage<'_>) {
        let gone = self.known.iter().skip(at).take_while(|known| !present.matches_logged(known)).count();
        self.remove(at, gone);
        let now = LoggedMessage {
            message: present.message().cloned(),
            delivery: present.delivery_key(),
            packet_id: present.packet_id(),
        };
        match self.known.get_mut(at) {
            Some(known) => {
                let is_released = known.message.is_some() && now.message.is_none();
                if let CurrentMessage::Sent(entry) = present
                    && (known.packet_id != now.packet_id || is_released)
                {
                    self.writer.mark_sent(self.slot, at, entry);
                    self.grown += now.bytes() as isize - known.bytes() as isize;
                    *known = now;
                }
            }
            None => {
                self.writer.append_message(self.slot, present);
                self.grown += now.bytes() as isize;
                self.known.push_back(now);
            }
        }
    }

    fn remove(&mut self, at: usize, count: usize) {
        if count > 0 {
            let gone = self.known.drain(at..at + count);
            self.grown -= gone.map(|message| message.bytes()).sum::<usize>() as isize;
            self.writer.remove_messages(self.slot, at, count);
        }
    }
}
