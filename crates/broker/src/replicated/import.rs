//! Brings the sessions of one history of the Raft log into another one: after a join, a split of two nodes, or a fork (ADR 0034). The
//! sessions go first. The messages follow in the order of the journal, each once for all its queues.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use std::sync::Arc;

use consensus::codec::{self, Raw};
use consensus::{Blob, Contents, Draft, Fork, NodeKey, Position};

use super::backlog::{Backlog, BlockPool};
use super::item::{Item, PRESUMED_WILL, WILL};
use super::queue::{Queue, packet_id};
use super::request::{Adopted, Checked, Extension, Past, Recipient, Request, Terms};
use super::session::{Parting, Presence, Session};
use super::sessions::Sessions;
use super::walk::Walk;
use crate::groups::tag_of;
use crate::will::End;

/// Bytes from which a proposal takes no further message.
const PROPOSAL_BYTES: usize = 256 << 10;

/// The queues of the history that goes on. Their messages are not imported again.
pub struct Known {
    walk: Walk,
    /// The node that imports.
    own: Option<NodeKey>,
}

/// The sessions and messages that a history has got behind its fork.
pub struct Remainder {
    fork: Fork,
    sessions: Vec<LeftSession>,
    groups: Vec<(Arc<str>, Source)>,
}

struct LeftSession {
    source: Source,
    /// They create the session, and are needed also without a message.
    requests: Box<[u8]>,
    is_needed: bool,
    /// If a client may have used it since the fork.
    usage: Option<Usage>,
}

struct Usage {
    created_at: u64,
    /// Set if its connection is from before the fork, and was lost with its node. Only this node can have served that.
    only_on: Option<NodeKey>,
}

/// The proposals of an import. They need the current rules.
#[derive(Default)]
pub struct Import {
    sessions: VecDeque<Vec<u8>>,
    sources: Vec<Source>,
    /// The address of the next message of each source.
    next: BinaryHeap<Reverse<(u64, usize)>>,
    /// Queued messages that have been proposed, and all.
    pub done: u64,
    pub total: u64,
}

/// The messages of one queue that the other history lacks.
struct Source {
    /// Empty for a work queue.
    client: Arc<str>,
    /// The keys of its groups by their tags.
    groups: BTreeMap<u32, Arc<str>>,
    items: Backlog,
}

/// An item, with the key of its group or else its client id.
struct Addressed {
    item: Item,
    name: Arc<str>,
    is_for_group: bool,
}

impl Sessions {
    pub fn known(&self) -> Known {
        Known { walk: Walk::new(self), own: self.at.own }
    }

    /// The part of this state that another history may lack. It does not need the state, so the memory is free for the other one.
    pub fn since(&self, fork: Fork) -> Remainder {
        let mut remainder = Remainder { fork, sessions: Vec::new(), groups: Vec::new() };
        let mut pool = BlockPool::default();
        for (_, session) in self.table.iter() {
            let usage = (was_used(session, fork) && !session.is_buffer()).then(|| Usage {
                created_at: session.created_at,
                only_on: Some(session.node).filter(|_| !session.has_been_attached_since(fork.index)),
            });
            let mut items =
                candidates(&session.queue(), if usage.is_some() { Fork::default() } else { fork });
            items.share_all(&mut pool);
            let has_work = session.subscriptions.iter().any(|s| self.work_queues.contains_key(&s.filter));
            let is_needed = has_work || was_used(session, fork);
            if items.len > 0 || is_needed {
                let filters = session.subscriptions.iter().filter(|_| items.grouped > 0);
                let groups = filters.map(|s| (tag_of(&s.filter), s.filter.clone())).collect();
                let mut requests = Vec::new();
                put_session(&mut requests, session, fork, self.at);
                let source = Source { client: Arc::from(&*session.id), groups, items };
                remainder.sessions.push(LeftSession { source, requests: requests.into(), is_needed, usage });
            }
        }
        for (key, queue) in &self.work_queues {
            let (groups, items) = ([(tag_of(key), key.clone())].into(), candidates(queue, fork));
            remainder.groups.push((key.clone(), Source { client: Arc::default(), groups, items }));
        }
        remainder
    }

