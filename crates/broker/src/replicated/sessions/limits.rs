//! New limits for a session without a connection. `replicated/rezoning.rs` requests them.

use consensus::codec;

use super::Sessions;
use crate::replicated::request::{Facts, QueueRules};

impl Sessions {
    /// A queue above a new limit keeps its size.
    pub(super) fn set_limits(&mut self, id: &str, attached_in: u64, queue: QueueRules, expiry: u32) {
        let is_absent = |slot: &u32| {
            let session = &self.table[*slot];
            session.is_absent() && session.attached_in == attached_in
        };
        let Some(slot) = self.table.find(id).filter(is_absent) else { return };
        self.work.has_new_rules = true;
        let limits = self.update(slot, |session| {
            // A packed queue has to get the limits by which it was counted.
            session.queue_mut();
            let mut bytes = Vec::new();
            if let Some(mut facts) = codec::take::<Facts<'_>>(&mut &*session.facts) {
                queue.set_in(&mut session.rules, &mut facts);
                codec::put(&mut bytes, &facts);
                (session.facts, session.rules.expiry) = (bytes.into(), expiry);
            }
            session.limits()
        });
        self.change_queue(slot, |editor| editor.queue.limits = limits);
    }
}
