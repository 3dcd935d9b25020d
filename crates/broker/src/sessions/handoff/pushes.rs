//! The progress of a *push*, in which a shard offers sessions of offline clients to other nodes. The steps are in
//! `push.rs`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use model::Destination;
use model::timing::shard::PUSH_LIMIT_MS;
use mqtt::Now;

use crate::Directory;
use crate::clients::client::{Client, State};
use crate::sessions::transit::{LeavingStep, Transit};

/// Maximum number of offered sessions, and of their bytes, in unfinished handoffs. More would delay the handoffs of
/// connecting clients.
const OPEN_MAX: usize = 512;
const OPEN_BYTES_MAX: usize = 4 << 20;

/// The outcomes of attempts to move sessions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionMoveCounts {
    pub moved: u64,
    pub failed: u64,
}

/// The progress of one shard in offering its offline sessions to other nodes.
#[derive(Default)]
pub(crate) struct SessionPush {
    recipients: Vec<Destination>,
    offers_left: usize,
    /// Number of client slots that are still to be examined for movable sessions. Each slot is examined at most once.
    slots_left: u32,
    /// The next client slot to examine. It is kept for the next move of sessions, so that sessions that cannot move do not
    /// block the others.
    cursor: u32,
    /// The unfinished handoff attempts, by client slot.
    open: BTreeMap<u32, HandoffAttempt>,
    open_bytes: usize,
    /// Handoffs that the recipient has confirmed, and that only wait for messages still in flight. The oldest is first.
    settled: VecDeque<(u32, HandoffAttempt)>,
}

struct HandoffAttempt {
    client: Arc<str>,
    to: Destination,
    bytes: usize,
    give_up_at: Now,
    has_failed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum AttemptProgress {
    Open,
    Settled,
    Moved,
    Failed,
}

impl SessionPush {
    pub(crate) fn begin(&mut self, count: usize, recipients: Vec<Destination>, slots: u32) {
        *self = SessionPush {
            recipients,
            offers_left: count,
            slots_left: slots,
            cursor: self.cursor,
            ..SessionPush::default()
        };
    }

    /// The next slot to look at; `None` while no further session may be offered.
    pub(crate) fn next_slot(&mut self, slot_end: u32) -> Option<u32> {
        if !self.has_more() || self.open.len() >= OPEN_MAX || self.open_bytes >= OPEN_BYTES_MAX {
            return None;
        }
        let slot = self.cursor % slot_end;
        (self.cursor, self.slots_left) = (slot + 1, self.slots_left - 1);
        Some(slot)
    }

    /// Records a handoff attempt for the slot from [`SessionPush::next_slot`], and returns the recipient that was chosen.
    pub(crate) fn add_attempt(
        &mut self,
        slot: u32,
        client: Arc<str>,
        bytes: usize,
        random: u64,
        now: Now,
    ) -> Destination {
        let to = self.recipients[random as usize % self.recipients.len()];
        self.offers_left -= 1;
        self.open_bytes += bytes;
        self.open
            .insert(slot, HandoffAttempt { client, to, bytes, give_up_at: now.plus(PUSH_LIMIT_MS), has_failed: false });
        to
    }

    pub(crate) fn mark_declined(&mut self, slot: u32, by: Destination) {
        if let Some(attempt) = self.open.get_mut(&slot) {
            attempt.has_failed |= attempt.to == by;
        }
    }

    /// Fails all open handoff attempts with a recipient, and offers that recipient no further sessions.
    pub(crate) fn give_up_on(&mut self, peer: Destination) {
        self.recipients.retain(|to| *to != peer);
        self.open.values_mut().for_each(|attempt| attempt.has_failed |= attempt.to == peer);
    }

    /// Removes and counts the attempts that have ended.
    pub(crate) fn take_ended(&mut self, clients: &Directory, now: Now) -> SessionMoveCounts {
        let progress = |slot: u32, attempt: &HandoffAttempt| attempt.progress(slot, clients);
        let is_overdue = |(slot, attempt): &(&u32, &HandoffAttempt)| {
            attempt.give_up_at <= now && progress(**slot, attempt) == AttemptProgress::Open
        };
        if let Some((_, attempt)) = self.open.iter().find(is_overdue) {
            self.give_up_on(attempt.to);
        }
        let mut moves = SessionMoveCounts::default();
        let mut count =
            |progress| *if progress == AttemptProgress::Moved { &mut moves.moved } else { &mut moves.failed } += 1;
        for (slot, attempt) in
            self.open.extract_if(.., |slot, attempt| progress(*slot, attempt) != AttemptProgress::Open)
        {
            self.open_bytes -= attempt.bytes;
            match progress(slot, &attempt) {
                AttemptProgress::Settled => self.settled.push_back((slot, attempt)),
                end => count(end),
            }
        }
        while let Some((slot, attempt)) =
            self.settled.pop_front_if(|(slot, attempt)| progress(*slot, attempt) != AttemptProgress::Settled)
        {
            count(progress(slot, &attempt));
        }
        moves
    }

    pub(crate) fn is_over(&self) -> bool {
        !self.has_more() && self.open.is_empty() && self.settled.is_empty()
    }

    fn has_more(&self) -> bool {
        self.offers_left > 0 && self.slots_left > 0 && !self.recipients.is_empty()
    }
}

impl HandoffAttempt {
    fn progress(&self, slot: u32, clients: &Directory) -> AttemptProgress {
        let client = clients.get(slot).filter(|client| Arc::ptr_eq(&client.id, &self.client));
        let Some(Client { state, .. }) = client else { return AttemptProgress::Moved };
        let is_open = match state.transit() {
            Some(Transit::Leaving(leaving)) if matches!(leaving.step, LeavingStep::Settled { .. }) => {
                return AttemptProgress::Settled;
            }
            Some(transit) => matches!(transit, Transit::Leaving(_)),
            None => matches!(state, State::Disconnected(_)),
        };
        if is_open && !self.has_failed { AttemptProgress::Open } else { AttemptProgress::Failed }
    }
}
