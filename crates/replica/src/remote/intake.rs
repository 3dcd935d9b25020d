//! Receives the frames between guests and upstreams, and turns the items of a feed into notices and routes.

use std::sync::Arc;

use consensus::{Blob, Bytes, Continuity, NodeKey, Now, Position, codec};
use model::routing::routes::GroupCount;
use mqtt::Message;

use super::notices::CommonNotice;
use super::state::{GuestState, IncomingState};
use super::wire::{FeedItem, Frame};
use crate::filters::RouteChange;
use crate::id_filter::IdFilterWriter;
use crate::instance::Replica;
use crate::notice::Notice;
use crate::queues::item::{Delivery, JournalMessage, QueueItem};

impl Replica {
    /// Takes a frame that begins with [`super::wire::FIRST_BYTE`]. Malformed frames are dropped.
    pub(crate) fn receive_remote_frame(&mut self, from: NodeKey, bytes: &Bytes, now: Now) {
        let Some((frame, tail)) = Frame::decode(bytes) else { return };
        match frame {
            Frame::Subscribe(subscription) => self.accept_subscription(from, subscription, now),
            Frame::Unsubscribe { id } => self.end_subscription(from, id),
            Frame::Calls { id, received, earlier, settings, calls } => {
                self.receive_calls((from, id), (received, earlier), settings, calls, now)
            }
            Frame::Feed { id, number, reach } => {
                let Some(mut guest) = self.take_guest_of(from, id) else { return };
                if self.receive_feed_frame(&mut guest, (number, reach), bytes.len(), tail, now).is_none() {
                    self.unsubscribe(&mut guest);
                }
                self.remote.guest = Some(guest);
            }
            Frame::Closed { id } => {
                if let Some(mut guest) = self.take_guest_of(from, id) {
                    guest.take_link();
                    self.remote.guest = Some(guest);
                }
            }
            Frame::Buffers => self.receive_buffer_frame(from, &bytes.slice_ref(tail), now),
        }
    }

    fn take_guest_of(&mut self, upstream: NodeKey, id: u32) -> Option<Box<GuestState>> {
        self.remote
            .guest
            .take_if(|guest| guest.link.as_ref().is_some_and(|link| (link.upstream, link.id) == (upstream, id)))
    }

    /// Returns `None` if the subscription cannot go on.
    fn receive_feed_frame(
        &mut self,
        guest: &mut GuestState,
        (number, reach): (u64, u64),
        size: usize,
        mut items: &[u8],
        now: Now,
    ) -> Option<()> {
        let link = guest.link.as_mut().filter(|link| link.received == number)?;
        (link.received, link.unconfirmed_bytes, link.heard_at) = (number + 1, link.unconfirmed_bytes + size, now.at);
        let mut messages = Vec::new();
        guest.reach = guest.reach.max(reach);
        while !items.is_empty() {
            self.take_feed_item(guest, codec::take(&mut items)?, &mut messages, now)?;
        }
        // Set `reach` again, because an item with a new Raft history may have reset it.
        guest.reach = guest.reach.max(reach);
        Some(())
    }

