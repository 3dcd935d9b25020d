//! Imports the sessions of one Raft history into another history: after a join, a split of two nodes, or a fork
//! (decisions/replication.md#a-replaced-history-is-imported). The sessions go first. The messages follow in the order of the journal, each once for
//! all its queues. Each of the two histories may be an undivided group or a subgroup.

pub(crate) mod known;
pub(crate) mod proposal;
mod relayed;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use std::sync::Arc;

use consensus::codec::{self, Raw};
use consensus::{Blob, BlobContents, EntryInfo, Fork, NodeKey, PendingPiece};
use model::SessionGroup;
use model::routing::groups::group_tag;
use model::will_time::ConnectionEnd;
use mqtt::MessageRef;
use streams::block::{BLOCK_BYTES, Block};
use streams::log::{Change, Form};
use streams::page::gap_mark;

use crate::declared::Declared;
use crate::kind::Kind;
use crate::queues::backlog::{Backlog, BlockPool};
use crate::queues::item::{PRESUMED_WILL, QueueItem, WILL};
use crate::queues::queue::{Queue, packet_id};
use crate::relays::formats::{self, AppliedMarks};
use crate::request::{
    AdoptedSession, DeclaredRequest, Extension, ImportedSessionState, Recipient, Request, SessionParameters,
};
use crate::session::{DetachReason, Session, SessionPresence};
use crate::sessions::Sessions;
use known::{ImportScope, KnownQueue, KnownQueues, QueueName, SurvivingQueues};
use proposal::ImportRecord;

/// Size at which an import proposal is full. Its last message may exceed this size.
const PROPOSAL_BYTES: usize = 256 << 10;

/// The sessions and messages that a Raft history has got since it forked from the other history.
pub struct DivergedState {
    fork: Fork,
    group: SessionGroup,
    sessions: Vec<DivergedSession>,
    /// The relay queue towards each other group, and the marks of the items from that group.
    relays: BTreeMap<SessionGroup, (Backlog, AppliedMarks)>,
    groups: Vec<(Arc<str>, QueueToImport)>,
}

struct DivergedSession {
    source: QueueToImport,
    /// The encoded requests that create the session. With `is_needed`, they are proposed even if it has no message to
    /// import.
    requests: Box<[u8]>,
    is_needed: bool,
    /// Set if a client may have used the session since the Raft histories forked.
    usage: Option<UseSinceFork>,
}

struct UseSinceFork {
    created_at: u64,
    /// Set if the session's connection began before the fork and was lost with its node. Only that node can have served the
    /// client.
    only_on: Option<NodeKey>,
}

/// The proposals that import sessions and messages from a diverged history, for [`crate::Replicas::import`].
#[derive(Default)]
pub struct Import {
    sessions: VecDeque<Vec<u8>>,
    sources: Vec<QueueToImport>,
    /// A min-heap of the next journal address of each source queue.
    next: BinaryHeap<Reverse<(u64, usize)>>,
    /// Number of queued messages that have been proposed so far, out of `total`.
    pub done: u64,
    pub total: u64,
}

/// The messages of one queue that the other history lacks.
struct QueueToImport {
    /// The subgroup that takes the messages in a divided cluster.
    subgroup: SessionGroup,
    /// The client id of the session; empty for the work queue of a shared group.
    client: Arc<str>,
    /// The keys of the session's shared groups, by their tags.
    groups: BTreeMap<u32, Arc<str>>,
    items: Backlog,
    /// True for a stream that has trimmed messages which the other history never had, until its first message is imported.
    follows_gap: bool,
}

/// A queue item with its recipient: the key of its shared group, or else the client id.
struct ItemWithRecipient {
    item: QueueItem,
    subgroup: SessionGroup,
    name: Arc<str>,
    is_for_group: bool,
    follows_gap: bool,
}