    /// Proposals with the sessions that a client has used since the fork, without their messages. Nodes of format 1 know them too.
    pub(super) fn import_subscriptions(&self, fork: Fork) -> Vec<Vec<u8>> {
        let mut proposals = VecDeque::new();
        for (_, session) in self.table.iter().filter(|(_, session)| was_used(session, fork)) {
            put_session(next_proposal(&mut proposals), session, fork, self.at);
        }
        proposals.into()
    }
}

impl Remainder {
    pub fn import(self, Known { walk: known, own }: Known) -> Import {
        let ids: BTreeSet<&str> = self.sessions.iter().map(|left| &*left.source.client).collect();
        let sessions = (0..known.pages.end()).filter_map(|slot| known.pages.get(slot));
        let sessions: BTreeMap<&str, &Session> =
            sessions.filter(|s| ids.contains(&*s.id)).map(|s| (&*s.id, s)).collect();
        let (mut import, mut pool) = (Import::default(), BlockPool::default());
        for LeftSession { mut source, requests, is_needed, usage } in self.sessions {
            let other = sessions.get(&*source.client);
            // The other history has let the session expire while this one has served its client. Its earlier messages are gone there too.
            let has_ended_there = usage.is_some_and(|Usage { created_at, only_on }| {
                only_on.is_none_or(|node| Some(node) == own)
                    && other.is_none_or(|other| other.created_at != created_at && !other.has_clean_start())
            });
            let fork = if has_ended_there { Fork::default() } else { self.fork };
            // The other node knows which of its clients have died. These wills would follow the first messages of those that live.
            if self.fork.index > 0 {
                source.items.retain(|item| (item.group, item.affinity) != (0, PRESUMED_WILL));
            }
            source.items = lacking(source.items, other.map(|session| session.queue()).as_deref(), fork);
            source.items.share_all(&mut pool);
            if source.items.len > 0 || is_needed {
                next_proposal(&mut import.sessions).extend_from_slice(&requests);
            }
            import.add(source);
        }
        for (key, source) in self.groups {
            import.add(Source { items: lacking(source.items, known.groups.get(&key), self.fork), ..source });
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

/// The messages from behind the fork, and the earlier ones that equal any of them.
fn candidates(queue: &Queue, fork: Fork) -> Backlog {
    let blobs = || queue.iter(0).filter_map(|item| Some(item.stored?.blob));
    if blobs().all(|blob| blob.address >= fork.address) {
        let mut all = queue.backlog.clone();
        all.prepend(queue.window.iter().copied().collect());
        return all;
    }
    let later: BTreeSet<u64> =
        blobs().filter(|blob| blob.address >= fork.address).map(|blob| blob.sum).collect();
    queue.iter(0).filter(|item| item.stored.is_some_and(|it| later.contains(&it.blob.sum))).collect()
}

fn was_used(session: &Session, fork: Fork) -> bool {
    !matches!(session.presence, Presence::Detached { index, .. } if index <= fork.index)
}

/// The messages from behind the fork that the other queue does not have.
fn lacking(mut own: Backlog, other: Option<&Queue>, fork: Fork) -> Backlog {
    let mut there: Vec<u64> = other
        .into_iter()
        .flat_map(|queue| queue.iter(0))
        .filter_map(|item| Some(item.stored?.blob.sum))
        .collect();
    there.sort_unstable();
    // Equal messages are counted at the first one.
    let mut matched = vec![0u32; there.len() + 1];
    let mut is_there = |blob: Blob| {
        let first = there.partition_point(|sum| *sum < blob.sum);
        let is_there =
            there.get(first + matched[first] as usize) == Some(&blob.sum) && there[first] == blob.sum;
        matched[first] += u32::from(is_there);
        is_there
    };
    own.retain(|item| item.stored.is_some_and(|it| !is_there(it.blob) && it.blob.address >= fork.address));
    own
}

/// `at` is the last entry. The history may have lasted longer, which makes the session end later than it has to.
fn put_session(out: &mut Vec<u8>, session: &Session, fork: Fork, at: Position) {
    let terms = Terms { id: &session.id, rules: session.rules, facts: Raw(&session.facts) };
    // The other side knows the will of an earlier connection.
    let mut will = session.will.as_deref().filter(|_| session.attached_in > fork.index).cloned();
    // The open will of an absent client has ended with an earlier process of its node, at an unknown time.
    if let Some(will) = will.as_mut().filter(|_| session.is_attached()) {
        End::before(at.unix).set_in(&mut will.message.0);
    }
    // The client may hold these identifiers. It would take a later message with one of them for a repetition.
    let queue = session.queue();
    let held = queue.window.iter().filter(|item| item.qos() == 2);
    let messages = held.map(|item| (packet_id(item.position), None, item.options, 0)).collect();
    let (subscriptions, awaiting_rel) = (session.subscriptions.to_vec(), Vec::new());
    let (is_disconnected, absent_ms) = match session.presence {
        Presence::Attached { .. } | Presence::Detached { how: Parting::Prepared, .. } => (false, 0),
        Presence::Detached { how, time: since, .. } => {
            (how == Parting::Disconnected, at.time.saturating_sub(since))
        }
    };
    let past = Past {
        fork: fork.index,
        used_on: was_used(session, fork).then_some(session.node),
        is_disconnected,
        absent_ms,
        fingerprints: session.awaiting_rel.fingerprints.clone(),
        dropped: session.dropped,
    };
    let subscribes = fork.index == 0 || session.has_been_attached_since(fork.index);
    Extension::Import { subscribes, past: Some(past) }.put(out);
    codec::put(
        out,
        &Request::Adopt(Box::new(Adopted { terms, subscriptions, will, awaiting_rel, messages })),
    );
}

impl Import {
    fn add(&mut self, source: Source) {
        if let Some(first) = source.items.front().and_then(|item| item.stored) {
            self.next.push(Reverse((first.blob.address, self.sources.len())));
            self.total += source.items.len;
            self.sources.push(source);
        }
    }

    /// Takes the item with the lowest address.
    fn pop(&mut self) -> Option<(Blob, Addressed)> {
        let Reverse((_, n)) = self.next.pop()?;
        let Source { client, groups, items } = &mut self.sources[n];
        let item = items.pop()?;
        self.next
            .extend(items.front().and_then(|next| next.stored).map(|next| Reverse((next.blob.address, n))));
        self.done += 1;
        let group = groups.get(&item.group);
        Some((
            item.stored?.blob,
            Addressed { item, name: group.unwrap_or(client).clone(), is_for_group: group.is_some() },
        ))
    }
}

impl Iterator for Import {
    type Item = Draft;

    fn next(&mut self) -> Option<Draft> {
        if let Some(proposal) = self.sessions.pop_front() {
            return Some(Draft { blobs: Vec::new(), finish: Box::new(|_| proposal) });
        }
        let (mut blobs, mut queues) = (Vec::<Blob>::new(), Vec::<Vec<Addressed>>::new());
        let (mut message_bytes, mut name_bytes) = (0, 0);
        while let Some(&Reverse((address, _))) = self.next.peek().filter(|_| name_bytes < 4 * PROPOSAL_BYTES)
        {
            let is_new = blobs.last().is_none_or(|last| last.address != address);
            if is_new && message_bytes + name_bytes >= PROPOSAL_BYTES {
                break;
            }
            let (blob, addressed) = self.pop()?;
            if is_new {
                message_bytes += blob.len as usize;
                blobs.push(blob);
                queues.push(Vec::new());
            }
            name_bytes += 8 + addressed.name.len();
            queues.last_mut()?.push(addressed);
        }
        (!blobs.is_empty())
            .then(|| Draft { blobs, finish: Box::new(move |contents| encode(&contents, &queues)) })
    }
}

fn encode(messages: &Contents, queues: &[Vec<Addressed>]) -> Vec<u8> {
    let mut out = Vec::new();
    for (bytes, queues) in messages.iter().zip(queues) {
        let recipients = queues.iter().map(|Addressed { item, name, is_for_group }| match is_for_group {
            true => Recipient::Group { key: name, affinity: item.affinity },
            false => Recipient::Session { id: name, options: item.options, group: item.group },
        });
        if let Some(bytes) = bytes {
            let is_will =
                queues.iter().any(|Addressed { item, .. }| (item.group, item.affinity) == (0, WILL));
            Extension::Imported(Checked(bytes), recipients.collect(), is_will).put(&mut out);
        }
    }
    out
}
