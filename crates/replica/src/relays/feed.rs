//! The leader of a session group offers the first items of its relay queues to one of its shards, which proposes them to their
//! targets (decisions/replication.md#relay-queues). Each offer begins at the head of its queue, so a lost or repeated offer leaves no gap.

use consensus::Now;
use model::timing::replica::{LAG_MS, RELAY_RETRY_MS};
use model::{SessionGroup, SessionGroups};

use crate::instance::Replica;
use crate::notice::Notice;
use crate::queues::item::{Delivery, QueueItem};
use crate::relays::formats::{OfferedItems, RelayNotice, RelayOffer, history_of};
use crate::sessions::Sessions;

/// Maximum number of items in an offer, and the bytes at which an offer is full.
const OFFER_ITEMS_MAX: usize = 2_048;
const OFFER_BYTES: u64 = 512 << 10;

impl Replica {
    pub(crate) fn feed_relays(&mut self, now: Now) {
        let relays = &self.sessions().relays;
        if !self.sessions().group.is_subgroup() || (relays.idle == SessionGroups::SUBGROUPS && relays.fences.is_empty())
        {
            return;
        }
        let is_in_charge = self.is_in_charge_of_queues(now);
        let sessions = self.group.machine_mut();
        sessions.relays.fences.retain_mut(|fence| now.at < *fence.until.get_or_insert(now.at + LAG_MS));
        let mut lowest = u64::MAX;
        for target in SessionGroups::SUBGROUPS.without(sessions.relays.idle).iter() {
            let queue = sessions.relay_queue(target);
            let (count, bytes, first) =
                queue.map_or((0, 0, None), |(_, queue)| (queue.len(), queue.bytes(), queue.backlog.front()));
            sessions.publish_relay_limits(target, count, bytes);
            match first.filter(|_| is_in_charge) {
                Some(first) => {
                    offer_if_due(sessions, target, first, now);
                    let is_stuck = sessions.relays.offers[target.index()].is_some_and(|last| last.attempt > 0);
                    lowest = first.stored.filter(|_| !is_stuck).map_or(lowest, |it| lowest.min(it.blob.address));
                }
                None => sessions.relays.offers[target.index()] = None,
            }
            if count == 0 {
                sessions.relays.idle.insert(target);
            }
        }
        let relays = &mut sessions.relays;
        while let Some(old) = relays.recent.first_entry().filter(|old| *old.key() < lowest) {
            relays.recent_bytes = relays.recent_bytes.saturating_sub(old.remove().as_bytes().len());
        }
    }
}

fn offer_if_due(sessions: &mut Sessions, target: SessionGroup, first: QueueItem, now: Now) {
    let relays = &sessions.relays;
    let last = relays.offers[target.index()].filter(|last| last.head == first.position);
    let Some((slot, queue)) = sessions.relay_queue(target) else { return };
    if last.is_some_and(|last| now.at < last.at + RELAY_RETRY_MS) {
        return;
    }
    let fences = relays.fences.iter().filter(|fence| fence.target == target);
    let (end, mut bytes) = (fences.map(|fence| fence.position).min().unwrap_or(u64::MAX), 0);
    let fits = |item: &QueueItem| {
        let has_room = bytes < OFFER_BYTES;
        bytes += item.bytes();
        has_room && item.position < end && history_of(item) == history_of(&first)
    };
    let with_message = |item: QueueItem| Delivery {
        item,
        message: item.stored.and_then(|stored| relays.recent.get(&stored.blob.address)).cloned(),
    };
    let items: Vec<Delivery> = queue.iter(0).take(OFFER_ITEMS_MAX).take_while(fits).map(with_message).collect();
    if items.is_empty() {
        return;
    }
    let attempt = last.map_or(0, |last| last.attempt + 1);
    sessions.relays.offers[target.index()] = Some(OfferedItems { head: first.position, at: now.at, attempt });
    // Another leader may remove the items while the shard reads them.
    items.iter().filter(|next| next.message.is_none()).for_each(|next| sessions.loans.add(&next.item));
    let shard = (sessions.group.index() % sessions.notices.len().max(1)) as u16;
    let offer = RelayOffer { target, slot, items, attempt };
    sessions.notify_shard(shard, Notice::Relay(Box::new(RelayNotice::Offer(offer))));
}