impl Sessions {
    /// Copies the sessions and messages that another Raft history may lack since `fork`. Because the result is a copy, this
    /// state can be freed to make space for the state of the other history.
    pub fn diverged_since(&self, fork: Fork) -> DivergedState {
        let mut remainder = DivergedState {
            fork,
            group: self.group,
            relays: BTreeMap::new(),
            sessions: Vec::new(),
            groups: Vec::new(),
        };
        let mut pool = BlockPool::default();
        for (_, session) in self.table.iter() {
            if let Some(other) = formats::target_of(&session.id) {
                remainder.relays.insert(other, (session.queue().backlog.clone(), AppliedMarks::decode(&session.facts)));
                continue;
            }
            let usage = (was_used_since_fork(session, fork) && session.kind() == Kind::Client).then(|| UseSinceFork {
                created_at: session.created_at,
                only_on: (!session.has_been_attached_since(fork.index)).then_some(session.node),
            });
            let mut items = import_candidates(&session.queue(), if usage.is_some() { Fork::default() } else { fork });
            items.dedup_all_blocks(&mut pool);
            let has_work = session.subscriptions.iter().any(|s| self.work_queues.contains_key(&s.filter));
            let is_needed = has_work || was_used_since_fork(session, fork);
            if items.len > 0 || is_needed {
                let filters = session.subscriptions.iter().filter(|_| items.grouped > 0);
                let groups = filters.map(|s| (group_tag(&s.filter), s.filter.clone())).collect();
                let mut requests = Vec::new();
                encode_session_import(&mut requests, session, fork, self.at);
                let source = QueueToImport {
                    subgroup: self.subgroup_for_import(session),
                    client: Arc::from(&*session.id),
                    groups,
                    items,
                    follows_gap: has_trimmed_since(session, fork),
                };
                remainder.sessions.push(DivergedSession { source, requests: requests.into(), is_needed, usage });
            }
        }
        for (key, queue) in &self.work_queues {
            let (groups, items) = ([(group_tag(key), key.clone())].into(), import_candidates(queue, fork));
            let subgroup = self.subgroup_of_work_queue(key);
            remainder.groups.push((
                key.clone(),
                QueueToImport { subgroup, client: Arc::default(), groups, items, follows_gap: false },
            ));
        }
        remainder
    }

    /// The subgroup that imports a session. A buffer stays in its subgroup.
    fn subgroup_for_import(&self, session: &Session) -> SessionGroup {
        let home = || SessionGroup::subgroup_for(session.id.as_bytes());
        match session.kind() {
            Kind::Client | Kind::Stream => home(),
            Kind::Queue if !self.group.is_subgroup() => home(),
            Kind::Queue | Kind::Buffer | Kind::DeadLetters | Kind::Relay => self.group.max(SessionGroup::FIRST),
        }
    }

    /// Proposals with the sessions that clients have used since the fork, without their messages. They work with every state
    /// machine version.
    pub(crate) fn import_subscriptions(&self, fork: Fork) -> Vec<Vec<u8>> {
        let mut proposals = VecDeque::new();
        let is_wanted = |session: &Session| was_used_since_fork(session, fork) && session.kind() != Kind::Relay;
        for (_, session) in self.table.iter().filter(|(_, session)| is_wanted(session)) {
            encode_session_import(next_proposal(&mut proposals), session, fork, self.at);
        }
        proposals.into()
    }
}

impl DivergedState {
    /// The names of the queues that this import may add to, for [`crate::Replicas::surviving_queues`].
    pub fn scope(&self) -> ImportScope {
        let sessions =
            self.sessions.iter().map(|it| (it.source.subgroup, QueueName::Session(Box::from(&*it.source.client))));
        let groups = self.groups.iter().map(|(key, source)| (source.subgroup, QueueName::Work(Box::from(&**key))));
        let mut names: Vec<_> = sessions.chain(groups).collect();
        names.sort_unstable();
        ImportScope(Arc::new(names))
    }

