//! Messages on their way into the queues, and from there to the connections of this node.

use std::iter::from_fn;
use std::slice;

use consensus::NodeKey;
use mqtt::message::EncodedMessage;
use mqtt::{Epoch, Message, MessageRef};

use super::Sessions;
use crate::frame::{self, HOPS_MAX, Reach};
use crate::groups::{Pick, shared_key, tag_of};
use crate::replicated::notice::Notice;
use crate::replicated::queue::Queue;
use crate::replicated::request::Publisher;
use crate::replicated::run::Requests;
use crate::replicated::session::{Parting, Presence};
use crate::routes::shared;
use crate::subscription::Target;

/// Messages of a run that are queued together, at most.
const RUN_MAX: usize = 64;

/// Messages that differ only in their payloads, with the parts of one. A shared group gets one message at a time.
#[derive(Clone, Copy)]
struct Publication<'a> {
    messages: &'a [Message],
    view: &'a MessageRef<'a>,
    /// The last entry that the publisher's node had seen.
    seen: u64,
}

impl Sessions {
    pub(super) fn publish<'a>(
        &mut self,
        from: NodeKey,
        seen: u64,
        by: Publisher,
        bytes: &'a [u8],
        others: &mut Requests<'a>,
    ) {
        if let Publisher::Once(_, handle, id) = by {
            // The newer connection knows nothing of this message, and takes it when the client repeats it.
            if !self.holds(from, handle) {
                return;
            }
            let awaiting_rel = &mut self.table[handle.slot].awaiting_rel;
            if !awaiting_rel.contains(&id) {
                awaiting_rel.push(id);
            }
        }
        let Some(frame) = frame::parse(bytes) else { return };
        let Ok(encoded) = EncodedMessage::check(frame.message) else { return };
        let mut messages = std::mem::take(&mut self.messages);
        messages.push(encoded.to_message());
        if !frame.has_picks() {
            let head = &bytes[..bytes.len() - frame.message.len()];
            let read = |next: &[u8]| encoded.with_other_payload(next.strip_prefix(head)?);
            messages.extend(from_fn(|| others.take_frame_like(bytes, read)).take(RUN_MAX - 1));
        }
        let publication = Publication { messages: &messages, view: encoded.message(), seen };
        if matches!(frame.head.reach, Reach::Everyone) {
            self.queue_plain(publication);
        }
        for (name, filter, pick) in frame.picks() {
            self.queue_shared(&shared_key(name, filter), pick, frame.head.reach, publication);
        }
        messages.clear();
        self.messages = messages;
    }

    /// Removes messages that have reached their client, by their packet identifiers.
    pub(super) fn remove_taken(&mut self, slot: u32, ids: impl Iterator<Item = u16>) {
        let bytes = |queue: &mut Queue| ids.filter_map(|id| queue.remove(id)).map(|item| item.bytes()).sum();
        self.work += self.change_queue::<usize>(slot, bytes);
    }

    /// Every node tells its own subscribers in memory, so they get the will once whichever node dies.
    pub(super) fn publish_will(&mut self, will: &Message) {
        let view = MessageRef { created: Epoch(self.at.unix), ..will.view() };
        let publication = Publication { messages: &[view.to_message()], view: &view, seen: u64::MAX };
        self.queue_plain(publication);
        let matches =
            |key: &&_| shared(key).is_some_and(|(_, filter)| mqtt::topic::matches(filter, view.topic));
        let keys: Vec<String> =
            self.filters.groups.keys().map(|key| &**key).filter(matches).map(Into::into).collect();
        for key in keys {
            self.queue_shared(&key, Pick::Sticky(self.at.index), Reach::Picks(0), publication);
        }
        for (shard, notices) in self.notices.iter_mut().enumerate().filter(|_| self.at.own.is_some()) {
            let is_in_charge = self.at.is_author && shard == 0;
            notices.push(Notice::Will { message: publication.messages[0].clone(), is_in_charge });
        }
    }

    /// Gives a message that one member of a shared group had to another one.
    pub(super) fn requeue_shared(&mut self, key: &str, pick: Pick, hops: u8, message: &Message) {
        let publication =
            Publication { messages: slice::from_ref(message), view: &message.view(), seen: u64::MAX };
        self.queue_shared(key, pick, Reach::Picks(hops), publication);
    }

    pub(super) fn queue_retained(&mut self, slot: u32, message: Message, options: u32, since: u64) {
        let queue = &self.table[slot].queue;
        let mut later =
            queue.items.range(queue.count_before(since)..).filter_map(|item| item.message.as_ref());
        let is_newer = |other: &Message| {
            other.topic_bytes() == message.topic_bytes() && other.view().retain && *other != message
        };
        if !later.any(is_newer) {
            self.change_queue(slot, |queue| queue.push(message, options, 0));
        }
    }

    fn queue_plain(&mut self, publication: Publication<'_>) {
        let mut targets = std::mem::take(&mut self.targets);
        let filters = self.filters.matches(publication.view.topic, &mut targets);
        self.work += 4 * targets.len() * publication.messages.len();
        // A session with several filters gets all copies of a message before the next one.
        for messages in publication.messages.chunks(if filters > 1 { 1 } else { RUN_MAX }) {
            targets.iter().for_each(|target| self.queue(*target, 0, Publication { messages, ..publication }));
        }
        targets.clear();
        self.targets = targets;
    }

    fn queue_shared(&mut self, key: &str, pick: Pick, reach: Reach, publication: Publication<'_>) {
        let member = self.filters.groups.get(key).map(|members| match pick {
            Pick::Index(index) => members.nth(index.into()),
            Pick::Sticky(token) => members.nth_connected(token),
        });
        let hops = if let Reach::Picks(hops) = reach { hops } else { HOPS_MAX };
        if let (Some(member), Reach::Picks(1..)) = (member, reach)
            && let Some(address) = self.table[member.session()].address_at(self.at.own)
        {
            self.tell(address.shard, Notice::Inherits(address));
        }
        match (member, hops.checked_sub(1)) {
            (Some(member), _) => self.queue(member, tag_of(key), publication),
            (None, Some(hops)) if self.at.is_author => {
                self.tell(
                    0,
                    Notice::Orphan { key: key.into(), message: publication.messages[0].clone(), hops },
                );
            }
            (None, _) => {}
        }
    }

    fn queue(&mut self, target: Target, group: u32, Publication { messages, view, seen }: Publication<'_>) {
        let (slot, mut options) = (target.session(), target.options());
        let session = &self.table[slot];
        if options.no_local && group == 0 && *view.publisher == *session.id.as_bytes() {
            return;
        }
        let published = view.qos as u8;
        options.qos =
            if session.rules.upgrades_qos { options.qos.max(published) } else { options.qos.min(published) };
        options.retain_as_published &= view.retain;
        // A shard makes the other deliveries of plain subscriptions, or may have made them while it had the session.
        let is_wanted = match session.presence {
            Presence::Attached { .. } => options.qos > 0 || group != 0,
            Presence::Detached { .. } if options.qos == 0 && !session.rules.keeps_qos0 => false,
            Presence::Detached { how, index, .. } => {
                group != 0 || index <= seen || (options.qos > 0 && how != Parting::Prepared)
            }
        };
        if !is_wanted {
            return;
        }
        // The queue of an absent client is cut after each message, as it would keep the room for more.
        for some in messages.chunks(if session.is_attached() { RUN_MAX } else { 1 }) {
            let options = options.pack();
            self.change_queue(slot, |queue| {
                some.iter().for_each(|one| queue.push(one.clone(), options, group))
            });
        }
    }

    /// Changes a queue. Then its connection gets what it may have, and the rest is cut to the limit.
    pub(super) fn change_queue<R>(&mut self, slot: u32, change: impl FnOnce(&mut Queue) -> R) -> R {
        let session = &mut self.table[slot];
        let before = session.queue.items.len();
        let result = change(&mut session.queue);
        if session.is_attached() {
            let address = session.address_at(self.at.own);
            let mut to = address
                .and_then(|address| Some((address, self.notices.get_mut(usize::from(address.shard))?)));
            session.queue.hand_out(|item| {
                if let Some((address, notices)) = &mut to {
                    notices.push(Notice::Deliver(*address, item.clone()));
                }
            });
        }
        let dropped = session.queue.limit(session.rules.queue_max);
        if dropped > 0 {
            session.dropped = session.dropped.saturating_add(dropped as u32);
            // Every node drops them, and one reports it.
            if self.at.is_author {
                self.dropped += dropped as u64;
                self.drops.add(&session.id, crate::DropReason::QueueFull, dropped as u64);
            }
        }
        self.queued = self.queued + session.queue.items.len() as u64 - before as u64;
        result
    }
}
