//! Inputs for a shortage of memory: the abandoned sessions, the clients that hold the most, and the consumers that may still publish.

use std::sync::Arc;

use model::ConnId;
use model::abandoned::{Candidate, SizeCap, is_unlimited};
use model::routing::subscription::Subscription;
use model::timing::replica::{EFFECT_MS, QUEUES_PER_MS};
use mqtt::Now;

use crate::clients::client::{Client, State};
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::ShardSessions;
use crate::sessions::allowance::ShortageAllowance;
use crate::shard::deliver::OUTPUT_HIGH_BYTES;
use crate::{Directory, Shard};

/// Approximate memory of a subscription without its filter.
const SUBSCRIPTION_BYTES: usize = 128;

/// The sessions that a shortage of memory ends.
#[derive(Clone, Copy)]
pub enum Victim<'a> {
    Client(&'a str),
    /// The sessions that [`model::abandoned`] chooses. The driver repeats this during a shortage, with the shard's part of the reserve.
    Abandoned(u64),
}

impl ShardSessions {
    /// Returns the slots of the sessions in memory that [`Victim::Abandoned`] ends now.
    pub(crate) fn choose_abandoned(
        &mut self,
        reserve: u64,
        now: Now,
        clients: &Directory,
        subscriptions: &Subscriptions,
    ) -> Vec<u32> {
        let (cap, due) = &mut self.size_cap;
        if now < *due {
            return Vec::new();
        } else if now > due.plus(EFFECT_MS) {
            // The calls have paused, so this is another shortage.
            *cap = SizeCap::default();
        }
        *due = now.plus(clients.len() as u64 / QUEUES_PER_MS);
        let of_filter = |it: &Subscription| SUBSCRIPTION_BYTES + 2 * subscriptions.index.filter(it.filter).len();
        let bytes = |it: &Client| {
            (2 * size_of::<Client>() + it.subscriptions().iter().map(of_filter).sum::<usize>() + it.kept_bytes()) as u64
        };
        let persistent = || clients.iter().filter(|(_, it)| it.expiry > 0 && it.is_here() && !it.is_replicated());
        let candidate = |(slot, client): (u32, &Client)| {
            let (info, is_absent) = (&client.info, !client.is_connected() && client.arriving.is_none());
            let level = info.listener.gateway.is_none().then_some(info.version.level());
            let login = (client.username(), client.identity().peer.ip());
            (is_absent && info.created_at == info.connected_at && is_unlimited(client.expiry, level))
                .then(|| Candidate::new(slot, &client.id, login, info.disconnected_at, bytes(client)))
        };
        cap.enforce(persistent().map(|(_, it)| bytes(it)).sum(), reserve, || {
            persistent().filter_map(candidate).collect()
        })
    }
}

impl Shard {
    /// True if a consumer may publish although memory is short: a few messages, and one more for each message that it
    /// receives. Before MQTT 5.0 a PUBLISH cannot be refused, so the driver stops reading. But the acknowledgements that
    /// would free memory may come after that PUBLISH.
    #[cold]
    pub fn allow_publish_in_shortage(&mut self, conn: ConnId) -> bool {
        let Some(slot) = self.clients.slot_of_conn(conn) else { return false };
        let client = &self.clients[slot];
        if !matches!(&client.state, State::Connected { session, .. } if session.inflight_count() > 0 || self.sessions.outbox.delivery_feed_mut(slot).is_some())
        {
            return false;
        }
        let (serial, sent) = (client.serial, client.info.counts.messages_out().total());
        self.sessions.spared.entry(slot).or_insert(ShortageAllowance::new(serial, sent)).take(serial, sent)
    }
}

impl Directory {
    /// Returns the `count` clients with the most buffered bytes, in descending order, and the total buffered for all
    /// clients. `output` returns the bytes that wait to be written to a connection.
    pub fn top_memory_users(&self, count: usize, output: impl Fn(ConnId) -> usize) -> (Vec<(Arc<str>, usize)>, usize) {
        let bytes = |client: &Client| {
            let unwritten = if let State::Connected { conn, .. } = client.state { output(conn) } else { 0 };
            match client.is_replicated() {
                // The output has copies of the inflight messages. Count them once, or a consumer that drains its queue would seem
                // to grow.
                false => client.kept_bytes().max(unwritten),
                // Ignore a replicated session with little unwritten output. Disconnecting frees only the output: the queue
                // stays in the Raft log, and shrinks only if the client keeps reading.
                true if unwritten < OUTPUT_HIGH_BYTES => 0,
                true => unwritten,
            }
        };
        let here = self.iter().filter(|(_, client)| client.is_here());
        let mut all: Vec<_> = here.map(|(_, client)| (bytes(client), &client.id)).collect();
        all.retain(|(bytes, _)| *bytes > 0);
        all.sort_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
        let sum = all.iter().map(|(bytes, _)| bytes).sum();
        (all.into_iter().take(count).map(|(bytes, id)| (id.clone(), bytes)).collect(), sum)
    }
}
