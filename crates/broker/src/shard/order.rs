//! Messages of QoS 0 pass by the Raft log, and must not overtake the earlier messages or the will of their client (ADR 0062).

use std::sync::Arc;

use mqtt::{MessageRef, Now, QoS};

use super::Shard;
use crate::client::State;
use crate::effects::Effects;
use crate::replicated::request::{Address, Extension};
use crate::replicated::trail::{LAG_MS, Log, Trail};
use crate::replicated::wait::{Release, Then, Wait};

impl Shard {
    /// Takes a message of a client that replicated sessions subscribe to. Returns true if it has QoS 0 and has to go through the Raft log.
    #[inline(never)]
    pub(super) fn follows_trail(&mut self, message: &MessageRef<'_>, trail: &mut Trail) -> bool {
        if message.qos > QoS::AtMostOnce {
            trail.note(message, self.outbox.next_batch());
            return false;
        }
        if !trail.may_have(message.topic) {
            return false;
        }
        let (outbox, next_batch) = (&self.outbox, self.outbox.next_batch());
        let has_trail = outbox.is_confirmed(trail.batch.min(outbox.latest_batch()));
        trail.follows(message.created, Log { has_trail, is_ready: outbox.is_ready(), next_batch })
            && self.may_order(message)
    }

    /// False if the Raft log would drop a message of QoS 0. It rather arrives early then.
    pub(super) fn may_order(&self, message: &MessageRef<'_>) -> bool {
        let outbox = &self.outbox;
        outbox.has_rules_3
            && !outbox.switch_back.is_wanted
            && !outbox.is_crowded()
            && outbox.refusal(message.topic).is_none()
    }

    #[cold]
    pub(super) fn end_trail(&mut self, slot: u32, trail: &mut Trail, now: Now, fx: &mut impl Effects) {
        trail.has_ended = false;
        self.read_when_applied(slot, now, fx);
    }

    /// Stops reading from a client until all nodes have applied the requests so far.
    #[cold]
    pub(super) fn read_when_applied(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        if let State::Connected { conn, .. } = client.state
            && self.outbox.is_ready()
        {
            fx.pause(conn);
            let serial = client.serial;
            self.outbox.pause(serial);
            self.when_applied(slot, Then::Read(serial), now);
        }
    }

    /// Keeps a client id claimed until all nodes have applied its will. A CONNECT on another node waits that long.
    pub(super) fn claim_until_applied(&mut self, id: Arc<str>, now: Now) -> &mut Release {
        let serial = self.when_applied(0, Then::ReleaseApplied(Arc::clone(&id)), now);
        let release = self.outbox.releasing.entry(id).or_default();
        release.serial = serial;
        release
    }

    /// Returns the serial number of the wait. It is that of no connection, so none is refused if the wait is too long.
    fn when_applied(&mut self, slot: u32, then: Then, now: Now) -> u64 {
        let (serial, until) = (self.clients.next_serial(), now.plus(LAG_MS));
        self.outbox.extension(&Extension::Barrier);
        self.outbox.wait(Wait {
            batch: self.outbox.next_batch(),
            slot,
            serial,
            since: now,
            until,
            is_patient: false,
            then,
        });
        serial
    }

    pub(super) fn read_again(&mut self, slot: u32, serial: u64, now: Now, fx: &mut impl Effects) {
        self.outbox.resume(serial);
        if let Some(conn) = self.clients.still_connected(slot, serial) {
            self.read_on(slot, conn, now, fx);
        }
    }

    /// The queue of a replicated session has the will of a client before the position `end`.
    pub(super) fn note_queued_will(&mut self, to: Address, client: u64, end: u64) {
        if let Some(own) =
            self.outbox.attachment(to.slot).filter(|own| own.serial == to.serial && own.sent < end)
        {
            self.clients[to.slot].mailbox.note_logged_will(client, own.sent..end);
        }
    }
}