    fn take_feed_item(
        &mut self,
        guest: &mut GuestState,
        item: FeedItem<'_>,
        messages: &mut Vec<(JournalMessage, Message)>,
        now: Now,
    ) -> Option<()> {
        let sessions = self.group.machine_mut();
        match item {
            FeedItem::Message(address, bytes) => {
                let message = Message::from_bytes(bytes.0).ok()?;
                messages.push((JournalMessage::new(Blob::new(address, bytes.0), &message.view()), message));
            }
            FeedItem::Deliver { to, position, options, group_and_affinity, message } => {
                let (group, affinity) = (group_and_affinity as u32, (group_and_affinity >> 32) as u32);
                let (stored, message) = messages.get(message as usize)?.clone();
                let item = QueueItem { position, stored: Some(stored), options, group, affinity };
                sessions.notify_shard(to.shard, Notice::Deliver(to, Delivery { item, message: Some(message) }));
            }
            FeedItem::ForShard(shard, notice) => sessions.notify_shard(shard, notice.into_notice()),
            FeedItem::ForAll(notice) => self.take_common_notice(guest, notice, now)?,
            FeedItem::Will(key, will) => {
                guest.recent = key;
                sessions.give_will_to_shards((&will).into());
            }
            FeedItem::Yielded(key, shard, group, items) => {
                guest.recent = key;
                sessions.give_yielded_to_shard(shard, &group.into(), &items);
            }
            FeedItem::Route { filter, was, is } => {
                add_route(guest, RouteChange::Plain { filter: filter.into(), was, is })?
            }
            FeedItem::Members { key, members, online } => {
                add_route(guest, RouteChange::Shared { key: key.into(), count: GroupCount { members, online } })?
            }
            FeedItem::AllIds(hashes) => {
                guest.ids.insert(IdFilterWriter::portable(hashes.0.len() / 4)).add_hashes(hashes.0)
            }
            FeedItem::MoreIds(hashes) => guest.ids.as_mut()?.add_hashes(hashes.0),
            FeedItem::StateEnd => {
                let IncomingState { routes, refusing } = guest.link.as_mut()?.incoming.take()?;
                for filter in guest.refusing.symmetric_difference(&refusing) {
                    sessions.notify_all_shards(|| Notice::Refusing(filter.clone(), refusing.contains(filter)));
                }
                (guest.routes, guest.are_routes_new, guest.refusing) = (Some(routes), true, refusing);
                (guest.copies, guest.totals, guest.tried, guest.attempts) = Default::default();
            }
            FeedItem::Resynced(session) => guest.link.as_mut()?.resynced.push(session),
            FeedItem::Opened(position, subscribed_in) => {
                self.follow_upstream(guest, position, now)?;
                let (link, sessions) = (guest.link.as_mut()?, self.group.machine_mut());
                (link.is_open, guest.served_at, guest.subscribed_in) = (true, now.at, subscribed_in);
                sessions.resync_shards(std::mem::take(&mut link.resynced));
                // The Raft log may have counted this node as lost while it had no upstream.
                sessions.notify_all_shards(|| Notice::RenewWills);
            }
            FeedItem::Progress { position, subscribed_in } => {
                self.follow_upstream(guest, position, now)?;
                guest.subscribed_in = subscribed_in;
            }
            FeedItem::Copies(flags) => guest.copies = flags,
            FeedItem::Totals(totals) => guest.totals = totals,
            FeedItem::BufferSizes(sizes) => self.consumers.set_sizes(sizes),
            FeedItem::Reply(number, reply) => self.take_reply(guest, number, reply),
        }
        Some(())
    }

    fn follow_upstream(&mut self, guest: &mut GuestState, position: Position, now: Now) -> Option<()> {
        match self.group.follow(position, now) {
            Continuity::Refused => return None,
            Continuity::Continued => {}
            Continuity::Replaced => {
                (guest.reach, guest.earlier_reach, guest.recent, guest.are_delayed_renewed) = Default::default();
                self.reset_connections();
            }
        }
        Some(())
    }

    fn take_common_notice(&mut self, guest: &mut GuestState, notice: CommonNotice, now: Now) -> Option<()> {
        let sessions = self.group.machine_mut();
        match notice {
            CommonNotice::Refusing(filter, refuses) => {
                let filter = Arc::<str>::from(filter);
                if let Some(incoming) = &mut guest.link.as_mut()?.incoming {
                    incoming.refusing.insert(filter);
                } else if if refuses { guest.refusing.insert(filter.clone()) } else { guest.refusing.remove(&filter) } {
                    sessions.notify_all_shards(|| Notice::Refusing(filter.clone(), refuses));
                }
            }
            CommonNotice::Offer(key) => {
                let key = Arc::<str>::from(key);
                sessions.notify_all_shards(|| Notice::Offer { key: key.clone(), is_in_charge: false });
            }
            CommonNotice::Flush(index) => {
                let shards = sessions.notices.len() as u16;
                sessions.notify_all_shards(|| Notice::Flush { index, shards });
            }
            CommonNotice::RenewWills => sessions.notify_all_shards(|| Notice::RenewWills),
            CommonNotice::Scarcity(scarcity) => {
                let scarcity = scarcity.into_refusal(now.at);
                sessions.notify_all_shards(|| Notice::Scarcity(scarcity.clone()));
                self.shortages.scarcity = Some(scarcity);
            }
            CommonNotice::Weights(weights) => {
                let weights = weights.map(|weights| Arc::new(weights.into_sums(now.at)));
                sessions.notify_all_shards(|| Notice::Weights(weights.clone()));
            }
            CommonNotice::Allowance(allowance) => sessions.notify_all_shards(|| Notice::Allowance(allowance)),
        }
        Some(())
    }
}

/// The routes of a new upstream replace the old ones only when they are complete.
fn add_route(guest: &mut GuestState, route: RouteChange) -> Option<()> {
    let incoming = guest.link.as_mut()?.incoming.as_mut().map(|incoming| &mut incoming.routes);
    incoming.or(guest.routes.as_mut())?.push_back(route);
    Some(())
}
