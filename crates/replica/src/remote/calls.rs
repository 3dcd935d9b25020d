//! The reads and look-ups of a guest. Their replies travel in the feed, so a lost frame needs no timer: the guest subscribes
//! anew, and repeats all unanswered calls.

use consensus::codec::Raw;
use consensus::{Blob, BlobContents, Bytes, Now};
use model::timing::replica::{HEARTBEAT_MS, OWNER_MS, PROBE_MS, QUERY_MS};

use super::audience::{Guest, GuestStage};
use super::feed::CONFIRM_BYTES;
use super::state::{Caller, GuestLoad, GuestState, PendingCall};
use super::wire::{CALL_BLOBS_MAX, CALLS_MAX, Call, FeedItem, Frame, Reply};
use crate::instance::Replica;

/// Bytes of running reads and unsent frames of one guest, above which its next read waits.
const LOADING_BYTES: u64 = 8 << 20;
/// Maximum size of one read: what a shard reads ahead, and a message of the largest size.
const READ_BYTES_MAX: u64 = 320 << 20;

/// The side of the guest.
impl Replica {
    /// Sends as many waiting calls as the limits allow, and acknowledges the frames of the feed.
    pub(crate) fn send_calls(&mut self, is_step: bool, now: Now) {
        let Some(mut guest) = self.remote.guest.take() else { return };
        if is_step {
            let is_overdue = |pending: &PendingCall| match pending.caller {
                // A read never times out, because the shard would count its messages as lost.
                Caller::Fetch(..) => false,
                Caller::Owner(_) => now.at >= pending.since + OWNER_MS,
                Caller::Probe(_) => now.at >= pending.since + PROBE_MS,
                Caller::Copies(_) => now.at >= pending.since + QUERY_MS,
            };
            guest.calls.remove_if(is_overdue).into_iter().for_each(|caller| self.give_up_call(caller));
        }
        if let GuestState { link: Some(link), calls: pending, .. } = &mut *guest {
            let mut calls = Vec::new();
            while link.has_state()
                && pending.sent.len() < CALLS_MAX
                && pending.sent_blobs < CALL_BLOBS_MAX
                && let Some(next) = pending.unsent.pop_front()
            {
                (pending.last, pending.sent_blobs) = (pending.last + 1, pending.sent_blobs + next.call.blob_count());
                calls.push((pending.last, next.call.clone()));
                pending.sent.insert(pending.last, next);
            }
            let settings = is_step.then(|| self.guest_settings()).filter(|settings| *settings != link.settings);
            let has_news = !calls.is_empty() || settings.is_some();
            if has_news
                || link.unconfirmed_bytes >= CONFIRM_BYTES
                || now.at / HEARTBEAT_MS != link.sent_at / HEARTBEAT_MS
            {
                settings.iter().for_each(|settings| link.settings.clone_from(settings));
                let frame =
                    Frame::Calls { id: link.id, received: link.received, earlier: link.call_frames, settings, calls };
                (link.call_frames, link.unconfirmed_bytes, link.sent_at) =
                    (link.call_frames + u64::from(has_news), 0, now.at);
                self.remote.send(link.upstream, &frame);
            }
        }
        self.remote.guest = Some(guest);
    }

    pub(super) fn take_reply(&mut self, guest: &mut GuestState, number: u64, reply: Reply<'_>) {
        let Some(PendingCall { call, caller, .. }) = guest.calls.sent.remove(&number) else { return };
        guest.calls.sent_blobs -= call.blob_count();
        match (caller, reply) {
            (caller, Reply::Loaded { contents, keys, rest }) => {
                let contents = contents.into_iter().map(|bytes| Some(Bytes::copy_from_slice(bytes?.0))).collect();
                self.finish_load(caller, contents, keys, rest);
            }
            (caller, reply) => self.finish_lookup(caller, reply),
        }
    }
}

/// The side of the upstream.
impl Replica {
    /// Answers the look-ups of the guests, and starts their reads. Call it before the turn of the Raft group.
    pub(crate) fn begin_calls_of_guests(&mut self, now: Now) {
        if self.sessions().audience.guests.iter().all(|guest| guest.calls.is_empty()) {
            return;
        }
        let mut guests = std::mem::take(&mut self.group.machine_mut().audience.guests);
        for guest in guests.iter_mut().filter(|guest| guest.has_state()) {
            for (number, call) in std::mem::take(&mut guest.calls) {
                let has_space = guest.loading_bytes + (guest.feed.unsent_bytes() as u64) < LOADING_BYTES;
                match call {
                    Call::Probe(id, probe) => {
                        let reply = self.probe(guest.node, &id.into(), probe, now);
                        guest.feed.push(&FeedItem::Reply(number, reply));
                    }
                    Call::Copies(lookup) => {
                        guest.feed.push(&FeedItem::Reply(number, self.look_up_copies(guest.node, lookup, now)))
                    }
                    call if !has_space => guest.calls.push_back((number, call)),
                    Call::Read(hint, blobs) => {
                        let blobs = blobs.into_iter().map(Blob::from).collect();
                        let load = new_load(guest, number);
                        self.load_for_guest(guest, (hint, blobs), load);
                    }
                    Call::LoadCopies(wanted) => {
                        let (blobs, keys, rest) = self.locate_copies(guest.node, wanted);
                        let load = GuestLoad { keys, rest, ..new_load(guest, number) };
                        self.load_for_guest(guest, (None, blobs), load);
                    }
                }
            }
        }
        self.group.machine_mut().audience.guests = guests;
    }

    fn load_for_guest(&mut self, guest: &mut Guest, (hint, blobs): (Option<u32>, Vec<Blob>), load: GuestLoad) {
        let bytes = blobs.iter().map(|blob| u64::from(blob.len).max(1)).sum();
        if bytes > READ_BYTES_MAX {
            guest.stage = GuestStage::Closing;
        } else if blobs.is_empty() {
            let reply = Reply::Loaded { contents: Vec::new(), keys: load.keys, rest: load.rest };
            guest.feed.push(&FeedItem::Reply(load.call, reply));
        } else {
            guest.loading_bytes += bytes;
            self.remote.loads.insert(self.group.load_blobs(hint, blobs), GuestLoad { bytes, ..load });
        }
    }

    /// Sends a guest the result of a read, if the ticket is that of a guest.
    pub(crate) fn finish_load_for_guest(&mut self, ticket: u64, contents: &BlobContents) {
        let Some(GuestLoad { node, id, call, bytes, keys, rest }) = self.remote.loads.remove(&ticket) else { return };
        if let Some(guest) = self.guest_mut(node, id).filter(|guest| guest.has_state()) {
            guest.loading_bytes = guest.loading_bytes.saturating_sub(bytes);
            let contents = contents.iter().map(|bytes| bytes.as_deref().map(Raw)).collect();
            guest.feed.excuse(|feed| feed.push(&FeedItem::Reply(call, Reply::Loaded { contents, keys, rest })));
        }
    }
}

fn new_load(guest: &Guest, call: u64) -> GuestLoad {
    GuestLoad { node: guest.node, id: guest.subscription.id, call, bytes: 0, keys: Vec::new(), rest: Vec::new() }
}
