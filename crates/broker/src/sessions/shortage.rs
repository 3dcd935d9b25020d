//! Inputs for a shortage of memory: the clients that hold the most, and the consumers that may still publish.

use std::sync::Arc;

use model::ConnId;

use crate::clients::client::{Client, State};
use crate::sessions::allowance::ShortageAllowance;
use crate::shard::deliver::OUTPUT_HIGH_BYTES;
use crate::{Directory, Shard};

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
