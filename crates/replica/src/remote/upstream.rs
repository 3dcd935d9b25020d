//! A replica as the upstream of guests. It sends each new guest the current state, and then the changes of each turn.

use consensus::codec::Raw;
use consensus::{Effect, NodeKey, Now, Position};
use model::timing::replica::{GUEST_SILENCE_MS, HEARTBEAT_MS};

use super::audience::{Guest, GuestStage};
use super::feed::Feed;
use super::wire::{CALLS_MAX, Call, FeedItem, Frame, GuestSettings, Subscribe};
use crate::filters::RouteChange;
use crate::id_filter::{capacity_for, portable_hash};
use crate::instance::Replica;
use crate::notice::Notice;
use crate::sessions::Sessions;

impl Replica {
    pub(super) fn accept_subscription(&mut self, node: NodeKey, subscription: Subscribe, now: Now) {
        if self.is_guest() || !self.copying.members.contains(&node) {
            return self.remote.send(node, &Frame::Closed { id: subscription.id });
        }
        let guests = &mut self.group.machine_mut().audience.guests;
        guests.retain(|guest| guest.node != node);
        guests.push(Guest::new(node, subscription, now.at));
    }

    pub(super) fn end_subscription(&mut self, node: NodeKey, id: u32) {
        self.group.machine_mut().audience.guests.retain(|guest| (guest.node, guest.subscription.id) != (node, id));
    }

    pub(super) fn guest_mut(&mut self, node: NodeKey, id: u32) -> Option<&mut Guest> {
        let guests = &mut self.group.machine_mut().audience.guests;
        guests.iter_mut().find(|guest| (guest.node, guest.subscription.id) == (node, id))
    }

    /// Takes a [`Frame::Calls`].
    pub(super) fn receive_calls(
        &mut self,
        (node, id): (NodeKey, u32),
        (received, earlier): (u64, u64),
        settings: Option<GuestSettings>,
        calls: Vec<(u64, Call)>,
        now: Now,
    ) {
        let Some(guest) = self.guest_mut(node, id) else { return self.remote.send(node, &Frame::Closed { id }) };
        guest.heard_at = now.at;
        guest.feed.confirm(received);
        if earlier != guest.call_frames || guest.calls.len() + calls.len() > 2 * CALLS_MAX {
            return guest.stage = GuestStage::Closing;
        }
        guest.call_frames += u64::from(settings.is_some() || !calls.is_empty());
        guest.calls.extend(calls);
        if let Some(settings) = settings {
            guest.subscription.settings = settings;
            self.rezoning.restart();
        }
    }

    /// Tells the guests what this turn has changed. Call it after all other notices of the turn.
    pub(crate) fn serve_guests(&mut self, is_step: bool, now: Now) {
        if self.sessions().audience.guests.is_empty() {
            self.remote.position = None;
            return self.group.machine_mut().filters.guest_changes = None;
        }
        if let Some(own) = self.group.position_of(self.node, now)
            && self.remote.position.replace(own).is_some_and(|earlier| !earlier.has_same_history(&own))
        {
            self.group.machine_mut().audience.close_feeds();
        }
        let sessions = self.group.machine_mut();
        let mut guests = std::mem::take(&mut sessions.audience.guests);
        let routes = sessions.filters.guest_changes.replace(Vec::new()).unwrap_or_default();
        let ids = std::mem::take(&mut sessions.audience.new_ids);
        for guest in &mut guests {
            if guest.has_state() {
                routes.iter().for_each(|route| guest.feed.push(&route_item(route)));
                send_new_ids(self.sessions(), guest, &ids);
            }
            if let Some(position) = self.group.position_of(guest.node, now) {
                self.begin_feed(guest, position, now);
            }
        }
        // A feed that has just been opened needs the backlogs of its connections.
        self.group.machine_mut().audience.guests = guests;
        self.group.machine_mut().notify_backlogs(Some(self.node));
        let mut guests = std::mem::take(&mut self.group.machine_mut().audience.guests);
        guests.retain_mut(|guest| self.end_turn_of_feed(guest, is_step, now));
        let is_between_entries = self.group.partly_applied_index().is_none();
        let audience = &mut self.group.machine_mut().audience;
        audience.has_presence_changed &= !is_between_entries;
        audience.guests = guests;
    }

    /// Sends a new guest the state, and then its sessions, as soon as each is possible.
    fn begin_feed(&mut self, guest: &mut Guest, position: Position, now: Now) {
        debug_assert!(self.group.partly_applied_index().is_none(), "a feed begins between two entries");
        let &Subscribe { run, is_starting, needed, recent, .. } = &guest.subscription;
        if guest.stage == GuestStage::Waiting && self.group.can_serve(needed, now) {
            guest.stage = GuestStage::HasState;
            guest.ids_left = send_all_ids(self.sessions(), &mut guest.feed);
            guest.feed.excuse(|feed| self.send_state(feed));
            self.rezoning.restart();
        }
        // A restarted guest gets its sessions only after its first proposal, which detaches those of its previous process.
        if guest.stage == GuestStage::HasState && (!is_starting || (position.run == run && position.admitted > 0)) {
            guest.stage = GuestStage::Open;
            let (sessions, node) = (self.group.machine_mut(), guest.node);
            let recent = recent.filter(|_| needed.is_some_and(|needed| needed.has_same_history(&position)));
            guest.feed.excuse(|feed| {
                let missed = recent.into_iter().flat_map(|key| sessions.audience.recent_after(key));
                missed.for_each(|notice| notice.send_to(node, feed));
                sessions.sessions_for_resync(node).into_iter().for_each(|one| feed.push(&FeedItem::Resynced(one)));
            });
            // The guest may ask about its copies as soon as its proposals are confirmed.
            self.send_copy_flags(guest, now);
            guest.feed.push(&FeedItem::Opened(position, self.sessions().counters.subscribed_in));
        }
    }

