//! New limits for a session. `replica/shortage/rezoning.rs` requests them for absent clients, and a shard for a client that goes to sleep.

use consensus::codec;

use super::Sessions;
use crate::request::{ConnectionFacts, QueueRules};

impl Sessions {
    /// Sets new limits and expiry for a session. A queue that is above a new limit is not shortened.
    pub(super) fn set_limits(&mut self, id: &str, attached_in: u64, queue: QueueRules, expiry: u32) {
        let Some(slot) = self.table.find(id).filter(|slot| self.table[*slot].attached_in == attached_in) else {
            return;
        };
        let limits = self.update_session(slot, |session| {
            // Unpack the queue before its limits change, because its size was accounted under the old limits.
            session.queue_mut();
            let mut bytes = Vec::new();
            if let Some(mut facts) = codec::take::<ConnectionFacts<'_>>(&mut &*session.facts) {
                queue.write_into(&mut session.rules, &mut facts);
                codec::put(&mut bytes, &facts);
                (session.facts, session.rules.expiry) = (bytes.into(), expiry);
            }
            session.queue_limits()
        });
        self.change_queue(slot, |editor| editor.queue.limits = limits);
    }
}