    pub fn into_import(self, surviving: SurvivingQueues) -> Import {
        let ids: BTreeSet<&str> = self.sessions.iter().map(|left| &*left.source.client).collect();
        let known = KnownQueues::new(&surviving, &ids);
        let (mut import, mut pool) = (Import::default(), BlockPool::default());
        for DivergedSession { mut source, requests, is_needed, usage } in self.sessions {
            let other = known.session(source.subgroup, &source.client);
            // True if the session has expired in the other Raft history while this history served its client. The other
            // history has then also lost the messages from before the fork.
            let has_ended_there = usage.is_some_and(|UseSinceFork { created_at, only_on }| {
                only_on.is_none_or(|node| node == surviving.own)
                    && other.as_ref().is_none_or(|other| other.created_at != created_at && !other.has_clean_start)
            });
            let fork = if has_ended_there { Fork::default() } else { self.fork };
            // Drop the wills that were published only because the other node seemed lost. That node knows which of its
            // clients really died, and these wills would arrive after newer messages of live clients.
            if self.fork.index > 0 && !Kind::of(&source.client).is_declared() {
                source.items.retain(|item| (item.group, item.affinity) != (0, PRESUMED_WILL));
            }
            source.items = missing_in_other_queue(source.items, other, fork);
            source.items.dedup_all_blocks(&mut pool);
            if source.items.len > 0 || is_needed {
                codec::put(
                    next_proposal(&mut import.sessions),
                    &ImportRecord::Session(source.subgroup, Raw(&requests)),
                );
            }
            import.add(source);
        }
        for (key, source) in self.groups {
            import.add(QueueToImport {
                items: missing_in_other_queue(source.items, known.work_queue(source.subgroup, &key), self.fork),
                ..source
            });
        }
        import
    }
}

fn next_proposal(proposals: &mut VecDeque<Vec<u8>>) -> &mut Vec<u8> {
    if proposals.back().is_none_or(|last| last.len() >= PROPOSAL_BYTES) {
        proposals.push_back(Vec::new());
    }
    proposals.back_mut().expect("there is a proposal")
}

/// Returns the messages queued after the Raft histories forked, and earlier messages with the same checksum as one of them.
fn import_candidates(queue: &Queue, fork: Fork) -> Backlog {
    let blobs = || queue.iter(0).filter_map(|item| Some(item.stored?.blob));
    if blobs().all(|blob| blob.address >= fork.address) {
        let mut all = queue.backlog.clone();
        all.prepend(queue.window.iter().copied().collect());
        return all;
    }
    let later: BTreeSet<u64> = blobs().filter(|blob| blob.address >= fork.address).map(|blob| blob.sum).collect();
    queue.iter(0).filter(|item| item.stored.is_some_and(|it| later.contains(&it.blob.sum))).collect()
}

/// True for a stream that has trimmed messages from after the fork.
fn has_trimmed_since(session: &Session, fork: Fork) -> bool {
    let Some(Declared { extent, history, .. }) = Declared::decode(&session.facts) else { return false };
    let first = session.queue().backlog.front().and_then(|item| item.stored);
    (1..extent.trimmed_until).contains(&history.former[0].1) && first.is_some_and(|it| it.blob.address >= fork.address)
}

fn was_used_since_fork(session: &Session, fork: Fork) -> bool {
    !matches!(session.presence, SessionPresence::Detached { index, .. } if index <= fork.index)
}

/// Returns the messages that were queued after the Raft histories forked, and that the other history's queue lacks.
fn missing_in_other_queue(mut own: Backlog, other: Option<KnownQueue>, fork: Fork) -> Backlog {
    let mut there = other.unwrap_or_default().sums;
    there.sort_unstable();
    // For messages with equal checksums, the number of matches is counted at the index of the first one.
    let mut matched = vec![0u32; there.len() + 1];
    let mut is_there = |blob: Blob| {
        let first = there.partition_point(|sum| *sum < blob.sum);
        let is_there = there.get(first + matched[first] as usize) == Some(&blob.sum) && there[first] == blob.sum;
        matched[first] += u32::from(is_there);
        is_there
    };
    own.retain(|item| item.stored.is_some_and(|it| !is_there(it.blob) && it.blob.address >= fork.address));
    own
}

