//! The requests that bring a session from memory into the Raft log.

use std::collections::BTreeMap;

use model::Options;
use model::ending::NEVER;
use model::timing::shard::RESTORE_SETTLE_MS;
use mqtt::Now;
use mqtt::session::InflightEntry;
use replica::request::{self, AdoptedSession, CheckedMessageBytes, Request, SessionParameters, Subscription};

use crate::clients::client::Client;
use crate::clients::mailbox::QueuedMessage;
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::transit::Transit;
use crate::{Directory, Effects, Shard};

/// Size at which a request that moves queued messages into the Raft log is full.
pub(in crate::sessions) const PART_BYTES: usize = 4 << 20;
/// Bytes by which a request may exceed `PART_BYTES`: the first request also has the inflight window, and no message is
/// split.
const EXCESS_BYTES_MAX: usize = 12 << 20;

impl Shard {
    /// Sends the will, the inflight window and the messages of a session. Returns false if the Raft log cannot take them.
    pub(super) fn send_session_to_log(&mut self, slot: u32, now: Now, fx: &mut impl Effects) -> bool {
        let (will, subscriptions) =
            (self.acl().will_for_log(slot, now, fx), self.clients.subscriptions_for_log(slot, &self.subscriptions));
        let (client, mut buffer) = (&self.clients[slot], Vec::new());
        let Some(Transit::Adopting(adopting)) = client.state.transit() else { return false };
        let group = self.sessions.outbox.group_of(&client.id);
        if self.sessions.outbox.is_full(group.into()) || !fits_adoption_requests(client) {
            return false;
        }
        let (inflight, terms) = (&adopting.kept.inflight, adopted_terms(client, &mut buffer, fx));
        let delay = adopting.kept.will_at.map(|at| at.since(now).div_ceil(1_000) as u32);
        let will = will.map(|will| request::Will { delay: delay.unwrap_or(will.delay), ..will });
        // The Raft log recognizes a queued message that comes again, but would deliver an inflight one twice.
        let unsent = inflight.entries().filter(|_| adopting.sent_ahead.is_none());
        let (awaiting_rel, messages) = (inflight.awaiting_rel().to_vec(), unsent.map(adopted_inflight_entry).collect());
        let mut first =
            Some(AdoptedSession { terms, subscriptions: subscriptions.clone(), will, awaiting_rel, messages });
        // Send the last part of the queue first, because the replica inserts each part before the queued messages.
        for part in split_into_parts(&client.mailbox.iter().collect::<Vec<_>>()).into_iter().rev() {
            let mut adopted = first.take().unwrap_or_else(|| {
                self.sessions.outbox.close_batch(group);
                let (subscriptions, (will, awaiting_rel, messages)) = (subscriptions.clone(), Default::default());
                AdoptedSession { terms, subscriptions, will, awaiting_rel, messages }
            });
            adopted
                .messages
                .extend(part.iter().map(|m| (0, Some(CheckedMessageBytes(m.message.as_bytes())), m.options, m.group)));
            self.sessions.outbox.push_request(group, &Request::Adopt(Box::new(adopted)));
        }
        let outbox = &mut self.sessions.outbox;
        let earlier = if outbox.has_uncommitted_adoption() { outbox.last_adoption } else { Default::default() };
        outbox.last_adoption = earlier.union(outbox.next_position(group.into()));
        true
    }
}

impl Directory {
    pub(super) fn subscriptions_for_log(&self, slot: u32, subscriptions: &Subscriptions) -> Vec<Subscription> {
        let client = &self[slot];
        let markers = subscriptions.markers(slot, client).map(Subscription::from_marker);
        client.subscriptions().iter().map(|own| subscriptions.subscription_for_log(slot, *own)).chain(markers).collect()
    }
}

/// The Raft log counts the expiry from the adoption, so it gets the rest of the interval.
pub(super) fn adopted_terms<'a>(
    client: &'a Client,
    buffer: &'a mut Vec<u8>,
    fx: &impl Effects,
) -> SessionParameters<'a> {
    let mut terms = client.session_terms(buffer);
    if let Some(Transit::Adopting(adopting)) = client.state.transit().filter(|_| client.expiry != NEVER) {
        let left_ms = adopting.kept.left_of(client.expiry, fx.steady_epoch()).max(RESTORE_SETTLE_MS);
        terms.rules.expiry = client.expiry.min(left_ms.div_ceil(1_000) as u32);
    }
    terms
}

pub(in crate::sessions) fn fits_adoption_requests(client: &Client) -> bool {
    let largest = client.mailbox.iter().map(|queued| queued.message.as_bytes().len()).max();
    client.kept_bytes() - client.mailbox.bytes() + largest.unwrap_or(0) <= EXCESS_BYTES_MAX
}

/// Splits a queue into one or more parts. Equal messages stay in the same part, or the Raft log would drop one as a
/// duplicate.
fn split_into_parts<'a>(queue: &'a [&'a QueuedMessage]) -> Vec<&'a [&'a QueuedMessage]> {
    let last: BTreeMap<&[u8], usize> = queue.iter().map(|queued| queued.message.as_bytes()).zip(0..).collect();
    let (mut parts, mut start, mut bytes, mut end) = (Vec::new(), 0, 0, 0);
    for (n, queued) in queue.iter().enumerate() {
        if bytes >= PART_BYTES && n > end {
            parts.push(&queue[start..n]);
            (start, bytes) = (n, 0);
        }
        bytes += queued.message.as_bytes().len();
        end = end.max(last[queued.message.as_bytes()]);
    }
    parts.push(&queue[start..]);
    parts
}

fn adopted_inflight_entry(entry: &InflightEntry) -> (u16, Option<CheckedMessageBytes<'_>>, u32, u32) {
    let delivery = entry.options();
    let identifier = delivery.subscription_ids.first().copied().unwrap_or(0);
    let options =
        Options { qos: delivery.qos as u8, no_local: false, retain_as_published: delivery.retain, identifier };
    (
        entry.packet_id(),
        entry.message().map(|message| CheckedMessageBytes(message.as_bytes())),
        options.pack(),
        delivery.tag,
    )
}
