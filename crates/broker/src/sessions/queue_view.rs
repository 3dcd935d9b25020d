//! The view of operators into the queues in the memory of a shard (decisions/management.md#views-into-queues).

use std::collections::VecDeque;
use std::ops::Range;

use model::queue_view::{Bookmark, Content, Placement, QueueName, QueueRange, QueueSummary, Step, Unsent, resume};
use model::routing::groups::stable_hash;
use mqtt::Message;
use mqtt::session::InflightEntry;
use replica::queues::queue::position_of;

use crate::clients::client::{Client, State};
use crate::clients::mailbox::QueuedMessage;
use crate::routing::group_backlog;
use crate::sessions::quorum::fetch::LIVE;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::{Directory, Shard};

/// Number of items in a chunk of a list that has no chunks of its own.
const CHUNK: usize = 64;
/// Number of messages in a mailbox among which those from the Raft log are looked for. A usual window is smaller.
const PREFETCHED_MAX: usize = 8_192;
/// The rank of the QoS 0 messages behind a backlog. It follows those of all priorities.
const HELD_RANK: u64 = 1 << 33;

impl Shard {
    /// Returns the size of a queue; `None` if its session is not here.
    pub fn queue_summary(&self, queue: &QueueName) -> Option<QueueSummary> {
        let mut summary = QueueSummary::default();
        match queue {
            QueueName::Queued(id) => {
                summary = self.sessions.outbox.mailbox_summary(self.clients.resident_slot(id)?, &self.clients)
            }
            QueueName::Inflight(id) => {
                let client = &self.clients[self.clients.resident_slot(id)?];
                summary.count_max = client.to_client_info().inflight_max as u64;
                for (_, message) in inflight(client) {
                    summary.count += 1;
                    summary.bytes += message.as_bytes().len() as u64;
                }
            }
            QueueName::Shared(key) => {
                let (messages, bytes) = self.group_backlog.messages_of(key);
                (summary.count, summary.bytes) = (messages.len() as u64, bytes as u64);
                summary.bytes_max = group_backlog::BYTES_MAX as u64;
            }
        }
        if let Step::Found { entries, .. } = self.read_queue(&QueueRange::from_start(queue.clone(), None, 1))?
            && let Some((placement, Content::Memory(message))) = entries.first()
        {
            summary.first = Some(placement.at);
            summary.oldest = summary.oldest.or(Some(message.view().created.0));
        }
        Some(summary)
    }

    /// Returns the next messages of a queue; `None` if its session is not here.
    pub fn read_queue(&self, range: &QueueRange) -> Option<Step> {
        let step = match &range.queue {
            QueueName::Queued(id) => {
                let slot = self.clients.resident_slot(id)?;
                read_mailbox(&self.clients[slot], self.sessions.outbox.held_qos0(slot), range)
            }
            QueueName::Inflight(id) => {
                let all: VecDeque<_> = inflight(&self.clients[self.clients.resident_slot(id)?]).collect();
                read_list(&all, range, |(sent, message)| (message, sent.options().qos as u8, sent.options().retain))
            }
            QueueName::Shared(key) => read_list(self.group_backlog.messages_of(key).0, range, |message| {
                (message, message.view().qos as u8, false)
            }),
        };
        Some(step.unwrap_or_else(Step::Searching))
    }

    /// Like `Directory::clients_waiting_since`, for a range of the shared groups with a backlog.
    pub fn groups_waiting_since(&self, numbers: Range<u32>) -> (Option<u64>, bool) {
        let mut keys = self.group_backlog.keys().skip(numbers.start as usize);
        let firsts = keys.by_ref().take(numbers.len()).filter_map(|key| self.group_backlog.messages_of(key).0.front());
        (firsts.map(|message| message.view().created.0).min(), keys.next().is_some())
    }
}

impl Directory {
    /// Returns the time since which the slowest connected client of these slots has let a queued message wait, and whether
    /// higher slots remain. The absence of a client does not count.
    pub fn clients_waiting_since(&self, slots: Range<u32>) -> (Option<u64>, bool) {
        let since = |client: &Client| {
            // The queue of a replicated session may be only on disk. Its messages follow those in flight.
            let created = oldest_queued(client).or_else(|| Some(inflight(client).last()?.1.view().created.0))?;
            Some(created.max(client.info.connected_at))
        };
        let end = self.slot_end();
        let clients = (slots.start..slots.end.min(end)).filter_map(|slot| self.get(slot));
        let behind = clients.filter(|client| client.is_connected() && client.mailbox.total_queued() > 0);
        (behind.filter_map(since).min(), slots.end < end)
    }

    fn resident_slot(&self, id: &str) -> Option<u32> {
        self.find(id).filter(|slot| self[*slot].is_here())
    }
}

impl RaftOutbox {
    /// The direct QoS 0 messages that wait behind the backlog of a replicated session.
    fn held_qos0(&self, slot: u32) -> &VecDeque<(u64, QueuedMessage)> {
        const NONE: &VecDeque<(u64, QueuedMessage)> = &VecDeque::new();
        self.attachment(slot).and_then(|it| it.feed.as_ref()).map_or(NONE, |feed| &feed.late)
    }