    fn send_state(&self, feed: &mut Feed) {
        let sessions = self.sessions();
        sessions.filters.all_routes().iter().for_each(|route| feed.push(&route_item(route)));
        sessions.refusing.keys().for_each(|filter| feed.notify_all_shards(&Notice::Refusing(filter.clone(), true)));
        self.shortages.told_notices().for_each(|notice| feed.notify_all_shards(&notice));
        feed.push(&FeedItem::StateEnd);
    }

    fn send_copy_flags(&self, guest: &mut Guest, now: Now) {
        let flags = self.copy_flags(guest.node, now);
        if std::mem::replace(&mut guest.told.copies, flags) != flags {
            guest.feed.push(&FeedItem::Copies(flags));
        }
    }

    /// Sends the frames that are due. Returns false if the subscription has ended.
    fn end_turn_of_feed(&mut self, guest: &mut Guest, is_step: bool, now: Now) -> bool {
        let (id, is_heartbeat_due) = (guest.subscription.id, now.at / HEARTBEAT_MS != guest.sent_at / HEARTBEAT_MS);
        if guest.has_state() {
            self.send_summaries(guest, is_step, now);
            self.send_progress(guest, is_step, now);
            guest.feed.end_turn(self.group.partly_applied_index().unwrap_or(self.group.applied_index()));
        }
        if guest.stage == GuestStage::Closing
            || guest.feed.has_overflowed()
            || now.at >= guest.heard_at + GUEST_SILENCE_MS
        {
            self.remote.send(guest.node, &Frame::Closed { id });
            return false;
        }
        let before = self.remote.out.len();
        self.remote.out.extend(std::iter::from_fn(|| guest.feed.next_frame(id)).map(|it| Effect::Send(guest.node, it)));
        if self.remote.out.len() == before && is_heartbeat_due && guest.has_state() {
            self.remote.out.push(Effect::Send(guest.node, guest.feed.heartbeat(id)));
        }
        if self.remote.out.len() > before {
            guest.sent_at = now.at;
        }
        true
    }

    fn send_summaries(&self, guest: &mut Guest, is_step: bool, now: Now) {
        if let Some(sizes) = self.consumers.sizes.as_ref().filter(|sizes| guest.told.sizes.as_ref() != Some(sizes)) {
            guest.told.sizes = Some(sizes.clone());
            guest.feed.push(&FeedItem::BufferSizes(sizes.clone()));
        }
        if is_step {
            self.send_copy_flags(guest, now);
            let totals = self.totals();
            if std::mem::replace(&mut guest.told.totals, totals) != totals {
                guest.feed.push(&FeedItem::Totals(totals));
            }
        }
    }

    /// Sends the applied index and the number of the guest's applied proposals. An index that is no news to the guest waits for
    /// the next frame.
    fn send_progress(&self, guest: &mut Guest, is_step: bool, now: Now) {
        debug_assert!(guest.has_state(), "a feed begins with the state");
        let Some(position) = self.group.position_of(guest.node, now) else { return };
        let (sessions, told) = (self.sessions(), guest.told.progress);
        let subscribed_in = sessions.counters.subscribed_in;
        let is_awaited = told.is_none_or(|(told, marked)| {
            (told.run, told.admitted, marked) != (position.run, position.admitted, subscribed_in)
        });
        let is_due = is_awaited || is_step || sessions.audience.has_presence_changed || guest.feed.has_new_items();
        if is_due && told != Some((position, subscribed_in)) {
            self.send_copy_flags(guest, now);
            guest.told.progress = Some((position, subscribed_in));
            guest.feed.push(&FeedItem::Progress { position, subscribed_in });
        }
    }
}

fn route_item(route: &RouteChange) -> FeedItem<'_> {
    match route {
        RouteChange::Plain { filter, was, is } => FeedItem::Route { filter, was: *was, is: *is },
        RouteChange::Shared { key, count } => FeedItem::Members { key, members: count.members, online: count.online },
    }
}

/// Sends the ids of all sessions and will copies. Returns the number of further ids that the guest's filter can take.
fn send_all_ids(sessions: &Sessions, feed: &mut Feed) -> usize {
    let ids =
        sessions.table.iter().map(|(_, session)| &*session.id).chain(sessions.wills.copies.iter().map(|(id, _)| &**id));
    let hashes: Vec<u8> = ids.flat_map(|id| portable_hash(id).to_le_bytes()).collect();
    feed.excuse(|feed| feed.push(&FeedItem::AllIds(Raw(&hashes))));
    capacity_for(hashes.len() / 4) - hashes.len() / 4
}

/// Sends the hashes of new client ids. If the guest's Bloom filter is full, sends all ids instead, which replaces the filter.
fn send_new_ids(sessions: &Sessions, guest: &mut Guest, hashes: &[u8]) {
    if !hashes.is_empty() {
        guest.ids_left = match guest.ids_left.checked_sub(hashes.len() / 4) {
            Some(left) => {
                guest.feed.push(&FeedItem::MoreIds(Raw(hashes)));
                left
            }
            None => send_all_ids(sessions, &mut guest.feed),
        };
    }
}