/// Encodes the request that imports a session into another Raft history. `at` is the last applied entry. If this history
/// continued after that entry, the imported session expires later than necessary.
fn encode_session_import(out: &mut Vec<u8>, session: &Session, fork: Fork, at: EntryInfo) {
    if let Some(Declared { declaration, .. }) = Declared::decode(&session.facts) {
        let pacing = declaration.pacing();
        return Extension::Declared(DeclaredRequest::Change(Change::Declare(declaration), Default::default(), pacing))
            .encode_into(out);
    }
    // A buffer stores its lease in `facts`. The lease is not imported, as it is valid only in its own Raft history.
    let facts = Raw(if session.kind() == Kind::Client { &session.facts } else { &[] });
    let terms = SessionParameters { id: &session.id, rules: session.rules, facts };
    // Import the will only if its connection began after the fork. The other Raft history already has any older will.
    let mut will = session.will.as_deref().filter(|_| session.attached_in > fork.index).cloned();
    // If the session is still attached, its connection ended with an earlier process of its node, at an unknown time.
    if let Some(will) = will.as_mut().filter(|_| session.is_attached()) {
        ConnectionEnd::silent_before(at.unix).store_in_will(&mut will.message.0);
    }
    // The client may still remember these QoS 2 packet identifiers, and would take a later message with one of them for a
    // duplicate.
    let queue = session.queue();
    let held = queue.window.iter().filter(|item| item.qos() == 2);
    let messages = held.map(|item| (packet_id(item.position), None, item.options, 0)).collect();
    let (subscriptions, awaiting_rel) = (session.subscriptions.to_vec(), Vec::new());
    let (is_disconnected, absent_ms) = match session.presence {
        SessionPresence::Attached { .. } | SessionPresence::Detached { how: DetachReason::Prepared, .. } => (false, 0),
        SessionPresence::Detached { how, time: since, .. } => {
            (how == DetachReason::Disconnected, at.time.saturating_sub(since))
        }
    };
    let past = ImportedSessionState {
        fork: fork.index,
        used_on: was_used_since_fork(session, fork).then_some(session.node),
        is_disconnected,
        absent_ms,
        fingerprints: session.awaiting_rel.fingerprints.clone(),
        dropped: session.dropped,
    };
    let subscribes = fork.index == 0 || session.has_been_attached_since(fork.index);
    Extension::Import { subscribes, past: Some(past) }.encode_into(out);
    codec::put(out, &Request::Adopt(Box::new(AdoptedSession { terms, subscriptions, will, awaiting_rel, messages })));
}

impl Import {
    fn add(&mut self, source: QueueToImport) {
        if let Some(first) = source.items.front().and_then(|item| item.stored) {
            self.next.push(Reverse((first.blob.address, self.sources.len())));
            self.total += source.items.len;
            self.sources.push(source);
        }
    }

    /// Takes the item with the lowest address.
    fn pop(&mut self) -> Option<(Blob, ItemWithRecipient)> {
        let Reverse((_, n)) = self.next.pop()?;
        let QueueToImport { subgroup, client, groups, items, follows_gap } = &mut self.sources[n];
        let item = items.pop()?;
        self.next.extend(items.front().and_then(|next| next.stored).map(|next| Reverse((next.blob.address, n))));
        debug_assert!(self.done < self.total, "each queued message is imported once");
        self.done += 1;
        let group = groups.get(&item.group);
        let follows_gap = *follows_gap && item.form() != Form::Index && std::mem::take(follows_gap);
        Some((
            item.stored?.blob,
            ItemWithRecipient {
                item,
                subgroup: *subgroup,
                name: group.unwrap_or(client).clone(),
                is_for_group: group.is_some(),
                follows_gap,
            },
        ))
    }
}