    /// The replicas list the messages from the Raft log, so these are left out.
    fn mailbox_summary(&self, slot: u32, clients: &Directory) -> QueueSummary {
        let client = &clients[slot];
        let (count, bytes) = (client.mailbox.len() as u64, client.mailbox.bytes() as u64);
        let mut summary = QueueSummary { count, bytes, ..QueueSummary::default() };
        let Some(attachment) = self.attachment(slot).filter(|_| client.is_replicated()) else {
            let count_max = client.zone.max_mqueue_len.unwrap_or(0) as u64;
            let bytes_max = client.mailbox_bytes_max().unwrap_or(0);
            return QueueSummary { count_max, bytes_max, oldest: oldest_queued(client), ..summary };
        };
        let unread = attachment.feed.as_ref().and_then(|feed| feed.unread.front());
        let mut from = unread.map_or(attachment.received, |next| next.item.position);
        if client.mailbox.len() > PREFETCHED_MAX {
            from = from.min(attachment.sent);
        }
        for logged in client.mailbox.iter().take(PREFETCHED_MAX).filter(|queued| queued.publication != LIVE) {
            from = from.min(logged.publication.0);
            summary.count -= 1;
            summary.bytes -= logged.message.as_bytes().len() as u64;
        }
        for (_, held) in self.held_qos0(slot) {
            summary.count += 1;
            summary.bytes += held.message.as_bytes().len() as u64;
        }
        let sent = inflight(client).map(|(entry, _)| position_of(entry.packet_id(), from));
        let mut except: Vec<u64> = sent.filter(|position| *position < attachment.sent).collect();
        except.sort_unstable();
        QueueSummary { unsent: Some(Unsent { from, except }), ..summary }
    }
}

fn oldest_queued(client: &Client) -> Option<u64> {
    client.mailbox.queues().filter_map(|(_, queue)| Some(queue.front()?.message.view().created.0)).min()
}

/// The messages in flight. A session no longer has a QoS 2 message after its PUBREC.
pub(super) fn inflight(client: &Client) -> impl Iterator<Item = (&InflightEntry, &Message)> {
    let (connected, kept) = match &client.state {
        State::Connected { session, .. } => (Some(session.inflight_entries()), None),
        State::Disconnected(kept) => (None, Some(kept.inflight.entries())),
        State::InTransit(_) => (None, None),
    };
    connected.into_iter().flatten().chain(kept.into_iter().flatten()).filter_map(|it| Some((it, it.message()?)))
}

/// Tells equal messages apart by their buffers. Users see the result, so it has only the low bits of an address.
fn fingerprint(message: &Message) -> u64 {
    let buffer = message.as_bytes().as_ptr().addr() as u64 & 0xfff_ffff;
    stable_hash(&((message.view().created.0 << 28) | buffer).to_le_bytes())
}

fn read_mailbox(client: &Client, held: &VecDeque<(u64, QueuedMessage)>, range: &QueueRange) -> Result<Step, usize> {
    let entry = |rank, priority, (at, queued): (Bookmark, &QueuedMessage)| {
        let (qos, retain) = (queued.options().qos, queued.options().retain_as_published);
        (Placement { at: Bookmark { rank, ..at }, qos, retain, priority }, Content::Memory(queued.message.clone()))
    };
    let mut rests = Vec::new();
    for (priority, queue) in client.mailbox.queues() {
        let rank = priority.map_or(0, |priority| 1 + u64::from(u32::MAX - priority));
        if range.after.is_some_and(|after| after.rank > rank) {
            continue;
        }
        let (chunks, priority) = (queue.chunks(), priority.unwrap_or(0));
        let chunk = move |n: usize| chunks[n].iter().map(|queued| (fingerprint(&queued.message), queued));
        let rest = resume(chunks.len(), chunk, range.after.filter(|after| after.rank == rank), range.search_below)?;
        let own = rest.filter(|(_, queued)| !client.is_replicated() || queued.publication == LIVE);
        rests.push(own.map(move |item| entry(rank, priority, item)));
    }
    let chunk = |n: usize| held.range(n * CHUNK..).take(CHUNK).map(|(_, it)| (fingerprint(&it.message), it));
    let after = range.after.filter(|after| after.rank == HELD_RANK);
    let held = resume(held.len().div_ceil(CHUNK), chunk, after, range.search_below)?;
    Ok(range.take(rests.into_iter().flatten().chain(held.map(|item| entry(HELD_RANK, 0, item)))))
}

/// `describe` returns the message of an item, with the QoS and the retain flag of its delivery.
fn read_list<T>(
    all: &VecDeque<T>,
    range: &QueueRange,
    describe: fn(&T) -> (&Message, u8, bool),
) -> Result<Step, usize> {
    let chunk = |n: usize| all.range(n * CHUNK..).take(CHUNK).map(describe).map(|item| (fingerprint(item.0), item));
    let rest = resume(all.len().div_ceil(CHUNK), chunk, range.after, range.search_below)?;
    Ok(range.take(rest.map(|(at, (message, qos, retain))| {
        (Placement { at, qos, retain, priority: 0 }, Content::Memory(message.clone()))
    })))
}
