//! The Raft log gets copies of the wills of clean sessions, and of delayed messages (ADR 0036).

use config::SessionDurability;
use mqtt::{MessageRef, Now, QoS, Reason};

use super::Shard;
use crate::delayed::Key;
use crate::effects::Effects;
use crate::event::Cause;
use crate::replicated::request::{Checked, DelayedRequest, Extension, WillRequest};

/// Wills that one sweep sends.
const SWEEP_MAX: usize = 4_096;

impl Shard {
    /// True if this node or a reachable peer has the client id.
    pub fn is_claimed(&self, id: &str) -> bool {
        self.clients.find(id).is_some() || self.registry.owner(id).is_some()
    }

    /// Has the next sweep send the will of a clean session. A connection that ends before costs the Raft log nothing.
    #[inline]
    pub(super) fn note_will(&mut self, slot: u32) {
        let client = &self.clients[slot];
        if client.will.is_some()
            && self.outbox.wills.are_wanted
            && client.expiry == 0
            && !client.is_replicated
            && client.zone.session_durability == SessionDurability::Quorum
            && client.is_connected()
        {
            self.outbox.wills.unsent.insert(slot);
        }
    }

    pub(super) fn renew_wills(&mut self) {
        self.outbox.wills.are_wanted = true;
        self.clients.slots().into_iter().for_each(|slot| self.note_will(slot));
    }

    /// Sends or removes the copy of a will whose permission has changed.
    pub(super) fn recheck_will(&mut self, slot: u32, now: Now) {
        if self.outbox.wills.are_wanted
            && self.outbox.wills.stamps.contains_key(&slot) != self.is_will_allowed(slot, now)
        {
            self.note_will(slot);
        }
    }

    pub(super) fn send_wills(&mut self, now: Now, fx: &impl Effects) {
        let mut unjudged = Vec::new();
        for _ in 0..SWEEP_MAX {
            if !self.outbox.has_wills_to_send() || self.outbox.is_crowded() {
                break;
            }
            let Some(slot) = self.outbox.wills.unsent.pop_first() else { break };
            let Some(will) = self.clients.get(slot).and_then(|client| client.will.as_ref()) else { continue };
            if will.verdict.as_ref().is_some_and(|verdict| verdict.get().is_none()) {
                unjudged.push(slot);
            } else if let Some(will) = self.will_for_log(slot, now, fx) {
                let (client, stamps) = (&self.clients[slot], &mut self.outbox.wills.stamps);
                let renewed_by =
                    stamps.contains_key(&slot).then_some(self.subscriptions.destination.number());
                let (id, stamp) = (&*client.id, *stamps.entry(slot).or_insert(client.stamp.time));
                self.outbox.extension(&Extension::Will(WillRequest::Keep {
                    id,
                    stamp,
                    message: will.message,
                    renewed_by,
                }));
            } else {
                self.remove_will_copy(slot);
            }
        }
        self.outbox.wills.unsent.extend(unjudged);
    }

    #[inline]
    pub(super) fn remove_will_copy(&mut self, slot: u32) {
        self.outbox.wills.unsent.remove(&slot);
        if let Some(stamp) = self.outbox.wills.stamps.remove(&slot) {
            self.outbox
                .lazy_extension(&Extension::Will(WillRequest::Remove { id: &self.clients[slot].id, stamp }));
        }
    }

    /// The other nodes have taken this one for dead. The connection ends, so that its will is true.
    pub(super) fn will_was_published(&mut self, id: &str, stamp: u64, now: Now, fx: &mut impl Effects) {
        if let Some(slot) =
            self.clients.find(id).filter(|slot| self.outbox.wills.stamps.get(slot) == Some(&stamp))
        {
            self.clients[slot].will = None;
            self.dismiss(slot, Reason::ServerBusy, Cause::NoQuorum, now, fx);
        }
    }

    /// True if the Raft log keeps the delayed messages of a client, or of the node itself.
    fn copies_delayed(&self, publisher: Option<u32>) -> bool {
        let of_client = |slot: u32| self.clients[slot].zone.session_durability == SessionDurability::Quorum;
        self.has_log() && publisher.map_or(self.settings.replicates, of_client)
    }

    /// True if a delayed message cannot be acknowledged, as the Raft log has no capacity for its copy, or for the backlogs of its topic.
    pub(super) fn refuses_delayed(&self, publisher: Option<u32>, message: &MessageRef<'_>) -> bool {
        let (scarcity, topic) =
            (&self.outbox.scarcity, crate::delayed::target(message.topic).unwrap_or_default());
        message.qos > QoS::AtMostOnce
            && self.copies_delayed(publisher)
            && (scarcity.refuses_delayed() || scarcity.refuses_topic(topic) || self.outbox.is_full())
    }

    pub(super) fn copy_delayed(&mut self, publisher: Option<u32>, key: Key, message: &MessageRef<'_>) {
        let is_awaited = message.qos > QoS::AtMostOnce;
        let is_full = if is_awaited { self.outbox.is_full() } else { self.outbox.is_crowded() };
        if self.copies_delayed(publisher) && !self.outbox.scarcity.refuses_delayed() && !is_full {
            let message = message.to_message();
            self.outbox
                .lazy_extension(&Extension::Delayed(DelayedRequest::Keep(key, Checked(message.as_bytes()))));
            if is_awaited {
                self.outbox.staged_count += 1;
                self.outbox.hurry();
            }
        }
    }
}