impl Iterator for Import {
    type Item = PendingPiece;

    fn next(&mut self) -> Option<PendingPiece> {
        if let Some(proposal) = self.sessions.pop_front() {
            return Some(PendingPiece { blobs: Vec::new(), finish: Box::new(|_| proposal) });
        }
        let (mut blobs, mut queues) = (Vec::<Blob>::new(), Vec::<Vec<ItemWithRecipient>>::new());
        let (mut message_bytes, mut name_bytes) = (0, 0);
        while let Some(&Reverse((address, _))) = self.next.peek().filter(|_| name_bytes < 4 * PROPOSAL_BYTES) {
            let is_new = blobs.last().is_none_or(|last| last.address != address);
            if is_new && message_bytes + name_bytes >= PROPOSAL_BYTES {
                break;
            }
            let (blob, addressed) = self.pop()?;
            if is_new {
                message_bytes += (blob.len as usize).max(if addressed.is_sealed() { BLOCK_BYTES } else { 0 });
                blobs.push(blob);
                queues.push(Vec::new());
            }
            name_bytes += 8 + addressed.name.len();
            queues.last_mut()?.push(addressed);
        }
        (!blobs.is_empty()).then(|| PendingPiece {
            blobs,
            finish: Box::new(move |contents| encode_imported_messages(&contents, &queues)),
        })
    }
}

impl ItemWithRecipient {
    fn is_sealed(&self) -> bool {
        Kind::of(&self.name).is_declared() && matches!(self.item.form(), Form::Block(_) | Form::Index)
    }

    /// The messages of a block get new positions at the end of the other history's stream.
    fn encode_block(&self, block: &[u8], out: &mut Vec<u8>) {
        let (mut bytes, mut follows_gap) = (Vec::new(), self.follows_gap);
        let encode = |_, message: MessageRef<'_>| {
            if std::mem::take(&mut follows_gap) {
                self.encode_for_stream(&gap_mark(&message), &mut bytes, out);
            }
            self.encode_for_stream(&message, &mut bytes, out);
        };
        Block::open(block).and_then(|block| block.read(|_| true, encode));
    }

    fn encode_for_stream(&self, message: &MessageRef<'_>, bytes: &mut Vec<u8>, out: &mut Vec<u8>) {
        bytes.clear();
        message.encode(bytes);
        let options = self.item.with_form(Form::Message).options;
        let recipients = vec![(self.subgroup, Recipient::Session { id: &self.name, options, group: 0 })];
        codec::put(out, &ImportRecord::Message { bytes: Raw(&bytes[..]), recipients, is_will: false });
    }
}

fn encode_imported_messages(messages: &BlobContents, queues: &[Vec<ItemWithRecipient>]) -> Vec<u8> {
    let mut out = Vec::new();
    for (bytes, queues) in messages.iter().zip(queues) {
        let recipients =
            queues.iter().map(|ItemWithRecipient { item, subgroup, name, is_for_group, .. }| match is_for_group {
                true => (*subgroup, Recipient::Group { key: name, affinity: item.affinity }),
                false => (*subgroup, Recipient::Session { id: name, options: item.options, group: item.group }),
            });
        if let Some(sealed) = queues.first().filter(|it| it.is_sealed()) {
            bytes.iter().filter(|_| sealed.item.form() != Form::Index).for_each(|it| sealed.encode_block(it, &mut out));
        } else if let Some(bytes) = bytes {
            for stream in queues.iter().filter(|it| it.follows_gap) {
                if let Ok(message) = mqtt::message::decode(bytes) {
                    stream.encode_for_stream(&gap_mark(&message), &mut Vec::new(), &mut out);
                }
            }
            let is_will = queues.iter().any(|ItemWithRecipient { item, .. }| (item.group, item.affinity) == (0, WILL));
            codec::put(
                &mut out,
                &ImportRecord::Message { bytes: Raw(bytes), recipients: recipients.collect(), is_will },
            );
        }
    }
    out
}
